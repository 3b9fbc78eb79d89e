// Holds requests until their room's handle is live, and sends them in the order in which they were made.
import { DunlinError } from "../../dunlin.js";
import { moduleOriginalOf } from "./original.js";
import { runtime } from "./runtime.js";

/** @import { Client, SyncStatus } from "./handle.js" */

/** How long `whenLive` waits, which is more than a cluster needs to replace a node. */
const LIVE_WAIT_MAX_MS = 15_000;
/** The pause after `not_in_room`, which can arrive before the notice that makes the handle stale. */
const LIVE_RETRY_MS = 200;
/** A longer timer would fire at once. */
const LIVE_TIMER_MAX_MS = 0x7fff_ffff;
/** Far more than a player can cause within the wait. */
const LIVE_CALLS_MAX = 1_024;

/**
 * @typedef {object} LiveHandle
 * @property {SyncStatus} status
 * @property {(fn: () => void) => () => void} watchStatus
 * @property {(fn: () => void) => () => void} [moduleWatchUser]
 * @property {number} [moduleUserChanges]
 * @property {Client["moduleIdentity"]} [moduleIdentity]
 */

/**
 * @typedef {object} LiveCall
 * @property {number} number Orders a handle's calls.
 * @property {() => boolean} isHeld Whether it waits for its user's login.
 * @property {() => void} [wake] Ends its pause.
 */

/** @type {WeakMap<object, LiveQueue>} */
const liveQueues = new WeakMap();

/**
 * Makes a request once the handle is live, and retries it if the session wasn't in the room.
 * @template T
 * @param {LiveHandle} handle
 * @param {() => Promise<T>} request
 * @param {{ timeout?: number, signal?: AbortSignal }} [options]
 */
export async function whenLive(handle, request, { timeout = LIVE_WAIT_MAX_MS, signal } = {}) {
  handle = moduleOriginalOf(handle);
  const deadline = runtime.performance.now() + timeout;
  const userChanges = handle.moduleUserChanges;
  const holdCount = handle.moduleIdentity?.holdCount;

  const queue = liveQueues.get(handle) ?? new LiveQueue();
  liveQueues.set(handle, queue);
  // A room that admits guests can be live before the login.
  const call = queue.begin(() => Boolean(handle.moduleIdentity?.isHeld(holdCount)));

  try {
    while (runtime.performance.now() < deadline) {
      if (signal?.aborted) throw new DunlinError("aborted", "the request was aborted", { cause: signal.reason });
      if (handle.moduleUserChanges !== userChanges) {
        throw new DunlinError("dropped", "the user has changed", { details: { reason: "other_user" } });
      }
      if (handle.status.state === "ended") break;

      let pause = deadline - runtime.performance.now();
      if (handle.status.state === "live" && queue.first() === call) {
        queue.remove(call);
        try {
          return await request();
        } catch (error) {
          if (!(error instanceof DunlinError) || error.details?.reason !== "not_in_room") throw error;
          queue.add(call);
          pause = LIVE_RETRY_MS;
        }
      }
      await pauseLiveCall(handle, call, pause, signal);
    }
  } finally {
    queue.remove(call);
  }
  throw new DunlinError("not_connected", "cannot send the request: the room is not live");
}

/**
 * Resolves once the status or the user changes, the call is the next one, the signal aborts or the time is up.
 * @param {LiveHandle} handle
 * @param {LiveCall} call
 * @param {number} pause
 * @param {AbortSignal | undefined} signal
 */
async function pauseLiveCall(handle, call, pause, signal) {
  // `watchStatus` calls this at once, which must not end the pause.
  const wake = () => call.wake?.();
  call.wake = undefined;
  const stops = [handle.watchStatus(wake), handle.moduleWatchUser?.(wake)];
  const timer = setTimeout(wake, Math.min(pause, LIVE_TIMER_MAX_MS));
  signal?.addEventListener("abort", wake);

  await new Promise((resolve) => (call.wake = () => resolve(undefined)));

  clearTimeout(timer);
  signal?.removeEventListener("abort", wake);
  for (const stop of stops) stop?.();
}

/** One handle's unsent calls, oldest first. No call waits for another one's response. */
class LiveQueue {
  /** @type {LiveCall[]} */
  #calls = [];
  #lastNumber = 0;

  /**
   * @param {LiveCall["isHeld"]} isHeld
   * @returns {LiveCall}
   */
  begin(isHeld) {
    if (this.#calls.length >= LIVE_CALLS_MAX) throw new DunlinError("overflow", `${LIVE_CALLS_MAX} calls are waiting for the room`);

    this.#lastNumber += 1;
    const call = { number: this.#lastNumber, isHeld };
    this.#calls.push(call);
    return call;
  }

  /** The call that goes next. It may pass held ones, because it may be the login that they wait for. */
  first() {
    return this.#calls.find((call) => !call.isHeld());
  }

  /**
   * Gives a rejected call its position back.
   * @param {LiveCall} call
   */
  add(call) {
    const index = this.#calls.findIndex((other) => other.number > call.number);
    this.#calls.splice(index < 0 ? this.#calls.length : index, 0, call);
  }

  /** @param {LiveCall} call */
  remove(call) {
    const index = this.#calls.indexOf(call);
    if (index < 0) return;

    const wasFirst = this.first() === call;
    this.#calls.splice(index, 1);
    if (wasFirst) this.first()?.wake?.();
  }
}
