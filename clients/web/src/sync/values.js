// Builds, reads and compares the plain values that applications see.

/**
 * @param {any} collection
 * @returns {(string | number)[]}
 */
export function keysOf(collection) {
  return Array.isArray(collection) ? Array.from(collection.keys()) : Object.keys(collection ?? {});
}

/**
 * @param {any} collection
 * @param {string | number} key
 */
export function hasEntry(collection, key) {
  return collection !== null && collection !== undefined && Object.prototype.propertyIsEnumerable.call(collection, key);
}

/**
 * Whether two values have the same content.
 * @param {any} one
 * @param {any} other
 * @returns {boolean}
 */
export function isEqual(one, other) {
  if (Object.is(one, other)) return true;
  if (typeof one !== "object" || typeof other !== "object" || !one || !other || Array.isArray(one) !== Array.isArray(other)) return false;
  const keys = keysOf(one);
  // A selector may return a `Date` or a `Map`, whose content is hidden.
  if (keys.length === 0 && !isPlain(one)) return false;
  return keys.length === keysOf(other).length && keys.every((key) => hasEntry(other, key) && isEqual(one[key], other[key]));
}

/** Objects with more keys are built as hash tables. The changes of larger collections are recorded. */
export const SMALL_OBJECT_MAX = 64;

/**
 * Builds a branch's value. For a large object this dominates the cost of a push, although it's several times
 * faster than copying with spread syntax.
 * @param {string[] | null} keys
 * @param {unknown[]} values
 */
export function build(keys, values) {
  if (keys === null) return values.slice();
  if (keys.length <= SMALL_OBJECT_MAX) {
    /** @type {Record<string, unknown>} */
    const object = {};
    let index = 0;
    while (index < keys.length && keys[index] !== "__proto__") object[keys[index]] = values[index++];
    if (index === keys.length) return object;
  }
  // An object without a prototype is a hash table from the start, and has no setter for `__proto__`.
  const table = Object.create(null);
  for (let index = 0; index < keys.length; index += 1) table[keys[index]] = values[index];
  return Object.setPrototypeOf(table, Object.prototype);
}

/** @param {unknown} value */
export function isObject(value) {
  return typeof value === "object" && value !== null;
}

/** Whether a value is a list or a plain object. @param {unknown} value */
export function isPlain(value) {
  if (typeof value !== "object" || value === null) return false;
  return Array.isArray(value) || Object.getPrototypeOf(value) === Object.prototype;
}

/**
 * One step of a path. It never enters a list, whose items change their positions.
 * @param {unknown} value
 * @param {string} name
 */
export function fieldOf(value, name) {
  return Array.isArray(value) ? undefined : childOf(value, name);
}

/**
 * @param {any} value
 * @param {string | number} key
 */
export function childOf(value, key) {
  return typeof value === "object" && hasEntry(value, key) ? value[key] : undefined;
}
