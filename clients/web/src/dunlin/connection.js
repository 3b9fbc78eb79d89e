// The connection's state machine: when to connect, switch, retry and give up, and what to report. It has no
// sockets, timers or clock. `Driver` feeds it events, and performs the effects that it returns.
//
//                  show                  stored                    delay
//      cached -----------> restoring -----------> connecting <-------------- switching
//        ^                                         ^   |  |                   ^    |
//        | cache, in                   open, check |   |  | admit      switch |    | admit
//        | any phase            +------------------+   |  |                   |    v
//                               |         lose, stop   |  +---------------> connected
//                            waiting <-----------------+                      |    |
//                             ^   ^                    lose                   |    | stop
//                             |   +-------------------------------------------+    v
//                             +------------------------------------------------ leaving
//                                              idle, drain, lose
//
// `lose` and `stop` also lead from "switching" to "waiting". `timeout` acts like `lose`, and so does
// `startOver` or `signOut` once connected. After `handOver`, the client keeps using its gate until a
// timer fires `lose`.
// `redial` is a `switch` that opens its own socket, to present the current credentials.
// A permanent error, or the last attempt's, leads from any phase to "closed", which ignores all events.
import { askedDelay, backoffDelay } from "./delays.js";
import { DunlinError, OTHER_USER, isFinal, sessionEnded } from "./errors.js";

/** How long a balancer may route a moving client back to the stopping gate, and the longest retry delay. */
const MOVE_MS = 3_000;
const MOVE_DELAY_MAX_MS = 200;
/** How long after an attempt's timeout a stalled gate may still act on its handshake. */
const LATE_HANDSHAKE_MS = 60_000;
/** A switch to a room's node is reported as a lost connection if it takes this long. */
const SWITCH_QUIET_MS = 1_000;
/** How long a restored page waits for the tab's previous page to release the session, and how often it polls. */
const HANDOVER_MAX_MS = 2_000;
const HANDOVER_POLL_MS = 20;
/** How many of its rooms' paces the first attempt after a loss may take. */
const FIRST_PACES = 2;

/** Each phase, and the `state` that the application sees in it. */
const STATES = /** @type {const} */ ({
  // An attempt fetches the login, opens a socket and waits for the handshake.
  connecting: "connecting",
  connected: "connected",
  // The session resumes on another connection, unnoticed. Calls are queued.
  switching: "connected",
  // The gate is stopping, and only responds to pending requests.
  leaving: "connected",
  // A timer starts the next attempt.
  waiting: "dropped",
  // The page is in the back/forward cache.
  cached: "dropped",
  // The page is back, but another one may still own the session.
  restoring: "dropped",
  closed: "closed",
});

/** @typedef {keyof typeof STATES} Phase */
/** @typedef {import("../../dunlin.js").Resume} Resume */
/** @typedef {Required<import("../../dunlin.js").ReconnectOptions>} RetryPolicy */
/**
 * @typedef {object} Facts What the machine needs to know about the time of an event.
 * @property {number} now
 * @property {number} pace The shortest pace that the client's rooms have asked for, or `Infinity`.
 * @property {() => number} random
 */
/**
 * `handle` describes each event, and `Driver` each effect.
 * @typedef {{ type: "open" | "check" | "switch" | "delay" | "idle" | "drain" | "cache" | "show" | "signOut" }
 *   | { type: "admit", resume: Resume | null, isNew: boolean }
 *   | { type: "lose", error: DunlinError, delay?: number, isTransient?: boolean }
 *   | { type: "redial", delay: number }
 *   | { type: "dial" }
 *   | { type: "timeout", timeout: number }
 *   | { type: "startOver", error: DunlinError, isLogin: boolean }
 *   | { type: "stop" | "handOver", error: DunlinError, delay: number }
 *   | { type: "stored", isTaken: boolean }} ConnectionEvent
 * @typedef {{ type: "dial" | "sendQueued" | "readStore" | "reload" | "checkIdle" | "abandonSession" }
 *   | { type: "release" | "drain" | "rejectSent" | "discardCalls" | "shutDown", error: DunlinError }
 *   | { type: "setTimer", name: TimerName, delay: number, event: ConnectionEvent }
 *   | { type: "clearTimer", name: TimerName }
 *   | { type: "continueTies", isNew: boolean }
 *   | { type: "report", state: import("../../dunlin.js").State, error?: DunlinError, retryIn?: number }
 *   | { type: "announce", resume: Resume | null }
 *   | { type: "emit", name: string, value: unknown }} Effect
 * @typedef {"retry" | "handshake" | "switch" | "away"} TimerName
 */

