// Decides when the players send their inputs.
//
// A server pays for each wakeup, so its cost per input depends on how many inputs arrive together. Real players
// don't share a clock, so each one here has its own pseudorandom phase.
import { createHash } from "node:crypto";

import { INPUT_PERIOD_MS } from "./player.mjs";

/** Patches aren't read during a sleep, so it has to be short. */
const SLEEP_MAX_MS = 0.5;
/** Nothing wakes a thread that waits on this cell. Unlike a timer, such a wait can be shorter than a millisecond. */
const cell = new Int32Array(new SharedArrayBuffer(4));

/** When a player sends, in milliseconds from the start of each period. @param {number} index */
function phaseOf(index) {
  const share = createHash("sha256").update(String(index)).digest().readUInt32BE() / 2 ** 32;
  return share * INPUT_PERIOD_MS;
}

/**
 * Sends inputs until the returned function is called.
 * @param {import("./player.mjs").Player[]} players
 * @param {number} batchMs Inputs that are due within this time are sent together. With 0, each is sent when it's due.
 */
export function sendInputs(players, batchMs) {
  const turns = players.map((player, index) => ({ player, phase: phaseOf(index) })).sort((a, b) => a.phase - b.phase);
  const begin = performance.now();
  let sent = 0;

  const nextTurn = () => turns[sent % turns.length];
  const nextDue = () => begin + Math.floor(sent / turns.length) * INPUT_PERIOD_MS + nextTurn().phase;

  function sendDue() {
    for (const now = performance.now(); nextDue() <= now; sent += 1) nextTurn().player.steer();
  }

  if (batchMs > 0) {
    const timer = setInterval(sendDue, batchMs);
    return () => clearInterval(timer);
  }

  let immediate = setImmediate(function sendNext() {
    Atomics.wait(cell, 0, 0, Math.min(nextDue() - performance.now(), SLEEP_MAX_MS));
    sendDue();
    immediate = setImmediate(sendNext);
  });
  return () => clearImmediate(immediate);
}
