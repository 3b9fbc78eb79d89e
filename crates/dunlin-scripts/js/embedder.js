// The calls from a room to its embedder, and the clients and promises that they refer to. Both engines use this
// file. Read next: src/embedder.rs.

import { CLIENT_MEMBERS, trapMembers, unknownOption } from "./foreign.js";
import { encodeShown, OWN_CURE } from "./payloads.js";

export { toJson } from "./payloads.js";

/**
 * What an engine gives a room. A slot is a number that stands for a session.
 * @typedef {object} Embedder
 * @property {(name: string, fields: any, body: string) => any} command Runs a variant of `Command`.
 * @property {(level: string, text: string) => void} log
 * @property {() => number} time
 * @property {() => number[]} members An array that it returns again must not have changed.
 * @property {(slot: number) => boolean} isConnected
 * @property {Codec} codec
 * @property {import("./errors.js").Places} [places]
 * @property {() => void} [touch] Precedes each use of the room's `state`.
 */

/**
 * An engine's stored form of values.
 * @typedef {object} Codec
 * @property {(room: object, log: Embedder["log"]) => StateCodec} open
 * @property {(value: object, Class: any) => string} pack For the result of `onAuth`.
 * @property {(text: string, Class: any) => any} unpack
 */

/**
 * @typedef {object} StateCodec
 * @property {(state: object, lenMax?: number) => string} save
 * @property {(text: string, migrate?: (state: any) => any, initialFields?: string[]) => any} restore
 * @property {(state: object) => void} check Throws unless the state would come back unchanged.
 * @property {() => string[]} [knownNames] The keys of `known`, if the engine can store their values.
 * @property {(value: unknown) => boolean} [isConstant]
 */

/** @type {Readonly<Record<string, string | undefined>>} */
export let env = Object.freeze({});

/** @param {Record<string, string | undefined>} variables */
export function setEnv(variables) {
  env = Object.freeze({ ...variables });
}

export class ApiError extends Error {
  /** @param {number} code @param {string} message @param {string} [reason] */
  constructor(code, message, reason) {
    super(message);
    if (!Number.isInteger(code) || code < 400 || code > 599) {
      throw new RangeError("an ApiError's code must be from 400 to 599");
    }
    this.name = "ApiError";
    this.code = code;
    // Express, Fastify and Koa respond with this.
    this.status = code;
    this.reason = reason;
  }
}

const SEND_OPTIONS = ["afterSync"];

/** The slot of a client whose `find` opens a room. The matchmaker doesn't say who it is. */
export const ANONYMOUS = 0;

export class Client {
  #link;
  #slot;

  /** @param {Link} link @param {number} slot */
  constructor(link, slot) {
    const [sessionId, userId, isServer] = slot === ANONYMOUS ? ["", null, false] : link.command("Identify", { slot });
    this.#link = link;
    this.#slot = slot;
    this.sessionId = sessionId;
    this.userId = userId ?? undefined;
    this.isServer = isServer;
    Object.freeze(this);
  }

