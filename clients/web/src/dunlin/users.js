// Acts on a change of user: keeps the previous user's calls from running, and tells the application.
import { OTHER_USER, sessionEnded } from "./errors.js";
import { subjectOf } from "./subject.js";

/** @import { LoginReport, Verdict } from "./identity.js" */
/** @import { Link } from "./link.js" */
/** @import { Parts } from "./parts.js" */

export class Users {
  #parts;
  /** The `sub` of the latest handshake's JWT, which only older gates need. @type {string | null} */
  #subject = null;

  /** @param {Parts} parts */
  constructor(parts) {
    this.#parts = parts;
  }

  /** The capabilities for handshakes and renewals. */
  get caps() {
    const { legacy } = this.#parts;
    if (legacy.ignoresUserChanges) return [];
    return legacy.guessesUser ? ["user/1"] : ["user/1", "user/2"];
  }

  /** @param {unknown} user The login data that a handshake is about to present. */
  handleAttempt(user) {
    this.#subject = subjectOf(user);
    if (!this.#parts.identity.isReported) this.#compareSubject();
  }

  /**
   * Ends the connection if the client has relied on the gate to notice another user, but this gate is too old.
   * @param {Link} link
   * @param {any} sys
   */
  checkGate(link, sys) {
    const { driver, identity } = this.#parts;
    if (!identity.isReported || this.#reportIn(sys?.login) || !this.#compareSubject()) return;

    if (driver.link === link) driver.lose(sessionEnded(OTHER_USER), 0);
    this.announce("changed");
  }

  /**
   * Returns the verdict to announce once the client is connected.
   * @param {any} sys
   * @param {boolean} isNew Whether the session is new to this client.
   */
  handleHandshake(sys, isNew) {
    const { driver, identity } = this.#parts;
    const report = this.#reportIn(sys?.login);
    const verdict = report ? identity.handleHandshake(report, isNew) : identity.handleOlderTag(sys?.user_tag);
    if (report) driver.handle({ type: "adopt", subject: this.#subject, tag: identity.validatedTag });
    else driver.handle({ type: "tag", tag: sys?.user_tag, isNew });

    this.#sortCalls(verdict, isNew);
    return verdict;
  }

  /** Handles `$login.user`. @param {any} push */
  handlePush(push) {
    const { calls, connection, driver, identity } = this.#parts;
    const report = identity.isReported ? this.#reportIn(push) : null;
    if (!report) {
      if (!identity.isReported) identity.handleOlderTag(push.user_tag);
      return driver.handle({ type: "tag", tag: push.user_tag, isNew: false });
    }

    const verdict = identity.handlePush(report);
    driver.handle({ type: "tag", tag: identity.validatedTag, isNew: false });
    this.#sortCalls(verdict, false);
    if (driver.link && connection.phase === "connected") calls.sendQueued(driver.link);
    this.announce(verdict);
  }

  /** The `user` function has thrown a 401 or 403, so the session must not last until its login expires. */
  handleSignOut() {
    const { driver, identity } = this.#parts;
    if (!identity.isReported || identity.validatedTag === "") return;

    const verdict = identity.handleDenial();
    driver.handle({ type: "signOut" });
    this.announce(verdict);
  }

  /** The gate has rejected the handshake with 401 or 403, and the client is about to close. */
  handleDenial() {
    const { identity } = this.#parts;
    if (identity.isReported) this.announce(identity.handleDenial());
  }

  /**
   * A request's handler has tried to log in another user. Returns whether a new session takes care of it.
   * @param {number | null} id
   * @param {Link | null} link
   */
  handleConflict(id, link) {
    const { admission, calls, client, driver, identity, retry } = this.#parts;
    if (!identity.isByHandler || identity.isUndecided || retry === null || link !== driver.link) return false;

    client.moduleUserChanges += 1;
    calls.keepOnlyLogin(id, sessionEnded(OTHER_USER));
    admission.startOver(OTHER_USER, true);
    return true;
  }

  /** @param {Verdict} verdict */
  announce(verdict) {
    const { client, listeners } = this.#parts;
    if (verdict !== "same" && client.state !== "closed") listeners.emit("$user", verdict);
  }

  /**
   * @param {Verdict} verdict
   * @param {boolean} isNew
   */
  #sortCalls(verdict, isNew) {
    const { calls, client, identity } = this.#parts;
    if (verdict === "changed") {
      client.moduleUserChanges += 1;
      // Within a session, requests that were sent, such as the logout, still receive their responses.
      calls.clear(sessionEnded(OTHER_USER), (link) => isNew || link === null);
    } else if (verdict === "undecided") {
      calls.hold();
    } else if (!identity.isUndecided) {
      calls.unhold();
    }
  }

  /** Returns whether the JWT names another user, whose predecessor's session is then given up. */
  #compareSubject() {
    const { client, driver, identity } = this.#parts;
    const userChanges = client.moduleUserChanges;
    driver.handle({ type: "identify", subject: this.#subject });

    const hasChanged = client.moduleUserChanges !== userChanges;
    if (hasChanged) identity.handleOlderTag("");
    return hasChanged;
  }

  /**
   * @param {any} value
   * @returns {LoginReport | null}
   */
  #reportIn(value) {
    return !this.#parts.legacy.guessesUser && typeof value?.user_tag === "string" ? value : null;
  }
}
