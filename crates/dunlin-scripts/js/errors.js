// Describes a script's errors for the log, with their files and lines. Both engines use this file.

import { ApiError, toJson } from "./host.js";

/**
 * How an engine finds places such as `rooms.ts:12`.
 * @typedef {object} Places
 * @property {(error: unknown) => string[]} framesOf The script's lines in a stack, innermost first.
 * @property {(source: Function, offset: number) => string | undefined} placeOf An offset in a function's text.
 */

const TEXT_LEN_MAX = 2000;
const UNSHOWN = "threw a value that can't be shown";

/** @param {unknown} value */
const shorten = (value) => String(value).slice(0, TEXT_LEN_MAX);

/**
 * Returns a `Thrown` of src/fault.rs.
 * @param {Places | undefined} places
 * @param {any} error
 * @param {unknown} [current] The function or class that ran last.
 */
export function explain(places, error, current) {
  try {
    return describe(places, error, current);
  } catch (failure) {
    // A client can choose parts of an error, such as an object that has no text.
    return { place: "the script", text: UNSHOWN, rejection: null, isOutOfMemory: isOutOfMemory(failure) };
  }
}

/** Only QuickJS throws this. Node exits instead. @param {any} error */
const isOutOfMemory = (error) => error?.name === "InternalError" && /^(out of memory|Invalid error message)/.test(error.message);

/** @param {Places | undefined} places @param {any} error @param {unknown} current */
function describe(places, error, current) {
  const [frame, ...callers] = places?.framesOf(error) ?? [];
  const text = summarize(error) + (callers.length > 0 ? ` (called from ${callers.join(", ")})` : "");
  const place = frame ?? placeOf(places, error?.source, "") ?? placeOf(places, current, text) ?? "the script";

  const rejection =
    error instanceof ApiError
      ? { code: error.code, message: shorten(error.message), reason: error.reason && shorten(error.reason) }
      : null;
  return { place, text: shorten(text), rejection, isOutOfMemory: isOutOfMemory(error) };
}

/**
 * Returns the place of a function. For a class, that is the first member that `problem` quotes.
 * @param {Places | undefined} places
 * @param {unknown} source
 * @param {string} problem
 */
export function placeOf(places, source, problem) {
  if (typeof source !== "function") return undefined;

  const text = Function.prototype.toString.call(source);
  const quoted = /^class\b/.test(text) ? problem.match(/`([\w$.]+)/)?.[1] : undefined;
  let offset = 0;
  for (const name of quoted?.split(".", 2) ?? []) {
    offset += Math.max(0, text.slice(offset).search(`(?<![\\w$.])${name.replaceAll("$", "[$]")}\\s*[:=(;]`));
  }
  return places?.placeOf(source, offset);
}

/** Returns the advice to append to an error's message, if any. @param {Error} error */
export function hintFor(error) {
  return error.message.endsWith("object is not extensible") ? "; keep a room's data in `this.state`" : "";
}

/** @param {unknown} error */
function summarize(error) {
  try {
    if (!(error instanceof Error)) return `threw ${toJson(error)}`;
    return `${error}${hintFor(error)}`;
  } catch {
    return UNSHOWN;
  }
}
