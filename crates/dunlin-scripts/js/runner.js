// The calls from Rust to a script. Each runtime has one room, or runs `onAuth`. Read next: src/quickjs/engine.rs.

import { Room } from "./api.js";
import { addNewFields, withDeletedFields } from "./fields.js";
import { ANONYMOUS, ApiError, clientAt, clients, host, toJson, waiting } from "./host.js";
import { kindOf, pack, unpack, Unsavable } from "./state.js";

const TABLES = ["sync", "syncPrivate", "messages", "timers"];
const STATIC_HOOKS = ["onAuth", "migrate"];
const HOOKS = ["onCreate", "onJoin", "onLeave", "onInput", "onTick"];
/** Colyseus' hooks that dunlin lacks, with their replacements. */
const MISSING_HOOKS = {
  onDrop: "dunlin keeps the seat; read `client.isConnected`",
  onReconnect: "clients resume automatically; read `client.isConnected`",
};
/** PartyKit's hooks, with their replacements. A class may use these names for methods that it calls itself. */
const FOREIGN_HOOKS = {
  onBeforeConnect: "static onAuth",
  onStart: "onCreate",
  onConnect: "onJoin",
  onMessage: "messages",
  onClose: "onLeave",
  onAlarm: "timers",
};
/** Colyseus' fields that are options here. In `state`, they would have no effect. */
const OPTION_FIELDS = new Map([["maxClients", "maxClients"], ["patchRate", "syncEvery"], ["autoDispose", "idle"]]);

/** The exported room classes, by service. @type {Map<string, any>} */
const classes = new Map();
/** @type {any} */
let room;
/** The keys of the state that the class declares. @type {string[]} */
let initialFields = [];
/** The functions of `sync`, then those of `syncPrivate`. @type {Function[]} */
let parts = [];
/** The functions of `messages`. @type {Function[]} */
let messages = [];
/** The script's function or class that ran last. It locates errors that have no stack. @type {any} */
let current;
/** The running handler's result. @type {{ value?: unknown, error?: unknown, isPending?: boolean }} */
let outcome = {};

/** @param {Record<string, any>} exports */
export function register(exports) {
  for (const [name, value] of Object.entries(exports)) {
    if (value?.prototype instanceof Room) classes.set(name === "default" ? value.name : name, value);
  }
}

/** Returns a `Described` of src/program.rs for each service. */
export function describe() {
  const described = [...classes.keys()].sort().map((name) => {
    construct(name);
    const { options = {}, onAuth, migrate } = classes.get(name);
    const tables = Object.fromEntries(TABLES.map((table) => [table, Object.keys(room[table]).sort()]));
    const hooks = { hasAuth: !!onAuth, hasMigrate: !!migrate, hasInput: !!room.onInput, hasTick: !!room.onTick };
    checkHooks();
    checkSavable();
    const description = { name, options, ...tables, ...hooks, hasDispose: !!room.onDispose };
    return { service: name, className: String(room.constructor.name), description, foreignHooks: foreignHooks() };
  });
  return toJson(described);
}

function foreignHooks() {
  const found = Object.entries(FOREIGN_HOOKS).filter(([name]) => name in room || name in room.constructor);
  return Object.fromEntries(found);
}

/** Rejects a hook that would never run. Colyseus accepts an `onAuth` that isn't static, for example. */
function checkHooks() {
  for (const name of [...STATIC_HOOKS, ...HOOKS]) {
    const isStatic = STATIC_HOOKS.includes(name);
    if (name in (isStatic ? room : room.constructor)) {
      throw new TypeError(`\`${name}\` ${isStatic ? "must" : "can't"} be static`);
    }
  }
  for (const [name, advice] of Object.entries(MISSING_HOOKS)) {
    if (name in room) throw new TypeError(`\`${name}\` would never run: ${advice}`);
  }
}

/** @param {string} service */
export function construct(service) {
  current = classes.get(service);
  room = Object.seal(new current());
  for (const [field, value] of Object.entries(room)) {
    if (TABLES.includes(field)) {
      const wrong = Object.keys(Object.freeze(value)).find((name) => typeof value[name] !== "function");
      if (wrong) throw new TypeError(`\`${field}.${wrong}\` must be a function`);
      // Most tables are read only once, so a replacement would be silently ignored.
      Object.defineProperty(room, field, { writable: false });
    } else if (OPTION_FIELDS.has(field)) {
      throw new TypeError(`the field \`${field}\` has no effect: set \`${OPTION_FIELDS.get(field)}\` in \`static options\``);
    } else if (field !== "state" && typeof value !== "function") {
      throw new TypeError(`the field \`${field}\` would be lost when the room moves: put it in \`state\``);
    }
  }
  initialFields = Object.keys(room.state ?? {});
  parts = [room.sync, room.syncPrivate].flatMap(functionsOf);
  messages = functionsOf(room.messages);
}

