// Writes shadows and their edits in the binary form that src/node/cells.rs defines. JSON would cost several times as
// much. Cells have a fixed size, so an object's values can be stored directly in the order that Rust's encoder needs.

import { toJson } from "../../embedder.js";
import { fitsFloat32, rounded } from "../../synced.js";
import { isContainer, LIST as LIST_KIND, WHOLE } from "./shadow.js";

/**
 * @typedef {import("./shadow.js").Container} Container
 * @typedef {import("./shadow.js").Edit} Edit
 * @typedef {import("./shapes.js").Shape} Shape
 * @typedef {import("../../synced.js").Precision} Precision
 */

const CELL_LEN = 9;
const LEN_MAX = 60 << 20;
const [INT, FLOAT, FLOAT32, LONG, TEXT, BOOL, LIST, OBJECT, NULL, UNDEFINED] = Buffer.from("ifglsb[{nu");
const [FAILED, SAME, EDITED] = Buffer.from("!=~");

// Untouched pages cost nothing, and a buffer that is never replaced lets V8 drop most checks.
const cells = Buffer.allocUnsafeSlow(LEN_MAX);
const view = new DataView(cells.buffer);
/** @type {string[]} */
let texts = [];
let len = 0;
let generation = 0;
/** The offset of the next part's cell. */
let partAt = 0;
/** The current part's. @type {Precision | undefined} */
let precision;

/** Starts a reply. Each of its parts then takes one call of a `write…` function. @param {number} partCount */
export function beginReply(partCount) {
  len = 4;
  texts = [];
  generation++;
  partAt = reserve(partCount * CELL_LEN);
}

/** The next reply reuses the bytes. */
export function endReply() {
  view.setUint32(0, len, true);
  const plain = JSON.stringify(texts);
  const json = plain.includes("\\ud") ? toJson(texts) : plain;
  cells.write(json, reserve(Buffer.byteLength(json)));
  return cells.subarray(0, len);
}

export function writeSame() {
  set(partAt, SAME, 0, 0);
  partAt += CELL_LEN;
}

/** @param {string} text */
export function writeFailure(text) {
  set(partAt, FAILED, texts.push(text) - 1, 0);
  partAt += CELL_LEN;
}

/**
 * Writes a part's edit, or all of it if it has none, and clears its marks. After an error, nothing is written.
 * @param {unknown} shadow
 * @param {Precision | undefined} partPrecision
 */
export function writeChanges(shadow, partPrecision) {
  const previousLen = len;
  const textCount = texts.length;
  precision = partPrecision;
  try {
    if (isContainer(shadow) && shadow.edit !== undefined && shadow.edit !== WHOLE) {
      putEdit(partAt, shadow, shadow.edit);
      view.setUint8(partAt, EDITED);
    } else {
      put(partAt, shadow);
    }
  } catch (error) {
    // An oversized part must leave space for the others.
    len = previousLen;
    texts.length = textCount;
    generation++;
    throw error;
  }
  partAt += CELL_LEN;
}

/** Returns the offset of `size` new bytes. They hold what another room has left, so write all. @param {number} size */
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

/** Writes a whole value. @param {number} at @param {any} value @returns {void} */
function put(at, value) {
  if (typeof value === "number") return precision === undefined ? putNumber(at, value) : putRounded(at, value, precision);
  if (typeof value === "string") return set(at, TEXT, texts.push(value) - 1, 0);
  if (typeof value === "boolean") return set(at, BOOL, Number(value), 0);
  if (value === null) return set(at, NULL, 0, 0);
  if (value === undefined) return set(at, UNDEFINED, 0, 0);

  const { kind, shape, values } = value;
  const first = kind === LIST_KIND ? openList(at, values.length) : openObject(at, shape);
  if (Array.isArray(values)) {
    for (let index = 0; index < values.length; index++) put(first + (shape.ranks?.[index] ?? index) * CELL_LEN, values[index]);
  } else {
    putNumbers(first, values);
  }
  value.edit = undefined;
}

