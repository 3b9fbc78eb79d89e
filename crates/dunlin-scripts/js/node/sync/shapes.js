// The keys of objects and maps. Small objects with the same keys share one sorted `Shape` from a bounded cache.

/// <reference lib="es2024.string" />

import { compileWalker } from "./walkers.js";

/**
 * @typedef {object} Shape
 * @property {unknown[]} keys In the order of iteration.
 * @property {number[] | undefined} ranks Each key's position among the sorted ones. Only small objects have them.
 * @property {boolean} isEditable Whether each key names its own entry. Clients see `1` and `"1"` as the same key.
 * @property {boolean} isCached Otherwise its memory counts toward the shadows that use it.
 * @property {number} bytes About that memory.
 * @property {number} lastWalk The last walk of a part that has met the shape.
 * @property {number} repeats How often a walk has met it more than once.
 * @property {import("./walkers.js").Walker | undefined} walker
 * @property {number} at The offset of the keys' cells.
 * @property {number} generation `at` is valid while this is the current one.
 */

/** @typedef {{ added: unknown[], removed: unknown[] }} KeyChanges */

/** The shape that ends with a key, and the keys that can follow. @typedef {{ shape?: Shape, next?: Map<string, Branch> }} Branch */

/** A larger object serves as a map, and has other keys after most changes. */
export const SHARED_KEYS_MAX = 128;
const CACHED_BYTES_MAX = 8 << 20;
/** About the memory of a shape without its keys, of a key besides its text, and of a branch. */
const SHAPE_BYTES = 200;
const KEY_BYTES = 32;
const BRANCH_BYTES = 256;
/** Compiling a walker takes about as long as it saves on this many objects. */
const COMPILE_AT = 2000;
/** A game has few kinds of entities. Each walker takes some kilobytes. */
const WALKERS_MAX = 64;

const emptyCache = () => ({ root: /** @type {Branch} */ ({}), shapes: /** @type {Shape[]} */ ([]), bytes: 0, walkerCount: 0 });
let cache = emptyCache();

/** @param {unknown} key */
const bytesOfKey = (key) => KEY_BYTES + (typeof key === "string" ? key.length : 0);

/** @param {unknown} key @param {string} type That of the first key. */
const isEditableKey = (key, type) =>
  typeof key === "string" ? type === "string" && key.isWellFormed() : type === "number" && Number.isFinite(key);

/** @param {unknown[]} keys @param {boolean} isEditable @param {number} bytes @returns {Shape} */
function newShape(keys, isEditable, bytes) {
  return { keys, ranks: undefined, isEditable, isCached: false, bytes, lastWalk: 0, repeats: 0, walker: undefined, at: 0, generation: 0 };
}

/** @param {unknown[]} keys */
export function ownShape(keys) {
  const type = typeof keys[0];
  let bytes = SHAPE_BYTES;
  let isEditable = true;
  for (const key of keys) {
    bytes += bytesOfKey(key);
    isEditable &&= isEditableKey(key, type);
  }
  return newShape(keys, isEditable, bytes);
}

/** Like `ownShape`, but only visits the keys that have changed. @param {Shape} old @param {unknown[]} keys @param {KeyChanges} changes */
export function editedShape(old, keys, { added, removed }) {
  const type = typeof old.keys[0];
  if (!old.isEditable || !added.every((key) => isEditableKey(key, type))) return ownShape(keys);

  let { bytes } = old;
  for (const key of added) bytes += bytesOfKey(key);
  for (const key of removed) bytes -= bytesOfKey(key);
  return newShape(keys, true, bytes);
}

/** @param {string[]} keys An object's. @returns {Shape} */
export function shapeOf(keys) {
  if (keys.length > SHARED_KEYS_MAX) return ownShape(keys);
  if (cache.bytes > CACHED_BYTES_MAX) clearCache();

  let branch = cache.root;
  for (const key of keys) branch = branch.next?.get(key) ?? addBranch(branch, key);
  return (branch.shape ??= addShape(keys));
}

/** @param {Branch} parent @param {string} key */
function addBranch(parent, key) {
  /** @type {Branch} */
  const branch = { shape: undefined, next: undefined };
  parent.next ??= new Map();
  parent.next.set(key, branch);
  cache.bytes += BRANCH_BYTES;
  return branch;
}

/** @param {string[]} keys */
function addShape(keys) {
  const shape = ownShape(keys);
  const ranks = new Map(keys.toSorted().map((key, rank) => [key, rank]));
  shape.ranks = keys.map((key) => Number(ranks.get(key)));
  shape.isCached = true;

  cache.shapes.push(shape);
  cache.bytes += shape.bytes;
  return shape;
}

function clearCache() {
  for (const shape of cache.shapes) {
    shape.isCached = false;
    shape.walker = undefined;
  }
  cache = emptyCache();
}

/**
 * Counts an object of a part. A shape that many objects share gets a walker.
 * @param {Shape} shape
 * @param {number} walk The number of the part's walk.
 * @param {import("./walkers.js").Visit} visit
 */
export function countUse(shape, walk, visit) {
  const isRepeated = shape.lastWalk === walk;
  shape.lastWalk = walk;
  if (!isRepeated || ++shape.repeats !== COMPILE_AT) return;
  if (!shape.isCached || !shape.isEditable || shape.keys.length === 0 || cache.walkerCount === WALKERS_MAX) return;

  cache.walkerCount += 1;
  shape.walker = compileWalker(shape.keys, visit);
}
