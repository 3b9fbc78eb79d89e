// Reads a state in the format of crates/dunlin-scripts/docs/stored-state.md, as any release wrote it.
//
// Invariants: a state that would come back changed is rejected, unless `migrate` is about to repair it. No
// setter runs, and a constructor only to give its class's new fields their values. Nothing recurses, and neither does
// V8's JSON parser.

import { allowTimeFor } from "../pulse.js";
import { hidesData, isObject } from "./classes.js";
import { PlainSearch } from "./plain.js";
import { finish } from "./slices.js";

/**
 * @typedef {object} Options
 * @property {import("./known.js").Known} known
 * @property {object} [room]
 * @property {boolean} [willMigrate] Accepts marks, and instances that lack a new field.
 * @property {string[]} [initialFields] The root may lack these, because the runner adds them.
 * @property {(() => void)[]} [completions] With `willMigrate`, receives the functions that add the new fields.
 */

/**
 * @typedef {object} Frame An object whose content is being read.
 * @property {any[]} items Its stored values, or the keys of `fields`.
 * @property {any} fields Its stored fields, if it has any. Listing their values would take seconds for a million.
 * @property {number} next
 * @property {(value: any, index: number) => void} add Receives each value once that is complete.
 * @property {() => unknown} end Returns the object.
 */

/** The result of beginning a value that has content. */
const PENDING = Symbol("pending");
/** About 10 ms. A value takes one step, and an object another at its end. */
const STEPS_PER_SLICE = 100_000;
/** Plain JSON is only searched, which takes one step for this many characters. */
const PLAIN_SIZE_PER_STEP = 32;

/** @param {string} text @param {Options} options @returns {any} */
export const unpack = (text, options) => finish(unpackInSlices(parse(text), options));

/** Parses a whole text, with time to unpack it too. @param {string} text @returns {unknown} */
export function parse(text) {
  allowTimeFor(text.length);
  return JSON.parse(text);
}

/** @param {any} json The parsed text. @param {Options} options */
export function unpackInSlices(json, options) {
  const root = storedKind(json) === "Root" ? json : { v: json, fields: {} };
  return new Reader(options, root.fields).run(root.v);
}

/** @param {unknown} stored @returns {string | undefined} */
const storedKind = (stored) => (isObject(stored) && Object.hasOwn(stored, "$") ? stored.$ : undefined);

/** @param {string} reason @param {ErrorOptions} [options] */
const unloadable = (reason, options) => new TypeError(`cannot load the state: ${reason}`, options);

class Reader {
  #options;
  /** The initial fields that each class had in the code that saved the state. */
  #oldFields;
  /** @type {Frame[]} */
  #stack = [];
  /** By ID. @type {unknown[]} */
  #objects = [];
  /** Those of the current slice. */
  #steps = 0;
  #search = new PlainSearch((object) => this.#objects.push(object) > 0);

  /** @param {Options} options @param {Record<string, string[]>} oldFields */
  constructor(options, oldFields) {
    this.#options = options;
    this.#oldFields = new Map(Object.entries(oldFields));
  }

  /** @param {unknown} root @returns {import("./slices.js").Slices<any>} */
  *run(root) {
    let value = this.#readSlice(this.#begin(root));
    while (this.#stack.length > 0) {
      yield;
      value = this.#readSlice(value);
    }
    return value;
  }

  /** @param {unknown} latest The value that the previous step has begun or finished. The next such value is returned. */
  #readSlice(latest) {
    const stack = this.#stack;
    let value = latest;

