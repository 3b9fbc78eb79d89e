// Remembers the timers that a room's own code has set, so that a move can wait for them or report their loss.

import { syncBuiltinESMExports } from "node:module";
import timers from "node:timers";
import promises from "node:timers/promises";
import { places } from "./project.js";

/**
 * @typedef {object} Timer
 * @property {{ stack?: string }} site
 * @property {() => boolean} isPending
 * @property {number} lastRun When it runs for the last time, by `performance.now()`. Infinite for an interval.
 */

const PRUNE_LEN_MIN = 16;

export class PendingTimers {
  /** @type {Timer[]} */
  #timers = [];
  #pruneLen = PRUNE_LEN_MIN;

  /** @param {Timer} timer */
  add(timer) {
    if (this.#timers.push(timer) < this.#pruneLen) return;
    this.#timers = this.#timers.filter(({ isPending }) => isPending());
    this.#pruneLen = Math.max(2 * this.#timers.length, PRUNE_LEN_MIN);
  }

  /** Whether a timeout is due within this time. @param {number} ms */
  hasDue(ms) {
    const end = performance.now() + ms;
    return this.#timers.some((timer) => timer.lastRun <= end && isPendingInRoom(timer));
  }

  /** Returns the places of the intervals, and of the timeouts that aren't due within this time. @param {number} ms */
  lastingPlaces(ms) {
    const end = performance.now() + ms;
    const lasting = this.#timers.filter((timer) => timer.lastRun > end && isPendingInRoom(timer));
    return lasting.map(({ site }) => places.framesOf(site)[0]);
  }

  /** Forgets the timers, and returns the place of each pending one. */
  takePlaces() {
    return this.#timers.splice(0).filter(isPendingInRoom).map(({ site }) => places.framesOf(site)[0]);
  }
}

/** A package's timers belong to its pools and sockets, which stay. @param {Timer} timer */
function isPendingInRoom({ site, isPending }) {
  return isPending() && !site.stack?.includes("/node_modules/") && places.framesOf(site).length > 0;
}

/** @param {() => PendingTimers | undefined} currentTimers Those of the room whose code is running. */
export function followTimers(currentTimers) {
  const { setInterval } = timers;

  /** @param {Function} set @param {unknown} receiver @param {unknown[]} values */
  function apply(set, receiver, values) {
    const result = Reflect.apply(set, receiver, values);
    const pending = currentTimers();
    if (!pending) return result;

    const site = callerOf(apply);
    const delay = values[result instanceof Promise ? 0 : 1];
    const lastRun = set === setInterval ? Infinity : performance.now() + (Number(delay) || 0);
    if (!(result instanceof Promise)) {
      pending.add({ site, lastRun, isPending: () => !result._destroyed });
      return result;
    }

    let isPending = true;
    pending.add({ site, lastRun, isPending: () => isPending });
    return result.finally(() => {
      isPending = false;
    });
  }

  for (const name of /** @type {const} */ (["setTimeout", "setInterval"])) {
    const followed = new Proxy(timers[name], { apply });
    // A preload may have replaced the global one.
    if (globalThis[name] === timers[name]) Reflect.set(globalThis, name, followed);
    Reflect.set(timers, name, followed);
  }
  Reflect.set(promises, "setTimeout", new Proxy(promises.setTimeout, { apply }));
  syncBuiltinESMExports();
}

/** Captures one frame, which V8 formats only if it is read. @param {Function} callee */
function callerOf(callee) {
  const site = {};
  const { stackTraceLimit } = Error;
  Reflect.set(Error, "stackTraceLimit", 1);
  Error.captureStackTrace(site, callee);
  Reflect.set(Error, "stackTraceLimit", stackTraceLimit);
  return site;
}
