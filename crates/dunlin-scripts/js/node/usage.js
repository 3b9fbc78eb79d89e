// Measures this process's time and heap for its node, which decides from them whether it is full.

import os from "node:os";
import { performance } from "node:perf_hooks";
import v8 from "node:v8";
import { pulse } from "./pulse.js";
import { shadowMemory } from "./sync/parts.js";
import { report } from "./wire.js";

/** Below this share of the thread, no room is slow, so jobs aren't timed. */
const TIMED_FROM = 0.4;
/** After a batch this long, timing starts at once. */
const LONG_BATCH_MS = 20;
/** Half of the watchdog's period. */
const INTERVAL_MS_MIN = 250;
/** What one collection of young objects can add to the old ones. */
const PROMOTED_BYTES = 32 << 20;
/** Up to this share of the heap, only code that allocates a great deal can fill it. */
const SPACIOUS_SHARE_MAX = 0.8;
/** From this share of the memory on, a second process with the same rooms may not fit beside this one. */
const LARGE_SHARE_MIN = 0.45;
/** The share of the heap, or of the memory if that is less, that the parts' shadows may take. */
const SHADOWS_SHARE_MAX = 0.1;
const NO_INTERVAL = { elapsed_us: 0, busy_us: 0, cpu_us: 0, busiest_room: 0, busiest_lead_us: 0 };

/** The tightest limit of the settings, the container and the machine, in bytes. @param {number | null} declared */
function memoryLimit(declared) {
  const limits = [declared, process.constrainedMemory(), os.totalmem()];
  return Math.min(...limits.map((limit) => limit || Infinity));
}

export class Usage {
  /** Whether to call `countJob` for short jobs too. */
  timesJobs = false;
  /** Milliseconds in the current interval, by room. @type {Map<number, number>} */
  #times = new Map();
  #loop = performance.eventLoopUtilization();
  #cpu = process.cpuUsage();
  /** The last interval, as in dunlin's `ExternalUsage`. */
  #interval = NO_INTERVAL;
  /** The heap's bytes once the project has loaded, before all rooms. @type {number | undefined} */
  #emptyBytes;
  heapMax = heapLimit();

  /** @param {number | null} declaredMemory */
  constructor(declaredMemory) {
    this.memoryMax = memoryLimit(declaredMemory);
    shadowMemory.bytesMax = Math.min(this.heapMax, this.memoryMax) * SHADOWS_SHARE_MAX;
  }

  /** @param {number} room @param {number} ms */
  countJob(room, ms) {
    this.#times.set(room, (this.#times.get(room) ?? 0) + ms);
  }

  /** @param {number} ms */
  countBatch(ms) {
    if (ms >= LONG_BATCH_MS) this.timesJobs = true;
  }

  /** Reports the current interval, and starts the next. */
  endInterval() {
    const { idle, active, utilization } = performance.eventLoopUtilization(this.#loop);
    // The watchdog's messages pile up while the thread is blocked.
    if (idle + active < INTERVAL_MS_MIN) return;

    const { user, system } = process.cpuUsage(this.#cpu);
    const [busiest = [0, 0], next = [0, 0]] = [...this.#times].sort((one, other) => other[1] - one[1]);
    this.#interval = {
      elapsed_us: microseconds(idle + active),
      busy_us: microseconds(active),
      cpu_us: user + system,
      busiest_room: busiest[0],
      busiest_lead_us: microseconds(busiest[1] - next[1]),
    };

    this.timesJobs = utilization >= TIMED_FROM;
    this.#startInterval();
    this.report();
  }

  #startInterval() {
    this.#times.clear();
    this.#loop = performance.eventLoopUtilization();
    this.#cpu = process.cpuUsage();
  }

  /** Starts the reports. The project's own data, and the time that it took to load, must not look like that of rooms. */
  handleLoaded() {
    this.#emptyBytes = heapBytes();
    this.#interval = NO_INTERVAL;
    this.#startInterval();
    this.report();
  }

  /** Sends the last interval with the current memory. */
  report() {
    const bytes = this.checkSpace();
    if (this.#emptyBytes === undefined) return;

    const heap = { heap_bytes: bytes, heap_bytes_max: this.heapMax, heap_bytes_empty: this.#emptyBytes };
    const usage = { pid: process.pid, ...this.#interval, ...heap };
    const residentBytes = process.memoryUsage.rss();
    const isLarge = residentBytes >= this.memoryMax * LARGE_SHARE_MIN;
    report({ Usage: { usage, residentBytes, shadowBytes: shadowMemory.bytes, isLarge } });
  }

  /** Tells the watchdog whether the next code starts with space in the heap, and returns the heap's bytes. */
  checkSpace() {
    const bytes = heapBytes();
    Atomics.store(pulse.hasSpace, 0, Number(bytes <= this.heapMax * SPACIOUS_SHARE_MAX));
    return bytes;
  }
}

/** The size of the old objects, including garbage. */
export function heapBytes() {
  const oldSpaces = v8.getHeapSpaceStatistics().filter((space) => !space.space_name.startsWith("new_"));
  return oldSpaces.reduce((sum, space) => sum + space.space_used_size, 0);
}

/** @param {number} ms */
const microseconds = (ms) => Math.max(0, Math.round(ms * 1000));

/** The bytes that old objects can safely take. V8 only reports a limit that includes the young ones. */
function heapLimit() {
  const flags = [process.env.NODE_OPTIONS, ...process.execArgv].join(" ");
  const megabytes = Number([...flags.matchAll(/--max[-_]old[-_]space[-_]size=(\d+)/g)].at(-1)?.[1]);
  const limit = megabytes > 0 ? megabytes * 2 ** 20 : v8.getHeapStatistics().heap_size_limit * 0.9;
  return Math.round(limit - Math.min(PROMOTED_BYTES, limit / 4));
}
