// Processor time and context switches of processes, from Linux's /proc.
import { readFileSync, readdirSync } from "node:fs";
import { setTimeout as sleep } from "node:timers/promises";

/**
 * A process and its current children.
 * @param {string} pid
 */
function family(pid) {
  return [pid, ...(readFileSync(`/proc/${pid}/task/${pid}/children`, "utf8").match(/\d+/g) ?? [])];
}

/**
 * The counters of all threads of these processes, by the directory of the thread.
 * @param {string[]} pids
 * @param {string[]} parents Processes with one thread, whose children also have one.
 */
function sample(pids, parents) {
  const threads = pids.flatMap((pid) => readdirSync(`/proc/${pid}/task`).map((id) => `/proc/${pid}/task/${id}`));
  threads.push(...parents.flatMap(family).map((pid) => `/proc/${pid}`));
  /** @type {Map<string, { cpuUs: number, switches: number }>} */
  const counters = new Map();
  for (const thread of threads) {
    try {
      // The fields are nanoseconds on a core, nanoseconds of waiting for one, and the times on a core.
      const [runNs, , switches] = readFileSync(`${thread}/schedstat`, "utf8").split(" ").map(Number);
      counters.set(thread, { cpuUs: runNs / 1000, switches });
    } catch {
      // The thread has ended since the listing.
    }
  }
  return counters;
}

/**
 * Returns a function that reads what the processes have used since this call. A thread that ends meanwhile
 * does not count; the servers end only threads that have been idle for longer than a measurement.
 * @param {string[]} pids
 * @param {string[]} [parents] Processes that count together with their children.
 */
export function startMeter(pids, parents = []) {
  const before = sample(pids, parents);
  return () => {
    const used = { cpuUs: 0, switches: 0 };
    for (const [thread, now] of sample(pids, parents)) {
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
 * @param {string[]} [parents]
 */
export async function measureRates(durationMs, pids, parents) {
  // Reading the counters of many threads takes a while, so the time runs from one reading's start to the next.
  const begin = performance.now();
  const read = startMeter(pids, parents);
  await sleep(durationMs);
  const seconds = (performance.now() - begin) / 1000;
  const { cpuUs, switches } = read();
  return { cpuUs: cpuUs / seconds, switches: switches / seconds };
}
