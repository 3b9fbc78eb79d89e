// Decides when a stale query is further behind than a routine refetch explains, so that the state can't be `live`.

/** @import { Timers } from "./timers.js" */

/**
 * How long a change can wait for its fetch while the state stays `live`. It exceeds each routine pause. A fetch
 * that is on its way by then has as long again.
 */
export const LATE_MS = 5000;

export class Lag {
  /** The version that replaces data of any age, once a page has shown it. @type {number | null} */
  dueVersion = null;
  /**
   * `late` after `LATE_MS`, and then `stuck` unless a fetch is on its way.
   * @type {"none" | "late" | "stuck"}
   */
  delay = "none";

  /** Whether stale data may have missed any number of changes. */
  #mayBeOld = true;
  #timers;

  /** @param {Timers} timers */
  constructor(timers) {
    this.#timers = timers;
  }

  handleForeignData() {
    this.#mayBeOld = true;
  }

  /**
   * @param {{ version: number, fetchedVersion: number, hasData: boolean, isMounted: boolean }} query
   * @param {{ isFollowed: boolean, isUsed: boolean }} demand
   */
  watchAge({ version, fetchedVersion, hasData, isMounted }, { isFollowed, isUsed }) {
    if (isUsed && this.#mayBeOld && fetchedVersion < version && hasData) this.dueVersion ??= version;
    this.#mayBeOld = !isUsed;

    // A page may unmount the query because of that state. It's still fetched, or the two would alternate forever.
    const isAbandoned = !isFollowed || (!isUsed && isMounted);
    if (isAbandoned || fetchedVersion >= (this.dueVersion ?? Infinity)) this.dueVersion = null;
  }

  /**
   * @param {boolean} isWaiting Whether a change waits for its fetch.
   * @param {boolean} isOnItsWay Whether a fetch is bringing newer data.
   */
  watchDelay(isWaiting, isOnItsWay) {
    if (!isWaiting) this.delay = "none";
    if (this.delay === "late" && !isOnItsWay) this.delay = "stuck";

    const next = this.delay === "none" ? "late" : "stuck";
    if (isWaiting && this.delay !== "stuck") this.#timers.start("late", LATE_MS, () => (this.delay = next));
    else this.#timers.stop("late");
  }
}
