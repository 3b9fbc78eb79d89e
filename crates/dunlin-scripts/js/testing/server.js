// `FakeServer`: what the server keeps for a room, and the commands of src/embedder.rs that change it. It runs no
// script, and outlasts the room's moves.

import { decodePayload } from "../payloads.js";
import { Clock } from "./clock.js";
import { Presence } from "./presence.js";
import { Reservations } from "./reservations.js";

/** @typedef {{ name: string, data: unknown }} Event */

/** Rejects the names of dunlin's own events. @param {string} name @param {ErrorConstructor} Failure */
export function checkEvent(name, Failure) {
  if (!/^[^$]/.test(name)) throw new Failure("an event's name can't be empty or start with `$`");
}

export class Session {
  isConnected = true;
  /** @type {string | undefined} */
  kickReason;
  /** When it ends unless its client resumes it. */
  expiresAt = Infinity;
  /** What the client has received. @type {Event[]} */
  events = [];
  /** What waits for it to reconnect. @type {Event[]} */
  #buffered = [];
  /** @type {unknown[]} */
  inputs = [];
  /** The last state that it has received. @type {Record<string, unknown> | undefined} */
  view;
  /** The state of a room that ended while it was away. @type {Record<string, unknown> | undefined} */
  finalView;
  claims = {};
  /** The options of its `join`, as sent. @type {unknown} */
  payload;
  /** The result of its `onJoin`. @type {unknown} */
  joined;
  /** The session with which its client has continued after a crash. @type {Session | undefined} */
  successor;
  /** Whether it receives a final state once the room has removed it. */
  hasLastRound = false;

  /** @param {number} slot @param {string | undefined} userId */
  constructor(slot, userId) {
    this.slot = slot;
    this.userId = userId;
  }

  /** @param {Event} event */
  push(event) {
    (this.isConnected ? this.events : this.#buffered).push(event);
  }

  reconnect() {
    this.isConnected = true;
    this.expiresAt = Infinity;
    this.view = this.finalView ?? this.view;
    for (const event of this.#buffered.splice(0)) this.events.push(event);
  }
}

export class FakeServer {
  clock = new Clock();
  presence = new Presence();
  reservations = new Reservations(this.clock);
  /** Whether anything has happened that starts a round on a server. */
  needsRound = false;
  /** By slot. @type {Map<number, Session>} */
  sessions = new Map();
  /** The caller of other rooms' and services' calls. */
  ownSession = this.addSession(undefined);
  /** @type {Set<Session>} */
  members = new Set();
  /** @type {Set<Session>} */
  spectators = new Set();
  /** Set if a queue has opened the room. @type {import("./match.js").Match | undefined} */
  match;
  /** Whether `find` or a queue has sent players here, so that each user has one seat. */
  isOffered = false;
  /** The session whose `onJoin` is running. @type {Session | undefined} */
  joiner;
  /** The former members whose `onLeave` has yet to run, with the reason. @type {Map<Session, string>} */
  leavers = new Map();
  /** The size that the room has set for itself. @type {number | undefined} */
  maxClients;
  /** @type {unknown} */
  info = null;
  /** `undefined` until the room has said anything. @type {boolean | undefined} */
  isListed;
  hasEnded = false;
  /** @type {{ session: Session, event: Event }[]} */
  #afterSync = [];

  /** @param {string} key */
  constructor(key) {
    this.key = key;
  }

  /** @param {string | undefined} userId */
  addSession(userId) {
    const session = new Session(this.sessions.size + 1, userId);
    this.sessions.set(session.slot, session);
    return session;
  }

  /** Ends a session as a crash does, and returns its client's next one. @param {Session} lost */
  renewSession(lost) {
    const { events, view, claims, payload } = lost;
    lost.isConnected = false;
    lost.inputs = [];
    lost.successor = Object.assign(this.addSession(lost.userId), { events, view, claims, payload });
    return lost.successor;
  }

  /** @param {Session} session @param {string} why */
  remove(session, why) {
    this.spectators.delete(session);
    if (!this.members.has(session) && session !== this.joiner) return;

    if (session === this.joiner) this.joiner = undefined;
    this.members.delete(session);
    this.leavers.set(session, why);
  }

  /** When the next `onDrop` is due, the next session expires, or a queue cancels the match. */
  connectionsDue() {
    return Math.min(this.presence.due(), this.match?.dueAt ?? Infinity, ...Array.from(this.members, (member) => member.expiresAt));
  }

  /** Delivers the events that have waited for the state. */
  handleSync() {
    for (const { session, event } of this.#afterSync.splice(0)) session.push(event);
  }

  /** @param {string} name @param {any} fields @param {string} body @returns {unknown} */
  perform(name, fields, body) {
    const session = /** @type {Session} */ (this.sessions.get(fields.slot));
    switch (name) {
      case "Identify":
        return [String(session.slot), session.userId, session === this.ownSession];
      case "Claims":
        return structuredClone(session.claims);
      case "Send":
        return this.#push([session], fields, body);
      case "Broadcast": {
        const everyone = [...this.members, ...this.spectators, ...(this.joiner ? [this.joiner] : [])];
        return this.#push(everyone.filter(({ slot }) => !fields.except?.includes(slot)), fields, body);
      }
      case "Remove":
        if (!this.leavers.has(session)) session.hasLastRound = fields.afterSync;
        return this.remove(session, "removed");
      case "Schedule":
        return this.clock.set(fields, body);
      case "DueTime":
        return this.clock.timers.get(fields.name)?.due;
      case "CancelTimer":
        return this.clock.cancel(fields.name);
      case "Key":
        return this.key;
      case "SetInfo":
        this.info = fields.info;
        this.isListed ??= true;
        return undefined;
      case "SetListed":
        this.isListed = fields.isListed;
        return undefined;
      case "SetMaxClients":
        if (this.match) return undefined;
        this.maxClients = fields.count;
        this.reservations.shrink(fields.count, this.joiner ? [...this.members, this.joiner] : [...this.members]);
        return undefined;
      case "End":
        this.hasEnded = true;
        return undefined;
      default:
        throw new Error(`dunlin/testing doesn't imitate the command ${name}`);
    }
  }

  /** @param {Session[]} sessions @param {{ event: string, afterSync: boolean }} fields @param {string} body */
  #push(sessions, { event: name, afterSync }, body) {
    checkEvent(name, Error);

    for (const session of sessions) {
      const event = { name, data: decodePayload(body) };
      if (afterSync) this.#afterSync.push({ session, event });
      else session.push(event);
    }
  }
}
