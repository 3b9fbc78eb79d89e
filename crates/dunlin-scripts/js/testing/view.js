// Turns a synchronized part into what a client decodes, without the bytes in between. It follows node/cells.js.

import { shown } from "../node/state/shown.js";

const DEPTH_MAX = 64;

/** @param {any} value @returns {unknown} */
export function received(value, depth = 0) {
  if (value === null || value === undefined) return null;
  if (typeof value === "number") return Object.is(value, -0) ? 0 : value;
  if (typeof value === "string") return Buffer.from(value).toString();
  if (typeof value === "boolean") return value;
  if (depth > DEPTH_MAX) throw new TypeError(`a part is nested more than ${DEPTH_MAX} levels deep`);

  const prototype = Object.getPrototypeOf(value);
  if (prototype === Array.prototype) return Array.from(value, (item) => received(item, depth + 1));
  if (prototype === Map.prototype) return receivedObject([...value], depth + 1);
  if (prototype !== Object.prototype && prototype !== null) return received(shown(value), depth);

  const fields = Object.entries(value).filter(([, item]) => item !== undefined);
  return receivedObject(fields, depth + 1);
}

/** @param {[unknown, unknown][]} entries @param {number} depth */
function receivedObject(entries, depth) {
  const items = new Map(entries.map(([key, item]) => [receivedKey(key, depth), item]));
  return Object.fromEntries([...items.keys()].sort().map((key) => [key, received(items.get(key), depth)]));
}

/** @param {unknown} key @param {number} depth */
function receivedKey(key, depth) {
  const form = received(key, depth);
  if (form === null || (typeof form === "number" && !Number.isFinite(form))) {
    throw new TypeError(`a synchronized Map can't have the key ${key}`);
  }
  return typeof form === "string" ? form : JSON.stringify(form);
}
