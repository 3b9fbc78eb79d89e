// `Known`: the index of a room's `static known`, which names the classes and constants that its state can hold.

import { BUILT_INS } from "./built-ins.js";
import { hidesData, initialFields, isObject } from "./classes.js";

/**
 * @typedef {object} Type A listed class.
 * @property {string} name Its key in `known`, which is what is stored.
 * @property {object} prototype
 * @property {string[]} [fields] What every new instance has, if that is known.
 * @property {string[]} [allFields] The same, with those that start as `undefined`, as an argument's field does.
 * @property {() => any} [create] Returns a new instance, if `fields` is known.
 * @property {import("./built-ins.js").Custom} [custom] How to save it, if not by its fields.
 */

/** @typedef {(string | number)[]} Path A key in `known`, followed by the keys that lead to a constant. */

/** Listing their classes is unnecessary, but no mistake. ../clocks.js replaces `Date`, but not its prototype. @type {Set<object>} */
const SUPPORTED = new Set(
  [Object, Array, Map, Set, BigInt, ...Object.values(BUILT_INS).map((type) => type.class)].map((Class) => Class.prototype),
);

export class Known {
  /** @type {Map<string, Type>} */
  typesByName = new Map();
  /** @type {Map<object, Type>} */
  #typesByPrototype = new Map();
  /** The constants. One with several paths is stored by the shortest. @type {Map<unknown, Path>} */
  paths = new Map();
  /** The constants and all that they contain, which rooms may share. @type {Set<unknown>} */
  shared = new Set();
  #entries;

  /** Freezes the constants, and throws if an entry is wrong. @param {unknown} [entries] */
  constructor(entries = {}) {
    if (!isObject(entries) || Symbol.iterator in entries) {
      throw new TypeError("`known` must be an object, such as `{ Player }`");
    }
    this.#entries = entries;

    for (const [name, entry] of Object.entries(entries)) this.#addEntry(name, entry);
    for (const [name, custom] of Object.entries(BUILT_INS)) this.#addCustom(name, custom);

    this.#nameNestedConstants();
    this.#freezeConstants();
  }

  /** @param {object} prototype */
  typeOf(prototype) {
    const type = this.#typesByPrototype.get(prototype);
    // A test's fake clock replaces `Date` with a subclass.
    return type ?? (prototype === Date.prototype ? this.typesByName.get("$Date") : undefined);
  }

  /** Returns the constant at any of its paths, or `undefined`. @param {Path} path */
  constantAt(path) {
    /** @type {any} */
    let value = this.#entries;
    for (const key of path) {
      if (value instanceof Map) value = value.get(key);
      else if (isObject(value) && Object.hasOwn(value, key)) value = value[key];
      else return undefined;
    }
    return path.length === 1 && isCustom(value) ? value.class : value;
  }

  /** @param {string} name @param {any} entry */
  #addEntry(name, entry) {
    if (Object.hasOwn(BUILT_INS, name)) throw new TypeError(`\`known.${name}\` has a reserved name`);
    if (entry === undefined) throw new TypeError(`\`known.${name}\` is undefined: define it before the room`);

    if (isCustom(entry)) {
      this.#addCustom(name, entry);
      this.#addConstant([name], entry.class);
      return;
    }

    this.#addConstant([name], entry);
    if (typeof entry !== "function" || !entry.prototype || SUPPORTED.has(entry.prototype)) return;
    if (hidesData(entry.prototype)) {
      throw new TypeError(`\`known.${name}\` has #private members or a built-in base: list it as { class, save, load }`);
    }
    this.#addType({ name, prototype: entry.prototype, ...initialFields(entry), create: () => new entry() });
  }

  /** @param {string} name @param {import("./built-ins.js").Custom} custom */
  #addCustom(name, custom) {
    if (!custom.class?.prototype || typeof custom.save !== "function" || typeof custom.load !== "function") {
      throw new TypeError(`\`known.${name}\` needs a \`class\`, and the functions \`save\` and \`load\``);
    }
    this.#addType({ name, prototype: custom.class.prototype, fields: [], custom });
  }

  /** A class with several names is stored by the first. @param {Type} type */
  #addType(type) {
    this.typesByName.set(type.name, type);
    if (!this.#typesByPrototype.has(type.prototype)) this.#typesByPrototype.set(type.prototype, type);
  }

  /** @param {Path} path @param {unknown} value */
  #addConstant(path, value) {
    const hasIdentity = isObject(value) || typeof value === "function" || typeof value === "symbol";
    if (hasIdentity && !this.paths.has(value)) this.paths.set(value, path);
  }

  #nameNestedConstants() {
    // The loop also visits the entries that it adds, so this is a breadth-first search.
    for (const [constant, path] of this.paths) {
      // A position is no name: reordering an array would swap the stored items.
      if (!this.#isData(constant) || Array.isArray(constant) || constant instanceof Set) continue;

      for (const [key, item] of entriesOf(constant)) {
        if (typeof key === "string" || Number.isFinite(key)) this.#addConstant([...path, key], item);
      }
    }
  }

  #freezeConstants() {
    this.shared = new Set(this.paths.keys());
    for (const value of this.shared) {
      if (!this.#isData(value)) continue;

      for (const [, item] of entriesOf(value)) {
        if (isObject(item)) this.shared.add(item);
      }
      if (!isModule(value)) freeze(value);
    }
  }

  /**
   * False for objects that freezing would break, such as a connection pool.
   * @param {unknown} value
   * @returns {value is object}
   */
  #isData(value) {
    if (!isObject(value)) return false;
    if (Array.isArray(value) || value instanceof Map || value instanceof Set) return true;

    const prototype = Object.getPrototypeOf(value);
    return prototype === null || !(hidesData(prototype) || this.typeOf(prototype)?.custom);
  }
}

/** Also true for an incomplete entry, which must not pass as a constant. @param {unknown} entry */
function isCustom(entry) {
  if (!isObject(entry) || !Object.hasOwn(entry, "class")) return false;
  return typeof entry.save === "function" || typeof entry.load === "function";
}

/** Whether it comes from `import * as`. Bundlers imitate that with getters. @param {any} object */
const isModule = (object) => object[Symbol.toStringTag] === "Module" || object.__esModule === true;

/** Runs no getters, whose results have no identity. @param {object} object @returns {Iterable<[any, unknown]>} */
function entriesOf(object) {
  if (object instanceof Map || object instanceof Set) return object.entries();
  if (isModule(object)) return Object.entries(object);
  return Object.keys(object).map((key) => [key, Object.getOwnPropertyDescriptor(object, key)?.value]);
}

/** @param {object} object */
function freeze(object) {
  // `Object.freeze` doesn't protect a collection's entries.
  if (object instanceof Map || object instanceof Set) {
    for (const method of ["add", "set", "delete", "clear"]) {
      if (method in object) Reflect.defineProperty(object, method, { value: rejectChange });
    }
  }
  Object.freeze(object);
}

function rejectChange() {
  throw new TypeError("cannot change a constant that is listed in `known`: copy it first");
}
