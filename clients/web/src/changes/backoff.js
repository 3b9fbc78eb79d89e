// Says how long a query waits before it replaces data that something other than its own request has written.
//
// Some applications write in reaction to each fetch, so checking every write at once would never end.

/** How long an edit's refetch waits for its change, so that one fetch serves both. */
export const ECHO_MS = 1000;
const WRITE_WAIT_MAX_MS = 600_000;
/** A write may be a reaction to the last fetch within this multiple of the wait. It can come through other queries. */
const REACTION_FACTOR = 4;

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
