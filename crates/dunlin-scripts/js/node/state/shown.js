// How values that JSON lacks leave a room in synchronized parts.

import { types } from "node:util";
import { isObject, isOrdinary, kindOf } from "./classes.js";

/**
 * Returns what clients see of a value: a JSON primitive, `undefined`, an array, a `Map`, a `Set` or a plain
 * object. The caller converts the items.
 * @param {any} value
 * @returns {unknown}
 */
export function shown(value) {
  // A `Buffer` is a list like other typed arrays, despite its `toJSON`.
  const hasJsonForm = typeof value?.toJSON === "function" && !types.isTypedArray(value);
  const form = hasJsonForm ? value.toJSON() : value;

  if (typeof form === "bigint") return String(form);
  if (Object(form) !== form && typeof form !== "symbol") return form;
  if (Array.isArray(form) || types.isTypedArray(form) || types.isSet(form)) return [...form];
  if (types.isMap(form)) return new Map(form);
  if (isOrdinary(form)) return { ...form };
  throw new TypeError(`${kindOf(form)} can't be synchronized`);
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
