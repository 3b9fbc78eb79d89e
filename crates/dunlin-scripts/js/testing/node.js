// `TestNode`: a test server. It hosts test rooms, and runs the requests of src/outside.rs for them and for the test.
//
// Invariant: requests reach their rooms, users and channels in the order in which they were made.
// tests/js/handles.test.js compares it with a real node.

import { randomUUID } from "node:crypto";
import { ApiError, Link, toJson } from "../embedder.js";
import { decodePayload } from "../payloads.js";
import { TestChannels } from "./channels.js";
import { connectHandles, origin } from "./context.js";
import { outcomeOf } from "./embedder.js";
import { TestProject } from "./project.js";
import { TestRoom } from "./room.js";
import { checkEvent } from "./server.js";
import { TestUsers } from "./users.js";

/** @typedef {import("./modules.js").Load} Load */
/** @typedef {import("./embedder.js").Context} Context */
/** @typedef {{ service: string, after?: string, limit: number }} Page */

/**
 * @typedef {object} ServerSettings
 * @property {readonly string[]} [channels]
 * @property {boolean} [moves]
 * @property {(...values: any[]) => unknown} [call]
 */

/** A server's default request timeout. It ends the wait of two rooms that await each other. */
const CALL_MS = 10_000;

// A test may install fake timers later.
const { clearTimeout, setImmediate, setTimeout } = globalThis;
const nextTask = () => new Promise((resolve) => setImmediate(resolve));