/** Returns a table's functions in the order of `describe`. @param {Record<string, Function>} table */
const functionsOf = (table) => Object.keys(table).sort().map((name) => table[name]);

/** @param {string} text @param {number} version */
export function restore(text, version) {
  let state = unpack(text);
  const { options, migrate } = room.constructor;
  if (version < options?.version) {
    state = (current = migrate).call(room.constructor, state, version);
    if (!isState(state)) throw new TypeError("`migrate` must return the new state, and can't be async");
    pack(state);
  }
  addNewFields(state, room.state, text);
  room.state = state;
}

/** @param {unknown} value */
const isState = (value) => Object.prototype.toString.call(value) === "[object Object]";

/** @param {Map<object, number>} [ids] */
export function save(ids) {
  current = room.constructor;
  if (!isState(room.state)) throw new TypeError("`state` must be a plain object");
  return withDeletedFields(pack(room.state, ids), room.state, initialFields);
}

/** Also finds getters, which a save turns into constants. That search is too slow for every save. */
export function checkSavable() {
  const ids = new Map();
  save(ids);
  for (const object of ids.keys()) {
    if (Array.isArray(object)) continue;
    for (const key in object) {
      const source = Object.getOwnPropertyDescriptor(object, key)?.get;
      if (!source) continue;
      throw Object.assign(new TypeError(`the getter \`${key}\` can't be saved: compute it in \`sync\``), { source });
    }
  }
}

/** @param {number} index @param {number} [slot] */
export function part(index, slot) {
  return (current = parts[index]).call(room, slot && clientAt(slot));
}

/**
 * Returns the values of a `Set`, or the values and keys of a `Map`, for the encoder.
 * @param {unknown} value
 */
export function flatten(value) {
  if (value instanceof Map) return [[...value.values()], [...value.keys()]];
  if (value instanceof Set) return [[...value]];
  throw new TypeError(`${kindOf(value)} can't be synchronized`);
}

/** @param {number} slot */
export const release = (slot) => clients.delete(slot);

/** @param {Function | undefined} handler @param {unknown[]} values */
const invoke = (handler, ...values) => handler && (current = handler).apply(room, values);

/**
 * The variants of `Handler` in src/handler.rs, in their order. Looking one up by name would be slower.
 * @type {((data: any, slot: number, detail: any) => unknown)[]}
 */
const handlers = [
  authorize,
  (options, slot) => invoke(room.onCreate, options, clientAt(slot ?? ANONYMOUS)),
  (options, slot, auth) => invoke(room.onJoin, clientAt(slot), options, auth ? unpack(auth).auth : undefined),
  (_, slot, why) => invoke(room.onLeave, clientAt(slot), why),
  (data, slot, index) => (current = messages[index]).call(room, clientAt(slot), data),
  (data, _, name) => invoke(room.timers[name], data),
  (batch) => tick(batch, 1),
  () => invoke(room.onDispose),
];

/**
 * Runs `onAuth`, and returns a `Verdict` of src/auth.rs.
 * @param {unknown} options
 * @param {number} slot
 * @param {string} route
 */
async function authorize(options, slot, route) {
  const [service, method] = route.split(".");
  current = classes.get(service).onAuth;
  const auth = await classes.get(service).onAuth(clientAt(slot), options, method);
  if (auth === false) throw new ApiError(403, "not allowed to join");

  const falsy = auth ? null : String(auth) || '""';
  return { auth: pack({ auth }), falsy };
}

/**
 * Runs a tick, starting with the input at `from`. A failed input affects neither the others nor `onTick`.
 * @param {any[]} batch The period, followed by a slot and a value for each input.
 * @param {number} from
 * @returns {unknown}
 */
function tick(batch, from) {
  const ms = batch[0];
  current = room.onInput;
  for (let at = from; at < batch.length; at += 2) {
    try {
      const result = room.onInput(clients.get(batch[at]) ?? clientAt(batch[at]), batch[at + 1], ms);
      if (result && result instanceof Promise) return result.catch(skipInput).then(tick.bind(null, batch, at + 2));
    } catch (error) {
      skipInput(error);
    }
  }
  current = room.onTick ?? current;
  return room.onTick?.(ms);
}

/** @param {unknown} error */
function skipInput(error) {
  if (!(error instanceof ApiError)) report(error, "`onInput` failed");
}

