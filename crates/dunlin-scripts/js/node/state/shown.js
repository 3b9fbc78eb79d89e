// How values that JSON lacks leave a room: in synchronized parts, in responses and events, and as timer data.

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

/** Throws if a timer's handler would receive something else, because its data is JSON. @param {unknown} data */
export function checkTimerData(data) {
  if (data !== undefined) checkJson(data, "data", new Set());
}

/** @param {unknown} value @param {string} path @param {Set<object>} ancestors */
function checkJson(value, path, ancestors) {
  if (value === null || typeof value === "string" || typeof value === "boolean" || Number.isFinite(value)) return;
  if (value === undefined || typeof value === "number") throw notJson(path, String(value));
  if (!isObject(value) || ![Object.prototype, Array.prototype, null].includes(Object.getPrototypeOf(value))) {
    throw notJson(path, kindOf(value));
  }
  if (ancestors.has(value)) throw notJson(path, "a circular reference");

  ancestors.add(value);
  for (const [key, item] of Array.isArray(value) ? value.entries() : Object.entries(value)) {
    // An omitted field still reads as `undefined`, but an array's item would become null.
    if (item !== undefined || Array.isArray(value)) checkJson(item, `${path}.${key}`, ancestors);
  }
  ancestors.delete(value);
}

/** @param {string} path @param {string} kind */
function notJson(path, kind) {
  return new TypeError(`a timer's data must be JSON, but \`${path}\` is ${kind}: keep it in \`state\`, and pass an ID`);
}
