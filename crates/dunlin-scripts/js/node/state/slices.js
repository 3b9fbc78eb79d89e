// Work on a large state is a generator that yields after each *slice*, so that other rooms can run in between.
//
// Invariant: a slice is an amount of work and not of time, so a small state always takes one, even on a busy machine.

/** @template T @typedef {Generator<void, T, void>} Slices */

/** Runs all remaining slices, and returns the result. @template T @param {Generator<unknown, T, void>} slices */
export function finish(slices) {
  for (;;) {
    const step = slices.next();
    if (step.done) return step.value;
  }
}