/** Logs an error that fails no call. @param {unknown} error @param {string} what */
export function report(error, what) {
  if (isOutOfMemory(error)) throw error;
  host.log("mistake", `${what}: ${locate(error)}: ${summarize(error)}`);
}

/** Forgets the operations of a handler that failed or timed out, so that it never continues. */
export const abandon = () => waiting.clear();

/**
 * Starts a handler, and returns whether it needs `finish`. Most handlers return nothing, and don't.
 * @param {number} kind
 * @param {unknown} data
 * @param {number} slot
 * @param {unknown} detail
 */
export function begin(kind, data, slot, detail) {
  try {
    const value = handlers[kind](data, slot, detail);
    if (value === undefined) return false;
    outcome = { value };
  } catch (error) {
    outcome = { error };
  }
  if (outcome.value instanceof Promise) follow(outcome, outcome.value);
  return true;
}

/** @param {typeof outcome} own @param {Promise<unknown>} promise */
function follow(own, promise) {
  own.isPending = true;
  promise.then(
    (value) => Object.assign(own, { value, isPending: false }),
    (error) => Object.assign(own, { error }),
  );
}

/** @param {number} id @param {unknown} result */
export function settle(id, result) {
  waiting.get(id)?.(result);
  waiting.delete(id);
}

/** Returns the handler's result as JSON, or throws its error. @param {boolean} hasResult */
export function finish(hasResult) {
  if ("error" in outcome) throw outcome.error;
  if (outcome.isPending) throw new TypeError("the handler awaits a promise that nothing will settle");
  return toJson(hasResult ? outcome.value : null);
}

/** @param {any} error */
const isOutOfMemory = (error) =>
  error?.name === "InternalError" && /^(out of memory|Invalid error message)/.test(error.message);

/**
 * Returns the file and line of a function. The engine knows no lines within a class, so this searches a
 * class's text for the first member that `problem` quotes.
 * @param {any} source
 * @param {string} problem
 */
function placeOf(source, problem) {
  if (source?.fileName?.startsWith("dunlin:") !== false) return undefined;
  const text = Function.prototype.toString.call(source);
  if (!/^class\b/.test(text)) return `${source.fileName}:${source.lineNumber}`;
  let offset = 0;
  for (const name of problem.match(/`([\w$.]+)/)?.[1].split(".", 2) ?? []) {
    offset += Math.max(0, text.slice(offset).search(`(?<![\\w$.])${name.replaceAll("$", "[$]")}\\s*[:=(;]`));
  }
  const code = host.code(source.fileName);
  return `${source.fileName}:${code.slice(0, code.indexOf(text) + offset).split("\n").length}`;
}

/** @param {string} service @param {string} problem */
export const placeInClass = (service, problem) => placeOf(classes.get(service), problem) ?? service;

/** Returns the script's lines in an error's stack, innermost first. @param {any} error */
function framesOf(error) {
  const frames = [...String(error?.stack).matchAll(/^ +at (?:.*? \()?(.+\.m?[jt]s:\d+):\d+\)?$/gm)];
  const places = [...new Set(frames.map((frame) => frame[1]))].filter((place) => !place.startsWith("dunlin:"));
  // A field's initializer has line 0, and its caller is the class's closing brace.
  const initializer = places.findIndex((place) => place.endsWith(":0"));
  return initializer < 0 ? places : places.slice(0, initializer);
}

/** @param {any} error */
function locate(error) {
  return framesOf(error)[0] ?? placeOf(error?.source, "") ?? placeOf(current, summarize(error)) ?? "the script";
}

/** @param {any} error */
function summarize(error) {
  if (error instanceof Unsavable) {
    return `cannot save \`state${error.path}\`, which ${error.message}: use plain objects, arrays, Map and Set`;
  }
  if (!(error instanceof Error)) return `threw ${toJson(error)}`;
  const hint = error.message === "object is not extensible" ? "; keep a room's data in `this.state`" : "";
  const callers = framesOf(error).slice(1).join(", ");
  return `${error}${hint}${callers && ` (called from ${callers})`}`;
}

/** Returns a `Thrown` of src/fault.rs. @param {unknown} error */
export function explain(error) {
  const text = (/** @type {unknown} */ value) => String(value).slice(0, 2000);
  const rejection =
    error instanceof ApiError
      ? { code: error.code, message: text(error.message), reason: error.reason && text(error.reason) }
      : null;
  return toJson({ place: locate(error), text: text(summarize(error)), rejection, isOutOfMemory: isOutOfMemory(error) });
}
