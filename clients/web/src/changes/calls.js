// Intercepts the calls of one query's `fetch`, and holds back those that would cancel a needed refetch.
//
// The cache's events aren't enough for this: they report a cancellation too late to prevent it, and they don't
// distinguish a request from a promise that a server has streamed.

/** @import { FetchMeta, Query } from "./tanstack.js" */
/** @typedef {{ cancelRefetch?: boolean, meta?: FetchMeta, initialPromise?: unknown }} FetchOptions */
/**
 * @typedef {object} HeldCall
 * @property {object | undefined} options
 * @property {FetchOptions} fetchOptions
 * @property {Promise<unknown>} promise What the callers await.
 * @property {(outcome: unknown) => void} resolve
 */
/**
 * @typedef {object} CallListener
 * @property {(fetchOptions: FetchOptions) => boolean} mustHold
 * @property {(promise: Promise<unknown>, fetchOptions: FetchOptions) => void} handleCall TanStack has run a call.
 */

export class FetchCalls {
  #query;
  #fetch;
  #listener;
  /** Calls with the same direction would cancel each other, so they share one. @type {Map<string, HeldCall>} */
  #held = new Map();

  /**
   * @param {Query} query
   * @param {CallListener} listener
   */
  constructor(query, listener) {
    this.#query = query;
    this.#fetch = query.fetch.bind(query);
    this.#listener = listener;
    query.fetch = (options, fetchOptions = {}) => this.#handleCall(options, fetchOptions);
  }

  /**
   * Calls TanStack's own `fetch`.
   * @param {object | undefined} options
   * @param {FetchOptions} fetchOptions
   */
  run(options, fetchOptions) {
    // Another tab's state can hide a running fetch, whose result would then race with the new one.
    if (this.#query.state.fetchStatus === "idle") this.#query.cancel({ silent: true });

    const promise = this.#fetch(options, fetchOptions);
    this.#listener.handleCall(promise, fetchOptions);
    return promise;
  }

  /** Runs the held calls. */
  release() {
    for (const { options, fetchOptions, resolve } of this.#takeHeld()) resolve(this.run(options, fetchOptions));
  }

  /** Ends the held calls, because the application has canceled the query's fetches. */
  cancel() {
    for (const { resolve } of this.#takeHeld()) resolve(this.#query.state.data);
  }

  #takeHeld() {
    const calls = Array.from(this.#held.values());
    this.#held.clear();
    return calls;
  }

  /**
   * @param {object | undefined} options
   * @param {FetchOptions} fetchOptions
   */
  #handleCall(options, fetchOptions) {
    if (!this.#listener.mustHold(fetchOptions)) return this.run(options, fetchOptions);

    const fetchMore = fetchOptions.meta?.fetchMore;
    const direction = fetchMore?.direction ?? "all";
    const call = this.#held.get(direction) ?? holdCall(options, fetchOptions);
    this.#held.set(direction, call);

    // This sets `isFetchingNextPage`, with which pages show a spinner and guard further calls.
    const { fetchMeta } = this.#query.state;
    if (fetchMore && !fetchMeta?.fetchMore) this.#query.setState({ fetchMeta: { ...fetchMeta, fetchMore } });
    return call.promise;
  }
}

/**
 * @param {object | undefined} options
 * @param {FetchOptions} fetchOptions
 * @returns {HeldCall}
 */
function holdCall(options, fetchOptions) {
  /** @type {HeldCall["resolve"]} */
  let resolve = () => {};
  const promise = new Promise((settle) => (resolve = settle));
  return { options, fetchOptions, promise, resolve };
}
