// `StateCodec`: saves, restores and checks the state of one room on Node. Read next: known.js and pack.js.

import { classesOf } from "./classes.js";
import { Known } from "./known.js";
import { pack, packInSlices } from "./pack.js";
import { finish } from "./slices.js";
import { parse, unpack, unpackInSlices } from "./unpack.js";

/** @template T @typedef {import("./slices.js").Slices<T>} Slices */

/** Per room and level. Paths contain keys, so one mistake can cause any number of messages. */
const MESSAGES_MAX = 20;

/** By room class. @type {WeakMap<Function, Known>} */
const indexes = new WeakMap();
/** The first room in whose state a check found an object. @type {WeakMap<object, symbol>} */
const owners = new WeakMap();

/** @param {Function & { known?: unknown }} Class */
function knownOf(Class) {
  let known = indexes.get(Class);
  if (!known) {
    known = new Known(Class.known);
    indexes.set(Class, known);
  }
  return known;
}

/**
 * Returns the prototypes of the classes that a room saves by their fields, and of their bases.
 * @param {Function} Class
 */
export function knownPrototypes(Class) {
  const types = [...knownOf(Class).typesByName.values()].filter((type) => !type.custom);
  return types.flatMap((type) => classesOf(type.prototype)).map((listed) => listed.prototype);
}

/** @param {string[]} problems */
function rejectProblems(problems) {
  if (problems.length > 0) throw new TypeError(`cannot save: ${problems.join("; ")}`);
}

/** Packs the result of `onAuth`, or throws. @param {unknown} value @param {Function} Class The room's. */
export function packValue(value, Class = Object) {
  const { text, problems } = pack(value, { known: knownOf(Class), name: "result" });
  rejectProblems(problems);
  return text;
}

/** @param {string} text @param {Function} Class The room's. */
export const unpackValue = (text, Class = Object) => unpack(text, { known: knownOf(Class) });

export class StateCodec {
  #room;
  #known;
  #log;
  #initialPrototype;
  #logged = { warn: new Set(), error: new Set() };
  /** Stands for the room in `owners`, without keeping it alive. */
  #owner = Symbol("room");
  /** Why this code couldn't restore the last save. @type {string | undefined} */
  flaw;

  /**
   * Throws if the class's `known` has a wrong entry.
   * @param {object} room
   * @param {(level: "warn" | "error", text: string) => void} log
   */
  constructor(room, log) {
    this.#room = room;
    this.#known = knownOf(room.constructor);
    this.#log = log;
    this.#initialPrototype = Object.getPrototypeOf(Reflect.get(room, "state") ?? {});
  }

  knownNames() {
    return Object.keys(Reflect.get(this.#room.constructor, "known") ?? {});
  }

  /** @param {unknown} value */
  isConstant(value) {
    return this.#known.paths.has(value);
  }

  /**
   * Saves all that it can, and logs the rest, so that fixed code can still load the room.
   * @param {object} state
   * @param {number} [lenMax] A longer text is cut off, and has a flaw.
   */
  save(state, lenMax = Infinity) {
    return finish(this.saveInSlices(state, lenMax)).join("");
  }

  /**
   * Same as `save`, but returns the text in chunks.
   * @param {object} state
   * @param {number} lenMax
   * @param {import("./witness.js").Witness} [witness]
   * @returns {Slices<string[]>}
   */
  *saveInSlices(state, lenMax, witness) {
    const options = { known: this.#known, room: this.#room, lenMax, witness };
    const { chunks, len, problems } = yield* packInSlices(state, options);
    this.flaw = len > lenMax ? "its state is too large to save" : problems[0];
    for (const problem of problems) {
      this.#logOnce("error", `this room can't be saved in full until its code is fixed: ${problem}`);
    }
    return chunks;
  }

  /**
   * Throws if the state would come back changed.
   * @param {string} text
   * @param {(state: any) => any} [migrate] Only for a state of an older version.
   * @param {string[]} [initialFields] The top-level fields that the caller adds if they are missing.
   */
  restore(text, migrate, initialFields) {
    return finish(this.restoreInSlices(parse(text), migrate, initialFields));
  }

  /**
   * Same as `restore`, for a parsed text.
   * @param {unknown} json
   * @param {(state: any) => any} [migrate]
   * @param {string[]} [initialFields]
   * @returns {Slices<any>}
   */
  *restoreInSlices(json, migrate, initialFields) {
    /** @type {(() => void)[]} */
    const completions = [];
    const options = { known: this.#known, room: this.#room, willMigrate: Boolean(migrate), initialFields, completions };
    const stored = yield* unpackInSlices(json, options);
    if (!migrate) return stored;

    // `migrate` finds the new fields missing, and those that it doesn't set take their initial values.
    const state = migrate(stored);
    for (const complete of completions) complete();
    return state;
  }

  /** Throws unless all of the state can be saved. @param {object} state */
  check(state) {
    finish(this.checkInSlices(state));
  }

  /** @param {object} state @returns {Slices<void>} */
  *checkInSlices(state) {
    // The check at startup claims a module's objects, so even the first real room is warned of them.
    const visit = (/** @type {object} */ object) => this.#claim(object);
    const { problems } = yield* packInSlices(state, { known: this.#known, room: this.#room, isThorough: true, visit });
    rejectProblems(problems);
  }

  /** Warns of data that a move would reset or separate. @param {object} state */
  warn(state) {
    /** @type {string | undefined} */
    let sharedPath;
    /** @type {import("./pack.js").Options["visit"]} */
    const visit = (object, path) => {
      this.#warnOfUnknownFields(object, state);
      this.#claim(object);
      if (owners.get(object) !== this.#owner && !this.#known.shared.has(object)) sharedPath ??= path();
    };
    pack(state, { known: this.#known, room: this.#room, visit });

    if (sharedPath) {
      this.#logOnce("warn", `\`${sharedPath}\` is shared with other rooms: copy it, or list it in \`static known\``);
    }
  }

  warnOfCallback() {
    this.#logOnce("warn", "a callback changed `state`, and a move would have dropped it: await it, or use `setTimer`");
  }

  /** @param {object} object @param {object} state */
  #warnOfUnknownFields(object, state) {
    const type = this.#known.typeOf(Object.getPrototypeOf(object));
    if (!type || type.fields) return;
    // A new top-level field comes from the initial state.
    if (object === state && type.prototype === this.#initialPrototype) return;

    const advice = "use a class whose constructor's parameters have default values";
    this.#logOnce("warn", `a field that you add to \`${type.name}\` would be missing in running rooms: ${advice}`);
  }

  /** @param {object} object */
  #claim(object) {
    if (!owners.has(object)) owners.set(object, this.#owner);
  }

  /** @param {"warn" | "error"} level @param {string} text */
  #logOnce(level, text) {
    const logged = this.#logged[level];
    if (logged.has(text) || logged.size === MESSAGES_MAX) return;

    logged.add(text);
    this.#log(level, text);
  }
}
