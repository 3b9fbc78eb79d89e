// Reads the numbers, strings and keys of a push.
import { isExactInteger } from "../shared/exact.js";
import { ADDEND_MAX, KEY, OP, REPEATED_NAME_LENGTH_MAX, TAG, malformed } from "./format.js";
import { runtime } from "./runtime.js";

/** @import { Head } from "./handle.js" */

/** Strings up to this length are faster to decode without `TextDecoder`. */
const SHORT_TEXT_MAX = 12;

const utf8 = new runtime.TextDecoder("utf-8", { fatal: true, ignoreBOM: true });
/** Converts bytes to numbers. Creating a `DataView` for each push would cost more than copying them here. */
const scratch = new DataView(new ArrayBuffer(8));
let lastPart = "";

/** @param {Uint8Array} bytes */
export function readHead(bytes) {
  return new Reader(bytes).head();
}

/** Reads a push's fields. All methods throw if the bytes are malformed or truncated. */
export class Reader {
  offset = 0;
  /**
   * The current part's names by number; `null` if a name is too long to be reused.
   * @type {(string | null)[]}
   */
  names = [];
  /** The bits of the last varint from the 29th on. */
  high = 0;
  /** The first integer that has become NaN, because JavaScript would round it. @type {string | null} */
  inexact = null;

  /** @param {Uint8Array} bytes */
  constructor(bytes) {
    this.bytes = bytes;
  }

  /** @returns {Head} */
  head() {
    const stream = this.word(0).getUint32(0);
    const time = this.uint();
    const distance = this.uint();
    if (distance > time) throw malformed("its distance exceeds its time");
    const service = distance === 0 ? this.text(this.uint()) : null;
    const key = distance === 0 ? this.text(this.uint()) : null;
    return { stream, time, distance, service, key };
  }

  /** Reads the name of the next part. */
  part() {
    if (this.names.length > 0) this.names = [];
    const length = this.uint();

    // Most patches repeat the previous name. Reusing its string saves building it, and hashing it for lookups.
    if (length === lastPart.length && this.continuesWith(lastPart)) this.offset += length;
    else lastPart = this.text(length);
    return lastPart;
  }

  /** Whether the next bytes are this text, in ASCII. @param {string} text */
  continuesWith(text) {
    for (let index = 0; index < text.length; index += 1) {
      const byte = this.bytes[this.offset + index];
      if (byte >= 0x80 || byte !== text.charCodeAt(index)) return false;
    }
    return true;
  }

  /**
   * Reads the operand of an operation that results in a scalar, and returns the result.
   * @param {number} code
   * @param {unknown} before
   */
  changed(code, before) {
    if (code === OP.f32) return this.f32();
    if (code === OP.f64) return this.f64();
    if (code === OP.append && typeof before === "string") return before + this.text(this.uint());
    if (code === OP.add && typeof before === "number" && Number.isInteger(before)) {
      const sum = before + this.int64();
      if (Math.abs(before) < ADDEND_MAX && Math.abs(sum) < ADDEND_MAX) return sum;
    }
    throw malformed("an operation does not match its value's type");
  }

  /** @param {number} length */
  need(length) {
    if (length > this.bytes.length - this.offset) throw malformed("it is truncated");
  }

  /**
   * Skips bytes, and returns the offset of the first.
   * @param {number} length
   */
  advance(length) {
    this.need(length);
    this.offset += length;
    return this.offset - length;
  }

  byte() {
    return this.bytes[this.advance(1)];
  }

  /**
   * Reads a varint in two exact halves. Returns the low 28 bits, and sets `high`.
   */
  varint() {
    let low = 0;
    this.high = 0;
    for (let shift = 0; shift < 64; shift += 7) {
      const byte = this.byte();
      if (shift < 28) low |= (byte & 0x7f) << shift;
      else this.high += (byte & 0x7f) * 2 ** (shift - 28);
      if (byte < (shift === 63 ? 2 : 0x80)) return low;
    }
    throw malformed("a number has more than 64 bits");
  }

  uint64() {
    return this.varint() + this.high * 2 ** 28;
  }

  int64() {
    const low = this.varint();
    const size = this.integer((low + 1) >> 1, 2 ** 27);
    return low & 1 ? -size : size;
  }

