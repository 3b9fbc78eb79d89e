// Collects the garbage of ended rooms when memory is short. V8 only considers its own heap limit, and would let
// that garbage keep the node full.

import { readFileSync } from "node:fs";
import v8 from "node:v8";
import vm from "node:vm";

/** A collection pauses all rooms, so it waits until the node is nearly full, and until it frees much. */
const MEMORY_SHARE_MIN = 0.7;
const ENDED_SHARE_MIN = 0.2;
const INTERVAL_MS_MIN = 3000;

export class Garbage {
  /** Their IDs. Calls of `onAuth` have IDs too, but leave little garbage. @type {Set<number>} */
  #rooms = new Set();
  /** Since the last collection. */
  #ended = 0;
  #collectedAt = -Infinity;
  /** @type {(() => void) | undefined} */
  #collect;

  /** @param {number} id */
  countOpened(id) {
    this.#rooms.add(id);
  }

  /** @param {number} id */
  countEnded(id) {
    if (this.#rooms.delete(id)) this.#ended++;
  }

  collectIfNeeded() {
    if (this.#ended <= (this.#rooms.size + this.#ended) * ENDED_SHARE_MIN) return;
    if (performance.now() - this.#collectedAt < INTERVAL_MS_MIN || memoryShare() < MEMORY_SHARE_MIN) return;

    this.#collect ??= exposeCollector();
    this.#collect();
    this.#ended = 0;
    this.#collectedAt = performance.now();
  }
}

/** Returns V8's `gc` without making it a global of the rooms. @returns {() => void} */
function exposeCollector() {
  v8.setFlagsFromString("--expose-gc");
  return vm.runInNewContext("gc");
}

/** This process's share of its container's memory, or of `ulimit -d`. */
function memoryShare() {
  const resident = process.memoryUsage.rss() / (process.constrainedMemory() || Infinity);
  const dataMax = numberIn("/proc/self/limits", /^Max data size +(\d+)/m);
  const data = dataMax > 0 ? (numberIn("/proc/self/status", /^VmData:\s+(\d+)/m) * 1024) / dataMax : 0;
  return Math.max(resident, data);
}

/** Returns 0 if the file or the number is missing. @param {string} path @param {RegExp} pattern */
function numberIn(path, pattern) {
  try {
    return Number(readFileSync(path, "utf8").match(pattern)?.[1] ?? 0);
  } catch {
    return 0;
  }
}
