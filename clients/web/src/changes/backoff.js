// Says how long a stale query waits: after a refetch, a failure, or a write of its data.

/** The longest pause after a refetch. It doubles with each further failure, up to the maximum. */
const PAUSE_MS = 500;
const PAUSE_MAX_MS = 15_000;
/**
 * Many infinite lists load no further page while `isFetching`. So after a refetch, such a list pauses for a
 * multiple of the time that it took, up to the maximum.
 */
const LIST_PAUSE_FACTOR = 3;
const LIST_PAUSE_MAX_MS = 3000;
/** How long an edit's refetch waits for its change, so that one fetch serves both. */
export const ECHO_MS = 1000;
const WRITE_WAIT_MAX_MS = 600_000;
/** A write may be a reaction to the last fetch within this multiple of the wait. It can come through other queries. */
const REACTION_FACTOR = 4;

/** @param {number} failures How many fetches in a row have failed. */
export function retryPauseMs(failures) {
  const backoffMs = Math.min(PAUSE_MS * 2 ** Math.max(failures - 1, 0), PAUSE_MAX_MS);
  // The jitter keeps the pages of a failed application from retrying in step.
  return backoffMs * (0.5 + Math.random() / 2);
}

/** @param {number} refetchMs How long an infinite list's refetch took. */
export function listPauseMs(refetchMs) {
  return Math.min(refetchMs * LIST_PAUSE_FACTOR, LIST_PAUSE_MAX_MS);
}

/** Some applications write in reaction to each fetch, so checking every write at once would never end. */
export class WriteBackoff {
  /** How many writes in a row have closely followed a fetch. */
  #count = 0;
  /** When the last fetch finished, unless a write has replaced its result. @type {number | null} */
  #fetchedAt = null;

  /** A change or a mutation explains the next writes. */
  reset() {
    this.#count = 0;
  }

  /** @param {number} now */
  handleFetch(now) {
    this.#fetchedAt = now;
  }

  /**
   * Returns how long to wait.
   * @param {number} now
   */
  handleWrite(now) {
    if (this.#fetchedAt !== null) {
      const isReaction = now - this.#fetchedAt < REACTION_FACTOR * Math.max(this.#waitMs, ECHO_MS);
      this.#count = isReaction ? this.#count + 1 : 0;
    }
    this.#fetchedAt = null;
    return this.#waitMs;
  }

  get #waitMs() {
    // Two such writes can be a coincidence.
    return this.#count <= 2 ? 0 : Math.min(ECHO_MS * 2 ** (this.#count - 2), WRITE_WAIT_MAX_MS);
  }
}