  /**
   * Joins the halves of the last varint. Returns NaN if that would round it.
   * @param {number} low
   * @param {number} scale What `high` counts.
   */
  integer(low, scale) {
    const number = this.high * scale + low;
    if (number <= Number.MAX_SAFE_INTEGER) return number;

    // Mini games may have no `BigInt`. Without its last four digits, the integer is safe.
    const rest = (this.high % 1e4) * scale + low;
    const start = Math.floor(this.high / 1e4) * scale + Math.floor(rest / 1e4);
    const digits = `${start}${String(rest % 1e4).padStart(4, "0")}`;
    if (isExactInteger(digits)) return number;

    this.inexact ??= digits;
    return NaN;
  }

  uint() {
    // Most have one byte. Past the end, the comparison is false.
    if (this.bytes[this.offset] < 0x80) return this.bytes[this.offset++];
    const value = this.uint64();
    if (value > Number.MAX_SAFE_INTEGER) throw malformed("a number has more than 53 bits");
    return value;
  }

  /**
   * Copies the next four bytes to `scratch`, and returns it.
   * @param {number} to Offset in `scratch`.
   */
  word(to) {
    const { bytes } = this;
    const at = this.advance(4);
    scratch.setInt32(to, bytes[at] | (bytes[at + 1] << 8) | (bytes[at + 2] << 16) | (bytes[at + 3] << 24), true);
    return scratch;
  }

  f32() {
    return shortest(this.word(0).getFloat32(0, true));
  }

  f64() {
    this.word(0);
    return this.word(4).getFloat64(0, true);
  }

  /** @param {number} length */
  text(length) {
    const start = this.advance(length);
    let text = "";
    while (length <= SHORT_TEXT_MAX && text.length < length && this.bytes[start + text.length] < 0x80) {
      text += String.fromCharCode(this.bytes[start + text.length]);
    }
    try {
      return text.length === length ? text : utf8.decode(this.bytes.subarray(start, this.offset));
    } catch {
      throw malformed("a string is not UTF-8");
    }
  }

  /** @param {Set<string>} keys The object's previous keys, to which this one is added. */
  key(keys) {
    const code = this.uint();
    const key = this.spell(code % 4, Math.floor(code / 4));
    if (keys.has(key)) throw malformed("a key occurs twice");
    keys.add(key);
    return key;
  }

  /**
   * @param {number} kind
   * @param {number} number
   */
  spell(kind, number) {
    if (kind === KEY.integer) return String(number);
    const name = kind === KEY.newName ? this.text(number) : kind === KEY.name ? this.names[number] : null;
    if (typeof name !== "string") throw malformed("invalid key");
    if (kind === KEY.newName) this.names.push(number <= REPEATED_NAME_LENGTH_MAX ? name : null);
    return name;
  }

  /** @param {number} tag */
  scalar(tag) {
    if (tag === TAG.null) return null;
    if (tag === TAG.false || tag === TAG.true) return tag === TAG.true;
    if (tag === TAG.int) return this.int64();
    if (tag === TAG.uint) return this.integer(this.varint(), 2 ** 28);
    if (tag === TAG.f32) return this.f32();
    if (tag === TAG.f64) return this.f64();
    if (tag === TAG.text) return this.text(this.uint());
    throw malformed(`unknown value type ${tag}`);
  }
}

/**
 * The shortest decimal that rounds to an `f32`, as in the server's JSON: 0.1, not 0.10000000149.
 * @param {number} float
 */
function shortest(float) {
  const size = Math.abs(float);
  // In this range the products are exact.
  if (size >= 1e-4 && size < 2 ** 24) {
    // An `f32` keeps six digits, so rounding to six also finds all shorter numbers.
    let scale = 1;
    while (size * scale < 1e5) scale *= 10;
    for (; ; scale *= 10) {
      let digits = Math.floor(float * scale + 0.5);
      // Ties go to the even number.
      if (digits - float * scale === 0.5) digits -= digits & 1;
      if (Math.fround(digits / scale) === float) return digits / scale;
    }
  }
  if (float === 0 || !Number.isFinite(float)) return float;
  for (let precision = 1; ; precision += 1) {
    // Above a power of two, the interval that rounds to it is twice as wide as below.
    for (const near of [float, float * (1 + 2 ** -25)]) {
      const decimal = Number(near.toPrecision(precision));
      if (Math.fround(decimal) === float) return decimal;
    }
  }
}
