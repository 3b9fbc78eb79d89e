// Subscribes to a channel, and delivers its items in order.
//
// Invariants: `position` comes from the last delivered item or response; once `subscribe` is due, pushes are
// ignored until its last page, which includes all items so far; the session is a channel member while the
// client has a handle for that channel.
import { DunlinError } from "../../dunlin.js";
import { moduleAllowProxies, moduleFollow, moduleOriginalOf } from "../../sync.js";
import { runtime } from "./runtime.js";

/** @typedef {import("../../dunlin.js").Client<any>} Client */
/** @typedef {import("../../channels.js").Item} Item */
/** @typedef {import("../../channels.js").SubscribeOptions} SubscribeOptions */
/** @typedef {import("../../sync.js").SyncStatus} SyncStatus */
/**
 * @typedef {{ position: string, event?: string, body?: unknown, body_base64?: string, from?: string }}
 *   WireItem
 */

/** Error codes with which a channel rejects the content of a user's info. */
const INVALID_INFO = [400, 403, 413, "invalid", "too_long"];
/** Subscription errors that a different login may resolve. @type {(number | string)[]} */
const DENIED = [401, 403];
/** How long a read waits for the subscription. */
const LIVE_WAIT_MS = 10_000;

/** @type {WeakMap<Client, Map<string, Seat>>} */
const seatsOf = new WeakMap();

/**
 * Subscribes to a channel, and resubscribes whenever items may be missing.
 * @param {Client} client
 * @param {string} name
 * @param {SubscribeOptions} [options]
 */
export function subscribe(client, name, options = {}) {
  if (!/^[\w-]+:./s.test(name)) throw new TypeError(`invalid channel name "${name}": use a namespace, a colon and a key, such as "chat:pond"`);
  return new Channel(moduleOriginalOf(client), name, options);
}

/** The handle that `subscribe` returns. */
class Channel {
  /** @type {SyncStatus} */
  status = { state: "joining", reason: null, error: null };

  #notifyStores;
  #client;
  #seat;
  /** Body of the next `subscribe`. */
  #ask;
  #stay;
  /** Whether `subscribe` has returned since it was last due, and whether it ever has. */
  #isCurrent = false;
  #hasEntered = false;
  /** Whether the page has unsubscribed, because the user has left it. */
  #isHidden = false;
  /** Whether the latest `subscribe` was denied, and whether any has succeeded in the current session. */
  #isDenied = false;
  #hasEnteredInSession = false;
  /** @type {Set<{ topic: string, fn: (...values: any[]) => void }>} */
  #listeners = new Set();
  /** @type {(() => void)[]} */
  #cleanups = [];
  /** @type {import("../../sync.js").Synced | null} */
  #presence = null;

