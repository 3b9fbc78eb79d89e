// Lists what a push has changed in a collection.
import { malformed } from "./format.js";
import { childOf, hasEntry } from "./values.js";

/** @import { Shift } from "./branch.js" */

/** @typedef {{ keys: any[], values: unknown[] }} Entries Changed children; `undefined` if removed. */

/**
 * @param {Entries} entries
 * @param {string | number} key
 * @param {unknown} value
 */
export function addEntry(entries, key, value) {
  entries.keys.push(key);
  entries.values.push(value);
}

/**
 * Adds an object's insertions and removals to its other changes. A key that only moves is no change.
 * @param {any} before
 * @param {Entries} entries
 * @param {Shift[]} shifts
 */
export function shiftedEntries(before, entries, shifts) {
  const removed = new Set(shifts.filter(({ value }) => value === undefined).map(({ key }) => key));
  for (const { key, value } of shifts) {
    if (value === undefined) continue;
    if (hasEntry(before, key) && !removed.delete(key)) throw malformed("a key occurs twice");
    if (!Object.is(value, childOf(before, key))) addEntry(entries, key, value);
  }
  removed.forEach((key) => addEntry(entries, key, undefined));
  return entries;
}

/**
 * The indexes at which two lists differ, with the new items.
 * @param {unknown[]} before
 * @param {unknown[]} now
 */
export function listEntries(before, now) {
  /** @type {Entries} */
  const entries = { keys: [], values: [] };
  for (let index = 0; index < Math.max(before.length, now.length); index += 1) {
    if (!Object.is(before[index], now[index])) addEntry(entries, index, now[index]);
  }
  return entries;
}

/**
 * Changes a collection in place.
 * @param {any} collection
 * @param {Entries} entries
 */
export function update(collection, { keys, values }) {
  const isList = Array.isArray(collection);
  const attributes = { writable: true, enumerable: true, configurable: true };
  for (let index = 0; index < keys.length; index += 1) {
    const key = keys[index];
    const value = values[index];
    if (value === undefined && isList) collection.length = Math.min(collection.length, key);
    else if (value === undefined) delete collection[key];
    else if (key !== "__proto__") collection[key] = value;
    else Object.defineProperty(collection, key, Object.assign({ value }, attributes));
  }
}
