// motion.js: smooth movement. The room sends 20 values a second, and a screen shows 60 or more frames. So the page draws the recent past, between the
// two values around it. The room's clock says where they belong, however unevenly they arrive.

/** @typedef {[x: number, y: number]} Point */

/** How far the picture is behind the room: two of its ticks, so that one late push causes no stutter. */
export const DELAY_MS = 100;
/** A larger step of the room's clock against the page's is a new room, or the end of an outage. */
const JUMP_MS = 500;
const FRAMES_MAX = 20;

/** The last values of a room. They never change, so keeping them needs no copy. @template T */
export class Motion {
  /** @type {{ time: number, value: T }[]} */
  #frames = [];
  /** The room's clock minus the page's, on average. */
  #offset = 0;

  /** @param {number} time of the room @param {T} value */
  add(time, value) {
    const error = time - performance.now() - this.#offset;
    const isJump = this.#frames.length === 0 || Math.abs(error) > JUMP_MS;
    this.#offset += isJump ? error : error / 20;
    this.#frames = [...(isJump ? [] : this.#frames.slice(1 - FRAMES_MAX)), { time, value }];
  }

  /** The values before and after the moment to draw, and how much of the time between them has passed. */
  now() {
    const time = performance.now() + this.#offset - DELAY_MS;
    const before = this.#frames.findLast((frame) => frame.time <= time) ?? this.#frames.at(0);
    if (!before) return null;
    const after = this.#frames.find((frame) => frame.time > time) ?? before;
    return { before: before.value, after: after.value, share: after === before ? 0 : (time - before.time) / (after.time - before.time) };
  }
}

/**
 * The things of `before`, each moved a share of the way to its place in `after`.
 * @template {{ at: Point }} Thing
 * @param {Record<string, Thing>} before
 * @param {Record<string, Thing>} after
 * @param {number} share from 0 to 1
 * @returns {(Thing & { id: string })[]}
 */
export function between(before, after, share) {
  return Object.entries(before).map(([id, thing]) => {
    const [[x, y], [toX, toY]] = [thing.at, (after[id] ?? thing).at];
    return { ...thing, id, at: [x + (toX - x) * share, y + (toY - y) * share] };
  });
}
