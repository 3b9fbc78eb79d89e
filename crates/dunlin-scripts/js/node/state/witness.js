// `Witness`: tells whether a state has changed between the slices of its save. A callback that has captured a part of it
// can do that at any pause, and nothing announces it.
//
// Before each pause, it copies the direct contents of the objects that the slice has reached. If they are all the same
// at the end, the text shows the state of one moment. That costs far less than packing it again.

import { isDeepStrictEqual, types } from "node:util";
import { checkSpaceForCopy, OutOfSpace } from "./space.js";

/** A longer array is copied as a whole, which is faster and doesn't box its numbers. */
const INLINED_LEN_MAX = 1024;
/** The items that are compared between two pauses. They take about 10 ms. */
const ITEMS_PER_SLICE = 300_000;

/** @typedef {{ custom: import("./built-ins.js").Custom, object: object, data: unknown }} CustomSave */
/** @typedef {{ objects: object[], saves: CustomSave[], contents: unknown[][] }} Slice */

/** @returns {Slice} */
const newSlice = () => ({ objects: [], saves: [], contents: [] });

export class Witness {
  /** @type {Slice[]} */
  #slices = [];
  #current = newSlice();

  /** @param {object} object */
  add(object) {
    this.#current.objects.push(object);
  }

  /** Adds an object that only its `save` function can read. @param {CustomSave} save */
  addSave(save) {
    this.#current.saves.push(save);
  }

  /** Call this before other code can run. */
  handlePause() {
    this.#current.contents = contentsOf(this.#current.objects);
    this.#slices.push(this.#current);
    this.#current = newSlice();
  }

  /** Call this right after the last slice. @returns {import("./slices.js").Slices<boolean>} */
  *isUnchanged() {
    if (this.#slices.length === 0) return true;

    // The text shows the state of this moment, so the last slice's objects need no check.
    let count = ITEMS_PER_SLICE;
    for (const slice of this.#slices) {
      if (count >= ITEMS_PER_SLICE) {
        count = 0;
        yield;
      }
      if (!isSame(slice)) return false;
      for (const items of slice.contents) count += items.length;
    }
    return true;
  }
}

/** @param {Slice} slice */
function isSame({ objects, saves, contents }) {
  try {
    const current = contentsOf(objects);
    const isSameData = saves.every(({ custom, object, data }) => isDeepStrictEqual(custom.save(object), data));
    return isSameData && current.length === contents.length && current.every((items, at) => areSame(items, contents[at]));
  } catch (error) {
    if (error instanceof OutOfSpace) throw error;
    // The next attempt reports a `save` that throws.
    return false;
  }
}

/** @param {unknown[]} items @param {unknown[]} others */
function areSame(items, others) {
  if (items.length !== others.length) return false;
  for (let at = 0; at < items.length; at++) {
    if (!Object.is(items[at], others[at])) return false;
  }
  return true;
}

/** Lists the objects with their keys and values. Few arrays keep the garbage collector fast. @param {object[]} objects */
function contentsOf(objects) {
  /** @type {unknown[]} */
  const items = [];
  const contents = [items];
  for (const object of objects) {
    items.push(object);
    checkSpaceForCopy(itemCount(object));
    if (Array.isArray(object) && object.length > INLINED_LEN_MAX) contents.push(object.slice());
    else addItems(items, object);
  }
  return contents;
}

/** The items that a copy of a collection has. @param {object} object */
function itemCount(object) {
  if (Array.isArray(object)) return object.length;
  if (types.isMap(object)) return 2 * object.size;
  return types.isSet(object) ? object.size : 0;
}

/** @param {unknown[]} items @param {any} object */
function addItems(items, object) {
  try {
    if (object instanceof Map) {
      for (const [key, value] of object) items.push(key, value);
    } else if (Array.isArray(object) || object instanceof Set) {
      for (const item of object) items.push(item);
    } else {
      for (const key in object) items.push(key, object[key]);
    }
  } catch {
    // A getter has thrown, which the save reports.
  }
}
