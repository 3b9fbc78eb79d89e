// The decoder's own tree of a value.
import { build, childOf } from "./values.js";

/**
 * An insertion before a child, or its removal if `value` is `undefined`.
 * @typedef {{ index: number, key: string, value: unknown, branch: Branch | null }} Shift
 */

/**
 * The children of a list or object in the room's order, which an object loses for integer keys. Programs
 * never see a branch, so a patch changes it directly, and undoes that if it turns out to be invalid.
 */
export class Branch {
  /**
   * @param {string[] | null} keys `null` for a list.
   * @param {any[]} values
   * @param {(Branch | null)[]} branches `null` for each scalar.
   */
  constructor(keys, values, branches) {
    this.keys = keys;
    this.values = values;
    this.branches = branches;
  }
}

/**
 * @param {Branch} branch
 * @param {unknown} value
 */
export function restore({ keys, values, branches }, value) {
  branches.forEach((branch, index) => {
    values[index] = childOf(value, keys ? keys[index] : index);
    if (branch !== null) restore(branch, values[index]);
  });
}

/**
 * Returns a copy of a branch with insertions and removals.
 * @param {Branch} branch
 * @param {Shift[]} shifts
 */
export function shifted({ keys, values, branches }, shifts) {
  const length = shifts.reduce((sum, { value }) => sum + (value === undefined ? -1 : 1), values.length);
  const copy = (/** @type {any[]} */ list, /** @type {keyof Shift} */ field) => {
    const result = new Array(length);
    let [from, to] = [0, 0];
    for (const shift of shifts) {
      while (from < shift.index) result[to++] = list[from++];
      if (shift.value === undefined) from += 1;
      else result[to++] = shift[field];
    }
    while (from < list.length) result[to++] = list[from++];
    return result;
  };
  return new Branch(keys && copy(keys, "key"), copy(values, "value"), copy(branches, "branch"));
}

/**
 * Returns the value of a new branch, which is `before` if that has the same children.
 * @param {Branch} branch
 * @param {any} before
 */
export function assemble({ keys, values }, before) {
  let isEqual = typeof before === "object" && before !== null && Array.isArray(before) === (keys === null);
  isEqual &&= values.every((value, index) => Object.is(value, childOf(before, keys ? keys[index] : index)));
  isEqual &&= (keys ? Object.keys(before) : before).length === values.length;
  return isEqual ? before : build(keys, values);
}

/**
 * A value's share of `SIZE_MAX`.
 * @param {unknown} value
 * @param {Branch | null} branch
 * @returns {number}
 */
export function sizeOf(value, branch) {
  if (branch === null) return typeof value === "string" ? 1 + value.length : 1;
  const { keys, values, branches } = branch;
  return values.reduce((sum, item, at) => sum + sizeOf(item, branches[at]) + (keys?.[at].length ?? 0), 1);
}
