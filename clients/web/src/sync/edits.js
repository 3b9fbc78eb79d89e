// The positions at which a push has changed a list.
import { isEqual, isObject } from "./values.js";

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
/** Each search may scan both lists, so with more than this a comparison by position is faster. */
const SEARCHES_MAX = 64;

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
 * Recovers the operations for a list that a selector has derived, such as a filtered one. A patch keeps the objects
 * of the items that it doesn't change, so none has to be read. Returns `null` if the lists have too little in common.
 * @param {unknown[]} before
 * @param {unknown[]} now
 * @returns {Change | null}
 */
export function changeByIdentity(before, now) {
  /** @type {Change} */
  const { keys, shifts } = { keys: [], shifts: [] };
  let [from, to, searchCount] = [0, 0, 0];
  const remove = (/** @type {number} */ end) => {
    for (; from < end; from += 1) shifts.push({ index: from, key: "", value: undefined, branch: null });
  };
  const insert = (/** @type {number} */ end) => {
    for (; to < end; to += 1) shifts.push({ index: from, key: "", value: now[to] ?? null, branch: null });
  };

  while (from < before.length && to < now.length) {
    if (before[from] !== now[to]) {
      // Equal strings and numbers needn't be the same item.
      if (!isObject(before[from]) || !isObject(now[to]) || ++searchCount > SEARCHES_MAX) return null;

      const [oldIndex, newIndex] = [before.indexOf(now[to], from), now.indexOf(before[from], to)];
      if (oldIndex >= 0 && (newIndex < 0 || oldIndex - from <= newIndex - to)) remove(oldIndex);
      else if (newIndex >= 0) insert(newIndex);
      else keys.push(from);
    }
    from += 1;
    to += 1;
  }

  remove(before.length);
  insert(now.length);
  return { keys, shifts };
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

  const edited = new Array(items.length + come.length - gone.length);
  let [from, removed, inserted] = [0, 0, 0];
  for (let to = 0; to < edited.length; to += 1) {
    for (; removed < gone.length && gone[removed][0] === from; removed += 1) from += 1;
    edited[to] = inserted < come.length && come[inserted][0] === to ? come[inserted++][1] : items[from++];
  }
  return edited;
}
