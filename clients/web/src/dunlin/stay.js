// Keeps a session in a room, by making the entering call again when necessary.
import { isBytes } from "./bytes.js";
import { backoffDelay } from "./delays.js";
import { isNodeFull, isTemporary } from "./errors.js";
import { runtime } from "./runtime.js";

/** @import { Client } from "./client.js" */
/** @import { Timer } from "./deadline.js" */
/** @import { DunlinError } from "./errors.js" */

/** @typedef {{ service: string, room: string, reason?: string }} RoomEvent */
/** @typedef {{ service: string, room: string, pace_ms: number, stay?: number, ticket?: string }} OpenedEvent */
/**
 * What has ended with the previous user. `nothing`: this session began as a guest's, who keeps its seats.
 * @typedef {"session" | "seats" | "nothing"} Loss
 */

/** The reason with which a logout, or another user's login, ends a stay. */
const LOGGED_OUT = "logged_out";

/** Backoff for `stay` after transient errors. A cluster needs a few seconds to reopen a lost node's room. */
export const STAY_PAUSES = { minDelay: 500, maxDelay: 10_000 };
/**
 * While a cluster replaces a room's node, `stay` retries quickly for this long, so that a match continues as
 * soon as it can.
 */
const FAILOVER_MS = 4_000;
const FAILOVER_PAUSE_MAX_MS = 400;
/** `stay` reports transient errors that persist this long, which is longer than a cluster's failover. */
const STAY_REPORT_MS = 10_000;
/** Length of a created room's key: 128 random bits in hexadecimal. */
const CREATED_KEY_LENGTH = 32;

/** One call of `Client.stay`. */
export class Stay {
  /** Whether the next connection has to make the call again, even if it resumes without a gap. */
  isDue = true;
  /** The longest wait that still lets the client return within the room's `rejoin`. */
  pace = Infinity;
  #client;
  #hooks;
  /** The last response as JSON; `null` before the first. */
  #answer = null;
  /** Names the room that the stay has entered, so that later calls return to it. @type {string | undefined} */
  #ticket;
  /** That room's key. @type {string | undefined} */
  #key;
  /** Whether a call is running. */
  #isCalling = false;
  #hasCalled = false;
  /** Whether the user has changed since the last call began. Unless that call succeeds, the stay makes no other. */
  #isOutdated = false;
  #isEnded = false;
  /** The current streak of transient errors. */
  #failures = null;
  /** @type {Timer} */
  #timer = 0;

