// Tracks who a client is logged in as, and why it isn't.
//
// The client announces each change of user that its gate reports. With an older gate or older defaults, users
// are told apart by the `sub` of a JWT. The token isn't verified, because the result only decides what to
// hide. Without a `sub`, any new session may then belong to another user.
import { DunlinError } from "../../dunlin.js";
import { httpStatusOf, isDenial } from "../shared/status.js";
import { legacyOf } from "./compat.js";

/** @import { Client, SyncStatus } from "./channel.js" */
/** @typedef {import("../../channels.js").OwnedHandle} Handle */
/**
 * `guest`: the gate reports that a guest has signed in. `user`: any other sign-in or sign-out. `session`: an
 * unknown user has a new session. `status`: anything else.
 * @typedef {"guest" | "user" | "session" | "status"} LoginChange
 */

/** @type {WeakMap<Client, Login>} */
const logins = new WeakMap();

/** One client's login. It lives as long as the client, so that later handles know about earlier failures. */
export class Login {
  /** Set from a 401 or 403 of the `user` function until its next success. @type {DunlinError | null} */
  denial = null;
  /** Why the last connection attempt failed, until one succeeds. @type {DunlinError | null} */
  outage;
  /** How often the session's user has changed. */
  userCount = 0;
  /** How many new sessions had an unknown user. */
  unknownCount = 0;

  #client;
  /** The latest token's user: `null` if unknown, `undefined` at first. @type {string | null | undefined} */
  #subject;
  /** The same for the token that the session has. @type {string | null | undefined} */
  #sessionSubject;
  /** The client's count of user changes when it last connected. */
  #userChanges;
  /** @type {Set<{ fn: (change: LoginChange) => void }>} */
  #listeners = new Set();

  /** @param {Client} client */
  static of(client) {
    const login = logins.get(client) ?? new Login(client);
    logins.set(client, login);
    return login;
  }

