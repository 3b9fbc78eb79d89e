// Fetches the login data from the application, and renews the login before it expires or when in doubt.
import { httpStatusOf, isDenial } from "../shared/status.js";
import { Deadline, TIMER_MAX } from "./deadline.js";
import { STALE_TOKEN_MS } from "./delays.js";
import { DunlinError, OTHER_USER, isTemporary, userChanged } from "./errors.js";
import { hasCookieJar } from "./runtime.js";
import { USER_CAPS } from "./users.js";

/** @import { Client } from "./client.js" */
/** @import { Timer } from "./deadline.js" */
/** @import { Verdict } from "./identity.js" */
/** @import { Parts } from "./parts.js" */

/** A login is renewed at most this long before it expires. A hidden page may run its timers once a minute. */
const RENEW_AHEAD_MS = 120_000;
const RENEW_PAUSE_MIN_MS = 250;
/** Two announcements of the same expiry differ by less than this. */
const EXPIRY_SKEW_MS = 5_000;
/**
 * A recheck overtakes the logout's `Set-Cookie`, and a signed cookie stays valid until that arrives. So a page
 * waits before it resumes, and checks once more later.
 */
const COOKIE_WAIT_MS = 500;
const COOKIE_LATE_MS = 5_000;
/** Reasons for a check that arrive together cause only one, and checks keep a distance. */
const CHECK_WAIT_MS = 50;
const CHECK_PAUSE_MS = 5_000;

export class Login {
  #parts;
  /** When the login expires, if the gate has sent that time. @type {number | null} */
  #expiresAt = null;
  /** The next renewal, which outlasts connections. @type {{ at: number, expiresAt: number } | null} */
  #planned = null;
  /** @type {Timer} */
  #timer = 0;
  /** @type {Timer} */
  #checkTimer = 0;
  /** @type {Timer} */
  #lateTimer = 0;
  #checkedAt = -Infinity;
  /** Whether the gate has asked for a new proof, which a cached token isn't. */
  #needsFresh = false;

  /** @param {Parts} parts */
  constructor(parts) {
    this.#parts = parts;
  }

  /** Whether the option `user` is a function, rather than a fixed value. */
  get isRenewable() {
    return typeof this.#parts.options.user === "function";
  }

  /** Whether the client has credentials that can extend its login: a function's, or a cookie. */
  get canRenew() {
    return this.isRenewable || this.#usesCookie;
  }

