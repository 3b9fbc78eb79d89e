// Writes a state in the format of crates/dunlin-scripts/docs/stored-state.md. Read next: unpack.js.
//
// Invariants: a state that js/state.js can save has the same text here, unless it holds a listed constant. Nothing
// recurses, so any depth works. Only a lack of memory throws: what can't be kept is reported, and marked for the
// reader.

import { types } from "node:util";
import { allowTimeFor } from "../pulse.js";
import { classOf, hiddenKeys, hidesData, isOrdinary, kindOf } from "./classes.js";
import { PLAIN_LEVELS_MAX, PlainSearch } from "./plain.js";
import { finish } from "./slices.js";
import { checkSpace, checkSpaceForCopy, OutOfSpace } from "./space.js";

/** js/state.js can't save a deeper state, so it must not load one. */
const PLAIN_DEPTH_MAX = 200;
/** Stops a `save` that returns a clone of its object. */
const NESTED_SAVES_MAX = 50_000;
/** A long text is built in chunks of about this length. */
const CHUNK_LEN = 64 << 10;
/** In characters. That is about 15 ms of small instances. */
const SLICE_WORK = 8 * CHUNK_LEN;
/** Plain JSON is written this many times as fast. */
const PLAIN_SPEEDUP = 4;
/** Beyond this, the keys are probably IDs, which don't repeat. */
const LABELS_MAX = 4096;
/** A `Map` grows by copying all its entries, which takes over 100 ms for a million. */
const IDS_PER_MAP = 1 << 19;
/** These keep messages and marks short, whatever the state holds. */
const PROBLEMS_MAX = 20;
const PATH_END_LEN = 6;
const KEY_LEN_MAX = 40;
/** Quotes, backslashes, control characters and surrogates. */
const NEEDS_ESCAPE = /[^ !#-[\]-\ud7ff\ue000-\uffff]/;

/** Stands in for the value of a field that can't be copied. */
const HIDDEN = Symbol("hidden");
const HIDDEN_PROBLEM = "is a getter or a hidden field: use an ordinary field, or a getter of a class";

/**
 * @typedef {object} Options
 * @property {import("./known.js").Known} known
 * @property {object} [room]
 * @property {string} [name] What paths call the root.
 * @property {number} [lenMax] The text ends soon after this length.
 * @property {boolean} [isThorough] Searches every object for hidden data, which is too slow for each save.
 * @property {import("./witness.js").Witness} [witness] Learns of all that is read, and of each pause.
 * @property {(object: object, path: () => string) => void} [visit] Sees each object outside a `save`'s result.
 */

/**
 * @typedef {object} Frame An object or a long string whose content is being written.
 * @property {"fields" | "list" | "map" | "custom" | "derived" | "string"} kind
 * @property {any} content An object with `keys`, an array or a string.
 * @property {string[] | undefined} keys
 * @property {number} length
 * @property {number} next
 * @property {string} end The text that closes it.
 */

/** @param {unknown} state @param {Options} options @returns {{ text: string, problems: string[] }} */
export function pack(state, options) {
  const { chunks, problems } = finish(packInSlices(state, options));
  return { text: chunks.join(""), problems };
}

/** Returns the text in chunks, which never split a character. @param {unknown} state @param {Options} options */
export const packInSlices = (state, options) => new Writer(options).run(state);

/** Faster than `JSON.stringify` for short strings. @param {string} text */
const quote = (text) => (NEEDS_ESCAPE.test(text) ? JSON.stringify(text) : `"${text}"`);

/**
 * Returns a chunk as one block of memory. V8 keeps a concatenation as a tree, at 32 bytes per part, until a method
 * reads it. The brackets keep that method from changing it.
 * @param {string} chunk
 */
const flatten = (chunk) => `[${chunk}]`.trim().slice(1, -1);

/** Numbers objects in the order of their first appearance. */
class Ids {
  size = 0;
  /** @type {Map<object, number>[]} */
  #maps = [];

  /** @param {object} object */
  get(object) {
    for (const map of this.#maps) {
      const id = map.get(object);
      if (id !== undefined) return id;
    }
    return undefined;
  }

  /** @param {object} object */
  add(object) {
    if (this.size % IDS_PER_MAP === 0) this.#maps.push(new Map());
    this.#maps[this.#maps.length - 1].set(object, this.size++);
  }

  /** Takes back the latest number. @param {object} object The one that has it. */
  removeLast(object) {
    this.#maps[this.#maps.length - 1].delete(object);
    if (--this.size % IDS_PER_MAP === 0) this.#maps.pop();
  }
}

class Writer {
  #options;
  #lenMax;
  /** The length of the chunks so far. */
  #len = 0;
  /** @type {string[]} */
  #problems = [];
  /** @type {Frame[]} */
  #stack = [];
  #ids = new Ids();
  /** The text before a field's value. @type {Map<string, string>} */
  #labels = new Map();
  /** The text that opens an instance, by prototype. @type {Map<object, string>} */
  #heads = new Map();
  /** The prototypes of which one instance had no hidden fields. @type {Set<object>} */
  #inspected = new Set();
  /** The initial fields of the classes in the state, by name. @type {Map<string, string[]>} */
  #fields = new Map();
  /** The IDs of the objects whose `save` result is being written, innermost last. @type {number[]} */
  #saving = [];
  #isDeep = false;
  /** How much of the text `JSON.stringify` has written. */
  #plainLen = 0;
  /** The objects of the plain values that are about to be written. @type {object[]} */
  #plainObjects = [];
  #search = new PlainSearch((object) => this.#addPlain(object));

  /** @param {Options} options */
  constructor(options) {
    this.#options = options;
    this.#lenMax = options.lenMax ?? Infinity;
  }

  /**
   * @param {unknown} state
   * @returns {import("./slices.js").Slices<{ chunks: string[], len: number, problems: string[] }>}
   */
  *run(state) {
    const chunks = [this.#completeChunk(this.#begin(state))];
    let pauseAt = SLICE_WORK;
    while (this.#stack.length > 0 && this.#len <= this.#lenMax) {
      const work = this.#len - this.#plainLen + this.#plainLen / PLAIN_SPEEDUP;
      if (work >= pauseAt) {
        pauseAt = work + SLICE_WORK;
        checkSpace(this.#len);
        this.#options.witness?.handlePause();
        yield;
      }
      chunks.push(this.#completeChunk(""));
    }

    if (this.#isDeep || this.#fields.size > 0) {
      chunks[0] = `{"$":"Root","v":${chunks[0]}`;
      chunks[chunks.length - 1] += `,"fields":${JSON.stringify(Object.fromEntries(this.#fields))}}`;
    }
    return { chunks, len: this.#len, problems: this.#problems };
  }

  /** @param {string} start */
  #completeChunk(start) {
    const stack = this.#stack;
    const lenMax = Math.min(CHUNK_LEN, this.#lenMax - this.#len);
    let chunk = start;
    while (stack.length > 0 && chunk.length <= lenMax) {
      const frame = stack[stack.length - 1];
      chunk += frame.kind === "string" ? this.#continueString(frame) : this.#continue(frame);
    }

    this.#len += chunk.length;
    if (chunk.length <= CHUNK_LEN) return chunk;
    allowTimeFor(chunk.length);
    return flatten(chunk);
  }

  /** Returns a frame's next text: up to its end, a nested object's content, or a full chunk. @param {Frame} frame */
  #continue(frame) {
    const { content, keys, length } = frame;
    const depth = this.#stack.length;
    // A check has to see each object.
    const takesPlain = !this.#options.visit && !this.#options.isThorough && depth + PLAIN_LEVELS_MAX < PLAIN_DEPTH_MAX;
    const hasItems = frame.kind === "list" || frame.kind === "map";
    let text = "";

    while (frame.next < length) {
      const index = frame.next++;
      if (index > 0) text += ",";
      if (keys) text += this.#label(keys[index]);

      try {
        const value = keys ? content[keys[index]] : content[index];
        const mayBePlain = takesPlain && (hasItems || (keys !== undefined && typeof value === "object"));
        text += (mayBePlain && this.#writePlain(value, hasItems ? frame : undefined)) || this.#begin(value);
      } catch (error) {
        if (error instanceof OutOfSpace) throw error;
        text += this.#lose(`threw while it was saved: ${error}`);
      }
      if (this.#stack.length > depth || text.length > Math.min(this.#lenMax, CHUNK_LEN)) return text;
    }

    this.#stack.pop();
    if (frame.kind === "custom") this.#saving.pop();
    return text + frame.end;
  }

  /**
   * Returns a value's whole text if it is plain JSON, or else nothing.
   * @param {unknown} value
   * @param {Frame} [list] Its next items are written too, as far as they are plain.
   */
  #writePlain(value, list) {
    const objects = this.#plainObjects;
    const values = [];
    let size = 0;
    let objectCount = 0;
    let text = "";

    try {
      let item = value;
      while (size <= CHUNK_LEN) {
        const itemSize = this.#search.measure(item);
        if (itemSize < 0) break;

        size += itemSize;
        values.push(item);
        objectCount = objects.length;
        if (!list || list.next + values.length > list.length) break;
        item = list.content[list.next + values.length - 1];
      }
      if (values.length > 0) text = list ? JSON.stringify(values).slice(1, -1) : JSON.stringify(value);
    } catch {
      // A getter has thrown. The slow way finds its path.
      objectCount = 0;
    }

    while (objects.length > objectCount) this.#ids.removeLast(/** @type {object} */ (objects.pop()));
    for (const object of objects) this.#options.witness?.add(object);
    objects.length = 0;

    if (list && text) list.next += values.length - 1;
    this.#plainLen += text.length;
    return text;
  }

  /** @param {object} object */
  #addPlain(object) {
    if (this.#options.known.paths.has(object) || this.#ids.get(object) !== undefined) return false;

    this.#ids.add(object);
    this.#plainObjects.push(object);
    return true;
  }

  /** @param {Frame} frame */
  #continueString(frame) {
    const { content, length, next } = frame;
    const end = next + CHUNK_LEN;
    // Each half of a split surrogate pair would be escaped.
    frame.next = content.codePointAt(end - 1) > 0xffff ? end + 1 : end;
    const text = quote(content.slice(next, frame.next)).slice(1, -1);
    if (frame.next < length) return text;

    this.#stack.pop();
    return text + frame.end;
  }

  /** @param {string} key */
  #label(key) {
    let label = this.#labels.get(key);
    if (label === undefined) {
      label = `${quote(key)}:`;
      if (this.#labels.size < LABELS_MAX) this.#labels.set(key, label);
    }
    return label;
  }

  /** Returns a value's whole text, or pushes a frame and returns the text that opens it. @param {unknown} value */
  #begin(value) {
    if (typeof value === "number") {
      if (Object.is(value, -0)) return '{"$":"Number","v":"-0"}';
      return Number.isFinite(value) ? `${value}` : `{"$":"Number","v":"${value}"}`;
    }
    if (typeof value === "string") return value.length > CHUNK_LEN ? this.#beginLongString(value) : quote(value);
    if (typeof value === "boolean" || value === null) return `${value}`;
    if (value === undefined) return '{"$":"Undefined"}';
    if (typeof value === "bigint") return `{"$":"BigInt","v":"${value}"}`;

    const path = this.#options.known.paths.get(value);
    if (path) return `{"$":"Known","v":${JSON.stringify(path)}}`;
    if (value === this.#options.room) return '{"$":"Room"}';
    if (value === HIDDEN) return this.#lose(HIDDEN_PROBLEM);
    if (typeof value === "symbol") return this.#lose("is a symbol: list it in `static known`");
    if (typeof value === "function") return this.#lose("is a function: use a method, or list it in `static known`");

    const id = this.#ids.get(value);
    if (id === undefined) return this.#beginObject(value);
    // The reader has no such object until `load` has returned.
    if (this.#saving.includes(id)) return this.#lose("is inside the result of its own `save`");
    return `{"$":"Ref","v":${id}}`;
  }

  /** @param {string} content */
  #beginLongString(content) {
    this.#stack.push({ kind: "string", content, keys: undefined, length: content.length, next: 0, end: '"' });
    return '"';
  }

  /** @param {any} object */
  #beginObject(object) {
    const prototype = Object.getPrototypeOf(object);
    if (this.#options.isThorough) this.#inspect(object, prototype);

    switch (prototype) {
      case Object.prototype:
        if (Object.hasOwn(object, "$")) {
          this.#push(object, "fields", object, "}}");
          return '{"$":"Object","v":{';
        }
        this.#push(object, "fields", object, "}");
        return "{";
      case Array.prototype:
        this.#push(object, "list", object, "]");
        return "[";
      case Map.prototype:
        checkSpaceForCopy(2 * object.size);
        this.#push(object, "map", keysAndValues(object), "]}");
        return '{"$":"Map","v":[';
      case Set.prototype:
        checkSpaceForCopy(object.size);
        this.#push(object, "list", [...object], "]}");
        return '{"$":"Set","v":[';
      case null:
        this.#push(object, "fields", object, "}}");
        return '{"$":"Bare","v":{';
      default:
        return this.#beginInstance(object, prototype);
    }
  }

  /** @param {object} object @param {object} prototype */
  #beginInstance(object, prototype) {
    const type = this.#options.known.typeOf(prototype);
    if (type?.custom) return this.#beginCustom(object, type.name, type.custom);

    // A class's instances are usually alike, so a save inspects only the first.
    const hidden = this.#inspected.has(prototype) ? [] : hiddenKeys(object);
    if (hidden.length === 0 && !this.#options.isThorough) this.#inspected.add(prototype);

    // This comes from `Object.create`, or from `scores[name] = ...` with a client's name `__proto__`.
    if (!type && !classOf(prototype) && isOrdinary(object)) {
      this.#push(object, "derived", [prototype, withMarks(object, hidden)], "]}");
      return '{"$":"Derived","v":[';
    }

    // The fields of a socket or a timer lead to half of the process, secrets included.
    if (!type && (hidden.length > 0 || hidesData(prototype) || !isOrdinary(object))) {
      const advice = "keep an ID, or list it in `static known` as { class, save, load }";
      return this.#lose(`is ${kindOf(object)}, which hides data: ${advice}`);
    }

    const head = this.#heads.get(prototype) ?? this.#addClass(prototype, type);
    this.#push(object, "fields", hidden.length > 0 ? withMarks(object, hidden) : object, "}}");
    return head;
  }

  /** @param {object} object @param {string} name @param {import("./built-ins.js").Custom} custom */
  #beginCustom(object, name, custom) {
    if (this.#saving.length === NESTED_SAVES_MAX) return this.#lose(`never ends: return data from \`known.${name}.save\``);

    const data = custom.save(object);
    if (data instanceof Promise) return this.#lose(`needs a \`known.${name}.save\` that isn't async`);

    this.#options.witness?.addSave({ custom, object, data });
    const id = this.#ids.size;
    this.#push(object, "custom", [data], "}");
    this.#saving.push(id);
    return `{"$":"Custom","c":${quote(name)},"v":`;
  }

  /** Returns the text that opens its instances. @param {object} prototype @param {import("./known.js").Type} [type] */
  #addClass(prototype, type) {
    const name = type?.name ?? this.#nameUnlisted(classOf(prototype)?.name || "Unnamed");
    const head = `{"$":"Instance","c":${quote(name)},"v":{`;
    this.#fields.set(name, type?.allFields ?? []);
    this.#heads.set(prototype, head);
    return head;
  }

  /** Returns a free name, so that the class isn't loaded as another with its name. @param {string} className */
  #nameUnlisted(className) {
    let name = className;
    for (let count = 2; this.#fields.has(name) || this.#options.known.typesByName.has(name); count++) {
      name = `${className}${count}`;
    }

    this.#report(`is an instance of ${className}: list that class in \`static known\` as \`${name}\``);
    return name;
  }

  /**
   * Numbers an object. Nothing may throw afterward, or the reader would count differently.
   * @param {object} object
   * @param {Frame["kind"]} kind
   * @param {any} content
   * @param {string} end
   */
  #push(object, kind, content, end) {
    const keys = kind === "fields" ? Object.keys(content) : undefined;
    const { length } = keys ?? content;
    if (this.#saving.length === 0) this.#options.visit?.(object, () => this.#path());
    if (this.#stack.length > PLAIN_DEPTH_MAX) this.#isDeep = true;

    if (kind !== "custom") this.#options.witness?.add(object);
    this.#ids.add(object);
    this.#stack.push({ kind, content, keys, length, next: 0, end });
  }

  /** Reports what a plain object or a collection would silently lose. @param {object} object @param {unknown} prototype */
  #inspect(object, prototype) {
    if (prototype === Object.prototype || prototype === null) {
      for (const key of hiddenKeys(object)) this.#report(HIDDEN_PROBLEM, key);
    } else if (prototype === Array.prototype || prototype === Map.prototype || prototype === Set.prototype) {
      const isIndex = (/** @type {string} */ key) => Array.isArray(object) && /^(0|[1-9]\d*)$/.test(key);
      const key = Object.keys(object).at(-1);
      if (key !== undefined && !isIndex(key)) this.#report("is a field of a collection, which keeps only its items", key);
    } else {
      return;
    }

    if (types.isProxy(object)) this.#report("is a proxy: keep its target");
  }

  /** Reports the current value, and returns its mark. @param {string} problem */
  #lose(problem) {
    this.#report(problem);
    return `{"$":"Lost","v":${quote(this.#path())}}`;
  }

  /** @param {string} problem @param {PropertyKey} [key] The field of the current value that has it. */
  #report(problem, key) {
    if (this.#problems.length === PROBLEMS_MAX) return;

    const path = key === undefined ? this.#path() : `${this.#path()}.${showKey(key)}`;
    this.#problems.push(`\`${path}\` ${problem}`);
  }

  /** Returns the current value's path, without the middle of a long one. */
  #path() {
    const stack = this.#stack;
    const root = this.#options.name ?? "state";
    if (stack.length <= 2 * PATH_END_LEN) return [root, ...stack.flatMap(stepOf)].join(".");

    const first = stack.slice(0, PATH_END_LEN).flatMap(stepOf);
    const last = stack.slice(-PATH_END_LEN).flatMap(stepOf);
    return [root, ...first, "…", ...last].join(".");
  }
}

/** @param {Map<unknown, unknown>} map */
function keysAndValues(map) {
  const items = [];
  for (const [key, value] of map) items.push(key, value);
  return items;
}

/** Copies an object's fields, with a stand-in for the hidden ones. @param {any} object @param {PropertyKey[]} hidden */
function withMarks(object, hidden) {
  const entries = Reflect.ownKeys(object).map((key) => [String(key), hidden.includes(key) ? HIDDEN : object[key]]);
  return Object.fromEntries(entries);
}

/** Returns what a frame adds to the current value's path. @param {Frame} frame @returns {string[]} */
function stepOf({ kind, content, keys, next }) {
  const index = next - 1;
  if (kind === "custom") return ["save()"];
  if (kind === "derived") return index === 0 ? ["__proto__"] : [];
  if (kind === "map") return [showKey(content[index - (index % 2)])];
  return [showKey(keys ? keys[index] : index)];
}

/** @param {unknown} key */
const showKey = (key) => (Object(key) === key ? "?" : String(key).slice(0, KEY_LEN_MAX));
