// Acts on a change of user: keeps the previous user's calls from running, and tells the application.
import { OTHER_USER, sessionEnded } from "./errors.js";

/** @import { LoginReport, Verdict } from "./identity.js" */
/** @import { Link } from "./link.js" */
/** @import { Parts } from "./parts.js" */

/** The capabilities for handshakes and renewals. The protocol requires `user/1` beside `user/2`. */
export const USER_CAPS = ["user/1", "user/2"];
/** The capability for confirming logouts, which only a handshake lists. */
export const CONFIRM_CAP = "user/3";

export class Users {
  #parts;

  /** @param {Parts} parts */
  constructor(parts) {
    this.#parts = parts;
  }

  /**
   * Returns the verdict to announce once the client is connected.
   * @param {any} sys
   * @param {boolean} isNew Whether the session is new to this client.
   */
  handleHandshake(sys, isNew) {
    const { identity, stays } = this.#parts;
    const verdict = isReport(sys?.login) ? identity.handleHandshake(sys.login, isNew) : identity.handleNoReport();
    this.#sortCalls(verdict, isNew);
    if (verdict === "changed") stays.handleUserChange(isNew ? "session" : "seats");
    return verdict;
  }

  /** Handles `$login.user`. @param {any} push */
  handlePush(push) {
    const { calls, connection, driver, identity, stays } = this.#parts;
    if (!isReport(push)) return;

    // This comes first, because listeners may call as the next user. The queue is sent last.
    if (driver.link && connection.isAdmitted) this.confirmLogout(driver.link, push);

    const loss = identity.isUndecided ? "nothing" : "seats";
    const verdict = identity.handlePush(push);
    this.#sortCalls(verdict, false);
    if (verdict === "changed") stays.handleUserChange(loss);
    if (driver.link && connection.phase === "connected") calls.sendQueued(driver.link);
    this.announce(verdict);
  }

  /**
   * Tells the gate that the next calls follow a logout, if it has asked.
   * @param {Link} link
   * @param {LoginReport | undefined} report
   */
  confirmLogout(link, report) {
    if (report?.confirm) this.#parts.calls.notify(link, "$login.confirm", { logout: report.confirm });
  }

  /** The `user` function has thrown a 401 or 403, so the session must not last until its login expires. */
  handleSignOut() {
    const { driver, identity, stays } = this.#parts;
    if (!identity.isByValidator) return;

    const verdict = identity.handleDenial();
    driver.handle({ type: "signOut" });
    stays.handleUserChange("session");
    this.announce(verdict);
  }

  /** The gate has rejected the handshake with 401 or 403, and the client is about to close. */
  handleDenial() {
    this.announce(this.#parts.identity.handleDenial());
  }

  /**
   * A request's handler has tried to log in another user. Returns whether a new session takes care of it.
   * @param {number | null} id
   * @param {Link | null} link
   */
  handleConflict(id, link) {
    const { admission, calls, client, driver, identity, retry, stays } = this.#parts;
    if (!identity.isByHandler || identity.isUndecided || retry === null || link !== driver.link) return false;

    client.moduleUserChanges += 1;
    calls.keepOnlyLogin(id, sessionEnded(OTHER_USER));
    admission.startOver(OTHER_USER, true);
    stays.handleUserChange("session");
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
    const { calls, client, identity, listeners } = this.#parts;
    if (verdict === "changed") {
      client.moduleUserChanges += 1;
      // Within a session, requests that were sent, such as the logout, still receive their responses.
      calls.clear(sessionEnded(OTHER_USER), (link) => isNew || link === null);
    } else if (verdict === "undecided") {
      calls.hold();
    } else if (!identity.isUndecided) {
      calls.unhold();
    }
    listeners.emit("$identity");
  }
}

/**
 * @param {any} value
 * @returns {value is LoginReport}
 */
function isReport(value) {
  return typeof value?.user_tag === "string";
}
