// Converts the values that enter and leave a room. Both engines use this file.
//
// A value that leaves takes one of two forms, or causes an error that names its path:
//
// - A handler receives exactly what was sent, so a call or a timer carries only JSON values and bytes.
// - Clients see what they would in the synchronized state, such as an object for a `Map`, but nothing may get lost.
//   An instance shows only its `toJSON()`, because `private` leaves no trace at runtime.
//
// In both, `-0` becomes 0, and half of a surrogate pair becomes U+FFFD, because other languages' parsers reject them.

import { isTagged, reviveBytes, tagBytes } from "./bytes.js";

/** @typedef {{ isShown: boolean }} Form */

/** @type {Form} */
const EXACT = { isShown: false };
/** @type {Form} */
const SHOWN = { isShown: true };

/** It ends a cycle, well within both engines' stacks. */
const DEPTH_MAX = 500;
const PATH_LEN_MAX = 200;
const CURES = new Map([
  ["Map", "use `Object.fromEntries(map)` or `[...map]`"],
  ["Set", "use `[...set]`"],
  ["Date", "use `getTime()` or `toISOString()`"],
  ["Blob", "use `await blob.arrayBuffer()`"],
  ["Promise", "`await` it first"],
]);

/** The key with which one of dunlin's own classes says what to send instead of its instances. */
export const OWN_CURE = Symbol("cure");

/** Returns the advice for an instance that clients can't see. @param {any} instance */
export function cureForInstance(instance) {
  return getPrototypeOf(instance)?.[OWN_CURE] ?? "give its class a `toJSON` method that returns what clients may see";
}

const { getPrototypeOf, prototype: PLAIN } = Object;

/** An object without a prototype is plain too, and so is one from another realm. @param {object} object */
export function isPlain(object) {
  const prototype = getPrototypeOf(object);
  return prototype === PLAIN || prototype === null || getPrototypeOf(prototype) === null;
}

/** On QuickJS, all maps and sets have a `toJSON` from quickjs/globals.js, which doesn't count. @param {any} value */
export function hasJsonForm({ toJSON }) {
  if (typeof toJSON !== "function") return false;
  return toJSON !== Reflect.get(Map.prototype, "toJSON") && toJSON !== Reflect.get(Set.prototype, "toJSON");
}

/** @type {((key: string, value: unknown) => unknown) | undefined} */
let replacer;

/** Makes `toJson` convert further kinds of values. @param {(key: string, value: unknown) => unknown} convert */
export function setReplacer(convert) {
  replacer = convert;
}

/** Returns JSON that every parser accepts, and drops what JSON can't carry. @param {unknown} value */
export const toJson = (value) => wellFormed(JSON.stringify(value, replacer));

/** Same as `toJson`, and several times faster, for a value that needs no conversion. @param {unknown} value */
export const plainJson = (value) => wellFormed(JSON.stringify(value));

/** Cutting a string can leave half of a surrogate pair, which Rust rejects. @param {string} [json] */
function wellFormed(json = "null") {
  if (!json.includes("\\ud")) return json;
  return json.replace(/\\\\|\\ud.../g, (escape) => (escape.length > 2 ? "\ufffd" : escape));
}

/** Returns what clients see, as a JSON value. @param {unknown} value @param {string} name Begins an error's path. */
export const toShown = (value, name) => convertRoot(value, SHOWN, name);

/** Returns what another handler receives, as a JSON value. @param {unknown} value @param {string} name */
export const toExact = (value, name) => convertRoot(value, EXACT, name);

/** @typedef {(value: unknown) => string | undefined} PlainWriter */
/** @type {PlainWriter | undefined} */
let writePlain;

/** Lets an engine write the values that need no conversion. @param {PlainWriter} write Returns nothing for others. */
export function setPlainWriter(write) {
  writePlain = write;
}

/** Returns the text of a response or an event. @param {unknown} value @param {string} name */
export const encodeShown = (value, name) => writePlain?.(value) ?? plainJson(toShown(value, name));

/** Returns the text of a payload for another handler. @param {unknown} value @param {string} name */
export const encodeExact = (value, name) => writePlain?.(value) ?? plainJson(toExact(value, name));

/** @param {string} text */
export function decodePayload(text) {
  const value = JSON.parse(text);
  // An escape could hide the `$`. src/quickjs/engine.rs makes the same test.
  return text.includes("$") || text.includes("\\") ? reviveBytes(value) : value;
}

/** What is wrong with a value. It collects its path on the way out, so that ordinary values don't pay for one. */
class Unsendable {
  /** Outermost first. @type {{ container: object, key: string | number }[]} */
  steps = [];

  /** @param {string} kind @param {string} cure */
  constructor(kind, cure) {
    this.kind = kind;
    this.cure = cure;
  }

  /** @param {string} name */
  toError(name) {
    const containers = this.steps.map((step) => step.container);
    const cycleAt = containers.findIndex((container, at) => containers.indexOf(container) < at);
    const keys = this.steps.slice(0, cycleAt < 0 ? undefined : cycleAt).map((step) => step.key);
    const path = [name, ...keys].join(".").slice(0, PATH_LEN_MAX);

    const problem = cycleAt < 0 ? `${this.kind}: ${this.cure}` : "a circular reference: send an ID in its place";
    return new TypeError(`cannot send \`${path}\`, which is ${problem}`);
  }
}

/** @param {unknown} value @param {Form} form @param {string} name */
function convertRoot(value, form, name) {
  try {
    return value === undefined ? null : convert(value, form, 0);
  } catch (error) {
    throw error instanceof Unsendable ? error.toError(name) : error;
  }
}

