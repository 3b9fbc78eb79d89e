// fake-clock.js: timers, a clock and random numbers that a test controls, in place of the global ones.

/** @typedef {{ at: number, interval: number | null, fn: () => void }} Timer */

export class FakeClock {
  /** Milliseconds since the start. */
  now = 0;
  /** How far the time of day is ahead of that, as after a device's sleep. */
  slept = 0;
  /** In the order in which they were set. @type {Set<Timer>} */
  #timers = new Set();

  get timerCount() {
    return this.#timers.size;
  }

  /**
   * Replaces the globals, and returns a function that restores them.
   * @param {number} seed Of `Math.random`.
   */
  install(seed) {
    const clear = (/** @type {Timer} */ timer) => this.#timers.delete(timer);
    const restores = [
      replace(globalThis, "setTimeout", (/** @type {() => void} */ fn, delay = 0) => this.#set(fn, delay, null)),
      replace(globalThis, "setInterval", (/** @type {() => void} */ fn, delay = 0) => this.#set(fn, delay, delay)),
      replace(globalThis, "clearTimeout", clear),
      replace(globalThis, "clearInterval", clear),
      replace(performance, "now", () => this.now),
      replace(Date, "now", () => this.now + this.slept),
      replace(Math, "random", seeded(seed)),
    ];
    return () => restores.forEach((restore) => restore());
  }

  /**
   * Advances to the next timer and runs it. If none is due until `limit`, advances to that time and returns `false`.
   * @param {number} limit
   */
  runNext(limit) {
    const [timer] = Array.from(this.#timers).sort((a, b) => a.at - b.at);
    const isDue = timer !== undefined && timer.at <= limit;
    this.now = Math.max(this.now, isDue ? timer.at : limit);
    if (!isDue) return false;
    if (timer.interval === null) this.#timers.delete(timer);
    else timer.at += timer.interval;
    timer.fn();
    return true;
  }

  /**
   * @param {() => void} fn
   * @param {number} delay
   * @param {number | null} interval
   */
  #set(fn, delay, interval) {
    const timer = { at: this.now + Math.ceil(delay), interval, fn };
    this.#timers.add(timer);
    return timer;
  }
}

/**
 * Replaces a property, and returns a function that restores it.
 * @param {any} object
 * @param {string} name
 * @param {unknown} value
 */
export function replace(object, name, value) {
  // Node's `navigator` has no setter.
  const original = Object.getOwnPropertyDescriptor(object, name);
  Object.defineProperty(object, name, { value, writable: true, configurable: true, enumerable: original?.enumerable ?? true });
  return () => void (original ? Object.defineProperty(object, name, original) : delete object[name]);
}

/**
 * Numbers between 0 and 1, both excluded, from Lehmer's generator.
 * @param {number} seed
 */
function seeded(seed) {
  const modulus = 2 ** 31 - 1;
  let state = (seed * 1_000_000_007) % modulus;
  return () => (state = (state * 48_271) % modulus) / modulus;
}
