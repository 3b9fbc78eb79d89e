// `Runner`: the calls from an engine to one room, or to `onAuth`. Both engines use this file. Read next:
// quickjs/main.js or node/room.js.

import { Room } from "./api.js";
import { explain, placeOf } from "./errors.js";
import { addFieldLists, addNewFields, listsInJson, listsInText, rejectNestedRename } from "./fields.js";
import { adviceForField, TABLES } from "./foreign.js";
import { announce } from "./hooks.js";
import { Joins } from "./joins.js";
import { nestedFieldsOf } from "./nested.js";
import { ANONYMOUS, ApiError, constructRoom, Link, links } from "./embedder.js";
import { checkedRating } from "./queues.js";
import { optionsOf, versionText } from "./synced.js";

/** The variants of `Handler` in src/handler.rs. */
export const Handler = Object.freeze({
  AUTH: 0,
  CREATE: 1,
  JOIN: 2,
  LEAVE: 3,
  MESSAGE: 4,
  TIMER: 5,
  TICK: 6,
  DISPOSE: 7,
  FAILED_JOIN: 8,
  DROPPED: 9,
  RECONNECTED: 10,
  MATCH_START: 11,
});

const HANDLER_NAMES = [
  "onAuth",
  "onCreate",
  "onJoin",
  "onLeave",
  "messages",
  "timers",
  "onTick",
  "onDispose",
  "onLeave",
  "onDrop",
  "onReconnect",
  "onMatchStart",
];

/** Returns a module's room classes, by service. @param {Record<string, any>} exports @returns {Map<string, any>} */
export function classesOf(exports) {
  const rooms = Object.entries(exports).filter(([, value]) => value?.prototype instanceof Room);
  return new Map(rooms.map(([name, value]) => [name === "default" ? value.name : name, value]));
}

/** Returns the services that have this class. @param {Map<string, any>} classes @param {Function} Class */
export const servicesOf = (classes, Class) => [...classes.keys()].filter((service) => classes.get(service) === Class);

export class Runner {
  /** @type {any} */
  room;
  /** What `embedder.codec` has opened for the room. @type {any} */
  codec;
  /** The functions of `messages`, then those of `serverMessages`. @type {Function[]} */
  messages = [];
  /** How many of them clients can call. */
  #publicCount = 0;
  sharedCount = 0;
  /** The functions of `sync`, then those of `syncPrivate`. @type {Function[]} */
  #parts = [];
  /** What `synced` has set for each of them. @type {import("./synced.js").PartOptions[]} */
  #partOptions = [];
  /** The indexes of the parts whose version has missed an edit. @type {Set<number> | undefined} */
  #warnedParts;
  /** The object that has the state as a plain field. @type {{ state: any }} */
  #holder = { state: undefined };
  /** The keys of the state that the class declares. @type {string[]} */
  #initialFields = [];
  /** @type {import("./nested.js").Nested | undefined} */
  #nestedFields;
  /** The script's function or class that ran last. It locates errors that have no stack. @type {any} */
  #current;
  /** @type {string | undefined} */
  #service;
  #hasWarnedOfSessions = false;
  #joins = new Joins();
  #embedder;

  /** @param {import("./embedder.js").Embedder} embedder @param {Map<string, any>} classes */
  constructor(embedder, classes) {
    this.#embedder = embedder;
    this.classes = classes;
    this.link = new Link(embedder);
  }

  /** Unlike `room.state`, this doesn't tell the embedder. */
  get state() {
    return this.#holder.state;
  }

  /** Whether the room is never saved or moved, so that it may hold anything. */
  get isEphemeral() {
    return this.room?.constructor.options?.ephemeral === true;
  }

  get service() {
    return this.#service;
  }

  get partCount() {
    return this.#parts.length;
  }

  get hasPartVersions() {
    return this.#partOptions.some((options) => options.version);
  }

