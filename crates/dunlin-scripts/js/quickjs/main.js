// The calls from Rust to a QuickJS runtime, which has one room or runs `onAuth`. Read next: src/quickjs/engine.rs.

import { reviveBytes } from "../bytes.js";
import { setEnv, setSoleLink, toJson } from "../embedder.js";
import { setEngine, suspendHandles } from "../handles.js";
import { cureForInstance, encodeShown, hasJsonForm, setPlainWriter } from "../payloads.js";
import { classesOf, Runner, servicesOf } from "../runner.js";
import { kindOf, pack, unfold, unpack } from "../state.js";
import { rejectApp } from "../web.js";
import { embedder } from "./natives.js";

/** @type {import("../embedder.js").StateCodec} */
const stateCodec = { save: (state) => embedder.writeState(state, unfold) ?? pack(state), restore: restoreState, check: checkState };

/** @type {number[]} */
let memberSlots = [];

export const runner = new Runner(
  {
    ...embedder,
    command: (name, fields, body) => JSON.parse(embedder.command(toJson({ [name]: fields }), body)),
    members: () => (memberSlots = embedder.changedMembers() ?? memberSlots),
    codec: { open: () => stateCodec, pack: (value) => pack(value), unpack },
    places: { framesOf, placeOf },
  },
  new Map(),
);
setEnv(embedder.env);
setPlainWriter(embedder.writePayload);
setSoleLink(runner.link);
suspendHandles();

/** The running handler's result. @type {{ value?: unknown, error?: unknown, isPending?: boolean, announce?: (error: unknown) => void }} */
let outcome = {};

export const construct = announcing("constructor", runner.construct.bind(runner));
export const restore = announcing("restore", runner.restore.bind(runner));
export const save = announcing("save", runner.save.bind(runner));
export const part = announcing("sync", runner.part.bind(runner));
export const versionOf = announcing("sync", runner.versionOf.bind(runner));
export const warnOfMissedEdit = runner.warnOfMissedEdit.bind(runner);
export const placeInClass = runner.placeInClass.bind(runner);
export const checkOptions = runner.link.checkOptions.bind(runner.link);
export const operation = runner.link.operation.bind(runner.link);
export const settle = runner.link.settle.bind(runner.link);
export const revive = reviveBytes;
export const release = runner.link.release.bind(runner.link);

/** @param {unknown} error */
export const explain = (error) => toJson(runner.explain(error));

/** Returns the `Options` of src/quickjs/parts.rs. @param {number} index */
export function optionsOf(index) {
  const { version, precision } = runner.optionsOf(index);
  return toJson({ hasVersion: version !== undefined, precision });
}

export function checkSavable() {
  runner.checkSavable();
  runner.warnOfSessionIds();
}

/** @param {unknown} error @param {string} what */
export function report(error, what) {
  runner.announce(error, "callback");
  runner.report(error, what);
}

/** Returns a function whose exceptions also reach `onError`. @param {string} name @param {(first: any, second: any) => unknown} work */
function announcing(name, work) {
  return (/** @type {unknown} */ first, /** @type {unknown} */ second) => {
    try {
      return work(first, second);
    } catch (error) {
      runner.announce(error, name);
      throw error;
    }
  };
}

/** Forgets the operations of a handler that failed or timed out, so that it never continues. */
export const abandon = () => runner.link.waiting.clear();

/** @param {Record<string, any>} exports */
export function register(exports) {
  rejectApp(exports);
  runner.classes = classesOf(exports);
  setEngine({ link: () => runner.link, servicesOf: (Class) => servicesOf(runner.classes, Class) });
}

/**
 * Starts a handler, and returns whether it needs `finish`. Most handlers return nothing, and don't.
 * @param {number} kind
 * @param {unknown} data
 * @param {number} slot
 * @param {unknown} detail
 */
export function begin(kind, data, slot, detail) {
  try {
    const value = runner.run(kind, data, slot, detail);
    if (value === undefined) return false;
    outcome = { value };
  } catch (error) {
    outcome = { error };
  }

  const own = outcome;
  own.announce = (error) => runner.announce(error, runner.nameOf(kind, detail), slot);
  if ("error" in own) own.announce(own.error);
  if (own.value instanceof Promise) follow(own, own.value);
  return true;
}

