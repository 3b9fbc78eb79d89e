// `TestRoom`: decides which handlers each step of a test runs, as a server does.
//
// Invariants: steps run one at a time; even a step that fails ends with its consequences and a move; a view changes
// only when a server would run a round. tests/js/hosts.test.js and presence.test.js compare it with a real node.

import { hintFor } from "../errors.js";
import { unknownOption } from "../foreign.js";
import { ApiError } from "../embedder.js";
import { decodePayload, encodeExact } from "../payloads.js";
import { Handler } from "../runner.js";
import { TestEmbedder } from "./embedder.js";
import { Match } from "./match.js";
import { FakeServer } from "./server.js";

/** @typedef {import("./modules.js").Load} Load */
/** @typedef {import("./server.js").Session} Session */

/**
 * @typedef {object} Settings
 * @property {unknown} [options]
 * @property {string} [creator]
 * @property {import("./match.js").MatchSettings} [match]
 * @property {string} [key]
 * @property {boolean} [moves]
 * @property {(...values: any[]) => unknown} [call]
 * @property {(...values: any[]) => unknown} [listRooms]
 * @property {(ms: number) => unknown} [setTime]
 * @property {number} [resumeGrace]
 */

/**
 * A room as its test server sees it.
 * @typedef {object} Hosted
 * @property {TestRoom} room
 * @property {string} service
 * @property {FakeServer} server
 * @property {boolean} isEphemeral
 * @property {unknown[]} failures
 * @property {(session: Session) => Promise<void>} close
 */

const SETTINGS = ["options", "creator", "match", "key", "moves", "call", "listRooms", "setTime", "resumeGrace"];
const DEFAULT_MAX_CLIENTS = 1000;
const DEFAULT_TICK_RATE = 20;
const DEFAULT_RESUME_GRACE_MS = 60_000;

const noRoom = () => new ApiError(404, "no such room", "no_room");
const notInRoom = () => new ApiError(409, "enter a room first", "not_in_room");

export class TestRoom {
  #context;
  #server;
  #embedder;
  #load;
  #openedAt = Date.now();
  /** The session that opened the room, until it joins. @type {Session | undefined} */
  #creator;
  /** The state's fingerprint at the last round. @type {string | undefined} */
  #syncedState;
  /** @type {Promise<unknown>} */
  #lastStep = Promise.resolve();