/** A call of `put` would allocate each number. @param {number} first @param {import("./numbers.js").Numbers} numbers */
function putNumbers(first, numbers) {
  for (let index = 0; index < numbers.length; index++) {
    if (precision === undefined) putNumber(first + index * CELL_LEN, numbers[index]);
    else putRounded(first + index * CELL_LEN, numbers[index], precision);
  }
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

/** @param {number} at @param {number} value @param {Precision} precision */
function putRounded(at, value, precision) {
  if (Number.isInteger(value) || !Number.isFinite(value)) return putNumber(at, value);

  const near = rounded(value, precision);
  if (Number.isInteger(near) || !fitsFloat32(near, precision)) return putNumber(at, near);
  view.setUint8(at, FLOAT32);
  view.setFloat64(at + 1, near, true);
}

/** Returns the offset of the items' cells. @param {number} at @param {number} count */
function openList(at, count) {
  const first = reserve(count * CELL_LEN);
  set(at, LIST, count, first);
  return first;
}

/** Returns the offset of the values' cells. @param {number} at @param {Shape} shape */
function openObject(at, shape) {
  const { keys, ranks } = shape;
  if (shape.generation !== generation) {
    shape.at = reserveKeys(keys.length);
    shape.generation = generation;
    for (let index = 0; index < keys.length; index++) putKey(shape.at, ranks?.[index] ?? index, keys[index]);
  }

  const first = reserve(keys.length * CELL_LEN);
  set(at, OBJECT, shape.at, first);
  return first;
}

/** @param {number} count */
function reserveKeys(count) {
  const at = reserve(4 + count * CELL_LEN);
  view.setUint32(at, count, true);
  return at;
}

/** @param {number} keysAt @param {number} position @param {unknown} key */
function putKey(keysAt, position, key) {
  // Rounding could merge two keys.
  const partPrecision = precision;
  precision = undefined;
  put(keysAt + 4 + position * CELL_LEN, key);
  precision = partPrecision;
}

/** Writes the entries that have changed, as an object. @param {number} at @param {Container} container @param {Edit | number} edit */
function putEdit(at, container, edit) {
  const { shape, values } = container;
  const { ranks } = shape;
  container.edit = undefined;
  if (typeof edit === "number") return putFields(at, container, edit);
  if (ranks === undefined || edit.removed !== undefined) return putEditWithKeys(at, container, edit);

  // Entities share their keys' cells, and leave out the fields that are the same.
  const first = openObject(at, shape);
  for (let rank = 0; rank < ranks.length; rank++) set(first + rank * CELL_LEN, UNDEFINED, 0, 0);
  for (const index of edit.changed) putChange(first + ranks[index] * CELL_LEN, values[index]);
}

/** Writes the fields that a walker has marked. @param {number} at @param {Container} container @param {number} bits */
function putFields(at, { shape, values }, bits) {
  const ranks = /** @type {number[]} */ (shape.ranks);
  const first = openObject(at, shape);
  for (let index = 0; index < ranks.length; index++) {
    const cellAt = first + ranks[index] * CELL_LEN;
    const value = values[index];
    if ((bits & (1 << index)) === 0) set(cellAt, UNDEFINED, 0, 0);
    else if (typeof value !== "number") putChange(cellAt, value);
    else if (precision === undefined) putNumber(cellAt, value);
    else putRounded(cellAt, value, precision);
  }
}

/** @param {number} at @param {Container} container @param {Edit} edit */
function putEditWithKeys(at, { kind, shape, values }, { changed, removed = [], runs }) {
  const count = removed.length + changed.length + (runs ? 1 : 0);
  const keysAt = reserveKeys(count);
  const first = reserve(count * CELL_LEN);
  set(at, OBJECT, keysAt, first);

  let position = 0;
  for (const key of removed) {
    putKey(keysAt, position, key);
    putChange(first + position++ * CELL_LEN, undefined);
  }
  for (const index of changed) {
    putKey(keysAt, position, kind === LIST_KIND ? index : shape.keys[index]);
    putChange(first + position++ * CELL_LEN, values[index]);
  }
  if (runs) {
    putKey(keysAt, position, "runs");
    putRuns(first + position * CELL_LEN, runs, values.length);
  }
}

/** Writes a list's `runs` for `Encoded::edited`. @param {number} at @param {import("./runs.js").Run[]} runs @param {number} itemCount */
function putRuns(at, runs, itemCount) {
  /** @type {(number | null)[]} */
  const flat = [];
  let index = 0;
  for (const { from, to, count } of runs) {
    if (index < to) flat.push(null, to - index);
    flat.push(from, count);
    index = to + count;
  }
  if (index < itemCount) flat.push(null, itemCount - index);

  const first = openList(at, flat.length);
  flat.forEach((value, position) => put(first + position * CELL_LEN, value));
}

/** Writes one entry of an edit, in the form that `Encoded::edited` defines. @param {number} at @param {unknown} value */
function putChange(at, value) {
  if (value === undefined) openList(at, 0);
  else if (!isContainer(value)) put(at, value);
  else if (value.edit === undefined || value.edit === WHOLE) put(openList(at, 1), value);
  else putEdit(at, value, value.edit);
}