export class Connection {
  /** @type {Phase} */
  phase = "waiting";
  /** Counts transitions. Each one cancels the effects that remain of the previous one. */
  epoch = 0;
  /**
   * Whether the next handshake counts as a manual login, because no gate has admitted this client since it
   * was created, its page was restored or its user changed.
   */
  isManual = true;

  #retry;
  #connectTimeout;
  #failures = 0;
  /** How many paces the next attempt may take. */
  #paces = FIRST_PACES;
  #connectedAt = 0;
  /** @type {number | null} */
  #lostAt = null;
  /** A gate's `stop`, until the next `admit`. @type {{ error: DunlinError, reconnectAt: number } | null} */
  #away = null;
  /** Until this time the session is moving to another gate: failed attempts are expected, and don't count. */
  #movingUntil = -Infinity;
  /** When an attempt last timed out, unless that has already explained a kick. */
  #timedOutAt = -Infinity;
  /** How long the phase "restoring" has waited. */
  #waited = 0;

  /**
   * @param {RetryPolicy | null} retry `null` if the client never reconnects.
   * @param {{ connectTimeout: number }} options
   */
  constructor(retry, { connectTimeout }) {
    this.#retry = retry;
    this.#connectTimeout = connectTimeout;
  }

  /** Whether a gate has admitted the current socket. */
  get isAdmitted() {
    return this.phase === "connected" || this.phase === "leaving";
  }

  /** Whether the client is on its way from a stopping gate to another, where it starts a new session. */
  get isChangingGates() {
    return this.#away !== null && this.#retry !== null && this.phase !== "closed";
  }

  /** Whether the client has left its session to the tab's other pages. */
  get isCached() {
    return this.phase === "cached" || this.phase === "restoring";
  }

