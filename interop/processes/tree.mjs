// tree.mjs: inspects the processes that a launched program has started itself. Needs Linux.
import { readFileSync, readdirSync } from "node:fs";

/** Returns the kernel's description of a process, which is empty once it is gone. @param {number} pid */
function statusOf(pid) {
  try {
    return readFileSync(`/proc/${pid}/status`, "utf8");
  } catch {
    return "";
  }
}

/** A zombie doesn't count, because a container's init may never reap it. @param {number} pid */
export const isRunning = (pid) => /^State:\t[^ZX]/m.test(statusOf(pid));

/** After SIGSTOP, a process's other threads keep running until its main one has had a core. @param {number} pid */
export const isStopped = (pid) => /^State:\tT/m.test(statusOf(pid));

/** @param {number} parent */
export function childrenOf(parent) {
  const all = readdirSync("/proc").map(Number).filter(Number.isInteger);
  return all.filter((pid) => statusOf(pid).includes(`\nPPid:\t${parent}\n`) && isRunning(pid));
}

/** @param {number} parent @returns {number[]} */
export const descendantsOf = (parent) => childrenOf(parent).flatMap((pid) => [pid, ...descendantsOf(pid)]);
