// The two ways to get a room's key from the server: a free seat, and the queue.
import { DunlinError, isTemporary } from "../../dunlin.js";
import { matchmaking } from "../../matchmaking.js";
import { MatchSeat } from "./seat.js";

/** @import { Client } from "./guest.js" */

/** @typedef {import("../../room.js").JoinOptions} JoinOptions */
/** @typedef {{ close(): void, start?(): void }} Search */
/**
 * @typedef {object} SearchHooks
 * @property {(key: string, seat?: MatchSeat) => void} found The seat is set if the search has entered the room.
 * @property {(error: DunlinError | null, isRetried: boolean) => void} failed
 * @property {(search: import("../../room.js").QueueStatus) => void} waiting
 */

/**
 * `find` returns the user's seat if there is one, so it is safe to repeat.
 * @param {Client} client
 * @param {string} service
 * @param {JoinOptions} options
 * @param {SearchHooks} hooks
 * @returns {Search}
 */
export function findSeat(client, service, { data, filter }, hooks) {
  const found = (/** @type {string} */ key) => {
    close();
    hooks.found(key);
  };
  const close = client.stay(`${service}.find`, { ...data, filter }, found, {
    rooms: false,
    silent: true,
    moduleDelayed: (error) => hooks.failed(error, true),
    // Each attempt would open another room whose `onCreate` hangs.
    failed: (error, isRetried) => hooks.failed(error, isRetried && error.details?.reason !== "opening"),
  });
  return { close };
}

/**
 * Accepts each match that the queue finds, and reports the one that starts.
 * @param {Client} client
 * @param {string} service
 * @param {JoinOptions} options
 * @param {SearchHooks} hooks
 * @returns {Search}
 */
export function waitInQueue(client, service, { data, party, queue }, hooks) {
  const mode = `${service}.${queue}`;
  /** @type {MatchSeat | undefined} */
  let seat;
  const player = matchmaking(client, {
    join: `${service}.joinExisting`,
    data,
    hasStarted: (/** @type {any} */ value) => value.hasStarted,
    moduleEnter: (room) => (seat = new MatchSeat(client, service, { ...data, room })).handle,
  });
  let hasBegun = false;
  let isOver = false;
  /** The queue keeps naming a match that has rejected the player, or was just canceled. @type {unknown} */
  let accepted;

  player.subscribe(({ stage, search, key, friends, error }) => {
    if (isOver || stage === "loading") return;

    if (key !== undefined && (stage === "playing" || stage === "ended")) {
      isOver = true;
      hooks.found(key, stage === "playing" ? seat : undefined);
    } else if (stage === "waiting" && search?.stage === "started" && error?.details?.reason === "no_room") {
      // A user has one match at a time, and the queue has named one that this class doesn't have.
      hooks.failed(new DunlinError(409, `cannot search in ${mode}: the user is in another match`, { cause: error }), false);
    } else if (stage === "found" && search?.room !== accepted) {
      accepted = search?.room;
      player.accept();
    } else if (key === undefined && search?.room && isRejection(error)) {
      hooks.failed(error, false);
    } else if (stage === "idle" && !hasBegun) {
      hasBegun = true;
      if (party === undefined) player.search(mode);
      else player.setParty(party);
    } else if (stage === "idle" && friends.length === 0 && (error || party === undefined)) {
      hooks.failed(error ?? (seat?.handle.status.reason === "closed" ? notStarted(mode) : null), false);
    } else {
      if (error || client.state === "connected") hooks.failed(error, true);
      if (!search && friends.length === 0) return;

      const shown = stage === "idle" ? "party" : stage === "waiting" ? "waiting" : "found";
      hooks.waiting({ stage: shown, friends, waitedSecs: search?.waited_secs ?? 0 });
    }
  });
  return { close: () => player.close(), start: () => party !== undefined && !isOver && player.search(mode) };
}

/** @param {string} mode */
function notStarted(mode) {
  return new DunlinError(409, `cannot play in ${mode}: the match has ended before its start`, { details: { reason: "not_started" } });
}

/** Whether a match that exists won't admit the player. @param {DunlinError | null} error */
function isRejection(error) {
  if (typeof error?.code !== "number" || ["no_room", "tick_failed"].includes(error.details?.reason)) return false;
  return error.code === 500 || !isTemporary(error.code);
}