  /**
   * @param {ConnectionEvent} event
   * @param {Facts} facts
   * @returns {Effect[]}
   */
  handle(event, facts) {
    const { phase } = this;
    if (phase === "closed") return [];

    switch (event.type) {
      // The client is new, or its retry is due.
      case "open":
        return this.#open(facts);
      // The network may be back. Clients that a gate has sent away keep their turns.
      case "check":
        return phase === "waiting" && this.#away === null ? this.#open(facts) : [];
      // The gate has accepted the handshake.
      case "admit":
        return phase === "connecting" || phase === "switching" ? this.#admit(event, facts) : [];
      case "timeout":
        this.#timedOutAt = facts.now;
        return this.#lose(new DunlinError("connect_timeout", `no handshake within ${event.timeout} ms`), facts);
      // The connection or attempt has failed, or the application has closed the client.
      case "lose":
        return event.isTransient ? this.#retryAfter(event.error, facts) : this.#lose(event.error, facts, event.delay);
      // Another page has taken or ended the session.
      case "startOver":
        return this.#startOver(event, facts);

      // A probe has reached the room's node.
      case "switch":
        return this.#switch(facts);
      // The gate has to see the current credentials.
      case "redial":
        return this.#redial(event.delay, facts);
      case "dial":
        return [{ type: "dial" }];
      // The session doesn't resume quickly and completely.
      case "delay":
        return phase === "switching" ? this.#reportSwitch() : [];

      // The gate is stopping, and another one will resume the session.
      case "handOver":
        return this.#handOver(event, facts);
      // The gate is stopping, and the session ends with it.
      case "stop":
        return this.#stop(event, facts);
      // The stopping gate owes no more responses.
      case "idle":
        return this.#lose(this.#awayError(), facts);
      // It's time to reconnect, although the stopping gate still owes responses.
      case "drain":
        return [{ type: "drain", error: this.#awayError() }, ...this.#lose(this.#awayError(), facts)];

      // The page enters the back/forward cache, or returns from it.
      case "cache":
        return this.#leavePage("cached", facts);
      case "show":
        return this.#show(facts);
      // The result of the effect `readStore`.
      case "stored":
        return this.#restore(event.isTaken, facts);

      // The application no longer provides a login.
      case "signOut":
        return this.isCached ? [] : this.#signOut(facts);
    }
  }

  #awayError() {
    if (this.#away === null) throw new Error("no gate is stopping");
    return this.#away.error;
  }

  /** @param {Phase} phase */
  #enter(phase) {
    this.phase = phase;
    this.epoch += 1;
  }

  /**
   * @param {Facts} facts
   * @returns {Effect[]}
   */
  #open({ pace }) {
    this.#enter("connecting");

    // An attempt can reach the dead gate again. Each timeout adds a pace, for slow networks.
    const timeout = Math.min(this.#connectTimeout, pace * this.#paces);
    return [
      { type: "clearTimer", name: "retry" },
      setTimer("handshake", timeout, { type: "timeout", timeout }),
      { type: "report", state: "connecting" },
      { type: "dial" },
    ];
  }

  /**
   * @param {{ resume: Resume | null, isNew: boolean }} event
   * @param {Facts} facts
   */
  #admit({ resume, isNew }, { now }) {
    const isReconnect = isNew && this.#lostAt !== null;
    const downtime = now - (this.#lostAt ?? now);

    if (this.phase === "connecting") this.#connectedAt = now;
    this.#enter("connected");
    this.isManual = false;
    this.#lostAt = null;
    this.#away = null;
    this.#movingUntil = -Infinity;

    /** @type {Effect[]} */
    const effects = [
      { type: "clearTimer", name: "switch" },
      { type: "clearTimer", name: "handshake" },
      { type: "continueTies", isNew },
    ];
    // Unless the session resumed cleanly, listeners and stays run first, so that they can rejoin rooms before
    // queued messages need them.
    if (resume?.outcome === "resumed") effects.push({ type: "sendQueued" });
    effects.push({ type: "announce", resume: resume ? describeResume(resume, downtime) : null });
    if (isReconnect) effects.push(emit("reconnect", { attempts: this.#failures, downtime }));
    effects.push({ type: "sendQueued" });
    return effects;
  }

  /**
   * Ends the connection or attempt, and then either retries or closes the client.
   * @param {DunlinError} cause
   * @param {Facts} facts
   * @param {number} [delay] Replaces the backoff.
   * @param {"waiting" | "cached"} [next] The phase, unless the client closes.
   * @returns {Effect[]}
   */
  #lose(cause, facts, delay, next = "waiting") {
    // An attempt that this client has given up may have replaced or taken its session. If the user has really
    // logged in elsewhere, the server rejects the next attempt.
    const kick = cause.code === "kicked" && cause.details?.code;
    if ((kick === "replaced" || kick === "moved") && facts.now < this.#timedOutAt + LATE_HANDSHAKE_MS) {
      this.#timedOutAt = -Infinity;
      return this.#retryAfter(sessionEnded(kick), facts, delay, next);
    }

    if (isFinal(cause)) return this.#close(cause, STATES[this.phase] === "connected");
    return this.#retryAfter(cause, facts, delay, next);
  }

  /**
   * Same as `#lose`, for a transient error.
   * @param {DunlinError} cause
   * @param {Facts} facts
   * @param {number} [delay]
   * @param {"waiting" | "cached"} [next]
   * @returns {Effect[]}
   */
  #retryAfter(cause, facts, delay, next = "waiting") {
    const wasConnected = STATES[this.phase] === "connected";
    // After the gate has sent the client away, that is the reason for any end of the connection.
    const error = this.phase === "leaving" ? this.#awayError() : cause;
    if (wasConnected) this.#beginOutage(facts.now);
    if (error.code === "connect_timeout") this.#paces += 1;

    const retry = this.#retry;
    const isMoving = facts.now < this.#movingUntil;
    if (retry === null || (!isMoving && this.#failures >= retry.attempts)) return this.#close(error, wasConnected);

    const retryIn = this.#retryDelay(error, facts, retry, delay);
    const isExpected = isMoving && !wasConnected;
    if (!isExpected) this.#failures += 1;
    this.#enter(next);

    /** @type {Effect[]} */
    const effects = [{ type: "release", error }];
    if (next === "waiting") effects.push(setTimer("retry", retryIn, { type: "open" }));
    effects.push({ type: "rejectSent", error }, { type: "report", state: "dropped", error, retryIn });
    if (!isExpected) effects.push(emitLoss(error, wasConnected, retryIn));
    return effects;
  }

  /** @param {number} now */
  #beginOutage(now) {
    if (now - this.#connectedAt >= (this.#retry?.minUptime ?? 0)) this.#failures = 0;
    this.#lostAt = now;
    this.#paces = FIRST_PACES;
  }

  /**
   * @param {DunlinError} error
   * @param {Facts} facts
   * @param {RetryPolicy} retry
   * @param {number} [delay]
   */
  #retryDelay(error, { now, pace, random }, retry, delay) {
    if (error === this.#away?.error) return Math.max(0, this.#away.reconnectAt - now);
    if (delay !== undefined) return delay;
    if (now < this.#movingUntil) return askedDelay(error) + random() * MOVE_DELAY_MAX_MS;
    return askedDelay(error) + backoffDelay(this.#failures, retry, random, pace);
  }

  /**
   * @param {DunlinError} error
   * @param {boolean} wasConnected
   */
  #close(error, wasConnected) {
    this.#enter("closed");

    /** @type {Effect[]} */
    const effects = [
      { type: "release", error },
      { type: "shutDown", error },
      { type: "report", state: "closed", error },
    ];
    if (error.code !== "closed") effects.push(emitLoss(error, wasConnected, null));
    return effects;
  }

  /**
   * @param {{ error: DunlinError, isLogin: boolean }} event
   * @param {Facts} facts
   * @returns {Effect[]}
   */
  #startOver({ error, isLogin }, facts) {
    if (isLogin) this.isManual = true;

    if (this.phase !== "connecting") return this.#lose(error, facts, 0);
    // The application sees a single connection attempt.
    return [{ type: "release", error }, ...this.#open(facts)];
  }

  /**
   * The next user inherits neither the session nor its calls.
   * @param {Facts} facts
   * @returns {Effect[]}
   */
  #signOut(facts) {
    this.isManual = true;

    const error = sessionEnded(OTHER_USER);
    /** @type {Effect[]} */
    const effects = [{ type: "discardCalls", error }, { type: "abandonSession" }];
    // An attempt continues with the login that it has. Fetching another could change the user again, forever.
    if (this.phase === "connecting") return effects;
    return [...effects, ...this.#lose(error, facts, 0)];
  }

  /**
   * @param {Facts} facts
   * @returns {Effect[]}
   */
  #switch({ now }) {
    this.#enter("switching");
    this.#lostAt = now;
    this.#movingUntil = now + MOVE_MS;

    const timeout = this.#connectTimeout;
    return [
      { type: "release", error: new DunlinError("switch", "the session is moving to its room's node") },
      setTimer("switch", SWITCH_QUIET_MS, { type: "delay" }),
      setTimer("handshake", timeout, { type: "timeout", timeout }),
    ];
  }

  /**
   * @param {number} delay Applies to a client that the application sees as connected.
   * @param {Facts} facts
   * @returns {Effect[]}
   */
  #redial(delay, facts) {
    const error = new DunlinError("switch", "the login is renewed on a new connection");
    if (this.phase === "connecting") return this.#startOver({ error, isLogin: false }, facts);
    if (this.phase !== "connected" && this.phase !== "switching") return this.handle({ type: "check" }, facts);

    this.#enter("switching");
    this.#lostAt ??= facts.now;

    const timeout = this.#connectTimeout;
    return [
      { type: "release", error },
      setTimer("switch", delay + SWITCH_QUIET_MS, { type: "delay" }),
      setTimer("handshake", delay + timeout, { type: "timeout", timeout }),
      delay > 0 ? setTimer("retry", delay, { type: "dial" }) : { type: "dial" },
    ];
  }

  /**
   * Turns a switch into an ordinary reconnect, whose attempt is already running.
   * @returns {Effect[]}
   */
  #reportSwitch() {
    this.#enter("connecting");

    const error = new DunlinError("lost", "connection lost during the switch to another one");
    return [
      { type: "clearTimer", name: "switch" },
      { type: "report", state: "dropped", error, retryIn: 0 },
      emitLoss(error, true, 0),
      { type: "report", state: "connecting" },
    ];
  }

  /**
   * @param {{ error: DunlinError, delay: number }} event
   * @param {Facts} facts
   */
  #handOver({ error, delay }, { now }) {
    this.#movingUntil = now + delay + MOVE_MS;
    return [setTimer("away", delay, { type: "lose", error, delay: 0 })];
  }

  /**
   * @param {{ error: DunlinError, delay: number }} event
   * @param {Facts} facts
   * @returns {Effect[]}
   */
  #stop({ error, delay }, facts) {
    this.#away = { error, reconnectAt: facts.now + delay };
    if (!this.isAdmitted) return this.#lose(error, facts);

    this.#enter("leaving");
    if (this.#retry === null) return [{ type: "checkIdle" }];
    return [setTimer("away", delay, { type: "drain" }), { type: "checkIdle" }];
  }

  /**
   * Disconnects a page that the user has left. Previous failures no longer count.
   * @param {"waiting" | "cached"} next
   * @param {Facts} facts
   */
  #leavePage(next, facts) {
    this.#failures = 0;
    this.#waited = 0;
    return this.#lose(new DunlinError("lost", "the page was left"), facts, 0, next);
  }

