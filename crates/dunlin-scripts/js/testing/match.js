// `Match`: the lineup of a room that a queue opens, like src/service/matches.rs in the server.

import { ApiError } from "../embedder.js";

/** @typedef {import("./server.js").Session} Session */
/** @typedef {{ userId: string, rating: number }} Player */
/** @typedef {{ mode: string, teams: (string | Player)[][] }} MatchSettings */

const ENTRY_MS = 15_000;

export class Match {
  hasStarted = false;
  /** When the queue cancels the match, unless it has started. */
  dueAt = ENTRY_MS;

  /** @param {MatchSettings} settings @param {Record<string, { teams?: number, teamSize?: number }>} [queues] */
  constructor({ mode, teams }, queues = {}) {
    if (!Object.hasOwn(queues, mode)) throw new TypeError(`\`queues\` has no mode \`${mode}\``);
    const { teams: count = 2, teamSize = 1 } = queues[mode];
    if (teams.length !== count || teams.some((team) => team.length !== teamSize)) {
      throw new TypeError(`a match of \`${mode}\` has ${count} teams of ${teamSize}`);
    }

    const playerOf = (/** @type {string | Player} */ player) => (typeof player === "string" ? { userId: player, rating: 0 } : player);
    this.lineup = { mode, teams: teams.map((team) => team.map(playerOf)) };
    /** The users who may enter. @type {Set<string | undefined>} */
    this.players = new Set(this.lineup.teams.flat().map((player) => player.userId));
  }

  /** @param {Session} session */
  checkPlayer({ userId }) {
    if (!this.players.has(userId)) throw new ApiError(403, "the match is for other players");
  }

  /** Returns `true` once, when all players are members. @param {Set<Session>} members */
  pollStart(members) {
    const users = new Set(Array.from(members, (member) => member.userId));
    if (this.hasStarted || ![...this.players].every((userId) => users.has(userId))) return false;

    this.hasStarted = true;
    this.dueAt = Infinity;
    return true;
  }

  /** Frees a player whom `onJoin` has rejected for good. @param {Session} session @param {unknown} error @param {Set<Session>} members */
  handleFailedJoin({ userId }, error, members) {
    const isFinal = error instanceof ApiError && error.code >= 400 && error.code < 500 && ![408, 429].includes(error.code);
    const hasSeat = [...members].some((member) => member.userId === userId);
    if (this.hasStarted && isFinal && !hasSeat) this.players.delete(userId);
  }

  /** Returns the reason that `onLeave` receives. @param {Session} session @param {string} why */
  handleLeft({ userId }, why) {
    if (why !== "left" && why !== "removed") return why;
    if (!this.hasStarted) return why === "left" ? "closed" : why;

    this.players.delete(userId);
    return why;
  }
}
