// Holds requests until their room's handle is live, and sends them in the order in which they were made.
import { DunlinError } from "../../dunlin.js";
import { moduleOriginalOf } from "./original.js";
import { runtime } from "./runtime.js";

/** @import { Client, SyncStatus } from "./handle.js" */

/** How long `whenLive` waits, which is more than a cluster needs to replace a node, and its retry pause. */
const LIVE_WAIT_MAX_MS = 15_000;
const LIVE_RETRY_MS = 200;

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
 * @param {{ status: SyncStatus, moduleUserChanges?: number, moduleIdentity?: Client["moduleIdentity"] }} handle
 * @param {() => Promise<T>} request
 */
export async function whenLive(handle, request) {
  handle = moduleOriginalOf(handle);
  const deadline = runtime.performance.now() + LIVE_WAIT_MAX_MS;
  const userChanges = handle.moduleUserChanges;
  const holdCount = handle.moduleIdentity?.holdCount;

  const queue = liveQueues.get(handle) ?? new LiveQueue();
  liveQueues.set(handle, queue);
  // A room that admits guests can be live before the login.
  const call = queue.begin(() => Boolean(handle.moduleIdentity?.isHeld(holdCount)));

  try {
    while (runtime.performance.now() < deadline) {
      if (handle.moduleUserChanges !== userChanges) {
        throw new DunlinError("dropped", "the user has changed", { details: { reason: "other_user" } });
      }
      if (handle.status.state === "ended") break;

      if (handle.status.state === "live" && queue.first() === call) {
        queue.remove(call);
        try {
          return await request();
        } catch (error) {
          if (!(error instanceof DunlinError) || error.details?.reason !== "not_in_room") throw error;
          queue.add(call);
        }
      }
      await pauseLiveCall(call);
    }
  } finally {
    queue.remove(call);
  }
  throw new DunlinError("not_connected", "cannot send the request: the room is not live");
}

/**
 * @param {LiveCall} call
 * @returns {Promise<void>}
 */
function pauseLiveCall(call) {
  return new Promise((resolve) => {
    const timer = setTimeout(resolve, LIVE_RETRY_MS);
    call.wake = () => {
      clearTimeout(timer);
      resolve();
    };
  });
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
