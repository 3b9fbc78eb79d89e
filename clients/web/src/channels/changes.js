// Tells the application when to load its data again, and when to clear it.
import { Login } from "./logins.js";
import { runtime } from "./runtime.js";
import { Signal, Store } from "./signal.js";

/** @import { Client } from "./channel.js" */
/** @import { LiveStatus } from "./signal.js" */
/** @typedef {import("../../channels.js").ChangesOptions} ChangesOptions */
/** @typedef {import("../../channels.js").Refetch} Refetch */

/**
 * @param {Client} client
 * @param {string} name
 * @param {Refetch} refetch
 * @param {ChangesOptions} [options]
 */
export function watchChanges(client, name, refetch, options = {}) {
  if (typeof refetch !== "function") throw new TypeError("watchChanges needs a function that loads the data again");
  return new Changes(client, name, refetch, options);
}

/**
 * @param {Client} client
 * @param {() => void} fn
 */
export function onUserChange(client, fn) {
  return Login.of(client).listen((change) => {
    if (change !== "status") fn();
  });
}

/** The handle that `watchChanges` returns. */
class Changes {
  #refetch;
  #signal;
  #store;
  /** Whether the user has had access since the cache was last cleared. */
  #hadAccess = false;

  /**
   * @param {Client} client
   * @param {string} name
   * @param {Refetch} refetch
   * @param {ChangesOptions} options
   */
  constructor(client, name, refetch, options) {
    this.#refetch = refetch;
    this.#store = new Store(client, /** @type {LiveStatus} */ ({ state: "loading", error: null }));
    this.#signal = new Signal(client, name, options, {
      // The library makes its own first load.
      loadsUnsubscribed: "never",
      load: (context) => {
        this.#hadAccess = true;
        return refetch({ ...context, mustClear: false });
      },
      handleItem: ({ event, body }) => this.#signal.refresh(event === "reload" ? body : undefined),
      handleGap: () => this.#signal.reload(),
      handleSession: () => this.#signal.reload(),
      discard: (cause) => this.#discard(cause),
      report: (status) => this.#store.update(status),
    });
  }

  get value() {
    return this.#store.value;
  }

  /** @param {(value: LiveStatus) => void} fn */
  subscribe(fn) {
    return this.#store.subscribe(fn);
  }

  close() {
    this.#store.close();
    this.#signal.close();
  }

  /** @param {"user" | "denied" | "ended"} cause */
  async #discard(cause) {
    // Clearing can remount the component, so doing it for each new handle that is denied would never end.
    if (cause === "ended" || (cause === "denied" && !this.#hadAccess)) return;

    this.#hadAccess = false;
    try {
      await this.#refetch({ signal: new runtime.AbortController().signal, changed: null, mustClear: true });
    } catch {
      // The route is expected to deny this user too, which the library reports.
    }
  }
}