  /**
   * @param {Client} client
   * @param {[string, any?]} call Route and body.
   * @param {{ id: number, now: () => number, room?: string, rooms: boolean, follows: boolean, opens: boolean,
   *   onDue: () => void, onDelay: (error: DunlinError) => void,
   *   onAnswer: (answer: any) => void, onError: (error: DunlinError, isRetried: boolean) => void,
   *   onEnd: (reason: string, error?: DunlinError) => void }} hooks
   */
  constructor(client, [route, body], hooks) {
    [this.#client, this.#hooks] = [client, hooks];
    this.route = route;
    this.body = body;
  }

  /** The service whose room events apply to this call. */
  get service() {
    const { route } = this;
    return this.#hooks.rooms && route.slice(0, route.lastIndexOf("."));
  }

  /**
   * Whether this call's room has the given key. An entering call's key is its body or one of its fields,
   * while a created room's key appears only in the response and in `$room.opened`.
   * @param {string} key
   */
  hasKey(key) {
    const { body } = this;
    if (key === this.#hooks.room || key === this.#key) return true;
    if (key.length === CREATED_KEY_LENGTH && this.#answer?.includes(key)) return true;
    if (isBytes(body)) return new runtime.TextDecoder().decode(body).includes(key);
    return body === key || (typeof body === "object" && Object.values(body ?? {}).includes(key));
  }

  /** Whether the body, or one of its fields, is this key as an integer. @param {string} key */
  hasIntegerKey(key) {
    const { body } = this;
    if (this.#hooks.room !== undefined || isBytes(body)) return false;

    const fields = typeof body === "object" ? Object.values(body ?? {}) : [body];
    return fields.some((field) => Number.isInteger(field) && String(field) === key);
  }

  /** Makes the call, or defers it until the running call completes or the client reconnects. */
  async enter() {
    clearTimeout(this.#timer);
    if (this.#isOutdated && !this.#isCalling) return this.finish(LOGGED_OUT);
    this.isDue = true;
    if (!this.#isEnded) this.#hooks.onDue();
    if (this.#isEnded || this.#isCalling || this.#client.state !== "connected") return;
    [this.isDue, this.#isCalling, this.#hasCalled] = [false, true, true];
    let answer;
    let error = null;
    // If the previous user's stay displaced the next user, two logins could replace each other forever.
    const onDisplaced = this.#answer === null ? undefined : () => this.finish("replaced");
    try {
      answer = await this.#client.request(this.route, this.body, { onDisplaced, announce: () => this.#announcements() });
    } catch (failure) {
      error = failure;
    }
    this.#isCalling = false;
    if (this.#isEnded) return;
    if (error) {
      this.#handleError(error);
    } else {
      [this.#answer, this.#failures, this.#isOutdated] = [searchableText(answer), null, false];
      this.#hooks.onAnswer(answer);
    }
    if (this.isDue) this.enter();
    // A resume cuts a backoff short, because the previous gate may have caused the errors.
    else if (this.#failures) this.isDue = !this.#isCalling;
  }

  /** The notifications that precede a call. */
  #announcements() {
    const { id, rooms, follows, opens } = this.#hooks;
    const { route } = this;

    /** @type {[string, unknown][]} */
    const announcements = [];
    if (rooms && !route.startsWith("$") && this.#client.handshake?.sys?.caps?.includes("stay/1")) {
      announcements.push(["$member.stay", { id, route, ticket: this.#ticket, opens: opens || undefined }]);
    }
    if (follows && this.#client.takesMemberCalls) announcements.push(["$member.follow", {}]);
    return announcements;
  }

  /** @param {DunlinError} error */
  #handleError(error) {
    const { code, details } = error;
    const isAbsent = code === 404 && details?.reason === "no_room";
    // The details of a protobuf error are all strings.
    if (isAbsent && [true, "true"].includes(details.finished)) return this.#hooks.onEnd("closed", error);
    if (isAbsent && this.#ticket !== undefined) {
      this.#hooks.onError(error, false);
      return this.finish("lost");
    }
    if (code === 409 && details?.reason === LOGGED_OUT) return this.#hooks.onEnd(LOGGED_OUT);
    if (code === "dropped" || this.#client.state !== "connected") {
      // The client's state already reports this.
      [this.isDue, this.#failures] = [true, null];
      return;
    }
    // A service's internal error may be permanent.
    const isRepeated = code === "timeout" || code === "overflow" || (code !== 500 && isTemporary(code));
    if (!isRepeated && !(this.#answer !== null && isTooEarly(error))) {
      this.#failures = null;
      return this.#hooks.onError(error, false);
    }
    const now = this.#hooks.now();
    const failures = (this.#failures ??= { count: 0, since: now, reported: "nothing" });
    const isFailover = code === 503 && ["lost", "no_host"].includes(details?.reason) && now - failures.since < FAILOVER_MS;
    const pause = isFailover ? Math.random() * FAILOVER_PAUSE_MAX_MS : backoffDelay(failures.count++, STAY_PAUSES, Math.random, this.pace);
    this.#timer = setTimeout(() => this.enter(), pause);
    const isOverdue = code === 429 || now - failures.since >= STAY_REPORT_MS;
    if (isNodeFull(error) && failures.reported !== "full") failures.reported = "full";
    else if (isOverdue && failures.reported === "nothing") failures.reported = "delay";
    else return this.#hooks.onDelay(error);
    this.#hooks.onError(error, true);
  }

  /** @param {OpenedEvent} event */
  handleOpened({ service, room, pace_ms: pace, stay, ticket }) {
    // All rooms of a service have the same pace, so the key doesn't matter.
    if (service === this.service) this.pace = pace > 0 ? pace : Infinity;
    if (stay !== this.#hooks.id || typeof ticket !== "string") return;

    this.#ticket = ticket;
    this.#key = room;
  }

  /** @param {string} reason Why the session is no longer a member and must not rejoin. */
  handleLeft(reason) {
    // Before the first response, the event refers to a previous membership.
    if (this.#answer !== null) this.finish(reason);
  }

  /**
   * Keeps the previous user's stay from entering as the next one.
   * @param {Loss} loss
   */
  handleUserChange(loss) {
    // Within a session, a running call may be the next user's login.
    const continues = this.#isCalling ? loss !== "session" : loss === "nothing" && this.#failures === null;
    if (!this.#hooks.rooms) return;
    if (!continues) this.handleLeft(LOGGED_OUT);
    this.#isOutdated = this.#isCalling || (this.#hasCalled && this.#answer === null);
  }

  /** Ends the stay, and tells the application why. @param {string} reason */
  finish(reason) {
    if (!this.#isEnded) this.#hooks.onEnd(reason);
  }

  end() {
    this.#isEnded = true;
    clearTimeout(this.#timer);
  }
}

/** A response as JSON, or an empty string if it's nested too deeply for `JSON.stringify`, which recurses. */
function searchableText(response) {
  try {
    return JSON.stringify(response ?? null);
  } catch {
    return "";
  }
}

/**
 * Whether a call that succeeded before may just be too early: the previous session still holds the seat, the
 * new one hasn't logged in or entered its room yet, or the only node with the route is restarting.
 * @param {DunlinError} error
 */
function isTooEarly({ code, details }) {
  const reason = details?.reason;
  return code === 401 || (code === 404 && reason !== "no_room") || (code === 409 && (reason === "full" || reason === "not_in_room"));
}

/**
 * Reruns or ends the stays that a room event applies to.
 * @param {Stay[]} stays
 * @param {string} route
 * @param {RoomEvent} event
 */
export function handleRoomEvent(stays, route, { service, room, reason }) {
  const ofService = stays.filter((stay) => stay.service === service);
  if (route === "$room.left" || reason === "closed") {
    for (const stay of staysOfRoom(ofService, String(room))) stay.handleLeft(reason);
  } else {
    const ofRoom = ofService.filter((stay) => stay.hasKey(String(room)));
    // The server may derive the key from the body in its own way, and a redundant call does less harm than a
    // missing one.
    for (const stay of ofRoom.length > 0 ? ofRoom : ofService) stay.enter();
  }
}

/**
 * Selects the stays that end with a room. An integer in a body may be a level or a position that only happens
 * to equal the key, so it counts only if no other stay matches.
 * @param {Stay[]} stays
 * @param {string} key
 */
export function staysOfRoom(stays, key) {
  const named = stays.filter((stay) => stay.hasKey(key));
  const numbered = stays.filter((stay) => stay.hasIntegerKey(key));
  return named.length === 0 && numbered.length === 1 ? numbered : named;
}