  static {
    Object.defineProperty(this.prototype, OWN_CURE, { value: "send its `userId` or `sessionId` instead" });
    trapMembers(this.prototype, "client", CLIENT_MEMBERS, (client, problem) => {
      if (#link in client) throw new TypeError(problem);
    });
  }

  /** Returns the slots of the option `except`. @param {any} clients */
  static slotsOf(clients) {
    const list = Array.isArray(clients) || clients instanceof Set ? [...clients] : [clients];
    return list.filter(Boolean).map((/** @type {Client} */ client) => {
      if (typeof client === "object" && #slot in client) return client.#slot;
      throw new TypeError("`except` needs a client or a list of clients, such as those of `this.clients`");
    });
  }

  get claims() {
    const claims = this.#link.command("Claims", { slot: this.#slot }) ?? {};
    if (claims.$inexact === undefined) return claims;

    // src/payload.rs lists the claims that JavaScript would round.
    const { $inexact: problems, ...exact } = claims;
    for (const [name, problem] of Object.entries(problems)) {
      const get = () => {
        throw new TypeError(`cannot read the claim \`${name}\`: ${problem}`);
      };
      Object.defineProperty(exact, name, { enumerable: true, get });
    }
    return exact;
  }

  get isConnected() {
    return this.#link.embedder.isConnected(this.#slot);
  }

  /** @param {string} event @param {unknown} [data] @param {{ afterSync?: boolean }} [options] */
  send(event, data, options) {
    this.#link.checkOptions("send", options, SEND_OPTIONS);
    this.#link.push("Send", { slot: this.#slot, event, afterSync: Boolean(options?.afterSync) }, data);
  }

  /** @param {{ afterSync?: boolean } | number} [options] A number is Colyseus' close code. */
  leave(options) {
    if (typeof options === "number") throw new TypeError("`leave` takes no code: `send` an event with the reason first");
    this.#link.checkOptions("leave", options, SEND_OPTIONS);
    this.#link.command("Remove", { slot: this.#slot, afterSync: Boolean(options?.afterSync) });
  }
}

/** One room's connection to its embedder. */
export class Link {
  /** @type {Map<number, Client>} */
  #clients = new Map();
  /** The clients of the slots that the embedder has listed last. @type {{ slots: number[], clients: Client[] } | undefined} */
  #members;
  /** The running operations, by ID. @type {Map<number, (outcome: any) => void>} */
  waiting = new Map();

  /** @param {Embedder} embedder */
  constructor(embedder) {
    this.embedder = embedder;
  }

  /** Makes all further uses throw. Running operations never finish. @param {string} cause */
  cut(cause) {
    const fail = () => {
      throw new Error(cause);
    };
    const { codec, places } = this.embedder;
    this.embedder = { codec, places, command: fail, log: fail, time: fail, members: fail, isConnected: fail, touch: fail };
  }

  /** @param {string} name @param {object} fields @param {string} body */
  command(name, fields = {}, body = "") {
    return this.embedder.command(name, fields, body);
  }

  /**
   * @param {"Send" | "Broadcast"} name
   * @param {{ event: unknown, afterSync: boolean, slot?: number, except?: number[] }} fields
   * @param {unknown} data
   */
  push(name, fields, data) {
    if (typeof fields.event !== "string") {
      throw new TypeError(`an event's name must be a string, but its type is ${typeof fields.event}: give an enum string values`);
    }
    this.command(name, fields, encodeShown(data, "data"));
  }

  /** @param {string} method @param {unknown} options @param {string[]} known */
  checkOptions(method, options, known) {
    const problem = unknownOption(method, options, known);
    if (problem) throw new TypeError(problem);
  }

  /** For a method without options. A number is the index that `map` passes. @param {string} method @param {unknown} options @param {string} advice */
  rejectOptions(method, options, advice) {
    if (typeof options === "object" && options !== null) throw new TypeError(`\`${method}\` has no options: ${advice}`);
  }

  /**
   * Starts a command whose result arrives later.
   * @param {string} name
   * @param {object} fields
   * @param {string} [body]
   */
  async operation(name, fields, body) {
    // After the `await`, the stack no longer has the script's line.
    const origin = new Error();
    const id = this.command(name, fields, body);
    const { Ok, Err } = await new Promise((resolve) => this.waiting.set(id, resolve));
    if (!Err) return Ok;

    const { stack } = origin;
    if (!Err.code) throw Object.assign(new TypeError(Err.message), { stack });

    // A service in Rust may have codes of its own. The server API also responds to those with 400.
    const status = Err.code >= 400 && Err.code <= 599 ? Err.code : 400;
    throw Object.assign(new ApiError(status, Err.message, Err.reason ?? undefined), { stack, code: Err.code });
  }

  /** @param {number} id @param {unknown} outcome */
  settle(id, outcome) {
    this.waiting.get(id)?.(outcome);
    this.waiting.delete(id);
  }

  /** @param {number} slot */
  clientAt(slot) {
    let client = this.#clients.get(slot);
    if (!client) {
      client = new Client(this, slot);
      this.#clients.set(slot, client);
    }
    return client;
  }

  /** Returns a new array, which the script may sort or shorten. */
  members() {
    const slots = this.embedder.members();
    if (this.#members?.slots !== slots) this.#members = { slots, clients: slots.map((slot) => this.clientAt(slot)) };
    return this.#members.clients.slice();
  }

  /** Those of the clients that the script has seen, and that are still there. */
  sessionIds() {
    // A guest without a secret has its session's ID as its user ID.
    const clients = [...this.#clients.values()].filter((client) => client.sessionId !== client.userId);
    return clients.filter((client) => client.sessionId && !client.isServer).map((client) => client.sessionId);
  }

  /** @param {number} slot */
  release(slot) {
    this.#clients.delete(slot);
    this.#members = undefined;
  }
}

/** Each room's link, from the end of its constructor on. @type {WeakMap<object, Link>} */
export const links = new WeakMap();

/** @type {Link | undefined} */
let soleLink;

/** Where only one room exists, its methods work with any `this`. @param {Link} link */
export function setSoleLink(link) {
  soleLink = link;
}

/** The link of the room whose constructor is running. @type {Link | undefined} */
let constructingLink;

/** @template T @param {new () => T} Class @param {Link} link */
export function constructRoom(Class, link) {
  constructingLink = link;
  try {
    return new Class();
  } finally {
    constructingLink = undefined;
  }
}

/** Does nothing for an object that a test or a tool has created by itself. @param {object} room @param {string} problem */
export function rejectForeignMember(room, problem) {
  if (links.get(room) ?? constructingLink) throw new TypeError(problem);
}

/** @param {object} room */
export function linkOf(room) {
  const link = soleLink ?? links.get(room);
  if (link) return link;

  if (!room) throw new TypeError("call this method on its room, as in `this.broadcast(...)`");
  throw new Error("the room isn't running yet: do this in `onCreate` or a later handler");
}
