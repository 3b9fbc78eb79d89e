// The codec for messages, the protocol's inner layer.
import { bytesOf, encodeText, join, parsed } from "./bytes.js";
import { protocolError, tooLong } from "./errors.js";
import { FLAG, MESSAGE } from "./protocol.js";

/** @import { Bytes } from "./bytes.js" */

const VARINT_LENGTH_MAX = 10;

let lastRoute = "";

/** A handshake's route dictionary: the routes that can be sent as two bytes. */
export class Dictionary {
  codes = new Map();
  routes = new Map();

  constructor(entries = {}) {
    for (const [route, code] of Object.entries(entries ?? {})) {
      if (!Number.isInteger(code) || code < 0 || code > 0xffff) continue;
      this.codes.set(route, code);
      this.routes.set(code, route);
    }
  }
}

/**
 * Encodes the body of a data packet: flags, the ID as a varint, the route as text or code, and the payload.
 */
export function encodeMessage(message, dictionary) {
  return bytesOf(messageOf(message, dictionary));
}

/**
 * @param {{ type: number, id?: number | null, route?: string | null, body?: Bytes }} message
 * @param {Dictionary | null} [dictionary]
 */
export function messageOf({ type, id, route = "", body = "" }, dictionary) {
  if (type === MESSAGE.response) return join(String.fromCharCode(type << 1) + varint(id), body);
  const code = dictionary?.codes.get(route);
  let head = String.fromCharCode((type << 1) | (code === undefined ? 0 : FLAG.code));
  if (type === MESSAGE.request) head += varint(id);
  if (code !== undefined) return join(head + String.fromCharCode(code >> 8, code & 0xff), body);
  const name = encodeText(`${route}`);
  if (name.length > 255) throw tooLong("route", name.length, 255);
  return join(join(head + String.fromCharCode(name.length), name), body);
}

/** Decodes the body of a data packet. Throws a `DunlinError` with the code "protocol". */
export function decodeMessage(bytes, dictionary) {
  const flags = bytes[0];
  const type = (flags >> 1) & 0x07;
  if (bytes.length < 2 || type > MESSAGE.push) throw protocolError("malformed message");
  let offset = 1;
  let id = null;
  if (type === MESSAGE.request || type === MESSAGE.response) [id, offset] = readVarint(bytes, offset);
  if (type === MESSAGE.response) return { type, id, route: null, flags, body: bytes.subarray(offset) };
  const end = offset + (flags & FLAG.code ? 2 : 1 + bytes[offset]);
  // Also false if the length byte is missing, since `end` is NaN then.
  if (!(end <= bytes.length)) throw protocolError("truncated route");
  const code = (bytes[offset] << 8) | bytes[offset + 1];
  const route = flags & FLAG.code ? dictionary?.routes.get(code) : readRoute(bytes, offset + 1, end);
  if (route === undefined) throw protocolError(`route code ${code} is not in the dictionary`);
  return { type, id, route, flags, body: bytes.subarray(end) };
}

export function varint(value) {
  if (!(value >= 0x80)) return String.fromCharCode(value);
  // Division instead of shifts, which are limited to 32 bits.
  return String.fromCharCode((value % 0x80) | 0x80) + varint(Math.floor(value / 0x80));
}

export function readVarint(bytes, start) {
  let value = 0;
  const end = Math.min(bytes.length, start + VARINT_LENGTH_MAX);
  for (let offset = start, scale = 1; offset < end; offset += 1, scale *= 0x80) {
    value += (bytes[offset] & 0x7f) * scale;
    if (value > Number.MAX_SAFE_INTEGER) break;
    if (bytes[offset] < 0x80) return [value, offset + 1];
  }
  throw protocolError("malformed number, or over 2^53");
}

/**
 * Most pushes repeat the previous route. Reusing its string saves decoding it, and hashing it for lookups.
 */
function readRoute(bytes, start, end) {
  let length = 0;
  while (bytes[start + length] < 0x80 && bytes[start + length] === lastRoute.charCodeAt(length)) length += 1;
  if (length === lastRoute.length && start + length === end) return lastRoute;
  return (lastRoute = parsed(bytes.subarray(start, end), "route", String));
}
