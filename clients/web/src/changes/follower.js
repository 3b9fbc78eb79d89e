// Which queries of one cache follow a channel, and whether they allow its handle to say `live`.
//
// Invariant: only queries that are in use delay a load or affect the state.
import { httpStatusOf, isDenial } from "../shared/status.js";
import { nextMoment } from "./timers.js";

/** @import { TrackedQuery } from "./query.js" */
/** @import { Tracker } from "./tracker.js" */
/** @typedef {import("../../channels.js").ModuleWatch} ModuleWatch */
/** @typedef {{ type?: string, refetchType?: string }} Filters */
/**
 * A call of `refetch` whose promise is pending.
 * @typedef {object} Call
 * @property {Map<TrackedQuery, number>} versions What each query has to reach.
 * @property {boolean} isAwaited Whether the handle waits for the promise.
 * @property {(value?: unknown) => void} resolve
 * @property {(error: unknown) => void} reject
 */

export class Follower {
  /** Whether a query's data is older than a routine refetch explains. */
  isBehind = false;
  /** @type {unknown} */
  error = null;
  /** The queries, each with the filters that last matched it. @type {Map<TrackedQuery, Filters[]>} */
  queries = new Map();

  #tracker;
  #watch;
  /** The versions that make up for the time without a subscription. @type {Map<TrackedQuery, number>} */
  #required = new Map();
  /** @type {Map<Promise<unknown>, Call>} */
  #calls = new Map();
  /** Identifies the handle's latest load. @type {AbortSignal | undefined} */
  #signal;
  /** When that load began. A fetch from before then may lack a change. */
  #loadMoment = 0;
  /** The filters of that load or of a later render, which also select later queries. @type {Filters[]} */
  #filters = [];

  /**
   * @param {Tracker} tracker
   * @param {ModuleWatch} watch
   */
  static of(tracker, watch) {
    if (!watch.followers.has(tracker)) watch.followers.set(tracker, new Follower(tracker, watch));
    return /** @type {Follower} */ (watch.followers.get(tracker));
  }

  /**
   * @param {Tracker} tracker
   * @param {ModuleWatch | null} watch
   */
  constructor(tracker, watch) {
    this.#tracker = tracker;
    this.#watch = watch;
    tracker.followers.add(this);
  }

  get clearsDeniedData() {
    return this.#watch !== null;
  }

  /**
   * Marks the matching queries as changed. Resolves once those in use are current, and rejects if one fails.
   * @param {Filters} filters
   * @param {AbortSignal | undefined} signal
   */
  refetch(filters, signal) {
    if (signal !== this.#signal) this.#beginLoad(signal);
    this.#filters.push(filters);

    const versions = new Map();
    for (const query of this.#tracker.find(filters)) {
      query.handleChange();
      this.#follow(query, filters);
      versions.set(query, query.version);
      if (!this.#watch?.isRefresh) this.#required.set(query, query.version);
    }

    /** @type {Call} */
    const call = { versions, isAwaited: true, resolve() {}, reject() {} };
    const promise = new Promise((resolve, reject) => Object.assign(call, { resolve, reject }));
    this.#calls.set(promise, call);
    signal?.addEventListener("abort", () => this.#resolve(promise));

    this.#tracker.flush();
    return promise;
  }

  /** @param {any} result What the application's `refetch` function has returned. */
  takeOver(result) {
    const call = this.#calls.get(result);
    if (!call) return false;

    call.isAwaited = false;
    // The handle reads the failure from `error` instead.
    result.catch(() => {});
    return true;
  }

  /** @param {Filters} filters The next change will bring these, which may differ from the last one's. */
  select(filters) {
    this.#filters = [filters];
    this.adopt();
  }

  /** Follows the queries that have appeared, or begun to match, since the last change. */
  adopt() {
    if (this.#watch === null) return;

    for (const filters of this.#filters) {
      try {
        for (const query of this.#tracker.find(filters)) {
          query.handleEarlierChange(this.#loadMoment);
          this.#follow(query, filters);
        }
      } catch {
        // A predicate may expect data that a new query lacks. If it still throws, the next load reports that.
      }
    }
  }

  /** Whether the query is to be fetched when it's stale. @param {TrackedQuery} query */
  uses(query) {
    const matches = this.queries.get(query) ?? [];
    return matches.some((filters) => query.isOfType(filters.refetchType ?? filters.type ?? "active"));
  }

  /** Settles the finished calls, and reports the state. */
  update() {
    for (const [promise, call] of this.#calls) this.#settle(promise, call);
    this.#dropReached(this.#required);

    const queries = Array.from(this.queries.keys());
    const errors = queries.filter((query) => query.failure).map((query) => query.failure?.error);
    // A denial makes the handle check the login, so another query's error must not hide it.
    this.error = errors.find((error) => isDenial(httpStatusOf(error))) ?? errors[0] ?? null;
    this.isBehind = this.#required.size > 0 || queries.some((query) => query.isBehind);
    this.#watch?.report();
  }

  close() {
    for (const promise of this.#calls.keys()) this.#resolve(promise);
    this.#tracker.release(this);
  }

  /**
   * @param {TrackedQuery} query
   * @param {Filters} filters They replace those of earlier loads.
   */
  #follow(query, filters) {
    const earlier = this.queries.get(query) ?? [];
    this.queries.set(query, this.#filters.filter((other) => other === filters || earlier.includes(other)));
  }

  /** @param {AbortSignal | undefined} signal */
  #beginLoad(signal) {
    this.#signal = signal;
    this.#loadMoment = nextMoment();
    this.#filters = [];

    // The filters may have moved on from a cached query. They may return to it before the next change.
    for (const query of this.queries.keys()) {
      if (query.isOfType("inactive")) query.handleChange();
    }

    // Otherwise, each change would add a call for as long as one query is stuck.
    for (const [promise, call] of this.#calls) {
      if (!call.isAwaited) this.#resolve(promise);
    }
  }

  /**
   * @param {Promise<unknown>} promise
   * @param {Call} call
   */
  #settle(promise, { versions, reject }) {
    this.#dropReached(versions);
    if (versions.size === 0) this.#resolve(promise);

    for (const [{ failure }, version] of versions) {
      if (!failure || failure.version < version) continue;
      this.#calls.delete(promise);
      reject(failure.error);
    }
  }

  /** @param {Promise<unknown>} promise */
  #resolve(promise) {
    this.#calls.get(promise)?.resolve();
    this.#calls.delete(promise);
  }

  /** @param {Map<TrackedQuery, number>} versions */
  #dropReached(versions) {
    for (const [query, version] of versions) {
      if (query.hasReached(version) || !this.uses(query)) versions.delete(query);
    }
  }
}
