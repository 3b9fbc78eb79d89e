// `QuietMessages`: learns which messages of a class only change the state, so that no client sees their effect before
// the next tick. The node holds those back, and sends them with that tick (src/node/held.rs).
//
// Invariant: a message that has ever had another effect in this process is never quiet again.

/** A message is quiet after this many quick runs without an effect. */
const PROOF_RUNS = 100;
/** A longer run counts against a message, because holding such handlers would delay the tick. */
const QUICK_MS = 0.2;
/** What a slow run takes from the count. Any run can be preempted, so a single one doesn't start over. */
const SLOW_RUN_PENALTY = 10;
/** Only a class's first messages have a bit in the mask. */
const MESSAGES_MAX = 31;
/** The default tick period. Messages never wait for a longer one. */
const PERIOD_MS_MAX = 50;
/** A message stays recent for between one and two such windows. */
const RECENT_MS = 250;

export class QuietMessages {
  /** Each message's quick runs, up to `PROOF_RUNS`. */
  #runs = new Uint8Array(MESSAGES_MAX);
  /** These masks have one bit for each index in `Runner.messages`. */
  #proven = 0;
  #excluded = 0;

  /** Returns the mask of the messages that may wait for a tick of this period. @param {number} periodMs */
  maskFor(periodMs) {
    return periodMs <= PERIOD_MS_MAX ? this.#proven & ~this.#excluded : 0;
  }

  /** Records a message that has run as its own job. @param {number} index @param {number} ms */
  handleRun(index, ms) {
    if (index >= MESSAGES_MAX) return;

    const runs = this.#runs[index] + (ms <= QUICK_MS ? 1 : -SLOW_RUN_PENALTY);
    this.#runs[index] = Math.min(Math.max(runs, 0), PROOF_RUNS);
    if (runs >= PROOF_RUNS) this.#proven |= 1 << index;
  }

  /** Records that a handler has read a clock, or has sent, scheduled or awaited something. @param {number} index */
  handleEffect(index) {
    if (index < MESSAGES_MAX) this.#excluded |= 1 << index;
  }

  /** A callback can see the state between two ticks, and any handler may have started it. */
  handleCallback() {
    this.#excluded = ~0;
  }

  /** Held messages are timed together, so all must prove again that they are quick. */
  handleSlowBatch() {
    this.#runs.fill(0);
    this.#proven = 0;
  }
}

/**
 * The messages that one room has received lately. Only those are held, because a lone one saves next to nothing by
 * waiting, and its handler may have an effect that dunlin can't see, such as a write to a socket.
 */
export class RecentMessages {
  /** The masks of this window and of the previous one. */
  #current = 0;
  #previous = 0;
  #windowMs = 0;

  get mask() {
    return this.#current | this.#previous;
  }

  /** @param {number} index */
  add(index) {
    if (index < MESSAGES_MAX) this.#current |= 1 << index;
  }

  /** @param {number} periodMs */
  handleTick(periodMs) {
    this.#windowMs += periodMs;
    if (this.#windowMs < RECENT_MS) return;

    this.#previous = this.#current;
    this.#current = 0;
    this.#windowMs = 0;
  }
}
