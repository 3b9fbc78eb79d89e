// `Clock`: a test room's fake time, with its timers and ticks. It runs no script.

/**
 * @typedef {object} Timer
 * @property {"Timer" | "Deadline" | "Turn"} kind
 * @property {string} name
 * @property {string} handler
 * @property {string} body
 * @property {number} ms
 * @property {number} due
 * @property {number} failures
 */

const FIRST_RETRY_MS = 1000;
const RETRY_MS_MAX = 300_000;
/** Handlers take no fake time, so a timer that sets itself without a delay would never let it pass. */
const TIMERS_AT_ONCE_MAX = 10_000;

export class Clock {
  now = 0;
  /** By name, in the order in which they were set. @type {Map<string, Timer>} */
  timers = new Map();
  /** Ticks per second, or 0. */
  #tickRate = 0;
  #ticksFrom = 0;
  #tickCount = 0;
  #timersAtOnce = 0;
  /** The last timer that fired, unless it was replaced or canceled since. @type {Timer | undefined} */
  #fired;

  /** @param {number} rate */
  setTickRate(rate) {
    if (rate === this.#tickRate) return;
    this.#tickRate = rate;
    this.#ticksFrom = this.now;
    this.#tickCount = 0;
  }

  /** In whole nanoseconds, like the server's. */
  get tickMs() {
    return Math.round(1e9 / this.#tickRate) / 1e6;
  }

  /** Returns the due time. @param {Pick<Timer, "kind" | "name" | "handler"> & { ms: number }} fields @param {string} body */
  set({ kind, name, handler, ms }, body) {
    const due = Math.floor(this.now) + ms;
    this.cancel(name);
    this.timers.set(name, { kind, name, handler, body, ms, due, failures: 0 });
    return due;
  }

  /** @param {string} name */
  cancel(name) {
    if (this.#fired?.name === name) this.#fired = undefined;
    return this.timers.delete(name);
  }

  /** Gives the players their whole time again, as after an outage. */
  restartTurns() {
    for (const timer of this.timers.values()) {
      if (timer.kind === "Turn") timer.due = Math.floor(this.now) + timer.ms;
    }
  }

  /** Schedules the retry of a deadline whose handler has thrown. */
  handleFailure() {
    const timer = this.#fired;
    if (!timer || timer.kind === "Timer") return;

    const delay = Math.min(FIRST_RETRY_MS * 2 ** timer.failures, RETRY_MS_MAX);
    this.timers.set(timer.name, { ...timer, due: Math.floor(this.now) + delay, failures: timer.failures + 1 });
  }

  /** Whether a timer or a tick is due by this time. @param {number} end */
  hasEventBy(end) {
    return this.#tickDue <= end || [...this.timers.values()].some((timer) => timer.due <= end);
  }

  /** Adding up periods would drift, and a second at 60 Hz could have 59 ticks. */
  get #tickDue() {
    return this.#ticksFrom + ((this.#tickCount + 1) * 1000) / this.#tickRate;
  }

  /** Advances to the next event and returns it, or else to `end`. @param {number} end @returns {Timer | "tick" | undefined} */
  poll(end) {
    let timer;
    for (const candidate of this.timers.values()) {
      if (!timer || candidate.due < timer.due) timer = candidate;
    }
    const tickDue = this.#tickDue;

    const next = Math.min(timer?.due ?? Infinity, tickDue, end);
    if (next > this.now) {
      this.now = next;
      this.#timersAtOnce = 0;
    }

    if (timer?.due === next) return this.#fire(timer);
    this.#timersAtOnce = 0;
    if (tickDue > end) return undefined;
    this.#tickCount++;
    return "tick";
  }

  /** @param {Timer} timer */
  #fire(timer) {
    this.timers.delete(timer.name);
    this.#fired = timer;

    this.#timersAtOnce++;
    if (this.#timersAtOnce > TIMERS_AT_ONCE_MAX) throw new Error(`the timer \`${timer.name}\` keeps firing without a delay`);
    return timer;
  }
}
