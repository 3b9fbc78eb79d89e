// Finds data outside `state`, which a move resets. A cache or a metric looks the same, so these are only warnings.

import { readFileSync } from "node:fs";
import { Session } from "node:inspector";
import { relative, sep } from "node:path";
import { classesOf, sourceOf } from "./classes.js";

/** A top-level variable that starts as a number. Pools and caches are objects, so they don't match. */
const NUMERIC_VARIABLE = /^(?:export +)?(?:let|var) +([\w$]+)(?: *: *\w+)? *= *-?\.?\d/gm;
const COMMENT = /^[ \t]*\/\*[^]*?\*\/|(?<!\S)\/\/.*/gm;
/** The inspector can only reach an object through an expression. */
const INSPECTED = "$dunlinInspected";

/** Returns a warning for each counter in the project's own files. @param {Iterable<string>} paths */
export function counterWarnings(paths) {
  const warnings = [];
  for (const path of paths) {
    if (path.split(sep).includes("node_modules")) continue;

    for (const { name, line } of countersIn(readSource(path))) {
      const place = `${relative(".", path)}:${line}`;
      warnings.push(`${place}: \`${name}\` is shared by all rooms, and starts over after a move: put it in \`state\``);
    }
  }
  return warnings;
}

/** @param {string} path */
function readSource(path) {
  try {
    return readFileSync(path, "utf8");
  } catch {
    // A loader can invent a path, and an editor can be replacing the file.
    return "";
  }
}

/** @param {string} source */
function* countersIn(source) {
  const code = source.replace(COMMENT, (comment) => comment.replace(/.+/g, ""));

  for (const { 1: name, index } of code.matchAll(NUMERIC_VARIABLE)) {
    const variable = String.raw`(?<![\w$.#])${name.replaceAll("$", "[$]")}(?![\w$.])`;
    const changes = [
      String.raw`(\+\+|--)${variable}`,
      String.raw`${variable} *(\+\+|--|([-+*/%^|&]|\*\*|<<|>>>?)=)`,
      // An assignment at the start of a line only initializes the module.
      String.raw`(^[ \t]+|(=>|[({;)]|return) *)${variable} *=(?![=>])`,
    ];
    if (new RegExp(changes.join("|"), "m").test(code)) yield { name, line: code.slice(0, index).split("\n").length };
  }
}

/**
 * Returns a warning for each of a room's `#private` fields with data, and for each closure made elsewhere.
 * @param {object} room
 * @param {import("./known.js").Known} known
 */
export function fieldWarnings(room, known) {
  // The last class is `Room` itself.
  const source = classesOf(Object.getPrototypeOf(room)).slice(0, -1).map(sourceOf).join("\n");
  const ownNames = new Set(source.match(/#[\p{ID_Continue}$]+/gu));
  // A bound method shows as native code.
  const isForeign = (/** @type {string} */ code) => !source.includes(code) && !code.includes("[native code]");
  const warnings = [];

  for (const { name, value } of privateFields(room)) {
    if (!value || !ownNames.has(name)) continue;
    if (value.type !== "function" || isForeign(value.description)) {
      warnings.push(`\`${name}\` starts over after a move: put it in \`state\``);
    }
  }

  for (const [name, { value }] of Object.entries(Object.getOwnPropertyDescriptors(room))) {
    if (typeof value === "function" && !known.paths.has(value) && isForeign(sourceOf(value))) {
      warnings.push(`\`${name}\` is a closure, whose variables start over after a move: put them in \`state\``);
    }
  }
  return warnings;
}

/**
 * Only the inspector sees these. A session in its own thread opens no port, and responds synchronously.
 * @param {object} object
 * @returns {{ name: string, value?: { type: string, description: string } }[]}
 */
function privateFields(object) {
  const session = new Session();
  session.connect();
  Reflect.set(globalThis, INSPECTED, object);

  try {
    const objectId = ask(session, "Runtime.evaluate", { expression: INSPECTED })?.result.objectId;
    return ask(session, "Runtime.getProperties", { objectId, ownProperties: true })?.privateProperties ?? [];
  } finally {
    Reflect.deleteProperty(globalThis, INSPECTED);
    session.disconnect();
  }
}

/** @param {Session} session @param {string} method @param {object} parameters @returns {any} */
function ask(session, method, parameters) {
  let response;
  session.post(method, parameters, (_, result) => {
    response = result;
  });
  return response;
}
