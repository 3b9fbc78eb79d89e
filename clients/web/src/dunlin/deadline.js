// Timeouts that tolerate a suspended program.

export const TIMER_MAX = 0x7fff_ffff;

/** @typedef {ReturnType<typeof setTimeout> | 0} Timer */

/** A timer that fires later than this shows that the program was paused. */
const LATE_MS = 20;
/** Grace period after a pause, for reading the data that arrived during it. */
const CATCH_UP_MS = 100;

/**
 * A timeout that lets incoming data be handled first. After the program is suspended, timers fire before
 * sockets are read.
 */
export class Deadline {
  /** @type {Timer} */
  #timer = 0;

  constructor(delay, now, fn) {
    // Longer timers would fire at once, because the delay has 31 bits.
    if (!(delay <= TIMER_MAX)) return;
    const due = now() + delay;
    const catchUp = () => {
      this.#timer = setTimeout(fn, now() - due > LATE_MS ? CATCH_UP_MS : 0);
    };
    this.#timer = setTimeout(catchUp, delay);
  }

  clear() {
    clearTimeout(this.#timer);
  }
}
