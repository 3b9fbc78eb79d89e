// `rooms`, `users` and `channels`, which dunlin.d.ts documents. Both engines use this file. Read next: src/outside.rs.

import { ApiError } from "./embedder.js";
import { unknownOption } from "./foreign.js";
import { OWN_CURE, toExact, toShown } from "./payloads.js";

/**
 * What an engine gives the handles.
 * @typedef {object} Engine
 * @property {() => import("./embedder.js").Link} link The running room's link, or one for the code outside rooms.
 * @property {(Class: Function) => string[]} servicesOf The names under which the project exports a class.
 */

/** Registered, because a preload or a test runner may have its own copy of this file. */
const ENGINE = Symbol.for("dunlin.engine");
/** The greatest page of a list, and the default. src/limits.rs has the same. */
const LISTED_MAX = 1000;

/** @param {Engine} engine */
export function setEngine(engine) {
  Object.defineProperty(globalThis, ENGINE, { value: engine, configurable: true });
}

/** Only some loads happen on a running node, but all must behave alike. @returns {never} */
export function rejectWhileLoading() {
  throw notReady("the project is still loading, so use them in a handler or another callback");
}

/** Rejects all uses until the next `setEngine`. */
export function suspendHandles() {
  setEngine({ link: rejectWhileLoading, servicesOf: rejectWhileLoading });
}

/** @param {string} cause */
const notReady = (cause) => new ApiError(503, `cannot reach rooms, users or channels: ${cause}`, "not_ready");

/** @returns {Engine} */
function currentEngine() {
  const engine = Reflect.get(globalThis, ENGINE);
  if (engine) return engine;
  throw notReady("no node runs this code. A worker can't use them, and a test must call `serve` first");
}

/** Sends a `Request` of src/outside.rs. @param {string} name @param {object} fields @param {import("./embedder.js").Link} link */
export const ask = (name, fields, link = currentEngine().link()) => link.operation("Outside", { [name]: fields });

/** Returns the service of a room's class. A name stands for itself. @param {unknown} service */
export function serviceOf(service) {
  if (typeof service === "string") return service;
  if (typeof service !== "function") throw new TypeError(`a service must be a room's class or its name, but its type is ${typeof service}`);

  const names = currentEngine().servicesOf(service);
  if (names.length === 1) return names[0];
  if (names.length === 0) throw new TypeError(`the class \`${service.name}\` is no service: export it from the file of \`scripts.main\``);
  throw new TypeError(`the class \`${service.name}\` is exported as ${names.join(" and ")}: pass one of these names`);
}

/** Returns the fields of the request `Call`. @param {string} route @param {unknown} body @param {string} [key] */
export const callOf = (route, body, key) => ({ route, payload: toExact(body, "body") ?? null, key });

/** Returns the fields of a request for a list. @param {string} method @param {unknown} service @param {any} [options] */
export function pageOf(method, service, options) {
  const { after, limit = LISTED_MAX } = checked(method, options, ["after", "limit"]);
  if (!Number.isInteger(limit) || limit < 1 || limit > LISTED_MAX) {
    throw new RangeError(`the \`limit\` of \`${method}\` must be a whole number from 1 to ${LISTED_MAX}`);
  }
  return { service: serviceOf(service), after: optionalText(after, "`after`"), limit };
}

class RoomHandle {
  #service;

  /** @param {unknown} service @param {unknown} key */
  constructor(service, key) {
    // A module can create a handle before its classes are known.
    this.#service = service;
    this.key = text(key, "a room's key");
    Object.freeze(this);
  }

  static {
    Object.defineProperty(this.prototype, OWN_CURE, { value: "send its `key` instead" });
  }

  /** Like a client, it sends `{}` for an omitted payload. @param {string} name @param {unknown} data */
  async call(name, data = {}) {
    return ask("Call", callOf(`${serviceOf(this.#service)}.${text(name, "a message's name")}`, data, this.key));
  }
}

