// Waits for servers that are too full to open a room.
import { backoffDelay } from "./delays.js";
import { aborted, isNodeFull, userChanged } from "./errors.js";
import { runtime } from "./runtime.js";
import { STAY_PAUSES } from "./stay.js";

/** @import { Client } from "./client.js" */

const FULL_WAIT_MS = 60_000;
/** How often a held attempt checks for its user's login. */
const HELD_PAUSE_MS = 200;

/**
 * Makes a request that may open a room, and retries it with backoff while the servers are full.
 * @template T
 * @param {Client} client
 * @param {() => Promise<T>} request
 * @param {import("../../dunlin.js").RetryWhileFullOptions} [options]
 */
export async function retryWhileFull(client, request, { waiting, signal, timeout = FULL_WAIT_MS } = {}) {
  const deadline = runtime.performance.now() + timeout;
  const userChanges = client.moduleUserChanges;
  const holdCount = client.moduleIdentity?.holdCount;
  const isHeld = () => client.moduleUserChanges === userChanges && client.moduleIdentity?.isHeld(holdCount);

  for (let failures = 0; !signal?.aborted; failures += 1) {
    if (client.moduleUserChanges !== userChanges) throw userChanged();

    try {
      return await request();
    } catch (/** @type {any} */ error) {
      if (!isNodeFull(error)) throw error;
      const retryIn = backoffDelay(failures, STAY_PAUSES);
      if (runtime.performance.now() + retryIn > deadline) throw error;

      await waitToRetry(client, retryIn, signal, () => waiting?.(error, retryIn));

      while (isHeld() && client.state !== "closed" && !signal?.aborted) {
        if (runtime.performance.now() + HELD_PAUSE_MS > deadline) throw error;
        await waitToRetry(client, HELD_PAUSE_MS, signal);
      }
    }
  }
  throw aborted(signal);
}

/**
 * Resolves after the delay, or as soon as the client closes or the signal aborts.
 * @param {Client} client
 * @param {number} delay
 * @param {AbortSignal | undefined} signal
 * @param {() => void} [onWait]
 * @returns {Promise<void>}
 */
function waitToRetry(client, delay, signal, onWait) {
  return new Promise((resolve) => {
    if (signal?.aborted || client.state === "closed") return resolve();

    const finish = () => {
      clearTimeout(timer);
      stopListening();
      signal?.removeEventListener("abort", finish);
      resolve();
    };
    const timer = setTimeout(finish, delay);
    const stopListening = client.on("state", () => {
      if (client.state === "closed") finish();
    });
    signal?.addEventListener("abort", finish);

    if (onWait) client.callListener(onWait);
  });
}
