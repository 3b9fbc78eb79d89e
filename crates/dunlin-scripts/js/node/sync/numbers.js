// Compares long lists of numbers as memory, which is many times faster than a loop.

import { types } from "node:util";

/**
 * @typedef {Float64Array | Float32Array | Int32Array | Uint32Array | Int16Array | Uint16Array | Int8Array | Uint8Array} Numbers
 * @typedef {import("./runs.js").Sequences} Sequences
 */

/** A shorter list of numbers isn't worth a typed array. */
export const NUMBERS_MIN = 32;
/** In a grid of two kinds of tiles, shorter runs often match by chance. */
const PROOF = 16;
/** A loop compares this many numbers in the time of one native call. */
const LOOP_COUNT = 64;

const KINDS = [Float64Array, Float32Array, Int32Array, Uint32Array, Int16Array, Uint16Array, Int8Array, Uint8Array, Uint8ClampedArray];
/** By prototype. A subclass may override anything, so it takes the general path. @type {Map<unknown, any>} */
const kinds = new Map([...KINDS.map((kind) => /** @type {[unknown, any]} */ ([kind.prototype, kind])), [Buffer.prototype, Uint8Array]]);

/** It grows to the longest array of numbers, which the limit of a part's length bounds. */
let scratch = new Float64Array(0);

/** @param {any} value @param {unknown} prototype @returns {value is Numbers} */
export const isTypedArray = (value, prototype) => kinds.has(prototype) && types.isTypedArray(value);

/** Returns the items as a typed array if all are numbers. The next call reuses the memory. @param {unknown[]} items */
export function asNumbers(items) {
  const count = items.length;
  if (count < NUMBERS_MIN || typeof items[0] !== "number") return undefined;
  if (scratch.length < count) scratch = new Float64Array(Math.ceil(count * 1.25));

  // `set` is ten times slower for an array that has ever held anything else.
  const numbers = scratch;
  for (let index = 0; index < count; index++) {
    const item = items[index];
    if (typeof item !== "number") return undefined;
    numbers[index] = item;
  }
  return numbers.subarray(0, count);
}

/** Whether `old` is a typed array of the same kind. @param {unknown} old @param {Numbers} numbers @returns {old is Numbers} */
export const isSameKind = (old, numbers) => old instanceof kinds.get(Object.getPrototypeOf(numbers));

/** Returns a copy, in the memory of `old` if that fits. @param {Numbers} numbers @param {unknown} old @returns {Numbers} */
export function copyOf(numbers, old) {
  const Kind = kinds.get(Object.getPrototypeOf(numbers));
  if (!isSameKind(old, numbers)) return new Kind(numbers);

  // A list that has changed its length is likely to do so again, and new memory costs more than the comparison.
  const { byteLength } = old.buffer;
  const fits = numbers.byteLength <= byteLength && numbers.byteLength > byteLength / 2;
  const copy = new Kind(fits ? old.buffer : new ArrayBuffer(numbers.byteLength + (numbers.byteLength >> 3)), 0, numbers.length);
  copy.set(numbers);
  return copy;
}

/** @param {Numbers} old @param {Numbers} numbers Of the same kind. @returns {Sequences} */
export function byMemory(old, numbers) {
  const size = numbers.BYTES_PER_ELEMENT;
  const [oldBytes, bytes] = [old, numbers].map(({ buffer, byteOffset, byteLength }) => Buffer.from(buffer, byteOffset, byteLength));

  /** @type {import("./runs.js").CountEqual} */
  const countEqual = (from, to, countMax) => {
    let count = countInLoop(from, to, Math.min(countMax, LOOP_COUNT));
    if (count < LOOP_COUNT) return count;

    // The blocks grow until one differs, and then shrink around the difference.
    let isGrowing = true;
    for (let block = LOOP_COUNT; block >= LOOP_COUNT && count < countMax; block = isGrowing ? block * 4 : block / 2) {
      const end = Math.min(count + block, countMax);
      if (oldBytes.compare(bytes, (to + count) * size, (to + end) * size, (from + count) * size, (from + end) * size) === 0) count = end;
      else isGrowing = false;
    }
    return count + countInLoop(from + count, to + count, Math.min(countMax - count, LOOP_COUNT));
  };

  /** @type {import("./runs.js").CountEqual} */
  const countInLoop = (from, to, countMax) => {
    let count = 0;
    while (count < countMax && Object.is(old[from + count], numbers[to + count])) count++;
    return count;
  };
  return { oldCount: old.length, count: numbers.length, countEqual, isKnown: (to) => old.includes(numbers[to]), proof: PROOF };
}
