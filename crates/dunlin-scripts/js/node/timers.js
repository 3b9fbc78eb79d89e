// Remembers the timers that a room's own code has set, because a move drops them without any error.

import { syncBuiltinESMExports } from "node:module";
import timers from "node:timers";
import promises from "node:timers/promises";
import { places } from "./project.js";

/** @typedef {{ site: { stack?: string }, isPending: () => boolean }} Timer */

const PRUNE_LEN_MIN = 16;

export class PendingTimers {
  hasWarned = false;
  /** @type {Timer[]} */
  #timers = [];
  #pruneLen = PRUNE_LEN_MIN;

  /** @param {Timer} timer */
  add(timer) {
    if (this.#timers.push(timer) < this.#pruneLen) return;
    this.#timers = this.#timers.filter(({ isPending }) => isPending());
    this.#pruneLen = Math.max(2 * this.#timers.length, PRUNE_LEN_MIN);
  }

  /** Warns once per room. A package's timers belong to its pools and sockets, which stay. @param {(text: string) => void} warn */
  warnOfPending(warn) {
    const sites = this.#timers.filter(({ isPending }) => isPending()).map(({ site }) => site);
    const own = sites.find((site) => !site.stack?.includes("/node_modules/") && places.framesOf(site).length > 0);
    if (!own) return;

    this.hasWarned = true;
    this.#timers = [];
    warn(`${places.framesOf(own)[0]}: this timer is dropped, because its room is moving or stopping: use \`this.setTimer\` or \`onTick\``);
  }
}

/** @param {() => PendingTimers | undefined} currentTimers Those of the room whose code is running. */
export function followTimers(currentTimers) {
  /** @param {Function} set @param {unknown} receiver @param {unknown[]} values */
  function apply(set, receiver, values) {
    const result = Reflect.apply(set, receiver, values);
    const pending = currentTimers();
    if (!pending || pending.hasWarned) return result;

    const site = callerOf(apply);
    if (!(result instanceof Promise)) {
      pending.add({ site, isPending: () => !result._destroyed });
      return result;
    }

    let isPending = true;
    pending.add({ site, isPending: () => isPending });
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
