// Turns a synchronized part into what a client decodes, without the bytes in between. It follows node/sync.

import { shown } from "../node/state/shown.js";
import { fitsFloat32, rounded } from "../synced.js";

const DEPTH_MAX = 64;
const COLLECTION_PROTOTYPES = [Array.prototype, Map.prototype];

/**
 * @param {any} value
 * @param {string} path Starts with the part's name.
 * @param {unknown[]} ancestors The values that contain this one.
 * @returns {unknown}
 */
export function received(value, path, ancestors = []) {
  if (value === null || value === undefined) return null;
  if (typeof value === "number") return Object.is(value, -0) ? 0 : value;
  if (typeof value === "string") return Buffer.from(value).toString();
  if (typeof value === "boolean") return value;
  if (ancestors.includes(value)) throw new TypeError(`\`${path}\` is a circular reference: leave it out with \`toJSON\``);
  if (ancestors.length > DEPTH_MAX) throw new TypeError(`\`${path}\` is nested more than ${DEPTH_MAX} levels deep`);

  const form = COLLECTION_PROTOTYPES.includes(Object.getPrototypeOf(value)) ? value : shown(value);
  if (Object(form) !== form) return received(form, path, ancestors);

  const containers = [...ancestors, value];
  if (Array.isArray(form)) return Array.from(form, (item, index) => received(item, `${path}.${index}`, containers));
  if (form instanceof Map) return receivedObject([...form], path, containers);

  const fields = Object.entries(form).filter(([, item]) => item !== undefined);
  return receivedObject(fields, path, containers);
}

/** @param {[unknown, unknown][]} entries @param {string} path @param {unknown[]} ancestors */
function receivedObject(entries, path, ancestors) {
  const items = new Map();
  for (const [key, item] of entries) {
    const name = receivedKey(key, path, ancestors);
    if (items.has(name)) throw new TypeError(`two keys of \`${path}\` are both \`${name}\` as text: make them differ, or send a list of pairs`);
    items.set(name, item);
  }

  const keys = [...items.keys()].sort();
  return Object.fromEntries(keys.map((key) => [key, received(items.get(key), `${path}.${key}`, ancestors)]));
}

/** @param {unknown} key @param {string} path @param {unknown[]} ancestors */
function receivedKey(key, path, ancestors) {
  const form = received(key, path, ancestors);
  if (form === null || (typeof form === "number" && !Number.isFinite(form))) {
    throw new TypeError(`a synchronized Map can't have the key ${key}`);
  }
  return typeof form === "string" ? form : JSON.stringify(form);
}

/**
 * Rounds the numbers in what `received` has returned.
 * @param {any} view
 * @param {import("../synced.js").Precision | undefined} precision
 * @returns {unknown}
 */
export function withPrecision(view, precision) {
  if (precision === undefined || view === null) return view;
  if (Array.isArray(view)) return view.map((item) => withPrecision(item, precision));
  if (typeof view === "object") {
    return Object.fromEntries(Object.entries(view).map(([key, item]) => [key, withPrecision(item, precision)]));
  }
  if (!Number.isFinite(view) || Number.isInteger(view)) return view;

  const near = rounded(view, precision);
  return Number.isInteger(near) || !fitsFloat32(near, precision) ? near : shortest(Math.fround(near));
}

/** A client reads a 32-bit float as the shortest decimal that rounds to it. @param {number} float */
function shortest(float) {
  for (let digits = 1; ; digits++) {
    const decimal = Number(float.toPrecision(digits));
    if (Math.fround(decimal) === float) return decimal;
  }
}
