// Finds the integers in JSON that JavaScript would round, such as 64-bit IDs.
import { isExactInteger } from "../shared/exact.js";
import { DunlinError } from "./errors.js";

/** Numbers hold all integers with fewer digits. */
const INEXACT_DIGITS_MIN = 16;
/** An escape, a quote or a number. A pattern for whole strings could overflow the stack. */
const JSON_TOKEN = /\\.|"|-?\d[\d.eE+-]*/g;
const POINT = 0x2e;
const QUOTE = 0x22;

/** @param {string} source What contains the integer. @param {string} integer */
export function inexactError(source, integer) {
  const cause = `JavaScript would round the integer ${integer.slice(0, 40)}: send it as a string`;
  return new DunlinError("inexact", `cannot read ${source}: ${cause}`);
}

/**
 * Whether JSON may have such an integer. This reads only every 16th character, and the digits around it.
 * @param {string} text
 */
export function mayBeInexact(text) {
  for (let at = INEXACT_DIGITS_MIN - 1; at < text.length; at += INEXACT_DIGITS_MIN) {
    if (!isDigitAt(text, at)) continue;

    let start = at;
    const previous = at - INEXACT_DIGITS_MIN;
    while (start > previous && start > 0 && isDigitAt(text, start - 1)) start -= 1;

    // Most long runs of digits are fractions, or IDs in strings. The previous step may have skipped this one.
    const before = start > 0 ? text.charCodeAt(start - 1) : 0;
    if (before === POINT || before === QUOTE || start === previous) continue;

    while (at < text.length && isDigitAt(text, at)) at += 1;
    if (at - start >= INEXACT_DIGITS_MIN && !isExactInteger(text.slice(start, at))) return true;
  }
  return false;
}

/**
 * Replaces each such integer with a number that parses as `Infinity`. Also returns the first of them, or `null`.
 * @param {string} text
 */
export function markInexact(text) {
  /** @type {string | null} */
  let integer = null;
  let isInString = false;
  const marked = text.replace(JSON_TOKEN, (token) => {
    if (token === '"') isInString = !isInString;
    if (isInString || !/^-?\d{16,}$/.test(token) || isExactInteger(token.replace("-", ""))) return token;

    integer ??= token;
    return "1e999";
  });
  return { marked, integer };
}

/** @param {string} text @param {number} at */
function isDigitAt(text, at) {
  const code = text.charCodeAt(at);
  return code >= 0x30 && code <= 0x39;
}