  /** @param {string} service */
  construct(service) {
    this.#service = service;
    this.#current = this.classes.get(service);
    const room = constructRoom(this.#current, this.link);
    this.room = room;
    const dataFields = checkFields(room);
    if (!this.isEphemeral) {
      rejectLostFields(dataFields);
      freezeFunctions(room);
    }

    this.codec = this.#embedder.codec.open(room, (level, text) => {
      // Node packs even an ephemeral room, to notice what its callbacks change.
      if (!this.isEphemeral) this.#embedder.log(level, text);
    });
    this.#initialFields = Object.keys(room.state ?? {});
    this.#nestedFields = this.isEphemeral ? undefined : nestedFieldsOf(room);
    this.#holder = this.#embedder.touch ? watchState(room, this.link) : room;
    links.set(Object.seal(room), this.link);

    this.#parts = [room.sync, room.syncPrivate].flatMap(functionsOf);
    this.#partOptions = this.#parts.map(optionsOf);
    this.sharedCount = Object.keys(room.sync).length;
    this.messages = [room.messages, room.serverMessages].flatMap(functionsOf);
    this.#publicCount = Object.keys(room.messages).length;
  }

  /** @param {string} text @param {number} version */
  restore(text, version) {
    const migrate = this.#migrationFrom(version);
    const state = this.codec.restore(text, migrate, this.#initialFields);
    this.#adopt(state, () => listsInText(text), Boolean(migrate));
  }

  /**
   * Same as `restore`, for a parsed text on Node. It also checks that a migrated state can be saved.
   * @param {object} json
   * @param {number} version
   * @returns {Generator<void, void, void>}
   */
  *restoreInSlices(json, version) {
    const migrate = this.#migrationFrom(version);
    const state = yield* this.codec.restoreInSlices(json, migrate, this.#initialFields);
    this.#adopt(state, () => listsInJson(json), Boolean(migrate));

    if (migrate && !this.isEphemeral) yield* this.codec.checkInSlices(this.#checkedState());
  }

  /**
   * Replaces the initial state with a restored one, unless a field seems to be renamed.
   * @param {Record<string, unknown>} state
   * @param {() => import("./fields.js").FieldLists} readLists
   * @param {boolean} isMigrated
   */
  #adopt(state, readLists, isMigrated) {
    if (this.#nestedFields && !isMigrated) rejectNestedRename(state, this.state, this.#nestedFields, readLists);
    addNewFields(state, this.state, readLists, isMigrated);
    this.#holder.state = state;
  }

  /** Returns nothing if the version is current. @param {number} version */
  #migrationFrom(version) {
    const isOlder = version < this.room.constructor.options?.version;
    return isOlder ? (/** @type {unknown} */ older) => this.#migrate(older, version) : undefined;
  }

  /**
   * Continues with a new object and a copy of the state, as after a move. Code that still has the old object, its state
   * or its clients can no longer affect the room. Throws if the state can't be saved.
   * @param {string} cause The error that such code receives.
   */
  rebuild(cause) {
    if (this.isEphemeral) throw new Error("a handler timed out, and an ephemeral room can't continue with a new object");

    const text = this.save();
    if (this.codec.flaw) throw new TypeError(this.codec.flaw);

    const version = this.room.constructor.options?.version ?? 1;
    this.dispose();
    this.link.cut(cause);

    this.link = new Link(this.#embedder);
    this.construct(/** @type {string} */ (this.#service));
    this.restore(text, version);
  }

  /** @param {unknown} older @param {number} version */
  #migrate(older, version) {
    const Class = this.room.constructor;
    this.#current = Class.migrate;
    const state = Class.migrate(older, version);
    if (!isState(state)) throw new TypeError("`migrate` must return the new state, and can't be async");
    return state;
  }

  /** @returns {string} */
  save() {
    const chunks = [this.codec.save(this.#checkedState())];
    addFieldLists(chunks, this.state, this.#initialFields, this.#nestedFields);
    return chunks[0];
  }

  /**
   * Same as `save`, on Node. It returns the text in chunks.
   * @param {number} lenMax Packing stops with a flaw at about this length.
   * @param {object} [witness] The `Witness` of node/state/witness.js.
   * @returns {Generator<void, string[], void>}
   */
  *saveInSlices(lenMax, witness) {
    const chunks = yield* this.codec.saveInSlices(this.#checkedState(), lenMax, witness);
    addFieldLists(chunks, this.state, this.#initialFields, this.#nestedFields);
    return chunks;
  }

  /** Finds more mistakes than `save`, but is too slow for every save. */
  checkSavable() {
    if (!this.isEphemeral) this.codec.check(this.#checkedState());
  }

  #checkedState() {
    this.#current = this.room.constructor;
    if (!isState(this.state)) throw new TypeError("`state` must be an object with fields: start with `{}` if `onCreate` sets it");
    return this.state;
  }

  /** Lets the room free what the garbage collector can't, such as WebAssembly memory or an interval. */
  dispose() {
    this.#invoke(this.room?.[Symbol.dispose]);
  }

  /** @param {number} index @param {number} [slot] */
  part(index, slot) {
    this.#current = this.#parts[index];
    return this.#current.call(this.room, slot && this.link.clientAt(slot));
  }

  /** @param {number} index */
  optionsOf(index) {
    return this.#partOptions[index];
  }

  /** Returns a part's version as a text, if it has one. @param {number} index @param {number} [slot] */
  versionOf(index, slot) {
    const { version } = this.#partOptions[index];
    if (!version) return undefined;

    this.#current = version;
    // A session gets another slot when its user changes, and must not keep the previous user's part.
    return `${slot ?? 0} ${versionText(version.call(this.room, slot && this.link.clientAt(slot)))}`;
  }

  /** Reports that an audit has found an edit which a part's version didn't count. @param {number} index */
  warnOfMissedEdit(index) {
    this.#warnedParts ??= new Set();
    if (this.#warnedParts.has(index)) return;
    this.#warnedParts.add(index);

    const name = [this.room.sync, this.room.syncPrivate].flatMap((table) => Object.keys(table).sort())[index];
    this.#embedder.log("warn", `an edit of the part \`${name}\` reached the members late: change its \`version\` on every edit`);
  }

  /**
   * Runs a handler, and returns its result, which may be a promise.
   * @param {number} kind
   * @param {any} data
   * @param {number} slot
   * @param {any} [detail] The variant's other field.
   * @returns {unknown}
   */
  run(kind, data, slot, detail) {
    const { room, link } = this;
    switch (kind) {
      case Handler.MESSAGE:
        this.#current = this.messages[detail];
        if (detail >= this.#publicCount) return this.#current.call(room, data);
        return this.#current.call(room, link.clientAt(slot), data);
      case Handler.TICK:
        return this.#tick(data, 1);
      case Handler.AUTH:
        return this.#authorize(data, slot, detail);
      case Handler.CREATE:
        return this.#invoke(room.onCreate, data, link.clientAt(slot ?? ANONYMOUS));
      case Handler.JOIN:
        return this.#join(link.clientAt(slot), data, detail);
      case Handler.LEAVE:
        return this.#leave(link.clientAt(slot), detail);
      case Handler.FAILED_JOIN: {
        const client = link.clientAt(slot);
        return this.#joins.needsLeave(client, this.state, detail) ? this.#leave(client, detail) : undefined;
      }
      case Handler.DROPPED:
        return this.#invoke(room.onDrop, link.clientAt(slot));
      case Handler.RECONNECTED:
        return this.#invoke(room.onReconnect, link.clientAt(slot));
      case Handler.MATCH_START:
        return this.#invoke(room.onMatchStart, data);
      case Handler.TIMER:
        return this.#invoke(room.timers[detail], data);
      case Handler.DISPOSE:
        return this.#invoke(room.onDispose);
      default:
        throw new RangeError(`there is no handler of the kind ${kind}`);
    }
  }

  /** Returns a handler's name in the room's class. @param {number} kind @param {any} detail Same as in `run`. */
  nameOf(kind, detail) {
    if (kind === Handler.MESSAGE) {
      const namesIn = (/** @type {string} */ table) => Object.keys(this.room[table]).sort().map((name) => `${table}.${name}`);
      return ["messages", "serverMessages"].flatMap(namesIn)[detail];
    }
    return kind === Handler.TIMER ? `timers.${detail}` : HANDLER_NAMES[kind];
  }

  /** @param {Function | undefined} handler @param {unknown[]} values */
  #invoke(handler, ...values) {
    if (!handler) return undefined;
    this.#current = handler;
    return handler.apply(this.room, values);
  }

  /** @param {import("./embedder.js").Client} client @param {unknown} options @param {string} packedAuth */
  #join(client, options, packedAuth) {
    const { room } = this;
    const auth = packedAuth ? this.#embedder.codec.unpack(packedAuth, room.constructor).auth : undefined;
    const onJoin = () => this.#invoke(room.onJoin, client, options, auth);
    return room.onJoin && room.onLeave ? this.#joins.run(client, this.state, onJoin) : onJoin();
  }

  /** @param {import("./embedder.js").Client} client @param {string} why */
  #leave(client, why) {
    this.#joins.handleLeave(client, why);
    return this.#invoke(this.room.onLeave, client, why);
  }

  /**
   * Runs `onAuth`, and for a queue also `ratingOf`. Returns a `Verdict` of src/auth.rs.
   * @param {unknown} options
   * @param {number} slot
   * @param {string} route
   */
  async #authorize(options, slot, route) {
    const [service, method, mode] = route.split(".");
    const Class = this.classes.get(service);
    this.#service = service;
    this.#current = Class.onAuth;
    const client = this.link.clientAt(slot);
    const auth = Class.onAuth ? await Class.onAuth(client, options, method) : true;
    if (auth === false) throw new ApiError(403, "not allowed to join");

    const falsy = emptyResultText(auth);
    if (mode === undefined || falsy || !Class.ratingOf) return { auth: this.#embedder.codec.pack({ auth }, Class), falsy };

    this.#current = Class.ratingOf;
    return { auth: "", falsy, rating: checkedRating(await Class.ratingOf(client, mode)) };
  }

  /**
   * Runs a tick, starting with the input at `from`. A failed input affects neither the others nor `onTick`.
   * @param {any[]} batch The period, followed by a slot and a value for each input.
   * @param {number} from
   * @returns {unknown}
   */
  #tick(batch, from) {
    const { room, link } = this;
    const ms = batch[0];
    this.#current = room.onInput;
    for (let at = from; at < batch.length; at += 2) {
      try {
        const result = room.onInput(link.clientAt(batch[at]), batch[at + 1], ms);
        if (result && result instanceof Promise) return this.#resumeTick(result, batch, at + 2);
      } catch (error) {
        this.#skipInput(error, batch[at]);
      }
    }

    this.#current = room.onTick ?? this.#current;
    return room.onTick?.(ms);
  }

  /** @param {Promise<unknown>} input @param {any[]} batch @param {number} from */
  #resumeTick(input, batch, from) {
    const { room } = this;
    return input
      .catch((error) => this.room === room && this.#skipInput(error, batch[from - 2]))
      .then(() => this.room === room && this.#tick(batch, from));
  }

  /** @param {unknown} error @param {number} slot */
  #skipInput(error, slot) {
    this.announce(error, "onInput", slot);
    if (!(error instanceof ApiError)) this.report(error, "`onInput` failed");
  }

  /** Passes an exception to the project's `onError` hooks. @param {unknown} error @param {string} handler @param {number} [slot] */
  announce(error, handler, slot) {
    const describe = () => ({
      service: this.#service,
      key: unlessItFails(() => this.link.command("Key")),
      handler,
      userId: slot ? unlessItFails(() => this.link.clientAt(slot).userId) : undefined,
    });
    announce(error, describe, (failure) => this.report(failure, "`onError` failed"));
  }

  /** A player that the state knows by session is a new player after a crash. This is too slow for production. */
  warnOfSessionIds() {
    const ids = this.link.sessionIds();
    if (this.isEphemeral || this.#hasWarnedOfSessions || ids.length === 0) return;

    const text = this.codec.save(this.state);
    this.#hasWarnedOfSessions = ids.some((id) => text.includes(id));
    if (this.#hasWarnedOfSessions) {
      const advice = "use `client.userId`, which `clients.guests` provides without a login";
      this.#embedder.log("warn", `\`state\` has a member's \`sessionId\`, which changes after a reload or a crash: ${advice}`);
    }
  }

  /** Logs an error that fails no call. @param {unknown} error @param {string} what */
  report(error, what) {
    const { place, text, isOutOfMemory } = this.explain(error);
    if (isOutOfMemory) throw error;
    this.#embedder.log("mistake", `${what}: ${place}: ${text}`);
  }

  /** @param {unknown} error */
  explain(error) {
    return explain(this.#embedder.places, error, this.#current);
  }

  /** @param {string} service @param {string} problem */
  placeInClass(service, problem) {
    return placeOf(this.#embedder.places, this.classes.get(service), problem) ?? service;
  }
}

/** @template T @param {() => T} read */
function unlessItFails(read) {
  try {
    return read();
  } catch {
    return undefined;
  }
}

/**
 * Returns a result of `onAuth` as source text if it rejects. A query that found no row returns `[]`.
 * @param {unknown} auth
 */
function emptyResultText(auth) {
  if (Array.isArray(auth) && auth.length === 0) return "[]";
  return auth ? null : String(auth) || '""';
}

/** @param {unknown} value */
const isState = (value) => Object.prototype.toString.call(value) === "[object Object]";

/** Returns a table's functions in the order of `describe`. @param {Record<string, Function>} table */
const functionsOf = (table) => Object.keys(table).sort().map((name) => table[name]);

/** Freezes the tables, and returns the fields that hold data beside `state`. @param {object} room */
function checkFields(room) {
  const dataFields = [];
  for (const [field, value] of Object.entries(room)) {
    if (TABLES.includes(field)) {
      const wrong = Object.keys(Object.freeze(value)).find((name) => typeof value[name] !== "function");
      if (wrong) throw new TypeError(`\`${field}.${wrong}\` must be a function`);
      // Most tables are read only once, so a replacement would be silently ignored.
      Object.defineProperty(room, field, { writable: false });
    } else if (adviceForField(field) && typeof value !== "function") {
      throw new TypeError(`the field \`${field}\` has no effect: ${adviceForField(field)}`);
    } else if (field !== "state" && typeof value !== "function") {
      dataFields.push(field);
    }
  }
  return dataFields;
}

/** A function that replaced a field's own would be lost in a move, along with its variables. @param {object} room */
function freezeFunctions(room) {
  for (const [field, { value }] of Object.entries(Object.getOwnPropertyDescriptors(room))) {
    if (typeof value === "function") Object.defineProperty(room, field, { writable: false });
  }
}

/** @param {string[]} fields */
export function rejectLostFields(fields) {
  if (fields.length === 0) return;

  const [first, ...rest] = fields.map((field) => `\`${field}\``);
  const others = rest.length > 0 ? `. The same goes for ${rest.join(", ")}` : "";
  const ways = "If the room needn't survive, set `ephemeral: true`. A timer's handle or a socket can go in a `WeakMap` keyed by the room";
  throw new TypeError(`the field ${first} would be lost when the room moves: put it in \`state\`${others}. ${ways}`);
}

/**
 * Turns `room.state` into an accessor that tells the embedder, and returns the object that holds its value.
 * @param {{ state: unknown }} room
 * @param {Link} link
 */
function watchState(room, link) {
  const holder = { state: room.state };
  Object.defineProperty(room, "state", {
    get() {
      link.embedder.touch?.();
      return holder.state;
    },
    set(state) {
      link.embedder.touch?.();
      holder.state = state;
    },
  });
  return holder;
}
