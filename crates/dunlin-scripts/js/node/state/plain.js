// `PlainSearch`: finds the small parts of a state that are plain JSON, so that V8's own parser and writer can handle
// them whole.
//
// Invariant: each search has a bounded depth and size, so a failed one wastes little, and a slice stays short.

/** It bounds the recursion. */
export const PLAIN_LEVELS_MAX = 8;
/** A search ends at about this many characters of JSON. */
const SIZE_MAX = 16 << 10;
/** Roughly the characters of a number. */
const VALUE_SIZE = 8;

const { getPrototypeOf, prototype: OBJECT } = Object;
const { hasOwnProperty } = OBJECT;

export class PlainSearch {
  /** The objects within which searches have failed, in reverse order. Each is about to come up. @type {unknown[]} */
  #failedPath = [];
  #number;

  /** @param {(object: object) => boolean} number Receives the objects in order. Returns false for one that needs a tag. */
  constructor(number) {
    this.#number = number;
  }

  /**
   * Returns about how many characters a value's JSON has, or -1 if it is large, or its stored form differs from that.
   * Even then, some of its objects may have been numbered.
   * @param {unknown} value
   */
  measure(value) {
    const path = this.#failedPath;
    if (path.length > 0 && path[path.length - 1] === value) {
      path.pop();
      return -1;
    }

    const left = this.#spend(value, SIZE_MAX, PLAIN_LEVELS_MAX);
    if (left >= 0) return SIZE_MAX - left;
    if (path[path.length - 1] === value) path.pop();
    return -1;
  }

  /**
   * Returns what a value leaves of `size`, which is negative if it isn't plain.
   * @param {any} value
   * @param {number} size
   * @param {number} levels
   * @returns {number}
   */
  #spend(value, size, levels) {
    let left = size - VALUE_SIZE;
    if (typeof value === "string") return left - value.length;
    if (typeof value === "number") return Number.isFinite(value) && !Object.is(value, -0) ? left : -1;
    if (typeof value === "boolean" || value === null) return left;
    if (typeof value !== "object" || levels === 0) return -1;

    const isArray = Array.isArray(value);
    if (getPrototypeOf(value) !== (isArray ? Array.prototype : OBJECT) || "toJSON" in value) return -1;
    if (isArray ? value.length * VALUE_SIZE > left : "$" in value) return -1;
    if (!this.#number(value)) return -1;

    if (isArray) {
      for (let at = 0; at < value.length && left >= 0; at++) left = this.#spend(value[at], left, levels - 1);
    } else {
      for (const key in value) {
        left = hasOwnProperty.call(value, key) ? this.#spend(value[key], left - key.length, levels - 1) : -1;
        if (left < 0) break;
      }
    }

    if (left < 0) this.#failedPath.push(value);
    return left;
  }
}
