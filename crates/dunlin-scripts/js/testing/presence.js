// `Presence`: decides when `onDrop` and `onReconnect` run, like `room/state/presence.rs` in the server.

import { Handler } from "../runner.js";

/** @typedef {import("./server.js").Session} Session */
/** A user's ID, or a guest's session. @typedef {string | Session} Player */

const DROP_DELAY_MS = 1000;

/** @param {Session} session @returns {Player} */
const playerOf = (session) => session.userId ?? session;

export class Presence {
  /** The players without a connection whose `onDrop` hasn't run yet, and when it is due. @type {Map<Player, number>} */
  #absent = new Map();
  /** @type {Set<Player>} */
  #dropped = new Set();

  due() {
    return Math.min(...this.#absent.values());
  }

  /** @param {Session} session */
  isDropped(session) {
    return this.#dropped.has(playerOf(session));
  }

  /** The player's next absence starts over, even if it begins before the next poll. @param {Session} session */
  handleConnected(session) {
    this.#absent.delete(playerOf(session));
  }

  /** Forgets a player whose last session has left. @param {Session} session */
  handleGone(session) {
    this.#absent.delete(playerOf(session));
    this.#dropped.delete(playerOf(session));
  }

  /** Returns the next hook that is due, and counts it as run. @param {number} now @param {Set<Session>} members */
  poll(now, members) {
    // A connected session stands for its player, if there is one.
    /** @type {Map<Player, Session>} */
    const players = new Map();
    for (const member of members) {
      if (!players.get(playerOf(member))?.isConnected) players.set(playerOf(member), member);
    }
    for (const player of this.#absent.keys()) {
      if (players.get(player)?.isConnected ?? true) this.#absent.delete(player);
    }

    for (const [player, { slot, isConnected }] of players) {
      if (isConnected && this.#dropped.delete(player)) return { kind: Handler.RECONNECTED, slot };
      if (isConnected || this.#dropped.has(player)) continue;

      const due = this.#absent.get(player) ?? now + DROP_DELAY_MS;
      this.#absent.set(player, due);
      if (due > now) continue;

      this.#absent.delete(player);
      this.#dropped.add(player);
      return { kind: Handler.DROPPED, slot };
    }
    return undefined;
  }
}
