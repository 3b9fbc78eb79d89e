// How values that JSON lacks leave a room in synchronized parts.

import { types } from "node:util";
import { cureForInstance, isPlain } from "../../payloads.js";
import { isObject, isOrdinary, kindOf } from "./classes.js";

/**
 * Returns what clients see of a value: a JSON primitive, `undefined`, an array, a `Map` or a plain object. The caller
 * converts the items.
 * @param {any} value
 * @returns {unknown}
 */
export function shown(value) {
  // A `Buffer` is a list like other typed arrays, despite its `toJSON`.
  if (typeof value?.toJSON === "function" && !types.isTypedArray(value)) {
    const form = value.toJSON();
    // That may be another instance, which keeps its own fields private.
    if (form !== value) return shown(form);
  }

  if (typeof value === "bigint") return String(value);
  if (Object(value) !== value && typeof value !== "symbol") return value;
  if (isOrdinary(value)) return fieldsOf(value);
  if (Array.isArray(value) || types.isTypedArray(value) || types.isSet(value)) return [...value];
  if (types.isMap(value)) return new Map(value);
  throw new TypeError(`${kindOf(value)} can't be synchronized`);
}

/** @param {object} object */
function fieldsOf(object) {
  if (!isPlain(object)) throw new TypeError(`${kindOf(object)} can't be synchronized: ${cureForInstance(object)}`);
  return Object.getPrototypeOf(object) === Object.prototype ? object : { ...object };
}

/**
 * Makes `JSON.stringify` agree with `shown`. Packages share the prototypes, so `Map` gets no `toJSON` on Node.
 * @this {any}
 * @param {string} key
 * @param {unknown} value
 */
export function replacer(key, value) {
  if (typeof value === "bigint") return String(value);
  if (!isObject(value)) return value;
  if (value instanceof Map) return Object.fromEntries(value);
  if (value instanceof Set || types.isTypedArray(value)) return [...value];
  // `value` is already the result of `toJSON`.
  return value.type === "Buffer" && Buffer.isBuffer(this[key]) ? value.data : value;
}
