// `Schedule`: a copy of a room's timers and deadlines, so that a job can change many without asking the node each time.
//
// It is valid until the job returns or awaits, because none of them can start meanwhile. A timer's delay still counts
// from when the node receives it, so it never fires before the due time that this copy reports.

/** @typedef {{ time: number, dueTimes: [string, number | null][], freeCount: number, freeLen: number }} Snapshot */

/** About 30 years. The node decides whether a longer delay is possible. */
const DELAY_MAX = 1e12;
/** The most bytes that a character of a timer's data takes, and those of its quotes. */
const BYTES_PER_CHARACTER = 3;
const QUOTES_LEN = 2;

export class Schedule {
  #time;
  /** By name. A suspended turn has `null`. @type {Map<string, number | null>} */
  #dueTimes;
  #freeCount;
  #freeLen;

  /** @param {Snapshot} snapshot The result of the command `Timers`. */
  constructor({ time, dueTimes, freeCount, freeLen }) {
    this.#time = time;
    this.#dueTimes = new Map(dueTimes);
    this.#freeCount = freeCount;
    this.#freeLen = freeLen;
  }

  /**
   * Applies a command, and returns its result. Returns `undefined` if only the node knows that, or may reject it.
   * @param {string} command
   * @param {{ kind: string, name: unknown, ms: number }} fields
   * @param {string} body
   */
  apply(command, { kind, name, ms }, body) {
    if (typeof name !== "string") return undefined;
    if (command === "DueTime") return this.#dueTimes.get(name) ?? null;
    if (command === "CancelTimer") return this.#cancel(name);

    // An outage can suspend a turn.
    return kind === "Turn" || ms > DELAY_MAX ? undefined : this.#set(name, ms, body);
  }

  /** @param {string} name */
  #cancel(name) {
    const wasSet = this.#dueTimes.delete(name);
    if (wasSet) this.#freeCount++;
    return wasSet;
  }

  /** @param {string} name @param {number} ms @param {string} body */
  #set(name, ms, body) {
    const count = this.#dueTimes.has(name) ? 0 : 1;
    const len = BYTES_PER_CHARACTER * body.length + QUOTES_LEN;
    if (count > this.#freeCount || len > this.#freeLen) return undefined;

    this.#freeCount -= count;
    this.#freeLen -= len;
    this.#dueTimes.set(name, this.#time + ms);
    return this.#time + ms;
  }
}
