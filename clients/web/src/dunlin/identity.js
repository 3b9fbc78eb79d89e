// Tracks who the gate says that the client is, without I/O. See "User tags" in docs/protocol/handshake.md.
//
// Invariant: only a tag or a denial changes the user. A new session or another token doesn't.

/**
 * @typedef {{ user_tag: string, by_handler?: boolean, serial: number, renew?: string, confirm?: number }}
 *   LoginReport
 */
/**
 * `signedIn`: a guest has become a user. `changed`: a user has become another one, or a guest. `undecided`: a
 * handler logged in the previous session, and has yet to log in this one.
 * @typedef {"same" | "signedIn" | "changed" | "undecided"} Verdict
 */

export class Identity {
  /** Whether the latest handshake has named the user, which nano, pomelo and pitaya servers don't do. */
  isReported = false;
  /** Set from the verdict "undecided" until the next tag. */
  isUndecided = false;
  /** How many sessions have begun with that verdict. */
  holdCount = 0;
  isByHandler = false;
  /** "request", "reconnect" for a cookie, or `null` if the gate names no way. @type {string | null} */
  renewal = null;

  /** Empty for a guest, and `null` if unknown. @type {string | null} */
  #tag = null;
  /** The user whose credentials were rejected, until a gate names the next one. */
  #deniedTag = "";
  #serial = 0;
  #hasHadUser = false;

  /** Whether the handshake's credentials have logged in a user. */
  get isByValidator() {
    return Boolean(this.#tag) && !this.isByHandler;
  }

  /**
   * Whether a call that waits outside the queue must keep waiting for its user's login. A call that began in
   * this session never has to, because it may be that login.
   * @param {number | undefined} holdCount The count when the call began.
   */
  isHeld(holdCount) {
    return this.isUndecided && holdCount !== this.holdCount;
  }

  /**
   * @param {LoginReport} report
   * @param {boolean} isNew Whether the session is new to this client.
   * @returns {Verdict}
   */
  handleHandshake(report, isNew) {
    this.isReported = true;
    this.renewal = report.renew ?? null;
    this.#serial = report.serial;

    if (report.user_tag === "" && this.isByHandler && (isNew || this.isUndecided)) {
      this.isUndecided = true;
      if (isNew) this.holdCount += 1;
      return isNew ? "undecided" : "same";
    }
    return this.#adopt(report.user_tag, report.by_handler);
  }

  /**
   * @param {LoginReport} report
   * @returns {Verdict}
   */
  handlePush(report) {
    // A resume replays pushes that its handshake has already covered.
    if (!(report.serial > this.#serial)) return "same";

    this.#serial = report.serial;
    return this.#adopt(report.user_tag, report.by_handler);
  }

  /** The gate or the application has rejected the credentials. */
  handleDenial() {
    const denied = this.#tag || this.#deniedTag;
    const verdict = this.#adopt("", false);
    this.#deniedTag = denied;
    return verdict;
  }

  /**
   * The server can't confirm the previous session's user, so this one counts as a guest's.
   * @returns {Verdict}
   */
  handleNoReport() {
    this.isReported = false;
    this.renewal = null;
    return this.#adopt("");
  }

  /**
   * @param {string} tag
   * @returns {Verdict}
   */
  #adopt(tag, isByHandler = false) {
    // A page that logs in by handler starts as a guest on every load.
    const previous = isByHandler && !this.#hasHadUser ? null : this.#tag;
    // A denied client was never a guest, so the calls that have waited since then are still that user's.
    const isSuccessor = this.#deniedTag !== "" && this.#deniedTag !== tag;

    this.#deniedTag = "";
    this.#hasHadUser ||= Boolean(tag);
    this.#tag = tag;
    this.isByHandler = isByHandler;
    this.isUndecided = false;

    if (previous === null || previous === tag) return "same";
    return previous === "" && !isSuccessor ? "signedIn" : "changed";
  }
}