  /**
   * @param {Facts} facts
   * @returns {Effect[]}
   */
  #show(facts) {
    // A page may have been cached without notice.
    if (STATES[this.phase] !== "dropped") return [...this.#leavePage("waiting", facts), { type: "readStore" }];

    if (this.phase === "cached") this.#enter("restoring");
    return [{ type: "readStore" }];
  }

  /**
   * Connects as after a reload, because other pages of the tab may have used or ended the session.
   * @param {boolean} isTaken
   * @param {Facts} facts
   * @returns {Effect[]}
   */
  #restore(isTaken, facts) {
    // Chromium shows this page before it hides the other one, which still owns the session.
    if (this.phase === "restoring" && isTaken && this.#waited < HANDOVER_MAX_MS) {
      this.#waited += HANDOVER_POLL_MS;
      return [setTimer("retry", HANDOVER_POLL_MS, { type: "show" })];
    }

    this.isManual = true;
    return [{ type: "reload" }, ...this.#open(facts)];
  }
}

/** @type {(name: TimerName, delay: number, event: ConnectionEvent) => Effect} */
const setTimer = (name, delay, event) => ({ type: "setTimer", name, delay, event });

/** @type {(name: string, value: unknown) => Effect} */
const emit = (name, value) => ({ type: "emit", name, value });

/**
 * @param {DunlinError} error
 * @param {boolean} wasConnected
 * @param {number | null} retryIn
 */
function emitLoss(error, wasConnected, retryIn) {
  if (error.code === "kicked") return emit("kick", { reason: error.message, ...error.details });
  return wasConnected ? emit("drop", { reason: error.code, error, retryIn }) : emit("error", error);
}

/**
 * @param {Resume} resume The gate omits fields that don't apply, and adds others, such as the secret token.
 * @param {number} downtime
 */
function describeResume({ outcome, reason = null, replayed = 0, lost = 0 }, downtime) {
  return { outcome, reason, replayed, lost, downtime };
}