    for (this.#steps = 0; this.#steps < STEPS_PER_SLICE && stack.length > 0; this.#steps++) {
      const frame = stack[stack.length - 1];
      if (value !== PENDING) frame.add(value, frame.next++);

      if (frame.next < frame.items.length) {
        const item = frame.items[frame.next];
        value = this.#begin(frame.fields ? frame.fields[item] : item);
      } else {
        stack.pop();
        value = frame.end();
      }
    }
    return value;
  }

  /** Returns a value, or pushes its frame and returns `PENDING`. @param {unknown} stored @returns {unknown} */
  #begin(stored) {
    if (!isObject(stored) || this.#adopt(stored)) return stored;
    if (Array.isArray(stored)) return this.#beginArray(stored);

    switch (storedKind(stored)) {
      case undefined:
        return this.#beginFields({}, stored);
      case "Object":
        return this.#beginFields({}, stored.v);
      case "Bare":
        return this.#beginFields(Object.create(null), stored.v);
      case "Map":
        return this.#beginMap(stored.v);
      case "Set":
        return this.#beginSet(stored.v);
      case "Instance":
        return this.#beginInstance(stored.c, stored.v);
      case "Custom":
        return this.#beginCustom(stored.c, stored.v);
      case "Derived":
        return this.#beginDerived(stored.v);
      case "Known":
        return this.#constantAt(stored.v);
      case "Room":
        return this.#options.room;
      case "Ref":
        return this.#objects[stored.v];
      case "Number":
        return Number(stored.v);
      case "BigInt":
        return BigInt(stored.v);
      case "Undefined":
        return undefined;
      case "Lost":
        this.#requireMigration(`\`${stored.v}\` could not be saved`);
        return undefined;
      default:
        throw unloadable(`it has a value of the unknown kind ${stored.$}`);
    }
  }

  /** Returns whether the state can use a parsed value as it is, and then numbers its objects. @param {object} stored */
  #adopt(stored) {
    // The runner reads the parsed root again, after `migrate` may have changed the state.
    if (this.#stack.length === 0) return false;

    const count = this.#objects.length;
    const size = this.#search.measure(stored);
    if (size >= 0) this.#steps += Math.floor(size / PLAIN_SIZE_PER_STEP);
    else if (this.#objects.length > count) this.#objects.length = count;
    return size >= 0;
  }

  /**
   * @param {unknown} object
   * @param {unknown[]} items
   * @param {Frame["add"]} add
   * @param {Frame["end"]} end
   * @param {object} [fields]
   */
  #push(object, items, add, end = () => object, fields = undefined) {
    this.#objects.push(object);
    this.#stack.push({ items, fields, next: 0, add, end });
    return PENDING;
  }

  /** @param {unknown[]} items */
  #beginArray(items) {
    /** @type {unknown[]} */
    const array = [];
    return this.#push(array, items, (item) => array.push(item));
  }

  /** @param {unknown[]} items */
  #beginSet(items) {
    const set = new Set();
    return this.#push(set, items, (item) => set.add(item));
  }

  /** @param {unknown[]} items */
  #beginMap(items) {
    const map = new Map();
    /** @type {unknown} */
    let key;
    return this.#push(map, items, (item, index) => {
      if (index % 2 === 0) key = item;
      else map.set(key, item);
    });
  }

  /** @param {Record<string, unknown>} object @param {any} fields @param {() => void} [complete] Runs after them. */
  #beginFields(object, fields, complete) {
    const keys = Object.keys(fields);

    /** @type {Frame["add"]} */
    const add = (value, index) => {
      // A lost arrow function may be a method by now, which a field would shadow.
      if (value === undefined && storedKind(fields[keys[index]]) === "Lost") return;
      defineField(object, keys[index], value);
    };
    const end = () => {
      complete?.();
      return object;
    };
    return this.#push(object, keys, add, end, fields);
  }

  /** @param {string} name @param {object} fields */
  #beginInstance(name, fields) {
    const type = this.#typeNamed(name);
    if (hidesData(type.prototype)) {
      const advice = "list the class under a new key, keep an empty class under this one, and convert in `migrate`";
      throw unloadable(`\`known.${name}\` was saved by its fields, but now hides data: ${advice}`);
    }

    const gained = this.#gainedFields(name, type, fields);
    if (gained.length === 0) return this.#beginFields(Object.create(type.prototype), fields);
    return this.#beginGrown(name, type, fields, gained);
  }

  /** @param {string} name @param {import("./known.js").Type} type @param {object} fields */
  #gainedFields(name, type, fields) {
    const addedByRunner = this.#stack.length === 0 ? this.#options.initialFields : undefined;
    // If the old class had the field too, the game has deleted it from this instance.
    const oldFields = this.#oldFields.get(name);
    const isNew = (/** @type {string} */ field) => !Object.hasOwn(fields, field) && !oldFields?.includes(field);
    return (type.fields ?? []).filter((field) => isNew(field) && !addedByRunner?.includes(field));
  }

  /**
   * Begins an instance of a class that has gained fields. It is a new instance, so that their initial values aren't
   * shared, and can refer to it.
   * @param {string} name
   * @param {import("./known.js").Type} type
   * @param {object} fields
   * @param {string[]} gained
   */
  #beginGrown(name, type, fields, gained) {
    const instance = type.create?.() ?? {};
    const initial = { ...instance };

    // A class that couldn't be constructed has listed no fields, so its instance's stand in for them.
    const listed = this.#oldFields.get(name) ?? [];
    const lost = (listed.length > 0 ? listed : Object.keys(fields)).find((field) => !Object.hasOwn(initial, field));
    if (lost !== undefined) {
      this.#requireMigration(`the field \`${name}.${gained[0]}\` is new, and \`${lost}\` is gone, as in a rename`);
    }
    const derived = gained.find((field) => lacksArgument(initial[field]));
    if (derived !== undefined) {
      this.#requireMigration(`the field \`${name}.${derived}\` is new, and depends on the constructor's arguments`);
    }

    const complete = () => {
      for (const field of gained) {
        if (!Object.hasOwn(object, field)) defineField(object, field, initial[field]);
      }
    };
    // A constructor may seal its instance.
    const isEmptied = Object.keys(initial).every((field) => Reflect.deleteProperty(instance, field));
    const object = isEmptied && Object.isExtensible(instance) ? instance : Object.create(type.prototype);

    if (!this.#options.willMigrate) return this.#beginFields(object, fields, complete);
    this.#options.completions?.push(complete);
    return this.#beginFields(object, fields);
  }

  /** @param {string} name @param {unknown} stored */
  #beginCustom(name, stored) {
    const id = this.#objects.length;
    const load = (/** @type {unknown} */ data) => {
      this.#objects[id] = this.#load(name, data);
    };
    return this.#push(undefined, [stored], load, () => this.#objects[id]);
  }

  /** @param {string} name @param {unknown} data */
  #load(name, data) {
    const { custom } = this.#typeNamed(name);
    if (!custom) throw unloadable(`\`known.${name}\` was saved with \`save\`, so it needs \`load\``);

    let object;
    try {
      object = custom.load(data, this.#options.room);
    } catch (cause) {
      throw unloadable(`\`known.${name}.load\` threw ${cause}`, { cause });
    }

    if (object instanceof custom.class) return object;
    throw unloadable(`\`known.${name}.load\` must return an instance of its class, and can't be async`);
  }

  /** @param {unknown[]} prototypeAndFields */
  #beginDerived(prototypeAndFields) {
    const object = {};
    return this.#push(object, prototypeAndFields, (item, index) => {
      if (index === 0) Object.setPrototypeOf(object, item ?? Object.prototype);
      else Object.defineProperties(object, Object.getOwnPropertyDescriptors(item));
    });
  }

  /** @param {string} name */
  #typeNamed(name) {
    const type = this.#options.known.typesByName.get(name);
    if (!type) throw unloadable(`\`static known\` lacks the class \`${name}\``);
    return type;
  }

  /** @param {import("./known.js").Path} path */
  #constantAt(path) {
    const constant = this.#options.known.constantAt(path);
    if (constant === undefined) throw unloadable(`\`static known\` lacks the constant \`${path.join(".")}\``);
    return constant;
  }

  /** @param {string} reason */
  #requireMigration(reason) {
    if (!this.#options.willMigrate) throw unloadable(`${reason}: raise \`version\`, and set it in \`migrate\``);
  }
}

/** @param {Record<string, unknown>} object @param {string} key @param {unknown} value */
function defineField(object, key, value) {
  // An assignment is faster, but would run an inherited setter, such as that of `__proto__`.
  if (key in object) Object.defineProperty(object, key, { value, writable: true, enumerable: true, configurable: true });
  else object[key] = value;
}

/** Whether a value looks as if it was computed from a missing argument. @param {unknown} value */
function lacksArgument(value) {
  return Number.isNaN(value) || (typeof value === "string" && value.includes("undefined"));
}
