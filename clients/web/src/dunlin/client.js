// The client that applications use. dunlin.d.ts describes its members in full.
import { moduleAllowProxies } from "../shared/proxies.js";
import { DunlinError, aborted } from "./errors.js";
import { inexactError } from "./integers.js";
import { socketUrl } from "./options.js";
import { watchPage } from "./page.js";
import { Parts } from "./parts.js";
import { MESSAGE } from "./protocol.js";
import { VERSION } from "./version.js";

/** @import { RequestOptions } from "./calls.js" */
/** @import { Options } from "./parts.js" */
/** @import { StayOptions } from "./stays.js" */

/**
 * sync.js and channels.js can't show any data without these. They name their version when they listen, so a
 * copy from another release fails even if it has no check of its own.
 */
const MODULE_EVENTS = new Set(["$login", "$patch"]);

/**
 * Creates a client, which connects in the background; `await client.ready()` waits for the connection.
 * @param {string | URL} url
 * @param {Options} [options]
 */
export function connect(url, options) {
  return new Client(url, options);
}

/** A client of one gate. Created by `connect`. */
export class Client {
  /**
   * "connecting", "connected", "dropped" (it will reconnect) or "closed" (permanently).
   * @type {import("../../dunlin.js").State}
   */
  state = "connecting";
  /** The error that caused the "dropped" or "closed" state. @type {DunlinError | null} */
  reason = null;
  /** The last round-trip time in milliseconds. @type {number | null} */
  rtt = null;
  /** The server's last handshake: `{ code, sys, user }`. @type {any} */
  handshake = null;
  /** Whether that handshake reported the `api` version as unsupported. */
  isOutdated = false;
  /** The latest login data, or the `user` function's error. @type {{ user?: unknown, error?: unknown }} */
  moduleLogin = {};
  /** How often the client has discarded a previous user's calls. */
  moduleUserChanges = 0;

  /** @type {Parts} */
  #parts;