  /**
   * @param {Load} load
   * @param {string} service
   * @param {Settings} settings
   * @param {import("./node.js").TestNode} node
   */
  static async open(load, service, settings, node) {
    const unknown = Object.keys(settings).find((name) => !SETTINGS.includes(name));
    if (unknown) throw new TypeError(`\`open\` has no setting \`${unknown}\`: the payload of \`onCreate\` goes in \`options\``);

    const server = new FakeServer(settings.key ?? "test");
    const context = { service, settings, server, node, failures: [], warnings: new Set() };
    const Class = await node.project.loadClass(load, settings.moves !== false, service);

    const room = new TestRoom(Class, context, load);
    const { isEphemeral } = room.#embedder.runner;
    node.host({ room, service, server, isEphemeral, failures: context.failures, close: (session) => room.#close(() => session) });
    await room.#step(() => room.#create());
    return room;
  }

  /**
   * @param {Function} Class
   * @param {import("./embedder.js").Context} context
   * @param {Load} load
   */
  constructor(Class, context, load) {
    this.#context = context;
    this.#server = context.server;
    this.#embedder = new TestEmbedder(Class, context);
    this.#load = load;
  }

  get server() {
    return this.#context.node;
  }

  get key() {
    return this.#server.key;
  }

  get state() {
    return this.#embedder.runner.state;
  }

  get time() {
    return this.#embedder.time();
  }

  get info() {
    return this.#server.info;
  }

  get isListed() {
    return this.#server.isListed ?? false;
  }

  get maxClients() {
    return this.#server.maxClients ?? this.#embedder.description.options.maxClients ?? DEFAULT_MAX_CLIENTS;
  }

  get hasEnded() {
    return this.#server.hasEnded;
  }

  get warnings() {
    return [...this.#context.warnings];
  }

  /** @param {string | undefined} userId @param {object} [options] @param {{ claims?: object }} [login] */
  async join(userId, options, login = {}) {
    const problem = unknownOption("join", login, ["claims"]);
    if (problem) throw new TypeError(problem);

    const payload = this.#payloadOf({ room: this.key, ...this.#payloadOf(options) });
    return this.#step(async () => {
      if (this.hasEnded) throw noRoom();
      const session = this.#sessionFor(userId);
      session.claims = JSON.parse(JSON.stringify(login.claims ?? {}));
      session.payload = payload;

      try {
        await this.#admit(session);
      } catch (error) {
        // The test gets no client for this session, so its user must not stay online.
        session.isConnected = false;
        throw error;
      }
      return this.#clientOf(session);
    });
  }

  /** @param {string | undefined} userId @param {object} [options] @param {{ claims?: object }} [login] */
  async watch(userId, options, login = {}) {
    const problem = unknownOption("watch", login, ["claims"]);
    if (problem) throw new TypeError(problem);

    const payload = this.#payloadOf({ room: this.key, ...this.#payloadOf(options) });
    return this.#step(async () => {
      const server = this.#server;
      const { maxSpectators = 0 } = this.#embedder.description.options;
      if (maxSpectators === 0) throw new ApiError(404, "the room has no `maxSpectators`");
      if (this.hasEnded) throw noRoom();

      const session = server.addSession(userId);
      session.claims = JSON.parse(JSON.stringify(login.claims ?? {}));
      await this.#authorize(session, payload, "watch");
      if (server.spectators.size >= maxSpectators) throw new ApiError(409, "the room is full", "full");

      server.spectators.add(session);
      server.needsRound = true;
      return this.#clientOf(session);
    });
  }

  /** @param {string} userId */
  reserve(userId) {
    return this.#enqueue(async () => {
      const { members, reservations } = this.#server;
      const isOpen = this.isListed || reservations.isKeptFor(userId, [...members]);
      const isReserved = isOpen && !this.hasEnded && reservations.add(userId, [...members], this.maxClients);
      this.#server.isOffered ||= isReserved;
      return isReserved;
    });
  }

  /** @param {string} name @param {unknown} data */
  async call(name, data = null) {
    return this.#request(() => this.#server.ownSession, name, this.#payloadOf(data));
  }

  /** @param {number} ms */
  async advance(ms) {
    if (!Number.isFinite(ms) || ms < 0) throw new RangeError("`advance` needs a number of milliseconds from 0");
    await this.#step(() => this.#runUntil(this.#server.clock.now + ms));
  }

  /** @param {Load} [load] */
  move(load) {
    return this.#enqueue(async () => {
      if (this.hasEnded) throw noRoom();
      if (this.#embedder.runner.isEphemeral) throw new Error("an ephemeral room can't move: remove `ephemeral` from its options");

      this.#embedder.check();
      await this.#moveTo(load ?? this.#load);
      this.#server.needsRound = true;
      return this;
    });
  }

  crash() {
    return this.#step(async () => {
      const server = this.#server;
      const { ephemeral, rejoin } = this.#embedder.description.options;
      if (this.hasEnded) throw noRoom();
      if (ephemeral) throw new Error("a crash loses an ephemeral room: remove `ephemeral` from its options");

      this.#embedder.check();
      if (this.#context.settings.moves === false) this.#replaceEmbedder(this.#embedder.Class);
      else await this.#moveTo(this.#load);
      server.clock.restartTurns();

      // The server sees the old sessions end before any client is back.
      const lost = [...server.members];
      const renewed = lost.map((session) => server.renewSession(session));
      for (const session of lost) {
        if (rejoin === 0 || session.userId === undefined) server.remove(session, "closed");
        await this.#finishJob();
      }

      for (const session of renewed) {
        if (this.hasEnded) return;
        await this.#attempt(() => this.#admit(session));
        await this.#finishJob();
      }
    });
  }

  close() {
    return this.#enqueue(async () => {
      this.#server.hasEnded = true;
      this.#server.members.clear();
      this.#server.spectators.clear();
      this.#embedder.dispose();
    });
  }

  /** @param {Session} first */
  #clientOf(first) {
    const server = this.#server;
    const current = () => {
      let session = first;
      while (session.successor) session = session.successor;
      return session;
    };
    const currentView = () => {
      if (server.members.has(current()) || server.spectators.has(current())) this.#runRound();
      return current().view;
    };
    return {
      get sessionId() {
        return String(current().slot);
      },
      userId: first.userId,
      get joined() {
        return current().joined;
      },
      events: first.events,
      get view() {
        return currentView();
      },
      get kickReason() {
        return current().kickReason;
      },
      get isMember() {
        return server.members.has(current());
      },
      /** @param {string} name @param {unknown} [data] */
      request: async (name, data) => this.#request(current, name, this.#payloadOf(data)),
      /** @param {unknown} input */
      input: (input) => {
        if (!this.#embedder.description.hasInput) throw new TypeError("the room has no `onInput`");
        this.#checkSender(current());
        current().inputs.push(this.#payloadOf(input ?? null));
      },
      disconnect: () => this.#disconnect(current()),
      reconnect: () => this.#reconnect(current()),
      leave: () => this.#close(current),
      quit: () => this.#step(async () => server.remove(current(), server.match ? "left" : "closed")),
    };
  }

  /** @param {() => Session} current A crash before this step would replace the session. */
  #close(current) {
    return this.#step(async () => {
      current().isConnected = false;
      this.#server.remove(current(), "closed");
    });
  }

  /** @param {Session} session */
  #disconnect(session) {
    if (!session.isConnected) return;

    const server = this.#server;
    session.isConnected = false;
    session.expiresAt = server.clock.now + (this.#context.settings.resumeGrace ?? DEFAULT_RESUME_GRACE_MS);
    server.needsRound ||= server.members.has(session);
  }

  /** A test needs to await this only if `onReconnect` runs. @param {Session} session */
  async #reconnect(session) {
    const server = this.#server;
    const isMember = server.members.has(session);
    server.needsRound ||= isMember && !session.isConnected;
    session.reconnect();
    if (!isMember) return;

    server.presence.handleConnected(session);
    if (server.presence.isDropped(session)) await this.#step(async () => {});
  }

  /** Returns a payload as the room decodes it. The web client also sends `{}` by default. @param {unknown} value */
  #payloadOf(value = {}) {
    return decodePayload(encodeExact(value, "body"));
  }

  /** @template T @param {() => Promise<T>} work */
  #enqueue(work) {
    const result = this.#lastStep.then(work);
    this.#lastStep = result.catch(() => {});
    return result;
  }

  /** @template T @param {() => Promise<T>} work */
  async #step(work) {
    try {
      return await this.#ownStep(work);
    } finally {
      await this.#context.node.finishStep();
    }
  }

  /** Runs the part of a step that happens in this room. @template T @param {() => Promise<T>} work */
  #ownStep(work) {
    return this.#enqueue(async () => {
      const { failures } = this.#context;
      // A rejection may be what the test expects, so any other error takes precedence.
      const result = work();
      try {
        await result;
      } catch (error) {
        if (!(error instanceof ApiError)) failures.push(error);
      }

      await this.#attempt(() => this.#finishStep());
      if (failures.length === 0) return result;

      const [failure] = failures.splice(0);
      if (failure instanceof TypeError) failure.message += hintFor(failure);
      throw failure;
    });
  }

  /** Leaves an error for the end of the step. @param {() => unknown} work */
  async #attempt(work) {
    try {
      await work();
    } catch (error) {
      this.#context.failures.push(error);
    }
  }

  async #finishStep() {
    await this.#finishJob();
    await this.#startMatch();
    await this.#runUntil(this.#server.clock.now);
    if (this.#embedder.isGone) return;

    this.#embedder.check();
    // The response may need this step's result, so the room can't wait for it here.
    const canMove = !this.#embedder.runner.isEphemeral && !this.#embedder.awaitsResponse;
    if (this.#context.settings.moves !== false && canMove) {
      // A real move computes all parts again, but here that would hide each forgotten version.
      const { versioned } = this.#embedder;
      await this.#moveTo(this.#load);
      this.#embedder.versioned = versioned;
    }
    this.#runRound();
  }

  async #startMatch() {
    const { match, members } = this.#server;
    if (this.hasEnded || !match?.pollStart(members)) return;

    await this.#attempt(() => this.#embedder.run({ kind: Handler.MATCH_START, data: structuredClone(match.lineup) }));
    await this.#finishJob();
  }

  /** Updates the views if a server would. A callback or the test itself may have changed the state. */
  #runRound() {
    const server = this.#server;
    const state = this.#embedder.fingerprint();
    if (!server.needsRound && state !== undefined && state === this.#syncedState) return;

    for (const session of [...server.members, ...server.spectators]) this.#sync(session);
    server.needsRound = false;
    this.#syncedState = state;
  }

  /** Ends the sessions that have been away for too long, or a match that lacks a player. Runs `onDrop` and `onReconnect`. */
  async #followConnections() {
    const server = this.#server;
    if (server.match && server.match.dueAt <= server.clock.now) {
      server.hasEnded = true;
      return this.#finishJob();
    }

    const expired = [...server.members].filter((member) => member.expiresAt <= server.clock.now);
    for (const member of expired) {
      server.remove(member, "closed");
      await this.#finishJob();
    }

    while (!this.hasEnded && this.#embedder.description.hasPresenceHooks) {
      const job = server.presence.poll(server.clock.now, server.members);
      if (!job) return;

      await this.#attempt(() => this.#embedder.run(job));
      await this.#finishJob();
    }
  }

  /** Runs the hooks for the removals and the end that a handler has asked for. */
  async #finishJob() {
    const server = this.#server;
    if (this.#embedder.isGone) return;

    await this.#dismissLeavers();
    if (!server.hasEnded) return;

    for (const member of server.members) await this.#attempt(() => this.#syncFinalState(member));
    for (const spectator of server.spectators) await this.#attempt(() => this.#sync(spectator));
    server.spectators.clear();
    const members = [...server.members];
    server.members.clear();
    for (const [index, member] of members.entries()) await this.#runOnLeave(member, "ended", members.slice(index + 1));

    await this.#attempt(() => this.#embedder.run({ kind: Handler.DISPOSE }));
    this.#embedder.dispose();
  }

  async #dismissLeavers() {
    const server = this.#server;
    server.handleSync();
    for (const [session, why] of server.leavers) {
      server.leavers.delete(session);
      if (why === "removed") server.reservations.handleRemoved(session, [...server.members], this.maxClients);
      if (why !== "removed" || session.hasLastRound) await this.#attempt(() => this.#sync(session));
      await this.#runOnLeave(session, why, [...server.members, ...server.leavers.keys()]);
      server.handleSync();
    }
  }

  /**
   * @param {Session} session
   * @param {string} why
   * @param {Session[]} others Those that stay, or leave later.
   * @param {number} kind
   */
  #runOnLeave(session, why, others, kind = Handler.LEAVE) {
    const { slot, userId } = session;
    const hasOtherSeat = Boolean(userId) && others.some((other) => other.userId === userId);
    const detail = hasOtherSeat ? "replaced" : (this.#server.match?.handleLeft(session, why) ?? why);
    if (detail !== "replaced" && kind === Handler.LEAVE) this.#server.presence.handleGone(session);
    return this.#attempt(() => this.#embedder.run({ kind, slot, detail }));
  }

  /** Updates a connected client's view, and returns it. @param {Session} session */
  #sync(session) {
    if (session.isConnected) session.view = this.#embedder.viewOf(session.slot);
    return session.view;
  }

  /** A member that is away receives it when it reconnects. @param {Session} session */
  #syncFinalState(session) {
    const { ephemeral, lingers } = this.#embedder.description.options;
    const isKept = lingers === undefined ? !ephemeral : lingers > 0;
    if (!session.isConnected && isKept) session.finalView = this.#embedder.viewOf(session.slot);
    this.#sync(session);
  }

  /** If this throws, the room keeps its old code. @param {Load} load */
  async #moveTo(load) {
    const Class = await this.#context.node.project.loadClass(load, true, this.#context.service);
    if (Class === this.#embedder.Class) {
      throw new Error('cannot move the room into fresh modules: pass `() => import("./rooms.ts")`, or set `moves: false`');
    }

    this.#replaceEmbedder(Class);
    this.#load = load;
  }

  /** @param {Function} Class */
  #replaceEmbedder(Class) {
    const older = this.#embedder;
    const embedder = new TestEmbedder(Class, this.#context);
    embedder.restore(older);
    this.#embedder = embedder;
    older.dispose();
  }

  async #create() {
    const { creator, match, setTime } = this.#context.settings;
    const options = match ? this.#lineUp(match) : this.#context.settings.options;
    const { serverCreates } = this.#embedder.description.options;
    if (creator !== undefined) this.#creator = this.#server.addSession(creator);
    setTime?.(this.#openedAt);

    try {
      if (this.#creator && serverCreates) throw new ApiError(403, "only the server can open a new room", "server_creates");
      const { slot } = this.#creator ?? this.#server.ownSession;
      await this.#embedder.run({ kind: Handler.CREATE, data: this.#payloadOf(options), slot });
    } catch (error) {
      // The room never opened, so none of its timers or hooks run.
      this.#server.hasEnded = true;
      this.#embedder.isGone = true;
      throw error;
    }
  }

  /** Opens the room as a queue does, and returns the options of `onCreate`. @param {import("./match.js").MatchSettings} settings */
  #lineUp(settings) {
    const { creator, options } = this.#context.settings;
    if (creator !== undefined || options !== undefined) throw new TypeError("a queue opens a `match`, so it has no `creator` or `options`");

    const server = this.#server;
    server.match = new Match(settings, this.#embedder.description.options.queues);
    server.maxClients = server.match.players.size;
    server.isOffered = true;
    for (const { userId } of server.match.lineup.teams.flat()) server.reservations.add(userId, [], server.maxClients);
    return { mode: settings.mode };
  }

  /** @param {string | undefined} userId */
  #sessionFor(userId) {
    const creator = this.#creator;
    if (!creator || creator.userId !== userId) return this.#server.addSession(userId);

    this.#creator = undefined;
    return creator;
  }

  /** Runs a session's joining call. @param {Session} session */
  async #admit(session) {
    const auth = await this.#authorize(session, this.#payloadOf(session.payload));
    await this.#freeSeat(session);
    this.#server.match?.checkPlayer(session);
    session.joined = await this.#enter(session, this.#payloadOf(session.payload), auth);
  }

  /** Returns the packed result of `onAuth`. @param {Session} session @param {unknown} data */
  async #authorize({ slot }, data, method = "join") {
    if (!this.#embedder.description.hasAuth) return "";

    const detail = `${this.#context.service}.${method}`;
    const { auth, falsy } = await this.#embedder.run({ kind: Handler.AUTH, data, slot, detail, hasResponse: true });
    if (falsy) throw new ApiError(403, "not allowed to join");
    return auth;
  }

  /** Replaces the user's older session if that is away, or if the room is full or was offered. @param {Session} session */
  async #freeSeat({ userId }) {
    const server = this.#server;
    const isFull = !server.reservations.hasSeatFor(userId, [...server.members], this.maxClients);
    const own = [...server.members].filter((member) => userId !== undefined && member.userId === userId);
    const replaced = own.find((member) => !member.isConnected) ?? (isFull || server.isOffered ? own[0] : undefined);

    if (replaced) {
      server.remove(replaced, "replaced");
      await this.#finishJob();
      if (this.hasEnded) throw noRoom();
    } else if (isFull) {
      throw new ApiError(409, "the room is full", "full");
    }
  }

  /** Returns the result of `onJoin`. @param {Session} session @param {unknown} data @param {string} auth */
  async #enter(session, data, auth) {
    const server = this.#server;
    server.joiner = session;
    try {
      const joined = await this.#embedder.run({ kind: Handler.JOIN, data, slot: session.slot, detail: auth, hasResponse: true });
      server.reservations.handleEntered(session, [...server.members]);
      if (!server.leavers.has(session)) server.members.add(session);
      return joined;
    } catch (error) {
      server.leavers.delete(session);
      server.joiner = undefined;
      // The join's own error comes first.
      if (!(error instanceof ApiError)) this.#context.failures.push(error);
      await this.#runOnLeave(session, "failed", [...server.members], Handler.FAILED_JOIN);
      server.match?.handleFailedJoin(session, error, server.members);
      throw error;
    } finally {
      server.joiner = undefined;
    }
  }

  /** @param {() => Session} sender @param {string} name @param {unknown} data */
  #request(sender, name, data) {
    return this.#step(async () => {
      const session = sender();
      const { messages, serverMessages } = this.#embedder.description;
      const index = (session === this.#server.ownSession ? [...messages, ...serverMessages] : messages).indexOf(name);
      if (index < 0) throw new ApiError(404, `\`messages\` has no entry \`${name}\``);

      this.#checkSender(session);
      return this.#embedder.run({ kind: Handler.MESSAGE, data, slot: session.slot, detail: index, hasResponse: true });
    });
  }

  /** @param {Session} session */
  #checkSender(session) {
    if (session !== this.#server.ownSession && !this.#server.members.has(session)) throw notInRoom();
    if (this.hasEnded) throw noRoom();
    if (!session.isConnected) throw new Error("a disconnected client can't send: call `reconnect` first");
  }

  /** Runs the timers and ticks up to a time, or up to the first failure. @param {number} end */
  async #runUntil(end) {
    const { clock } = this.#server;
    const { hasInput, hasTick, options } = this.#embedder.description;
    clock.setTickRate(hasInput || hasTick ? (options.tickRate ?? DEFAULT_TICK_RATE) : 0);

    const isRunning = () => !this.hasEnded && this.#context.failures.length === 0;
    while (isRunning()) {
      await this.#followConnections();
      if (!isRunning()) return;

      // Time alone starts no round, so a part that reads it must show when the room last changed.
      const until = Math.min(end, this.#server.connectionsDue());
      if (until > clock.now && !clock.hasEventBy(until)) await this.#attempt(() => this.#runRound());

      const event = clock.poll(until);
      this.#context.settings.setTime?.(this.#openedAt + this.time);
      if (event) {
        await this.#attempt(() => (event === "tick" ? this.#tick() : this.#fire(event)));
        await this.#finishJob();
      } else if (this.#server.connectionsDue() > end) {
        return;
      }
    }
  }

  #tick() {
    /** @type {unknown[]} */
    const batch = [this.#server.clock.tickMs];
    for (const { slot, inputs } of this.#server.members) {
      if (inputs.length > 0) batch.push(slot, inputs.shift());
    }
    return this.#embedder.run({ kind: Handler.TICK, data: batch });
  }

  /** @param {import("./clock.js").Timer} timer */
  async #fire({ body, handler }) {
    try {
      await this.#embedder.run({ kind: Handler.TIMER, data: decodePayload(body), detail: handler });
    } catch (error) {
      this.#server.clock.handleFailure();
      throw error;
    }
  }
}
