// How a gate admits the client and sends it away: turns handshakes and kicks into the connection's events.
import { isDenial } from "../shared/status.js";
import { toJson } from "./bytes.js";
import { STALE_TOKEN_MS, awayDelay } from "./delays.js";
import { DunlinError, sessionEnded } from "./errors.js";
import { packetOf } from "./packet.js";
import { PACKET } from "./protocol.js";
import { randomId, runtime } from "./runtime.js";
import { CONFIRM_CAP, USER_CAPS } from "./users.js";
import { VERSION } from "./version.js";

/** @import { Link } from "./link.js" */
/** @import { Parts } from "./parts.js" */

export class Admission {
  #parts;
  /** Identifies this client to gates, which treat an automatic reconnect differently from a login. */
  #identity = { client: randomId(), connection: 0 };
  /** The server's version in the last `$outdated` event. @type {string | null} */
  #reportedApi = null;
  /** Whether a token was rejected as stale since the last admission. */
  #wasStale = false;

  /** @param {Parts} parts */
  constructor(parts) {
    this.#parts = parts;
  }

  /**
   * Sends the handshake on an open socket.
   * @param {Link} link
   * @param {unknown} user
   */
  request(link, user) {
    const { bodies, connection, driver, options, session } = this.#parts;
    // The `close` event follows, with a more specific code.
    link.socket.onerror = () => {};

    const caps = ["away/1", "err/1", "member/1", "renew/1", "stay/1", "utf8/1"];
    if (session) caps.push("resume/1");
    if (runtime.dunlinInflate ?? (runtime.DecompressionStream && runtime.Blob)) caps.push("zlib/1");
    caps.sort();

    this.#identity.connection += 1;
    const sys = {
      type: "dunlin-js", version: VERSION, caps, manual: connection.isManual, api: options.api,
      ...this.#identity, ...session?.handshakeFields(caps),
    };
    // Unlike the others, these capabilities may differ from those that a stored session started with.
    sys.caps = [...sys.caps, ...USER_CAPS, CONFIRM_CAP];

    try {
      link.send(packetOf(PACKET.handshake, bodies.encode({ sys, user })));
    } catch (cause) {
      driver.lose(new DunlinError("invalid", "failed to encode the handshake's user data", { cause }));
    }
  }

  /**
   * @param {Link} link
   * @param {any} response
   */
  handleResponse(link, response) {
    const { client, driver, heartbeat, login, users } = this.#parts;
    if (response?.code !== 200) return this.#handleRejection(response);

    if (response.sys?.resume?.outcome !== "resumed") driver.handle({ type: "delay" });
    // A listener may have closed the client.
    if (driver.link !== link) return;

    this.#wasStale = false;
    const { resume, isNew, verdict } = this.#beginSession(link, response);
    heartbeat.start(link, response.sys?.heartbeat);

    const current = response.sys?.outdated?.current;
    const wasOutdated = client.isOutdated;
    client.handshake = response;
    this.#parts.bodies.taggingServices = response.sys?.bytes ?? [];
    client.isOutdated = typeof current === "string";

    driver.handle({ type: "admit", resume, isNew }, heartbeat.receivedAt);
    users.announce(verdict);
    login.handleAdmitted(verdict);
    if (client.isOutdated && !wasOutdated) this.#reportOutdated(current);
    this.#parts.notifyStores();
  }

  /** @param {Uint8Array} body */
  handleKick(body) {
    /** @type {any} */
    let details = {};
    try {
      details = toJson(body) ?? {};
    } catch {
      // The reason is optional, so a malformed one is ignored.
    }

    if (Number.isInteger(details.away_ms) && details.away_ms >= 0) this.#handleAway(details);
    else this.#handleEnd(details);
  }

  /**
   * @param {Link} link
   * @param {any} response
   */
  #beginSession(link, response) {
    const { calls, driver, gatherer, session, users } = this.#parts;
    const { resume = null, unsent = null } = session?.begin(response, (id) => calls.isPending(id)) ?? {};
    const isNew = unsent === null;

    // A restored page may continue a session that another user has started since.
    const verdict = users.handleHandshake(response.sys, isNew || resume?.reason === "reloaded");

