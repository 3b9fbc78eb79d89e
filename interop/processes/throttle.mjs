// throttle.mjs: limits the processor time of a process as the quota of a container does, by suspending it.
import { readFileSync } from "node:fs";

/** The period of Linux's scheduler for quotas. Time that a process has not used within it is lost. */
const PERIOD_MS = 100;
/** The unit of times in /proc. */
const TICK_MS = 10;

/**
 * Lets a process use at most a share of one core, until it ends or the returned function is called.
 * @param {import("node:child_process").ChildProcess} child
 * @param {number} share
 * @returns {() => void}
 */
export function throttle(child, share) {
  const usedMs = () => {
    const [user, system] = readFileSync(`/proc/${child.pid}/stat`, "utf8").split(") ")[1].split(" ").slice(11);
    return (Number(user) + Number(system)) * TICK_MS;
  };
  let [at, used, budget, isSuspended] = [performance.now(), usedMs(), 0, false];
  const timer = setInterval(() => {
    const [now, usedNow] = [performance.now(), usedMs()];
    budget = Math.min(budget + (now - at) * share - (usedNow - used), PERIOD_MS * share);
    [at, used] = [now, usedNow];
    const isSpent = budget < 0;
    if (isSpent !== isSuspended) child.kill(isSpent ? "SIGSTOP" : "SIGCONT");
    isSuspended = isSpent;
  }, TICK_MS);
  const release = () => (clearInterval(timer), void child.kill("SIGCONT"));
  child.once("exit", release);
  return release;
}