  /**
   * @param {Client} client
   * @param {string} name
   * @param {SubscribeOptions} options
   */
  constructor(client, name, { since, last, data, retryDenied }) {
    this.name = name;
    this.#notifyStores = moduleAllowProxies(this);
    this.#proxyPresence();
    this.#client = client;
    this.#seat = Seat.take(client, name);
    this.#ask = { key: this.#seat.key, since: since || undefined, last, data, pages: true };
    this.#stay = client.stay(`${this.#seat.service}.subscribe`, this.#ask, (answer) => this.#handleAnswer(answer), {
      rooms: false,
      entering: () => {
        this.#isDenied = false;
        this.#handleDue();
      },
      failed: (error, isRetried) => {
        this.#isDenied = DENIED.includes(error.code);
        const isKept = isRetried || (retryDenied && this.#isDenied);
        return isKept ? this.#update(error) : this.#end("refused", error);
      },
    });
    // This also retries a running call, which may still fail under the previous login.
    if (retryDenied) this.#cleanups.push(client.on("$renewed", () => this.#isCurrent || this.#stay.repeat()));
    this.#cleanups.push(
      this.#stay,
      client.on("state", ({ resume }) => this.#handleConnection(resume?.outcome === "resumed")),
      client.on("reconnect", () => (this.#hasEnteredInSession = false)),
      client.on("$channel.item", (push) => push?.channel === name && this.#handlePush(push)),
      client.on("$channel.event", (push) => push?.channel === name && this.#handlePassing(push)),
      client.on("$user", () => this.#seat.checkUser()),
      client.on("$pagehide", () => this.#handlePageHide()),
      client.on("$unload", () => this.#handlePageHide()),
      // Before the first response, the push refers to a previous subscription.
      client.on("$channel.removed", (push) => push?.channel === name && this.#hasEntered && this.#end("removed")),
      client.on("$room.lost", (event) => this.#handleLoss(event)),
      client.on("$room.ended", (event) => this.#handleLoss(event)),
      // A previous handle's `unsubscribe` causes this too, usually before this handle's response.
      client.on("$room.left", (event) => this.#isCurrent && this.#handleLoss(event)),
    );
    if (client.state === "closed") this.#end("disconnected", client.reason);
  }

  get position() {
    return this.#ask.since;
  }

  /**
   * @param {string} event
   * @param {(body: any, item: Item) => void} fn
   */
  on(event, fn) {
    return this.#listen(event === "reset" ? event : `application:${event}`, fn);
  }

  /**
   * @param {string} event
   * @param {(body: any, item: Item) => void} fn
   */
  onClient(event, fn) {
    return this.#listen(`client:${event}`, fn);
  }

  /** @param {(item: Item) => void} fn */
  onItem(fn) {
    return this.#listen("item", fn);
  }

  /** @param {(erasure: import("../../channels.js").Erasure) => void} fn */
  onErased(fn) {
    return this.#listen("erased", fn);
  }

  /** @param {() => void} fn */
  onCut(fn) {
    return this.#listen("cut", fn);
  }

  /** @param {(status: SyncStatus) => void} fn */
  watchStatus(fn) {
    const remove = this.#listen("status", fn);
    this.#client.callListener(() => fn(this.status));
    return remove;
  }

  /** For `whenLive`. */
  get moduleUserChanges() {
    return this.#client.moduleUserChanges;
  }

  get moduleIdentity() {
    return this.#client.moduleIdentity;
  }

  /** @param {() => void} fn */
  moduleWatchUser(fn) {
    return this.#client.on("$identity", fn);
  }

  get modulePresence() {
    return this.#presence;
  }

  presence() {
    if (this.#presence && (this.#presence.status.state !== "ended" || this.#isEnded)) return this.#presence;
    /** @type {import("../../sync.js").EntranceHooks | undefined} */
    let hooks;
    const presence = moduleFollow(this.#client, this.#seat.service, this.#seat.key, (given) => {
      hooks = given;
      return [this.#listen("due", given.entering), this.#listen("entered", given.entered), this.#listen("ended", given.ended)];
    });
    if (this.status.reason !== null) hooks?.ended(this.status.reason, this.status.error);
    else if (this.#isCurrent) hooks?.entered(null, null);
    return (this.#presence = presence);
  }

  /** @param {unknown} info */
  setInfo(info) {
    if (this.#isEnded) return;
    this.#seat.checkUser();
    this.#seat.info = info;
    if (this.#isCurrent) this.#seat.sendInfo();
  }

  /** @param {Record<string, unknown>} fields */
  updateInfo(fields) {
    this.#seat.checkUser();
    const before = this.#seat.info;
    const info = { ...(typeof before === "object" && !Array.isArray(before) ? before : null), ...fields };
    for (const [name, value] of Object.entries(fields)) if (value === null) Reflect.deleteProperty(info, name);
    this.setInfo(info);
  }

  /**
   * @param {string} event
   * @param {unknown} [body]
   */
  async send(event, body) {
    return (await this.#request("send", { event, body })).position;
  }

  /**
   * @param {string} event
   * @param {unknown} [body]
   */
  async pass(event, body) {
    await this.#request("pass", { event, body });
  }

  /** @param {{ before?: string, after?: string, limit?: number }} [page] */
  async history({ before, after, limit } = {}) {
    const page = await this.#read("history", { before, after, limit });
    const items = page.items.filter((/** @type {WireItem} */ wire) => !isOfErasure(wire)).map(itemOf);
    return page.cut ? { items, next: page.next, isCut: true } : { items, next: page.next };
  }

  /** @param {{ after?: string }} [page] */
  members({ after } = {}) {
    return this.#read("members", { after });
  }

  close() {
    this.#end("left");
  }

  /** A store wraps fields but not the results of methods, so `presence` returns its handle through a field. */
  #proxyPresence() {
    const { presence } = this;
    this.presence = function () {
      const handle = presence();
      const proxy = this?.modulePresence;
      return proxy && moduleOriginalOf(proxy) === handle ? proxy : handle;
    };
  }

  get #isEnded() {
    return this.status.state === "ended";
  }

  /**
   * @param {string} method
   * @param {object} fields
   */
  async #request(method, fields) {
    if (this.#isEnded) throw new DunlinError("closed", `the subscription to ${this.name} has ended: ${this.status.reason}`);
    return this.#client.request(`${this.#seat.service}.${method}`, { key: this.#seat.key, ...fields });
  }

  /**
   * Waits for the subscription, and then sends a request. After a timeout, the request reports the cause.
   * @param {string} method
   * @param {object} fields
   */
  async #read(method, fields) {
    const isSettled = () => this.status.state === "live" || this.#isEnded;
    if (!isSettled()) {
      await new Promise((resolve) => {
        const finish = () => resolve([remove(), clearTimeout(timer)]);
        const remove = this.#listen("status", () => isSettled() && finish());
        const timer = setTimeout(finish, LIVE_WAIT_MS);
      });
    }
    return this.#request(method, fields);
  }

  /**
   * @param {string} topic
   * @param {(...values: any[]) => void} fn
   */
  #listen(topic, fn) {
    const listener = { topic, fn };
    this.#listeners.add(listener);
    return () => void this.#listeners.delete(listener);
  }

  /**
   * @param {string} topic
   * @param {...unknown} values
   */
  #emit(topic, ...values) {
    for (const listener of Array.from(this.#listeners)) {
      // An earlier listener may have removed this one, or closed the handle.
      if (listener.topic === topic && this.#listeners.has(listener)) this.#client.callListener(() => listener.fn(...values));
    }
    this.#notifyStores();
  }

  /** @param {boolean} isResumed */
  #handleConnection(isResumed) {
    const { state, reason } = this.#client;
    if (state === "closed") this.#end("disconnected", reason);
    else if (state === "connected" && !isResumed) this.#handleDue();
    else if (this.#isHidden) this.#stay.repeat();
    else this.#update();
  }

  /**
   * Keeps the user in presence for the linger time. Otherwise they would stay for the whole grace period if
   * the session outlives the page, and leave immediately if it doesn't.
   */
  #handlePageHide() {
    // Without a subscription the notification would fail, which the node logs.
    const mayBeMember = this.#hasEnteredInSession || !this.#isDenied;
    if (mayBeMember) this.#client.notify(`${this.#seat.service}.unsubscribe`, { key: this.#seat.key, linger: true });

    this.#handleDue();
    this.#isHidden = true;
  }

  /** @param {{ service: string, room: string } | undefined} event */
  #handleLoss(event) {
    if (event?.service === this.#seat.service && event.room === this.#seat.key) this.#stay.repeat();
  }

  #handleDue() {
    this.#isCurrent = this.#isHidden = false;
    // An `unsubscribe` must not follow this call, and the info is sent after the response.
    this.#seat.cancelCall();
    this.#emit("due");
    this.#update();
  }

  /**
   * @param {{ position: string, items: WireItem[], recovered?: boolean, more?: boolean, cut?: boolean }}
   *   response
   */
  #handleAnswer({ position, items, recovered, more, cut }) {
    this.#hasEntered = true;
    this.#hasEnteredInSession = true;
    if (recovered === false) this.#emit("reset");
    if (cut) this.#emit("cut");
    for (const item of items) this.#deliver(item);
    if (this.#isEnded) return;
    this.#ask.since = position;
    if (more) return this.#stay.repeat();
    this.#isCurrent = true;
    // The info goes first, so that the presence snapshot includes it.
    this.#seat.sendInfo();
    this.#emit("entered");
    this.#update(null);
  }

  /** @param {WireItem} push Without an event, it carries only the channel's position. */
  #handlePush(push) {
    const { items, time } = distance(this.position, push.position);
    if (!this.#isCurrent || push.position === this.position || (items < 0 && time < 0)) return;
    if (push.event !== undefined && items === 1 && time > 0) this.#deliver(push);
    else this.#stay.repeat();
  }

  /** @param {WireItem} push It shares its position with the channel's newest item. */
  #handlePassing(push) {
    if (push.position !== this.position) this.#handlePush({ position: push.position });
    else if (this.#isCurrent) this.#emitEvent({ ...itemOf(push), isPassing: true });
  }

  /** @param {WireItem} wire */
  #deliver(wire) {
    if (this.#isEnded) return;
    const item = itemOf(wire);
    this.#ask.since = item.position;
    if (!isOfErasure(wire)) {
      this.#emitEvent(item);
      this.#emit("item", item);
    } else if (item.body) {
      this.#emit("erased", { position: item.position, positions: item.body.positions ?? [], all: item.body.all === true });
    }
  }

  /** @param {Item} item */
  #emitEvent(item) {
    this.#emit(`${item.from === undefined ? "application" : "client"}:${item.event}`, item.body, item);
  }

  /** @param {DunlinError | null} error */
  #update(error = this.status.error) {
    if (this.#isEnded) return;
    const isLive = this.#isCurrent && this.#client.state === "connected";
    const state = isLive ? "live" : this.status.state === "joining" ? "joining" : "returning";
    if (state === this.status.state && error === this.status.error) return;
    this.status = { state, reason: null, error };
    this.#emit("status", this.status);
  }

  /**
   * @param {string} reason
   * @param {DunlinError | null} error
   */
  #end(reason, error = null) {
    if (this.#isEnded) return;
    this.status = { state: "ended", reason, error };
    this.#isCurrent = false;
    for (const cleanup of this.#cleanups.splice(0)) cleanup();
    // This is needed even after a removal or rejection: a `subscribe` may be in flight, or a previous one may
    // still be in effect.
    this.#seat.release();
    this.#emit("ended", reason, error);
    this.#emit("status", this.status);
    this.#listeners.clear();
  }
}

/** A session's membership in one channel, shared by all of the client's handles. */
class Seat {
  /** The last info passed to `setInfo`. @type {unknown} */
  info = undefined;
  /** @type {unknown} */
  #acceptedInfo = undefined;
  /** Identifies the user whom the info describes. */
  /** @type {number | undefined} */
  #userChanges = 0;
  #client;
  #forget;
  #count = 0;
  /** Stops retrying `set_info` or `unsubscribe`. */
  #endCall = () => {};

  /**
   * @param {Client} client
   * @param {string} name
   */
  static take(client, name) {
    const seats = seatsOf.get(client) ?? new Map();
    /** @type {Seat} */
    const seat = seats.get(name) ?? new Seat(client, name, () => seats.delete(name));
    seatsOf.set(client, seats.set(name, seat));
    seat.#count += 1;
    return seat;
  }

  /**
   * @param {Client} client
   * @param {string} name
   * @param {() => void} forget
   */
  constructor(client, name, forget) {
    const colon = name.indexOf(":");
    this.service = `$channel:${name.slice(0, colon)}`;
    this.key = name.slice(colon + 1);
    this.#client = client;
    this.#forget = forget;
  }

  /** The last handle unsubscribes. Any permanent error means that the session isn't a member. */
  release() {
    this.#count -= 1;
    if (this.#count > 0) return;
    this.info = this.#acceptedInfo = undefined;
    this.#call("unsubscribe", {}, true, this.#forget);
  }

  /** Forgets a previous user's info, which must not describe the next one. */
  checkUser() {
    if (this.#userChanges === this.#client.moduleUserChanges) return;
    this.#userChanges = this.#client.moduleUserChanges;
    if (this.info !== undefined) this.cancelCall();
    this.info = this.#acceptedInfo = undefined;
  }

  sendInfo() {
    this.checkUser();
    const { info } = this;
    if (info === undefined) return;
    this.#call("set_info", { info }, false, (error) => {
      if (!error) this.#acceptedInfo = info;
      else if (INVALID_INFO.includes(error.code)) this.info = this.#acceptedInfo;
    });
  }

  cancelCall() {
    this.#endCall();
  }

  /**
   * Retries a call until it has a final result, or the next call replaces it.
   * @param {string} method
   * @param {object} fields
   * @param {boolean} silent Whether the client's event `error` omits its errors.
   * @param {(error?: DunlinError) => void} done
   */
  #call(method, fields, silent, done) {
    const finish = (/** @type {DunlinError | undefined} */ error) => {
      this.cancelCall();
      done(error);
    };
    this.cancelCall();
    this.#endCall = this.#client.stay(`${this.service}.${method}`, { key: this.key, ...fields }, () => finish(undefined), {
      rooms: false,
      silent,
      failed: (error, isRetried) => isRetried || finish(error),
    });
  }
}

/**
 * How far a position is after another one, in items and in time.
 * @param {string | undefined} before
 * @param {string} position
 */
function distance(before, position) {
  const [[numberBefore, timeBefore], [number, time]] = [before, position].map((text) => String(text).split("-").map(Number));
  return { items: number - numberBefore, time: time - timeBefore };
}

/**
 * Whether this is the notice of an erasure, or an erased item, which has no body. A stored history can
 * contain clients' items with this event, so only an item without a sender counts.
 * @param {WireItem} wire
 */
function isOfErasure({ event, from }) {
  return event === "$erased" && from === undefined;
}

/**
 * @param {WireItem} wire
 * @returns {Item}
 */
function itemOf({ position, event = "", body, body_base64: base64, from }) {
  return { position, event, body: base64 === undefined ? body : Uint8Array.from(runtime.atob(base64), (byte) => byte.charCodeAt(0)), from };
}
