// Finds optimistic updates, and pins their queries until the mutation has settled.
//
// TanStack doesn't record which mutation has called `setQueryData`, so this goes by timing. A wrong guess
// delays or adds a fetch, but never loses a change.
import { runtime } from "./runtime.js";
import { nextMoment } from "./timers.js";

/** @import { TrackedQuery } from "./query.js" */
/**
 * @typedef {object} Mutation
 * @property {{ status: string, submittedAt: number, isPaused: boolean, context: unknown }} state
 * @property {{ onMutate?: unknown }} options
 */
/**
 * @typedef {object} PendingMutation
 * @property {number} startedAt By `performance.now`, because the time of day can jump.
 * @property {number} moment
 * @property {Set<TrackedQuery>} written The queries that were written since then.
 */
/** @typedef {{ type: string, mutation?: Mutation }} MutationEvent */
/** @typedef {{ getAll(): Mutation[], subscribe(fn: (event: MutationEvent) => void): unknown }} MutationCache */

/** A write this soon after a mutation's start is its optimistic update, even outside `onMutate`. */
const OPTIMISTIC_WITHIN_MS = 1000;

export class Mutations {
  /** @type {Map<Mutation, PendingMutation>} */
  #pending = new Map();

  /** @param {MutationCache | undefined} cache */
  constructor(cache) {
    for (const mutation of cache?.getAll() ?? []) this.#handleEvent({ type: "added", mutation });
    cache?.subscribe((event) => this.#handleEvent(event));
  }

  /** The application has set the query's data. @param {TrackedQuery} query */
  handleWrite(query) {
    this.#attributeWrite(query);
    // A drag-and-drop handler often writes first, and then starts its mutation.
    Promise.resolve().then(() => this.#attributeWrite(query));
  }

  /**
   * Guesses from TanStack's timestamps, which are all that is known about the time before the tracker.
   * @param {TrackedQuery} query
   * @param {number} dataUpdatedAt
   */
  handleEarlierWrite(query, dataUpdatedAt) {
    // A server whose clock is ahead has rendered this data.
    if (dataUpdatedAt > Date.now()) return;

    for (const [mutation, { written }] of this.#pending) {
      const ageMs = dataUpdatedAt - mutation.state.submittedAt;
      if (ageMs < 0) continue;

      written.add(query);
      if (isOptimistic(mutation, ageMs)) query.pin(mutation);
    }
  }

  /** @param {TrackedQuery} query */
  #attributeWrite(query) {
    for (const [mutation, { startedAt, written }] of this.#pending) {
      written.add(query);
      if (isOptimistic(mutation, runtime.performance.now() - startedAt)) query.pin(mutation);
    }
  }

  /** @param {MutationEvent} event */
  #handleEvent({ type, mutation }) {
    if (!mutation || type.startsWith("observer")) return;

    const pending = this.#pending.get(mutation) ?? beginMutation(mutation);
    const isPending = mutation.state.status === "pending" && type !== "removed";
    if (isPending) this.#pending.set(mutation, pending);
    else this.#pending.delete(mutation);

    for (const query of pending.written) {
      // The mutation may have paused or continued.
      if (isPending) query.wake();
      else query.handleSettled(mutation, pending.moment);
    }
  }
}

/**
 * @param {Mutation} mutation It can be older than the tracker, or restored from storage.
 * @returns {PendingMutation}
 */
function beginMutation(mutation) {
  const ageMs = Math.max(Date.now() - mutation.state.submittedAt, 0);
  return { startedAt: runtime.performance.now() - ageMs, moment: nextMoment(), written: new Set() };
}

/**
 * @param {Mutation} mutation
 * @param {number} ageMs Its age at the write.
 */
function isOptimistic({ options, state }, ageMs) {
  // TanStack stores what `onMutate` returns, and otherwise doesn't show that it has finished.
  const mayBeInOnMutate = Boolean(options.onMutate) && state.context === undefined;
  return mayBeInOnMutate || ageMs <= OPTIMISTIC_WITHIN_MS;
}
