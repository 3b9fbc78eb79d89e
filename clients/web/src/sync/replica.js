// Applies a room's pushes atomically, without I/O.
import { bindMethods } from "../shared/proxies.js";
import { Branch } from "./branch.js";
import { Decoder } from "./decoder.js";
import { update } from "./entries.js";
import { PUSH_LENGTH_MAX, SIZE_MAX, malformed } from "./format.js";
import { Reader } from "./reader.js";
import { build, fieldOf, isPlain, keysOf } from "./values.js";

/** @import { Shift } from "./branch.js" */

/** @typedef {{ value: unknown, collection: unknown }} Selected A collection, and the value it was from. */
/**
 * @typedef {object} Change A patch's operations on one collection.
 * @property {(string | number)[]} keys An object's changed, new and removed keys, or a list's changed indexes.
 * @property {Shift[]} shifts A list's insertions and removals. All indexes refer to the old list.
 */

/** A hidden method of an in-place collection, which returns that collection. */
const ORIGINAL = Symbol("original");

/** One room's value, rebuilt from its pushes. sync.d.ts describes its members. */
export class Replica {
  /** @type {any} */
  value = undefined;
  /** @type {number | undefined} */
  time = undefined;
  /** @type {number | undefined} */
  stream = undefined;
  /** For the handle: an integer of the last push that has become NaN. @type {string | null} */
  inexact = null;
  #root = new Branch([], [], []);
  /** The index of each part in the root. @type {Map<string, number>} */
  #parts = new Map();
  #paths;
  /** The collections that are at those paths now. @type {unknown[]} */
  #inPlace = [];
  /** The value before the last push. @type {unknown} */
  #previous;
  /** What the last push changed. @type {Decoder["changes"]} */
  #changes = null;
  /** The share of `SIZE_MAX` that is in use. */
  #size = 0;
  /** Cached results of `immutable`. @type {WeakMap<object, unknown>} */
  #copies = new WeakMap();

  /** @param {{ inPlace?: readonly string[] }} [options] */
  constructor({ inPlace = [] } = {}) {
    if (!Array.isArray(inPlace) || inPlace.some((path) => typeof path !== "string")) {
      throw new TypeError('the option inPlace must be a list of paths, such as ["units"]');
    }
    // The entries of such a collection are always immutable, so a path into one has no effect.
    const outermost = inPlace.filter((path) => !inPlace.some((outer) => path.startsWith(`${outer}.`)));
    this.#paths = outermost.map((path) => path.split("."));
    bindMethods(this);
  }

  /** @param {Uint8Array} bytes */
  apply(bytes) {
    if (bytes.length > PUSH_LENGTH_MAX) throw malformed(`its length exceeds the limit of ${PUSH_LENGTH_MAX} bytes`);
    const reader = new Reader(bytes);
    const { stream, time, distance } = reader.head();
    const isSnapshot = distance === 0;
    if (!isSnapshot && (stream !== this.stream || time - distance !== this.time)) return false;
    const root = isSnapshot ? new Branch([], [], []) : this.#root;
    const parts = isSnapshot ? new Map() : this.#parts;
    const size = isSnapshot ? 0 : this.#size;
    // A library may have frozen a collection, which is then copied like any other.
    const isMutable = this.#inPlace.every(Object.isExtensible);
    const decoder = new Decoder(reader, size, isMutable ? this.#inPlace : this.#inPlace.filter(Object.isExtensible));
    let value;
    try {
      value = isSnapshot ? decoder.snapshot(root, parts, this.value) : decoder.patch(root, parts, this.value);
      if (decoder.size > SIZE_MAX) throw malformed(`the value's size exceeds the limit of ${SIZE_MAX}`);
    } catch (error) {
      if (!isSnapshot) decoder.undo(root, this.value);
      throw error;
    }
    decoder.changes?.forEach(({ before, entries }, collection) => {
      if (before !== collection) return;
      update(collection, entries);
      this.#copies.delete(collection);
    });
    this.#root = root;
    this.#parts = parts;
    this.#changes = decoder.changes;
    this.#size = decoder.size;
    this.#previous = this.value;
    for (let index = 0; index < this.#paths.length; index += 1) {
      this.#inPlace[index] = marked(this.#paths[index].reduce(fieldOf, value));
    }
    this.value = value;
    this.time = time;
    this.stream = stream;
    this.inexact = reader.inexact;
    return true;
  }

  /**
   * @param {any} given
   * @returns {any}
   */
  immutable(given) {
    if (this.#paths.length === 0 || !isPlain(given)) return given;
    const selection = originalCollection(given);
    const cached = this.#copies.get(selection);
    if (cached) return cached;
    // This ends the search in a selection that contains itself.
    this.#copies.set(selection, selection);
    const isInPlace = this.isInPlace(selection);
    const keys = keysOf(selection);
    const values = keys.map((key) => (isInPlace ? selection[key] : this.immutable(selection[key])));
    if (!isInPlace && keys.every((key, index) => Object.is(values[index], selection[key]))) return selection;
    const copy = build(Array.isArray(selection) ? null : /** @type {string[]} */ (keys), values);
    this.#copies.set(selection, copy);
    return copy;
  }

  /** For the handle. @param {unknown} collection */
  isInPlace(collection) {
    return this.#inPlace.includes(collection);
  }

  /**
   * For the handle: how a collection of the current value differs from an older one, or `null` if the last push
   * does not reveal that.
   * @param {Selected} older
   * @param {unknown} collection
   * @returns {Change | null}
   */
  changeSince(older, collection) {
    if (older.value !== this.#previous) return null;
    const change = this.#changes?.get(collection);
    if (!change) return Object.is(older.collection, collection) ? { keys: [], shifts: [] } : null;
    if (change.before !== older.collection) return null;

    const { edited, shifts } = change;
    // A full comparison reports integer keys first, so this does too.
    const isOrdered = Array.isArray(collection) || !edited.some((key) => /^\d+$/.test(key));
    return { keys: isOrdered ? edited : keysOf(build(edited, edited)), shifts };
  }
}

/**
 * Prepares an in-place collection for `originalCollection`, and returns it.
 * @param {unknown} found The value at a path of `inPlace`.
 */
function marked(found) {
  const collection = originalCollection(found);
  if (isPlain(collection) && Object.isExtensible(collection) && !(ORIGINAL in collection)) {
    Object.defineProperty(collection, ORIGINAL, { value: () => collection, configurable: true });
  }
  return collection;
}

/** Returns the in-place collection behind a proxy, and anything else as it is. @param {any} value */
export function originalCollection(value) {
  return value?.[ORIGINAL]?.() ?? value;
}
