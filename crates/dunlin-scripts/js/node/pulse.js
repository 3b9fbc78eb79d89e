// The memory that the rooms' thread shares with watchdog.cjs.
//
// Invariant: an interruption ends only the code that has blocked the thread, and never a half-done exchange
// with the node. Not even `finally` runs after one.

/** The time for saving or restoring one MiB of state: several times what small objects take. */
const MS_PER_MIB = 150;
/** Enough for the largest state. A loop that keeps packing states still ends. */
const EXTRA_MS_MAX = 15_000;

const cell = () => new Int32Array(new SharedArrayBuffer(4));

export const pulse = {
  /** Counts up while the thread makes progress. */
  beats: cell(),
  /** Set by each batch of jobs. Without one, the watchdog looks less often. */
  isActive: cell(),
  /** The ID of the room whose job or blocking call is running, or 0. */
  room: cell(),
  /** Whether the heap had space a moment ago, before the running code began. */
  hasSpace: cell(),
  /** The time that the running code gets beyond the watchdog's limits, because it handles a large state. */
  extraMs: cell(),
  isExchanging: cell(),
  isInterrupting: cell(),
  /** Those from which the thread has yet to recover. No job runs meanwhile. */
  interruptions: cell(),
  isDebugged: cell(),
  /** Set once the thread waits for the watchdog to kill the process. */
  isEnding: cell(),
};

/** Waits until the watchdog has either interrupted this code or decided against it. */
function yieldToWatchdog() {
  while (Atomics.load(pulse.isInterrupting, 0)) Atomics.wait(pulse.isInterrupting, 0, 1, 1);
}

export function beat() {
  Atomics.add(pulse.beats, 0, 1);
  pulse.extraMs[0] = 0;
  yieldToWatchdog();
}

/**
 * Gives the running code time for this many characters of a state or bytes of the heap, until the next beat.
 * @param {number} len
 */
export function allowTimeFor(len) {
  const extraMs = pulse.extraMs[0] + Math.floor((len / 2 ** 20) * MS_PER_MIB);
  Atomics.store(pulse.extraMs, 0, Math.min(extraMs, EXTRA_MS_MAX));
}

/** Each side sets its own flag before it reads the other's, so at most one of them proceeds. */
export function beginExchange() {
  Atomics.store(pulse.isExchanging, 0, 1);
  while (Atomics.load(pulse.isInterrupting, 0)) {
    endExchange();
    yieldToWatchdog();
    Atomics.store(pulse.isExchanging, 0, 1);
  }
}

export function endExchange() {
  Atomics.store(pulse.isExchanging, 0, 0);
}
