// Describes a script's errors for the log, with their files and lines. Both engines use this file.

import { ApiError, toJson } from "./embedder.js";

/**
 * How an engine finds places such as `rooms.ts:12`.
 * @typedef {object} Places
 * @property {(error: unknown) => string[]} framesOf The script's lines in a stack, innermost first.
 * @property {(source: Function, offset: number) => string | undefined} placeOf An offset in a function's text.
 */

const TEXT_LEN_MAX = 2000;
/** An error shares this many characters with its causes, because a line of the log has 1 KiB. */
const SHARED_LEN = 750;
/** Errors in one text, including the causes and the members of an `AggregateError`. */
const ERRORS_MAX = 5;
const SECRET_NAME = /pass|secret|token|auth|cookie|key$|credential|params/i;
const URL_PASSWORD = /(:\/\/[^/\s:@]*):[^/\s]*@/g;
/** Properties that the text shows in other ways. */
const SHOWN_PROPERTIES = ["name", "message", "stack", "cause", "errors"];
/** Both engines' errors for a name that a TypeScript file lacks at run time. Only tsc can drop or inline its uses. */
const MISSING_EXPORT = /^(Could not find export '.*' in module '.*\.m?ts'$|The requested module '.*\.m?ts' does not provide)/;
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
  const [, ...causes] = withCauses(error);
  const lenMax = causes.length > 0 ? SHARED_LEN / (causes.length + 1) : TEXT_LEN_MAX;

  let text = summarize(error, lenMax);
  for (const cause of causes) {
    const [place] = places?.framesOf(cause) ?? [];
    text += `; caused by ${place ? `${place}: ` : ""}${summarize(cause, lenMax)}`;
  }
  if (callers.length > 0) text += ` (called from ${callers.join(", ")})`;
  text = text.replace(URL_PASSWORD, "$1:***@");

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
  const quoted = /^class\b/.test(text) ? problem.match(/`([#\w$.]+)/)?.[1] : undefined;
  let offset = 0;
  for (const name of quoted?.split(".", 2) ?? []) {
    offset += Math.max(0, text.slice(offset).search(`(?<![\\w$.])${name.replaceAll("$", "[$]")}\\s*[:=(;]`));
  }
  return places?.placeOf(source, offset);
}

/** Returns the advice to append to an error's message, if any. @param {Error} error */
export function hintFor(error) {
  if (error.name === "SyntaxError" && MISSING_EXPORT.test(error.message)) {
    return "; if it's a type, write `export type`, and if it's a `declare const enum`, delete `declare`";
  }
  return error.message.endsWith("object is not extensible") ? "; keep a room's data in `this.state`" : "";
}

/** Returns an error, followed by its causes. @param {unknown} error @returns {unknown[]} */
function withCauses(error) {
  const errors = new Set([error]);
  for (const next of errors) {
    if (!isError(next)) continue;

    // These are an `AggregateError`'s, and those of a `SuppressedError`.
    const { errors: members, error: latest, suppressed } = /** @type {any} */ (next);
    const related = [...(Array.isArray(members) ? members.slice(0, ERRORS_MAX) : []), latest, suppressed];
    for (const cause of [next.cause, ...related.filter(isError)]) {
      if (cause !== undefined && errors.size < ERRORS_MAX) errors.add(cause);
    }
  }
  return [...errors];
}

/** @param {unknown} error @param {number} lenMax */
function summarize(error, lenMax) {
  try {
    if (!isError(error)) return cut(`threw ${isPlain(error) ? show(error, 2) : toJson(error)}`, lenMax);

    const properties = error instanceof ApiError ? "" : showProperties(error, 1);
    const message = cut(`${error}${hintFor(error)}`, Math.max(lenMax - properties.length, lenMax / 2));
    return cut(properties ? `${message} ${properties}` : message, lenMax);
  } catch {
    return UNSHOWN;
  }
}

/** One from `node:vm` is no instance of our `Error`. @param {unknown} value @returns {value is Error} */
const isError = (value) => value instanceof Error || Object.prototype.toString.call(value) === "[object Error]";

/** @param {unknown} value */
const isPlain = (value) => typeof value === "object" && value !== null && [Object.prototype, null].includes(Object.getPrototypeOf(value));

/** @param {string} text @param {number} lenMax */
const cut = (text, lenMax) => (text.length > lenMax ? `${text.slice(0, lenMax - 1)}…` : text);

/**
 * Shows properties such as a database error's `code` and `detail`. A client library may attach its whole request, so
 * plain values come first, and those that look like secrets are hidden.
 * @param {object} object
 * @param {number} depth How many levels of nested objects to show.
 */
function showProperties(object, depth) {
  const isShown = (/** @type {[string, unknown]} */ [name, value]) =>
    value !== undefined && typeof value !== "function" && !(isError(object) && SHOWN_PROPERTIES.includes(name));
  const entries = Object.entries(object).filter(isShown);
  entries.sort(([, one], [, other]) => Number(typeof one === "object") - Number(typeof other === "object"));

  const texts = entries.slice(0, 20).map(([name, value]) => `${name}: ${SECRET_NAME.test(name) ? "***" : show(value, depth)}`);
  return texts.length > 0 ? `{ ${texts.join(", ")} }` : "";
}

/** @param {any} value @param {number} depth @returns {string} */
function show(value, depth) {
  if (typeof value === "string") return toJson(cut(value, 200));
  if (typeof value !== "object" || value === null) return String(value);

  if (depth > 0 && Array.isArray(value)) return `[${value.slice(0, 10).map((item) => show(item, depth - 1)).join(", ")}]`;
  return (depth > 0 && isPlain(value) && showProperties(value, depth - 1)) || `[${value.constructor?.name ?? "Object"}]`;
}
