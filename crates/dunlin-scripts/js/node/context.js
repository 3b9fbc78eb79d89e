// Tells which room has started the running code, even after an `await` or in a timer's callback.
//
// A package's socket or pool inherits the room that has used it first, so its listeners may run for any room.

import { AsyncLocalStorage } from "node:async_hooks";

/** It holds an ID, so that a long-lived socket doesn't keep its room alive. @type {AsyncLocalStorage<number>} */
const storage = new AsyncLocalStorage();

/**
 * Unlike `run` and `runInAsyncScope`, this needs no `finally`, which an interruption would skip. The latter would stay
 * on Node's stack of async resources for good.
 * @param {number} id 0 for no room.
 */
export const enterRoom = (id) => storage.enterWith(id);

/** Returns the room's ID, or 0. */
export const currentRoom = () => storage.getStore() ?? 0;

/** The room whose job has begun last, or whose `this` was used since. Code can run for a room that didn't start it. */
export const lastUse = { room: 0 };

/** The IDs of the rooms whose `this` was used outside their jobs, since the last sample. @type {Set<number>} */
export const usedByCallbacks = new Set();