/**
 * Returns a JSON value, which is the value itself if it needs no change.
 * @param {any} value
 * @param {Form} form
 * @param {number} depth
 * @returns {unknown}
 */
function convert(value, form, depth) {
  if (typeof value !== "object") return convertPrimitive(value, form);
  if (value === null) return value;
  if (depth > DEPTH_MAX) throw new Unsendable(`nested more than ${DEPTH_MAX} levels deep`, "flatten it");

  if (typeof value.toJSON !== "function") {
    if (getPrototypeOf(value) === PLAIN) return convertFields(value, form, depth);
    if (Array.isArray(value)) return convertItems(value, form, depth);
  }
  return tagBytes(value) || (form.isShown ? convertShown(value, depth) : convertExact(value, form, depth));
}

/** @param {unknown} value @param {Form} form */
function convertPrimitive(value, form) {
  switch (typeof value) {
    case "string":
    case "boolean":
      return value;
    case "number":
      if (value - value === 0) return value;
      throw new Unsendable(String(value), "use null or a string");
    case "undefined":
      if (form.isShown) return value;
      throw new Unsendable("undefined", "use null");
    case "bigint":
      if (form.isShown) return String(value);
      throw new Unsendable("a bigint", "use `String(value)`");
    default:
      throw new Unsendable(`a ${typeof value}`, "leave it out");
  }
}

/** @param {any} object @param {Form} form @param {number} depth */
function convertFields(object, form, depth) {
  if (object.$bytes !== undefined && isTagged(object)) {
    throw new Unsendable("the wire form of bytes", "use a `Uint8Array`, or rename the field `$bytes`");
  }

  let copy = object;
  for (const key of Object.keys(object)) {
    const item = object[key];
    // An omitted field still reads as `undefined`.
    if (typeof item === "string" || (typeof item === "number" && item - item === 0) || item === undefined) continue;

    const converted = convertAt(object, key, item, form, depth);
    if (converted === item) continue;
    if (copy === object) copy = { ...object };
    copy[key] = converted;
  }
  return copy;
}

/** @param {unknown[]} list @param {Form} form @param {number} depth */
function convertItems(list, form, depth) {
  let copy = list;
  for (let index = 0; index < list.length; index++) {
    const item = list[index];
    if (typeof item === "string" || (typeof item === "number" && item - item === 0)) continue;

    const converted = convertAt(list, index, item, form, depth);
    if (converted === item) continue;
    if (copy === list) copy = Array.from(list);
    copy[index] = converted;
  }
  return copy;
}

/** @param {object} container @param {string | number} key @param {unknown} item @param {Form} form @param {number} depth */
function convertAt(container, key, item, form, depth) {
  try {
    return convert(item, form, depth + 1);
  } catch (error) {
    if (error instanceof Unsendable) error.steps.unshift({ container, key });
    throw error;
  }
}

/** @param {any} value @param {Form} form @param {number} depth */
function convertExact(value, form, depth) {
  if (!Array.isArray(value) && isPlain(value)) return convertFields(value, form, depth);
  throw unsendableObject(value);
}

/** @param {any} value @param {number} depth */
function convertShown(value, depth) {
  if (!hasJsonForm(value)) return convertContent(value, depth);

  const json = value.toJSON();
  if (json === null && tagOf(value) === "Date") throw new Unsendable("an invalid Date", "use null");
  return json === value ? convertContent(value, depth) : convertCopy(value, json, depth);
}

/** @param {any} value @param {number} depth */
function convertContent(value, depth) {
  if (value instanceof Map) return convertCopy(value, objectOf(value), depth);
  if (value instanceof Set || (ArrayBuffer.isView(value) && "length" in value)) {
    return convertCopy(value, Array.from(/** @type {any} */ (value)), depth);
  }

  if (Array.isArray(value)) return convertItems(value, SHOWN, depth);
  if (tagOf(value) !== "Object") throw unsendableObject(value);
  if (isPlain(value)) return convertFields(value, SHOWN, depth);
  throw unsendableObject(value, cureForInstance(value));
}

/** Converts what stands for a value. A cycle shows only in the originals. @param {object} original @param {unknown} copy @param {number} depth */
function convertCopy(original, copy, depth) {
  try {
    return convert(copy, SHOWN, depth + 1);
  } catch (error) {
    if (error instanceof Unsendable && error.steps.length > 0) error.steps[0].container = original;
    throw error;
  }
}

/** @param {Map<unknown, unknown>} map */
function objectOf(map) {
  const object = Object.fromEntries(Array.from(map, ([key, item]) => [keyOf(key), item]));
  if (Object.keys(object).length === map.size) return object;
  throw new Unsendable('a Map whose keys are equal as text, such as 1 and "1"', "use `[...map]`");
}

/** @param {unknown} key */
function keyOf(key) {
  if (["string", "number", "bigint", "boolean"].includes(typeof key)) return String(key);
  throw new Unsendable("a Map with a key that is no string or number", "use `[...map]`");
}

/** @param {object} value */
const tagOf = (value) => Object.prototype.toString.call(value).slice("[object ".length, -1);

/** @param {any} value @param {string} cure For a kind that has no cure of its own. */
function unsendableObject(value, cure = "use a plain object with its data") {
  const tag = tagOf(value);
  const kind = `an instance of ${getPrototypeOf(value)?.constructor?.name || tag}`;
  if (ArrayBuffer.isView(value)) return new Unsendable(kind, "use an array, or a `Uint8Array` over its buffer");
  return new Unsendable(kind, CURES.get(tag) ?? getPrototypeOf(value)?.[OWN_CURE] ?? cure);
}
