// Converts between bytes, text and JSON.
import { protocolError } from "./errors.js";
import { runtime } from "./runtime.js";

/**
 * Outgoing bytes. Short ASCII messages stay strings, with one character per byte, until the socket takes
 * them. That avoids `TextEncoder`, and a string is much cheaper than a buffer to keep until it's
 * acknowledged.
 * @typedef {Uint8Array | string} Bytes
 */

/** Longer strings are faster to encode with `TextEncoder`. */
const TEXT_LENGTH_MAX = 256;

const encoder = new runtime.TextEncoder();
const decoder = new runtime.TextDecoder("utf-8", { fatal: true });

/** A mini game platform's buffers may belong to another realm, where `instanceof` fails. */
export function isBytes(body) {
  return ArrayBuffer.isView(body) || body?.[Symbol.toStringTag] === "ArrayBuffer";
}

export function bytesOf(data) {
  if (data instanceof Uint8Array) return data;
  if (ArrayBuffer.isView(data)) return new Uint8Array(data.buffer, data.byteOffset, data.byteLength);
  if (typeof data !== "string") return new Uint8Array(data);
  const bytes = new Uint8Array(data.length);
  for (let offset = 0; offset < data.length; offset += 1) bytes[offset] = data.charCodeAt(offset);
  return bytes;
}

/** @param {string} text */
export function encodeText(text) {
  if (text.length > TEXT_LENGTH_MAX) return encoder.encode(text);
  for (let offset = 0; offset < text.length; offset += 1) {
    if (text.charCodeAt(offset) >= 0x80) return encoder.encode(text);
  }
  return text;
}

/**
 * @param {Bytes} head
 * @param {Bytes} body
 */
export function join(head, body) {
  return typeof head === "string" && typeof body === "string" ? head + body : concat([head, body]);
}

/** @param {Bytes[]} parts */
export function concat(parts) {
  let length = 0;
  for (const part of parts) length += part.length;
  const bytes = new Uint8Array(length);
  let offset = 0;
  for (const part of parts) {
    bytes.set(bytesOf(part), offset);
    offset += part.length;
  }
  return bytes;
}

/** Decodes text, and calls `parse` with it. */
export function parsed(bytes, what, parse) {
  try {
    return parse(decoder.decode(bytes));
  } catch (cause) {
    throw protocolError(`malformed ${what}: ${cause.message}`, cause);
  }
}

export function toJson(bytes) {
  return bytes.length === 0 ? undefined : parsed(bytes, "JSON", JSON.parse);
}