  /** @param {Client} client */
  constructor(client) {
    this.#client = client;
    this.#userChanges = client.moduleUserChanges;
    this.outage = client.state === "dropped" ? client.reason : null;
    this.#handleLogin();

    client.on("$login", () => this.#handleLogin());
    client.on("$user", (verdict) => this.#handleUser(verdict));
    client.on("state", ({ previous, resume }) => this.#handleState(previous, resume?.outcome === "gap"));
    client.on("reconnect", () => this.#handleNewSession());
    client.on("$renewed", () => this.#adoptSubject());
  }

  /** Whether another user has signed in, while the session still belongs to the previous one. */
  get isSuperseded() {
    return !this.#isReported && Boolean(this.#sessionSubject) && this.#subject !== this.#sessionSubject;
  }

  get #isReported() {
    return this.#client.moduleIdentity?.isReported ?? false;
  }

  /** @param {(change: LoginChange) => void} fn */
  listen(fn) {
    const listener = { fn };
    this.#listeners.add(listener);
    return () => void this.#listeners.delete(listener);
  }

  /** @param {"signedIn" | "changed" | "undecided"} verdict */
  #handleUser(verdict) {
    if (verdict === "changed") this.userCount += 1;
    if (verdict === "undecided") this.unknownCount += 1;

    // A denial has already been announced.
    if (verdict === "undecided" || this.denial) this.#emit("status");
    else this.#emit(verdict === "signedIn" ? "guest" : "user");
  }

  #handleLogin() {
    const outcome = this.#client.moduleLogin ?? {};
    if ("user" in outcome) this.#handleSubject(outcome.subject ?? null);
    else this.#handleFailure(outcome.error);
  }

  /** @param {string | null} subject */
  #handleSubject(subject) {
    const isFirst = this.#subject === undefined;
    const hasChanged = this.denial !== null || (!isFirst && subject !== this.#subject);
    this.denial = null;
    this.#subject = subject;
    if (isFirst || this.#client.handshake === null) this.#sessionSubject = subject;

    if (hasChanged) this.#emit(this.#isReported ? "status" : "user");
  }

  /** @param {unknown} cause */
  #handleFailure(cause) {
    const status = deniedStatusOf(cause, this.#client);
    if (status === null || this.denial) return;

    this.denial = new DunlinError(status, `failed to get a login: the application responded with ${status}`, { cause });
    this.#emit("user");
  }

  /**
   * @param {string} previous
   * @param {boolean} hasGap
   */
  #handleState(previous, hasGap) {
    const { state, reason } = this.#client;
    // Every deployment ends connections, so only a failed attempt is an outage.
    if (state === "dropped" && previous === "connecting") this.outage = reason;
    if (state === "connected") this.#handleConnected(hasGap);
    this.#emit("status");
  }

  /** @param {boolean} hasGap */
  #handleConnected(hasGap) {
    const hasUserChanged = this.#userChanges !== this.#client.moduleUserChanges;
    this.#userChanges = this.#client.moduleUserChanges;
    this.outage = null;
    if (this.#isReported) this.#sessionSubject = this.#subject;

    // A restored page can continue the next user's session, without a `reconnect` event.
    if (hasGap && hasUserChanged) this.#handleNewSession();
  }

  #handleNewSession() {
    this.#adoptSubject();
    if (this.#subject || this.#isReported) return;

    this.unknownCount += 1;
    this.#emit("session");
  }

  #adoptSubject() {
    if (this.isSuperseded) this.userCount += 1;
    this.#sessionSubject = this.#subject;
    this.#emit("status");
  }

  /** @param {LoginChange} change */
  #emit(change) {
    for (const listener of Array.from(this.#listeners)) {
      if (this.#listeners.has(listener)) this.#client.callListener(() => listener.fn(change));
    }
  }
}

/** Decides whether the data from a series of handles must be hidden, because it's a previous user's. */
export class Ownership {
  #client;
  #login;
  /** @type {Handle | null} */
  #handle = null;
  /** The login's counts when a handle last became live. */
  #confirmed;
  /** Whether a handle was denied since then. */
  #wasDenied = false;

  /** @param {Client} client */
  constructor(client) {
    this.#client = client;
    this.#login = Login.of(client);
    this.#confirmed = this.#counts();
  }

  get isLost() {
    const { denial, isSuperseded, userCount, unknownCount } = this.#login;
    if (denial || (isSuperseded && !legacyOf(this.#client).hooksWaitForNextSession)) return true;
    if (this.#handle?.status.state === "live") return false;
    return userCount !== this.#confirmed.userCount || (this.#wasDenied && unknownCount !== this.#confirmed.unknownCount);
  }

  /** @param {Handle} handle It replaces the previous one. */
  follow(handle) {
    this.#handle = handle;
    handle.watchStatus(({ state, reason, error }) => {
      if (state === "live") {
        this.#confirmed = this.#counts();
        this.#wasDenied = false;
      } else if (reason === "removed" || isDenial(error?.code)) {
        this.#wasDenied = true;
      }
    });
  }

  /** @param {() => void} fn Called when the login or the current handle may have changed `isLost`. */
  listen(fn) {
    const unlisten = this.#login.listen(fn);
    const unwatch = this.#handle?.watchStatus(fn);
    return () => {
      unlisten();
      unwatch?.();
    };
  }

  #counts() {
    const { userCount, unknownCount } = this.#login;
    return { userCount, unknownCount };
  }
}

/**
 * The 401 or 403 in an HTTP library's error or a thrown `Response`; otherwise `null`.
 * @param {any} error
 * @param {Client} [client] The rows.js of 0.1.5 passes none.
 */
export function deniedStatusOf(error, client) {
  const readsAllFields = client && legacyOf(client).listsReadOnlyStatusFields === false;
  const status = readsAllFields ? httpStatusOf(error) : (error?.status ?? error?.response?.status);
  return isDenial(status) ? Number(status) : null;
}
