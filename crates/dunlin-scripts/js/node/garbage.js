// Tells garbage from memory that is in use. It reports the latter to the node, which looks for leaks in it.
//
// It also collects the garbage of ended rooms when memory is short. V8 only considers its own heap limit, and would let
// that garbage keep the node full.

import { readFileSync } from "node:fs";
import v8 from "node:v8";
import vm from "node:vm";
import { allowTimeFor, beat, pulse } from "./pulse.js";
import { heap } from "./state/space.js";
import { heapBytes } from "./usage.js";
import { report } from "./wire.js";

/** A collection pauses all rooms, so it waits until the node is nearly full, and until it frees much. */
const MEMORY_SHARE_MIN = 0.7;
const ENDED_SHARE_MIN = 0.2;
const INTERVAL_MS_MIN = 3000;
/** The share of the heap at which the code that is filling it is interrupted. */
const FULL_SHARE_MIN = 0.9;
/** The share of the heap that new rooms may keep in young objects, which the node doesn't see. */
const YOUNG_SHARE_MAX = 0.02;
/** Above this share of the heap, the garbage from loading the project could hide a leak. */
const LOADED_SHARE_MAX = 0.5;
/** A collection marks objects for a while, and is reported afterward, so it can miss rooms that have ended this lately. */
const COLLECTION_MS_MAX = 2000;
/** How long a measurement waits for a moment without a large save or load. */
const POSTPONED_MS_MAX = 3000;
/** The share of growth that is worth a pause to confirm it. It is below the least that counts as a leak. */
const DOUBTFUL_SHARE_MIN = 0.04;
/** How long a size that has turned out to be garbage causes no further pause. A leak may hide below it meanwhile. */
const FALSE_ALARM_MS = 600_000;
/** A collection that ends below this share shows that the garbage of a false alarm was an exception. */
const CALM_SHARE_MAX = 0.6;
const NO_ALARM = { bytes: 0, at: -Infinity };

/** @typedef {(options?: { type: "minor" }) => void} Collector */

export class Garbage {
  /** Their IDs. Calls of `onAuth` have IDs too, but leave little garbage. @type {Set<number>} */
  #rooms = new Set();
  /** Since the last collection. */
  #ended = 0;
  /** When the latest rooms ended, oldest first. @type {number[]} */
  #endTimes = [];
  #collectedAt = -Infinity;
  /** @type {Collector | undefined} */
  #collect;
  #isLoaded = false;

  /** The heap's bytes after the last full collection, and the rooms that it held then. */
  #live = { bytes: 0, rooms: 0, roomsMax: 0 };
  /** The heap's bytes after the last `collectNow`, or the least that were measured since. */
  #confirmedBytes = 0;
  /** The last doubtful size that has turned out to be garbage. */
  #falseAlarm = NO_ALARM;
  /** Whether rooms have come from the previous process since then. */
  #hasArrivals = false;
  /** The IDs of the rooms that are between two slices of a save or load. @type {Set<number>} */
  #slicing = new Set();
  /** Whether the last collection may have kept the copies that such work makes. They are no leak. */
  #mayHaveCopies = false;
  /** Since when a measurement has waited for those copies to go. @type {number | undefined} */
  #postponedAt;
  /** Only a full collection clears its entry. Observing all collections would slow down the frequent small ones. */
  #sentinels = new FinalizationRegistry(() => this.#handleCollection());
  /** Node 26 also clears the entry of a young object in a small collection, so sentinels grow old here first. */
  #nextSentinels = [{}, {}];
  #usage;

  /** @param {import("./usage.js").Usage} usage */
  constructor(usage) {
    this.#usage = usage;
    heap.bytesMax = usage.heapMax;
    heap.hasSpaceFor = (bytes) => this.#hasSpaceFor(bytes);
    this.#awaitCollection();
  }

