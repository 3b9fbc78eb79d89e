// Encodes and decodes the application's values as JSON with bytes, or rejects what would change on the way.
// docs/protocol/message.md specifies the form of bytes.
import { bytesOf, encodeText, isBytes, parsed } from "./bytes.js";
import { DunlinError } from "./errors.js";
import { inexactError, markInexact, mayBeInexact } from "./integers.js";
import { runtime } from "./runtime.js";

/** It ends a cycle, well within the stack. */
const BODY_DEPTH_MAX = 500;
const BASE64_DIGITS = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/";
const NOT_BASE64 = /[^A-Za-z\d+/=]|=[^=]|===/;
const TAGGED_START = '{"$bytes":"';
/** @type {Record<string, string>} */
const CURES = {
  Map: "Object.fromEntries(map)",
  Set: "[...set]",
  Date: "getTime() or toISOString()",
  Blob: "await blob.arrayBuffer()",
  File: "await file.arrayBuffer()",
  BigInt: "a string",
  Number: "null",
  Undefined: "null",
};

export class Bodies {
  /** The last handshake's services that take bytes only within JSON. @type {string[]} */
  taggingServices = [];
  #report;

  /** @param {(error: DunlinError) => void} report Receives the error for an integer that has become NaN. */
  constructor(report) {
    this.#report = report;
  }

  /** @param {any} body @param {string} [route] */
  encode(body = {}, route = "") {
    if (isBytes(body) && !this.taggingServices.includes(route.slice(0, route.lastIndexOf(".")))) {
      return bytesOf(body);
    }
    return encodeText(JSON.stringify(body, checkValue(body, ["body"]) ? replaceBytes : undefined));
  }

  /**
   * Throws if JavaScript would round an integer. In the framework's own messages it becomes NaN instead, or else one
   * user's item would block a channel for everyone.
   * @param {Uint8Array} bytes
   * @param {string} route
   */
  decode(bytes, route) {
    if (bytes.length === 0) return undefined;

    const { value, integer } = parsed(bytes, "JSON", parseBody);
    if (integer === null) return value;

    const error = inexactError(`a message of ${route}`, integer);
    if (!route.startsWith("$")) throw error;
    this.#report(error);
    return value;
  }

  /** Returns the body for the option `binary`: a room's bare bytes, or else the body itself. @param {Uint8Array} bytes */
  unwrap(bytes) {
    if (this.taggingServices.length === 0) return bytes;
    for (let at = 0; at < TAGGED_START.length; at += 1) if (bytes[at] !== TAGGED_START.charCodeAt(at)) return bytes;

    try {
      const value = this.decode(bytes, "");
      return isBytes(value) ? value : bytes;
    } catch {
      return bytes;
    }
  }
}

/**
 * Throws unless a value has only JSON values and bytes. Returns whether it has bytes.
 * @param {any} value
 * @param {(string | number)[]} path
 * @returns {boolean}
 */
function checkValue(value, path) {
  if (isJsonPrimitive(value)) return false;
  if (path.length > BODY_DEPTH_MAX) throw unsendable(path.slice(0, 8), "circular or too deep", "an ID");

  let hasBytes = false;
  if (Array.isArray(value)) {
    for (let index = 0; index < value.length; index += 1) {
      if (!isJsonPrimitive(value[index]) && checkItem(value[index], index, path)) hasBytes = true;
    }
  } else if (isPlainObject(value)) {
    if (isTagged(value)) throw unsendable(path, "the wire form of bytes", "a Uint8Array");
    // This is much faster than `Object.keys`. An omitted field still reads as `undefined`.
    for (const key in value) {
      const item = value[key];
      if (isJsonPrimitive(item) || item === undefined || !Object.prototype.hasOwnProperty.call(value, key)) continue;
      if (checkItem(item, key, path)) hasBytes = true;
    }
  } else if (isTaggable(value)) {
    return true;
  } else {
    const tag = Object.prototype.toString.call(value).slice(8, -1);
    const kind = typeof value === "number" || value === undefined ? value : `of type ${value.constructor?.name || tag}`;
    throw unsendable(path, kind, CURES[tag] ?? "plain objects, arrays or a Uint8Array");
  }
  return hasBytes;
}

/** @param {unknown} item @param {string | number} key @param {(string | number)[]} path */
function checkItem(item, key, path) {
  path.push(key);
  const hasBytes = checkValue(item, path);
  path.pop();
  return hasBytes;
}

/** @param {(string | number)[]} path @param {unknown} kind @param {string} cure */
function unsendable(path, kind, cure) {
  return new DunlinError("invalid", `cannot send ${path.join(".")}, which is ${kind}: use ${cure}`);
}

/** @param {unknown} value */
function isJsonPrimitive(value) {
  return typeof value === "string" || Number.isFinite(value) || typeof value === "boolean" || value === null;
}

/** It may belong to another realm, such as a frame or a mini game's platform. @param {unknown} value */
function isPlainObject(value) {
  if (typeof value !== "object") return false;
  const prototype = Object.getPrototypeOf(value);
  return prototype === Object.prototype || !prototype || !Object.getPrototypeOf(prototype);
}

/** Other views would lose their type. @param {any} value */
function isTaggable(value) {
  return ["Uint8Array", "ArrayBuffer"].includes(value?.[Symbol.toStringTag]);
}

/** @param {any} object */
function isTagged(object) {
  const text = object.$bytes;
  return typeof text === "string" && Object.keys(object).length === 1 && text.length % 4 === 0 && !NOT_BASE64.test(text);
}

/** @this {any} @param {string} key @param {unknown} value For a `Buffer`, this is the result of its `toJSON`. */
function replaceBytes(key, value) {
  return isTaggable(this[key]) ? { $bytes: toBase64(bytesOf(this[key])) } : value;
}

/** Mini games have no `btoa`. @param {Uint8Array} bytes */
function toBase64(bytes) {
  const digits = new Uint8Array(4 * Math.ceil(bytes.length / 3));
  for (let from = 0, to = 0; from < bytes.length; from += 3) {
    const bits = (bytes[from] << 16) | (bytes[from + 1] << 8) | bytes[from + 2];
    for (let shift = 18; shift >= 0; shift -= 6) digits[to++] = BASE64_DIGITS.charCodeAt((bits >> shift) & 63);
  }
  digits.fill("=".charCodeAt(0), Math.ceil((4 * bytes.length) / 3));
  return parsed(digits, "Base64", String);
}

/**
 * Also returns the first integer that has become NaN, or `null`.
 * @param {string} text
 * @returns {{ value: any, integer: string | null }}
 */
function parseBody(text) {
  if (mayBeInexact(text)) {
    const { marked, integer } = markInexact(text);
    return { value: revive(JSON.parse(marked)), integer };
  }

  const value = JSON.parse(text);
  return { value: text.includes("$bytes") ? revive(value) : value, integer: null };
}

/**
 * Converts tagged bytes and marked integers. It doesn't recurse, because another client may have chosen the depth.
 * @param {unknown} value
 */
function revive(value) {
  const root = [value];
  /** @type {any[]} */
  const containers = [root];
  while (containers.length > 0) {
    const container = containers.pop();
    for (const [key, item] of Object.entries(container)) {
      if (item === Infinity) container[key] = NaN;
      if (typeof item !== "object" || item === null) continue;
      if (isTagged(item)) container[key] = bytesOf(runtime.atob(item.$bytes));
      else containers.push(item);
    }
  }
  return root[0];
}
