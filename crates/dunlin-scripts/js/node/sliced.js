// `SlicedJob`: a room's save or load. The node asks for each slice with a job of its own, which queues behind the other
// rooms' jobs. Read next: `run_in_slices` in src/node/remote.rs.
//
// Between two slices, the node sends no handler, and the room's timers and the results of its calls wait. Other
// callbacks, such as those of `fetch`, can't be held back, so a save starts over if one uses the room or changes
// its state, and a load finishes first.

import { finish } from "./state/slices.js";
import { Witness } from "./state/witness.js";

/** @typedef {import("./wire.js").Job} Job */
/** @template T @typedef {import("./state/slices.js").Slices<T>} Slices */
/** Yields the pieces of the reply, if it has any. @typedef {Generator<string | void, string | void, void>} Work */

/** After this many saves that callbacks have disturbed, the next one runs without a pause. */
const ATTEMPTS_MAX = 2;

export class SlicedJob {
  /** The results of calls that have arrived meanwhile. The room's limit of calls bounds them. @type {Job[]} */
  heldJobs = [];
  /** Whether a callback has used the room since the current attempt began. */
  isDisturbed = false;
  /** What `finishEarly` has caught. @type {{ error: unknown } | undefined} */
  #failure;
  #work;

  /** @param {Job} job @param {(sliced: SlicedJob) => Work} begin */
  constructor(job, begin) {
    this.job = job;
    this.#work = begin(this);
  }

  /** Runs the next slice. */
  next() {
    if (this.#failure) throw this.#failure.error;
    return this.#work.next();
  }

  /** Completes work that has no reply. The next slice reports its outcome. */
  finishEarly() {
    try {
      finish(this.#work);
    } catch (error) {
      this.#failure = { error };
    }
  }

  /**
   * Returns the result of an attempt during which no callback has used the room, or changed its state.
   * @template T
   * @param {(witness?: Witness) => Slices<T>} attempt
   * @returns {Slices<T>}
   */
  *undisturbed(attempt) {
    for (let count = 0; count < ATTEMPTS_MAX; count++) {
      const witness = new Witness();
      const slices = attempt(witness);
      this.isDisturbed = false;

      const result = yield* this.#untilDisturbed(slices);
      if (result !== undefined && (yield* this.#untilDisturbed(witness.isUnchanged()))) return result;
    }
    return finish(attempt());
  }

  /** @template T @param {Slices<T>} slices @returns {Slices<T | undefined>} */
  *#untilDisturbed(slices) {
    while (!this.isDisturbed) {
      const step = slices.next();
      if (step.done) return step.value;
      yield;
    }
    return undefined;
  }
}
