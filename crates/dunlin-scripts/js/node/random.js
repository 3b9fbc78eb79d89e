// `Math.random` from the system's secure generator. A few results of V8's own reveal all later ones, and games
// draw both public positions and secret cards from it.

import { randomFillSync } from "node:crypto";

/** Each number takes two. */
const words = new Uint32Array(4096);
let unusedLen = 0;

function random() {
  if (unusedLen === 0) {
    randomFillSync(words);
    unusedLen = words.length;
  }

  // A float holds 53 bits exactly, so the result is uniform and never rounds up to 1.
  unusedLen -= 2;
  return ((words[unusedLen] >>> 11) * 2 ** 32 + words[unusedLen + 1]) / 2 ** 53;
}

/** Leaves a generator alone that the project has seeded, with a flag or in a preload. */
export function replaceMathRandom() {
  const isSeeded = process.execArgv.some((flag) => /^--random[-_]seed\b/.test(flag));
  const isNative = Function.prototype.toString.call(Math.random).startsWith("function random() { [native code]");
  if (isNative && !isSeeded) Reflect.set(Math, "random", random);
}
