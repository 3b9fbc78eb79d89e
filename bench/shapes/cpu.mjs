// cpu.mjs: the CPU time of single operations and of whole processes, in µs. Needs Linux.
import { execFile } from "node:child_process";
import { readFileSync } from "node:fs";
import { promisify } from "node:util";
import { eventually } from "../../interop/processes/wait.mjs";
import { family, startMeter } from "../arena/kernel.mjs";

/** The unit of the times in /proc/PID/stat. */
const CLOCK_TICK_US = 10_000;

/** What some processes use during one operation. @param {{ pids: string[] }} server @param {() => Promise<unknown>} operation */
export async function cpuOf({ pids }, operation) {
  const read = startMeter(pids);
  await operation();
  return read().cpuUs;
}

/** The times of a process and of the children that it has waited for. @param {string} pid */
function readTicks(pid) {
  // After the name come the state and ten other fields, and then utime, stime, cutime and cstime.
  const stat = readFileSync(`/proc/${pid}/stat`, "utf8");
  return stat.slice(stat.lastIndexOf(")") + 2).split(" ").slice(11, 15).map(Number);
}

/** What a process and its descendants have used so far. It is coarse, but includes ended threads and children. @param {string} pid */
export async function lifetimeCpu(pid) {
  // A child that ends meanwhile passes its times to its parent, so the reading starts over.
  const ticks = await eventually(() => family(pid).flatMap(readTicks), 1000);
  return CLOCK_TICK_US * ticks.reduce((sum, count) => sum + count, 0);
}

/** What a command uses until it exits. @param {string} cwd @param {string[]} command */
export async function commandCpu(cwd, ...command) {
  const script = 'TIMEFORMAT="%3U %3S"; time "$@" >/dev/null';
  const { stderr } = await promisify(execFile)("bash", ["-c", script, "bash", ...command], { cwd, env: { ...process.env, LC_ALL: "C" } });
  const [user, system] = stderr.trim().split(/\s/).slice(-2).map(Number);
  return 1e6 * (user + system);
}
