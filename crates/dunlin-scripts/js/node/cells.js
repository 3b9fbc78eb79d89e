// Writes synchronized parts in the binary form that src/node/cells.rs defines. JSON would cost several times as
// much. Cells have a fixed size, so `for...in` can visit an object in its own order, and still store the values
// in the order that Rust's encoder needs.

import { toJson } from "../host.js";
import { received } from "../testing/view.js";
import { isOrdinary } from "./state/classes.js";
import { shown } from "./state/shown.js";

const CELL_LEN = 9;
const DEPTH_MAX = 64;
const LEN_MAX = 60 << 20;
/** About the bytes of all cached shapes. An object that serves as a map has a new one after each change. */
const SHAPES_LEN_MAX = 8 << 20;
/** The bytes that a cached key takes besides its text. */
const KEY_OVERHEAD = 64;
const SIMILAR_SHAPES_MAX = 8;
const [INT, FLOAT, LONG, TEXT, BOOL, LIST, OBJECT, NULL, UNDEFINED, FAILED] = Buffer.from("iflsb[{nu!");

/**
 * The keys that several objects share.
 * @typedef {object} Shape
 * @property {string[]} keys
 * @property {number[]} offsets Each key's offset among the sorted cells.
 * @property {number} at The offset of the keys' list.
 * @property {number} generation `at` is valid while this is the current one.
 */

class TooDeep extends TypeError {}

// Untouched pages cost nothing, and a buffer that is never replaced lets V8 drop most checks.
const cells = Buffer.allocUnsafeSlow(LEN_MAX);
const view = new DataView(cells.buffer);
/** By their first key. @type {Map<string, Shape[]>} */
const shapes = new Map();
let shapesLen = 0;
/** @type {Shape} */
let lastShape = { keys: [], offsets: [], at: 0, generation: 0 };
/** @type {string[]} */
let texts = [];
let len = 0;
let generation = 0;

/**
 * Returns the shared parts, followed by the private ones for each slot. The next call reuses the bytes.
 * @param {import("../runner.js").Runner} runner
 * @param {number[]} slots
 */
export function encodeParts(runner, slots) {
  const { sharedCount, partCount } = runner;
  len = 4;
  texts = [];
  generation++;

  let at = reserve((sharedCount + slots.length * (partCount - sharedCount)) * CELL_LEN);
  for (let index = 0; index < sharedCount; index++, at += CELL_LEN) putPart(at, runner, index);
  for (const slot of slots) {
    for (let index = sharedCount; index < partCount; index++, at += CELL_LEN) putPart(at, runner, index, slot);
  }

  view.setUint32(0, len, true);
  const plain = JSON.stringify(texts);
  const json = plain.includes("\\ud") ? toJson(texts) : plain;
  cells.write(json, reserve(Buffer.byteLength(json)));
  return cells.subarray(0, len);
}

/** @param {number} at @param {import("../runner.js").Runner} runner @param {number} index @param {number} [slot] */
function putPart(at, runner, index, slot) {
  const previousLen = len;
  const textCount = texts.length;
  try {
    putRoot(at, runner.part(index, slot));
  } catch (error) {
    // An oversized part must leave space for the others.
    len = previousLen;
    texts.length = textCount;
    generation++;

    runner.announce(error, "sync", slot);
    const { place, text } = runner.explain(error);
    set(at, FAILED, texts.push(`${place}: ${text}`) - 1, 0);
  }
}

/** @param {number} at @param {unknown} part */
function putRoot(at, part) {
  try {
    put(at, part, 0);
  } catch (error) {
    // This slower walk keeps a path, so its error says where the cycle is.
    if (error instanceof TooDeep) received(part, "value");
    throw error;
  }
}

/** Returns the offset of `size` new bytes. @param {number} size */
function reserve(size) {
  if (len + size > LEN_MAX) throw new RangeError("the parts are too large");
  len += size;
  return len - size;
}

/** @param {number} at @param {number} tag @param {number} first @param {number} second */
function set(at, tag, first, second) {
  view.setUint8(at, tag);
  view.setInt32(at + 1, first, true);
  view.setInt32(at + 5, second, true);
}

