// Processor time, context switches and memory of processes and their descendants, from Linux's /proc.
import { existsSync, readFileSync, readdirSync } from "node:fs";
import { setTimeout as sleep } from "node:timers/promises";

/**
 * Reads a file of each of a process's threads, and skips those that have ended.
 * @param {string} pid
 * @param {string} file
 */
function readThreads(pid, file) {
  const folder = `/proc/${pid}/task`;
  const threads = unlessEnded(folder, () => readdirSync(folder).map((id) => `${folder}/${id}`));
  return threads.flatMap((thread) =>
    unlessEnded(thread, () => [{ thread, text: readFileSync(`${thread}/${file}`, "utf8") }]),
  );
}

/**
 * @template T
 * @param {string} folder
 * @param {() => T[]} read
 */
function unlessEnded(folder, read) {
  try {
    return read();
  } catch (error) {
    if (existsSync(folder)) throw error;
    return [];
  }
}

/**
 * A process and its current descendants. The kernel lists each child under the thread that started it.
 * @param {string} pid
 * @returns {string[]}
 */
export function family(pid) {
  const children = readThreads(pid, "children").flatMap(({ text }) => text.match(/\d+/g) ?? []);
  return [pid, ...children.flatMap(family)];
}

/**
 * The counters of all threads, by the directory of the thread.
 * @param {string[]} pids
 */
function sample(pids) {
  const ended = pids.find((pid) => !existsSync(`/proc/${pid}`));
  if (ended) throw new Error(`cannot measure process ${ended}: it has ended`);

  /** @type {Map<string, { cpuUs: number, switches: number }>} */
  const counters = new Map();
  for (const { thread, text } of pids.flatMap(family).flatMap((pid) => readThreads(pid, "schedstat"))) {
    // The fields are nanoseconds on a core, nanoseconds of waiting for one, and the times on a core.
    const [runNs, , switches] = text.split(" ").map(Number);
    counters.set(thread, { cpuUs: runNs / 1000, switches });
  }
  return counters;
}

/** @param {string[]} pids */
export function residentBytes(pids) {
  const rollups = pids.flatMap(family).map((pid) => readFileSync(`/proc/${pid}/smaps_rollup`, "utf8"));
  return rollups.reduce((sum, rollup) => sum + Number(/^Rss: +(\d+)/m.exec(rollup)?.[1]) * 1024, 0);
}

/**
 * Returns a function that reads what the processes have used since this call. A thread that ends meanwhile
 * does not count; the servers end only threads that have been idle for longer than a measurement.
 * @param {string[]} pids
 */
export function startMeter(pids) {
  const before = sample(pids);
  return () => {
    const used = { cpuUs: 0, switches: 0 };
    for (const [thread, now] of sample(pids)) {
      used.cpuUs += now.cpuUs - (before.get(thread)?.cpuUs ?? 0);
      used.switches += now.switches - (before.get(thread)?.switches ?? 0);
    }
    return used;
  };
}

/**
 * What the processes use in a second, on average over this time.
 * @param {number} durationMs
 * @param {string[]} pids
 */
export async function measureRates(durationMs, pids) {
  // Reading the counters of many threads takes a while, so the time runs from one reading's start to the next.
  const begin = performance.now();
  const read = startMeter(pids);
  await sleep(durationMs);
  const seconds = (performance.now() - begin) / 1000;
  const { cpuUs, switches } = read();
  return { cpuUs: cpuUs / seconds, switches: switches / seconds };
}
