// Tells the application when to load its data again, and when to clear it.
import { Login, deniedStatusOf } from "./logins.js";
import { runtime } from "./runtime.js";
import { Signal, Store } from "./signal.js";

/** @import { Client } from "./channel.js" */
/** @import { LiveStatus } from "./signal.js" */
/** @typedef {import("../../channels.js").ChangesOptions} ChangesOptions */
/** @typedef {import("../../channels.js").Refetch} Refetch */
/** @typedef {import("../../channels.js").ModuleWatch} ModuleWatch */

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
 * @param {{ skipGuests?: boolean }} [options]
 */
export function onUserChange(client, fn, { skipGuests = false } = {}) {
  return Login.of(client).listen((change) => {
    const isSkipped = change === "status" || (change === "guest" && skipGuests);
    if (!isSkipped) fn();
  });
}

/** The handle that `watchChanges` returns. */
class Changes {
  #client;
  #refetch;
  #signal;
  #store;
  /** What `refetchQueries` keeps between its calls. @type {ModuleWatch} */
  #watch;
  /** Whether the user has had access since the cache was last cleared. */
  #hadAccess = false;
  /** Whether a follower's route had denied the user at the last report. */
  #wasDenied = false;

  /**
   * @param {Client} client
   * @param {string} name
   * @param {Refetch} refetch
   * @param {ChangesOptions} options
   */
  constructor(client, name, refetch, options) {
    this.#client = client;
    this.#refetch = refetch;
    this.#store = new Store(client, /** @type {LiveStatus} */ ({ state: "loading", error: null }), this);
    this.#watch = {
      isOpen: false,
      isRefresh: false,
      followers: new Map(),
      report: () => this.#signal.scheduleFlush(),
    };
    this.#signal = new Signal(client, name, options, {
      // The library makes its own first load.
      loadsUnsubscribed: false,
      load: (context, isRefresh) => this.#load(context, isRefresh),
      handleItem: ({ event, body }) => this.#signal.refresh(event === "reload" ? body : undefined),
      handleGap: () => this.#signal.reload(),
      discard: (cause) => this.#discard(cause),
      report: (status) => this.#report(status),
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

  /** @param {import("../../channels.js").ModuleRefetch} refetch */
  moduleSelect(refetch) {
    refetch?.moduleSelect?.(this.#watch);
  }

  /** @type {import("../../channels.js").SignalConsumer["load"]} */
  #load(context, isRefresh) {
    this.#hadAccess = true;
    this.#watch.isOpen = true;
    this.#watch.isRefresh = isRefresh;
    const result = this.#refetch({ ...context, mustClear: false, moduleWatch: this.#watch });

    // A follower paces and retries each query itself. Waiting for it would let the slowest one delay all.
    for (const follower of this.#watch.followers.values()) {
      if (follower.takeOver(result)) return undefined;
    }
    return result;
  }

  /** @param {LiveStatus} status */
  #report({ state, error, warning }) {
    const followers = Array.from(this.#watch.followers.values());

    // The route may have seen another user's cookie, and the signal doesn't learn of a follower's failures.
    const isDenied = followers.some((follower) => deniedStatusOf(follower.error));
    if (isDenied && !this.#wasDenied) this.#client.moduleCheckLogin?.();
    this.#wasDenied = isDenied;

    for (const follower of followers) {
      if (follower.isBehind && state === "live") state = "loading";
      error ??= follower.error;
    }
    this.#store.update({ state, error, warning });
  }

  /** @param {"user" | "denied" | "ended"} cause */
  async #discard(cause) {
    this.#watch.isOpen = false;
    for (const follower of this.#watch.followers.values()) follower.close();
    this.#watch.followers.clear();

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
