// The hooks that a project registers for all its rooms. Both engines use this file.

import { ApiError } from "./embedder.js";

/**
 * Where an exception has happened.
 * @typedef {{ service?: string, key?: string, handler: string, userId?: string }} ErrorContext
 */

/** @type {Set<() => unknown>} */
export const shutdownHooks = new Set();
/** @type {Set<(error: unknown, context: ErrorContext) => unknown>} */
export const errorHooks = new Set();

/** @param {() => unknown} hook */
export function onShutdown(hook) {
  if (typeof hook !== "function") throw new TypeError("`onShutdown` needs a function");
  if (!("process" in globalThis)) throw new TypeError("`onShutdown` would never run on QuickJS: set `scripts.node`");
  shutdownHooks.add(hook);
}

/** @param {(error: unknown, context: ErrorContext) => unknown} hook */
export function onError(hook) {
  if (typeof hook !== "function") throw new TypeError("`onError` needs a function");
  errorHooks.add(hook);
}

/**
 * Passes an exception to the hooks, unless it is an ordinary rejection of a client's call.
 * @param {unknown} error
 * @param {() => ErrorContext} describe
 * @param {(failure: unknown) => void} report Receives a hook's own error, which no hook sees.
 */
export function announce(error, describe, report) {
  if (errorHooks.size === 0 || (error instanceof ApiError && error.code < 500)) return;

  const context = Object.freeze(describe());
  for (const hook of errorHooks) {
    try {
      const result = hook(error, context);
      if (result instanceof Promise) result.catch(report);
    } catch (failure) {
      report(failure);
    }
  }
}
