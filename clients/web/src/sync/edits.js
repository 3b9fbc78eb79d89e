// The positions at which a push has changed a list.
import { isEqual } from "./values.js";

/** @import { Change } from "./replica.js" */

/** @typedef {[index: number, item: unknown]} Placed */

/**
 * What turns one list into another. Both parts are ordered by index, and a replaced item occurs in both.
 * @typedef {object} Edits
 * @property {Placed[]} gone By their indexes in the old list.
 * @property {Placed[]} come By their indexes in the new list.
 */

/** Each splice moves the rest of the list, so with more edits than this a single copy is faster. */
const SPLICES_MAX = 32;

/**
 * Reads the edits from a patch's operations, without visiting other items.
 * @param {unknown[]} before
 * @param {Change} change
 * @param {(index: number) => unknown} itemAt Reads the new list.
 * @returns {Edits}
 */
export function editsOf(before, { keys, shifts }, itemAt) {
  const insertions = shifts.filter(({ value }) => value !== undefined);
  const removals = shifts.filter(({ value }) => value === undefined);
  const operations = [
    ...insertions.map(({ index }) => ({ index, removes: false, inserts: true })),
    ...removals.map(({ index }) => ({ index, removes: true, inserts: false })),
    ...keys.map((key) => ({ index: Number(key), removes: true, inserts: true })),
  ];
  // An insertion precedes the item that has its index.
  operations.sort((one, other) => one.index - other.index || Number(one.removes) - Number(other.removes));

  /** @type {Edits} */
  const { gone, come } = { gone: [], come: [] };
  for (const { index, removes, inserts } of operations) {
    const newIndex = index + come.length - gone.length;
    if (removes) gone.push([index, before[index]]);
    if (inserts) come.push([newIndex, itemAt(newIndex)]);
  }
  return { gone, come };
}

/**
 * Finds the edits without operations, by comparing each position.
 * @param {unknown[]} before
 * @param {number} length The new list's.
 * @param {(index: number) => unknown} itemAt
 * @returns {Edits}
 */
export function editsByPosition(before, length, itemAt) {
  /** @type {Edits} */
  const { gone, come } = { gone: [], come: [] };
  for (let index = 0; index < Math.max(before.length, length); index += 1) {
    const item = index < length ? itemAt(index) : undefined;
    if (index < before.length && index < length && isEqual(before[index], item)) continue;

    if (index < before.length) gone.push([index, before[index]]);
    if (index < length) come.push([index, item]);
  }
  return { gone, come };
}

/**
 * Whether items that stay may have other indexes afterward.
 * @param {Edits} edits
 * @param {number} length The old list's.
 */
export function isShifting({ gone, come }, length) {
  const isReplaced = gone.every(([index], at) => at >= come.length || come[at][0] === index);
  const isAppended = come.length <= gone.length || come[gone.length][0] === length;
  const isTruncated = gone.length <= come.length || gone[come.length][0] === length - (gone.length - come.length);
  return !(isReplaced && isAppended && isTruncated);
}

/**
 * Returns the list after the edits. It may be the same array.
 * @param {unknown[]} items
 * @param {Edits} edits
 */
export function withEdits(items, edits) {
  const { gone, come } = edits;
  if (!isShifting(edits, items.length)) {
    const length = items.length + come.length - gone.length;
    for (const [index, item] of come) items[index] = item;
    items.length = length;
    return items;
  }

  if (gone.length + come.length <= SPLICES_MAX) {
    for (const [index] of gone.slice().reverse()) items.splice(index, 1);
    for (const [index, item] of come) items.splice(index, 0, item);
    return items;
  }

  const removed = new Set(gone.map(([index]) => index));
  const kept = items.filter((_, index) => !removed.has(index));
  let inserted = 0;
  return Array.from({ length: kept.length + come.length }, (_, index) =>
    come[inserted]?.[0] === index ? come[inserted++][1] : kept[index - inserted]);
}
