// Finds the runs of items that a sequence has kept, wherever they are now, so that only the others cross to the node.
//
// Invariant: the time is linear. A search reaches only as far as the items that it may save have paid for.

/** `count` items that were at `from`, and are now at `to`. @typedef {{ from: number, to: number, count: number }} Run */

/**
 * Counts the equal items from these positions on, up to `countMax`. All of them exist.
 * @typedef {(from: number, to: number, countMax: number) => number} CountEqual
 */

/**
 * @typedef {object} Sequences
 * @property {number} oldCount
 * @property {number} count
 * @property {CountEqual} countEqual
 * @property {(to: number) => boolean} [isKnown] Whether the old sequence has this item anywhere, by a fast scan.
 * @property {number} proof The equal items that show a run. Few kinds of values need more, because they match by chance.
 */

/** How far a search reaches for each item since the last run. */
const REACH = 16;
/** A scan for one item is about this much faster than a search. */
const SCAN_SPEEDUP = 16;
/** A search takes a run of this many times the proof without looking for a longer one. */
const CERTAINTY = 4;
/** Copying this many runs as memory is faster than a loop over their items. */
const SLICES_MAX = 16;

/**
 * Returns the runs in their new order. They may overlap in the old sequence.
 * @param {Sequences} sequences
 * @param {number} [missesMax] Returns `undefined` once more items than this have been in no run.
 */
export function findRuns(sequences, missesMax = Infinity) {
  const { count, proof } = sequences;
  /** @type {Run[]} */
  const runs = [];
  let [offset, streak, nextSearch, misses] = [0, 0, 1, 0];
  for (let to = 0; to < count; ) {
    const equalCount = equalAt(sequences, to + offset, to, count);
    if (equalCount > 0) {
      const run = { from: to + offset, to, count: equalCount };
      if (equalCount >= proof) misses -= extendBackward(sequences, run, runs);
      runs.push(run);
      to += equalCount;
      if (equalCount >= proof) [streak, nextSearch] = [0, 1];
      if (to === count) break;
    }

    if (++streak >= nextSearch || to === count - 1) {
      nextSearch = streak < 4 ? streak + 1 : 3 * streak;
      const isInPlace = equalAt(sequences, to + offset + 1, to + 1, proof) === proof;
      const from = isInPlace ? -1 : search(sequences, to + offset, to, REACH * streak);
      if (from >= 0) {
        offset = from - to;
        continue;
      }
    }

    if (++misses > missesMax) return undefined;
    to++;
  }
  return runs;
}

/**
 * A shift can be found late, so its run may start earlier. It replaces much shorter runs there, as matches by chance.
 * Returns how many items it has gained that were in no run.
 * @param {Sequences} sequences
 * @param {Run} run
 * @param {Run[]} runs Those before it.
 */
function extendBackward(sequences, run, runs) {
  const foundCount = run.count;
  let gained = 0;
  while (run.to > 0 && equalAt(sequences, run.from - 1, run.to - 1, 1) === 1) {
    const last = runs.at(-1);
    if (last === undefined || last.to + last.count < run.to) gained++;
    else if (2 * last.count >= foundCount) break;
    else if (--last.count === 0) runs.pop();

    run.from--;
    run.to--;
    run.count++;
  }
  return gained;
}

/** Like `countEqual`, for any `from`. @param {Sequences} sequences @param {number} from @param {number} to @param {number} countMax */
function equalAt({ oldCount, count, countEqual }, from, to, countMax) {
  const available = Math.min(countMax, oldCount - from, count - to);
  return from >= 0 && available > 0 ? countEqual(from, to, available) : 0;
}

/**
 * Returns the old position of the longest run that starts at `to`, or -1.
 * @param {Sequences} sequences
 * @param {number} expected
 * @param {number} to
 * @param {number} reach
 */
function search(sequences, expected, to, reach) {
  const { oldCount, count, proof } = sequences;
  if (reach * SCAN_SPEEDUP > oldCount && sequences.isKnown?.(to) === false) return -1;

  const countMax = proof === 1 ? 1 : Math.min(CERTAINTY * proof, count - to);
  let [best, bestCount] = [-1, proof - 1];
  const consider = (/** @type {number} */ from) => {
    const equalCount = equalAt(sequences, from, to, countMax);
    if (equalCount > bestCount) [best, bestCount] = [from, equalCount];
  };

  // A run is likely to keep its distance from one of the ends.
  consider(to + oldCount - count);
  consider(to);
  const center = Math.min(expected, oldCount);
  const distanceMax = Math.min(reach, Math.max(center, oldCount - center));
  for (let distance = 1; distance <= distanceMax && bestCount < countMax; distance++) {
    consider(center + distance);
    consider(center - distance);
  }
  return best;
}

/** Compares two arrays by identity. @param {unknown[]} old @param {unknown[]} items @param {number} proof @returns {Sequences} */
export function byIdentity(old, items, proof) {
  /** @type {CountEqual} */
  const countEqual = (from, to, countMax) => {
    let count = 0;
    while (count < countMax && old[from + count] === items[to + count]) count++;
    return count;
  };
  return { oldCount: old.length, count: items.length, countEqual, isKnown: (to) => old.includes(items[to]), proof };
}

/** @param {unknown[]} old @param {unknown[]} items */
export function areSame(old, items) {
  if (old.length !== items.length) return false;

  for (let index = 0; index < old.length; index++) {
    if (old[index] !== items[index]) return false;
  }
  return true;
}

/**
 * Returns the items of `old` in their new positions, and may clear `old`. All others are `undefined`, and so is the
 * second copy of an item if runs overlap.
 * @param {unknown[]} old
 * @param {Run[]} runs
 * @param {number} itemCount
 * @returns {unknown[]}
 */
export function rearranged(old, runs, itemCount) {
  const overlaps = (/** @type {Run} */ one) =>
    runs.some((other) => other !== one && other.from < one.from + one.count && one.from < other.from + other.count);
  if (runs.length <= SLICES_MAX && !runs.some(overlaps)) return joined(old, runs, itemCount);

  const items = blanks(itemCount);
  for (const { from, to, count } of runs) {
    for (let index = 0; index < count; index++) {
      items[to + index] = old[from + index];
      old[from + index] = undefined;
    }
  }
  return items;
}

/** @param {unknown[]} old @param {Run[]} runs @param {number} itemCount */
function joined(old, runs, itemCount) {
  const pieces = [];
  let end = 0;
  for (const { from, to, count } of runs) {
    pieces.push(blanks(to - end), old.slice(from, from + count));
    end = to + count;
  }
  return blanks(0).concat(...pieces, blanks(itemCount - end));
}

/** @param {number} count @returns {unknown[]} */
const blanks = (count) => new Array(count).fill(undefined);

/** Whether any run has moved. @param {Run[]} runs */
export const hasShift = (runs) => runs.some(({ from, to }) => from !== to);

/**
 * Calls `visit` for each of `count` positions that no run covers.
 * @param {Run[]} runs Ordered by `side`, on which they don't overlap.
 * @param {"from" | "to"} side
 * @param {number} count
 * @param {(index: number) => void} visit
 */
export function forEachGap(runs, side, count, visit) {
  let index = 0;
  for (const run of runs) {
    for (; index < run[side]; index++) visit(index);
    index += run.count;
  }
  for (; index < count; index++) visit(index);
}
