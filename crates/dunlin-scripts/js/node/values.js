// Gives the shared API the kinds of values that only Node can store and show.

import { setReplacer } from "../payloads.js";
import { packValue, StateCodec, unpackValue } from "./state/codec.js";
import { replacer } from "./state/shown.js";

/** @type {import("../embedder.js").Codec} */
export const codec = {
  open: (room, log) => new StateCodec(room, log),
  pack: packValue,
  unpack: unpackValue,
};

setReplacer(replacer);
