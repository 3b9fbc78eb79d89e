// Remembers the timers that a room's own code has set, so that a move can wait for them or report their loss. It also
// holds them back between the slices of a save or load.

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
  /** @type {Promise<void> | undefined} */
  #hold;
  #release = () => {};

  /** Delays the timers that become due until `release`. */
  hold() {
    this.#hold ??= new Promise((resolve) => {
      this.#release = resolve;
    });
  }

  release() {
    this.#hold = undefined;
    this.#release();
  }

  /** Returns what a timer that is due must wait for, if anything. @param {Timer["site"]} site */
  holdFor(site) {
    return this.#hold && isInRoom(site) ? this.#hold : undefined;
  }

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

  /** Returns the place of each pending timer. */
  pendingPlaces() {
    return this.#timers.filter(isPendingInRoom).map(({ site }) => places.framesOf(site)[0]);
  }

  /** Forgets the timers, and returns the place of each pending one. */
  takePlaces() {
    return this.#timers.splice(0).filter(isPendingInRoom).map(({ site }) => places.framesOf(site)[0]);
  }
}

/** A package's timers belong to its pools and sockets, which stay. @param {Timer["site"]} site */
const isInRoom = (site) => !site.stack?.includes("/node_modules/") && places.framesOf(site).length > 0;

/** @param {Timer} timer */
const isPendingInRoom = ({ site, isPending }) => isPending() && isInRoom(site);

/** @param {() => import("./room.js").NodeRoom | undefined} currentRoom Returns the room whose code is running. */
export function followTimers(currentRoom) {
  const { setInterval } = timers;

  /** @param {Function} set @param {unknown} receiver @param {unknown[]} values */
  function apply(set, receiver, values) {
    const room = currentRoom();
    if (!room || room.runner.isEphemeral) return Reflect.apply(set, receiver, values);

    const pending = room.timers;
    const site = callerOf(apply);
    const held = { isWaiting: false };
    if (typeof values[0] === "function") values[0] = holdable(values[0], pending, site, held);
    const result = Reflect.apply(set, receiver, values);

    // A timer that comes with the room's object returns after each move.
    const canBeLost = !room.isConstructing;
    const delay = values[result instanceof Promise ? 0 : 1];
    const lastRun = set === setInterval ? Infinity : performance.now() + (Number(delay) || 0);
    if (!(result instanceof Promise)) {
      if (canBeLost) pending.add({ site, lastRun, isPending: () => !result._destroyed || held.isWaiting });
      return result;
    }

    let isPending = true;
    if (canBeLost) pending.add({ site, lastRun, isPending: () => isPending });
    return result.finally(() => {
      isPending = false;
      return pending.holdFor(site);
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

/**
 * Returns a timer's callback that waits for the end of a hold. An interval then runs once, as after any other delay.
 * @param {Function} callback
 * @param {PendingTimers} pending
 * @param {Timer["site"]} site
 * @param {{ isWaiting: boolean }} held Node takes a waiting timeout for finished, so this shows that it isn't.
 */
function holdable(callback, pending, site, held) {
  /** @this {{ _onTimeout?: Function | null }} @param {unknown[]} values */
  function runUnlessHeld(...values) {
    const hold = pending.holdFor(site);
    if (!hold) return Reflect.apply(callback, this, values);
    if (held.isWaiting) return undefined;

    held.isWaiting = true;
    const retry = () => {
      held.isWaiting = false;
      // Clearing a timer removes its callback, even after it has fired.
      if (this._onTimeout) runUnlessHeld.apply(this, values);
    };
    hold.then(() => setImmediate(retry));
    return undefined;
  }
  return runUnlessHeld;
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
