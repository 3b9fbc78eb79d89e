// wait.mjs: waits for a condition, with a deadline.
import { setTimeout as sleep } from "node:timers/promises";

const WAIT_MS = 40_000;

/**
 * Repeats a check until it no longer throws, and returns its result. After the deadline its last error is thrown.
 * @template T
 * @param {() => T | Promise<T>} check
 * @param {number} waitMs
 * @returns {Promise<T>}
 */
export async function eventually(check, waitMs = WAIT_MS) {
  const deadline = performance.now() + waitMs;
  for (;;) {
    try {
      return await check();
    } catch (error) {
      if (performance.now() > deadline) throw error;
      await sleep(50);
    }
  }
}