  /**
   * @param {string | URL} url
   * @param {Options} options
   */
  constructor(url, options = {}) {
    this.#parts = new Parts(this, socketUrl(url), options, moduleAllowProxies(this));

    watchPage(this.#parts);
    this.#parts.driver.handle({ type: "open" });
  }

  get moduleIdentity() {
    return this.#parts.identity;
  }

  /** Resolves when connected. Rejects when closed. */
  ready() {
    if (this.state === "connected") return Promise.resolve(this);
    if (this.state === "closed") return Promise.reject(this.reason);
    return this.#parts.driver.waitForConnection();
  }

  /**
   * Sends a request. Resolves with the response body, or rejects with a `DunlinError`.
   * @param {string} route
   * @param {unknown} [body]
   * @param {RequestOptions} options
   */
  async request(route, body, options = {}) {
    const { calls, connection, driver } = this.#parts;
    if (options.signal?.aborted) throw aborted(options.signal);

    const isQueued = this.#isDetached() || connection.isChangingGates;
    const error = (isQueued ? null : this.#sendError()) ?? calls.limitError();
    if (error) throw error;

    return calls.request(isQueued ? null : driver.link, route, body, options);
  }

  /**
   * Sends a notification, or queues it while the session may resume. Returns `false` if it can do neither,
   * because the client is disconnected or the send buffer is full.
   * @param {string} route
   * @param {unknown} [body]
   */
  notify(route, body) {
    const { calls, driver } = this.#parts;
    const message = { type: MESSAGE.notify, id: null, route, body };
    const packet = calls.encode(message);
    if (this.#isDetached()) return calls.offer(message, packet.length);
    if (this.#sendError()) return false;

    driver.link?.sendData(packet, null);
    return true;
  }

  /**
   * Makes a call that enters a room, and makes it again whenever the client may have left the room or missed
   * pushes. `entered` receives each response. Returns a function that stops this; its `repeat` method makes
   * the call again.
   * @param {string} route
   * @param {unknown} body
   * @param {(response: any) => void} entered
   * @param {StayOptions} [options]
   */
  stay(route, body, entered, options = {}) {
    return this.#parts.stays.add(route, body, entered, options);
  }

  /** Stops returning to the rooms that the session leaves. @param {{ service: string, room?: string }} seat */
  moduleEndStays(seat) {
    const { gatherer, stays } = this.#parts;
    gatherer?.handleLeft(seat);
    stays.leave(seat);
  }

  /** Whether the gate accepts the `$member.follow` and `$member.release` notifications. */
  get takesMemberCalls() {
    return this.handshake?.sys?.caps?.includes("member/1") ?? false;
  }

  /**
   * Ties the session's membership in a service or room to a handle. Returns the function that releases it.
   * @param {string} service
   * @param {string} [room]
   * @param {boolean} [moduleOutlastsPage]
   */
  tie(service, room, moduleOutlastsPage = false) {
    const { ties } = this.#parts;
    const id = JSON.stringify({ service, room });
    ties.add(id, moduleOutlastsPage);

    const release = () => ties.count(id, -1);
    release.moduleForget = () => ties.forget(id);
    return release;
  }

  /** Resolves with the round-trip time in milliseconds. @param {RequestOptions} options */
  async ping(options = {}) {
    const { calls, heartbeat } = this.#parts;
    if (options.signal?.aborted) throw aborted(options.signal);

    const error = this.#sendError() ?? calls.limitError();
    if (error) throw error;

    return heartbeat.measure(options);
  }

  /**
   * Checks the connection, and replaces it if it's dead. Resolves with `true` if the server responded.
   * @param {{ timeout?: number }} options
   */
  check(options = {}) {
    return this.#parts.heartbeat.check(options);
  }

  /**
   * Renews the login now, and then emits `$renewed`, on which denied channels subscribe again.
   * @param {unknown} [user] Default: the option `user`. Once accepted, it replaces a fixed value of that
   *   option.
   */
  renewLogin(user) {
    return this.#parts.login.renew(user);
  }

  /** Reports an integer that has become NaN. @param {string} source @param {string} integer */
  moduleReportInexact(source, integer) {
    this.#parts.listeners.reportInexact(inexactError(source, integer));
  }

  /** Has the gate check the login soon, because the user may have changed. */
  moduleCheckLogin() {
    this.#parts.login.check();
  }

  /**
   * Adds a listener for a route's pushes or a client event. Returns a function that removes it.
   * @param {string} name
   * @param {(value: any) => void} fn
   * @param {{ binary?: boolean, copy?: boolean, moduleVersion?: string }} [options]
   */
  on(name, fn, { binary = false, copy = true, moduleVersion } = {}) {
    if (MODULE_EVENTS.has(name) && moduleVersion !== VERSION) {
      throw new Error(`only the modules of dunlin ${VERSION} can listen to ${name}: replace all of the client's files with \`dunlin source\``);
    }
    return this.#parts.listeners.add(name, { fn, binary, copy });
  }

  /** Calls `fn`, and reports anything it throws as a listener error. @param {() => void} fn */
  callListener(fn) {
    this.#parts.listeners.call(fn);
  }

  /** Closes the client permanently. Pending requests are rejected with the code "closed". */
  close() {
    this.#parts.driver.lose(new DunlinError("closed", "the client was closed"));
  }

  /** Whether the client is disconnected, but may resume its session on the next connection. */
  #isDetached() {
    const { connection, session } = this.#parts;
    const isBetween = this.state === "connecting" || this.state === "dropped" || connection.phase === "switching";
    return isBetween && Boolean(session?.token);
  }

  /** The error for a message that can't be sent now, or `null`. */
  #sendError() {
    const { connection, driver, options } = this.#parts;
    if (this.state !== "connected") return new DunlinError("not_connected", `the client is ${this.state}`);
    if (connection.phase === "leaving") return new DunlinError("not_connected", "the server is shutting down");

    const buffered = driver.link?.socket.bufferedAmount ?? 0;
    if (buffered <= options.maxBuffered) return null;
    return new DunlinError("overflow", `${buffered} bytes are still buffered`);
  }
}