    // The previous connection's requests complete on this one if the session resumes, and fail otherwise.
    const isGone = (/** @type {Link | null} */ other) => driver.isGone(other);
    if (isNew) calls.reject(new DunlinError("lost", "the session was not resumed"), isGone);
    else calls.moveTo(link, isGone);

    calls.handleHandshake(response.sys);
    link.inbox.dictionary = calls.dictionary;
    link.send(packetOf(PACKET.ack));
    for (const packet of unsent ?? []) link.send(packet);
    users.confirmLogout(link, response.sys?.login);
    calls.sendLogin(link);

    gatherer?.handleConnected(response.sys?.resume?.gate ?? null, !isNew);
    return { resume, isNew, verdict };
  }

  /** @param {string} current */
  #reportOutdated(current) {
    const { client, listeners } = this.#parts;
    // During a rollout, a client may alternate between old and new nodes several times.
    if (current === this.#reportedApi || client.state === "closed") return;

    this.#reportedApi = current;
    listeners.emit("$outdated", { current });
  }

  /** @param {any} response */
  #handleRejection(response) {
    const { connection, driver, login, session, users } = this.#parts;
    const { outcome, reason, kick } = response?.sys?.resume ?? {};
    if (outcome === "ended" && session?.token) {
      const isLogin = connection.isManual && reason !== "kicked";
      if (isLogin || this.#isTakenByPage(reason)) return this.startOver(reason, isLogin);
      session.end(kick?.code ?? reason);
    }
    if (kick) return this.#handleEnd(kick);

    const message = response?.message ?? `handshake rejected with code ${response?.code}`;
    const error = new DunlinError("refused", message, { details: response });
    if (login.handleRejection(response?.user)) return this.#handleStaleToken(error);

    if (isDenial(response?.code)) users.handleDenial();
    driver.lose(error);
  }

  /** @param {DunlinError} error */
  #handleStaleToken(error) {
    const { connection, driver } = this.#parts;
    // Even a new token looks stale within the second of the recheck, so one such rejection is expected.
    const isExpected = connection.phase === "switching" && !this.#wasStale;
    this.#wasStale = true;

    if (isExpected) driver.handle({ type: "redial", delay: STALE_TOKEN_MS });
    else driver.handle({ type: "lose", error, isTransient: true });
  }

  /**
   * The gate is stopping or checks the login, and wants the client to reconnect within `away_ms`.
   * @param {{ away_ms: number, code?: string, reason?: string, resume?: boolean }} details
   */
  #handleAway(details) {
    const { driver, gatherer, heartbeat, login, session } = this.#parts;
    const error = new DunlinError("away", details.reason ?? "the server is shutting down", { details });
    const isCheck = details.code === "recheck" || details.code === "relogin";
    const delay = isCheck ? login.handleRecheck() : awayDelay(details.away_ms);
    if (!isCheck) gatherer?.handleAway();

    if (details.resume && session?.token) {
      driver.handle(isCheck ? { type: "redial", delay } : { type: "handOver", error, delay }, heartbeat.receivedAt);
    } else {
      session?.end(isCheck ? "invalid" : "stopped");
      gatherer?.handleDisconnected();
      driver.handle({ type: "stop", error, delay }, heartbeat.receivedAt);
    }
  }

  /** @param {{ code?: string, reason?: string }} details The body of the kick that has ended the session. */
  #handleEnd(details) {
    const { driver, login, retry, session } = this.#parts;
    if (this.#isTakenByPage(details.code)) return this.startOver("moved", false);

    const canLogIn = details.code === "expired" && retry !== null && login.canRenew;
    const message = details.reason ?? "kicked by the server";
    session?.end(details.code ?? "kicked");
    driver.lose(new DunlinError(canLogIn ? "expired" : "kicked", message, { details }));
  }

  /**
   * Whether another page has taken the session, using a copy of the store. Without a store, no other page
   * knows the token.
   * @param {string | undefined} code
   */
  #isTakenByPage(code) {
    const { options, session } = this.#parts;
    return code === "moved" && Boolean(session?.token && options.store);
  }

  /**
   * Gives up the session, and connects with a new one.
   * @param {string} reason
   * @param {boolean} isLogin
   */
  startOver(reason, isLogin) {
    const { driver, session } = this.#parts;
    session?.end(reason);
    session?.changeIdentity();

    driver.handle({ type: "startOver", error: sessionEnded(reason), isLogin });
  }
}
