// What reflection can tell about a class: its name, its fields, and whether a copy of those is complete.

import { EventEmitter } from "node:events";

const NATIVE_BODY = /\{\s*\[native code\]\s*\}\s*$/;
/** What esbuild, TypeScript and Babel turn `#private` members into, and wasm-bindgen's pointer. */
const GENERATED_PRIVATE = /__privateAdd\(|_classPrivate(Field|Method)|__wbg_ptr/;
const PRIVATE_USE = /[\w$)\]?]\.(#[\p{ID_Continue}$]+)/gu;
const STATIC_PRIVATE = /\bstatic\s*(?:async|get|set)?[\s*]*(#[\p{ID_Continue}$]+)/gu;

/** The cache of `hidesData`. @type {WeakMap<object, boolean>} */
const hiding = new WeakMap();

/** @param {unknown} value @returns {value is Record<string, any>} */
export const isObject = (value) => typeof value === "object" && value !== null;

/** False for arrays, promises, iterators and most other built-in objects. @param {unknown} value */
export const isOrdinary = (value) => Object.prototype.toString.call(value) === "[object Object]";

/** @param {Function} code */
export const sourceOf = (code) => Function.prototype.toString.call(code);

/**
 * Returns the class that owns a prototype. An instance's `constructor` could be a key from a client.
 * @param {object} prototype
 * @returns {Function | undefined}
 */
export function classOf(prototype) {
  const found = Object.getOwnPropertyDescriptor(prototype, "constructor")?.value;
  return typeof found === "function" ? found : undefined;
}

/** Returns a prototype's class and its bases, except `Object`. @param {object | null} prototype */
export function classesOf(prototype) {
  const classes = [];
  for (let link = prototype; link && link !== Object.prototype; link = Object.getPrototypeOf(link)) {
    const found = classOf(link);
    if (found) classes.push(found);
  }
  return classes;
}

/** Describes a value for an error message. @param {unknown} value */
export function kindOf(value) {
  if (!isObject(value)) return `a ${typeof value}`;

  const [Class] = classesOf(Object.getPrototypeOf(value));
  return `an instance of ${Class?.name || value[/** @type {any} */ (Symbol.toStringTag)] || "an unnamed class"}`;
}

/** Whether instances need more than this prototype and their fields. @param {object} prototype */
export function hidesData(prototype) {
  let hides = hiding.get(prototype);
  if (hides === undefined) {
    hides = classesOf(prototype).some(hasInternals);
    hiding.set(prototype, hides);
  }
  return hides;
}

/** @param {Function} Class */
function hasInternals(Class) {
  if (Class === EventEmitter || Class === EventTarget) return true;

  const source = sourceOf(Class);
  if (NATIVE_BODY.test(source) || GENERATED_PRIVATE.test(source)) return true;

  const statics = Array.from(source.matchAll(STATIC_PRIVATE), (match) => match[1]);
  return [...source.matchAll(PRIVATE_USE)].some((match) => !statics.includes(match[1]));
}

/** Returns the keys that a copy would change: accessors, symbols and unenumerable ones. @param {object} object */
export function hiddenKeys(object) {
  return Reflect.ownKeys(object).filter((key) => {
    const descriptor = Object.getOwnPropertyDescriptor(object, key);
    return typeof key === "symbol" || !descriptor?.enumerable || !("value" in descriptor);
  });
}

/**
 * Returns all fields that a constructor sets, and those with a value, or `undefined` if it needs real arguments.
 * @param {any} Class
 * @returns {{ allFields: string[], fields: string[] } | undefined}
 */
export function initialFields(Class) {
  // An ordinary function may be listed as a constant, so it must not be called.
  if (!/^class\b/.test(sourceOf(Class))) return undefined;

  try {
    const instance = new Class();
    const allFields = Object.keys(instance);
    return { allFields, fields: allFields.filter((field) => instance[field] !== undefined) };
  } catch {
    return undefined;
  }
}
