// The scene of `cargo xtask bench state`, and the processor time of a tick.

import { readFileSync } from "node:fs";
import { setFlagsFromString } from "node:v8";
import { runInNewContext } from "node:vm";

/**
 * @typedef {{ name: string, x: number, y: number, angle: number, health: number, team: number }} Entity
 *
 * @typedef {object} Scene The file that bench/driver/state.rs writes and documents.
 * @property {[string, Entity][]} entities
 * @property {number[][]} ticks
 * @property {number[][]} views
 * @property {number} scenery_count
 * @property {boolean} has_integers
 * @property {number} duration_ms
 * @property {string} recording
 */

/** @type {Scene} */
export const scene = JSON.parse(readFileSync(process.argv[2], "utf8"));

setFlagsFromString("--expose-gc");
const collectGarbage = runInNewContext("gc");

/**
 * Moves a snapshot's objects to the old generation. With scenery that takes longer than a whole pass, so on
 * both sides the result would otherwise depend on whether the collector happens to run before or during it.
 */
function settle() {
  collectGarbage({ type: "minor" });
  collectGarbage({ type: "minor" });
}

function cpuUs() {
  const { user, system } = process.cpuUsage();
  return user + system;
}

/**
 * Microseconds for one tick: the median of the second half of all passes over the scene's ticks. The first half lets the compiler finish.
 * @param {() => () => void} prepare Returns a pass. Its own time is not counted.
 */
export function timeOfTick(prepare) {
  const passes = [];
  const end = cpuUs() + scene.duration_ms * 1000;
  while (passes.length < 2 || cpuUs() < end) {
    const pass = prepare();
    if (scene.scenery_count > 0) settle();
    const start = cpuUs();
    pass();
    passes.push((cpuUs() - start) / scene.ticks.length);
  }
  const warm = passes.slice(passes.length >> 1).sort((a, b) => a - b);
  return warm[warm.length >> 1];
}
