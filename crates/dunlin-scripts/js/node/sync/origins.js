// Tells where a list's items were in the last round: by identity, or by a field like `id` if the room builds new
// objects each time. It is only a guess, because the caller still compares each item with the shadow that it gets.
//
// Invariant: no getter of an item and no `toJSON` runs here.

import { areSame, byIdentity, findRuns } from "./runs.js";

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
/** The rounds after which a list without an ID is searched for one again. */
const RETRY_ROUNDS = 8;

/** @param {unknown} value @returns {value is object} */
const isReference = (value) => typeof value === "object" && value !== null;

/** The last items of one list. */
export class Origins {
  /** Only the first and the last one if the objects are new in each round, so that the others die young. @type {unknown[]} */
  #items;
  #isComplete = true;
  /** The ID field of the last round. @type {unknown} */
  #idKey;
  #roundsToRetry = 0;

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
    const keptCount = runs?.reduce((sum, run) => sum + run.count, 0) ?? 0;
    const count = Math.min(items.length, shadows.length);
    if (!hasObjects || 2 * keptCount >= count) return runs;

    // The IDs of shuffled objects tell nothing that their identities haven't.
    return count >= ITEMS_MIN && !isReordering(old, items) ? this.#traceById(items, shadows, runs) : runs;
  }

  /** @param {unknown[]} items @param {unknown[]} shadows @param {Run[] | undefined} runs The result without an ID. */
  #traceById(items, shadows, runs) {
    if (this.#idKey !== undefined && isInPlace(shadows, items, this.#idKey)) return undefined;
    if (this.#roundsToRetry-- > 0) return runs;

    this.#idKey = findIdKey(shadows, items);
    this.#roundsToRetry = this.#idKey === undefined ? RETRY_ROUNDS : 0;
    return this.#idKey === undefined ? runs : findRuns(byId(shadows, items, this.#idKey));
  }
}

/** Whether a list has kept its objects, judging by a few neighbors. @param {unknown[]} old @param {unknown[]} items */
function isReordering(old, items) {
  return samplesUpTo(items.length - 2).every((index) => old.includes(items[index]) && old.includes(items[index + 1]));
}

/** Returns evenly spaced indexes. @param {number} last */
const samplesUpTo = (last) => Array.from({ length: SAMPLE_COUNT }, (_, index) => Math.floor((last * index) / (SAMPLE_COUNT - 1)));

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

/** Whether the lists agree as far as both go, judging by a few IDs. @param {unknown[]} shadows @param {unknown[]} items @param {unknown} key */
function isInPlace(shadows, items, key) {
  for (let index = Math.min(shadows.length, items.length) - 1; index >= 0; index -= STRIDE) {
    const id = fieldOfShadow(shadows[index], key);
    if (id === undefined || id !== fieldOfItem(items[index], key)) return false;
  }
  return true;
}

/** Returns the key of a field that tells the items apart, and that they keep. @param {any[]} shadows @param {unknown[]} items */
function findIdKey(shadows, items) {
  const samples = samplesUpTo(Math.min(items.length, shadows.length) - 1);
  /** @type {unknown[]} */
  const firstKeys = (shadows[0]?.shape?.keys ?? []).slice(0, FIELDS_MAX);
  const keys = [...new Set(["id", ...firstKeys])].filter((key) => {
    const ids = samples.map((index) => fieldOfShadow(shadows[index], key));
    return ids.every((id) => typeof id === "string" || Number.isInteger(id)) && new Set(ids).size === SAMPLE_COUNT;
  });

  if (keys[0] === "id") return "id";
  // The middle of the list may be new.
  return keys.find((key) => [SAMPLE_COUNT / 2, 1, SAMPLE_COUNT - 2].some((at) => isKept(shadows, items, key, samples[at])));
}

/** @param {unknown[]} shadows @param {unknown[]} items @param {unknown} key @returns {Sequences} */
function byId(shadows, items, key) {
  const isSame = (/** @type {number} */ from, /** @type {number} */ to) => fieldOfShadow(shadows[from], key) === fieldOfItem(items[to], key);

  /** @type {import("./runs.js").CountEqual} */
  const countEqual = (from, to, countMax) => {
    if (!isSame(from, to)) return 0;

    let count = 1;
    while (count + STRIDE <= countMax && isSame(from + count + STRIDE - 1, to + count + STRIDE - 1)) count += STRIDE;
    while (count < countMax && isSame(from + count, to + count)) count++;
    return count;
  };
  return { oldCount: shadows.length, count: items.length, countEqual, proof: 1 };
}

/**
 * Whether two neighbors still have the values of this field that two neighbors had.
 * @param {unknown[]} shadows
 * @param {unknown[]} items
 * @param {unknown} key
 * @param {number} index That of the first item.
 */
function isKept(shadows, items, key, index) {
  const [id, nextId] = [fieldOfItem(items[index], key), fieldOfItem(items[index + 1], key)];
  return shadows.some((shadow, at) => fieldOfShadow(shadow, key) === id && fieldOfShadow(shadows[at + 1], key) === nextId);
}
