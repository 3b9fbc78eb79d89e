// Timers that stay punctual in a hidden page.
import { runtime } from "./runtime.js";

/**
 * A timer that a push can also trigger. A hidden page receives pushes immediately, but may run its timers
 * only once a minute.
 */
export class Alarm {
  #fn;
  #dueAt = Infinity;
  /** @type {ReturnType<typeof setTimeout> | undefined} */
  #timer;

  /** @param {() => void} fn */
  constructor(fn) {
    this.#fn = fn;
  }

  get isSet() {
    return this.#dueAt < Infinity;
  }

  /** @param {number} delay If it is not positive, the alarm fires at once. */
  set(delay) {
    if (delay <= 0) return this.#fire();
    this.clear();
    this.#dueAt = runtime.performance.now() + delay;
    this.#timer = setTimeout(() => this.#fire(), delay);
  }

  clear() {
    clearTimeout(this.#timer);
    this.#dueAt = Infinity;
  }

  poll() {
    if (this.isSet && runtime.performance.now() >= this.#dueAt) this.#fire();
  }

  #fire() {
    this.clear();
    this.#fn();
  }
}
