// Tracks who a client is logged in as, and why it isn't.
import { DunlinError, VERSION } from "../../dunlin.js";
import { moduleOriginalOf } from "../../sync.js";
import { httpStatusOf, isDenial } from "../shared/status.js";

/** @import { Client, SyncStatus } from "./channel.js" */
/** @typedef {import("../../channels.js").OwnedHandle} Handle */
/**
 * `guest`: the gate reports that a guest has signed in. `user`: any other sign-in or sign-out. `status`:
 * anything else.
 * @typedef {"guest" | "user" | "status"} LoginChange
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
  /** How many new sessions had to wait for a handler to log in their user. */
  unknownCount = 0;

  #client;
  /** @type {Set<{ fn: (change: LoginChange) => void }>} */
  #listeners = new Set();

  /** @param {Client} client */
  static of(client) {
    client = moduleOriginalOf(client);
    const login = logins.get(client) ?? new Login(client);
    logins.set(client, login);
    return login;
  }

  /** @param {Client} client */
  constructor(client) {
    this.#client = client;
    this.outage = client.state === "dropped" ? client.reason : null;
    this.#handleLogin();

    client.on("$login", () => this.#handleLogin(), { moduleVersion: VERSION });
    client.on("$user", (verdict) => this.#handleUser(verdict));
    client.on("state", ({ previous }) => this.#handleState(previous));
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
    if ("user" in outcome) this.#handleSuccess();
    else this.#handleFailure(outcome.error);
  }

  #handleSuccess() {
    if (this.denial === null) return;
    this.denial = null;

    // The first gate has no previous user to compare with, so the client won't announce this sign-in.
    this.#emit(this.#client.moduleIdentity?.isReported ? "status" : "user");
  }

  /** @param {unknown} cause */
  #handleFailure(cause) {
    const status = deniedStatusOf(cause);
    if (status === null || this.denial) return;

    this.denial = new DunlinError(status, `failed to get a login: the application responded with ${status}`, { cause });
    this.#emit("user");
  }

  /** @param {string} previous */
  #handleState(previous) {
    const { state, reason } = this.#client;
    // Every deployment ends connections, so only a failed attempt is an outage.
    if (state === "dropped" && previous === "connecting") this.outage = reason;
    if (state === "connected") this.outage = null;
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
  #login;
  /** @type {Handle | null} */
  #handle = null;
  /** The login's counts when a handle last became live. */
  #confirmed;
  /** Whether a handle was denied since then. */
  #wasDenied = false;

  /** @param {Client} client */
  constructor(client) {
    this.#login = Login.of(client);
    this.#confirmed = this.#counts();
  }

  get isLost() {
    const { denial, userCount, unknownCount } = this.#login;
    if (denial) return true;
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
 */
export function deniedStatusOf(error) {
  const status = httpStatusOf(error);
  return isDenial(status) ? status : null;
}