export const rooms = Object.freeze({
  /** @param {unknown} service @param {unknown} options */
  async create(service, options = {}) {
    return new RoomHandle(service, await ask("Call", callOf(`${serviceOf(service)}.create`, options)));
  },

  /** @param {unknown} service @param {string} key @param {unknown} options */
  async open(service, key, options = {}) {
    const room = new RoomHandle(service, key);
    const fields = toExact(options, "options");
    if (typeof fields !== "object" || Array.isArray(fields)) throw new TypeError("the options of `rooms.open` must be an object");

    await ask("Call", { route: `${serviceOf(service)}.join`, payload: { ...fields, room: key } });
    return room;
  },

  /** @param {unknown} service @param {string} key */
  get: (service, key) => new RoomHandle(service, key),

  /** @param {unknown} service @param {unknown} [options] */
  list: async (service, options) => ask("List", pageOf("rooms.list", service, options)),

  /** @param {unknown} service @param {unknown} [options] */
  saved: async (service, options) => ask("Saved", pageOf("rooms.saved", service, options)),

  /** @param {string} route @param {unknown} [body] @param {string} [key] */
  call: async (route, body, key) => ask("Call", callOf(route, body, key)),
});

export const users = Object.freeze({
  /** @param {unknown} userId @param {string} event @param {unknown} [data] */
  push: async (userId, event, data) => ask("Push", { ...userOf(userId), ...eventOf(event, data) }),

  /** @param {unknown} userId */
  online: async (userId) => ask("Online", userOf(userId)),

  /** @param {unknown} userId */
  recheck: async (userId) => ask("Recheck", userOf(userId)),

  /** @param {unknown} userId @param {string} reason */
  kick: async (userId, reason) => ask("Kick", { ...userOf(userId), reason: text(reason, "the reason of a kick") }),

  /** @param {unknown} userId @param {unknown} [service] */
  rooms: async (userId, service) => ask("RoomsOf", { ...userOf(userId), service: service === undefined ? null : serviceOf(service) }),
});

export const channels = Object.freeze({
  /** @param {string} channel @param {string} event @param {unknown} [data] @param {unknown} [options] */
  async publish(channel, event, data, options) {
    const { id, author } = checked("channels.publish", options, ["id", "author"]);
    const labels = { id: optionalText(id, "an item's ID"), author: author === undefined ? undefined : userIdOf(author, "an item's author") };
    return ask("Publish", { channel: text(channel, "a channel's name"), ...eventOf(event, data), ...labels });
  },

  /** @param {string} channel @param {string} event @param {unknown} [data] */
  async pass(channel, event, data) {
    await ask("Pass", { channel: text(channel, "a channel's name"), ...eventOf(event, data) });
  },
});

/** @param {unknown} userId */
const userOf = (userId) => ({ user: userIdOf(userId, "a user's ID") });

/** Converts a number as `login` does, for which 0 and NaN are no user. @param {unknown} value @param {string} what */
function userIdOf(value, what) {
  if (typeof value === "string") return text(value, what);
  if (typeof value !== "number" && typeof value !== "bigint") {
    throw new TypeError(`${what} must be a string or a number, but its type is ${value === null ? "null" : typeof value}`);
  }
  if (!value) throw new TypeError(`${what} can't be ${value}`);
  return String(value);
}

/** @param {unknown} event @param {unknown} data */
const eventOf = (event, data) => ({ event: text(event, "an event's name"), data: toShown(data, "data") ?? null });

/** @param {unknown} value @param {string} what */
function text(value, what) {
  if (typeof value !== "string") throw new TypeError(`${what} must be a string, but its type is ${value === null ? "null" : typeof value}`);
  if (value === "") throw new TypeError(`${what} can't be empty`);
  return value;
}

/** @param {unknown} value @param {string} what */
const optionalText = (value, what) => (value === undefined ? undefined : text(value, what));

/** @param {string} method @param {any} options @param {string[]} known */
function checked(method, options, known) {
  const problem = unknownOption(method, options, known);
  if (problem) throw new TypeError(problem);
  return options ?? {};
}