  get #usesCookie() {
    return this.#parts.identity.renewal === "reconnect";
  }

  /** Calls the `user` function, and records its outcome without delaying the caller. */
  fetchUser() {
    const { client, options } = this.#parts;
    const source = options.user;
    const userChanges = client.moduleUserChanges;
    const record = (/** @type {Client["moduleLogin"]} */ login) => {
      // A slow call may return the previous user's login.
      if (client.moduleUserChanges === userChanges) this.#record(login);
    };

    try {
      const result = Promise.resolve(this.#needsFresh ? source({ fresh: true }) : source());
      result.then((user) => record({ user }), (error) => record({ error }));
      return result;
    } catch (error) {
      this.#record({ error });
      throw error;
    }
  }

  /** Same as `Client.renewLogin`. @param {unknown} user */
  async renew(user) {
    const { identity, retry } = this.#parts;
    try {
      return await (user === undefined ? this.#renewWithOwn() : this.#renewWith(user));
    } catch (/** @type {any} */ error) {
      // If the session is gone, the next one's handshake presents the same credentials.
      const isInterrupted = error?.code === "dropped" || error?.code === "not_connected";
      const isConflict = error?.code === 409;
      const isRepeated = user === undefined ? isInterrupted || isConflict : isConflict && !this.isRenewable;
      if (!(error instanceof DunlinError && isRepeated && identity.isReported && retry !== null)) throw error;

      return this.#nextAdmission();
    }
  }

  /** Renews the login soon, if that can reveal another user without costing the session. */
  check() {
    const { client, driver, identity, options, session } = this.#parts;
    if (this.#checkTimer || identity.renewal === null || client.state === "closed") return;

    const delay = Math.max(CHECK_WAIT_MS, this.#checkedAt + CHECK_PAUSE_MS - options.now());
    this.#checkTimer = setTimeout(() => {
      this.#checkTimer = 0;
      this.#checkedAt = options.now();
      if (client.state !== "connected") return driver.handle({ type: "check" });

      const canProve = this.#usesCookie ? Boolean(session?.token) : this.isRenewable;
      if (!canProve || identity.isByHandler) return;

      // Fixed data may be a single-use ticket. A resume validates it again only if a header has changed.
      const mayBeTicket = !this.isRenewable && Object.keys(options.user ?? {}).length > 0;
      if (mayBeTicket) this.#reconnect();
      else this.#renewAutomatically();
    }, delay);
  }

  /** The gate wants a new proof of the login. Returns how long to wait before connecting. */
  handleRecheck() {
    this.#needsFresh = true;
    if (!this.#usesCookie || !hasCookieJar()) return 0;

    clearTimeout(this.#lateTimer);
    this.#lateTimer = setTimeout(() => this.check(), COOKIE_LATE_MS);
    return COOKIE_WAIT_MS;
  }

  /**
   * Returns whether a handshake or renewal has failed only because it needs a newer token.
   * @param {any} details
   */
  handleRejection(details) {
    const isStale = details?.reason === "stale_token" && this.isRenewable;
    this.#needsFresh ||= isStale;
    return isStale;
  }

  /** @param {Verdict} verdict */
  handleAdmitted(verdict) {
    const mayHaveNewRights = this.#needsFresh || verdict === "signedIn" || verdict === "changed";
    this.#needsFresh = false;
    if (mayHaveNewRights) this.#emit("$renewed");
  }

  /** @param {unknown} delay Milliseconds until the login expires, unless it never does. */
  handleExpiry(delay) {
    if (!this.canRenew) return;

    this.#expiresAt = typeof delay === "number" ? this.#parts.options.now() + delay : null;
    this.#planRenewal();
  }

  handleDisconnected() {
    this.#expiresAt = null;
    clearTimeout(this.#timer);
  }

  close() {
    clearTimeout(this.#checkTimer);
    clearTimeout(this.#lateTimer);
  }

  /** A page often renews right after its app's recheck, when even a new token looks stale. */
  async #renewWithOwn() {
    try {
      return await this.#renewWith(undefined);
    } catch (/** @type {any} */ error) {
      if (!this.handleRejection(error?.details)) throw error;
    }

    await new Promise((resolve) => setTimeout(resolve, STALE_TOKEN_MS));
    return this.#renewWith(undefined);
  }

  /** @param {unknown} user */
  async #renewWith(user) {
    const { client, options } = this.#parts;
    const userChanges = client.moduleUserChanges;
    if (user === undefined) user = this.isRenewable ? await this.fetchUser() : options.user;
    // The caller may be a listener of the connection that this renewal replaces.
    if (this.#usesCookie) await Promise.resolve();
    if (client.moduleUserChanges !== userChanges) throw userChanged();

    const response = await this.#refresh(user);

    if (!this.isRenewable) options.user = user;
    this.#record({ user });
    this.#emit("$renewed");
    return response;
  }

  /** Resolves with the validator's data once the client is connected. */
  #nextAdmission() {
    const { client, options } = this.#parts;
    return new Promise((resolve, reject) => {
      const expire = () => reject(new DunlinError("timeout", `no new session within ${options.timeout} ms`));
      const deadline = new Deadline(options.timeout, options.now, expire);
      client.ready().then(() => resolve(client.handshake.user), reject).then(() => deadline.clear());
    });
  }

  /** @param {unknown} user */
  async #refresh(user) {
    const { client, identity } = this.#parts;
    if (this.#usesCookie || (identity.isReported && client.state !== "connected")) this.#reconnect();

    try {
      const response = await client.request("$login.refresh", { sys: { caps: USER_CAPS }, user });
      this.#needsFresh = false;
      return response;
    } catch (/** @type {any} */ error) {
      if (error.code === 409) this.#handleConflict(user);
      this.handleRejection(error.details);
      throw error;
    }
  }

  /** Only a new connection carries the browser's current cookie. Requests wait for it. */
  #reconnect() {
    const { connection, driver, retry, session } = this.#parts;
    const isAboutToDial = connection.phase === "switching" && driver.link === null;
    if (retry === null || isAboutToDial) return;

    if (session?.token || connection.phase !== "connected") {
      driver.handle({ type: "redial", delay: 0 });
    } else {
      driver.handle({ type: "stop", error: new DunlinError("away", "the login needs a new connection"), delay: 0 });
    }
  }

  /** @param {unknown} user Another user's login. */
  #handleConflict(user) {
    const { admission, connection, options } = this.#parts;
    if (!this.isRenewable) options.user = user;
    if (connection.isAdmitted) admission.startOver(OTHER_USER, true);
  }

  /** @param {Client["moduleLogin"]} login */
  #record(login) {
    this.#parts.client.moduleLogin = login;
    this.#emit("$login");

    if (isDenial(httpStatusOf(login.error))) this.#parts.users.handleSignOut();
  }

  /** The client may have closed while the login was awaited. @param {string} name */
  #emit(name) {
    const { client, listeners } = this.#parts;
    if (client.state !== "closed") listeners.emit(name);
  }

  /**
   * Halves the remaining time with each attempt, because a token provider may return its cached token until
   * shortly before it expires.
   */
  #planRenewal() {
    const expiresAt = this.#expiresAt;
    const previous = this.#planned;
    this.#planned = null;
    clearTimeout(this.#timer);
    if (expiresAt === null) return;

    const now = this.#parts.options.now();
    const left = expiresAt - now;
    let delay = Math.max(left / 2, left - RENEW_AHEAD_MS, RENEW_PAUSE_MIN_MS);
    // Each resume repeats the expiry, which must not postpone the attempt.
    if (previous && expiresAt < previous.expiresAt + EXPIRY_SKEW_MS) {
      delay = Math.min(delay, Math.max(0, previous.at - now));
    }
    if (delay >= left) return;

    this.#planned = { at: now + delay, expiresAt };
    this.#timer = setTimeout(() => {
      this.#planned = null;
      this.#renewAutomatically();
    }, Math.min(delay, TIMER_MAX));
  }

  async #renewAutomatically() {
    const { client, driver, listeners, options } = this.#parts;
    const { link } = driver;
    const userChanges = client.moduleUserChanges;
    // A cookie's renewal replaces the connection itself.
    const isCurrent = () => {
      if (!this.#usesCookie) return driver.link === link;
      return client.state === "connected" && client.moduleUserChanges === userChanges;
    };

    try {
      const user = this.isRenewable ? await this.fetchUser() : options.user;
      if (!isCurrent()) return;

      await this.#refresh(user);
      this.#emit("$renewed");
    } catch (/** @type {any} */ cause) {
      if (!isCurrent()) return;

      const message = `failed to renew the login: ${cause?.message ?? cause}`;
      listeners.emit("error", new DunlinError("renewal", message, { cause }));
      const isRejected = cause instanceof DunlinError && typeof cause.code === "number" && !isTemporary(cause.code);
      if (isRejected && !this.#needsFresh) return;
    }
    if (isCurrent()) this.#planRenewal();
  }
}
