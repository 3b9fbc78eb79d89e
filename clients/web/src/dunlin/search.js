// When to probe for a room's gate.

/** The long pauses keep a client under 50 probes an hour. */
export const SEARCH = { startMaxMs: 1_000, gapMinMs: 50, gapMaxMs: 150, probeMs: 2_000, streakMax: 8 };
export const SEARCH_PAUSES = { vetoMs: 1_000, failureMs: 60_000, maxMs: 3_840_000 };

/** Paces the search for a room's gate, without I/O or clocks. A round is one series of probes. */
export class Search {
  #misses = 0;
  /** The gate of the last misses, and their number. Probes without a packet count as the gate `null`. */
  #streak = { gate: null, length: 0 };
  #pause = 0;
  #pausedUntil = -Infinity;
  /** Whether the pause outlasts invitations and connections, because they don't remove its cause. */
  #isPauseKept = false;

  /** Ends the pause after a new invitation or connection. */
  refresh() {
    if (!this.#isPauseKept) [this.#pause, this.#pausedUntil] = [0, -Infinity];
  }

  /**
   * Returns the delay before the next round.
   * @param {number} now
   * @param {number} random
   */
  planRound(now, random) {
    this.#misses = 0;
    return Math.max(0, this.#pausedUntil - now) + random * SEARCH.startMaxMs;
  }

  /**
   * Returns whether the round continues.
   * @param {number} now
   * @param {string | null} gate The gate that the probe has reached.
   * @param {number} tries
   */
  handleMiss(now, gate, tries) {
    const length = gate === this.#streak.gate ? this.#streak.length + 1 : 1;
    const isSticky = length === SEARCH.streakMax;
    this.#streak = { gate, length: length % SEARCH.streakMax };
    this.#misses += 1;
    if (!isSticky && this.#misses < tries) return true;
    this.#isPauseKept ||= isSticky;
    this.pause(now, SEARCH_PAUSES.failureMs);
    return false;
  }

  /**
   * @param {number} now
   * @param {boolean} hasArrived Whether the client is on the invited gate after the switch.
   * @param {boolean} isSameSession
   */
  handleSwitched(now, hasArrived, isSameSession) {
    this.#streak.length = 0;
    // A new session soon gets a new invitation, which must not end that session too.
    this.#isPauseKept = !isSameSession;
    if (hasArrived && isSameSession) this.refresh();
    else this.pause(now, SEARCH_PAUSES.failureMs);
  }

  /**
   * @param {number} now
   * @param {number} min Applies unless twice the previous pause is longer.
   */
  pause(now, min) {
    this.#pause = Math.min(Math.max(min, 2 * this.#pause), SEARCH_PAUSES.maxMs);
    this.#pausedUntil = now + this.#pause;
  }
}
