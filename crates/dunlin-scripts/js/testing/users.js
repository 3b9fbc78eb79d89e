// `TestUsers`: finds a user's sessions in all rooms of a test server, and outside them.

import { Session } from "./server.js";

/** @typedef {import("./room.js").Hosted} Hosted */

export class TestUsers {
  /** @type {string[]} */
  rechecked = [];
  /** The sessions that are in no room. @type {Session[]} */
  #visitors = [];
  #hosted;

  /** @param {Hosted[]} hosted The server's own list. */
  constructor(hosted) {
    this.#hosted = hosted;
  }

  /** @param {string} userId */
  connect(userId) {
    const session = new Session(0, userId);
    this.#visitors.push(session);
    return {
      userId,
      events: session.events,
      get kickReason() {
        return session.kickReason;
      },
      close() {
        session.isConnected = false;
      },
    };
  }

  /** @param {string} userId @param {import("./server.js").Event} event */
  push(userId, event) {
    const sessions = this.sessionsOf(userId);
    for (const { session } of sessions) session.push(structuredClone(event));
    return sessions.length;
  }

  /** @param {string} userId */
  recheck(userId) {
    this.rechecked.push(userId);
    return { count: this.sessionsOf(userId).length, isDurable: true };
  }

  /** Returns a promise for each session, which waits for its `onLeave`. @param {string} userId @param {string} reason */
  kick(userId, reason) {
    return this.sessionsOf(userId).map(async ({ session, hosted }) => {
      session.kickReason = reason;
      session.isConnected = false;
      if (hosted?.server.members.has(session)) await hosted.close(session);
    });
  }

  /** @param {string} userId @param {string | null} wanted A service, or `null` for all. */
  roomsOf(userId, wanted) {
    const rooms = [];
    for (const { service, server } of this.#hosted) {
      const own = [...server.members].filter((member) => member.userId === userId);
      if (own.length === 0 || (wanted !== null && service !== wanted)) continue;
      rooms.push({ service, key: server.key, isConnected: own.some((member) => member.isConnected) });
    }
    return rooms.sort((one, other) => (`${one.service} ${one.key}` < `${other.service} ${other.key}` ? -1 : 1));
  }

  /** Includes those that are away and can resume. @param {string} userId @returns {{ session: Session, hosted?: Hosted }[]} */
  sessionsOf(userId) {
    const inRooms = this.#hosted.flatMap((hosted) => Array.from(hosted.server.sessions.values(), (session) => ({ session, hosted })));
    const all = [...inRooms, ...this.#visitors.map((session) => ({ session, hosted: undefined }))];

    return all.filter(({ session, hosted }) => {
      const isOpen = session.isConnected || hosted?.server.members.has(session);
      return session.userId === userId && isOpen && session.kickReason === undefined;
    });
  }
}
