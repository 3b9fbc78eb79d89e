// Fetches the login data from the application, and renews the login before it expires.
import { TIMER_MAX } from "./deadline.js";
import { DunlinError, isTemporary, userChanged } from "./errors.js";
import { subjectOf } from "./subject.js";

/** @import { Client } from "./client.js" */
/** @import { Timer } from "./deadline.js" */
/** @import { Parts } from "./parts.js" */

/** A login is renewed at most this long before it expires. A hidden page may run its timers once a minute. */
const RENEW_AHEAD_MS = 120_000;
const RENEW_PAUSE_MIN_MS = 250;
/** Two announcements of the same expiry differ by less than this. */
const EXPIRY_SKEW_MS = 5_000;

export class Login {
  #parts;
  /** When the login expires, if the gate has sent that time. @type {number | null} */
  #expiresAt = null;
  /** The next renewal, which outlasts connections. @type {{ at: number, expiresAt: number } | null} */
  #planned = null;
  /** @type {Timer} */
  #timer = 0;

  /** @param {Parts} parts */
  constructor(parts) {
    this.#parts = parts;
  }

  /** Whether the option `user` is a function, rather than a fixed value. */
  get isRenewable() {
    return typeof this.#parts.options.user === "function";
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
      const result = Promise.resolve(source());
      result.then((user) => record({ user, subject: subjectOf(user) }), (error) => record({ error }));
      return result;
    } catch (error) {
      this.#record({ error });
      throw error;
    }
  }

  /** Same as `Client.renewLogin`. @param {unknown} user */
  async renew(user) {
    const { client, options } = this.#parts;
    const userChanges = client.moduleUserChanges;
    if (user === undefined) user = this.isRenewable ? await this.fetchUser() : options.user;
    if (client.moduleUserChanges !== userChanges) throw userChanged();

    const response = await this.#refresh(user);

    if (!this.isRenewable) options.user = user;
    this.#record({ user, subject: subjectOf(user) });
    this.#emit("$renewed");
    return response;
  }

  /** @param {unknown} delay Milliseconds until the login expires, unless it never does. */
  handleExpiry(delay) {
    if (!this.isRenewable) return;

    this.#expiresAt = typeof delay === "number" ? this.#parts.options.now() + delay : null;
    this.#planRenewal();
  }

  handleDisconnected() {
    this.#expiresAt = null;
    clearTimeout(this.#timer);
  }

  /** @param {unknown} user */
  async #refresh(user) {
    const { client, driver, legacy } = this.#parts;
    const subject = subjectOf(user);
    const sys = legacy.ignoresUserChanges ? undefined : { caps: ["user/1"] };
    try {
      const response = await client.request("$login.refresh", { sys, user });
      driver.handle({ type: "renew", subject });
      return response;
    } catch (/** @type {any} */ error) {
      if (error.code === 409 && this.isRenewable) driver.handle({ type: "conflict", subject });
      throw error;
    }
  }

  /** @param {Client["moduleLogin"]} login */
  #record(login) {
    this.#parts.client.moduleLogin = login;
    this.#emit("$login");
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
    this.#timer = setTimeout(() => this.#renewAsPlanned(), Math.min(delay, TIMER_MAX));
  }

  async #renewAsPlanned() {
    const { driver, legacy, listeners } = this.#parts;
    const { link } = driver;
    this.#planned = null;

    try {
      const user = await this.fetchUser();
      if (driver.link !== link) return;

      await this.#refresh(user);
      if (!legacy.renewsSilently) this.#emit("$renewed");
    } catch (/** @type {any} */ cause) {
      if (driver.link !== link) return;

      const message = `failed to renew the login: ${cause?.message ?? cause}`;
      listeners.emit("error", new DunlinError("renewal", message, { cause }));
      if (cause instanceof DunlinError && typeof cause.code === "number" && !isTemporary(cause.code)) return;
    }
    if (driver.link === link) this.#planRenewal();
  }
}
