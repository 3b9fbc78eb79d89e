// The stored form of a room's state, which all later releases must read.
//
// It is JSON. Any other value becomes `{"$": kind, "v": content}`, and so does an object with the key `$`.
// Objects are numbered in the order of their first appearance, and later appearances refer to that number.

import { fromBase64, toBase64 } from "./bytes.js";

/** Well within the engine's stack, so that whatever is saved can be read. */
const DEPTH_MAX = 200;

export class Unsavable extends TypeError {
  path = "";

  /**
   * @param {string} message
   * @param {unknown} [source] The function or class that the script has to change.
   */
  constructor(message, source) {
    super(message);
    this.source = source;
  }

  toString() {
    return `cannot save \`state${this.path}\`, which ${this.message}: use plain objects, arrays, Map and Set`;
  }
}

/** @param {any} value */
export const kindOf = (value) =>
  typeof value === "object" ? `an instance of ${value.constructor?.name}` : `a ${typeof value}`;

/** @param {object} state @param {Map<object, number>} ids Receives every object in the state. */
export function pack(state, ids = new Map()) {
  const { getPrototypeOf, prototype: plain } = Object;
  let count = 0;

  /**
   * Returns the value itself if it is plain JSON.
   * @param {any} value
   * @param {number} depth
   * @returns {unknown}
   */
  function convert(value, depth) {
    if (typeof value !== "object") return primitive(value);
    if (value === null) return value;
    if (ids.has(value)) return { $: "Ref", v: ids.get(value) };
    if (depth > DEPTH_MAX) throw new Unsavable(`is nested more than ${DEPTH_MAX} levels deep`);
    ids.set(value, count++);
    const prototype = getPrototypeOf(value);
    let key;
    let copy = value;
    try {
      if (prototype === plain || prototype === null) {
        for (key in value) {
          const item = value[key];
          if (typeof item === "number" && item && item - item === 0) continue;
          const converted = convert(item, depth + 1);
          if (converted !== item) (copy === value ? (copy = { ...value }) : copy)[key] = converted;
        }
        return !prototype ? { $: "Bare", v: copy } : "$" in value ? { $: "Object", v: copy } : copy;
      }
      // Bytes can come in any payload. Node stores them in the same way.
      if (prototype === ArrayBuffer.prototype && !value.resizable) {
        return { $: "Custom", c: "$ArrayBuffer", v: toBase64(new Uint8Array(value)) };
      }
      if (prototype === Uint8Array.prototype) {
        key = "buffer";
        return { $: "Custom", c: "$Uint8Array", v: convert([value.buffer, value.byteOffset, value.length], depth + 1) };
      }
      copy = [];
      if (prototype === Map.prototype) {
        for (key of value.keys()) copy.push(convert(key, depth + 1), convert(value.get(key), depth + 1));
        return { $: "Map", v: copy };
      }
      if (prototype === Array.prototype || prototype === Set.prototype) {
        key = 0;
        for (const item of value) key = copy.push(convert(item, depth + 1));
        return prototype === Set.prototype ? { $: "Set", v: copy } : copy;
      }
    } catch (error) {
      if (error instanceof Unsavable) error.path = `.${String(key)}${error.path}`;
      throw error;
    }
    throw new Unsavable(`is ${kindOf(value)}`, value.constructor);
  }

  return JSON.stringify(convert(state, 0));
}

/**
 * Returns the stored form of a value that JSON lacks, for src/quickjs/json.rs: a text, the values in it, and the text
 * after those. For any other value, that leaves the whole state to `pack`.
 * @param {any} value
 * @returns {[string, unknown[], string] | undefined}
 */
export function unfold(value) {
  if (value === undefined || typeof value === "number") return [JSON.stringify(primitive(value)), [], ""];

  switch (Object.getPrototypeOf(value)) {
    case Map.prototype: {
      const items = [];
      for (const key of value.keys()) items.push(key, value.get(key));
      return ['{"$":"Map","v":[', items, "]}"];
    }
    case Set.prototype:
      return ['{"$":"Set","v":[', [...value], "]}"];
    case ArrayBuffer.prototype:
      return value.resizable ? undefined : ['{"$":"Custom","c":"$ArrayBuffer","v":', [toBase64(new Uint8Array(value))], "}"];
    case Uint8Array.prototype:
      return ['{"$":"Custom","c":"$Uint8Array","v":', [[value.buffer, value.byteOffset, value.length]], "}"];
    default:
      return undefined;
  }
}

/** @param {unknown} value */
function primitive(value) {
  if (typeof value === "string" || typeof value === "boolean") return value;
  if (value === undefined) return { $: "Undefined" };
  if (typeof value !== "number") throw new Unsavable(`is ${kindOf(value)}`, value);
  if (value === 0 && 1 / value < 0) return { $: "Number", v: "-0" };
  return value - value === 0 ? value : { $: "Number", v: String(value) };
}

/** @param {string} text */
export function unpack(text) {
  /** @type {object[]} */
  const objects = [];
  // A reference leads only backward, so all that follows the last tag is ready as it is parsed.
  let tagsLeft = countTags(text);

  /** @param {any} value @returns {any} */
  function revive(value) {
    if (tagsLeft === 0 || typeof value !== "object" || value === null) return value;
    if (!("$" in value)) return reviveFields(value);

    const { $: kind, v: content } = value;
    tagsLeft--;
    if (kind === "Object") return reviveFields(content);
    if (kind === "Bare") return Object.setPrototypeOf(reviveFields(content), null);
    if (kind === "Map") {
      const map = new Map();
      objects.push(map);
      for (let at = 0; at < content.length; at += 2) map.set(revive(content[at]), revive(content[at + 1]));
      return map;
    }
    if (kind === "Set") {
      const set = new Set();
      objects.push(set);
      for (const item of content) set.add(revive(item));
      return set;
    }
    if (kind === "Custom" && (value.c === "$ArrayBuffer" || value.c === "$Uint8Array")) {
      const id = objects.push(value) - 1;
      objects[id] = value.c === "$ArrayBuffer" ? fromBase64(content).buffer : Reflect.construct(Uint8Array, revive(content));
      return objects[id];
    }
    if (kind === "Ref") return objects[content];
    if (kind === "Number") return Number(content);
    if (kind === "Undefined") return undefined;
    throw new TypeError(`the state has a value of the unknown kind ${kind}`);
  }

  /** @param {any} object It may be an array. */
  function reviveFields(object) {
    objects.push(object);
    if (Array.isArray(object)) {
      for (let at = 0; at < object.length && tagsLeft > 0; at++) {
        if (typeof object[at] === "object") object[at] = revive(object[at]);
      }
    } else if (tagsLeft > 0) {
      for (const key in object) {
        if (typeof object[key] === "object") object[key] = revive(object[key]);
      }
    }
    return object;
  }

  return revive(JSON.parse(text));
}

/** Counts the keys `$`. A string can only look like one, which does no harm. @param {string} text */
function countTags(text) {
  let count = 0;
  for (let at = text.indexOf('$"'); at >= 0; at = text.indexOf('$"', at + 1)) count++;
  return count;
}