  /** Starts the reports with what the project holds without rooms. */
  handleLoaded() {
    if (v8.getHeapStatistics().used_heap_size > this.#usage.heapMax * LOADED_SHARE_MAX) this.collectNow();

    this.#isLoaded = true;
    this.#usage.handleLoaded();
    this.#measureLive();
    this.reportNeed();
  }

  /** @param {number} id @param {boolean} isArrival */
  countOpened(id, isArrival) {
    this.#rooms.add(id);
    this.#hasArrivals ||= isArrival;
    this.#promoteIfNeeded();
  }

  /** @param {number} id */
  countEnded(id) {
    if (!this.#rooms.delete(id)) return;

    this.#ended++;
    this.#forgetOldEnds();
    this.#endTimes.push(performance.now());
  }

  /** @param {number} id */
  handleSlice(id) {
    this.#slicing.add(id);
    this.#mayHaveCopies = true;
  }

  /** @param {number} id */
  handleLastSlice(id) {
    // The running job still refers to the copies.
    if (this.#slicing.delete(id) && this.#postponedAt !== undefined) setImmediate(() => this.#measureWithoutCopies());
  }

  collectIfNeeded() {
    if (this.#ended <= (this.#rooms.size + this.#ended) * ENDED_SHARE_MIN) return;
    if (performance.now() - this.#collectedAt < INTERVAL_MS_MIN) return;
    if (memoryShare(this.#usage.memoryMax) < MEMORY_SHARE_MIN) return;

    this.#pauseToCollect();
  }

  /** Whether the heap is nearly full even without its garbage. Close to its limit, V8 collects all the time anyway. */
  isHeapFull() {
    const isFull = () => heapBytes() >= this.#usage.heapMax * FULL_SHARE_MIN;
    if (!isFull()) return false;

    this.collectNow();
    return isFull();
  }

  /** Sends a `Need` of src/node/leak.rs. */
  reportNeed() {
    if (!this.#isLoaded) return;
    const { bytes, rooms, roomsMax } = this.#live;
    const inHeap = { share: bytes / this.#usage.heapMax, rooms, roomsMax };
    // Buffers and WebAssembly leak outside the heap.
    const resident = { share: process.memoryUsage.rss() / this.#usage.memoryMax, rooms: this.#rooms.size };
    const need = inHeap.share > resident.share ? inHeap : resident;
    report({ Need: { ...need, hasArrivals: this.#hasArrivals } });
  }

  collectNow() {
    this.#collect ??= exposeCollector();
    this.#collect();
    this.#confirmedBytes = v8.getHeapStatistics().used_heap_size;
    this.#ended = 0;
    this.#collectedAt = performance.now();
  }

  /** Collects between the rooms' code, so the watchdog must not blame that code for the time. */
  #pauseToCollect() {
    allowTimeFor(heapBytes());
    this.collectNow();
    beat();
  }

  /** A room that has opened or arrived loses its reserve, so from then on it must count among the old objects. */
  #promoteIfNeeded() {
    const youngBytes = v8.getHeapStatistics().used_heap_size - heapBytes();
    if (youngBytes <= this.#usage.heapMax * YOUNG_SHARE_MAX) return;
    this.#promote();
  }

  /** Collects only as much garbage as it takes to tell. @param {number} bytes */
  #hasSpaceFor(bytes) {
    const fits = () => v8.getHeapStatistics().used_heap_size + bytes <= this.#usage.heapMax;
    if (!fits()) this.#promote();
    if (!fits()) this.collectNow();
    return fits();
  }

  /** An object becomes old when it survives its second small collection. */
  #promote() {
    this.#collect ??= exposeCollector();
    this.#collect({ type: "minor" });
    this.#collect({ type: "minor" });
  }

  #measureLive() {
    this.#forgetOldEnds();
    const rooms = this.#rooms.size;
    // Young objects count, because they belong to the rooms that have opened since the collection.
    this.#live = { bytes: v8.getHeapStatistics().used_heap_size, rooms, roomsMax: rooms + this.#endTimes.length };
    this.#confirmedBytes = Math.min(this.#confirmedBytes, this.#live.bytes);
  }

  #forgetOldEnds() {
    const oldest = performance.now() - COLLECTION_MS_MAX;
    while (this.#endTimes[0] < oldest) this.#endTimes.shift();
  }

  #awaitCollection() {
    const [oldest, next] = this.#nextSentinels;
    this.#nextSentinels = [next, {}];
    this.#sentinels.register(oldest, undefined);
  }

  #handleCollection() {
    // The heap still has the garbage of interrupted code.
    if (Atomics.load(pulse.interruptions, 0) > 0) return this.#awaitCollection();

    // This comes before the next sentinel, or each such collection could cause another.
    const bytes = v8.getHeapStatistics().used_heap_size;
    const isUsable = this.#mayHaveCopies || this.#confirmIfDoubtful(bytes);
    this.#awaitCollection();
    if (!isUsable) return this.#usage.report();

    const looksScarce = v8.getHeapStatistics().used_heap_size >= this.#usage.heapMax * MEMORY_SHARE_MIN;
    if (!this.#mayHaveCopies || !looksScarce) return this.#reportLive();

    this.#postponedAt ??= performance.now();
    if (performance.now() - this.#postponedAt < POSTPONED_MS_MAX) this.#measureWithoutCopies();
    else this.#reportLive();
  }

  /** Returns whether the heap's size can be trusted afterward. @param {number} bytes */
  #confirmIfDoubtful(bytes) {
    const { heapMax } = this.#usage;
    // Until the measurement after an arrival, the node takes all memory as needed, so that one can't wait.
    if (this.#hasArrivals || bytes < heapMax * CALM_SHARE_MAX) this.#falseAlarm = NO_ALARM;

    const earlierBytes = this.#confirmedBytes;
    if (!isDoubtful(bytes, earlierBytes, heapMax)) return true;
    if (repeatsFalseAlarm(bytes, this.#falseAlarm, performance.now(), heapMax)) return false;

    this.#pauseToCollect();
    if (!isDoubtful(this.#confirmedBytes, earlierBytes, heapMax)) this.#falseAlarm = { bytes, at: performance.now() };
    return true;
  }

  #measureWithoutCopies() {
    if (this.#postponedAt === undefined || this.#slicing.size > 0) return;
    this.#pauseToCollect();
    this.#reportLive();
  }

  #reportLive() {
    this.#postponedAt = undefined;
    this.#mayHaveCopies = this.#slicing.size > 0;
    this.#measureLive();
    // A collection promotes young objects, so the last report may be far too low.
    this.#usage.report();
    this.reportNeed();
    this.#hasArrivals = false;
  }
}

/**
 * Whether garbage could make the heap's size after one of V8's own collections pass for a leak. Rooms run
 * while V8 marks objects and until it reports the collection, and much of what they drop meanwhile stays.
 * On a busy machine that takes longer. Only a collection that pauses the rooms leaves no garbage.
 * @param {number} bytes @param {number} confirmedBytes @param {number} heapMax
 */
export function isDoubtful(bytes, confirmedBytes, heapMax) {
  return bytes >= heapMax * MEMORY_SHARE_MIN && bytes - confirmedBytes >= heapMax * DOUBTFUL_SHARE_MIN;
}

/**
 * Whether a recent pause has found only garbage in a heap of about this size. Busy rooms leave that much
 * after every collection, and a leak would add to it. A nearly full heap leaves no time to wait for that.
 * @param {number} bytes @param {{ bytes: number, at: number }} falseAlarm @param {number} now @param {number} heapMax
 */
export function repeatsFalseAlarm(bytes, falseAlarm, now, heapMax) {
  const hasGrown = bytes - falseAlarm.bytes >= heapMax * DOUBTFUL_SHARE_MIN;
  return now - falseAlarm.at < FALSE_ALARM_MS && !hasGrown && bytes < heapMax * FULL_SHARE_MIN;
}

/** Returns V8's `gc` without making it a global of the rooms. @returns {Collector} */
function exposeCollector() {
  v8.setFlagsFromString("--expose-gc");
  return vm.runInNewContext("gc");
}

/** This process's share of its memory limit, or of `ulimit -d`. @param {number} memoryMax */
function memoryShare(memoryMax) {
  const resident = process.memoryUsage.rss() / memoryMax;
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