/** @param {number} at @param {any} value @param {number} depth @returns {void} */
function put(at, value, depth) {
  if (typeof value === "number") return putNumber(at, value);
  if (typeof value === "string") return set(at, TEXT, texts.push(value) - 1, 0);
  if (typeof value === "boolean") return set(at, BOOL, Number(value), 0);
  if (value === null) return set(at, NULL, 0, 0);
  if (value === undefined) return set(at, UNDEFINED, 0, 0);
  if (depth > DEPTH_MAX) throw new TooDeep(`the value is nested more than ${DEPTH_MAX} levels deep`);

  // Most values skip `getPrototypeOf`, which calls into V8's runtime, and `shown`, which copies an instance.
  if (value.toJSON === undefined) {
    if (Array.isArray(value)) return putList(at, value, depth + 1);
    if (isOrdinary(value)) return putObject(at, value, depth + 1);
  }

  const prototype = Object.getPrototypeOf(value);
  if (prototype === Object.prototype || prototype === null) putObject(at, value, depth + 1);
  else if (prototype === Array.prototype) putList(at, value, depth + 1);
  else if (prototype === Map.prototype) putMap(at, value, depth + 1);
  else put(at, shown(value), depth);
}

/** @param {number} at @param {number} value */
function putNumber(at, value) {
  if ((value | 0) === value) {
    view.setUint8(at, INT);
    view.setInt32(at + 1, value, true);
  } else {
    view.setUint8(at, Number.isSafeInteger(value) ? LONG : FLOAT);
    view.setFloat64(at + 1, value, true);
  }
}

/** @param {number} at @param {unknown[]} items @param {number} depth */
function putList(at, items, depth) {
  const count = items.length;
  const first = reserve(count * CELL_LEN);
  set(at, LIST, count, first);
  for (let index = 0; index < count; index++) put(first + index * CELL_LEN, items[index], depth);
}

/** @param {number} at @param {Map<unknown, unknown>} map @param {number} depth */
function putMap(at, map, depth) {
  const count = map.size;
  const keys = reserve(4 + count * CELL_LEN);
  const first = reserve(count * CELL_LEN);
  view.setUint32(keys, count, true);
  set(at, OBJECT, keys, first);

  let index = 0;
  map.forEach((value, key) => {
    if (index === count) throw changedError();
    put(keys + 4 + index * CELL_LEN, key, depth);
    put(first + index * CELL_LEN, value ?? null, depth);
    index++;
  });
  if (index !== count) throw changedError();
}

/** @param {number} at @param {Record<string, unknown>} object @param {number} depth */
function putObject(at, object, depth) {
  if (!fits(lastShape, object)) lastShape = shapeOf(object);
  if (lastShape.generation !== generation) putKeys(lastShape);

  const { offsets } = lastShape;
  const first = reserve(offsets.length * CELL_LEN);
  set(at, OBJECT, lastShape.at, first);

  let index = 0;
  for (const key in object) {
    // Inherited keys come last.
    if (index === offsets.length) break;
    const value = object[key];
    const cell = first + offsets[index++];
    if (typeof value === "number") putNumber(cell, value);
    else put(cell, value, depth);
  }
  if (index !== offsets.length) throw changedError();
}

/** An unwritten cell would show what another room has left in the buffer. */
const changedError = () => new TypeError("a getter or `toJSON` has changed the value that contains it");

/** @param {Shape} shape */
function putKeys(shape) {
  const { keys, offsets } = shape;
  shape.at = reserve(4 + keys.length * CELL_LEN);
  shape.generation = generation;

  view.setUint32(shape.at, keys.length, true);
  for (let index = 0; index < keys.length; index++) put(shape.at + 4 + offsets[index], keys[index], 0);
}

/** @param {Shape} shape @param {object} object */
function fits({ keys }, object) {
  let index = 0;
  for (const key in object) {
    // Inherited keys come last. V8 optimizes this check away, but not `Object.hasOwn`.
    if (!Object.prototype.hasOwnProperty.call(object, key)) break;
    if (index === keys.length || keys[index++] !== key) return false;
  }
  return index === keys.length;
}

/** @param {object} object @returns {Shape} */
function shapeOf(object) {
  const keys = Object.keys(object);
  const known = shapes.get(keys[0])?.find((shape) => fits(shape, object));
  if (known) return known;

  const ranks = new Map(keys.toSorted().map((key, rank) => [key, rank]));
  const shape = { keys, offsets: keys.map((key) => Number(ranks.get(key)) * CELL_LEN), at: 0, generation: 0 };
  if (shapesLen > SHAPES_LEN_MAX) {
    shapes.clear();
    shapesLen = 0;
  }

  const similar = shapes.get(keys[0]) ?? [];
  for (const key of keys) shapesLen += key.length + KEY_OVERHEAD;
  shapes.set(keys[0], [shape, ...similar].slice(0, SIMILAR_SHAPES_MAX));
  return shape;
}
