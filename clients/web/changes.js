// changes.js: tells a data-fetching library when to load again. It imports no such library. See changes.d.ts.
import { Login } from "./logins.js";
import { Signal, Store } from "./signal.js";

/** @typedef {import("./dunlin.js").Client<any>} Client */
/** @typedef {import("./changes.js").ChangesOptions} ChangesOptions */
/** @typedef {import("./changes.js").LiveStatus} LiveStatus */
/** @typedef {import("./changes.js").QueryClientLike<any>} QueryClient */
/** @typedef {import("./changes.js").Refetch} Refetch */

/** The globals, or minigame.js's polyfills. @type {typeof globalThis} */
const runtime = Reflect.get(globalThis, "dunlinRuntime") ?? globalThis;

/** How long a query's running fetch may delay the next one. After that, it counts as hung. */
const RUNNING_WAIT_MS = 10_000;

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

/**
 * @param {QueryClient} queryClient
 * @param {object} filters
 * @returns {Refetch}
 */
export function refetchQueries(queryClient, filters) {
  return async ({ mustClear }) => {
    if (mustClear) return queryClient.resetQueries(filters);

    // A running fetch may predate the change. `invalidateQueries` would take its result as fresh if it's the
    // query's first. Otherwise it would cancel the fetch, so two channels could starve one query.
    await finishFetches(queryClient, filters);
    return queryClient.invalidateQueries(filters, { throwOnError: true });
  };
}

/**
 * Waits for the fetches that are running now, and cancels them if they hang.
 * @param {QueryClient} queryClient
 * @param {object} filters
 */
async function finishFetches(queryClient, filters) {
  const running = queryClient.getQueryCache().findAll({ ...filters, fetchStatus: "fetching" });
  const timer = setTimeout(() => queryClient.cancelQueries(filters), RUNNING_WAIT_MS);
  // For a running query, `fetch` returns the existing promise.
  await Promise.allSettled(running.map((query) => query.fetch()));
  clearTimeout(timer);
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
