// Tells where a list's items were in the last round: by identity, or by a field like `id` if the room builds new
// objects each time. It is only a guess, because the caller still compares each item with the shadow that it gets.
//
// Invariant: no getter of an item and no `toJSON` runs here.

import { byIdentity, findRuns } from "./runs.js";

/**
 * @typedef {import("./shadow.js").Container} Container
 * @typedef {import("./runs.js").Run} Run
 * @typedef {import("./runs.js").Sequences} Sequences
 */

/** A shorter list has too few items to show which field is an ID. */
const ITEMS_MIN = 16;
/** Texts and flags repeat, so one equal item shows no run. */
const PRIMITIVE_PROOF = 6;
/** The items that stand for a list. */
const SAMPLE_COUNT = 8;
/** The fields that are tried as an ID. */
const FIELDS_MAX = 8;
/** Within a run, only one of this many IDs is read. */
const STRIDE = 16;

/** @param {unknown} value @returns {value is object} */
const isReference = (value) => typeof value === "object" && value !== null;

/** The last items of one list. */
export class Origins {
  /** Only the first and the last one if the objects are new in each round, so that the others die young. @type {unknown[]} */
  #items;
  #isComplete = true;

  /** @param {unknown[]} items */
  constructor(items) {
    this.#items = items.slice();
  }

  /**
   * Returns the runs that the list has kept, or nothing if it's best compared by position.
   * @param {unknown[]} items
   * @param {unknown[]} shadows Those of the last items.
   * @returns {Run[] | undefined}
   */
  trace(items, shadows) {
    const old = this.#items;
    if (this.#isComplete && areSame(old, items)) return undefined;

    const hasObjects = isReference(items[0]) && isReference(items.at(-1));
    const runs = this.#isComplete ? findRuns(byIdentity(old, items, hasObjects ? 1 : PRIMITIVE_PROOF)) : undefined;
    const isRebuilt = hasObjects && (runs ? runs.length === 0 : !old.some((item) => items.includes(item)));
    this.#isComplete = !isRebuilt;
    this.#items = isRebuilt ? [items[0], items.at(-1)] : items.slice();
    const keptCount = runs?.reduce((sum, { count }) => sum + count, 0) ?? 0;
    if (!hasObjects || 2 * keptCount >= Math.min(items.length, shadows.length)) return runs;

    const sequences = Math.min(items.length, shadows.length) >= ITEMS_MIN ? byId(shadows, items) : undefined;
    return sequences ? findRuns(sequences) : runs;
  }
}

/** @param {unknown[]} old @param {unknown[]} items */
function areSame(old, items) {
  if (old.length !== items.length) return false;

  for (let index = 0; index < old.length; index++) {
    if (old[index] !== items[index]) return false;
  }
  return true;
}

/** @param {unknown} item @param {any} key */
const fieldOfItem = (item, key) => (isReference(item) ? Object.getOwnPropertyDescriptor(item, key)?.value : undefined);

/** @param {any} shadow @param {unknown} key */
function fieldOfShadow(shadow, key) {
  // A large object would take long to search.
  if (!isReference(shadow) || /** @type {Container} */ (shadow).shape.ranks === undefined) return undefined;

  const { shape, values } = /** @type {Container} */ (shadow);
  const index = shape.keys.indexOf(key);
  return index < 0 ? undefined : values[index];
}

/**
 * Compares by a field that tells items apart, unless there is none or it shows that they are in place.
 * @param {any[]} shadows
 * @param {unknown[]} items
 * @returns {Sequences | undefined}
 */
function byId(shadows, items) {
  const last = Math.min(items.length, shadows.length) - 1;
  const samples = Array.from({ length: SAMPLE_COUNT }, (_, index) => Math.floor((last * index) / (SAMPLE_COUNT - 1)));
  const keys = (shadows[0]?.shape?.keys ?? []).slice(0, FIELDS_MAX).filter((/** @type {unknown} */ key) => {
    const ids = samples.map((index) => fieldOfShadow(shadows[index], key));
    return ids.every((id) => typeof id === "string" || Number.isInteger(id)) && new Set(ids).size === SAMPLE_COUNT;
  });

  const isSame = (/** @type {unknown} */ key, /** @type {number} */ from, /** @type {number} */ to) =>
    fieldOfShadow(shadows[from], key) === fieldOfItem(items[to], key);
  if (keys.some((/** @type {unknown} */ key) => samples.every((index) => isSame(key, index, index)))) return undefined;

  const key = keys.includes("id") ? "id" : keys.find((/** @type {unknown} */ key) => isKept(shadows, items, key, samples));
  if (key === undefined) return undefined;

  /** @type {import("./runs.js").CountEqual} */
  const countEqual = (from, to, countMax) => {
    if (!isSame(key, from, to)) return 0;

    let count = 1;
    while (count + STRIDE <= countMax && isSame(key, from + count + STRIDE - 1, to + count + STRIDE - 1)) count += STRIDE;
    while (count < countMax && isSame(key, from + count, to + count)) count++;
    return count;
  };
  return { oldCount: shadows.length, count: items.length, countEqual, proof: 1 };
}

/**
 * Whether two neighbors still have the values of this field that two neighbors had.
 * @param {unknown[]} shadows
 * @param {unknown[]} items
 * @param {unknown} key
 * @param {number[]} samples
 */
function isKept(shadows, items, key, samples) {
  const index = samples[SAMPLE_COUNT / 2];
  const [id, nextId] = [fieldOfItem(items[index], key), fieldOfItem(items[index + 1], key)];
  return shadows.some((shadow, at) => fieldOfShadow(shadow, key) === id && fieldOfShadow(shadows[at + 1], key) === nextId);
}
