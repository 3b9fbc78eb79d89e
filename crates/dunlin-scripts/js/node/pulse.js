// The memory that the rooms' thread shares with watchdog.cjs.
//
// Invariant: an interruption ends only the code that has blocked the thread, and never a half-done exchange
// with the node. Not even `finally` runs after one.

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
  isExchanging: cell(),
  isInterrupting: cell(),
  /** Those from which the thread has yet to recover. No job runs meanwhile. */
  interruptions: cell(),
  isDebugged: cell(),
};

/** Waits until the watchdog has either interrupted this code or decided against it. */
function yieldToWatchdog() {
  while (Atomics.load(pulse.isInterrupting, 0)) Atomics.wait(pulse.isInterrupting, 0, 1, 1);
}

export function beat() {
  Atomics.add(pulse.beats, 0, 1);
  yieldToWatchdog();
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
