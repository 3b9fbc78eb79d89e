// Gives the shared API the kinds of values that only Node can store and show.

import { Room } from "../api.js";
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

// Otherwise, an object with a reference to its room would show clients the whole state.
Object.defineProperty(Room.prototype, "toJSON", {
  configurable: true,
  writable: true,
  value() {
    throw new TypeError("a value for clients refers to the room: give its class a `toJSON`");
  },
});
