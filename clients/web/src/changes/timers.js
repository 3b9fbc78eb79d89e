// The order of events, and the named timers of one query.

/** @typedef {"pause" | "late" | "timeout" | "retry" | "pin" | "echo"} TimerName */

let lastMoment = 0;

/** Orders fetches and changes, which the clock can't do: it has ties, and can go backward. */
export function nextMoment() {
  lastMoment += 1;
  return lastMoment;
}

export class Timers {
  /** @type {Map<TimerName, ReturnType<typeof setTimeout>>} */
  #running = new Map();
  #wake;

  /** @param {() => void} wake Called after each timer. */
  constructor(wake) {
    this.#wake = wake;
  }

  /** @param {TimerName} name */
  has(name) {
    return this.#running.has(name);
  }

  /**
   * Starts a timer, unless it's running.
   * @param {TimerName} name
   * @param {number} ms
   * @param {() => void} [fn]
   */
  start(name, ms, fn) {
    if (this.#running.has(name)) return;

    const timer = setTimeout(() => {
      this.#running.delete(name);
      fn?.();
      this.#wake();
    }, ms);
    this.#running.set(name, timer);
  }

  /** @param {TimerName} name */
  stop(name) {
    clearTimeout(this.#running.get(name));
    this.#running.delete(name);
  }
}
