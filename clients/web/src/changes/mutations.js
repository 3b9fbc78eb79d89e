// Finds optimistic updates, and pins their queries until the mutation has settled.
//
// TanStack doesn't record which mutation has called `setQueryData`, so this goes by timing. A wrong guess
// delays or adds a fetch, but never loses a change.

/** @import { TrackedQuery } from "./query.js" */
/**
 * @typedef {object} Mutation
 * @property {{ status: string, submittedAt: number, isPaused: boolean, context: unknown }} state
 * @property {{ onMutate?: unknown }} options
 */
/** @typedef {{ type: string, mutation?: Mutation }} MutationEvent */
/** @typedef {{ getAll(): Mutation[], subscribe(fn: (event: MutationEvent) => void): unknown }} MutationCache */

/** A write this soon after a mutation's start is its optimistic update, even outside `onMutate`. */
const OPTIMISTIC_WITHIN_MS = 1000;

export class Mutations {
  /** The queries that were written during each pending mutation. @type {Map<Mutation, Set<TrackedQuery>>} */
  #pending = new Map();

  /** @param {MutationCache | undefined} cache */
  constructor(cache) {
    for (const mutation of cache?.getAll() ?? []) this.#handleEvent({ type: "added", mutation });
    cache?.subscribe((event) => this.#handleEvent(event));
  }

  /** The application has set the query's data. @param {TrackedQuery} query */
  handleWrite(query) {
    this.handleEarlierWrite(query, Date.now());
    // A drag-and-drop handler often writes first, and then starts its mutation.
    Promise.resolve().then(() => this.handleEarlierWrite(query, Date.now()));
  }

  /**
   * @param {TrackedQuery} query
   * @param {number} writtenAt
   */
  handleEarlierWrite(query, writtenAt) {
    for (const [mutation, written] of this.#pending) {
      const ageMs = writtenAt - mutation.state.submittedAt;
      if (ageMs < 0) continue;

      // TanStack stores what `onMutate` returns, and otherwise doesn't show that it has finished.
      const mayBeInOnMutate = mutation.options.onMutate && mutation.state.context === undefined;
      written.add(query);
      if (mayBeInOnMutate || ageMs <= OPTIMISTIC_WITHIN_MS) query.pin(mutation);
    }
  }

  /** @param {MutationEvent} event */
  #handleEvent({ type, mutation }) {
    if (!mutation || type.startsWith("observer")) return;

    const written = this.#pending.get(mutation) ?? new Set();
    const isPending = mutation.state.status === "pending" && type !== "removed";
    if (isPending) this.#pending.set(mutation, written);
    else this.#pending.delete(mutation);

    for (const query of written) {
      // The mutation may have paused or continued.
      if (isPending) query.wake();
      else query.handleSettled(mutation);
    }
  }
}