/** @param {typeof outcome} own @param {Promise<unknown>} promise */
function follow(own, promise) {
  own.isPending = true;
  promise.then(
    (value) => Object.assign(own, { value, isPending: false }),
    (error) => {
      own.error = error;
      own.announce?.(error);
    },
  );
}

/** Returns the handler's result as JSON, or throws its error. @param {boolean} hasResult */
export function finish(hasResult) {
  if ("error" in outcome) throw outcome.error;
  if (outcome.isPending) throw new TypeError("the handler awaits a promise that nothing will settle");

  try {
    return hasResult ? encodeShown(outcome.value, "result") : "null";
  } catch (error) {
    outcome.announce?.(error);
    throw error;
  }
}

/**
 * Converts a value that the encoder doesn't know. Returns what stands for it, or the values and keys of a `Map`.
 * @param {any} value
 * @returns {[unknown] | [unknown[], unknown[]]}
 */
export function flatten(value) {
  const form = hasJsonForm(value) ? value.toJSON() : value;
  // Only the engine's stack has a limit, so a chain of `toJSON` has to end here.
  if (form !== value) return Object(form) === form && hasJsonForm(form) ? flatten(form) : [form];

  if (value instanceof Map) return [[...value.values()], [...value.keys()]];
  if (Array.isArray(value) || value instanceof Set || value instanceof Uint8Array) return [[...value]];

  const isInstance = Object.prototype.toString.call(value) === "[object Object]";
  throw new TypeError(`${kindOf(value)} can't be synchronized${isInstance ? `: ${cureForInstance(value)}` : ""}`);
}

/** @param {string} text @param {(state: any) => any} [migrate] */
function restoreState(text, migrate) {
  if (!migrate) return unpack(text);

  // A migration must not give a state that can't be saved.
  const state = migrate(unpack(text));
  pack(state);
  return state;
}

/** Also finds getters, which a save turns into constants. @param {object} state */
function checkState(state) {
  const ids = new Map();
  pack(state, ids);
  for (const object of ids.keys()) {
    if (Array.isArray(object)) continue;
    for (const key in object) {
      const source = Object.getOwnPropertyDescriptor(object, key)?.get;
      if (!source) continue;
      throw Object.assign(new TypeError(`the getter \`${key}\` can't be saved: compute it in \`sync\``), { source });
    }
  }
}

/** The engine knows no lines within a class, so this searches for its text. @param {any} source @param {number} offset */
function placeOf(source, offset) {
  if (source.fileName?.startsWith("dunlin:") !== false) return undefined;
  const text = Function.prototype.toString.call(source);
  if (!/^class\b/.test(text)) return `${source.fileName}:${source.lineNumber}`;

  const code = embedder.code(source.fileName);
  return `${source.fileName}:${code.slice(0, code.indexOf(text) + offset).split("\n").length}`;
}

/** @param {any} error */
function framesOf(error) {
  const frames = [...String(error?.stack).matchAll(/^ +at (?:.*? \()?(.+\.m?[jt]s:\d+):\d+\)?$/gm)];
  const places = [...new Set(frames.map((frame) => frame[1]))].filter((place) => !place.startsWith("dunlin:"));
  // A field's initializer has line 0, and its caller is the class's constructor or closing brace.
  const initializer = places.findIndex((place) => place.endsWith(":0"));
  if (initializer < 0) return places;
  if (initializer > 0 || places.length === 1) return places.slice(0, initializer);
  return [startOfClass(places[1], error.stack), ...places.slice(2)];
}

/**
 * Returns the first line of the class whose constructor has run an initializer. For a static field or a class without
 * a name, only the file is known.
 * @param {string} caller The initializer's.
 * @param {string} stack
 */
function startOfClass(caller, stack) {
  const [, file, line] = caller.match(/^(.*):(\d+)$/) ?? [];
  const name = stack.match(/:0:\d+\)\n +at ([\w$]+) /)?.[1];
  const lines = embedder.code(file).split("\n", Number(line));
  const start = lines.findLastIndex((text) => [...text.matchAll(/\bclass +([\w$]+)/g)].some((found) => found[1] === name));
  return start < 0 ? file : `${file}:${start + 1}`;
}