export class TestNode {
  /** For the code outside all rooms. Requests are all that it sends. @type {Link} */
  link = new Link(/** @type {any} */ ({ command: this.#startOutside.bind(this) }));
  /** The rooms that have opened. @type {import("./room.js").Hosted[]} */
  #hosted = [];
  /** The latest room with each service and key, even while it opens. @type {Map<string, Promise<TestRoom | undefined>>} */
  #rooms = new Map();
  #users = new TestUsers(this.#hosted);
  /** The unfinished requests, and the steps that they have caused. @type {Set<Promise<unknown>>} */
  #pending = new Set();
  #lastId = 0;
  #channels;
  #load;
  #settings;

  /** @param {Load} load @param {ServerSettings} settings @param {(load: Load) => ReturnType<Load>} importFresh */
  constructor(load, settings, importFresh) {
    this.project = new TestProject(importFresh);
    this.#channels = new TestChannels(settings.channels ?? []);
    this.#load = load;
    this.#settings = settings;
    connectHandles(this);
  }

  get rechecked() {
    return [...this.#users.rechecked];
  }

  /** @param {string} service @param {import("./room.js").Settings} settings */
  async open(service, settings = {}) {
    const key = settings.key ?? "test";
    if (this.#openRoom(service, key)) throw new Error(`the room \`${key}\` of \`${service}\` is already open: pass another \`key\``);

    const opening = this.#create(service, key, settings);
    this.#rooms.set(`${service}.${key}`, opening.catch(() => undefined));
    const room = await opening;
    await this.finishStep();
    return room;
  }

  /** @param {string} service @param {string} key */
  room(service, key) {
    const hosted = this.#hosted.findLast((each) => each.service === service && each.server.key === key);
    if (!hosted) throw new Error(`no room \`${key}\` of \`${service}\` has opened`);
    return hosted.room;
  }

  /** @param {string} userId */
  connect(userId) {
    return this.#users.connect(userId);
  }

  /** @param {string} channel */
  published(channel) {
    return this.#channels.eventsIn(channel);
  }

  async settle() {
    if (this.#pending.size === 0) return;
    while (this.#pending.size > 0) await Promise.all(this.#pending);

    const failures = this.#hosted.flatMap((hosted) => hosted.failures.splice(0));
    if (failures.length > 0) throw failures[0];
  }

  // Rooms call the following methods.

  /** @param {import("./room.js").Hosted} hosted */
  host(hosted) {
    this.#hosted.push(hosted);
  }

  /** A step of the test includes the requests that no handler has awaited. One that a request has caused can't. */
  async finishStep() {
    if (!origin.getStore()) await this.settle();
  }

  /**
   * Starts a request.
   * @param {object} request
   * @param {number} id
   * @param {Link} link It receives the outcome.
   * @param {Context} [caller] The room that has made it.
   */
  start(request, id, link, caller) {
    const [[name, fields]] = Object.entries(decodePayload(toJson(request)));
    if ("event" in fields) checkEvent(fields.event, TypeError);

    const respond = async () => {
      await nextTask();
      link.settle(id, await outcomeOf(() => this.#run(name, fields, caller), caller?.failures));
      // Its callbacks may start further requests.
      await nextTask();
    };
    this.#track(origin.run({ node: this }, respond));
  }

  /** @param {string} _name @param {object} request */
  #startOutside(_name, request) {
    this.start(request, ++this.#lastId, this.link);
    return this.#lastId;
  }

  /** @param {Promise<unknown>} work It never rejects. */
  #track(work) {
    const tracked = work.finally(() => this.#pending.delete(tracked));
    this.#pending.add(tracked);
  }

  /** @param {string} name @param {any} fields @param {Context} [caller] @returns {unknown} */
  #run(name, fields, caller) {
    const users = this.#users;
    switch (name) {
      case "Call":
        return withTimeout(this.#call(fields, caller));
      case "List":
        return this.#page(fields, ({ room }) => room.isListed).map(({ room, server }) => {
          return { key: room.key, clients: server.members.size, maxClients: room.maxClients, info: room.info };
        });
      case "Saved":
        return this.#page(fields, ({ isEphemeral }) => !isEphemeral).map(({ room }) => room.key);
      case "Push":
        return users.push(fields.user, { name: fields.event, data: fields.data });
      case "Online":
        return users.sessionsOf(fields.user).length > 0;
      case "Recheck":
        return users.recheck(fields.user);
      case "Kick":
        return this.#kick(fields, caller);
      case "RoomsOf":
        return users.roomsOf(fields.user, fields.service);
      case "Publish":
        return this.#channels.publish(fields);
      case "Pass":
        return this.#channels.pass(fields);
      default:
        throw new Error(`dunlin/testing doesn't imitate the request ${name}`);
    }
  }

  /** @param {{ route: string, payload: any, key?: string }} call @param {Context} [caller] */
  async #call({ route, payload, key }, caller) {
    const [, service = "", method = ""] = route.match(/^(.*)\.(.*)$/) ?? [];
    if (!this.project.classes.has(service)) {
      if (this.#settings.call) return this.#settings.call(route, payload, key);
      throw new Error(`the ${caller ? "room" : "test"} has called \`${route}\`, which no room serves: pass \`call\` to \`open\` or \`serve\``);
    }
    if (method === "create") return (await this.open(service, { key: randomUUID(), options: payload })).key;

    const isJoin = method === "join" || method === "joinExisting";
    const target = isJoin ? (payload?.room ?? payload) : key;
    if (service === caller?.service && target === caller.server.key) {
      throw new ApiError(500, "a room can't call itself: use a method or `setTimer`", "own_room");
    }
    if (typeof target !== "string") throw new ApiError(400, "the call names no room");
    if (method === "join") return this.#openUnlessOpen(service, target, payload);

    const room = await this.#rooms.get(`${service}.${target}`);
    if (!room || room.hasEnded) throw new ApiError(404, "no such room", "no_room");
    return isJoin ? null : room.call(method, payload);
  }

  /** @param {string} service @param {string} key @param {unknown} options */
  async #openUnlessOpen(service, key, options) {
    const id = `${service}.${key}`;
    const previous = this.#rooms.get(id) ?? Promise.resolve(undefined);
    const opening = previous.then((room) => (room && !room.hasEnded ? room : this.#create(service, key, { options })));
    this.#rooms.set(id, opening.catch(() => undefined));
    await opening;
  }

  /** @param {string} service @param {string} key @param {import("./room.js").Settings} settings */
  #create(service, key, settings) {
    const all = { moves: this.#settings.moves, ...settings, key };
    // The first step must not wait for a request that waits for this room.
    return origin.run({ node: this }, () => TestRoom.open(this.#load, service, all, this));
  }

  /** @param {string} service @param {string} key */
  #openRoom(service, key) {
    return this.#hosted.find((each) => each.service === service && each.server.key === key && !each.server.hasEnded);
  }

  /** @param {Page} page @param {(hosted: import("./room.js").Hosted) => boolean} isWanted */
  #page({ service, after = "", limit }, isWanted) {
    const open = this.#hosted.filter((each) => each.service === service && !each.server.hasEnded);
    const wanted = open.filter((each) => each.server.key > after && isWanted(each));
    return wanted.sort((one, other) => (one.server.key < other.server.key ? -1 : 1)).slice(0, limit);
  }

  /** Like a server, it doesn't wait for `onLeave`, which may be the caller's. @param {{ user: string, reason: string }} kick @param {Context} [caller] */
  #kick({ user, reason }, caller) {
    const leaving = this.#users.kick(user, reason);
    for (const left of leaving) this.#track(left.catch((error) => (caller ?? this.#hosted[0]).failures.push(error)));
    return leaving.length;
  }
}

/** @template T @param {Promise<T>} call */
async function withTimeout(call) {
  /** @type {NodeJS.Timeout | undefined} */
  let timer;
  const timeout = new Promise((_, reject) => {
    timer = setTimeout(() => reject(new ApiError(504, "the call timed out")), CALL_MS);
  });
  try {
    return await Promise.race([call, timeout]);
  } finally {
    clearTimeout(timer);
  }
}
