// Follows the items of a list that has no `key`, by their content. Patches only say which positions differ.
import { isEqual } from "./values.js";

/** @typedef {[index: number, item: unknown]} Placed */

/**
 * @typedef {object} ItemChanges
 * @property {Placed[]} removed The last one comes first, so that each index holds when it is reported.
 * @property {[index: number, item: unknown, before?: unknown][]} placed New items, and changed ones with their old form.
 * @property {boolean} isGuess Whether an item that counts as changed may be another one.
 */

export const NEEDS_KEY =
  "dunlin: `each` can't tell which items of a list are new and which have changed; pass a `key`, such as `(item) => item.id`";

const isObject = (/** @type {unknown} */ item) => typeof item === "object" && item !== null;

/**
 * Whether the callbacks treat a list of strings or numbers as fixed cells, like those of a board.
 * @param {{ changed?: unknown, removed?: unknown }} callbacks
 * @param {unknown[]} items
 */
export function wantsCells(callbacks, items) {
  return Boolean(callbacks.changed) && !callbacks.removed && !items.some(isObject);
}

/**
 * Compares the positions of a list that a push may have changed.
 * @param {Map<number, unknown>} before
 * @param {Map<number, unknown>} now
 * @param {{ length: number, hearsChanges: boolean }} list Its new length, and whether `changed` has a callback.
 * @returns {ItemChanges}
 */
export function itemChanges(before, now, { length, hearsChanges }) {
  const { gone, come } = withoutMoves(differing(before, now), differing(now, before));
  const goneByGap = byGap(gone);
  /** @type {ItemChanges} */
  const changes = { removed: [], placed: [], isGuess: false };

  // An item that has taken another's place between the same neighbors has probably just changed.
  for (const [gap, arrivals] of byGap(come)) {
    const departures = goneByGap.get(gap) ?? [];
    const hasObjects = departures.some(([, item]) => isObject(item));
    const paired = hearsChanges || hasObjects ? departures.splice(0, arrivals.length) : [];
    arrivals.forEach(([index, item], at) => changes.placed.push(at < paired.length ? [index, item, paired[at][1]] : [index, item]));

    const isInsertion = arrivals.length > paired.length && arrivals[arrivals.length - 1][0] < length - 1;
    if (hasObjects && (!hearsChanges || departures.length > 0 || isInsertion)) changes.isGuess = true;
  }
  changes.removed = Array.from(goneByGap.values()).flat().reverse();
  return changes;
}

/** @param {Map<number, unknown>} items @param {Map<number, unknown>} others @returns {Placed[]} */
function differing(items, others) {
  const different = Array.from(items).filter(([index, item]) => !Object.is(item, others.get(index)));
  return different.sort(([one], [other]) => one - other);
}

/**
 * Drops the items that both sides have. Of several equal ones, the first is gone and the last has come, as in
 * a queue.
 * @param {Placed[]} before
 * @param {Placed[]} now
 */
function withoutMoves(before, now) {
  const hash = (/** @type {unknown} */ item) => (isObject(item) ? JSON.stringify(item) : item);
  /** @type {Map<unknown, Placed[]>} */
  const unmatched = new Map();
  for (const placed of before) addTo(unmatched, hash(placed[1]), placed);

  const gone = new Set(before);
  const come = now.filter(([, item]) => {
    const twins = unmatched.get(hash(item)) ?? [];
    const isMove = twins.length > 0 && isEqual(item, twins[twins.length - 1][1]);
    if (isMove) gone.delete(/** @type {Placed} */ (twins.pop()));
    return !isMove;
  });
  return { gone: Array.from(gone), come };
}

/** Groups items by the number of remaining ones before them. @param {Placed[]} items */
function byGap(items) {
  /** @type {Map<number, Placed[]>} */
  const gaps = new Map();
  items.forEach((placed, at) => addTo(gaps, placed[0] - at, placed));
  return gaps;
}

/** @template Key @param {Map<Key, Placed[]>} groups @param {Key} key @param {Placed} placed */
function addTo(groups, key, placed) {
  const group = groups.get(key);
  if (group) group.push(placed);
  else groups.set(key, [placed]);
}
