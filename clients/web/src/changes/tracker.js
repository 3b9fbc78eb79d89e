// Passes the events of one TanStack cache to its tracked queries, and lets those act.
//
// Invariants: a cache has one tracker, so channels that share a query share its fetches. An event is only
// recorded, and acted on in a microtask, because TanStack reports it in the middle of an operation.
import { Mutations } from "./mutations.js";
import { TrackedQuery } from "./query.js";

/** @import { Follower } from "./follower.js" */
/** @import { Action, Query } from "./tanstack.js" */
/** @import { MutationCache } from "./mutations.js" */
/** @typedef {{ type: string, query: Query, action?: Action }} QueryEvent */
/** @typedef {{ findAll(filters: object): Query[], subscribe(fn: (event: QueryEvent) => void): unknown }} QueryCache */

/** @type {WeakMap<QueryCache, Tracker>} */
const trackers = new WeakMap();

/** It lives as long as its cache, because a fetch can outlive the handle that has outdated it. */
export class Tracker {
  /** @type {Set<Follower>} */
  followers = new Set();

  #cache;
  #mutations;
  /** @type {WeakMap<Query, TrackedQuery>} */
  #queries = new WeakMap();
  /** The queries that may have something to do. @type {Set<TrackedQuery>} */
  #due = new Set();
  /** Removed queries that are still mounted. Their components show them until the next render. @type {Set<Query>} */
  #removed = new Set();
  #hasNewQueries = false;

  /** Returns `null` if the client's cache reports no events. @param {any} queryClient */
  static of(queryClient) {
    const cache = queryClient.getQueryCache();
    if (!cache.subscribe) return null;

    const tracker = trackers.get(cache) ?? new Tracker(cache, queryClient.getMutationCache?.());
    trackers.set(cache, tracker);
    return tracker;
  }

  /**
   * @param {QueryCache} cache
   * @param {MutationCache | undefined} mutationCache
   */
  constructor(cache, mutationCache) {
    this.#cache = cache;
    this.#mutations = new Mutations(mutationCache);
    for (const query of cache.findAll({})) {
      this.#mutations.handleEarlierWrite(this.#track(query), query.state.dataUpdatedAt);
    }
    cache.subscribe((event) => this.#handleEvent(event));
  }

  /** @param {object} filters */
  find(filters) {
    const queries = this.#cache.findAll(filters);
    if (this.#removed.size > 0) {
      // Only a cache can apply filters, so this one lists the removed queries instead of its own.
      const removed = Object.create(this.#cache, { getAll: { value: () => Array.from(this.#removed) } });
      queries.push(...removed.findAll(filters));
    }
    return queries.map((query) => this.#track(query));
  }

  /** @param {Follower} follower */
  release(follower) {
    this.followers.delete(follower);
    for (const query of follower.queries.keys()) this.#wake(query);
  }

  flush() {
    const followers = Array.from(this.followers);
    if (this.#hasNewQueries) {
      this.#hasNewQueries = false;
      for (const follower of followers) follower.adopt();
    }

    const due = Array.from(this.#due);
    this.#due.clear();
    for (const query of due) {
      const owners = followers.filter((follower) => follower.queries.has(query));
      query.advance({
        isFollowed: owners.length > 0,
        isUsed: owners.some((owner) => owner.uses(query)),
        clearsDeniedData: owners.some((owner) => owner.clearsDeniedData),
      });
    }

    for (const follower of followers) follower.update();
  }

  /** @param {QueryEvent} event */
  #handleEvent({ type, query, action }) {
    const tracked = this.#track(query);
    if (action) tracked.handleAction(action);
    if (action?.manual) this.#mutations.handleWrite(tracked);

    if (type === "added" || type === "observerAdded") this.#hasNewQueries = true;
    if (type === "removed") tracked.isRemoved = true;
    // A component can subscribe to a query that was removed after its render.
    if (tracked.isRemoved) this.#removed.add(query);
    if (tracked.isRemoved && query.getObserversCount() === 0) {
      this.#removed.delete(query);
      for (const follower of this.followers) follower.queries.delete(tracked);
    }
    this.#wake(tracked);
  }

  /** @param {Query} query */
  #track(query) {
    /** @type {TrackedQuery} */
    const tracked = this.#queries.get(query) ?? new TrackedQuery(query, () => this.#wake(tracked));
    this.#queries.set(query, tracked);
    return tracked;
  }

  /** @param {TrackedQuery} query */
  #wake(query) {
    if (this.#due.size === 0) Promise.resolve().then(() => this.flush());
    this.#due.add(query);
  }
}
