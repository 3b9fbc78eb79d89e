// The client that applications use.
import { bytesOf, concat, toBytes, toJson } from "./bytes.js";
import { Deadline, TIMER_MAX } from "./deadline.js";
import { askedDelay, awayDelay, backoffDelay } from "./delays.js";
import { DunlinError, aborted, isFinal, isTemporary, protocolError, socketError, tooLong } from "./errors.js";
import { Gatherer } from "./gatherer.js";
import { Inbox } from "./inbox.js";
import { Dictionary, decodeMessage, messageOf, readVarint, varint } from "./message.js";
import { DEFAULTS, RECONNECT, RELEASE, socketUrl, withDefaults } from "./options.js";
import { packetOf } from "./packet.js";
import { FLAG, MESSAGE, PACKET } from "./protocol.js";
import { randomId, runtime } from "./runtime.js";
import { Session } from "./session.js";
import { closeSocket } from "./socket.js";
import { Stay, handleRoomEvent } from "./stay.js";
import { VERSION } from "./version.js";

/** @import { Timer } from "./deadline.js" */

const REQUEST_ID_MAX = 0x7fff_ffff;

/** How long a balancer may route a moving client back to the stopping gate, and the longest retry delay. */
const MOVE_MS = 3_000;
const MOVE_DELAY_MAX_MS = 200;
/** A switch to a room's node is reported as a lost connection if it takes this long. */
const SWITCH_QUIET_MS = 1_000;
const CHECK_TIMEOUT_MS = 5_000;
/** Heartbeat interval during a check. A gate may ignore a heartbeat within a second of its own. */
const CHECK_HEARTBEAT_MS = 1_100;
/** How long a reloaded page has to reclaim the previous page's memberships. */
const TIE_GRACE_MS = 3_000;
/**
 * A login is renewed at most this long before it expires. A hidden page may run its timers only once a
 * minute.
 */
const RENEW_AHEAD_MS = 120_000;
const RENEW_PAUSE_MIN_MS = 250;
/**
 * How long a restored page waits for its tab's previous page to release the session, and how often it polls.
 */
const HANDOVER_MAX_MS = 2_000;
const HANDOVER_POLL_MS = 20;

/** Creates a client, which connects in the background; `await client.ready()` waits for the connection. */
export function connect(url, options) {
  return new Client(url, options);
}

/** A client of one gate. Created by `connect`. */
export class Client {
  /** "connecting", "connected", "dropped" (it will reconnect) or "closed" (permanently). */
  state = "connecting";
  /** The error that caused the "dropped" or "closed" state; otherwise `null`. */
  reason = null;
  /** The last round-trip time in milliseconds, `null` before the first measurement. */
  rtt = null;
  /** The server's last handshake: `{ code, sys, user }`. */
  handshake = null;
  /** Whether that handshake reported the `api` version as unsupported. */
  isOutdated = false;
  /** The latest login data as `{ user }`, or `{ error }` if the `user` function has failed. */
  moduleLogin = {};

  #url;
  #options;
  #retry;
  /** Listeners by name. A change replaces the array, so that a dispatch needs no copy. */
  #listeners = new Map();
  #readyCalls = [];
  /** Pending requests by ID, and pings by negative ID. */
  #pending = new Map();
  /** Requests and notifications that wait for the next connection, in order. */
  #queued = new Set();
  /** Total size of the queued notifications, in bytes. */
  #queuedLength = 0;
  /** @type {Set<Stay>} */
  #stays = new Set();
  /**
   * Handle count for each `$member.release` payload. At 0, the release is waiting for a connection.
   * @type {Map<string, number>}
   */
  #ties = new Map();
  #lastId = 0;
  #lastPing = 0;
  #attempt = null;
  #socket = null;
  /** @type {Inbox | null} */
  #inbox = null;
  #dictionary = null;
  /** @type {Record<string, Timer>} */
  #timers = { retry: 0, away: 0, ack: 0, renew: 0, ties: 0, switch: 0 };
  /** Identifies this client to gates, which treat an automatic reconnect differently from a login. */
  #identity = { client: randomId(), connection: 0 };
  /**
   * Whether the next handshake counts as a manual login, because no gate has admitted this client since it
   * was created or its page was restored.
   */
  #isManual = true;
  /** Whether the page is in the back/forward cache. */
  #isCached = false;
  /** When the login expires, if the gate has sent that time. */
  #expiresAt = null;
  /** @type {Session | null} `null` without the option `resume`. */
  #session = null;
  /** @type {Gatherer | null} `null` without the options `resume` and `gather`. */
  #gatherer = null;
  /** Whether the state is "connected" although the handshake of a switch is pending. Calls are queued. */
  #isSwitching = false;
  #deadlines = { handshake: null, silence: null, probe: null };
  /** @type {Timer} */
  #heartbeatTimer = 0;
  #period = 0;
  #receivedAt = 0;
  #sentAt = 0;
  /** When the unanswered heartbeat was sent. */
  #heartbeatAt = null;
  #connectedAt = null;
  #lostAt = null;
  /** Set while the client has to move to another server: `{ error, reconnectAt }`. */
  #away = null;
  /**
   * Until this time the session is moving to another gate: failed attempts are expected, and do not count.
   */
  #movingUntil = -Infinity;
  /** Sockets to stopping servers that still owe responses, with their inboxes. */
  #draining = new Map();
  #failures = 0;
  /** How many paces the next attempt may take. */
  #paces = 2;
  /** The server's version in the last `$outdated` event. */
  #reportedApi = null;
  /** Routes of undeliverable pushes that were reported. */
  #undelivered = new Set();
  /** Removes the page event listeners. */
  #page = new runtime.AbortController();

  constructor(url, options = {}) {
    this.#url = socketUrl(url);
    const release = ["0.1.4", "0.1.5"].includes(options.defaults) ? RELEASE : null;
    if (options.defaults && !release) throw new TypeError("unknown release in options.defaults");
    this.#options = withDefaults({ ...DEFAULTS, ...release }, options);
    this.#options.WebSocket ??= runtime.WebSocket;
    if (!this.#options.WebSocket) throw new TypeError("no WebSocket in this runtime: set options.WebSocket");
    const { reconnect = release?.reconnect, defaults, trackSince, keyedEach } = options;
    this.moduleOptions = { defaults, trackSince, keyedEach };
    this.#retry = reconnect ? withDefaults(RECONNECT, reconnect === true ? {} : reconnect) : null;
    if (this.#options.resume && this.#retry) this.#session = new Session(this.#options.store, this.#url);
    if (this.#session && this.#options.gather) {
      this.#gatherer = new Gatherer(this, this.#session, this.#options, {
        dial: (hint, url) => this.#dial(this.#session.urlOf(url, this.#url, this.#options.stickyParam, hint)),
        switchTo: (socket, userData) => this.#switchTo(socket, userData),
      });
    }
    this.#watchPage();
    this.#open();
  }

  /** Resolves when connected. Rejects when closed. */
  ready() {
    if (this.state === "connected") return Promise.resolve(this);
    if (this.state === "closed") return Promise.reject(this.reason);
    return new Promise((resolve, reject) => this.#readyCalls.push({ resolve, reject }));
  }

  /** Sends a request. Resolves with the response body, or rejects with a `DunlinError`. */
  async request(route, body, options = {}) {
    if (options.signal?.aborted) throw aborted(options.signal);
    // A request waits for the next connection if the server is shutting down or the session may resume.
    const isQueued = this.#isDetached() || (this.#away !== null && this.#retry !== null && this.state !== "closed");
    const error = (isQueued ? null : this.#sendError()) ?? this.#limitError();
    if (error) throw error;
    do this.#lastId = (this.#lastId % REQUEST_ID_MAX) + 1;
    while (this.#pending.has(this.#lastId));
    const message = { type: MESSAGE.request, id: this.#lastId, route, body };
    const packet = this.#encode(message);
    const answer = this.#waitFor(message.id, options, isQueued ? this.#queue(message) : null);
    if (!isQueued) this.#sendData(packet, message.id);
    return answer;
  }

  /**
   * Sends a notification, or queues it while the session may resume. Returns `false` if it can do neither,
   * because the client is disconnected or the send buffer is full.
   */
  notify(route, body) {
    const message = { type: MESSAGE.notify, id: null, route, body };
    const packet = this.#encode(message);
    if (this.#isDetached()) {
      if (this.#queuedLength + packet.length > this.#options.maxBuffered) return false;
      this.#queuedLength += packet.length;
      this.#queue(message);
    } else {
      if (this.#sendError()) return false;
      this.#sendData(packet, null);
    }
    return true;
  }

  /**
   * Makes a call that enters a room, and makes it again whenever the client may have left the room or missed
   * pushes. `entered` receives each response. Returns a function that stops this; its `repeat` method makes
   * the call again.
   * @param {string} route
   * @param {any} body
   * @param {(answer: any) => void} entered
   * @param {{ again?: (answer: any) => [string, any?], ended?: (reason: string, error?: DunlinError) => void,
   *   entering?: () => void, failed?: (error: DunlinError, isRetried: boolean) => void, rooms?: boolean,
   *   silent?: boolean }} [options]
   */
  stay(route, body, entered, { again, ended, entering, failed, rooms = true, silent } = {}) {
    const end = () => {
      this.#stays.delete(stay);
      stay.end();
    };
    const stay = new Stay(this, [route, body], {
      now: this.#options.now,
      rooms,
      onDue: () => entering && this.#call(entering),
      onAnswer: (answer) => {
        if (again) this.#call(() => ([stay.route, stay.body] = again(answer)));
        this.#call(entered, answer);
      },
      onError: (error, isRetried) => {
        if (failed) this.#call(() => failed(error, isRetried));
        if (!silent) this.#emit("error", error);
      },
      onEnd: (...cause) => {
        end();
        if (ended) this.#call(() => ended(...cause));
      },
    });
    if (this.state !== "closed") this.#stays.add(stay);
    stay.enter();
    end.repeat = () => stay.enter();
    return end;
  }

  /** Whether the gate accepts the `$member.follow` and `$member.release` notifications. */
  get takesMemberCalls() {
    return this.handshake?.sys?.caps?.includes("member/1") ?? false;
  }

  /**
   * Ties the session's membership in a service or room to a handle. Returns the function that releases it.
   * @param {string} service
   * @param {string} [room]
   */
  tie(service, room) {
    const id = JSON.stringify({ service, room });
    const count = (/** @type {number} */ change) => {
      this.#ties.set(id, (this.#ties.get(id) ?? 0) + change);
      if (this.#session) this.#session.inheritedTies = this.#session.inheritedTies.filter((other) => other !== id);
      if (this.state === "connected") this.#release();
    };
    count(1);
    return () => count(-1);
  }

  /**
   * Leaves the rooms without handles, and stores the others for the next page. After a loss the notification
   * does not wait in the queue, where a later entry would overtake it.
   */
  #release() {
    for (const [id, count] of Array.from(this.#ties)) {
      if (count > 0 || this.#session?.inheritedTies.includes(id)) continue;
      this.#ties.delete(id);
      this.#gatherer?.handleLeft(JSON.parse(id));
      if (!this.takesMemberCalls) continue;
      const message = { type: MESSAGE.notify, id: null, route: "$member.release", body: JSON.parse(id) };
      // During a switch the entries are queued too, so the queue keeps the order.
      if (this.#isSwitching) this.#queue(message);
      else this.#sendData(this.#encode(message), null);
    }
    this.#session?.setTies(Array.from(this.#ties.keys()));
  }

  /**
   * Runs on each new connection. The previous page's ties last until this page has had time to open its
   * handles.
   */
  #continueTies(isNew) {
    const session = this.#session;
    if (isNew) for (const [id, count] of Array.from(this.#ties)) if (count === 0) this.#ties.delete(id);
    for (const id of session?.inheritedTies ?? []) this.#ties.set(id, this.#ties.get(id) ?? 0);
    this.#release();
    if (!session?.inheritedTies.length) return;
    clearTimeout(this.#timers.ties);
    this.#timers.ties = setTimeout(() => {
      session.inheritedTies = [];
      if (this.state === "connected") this.#release();
    }, TIE_GRACE_MS);
  }

  /** Resolves with the round-trip time in milliseconds. */
  async ping(options = {}) {
    if (options.signal?.aborted) throw aborted(options.signal);
    const error = this.#sendError() ?? this.#limitError();
    if (error) throw error;
    return this.#measure(options);
  }

  /** Checks the connection, and replaces it if it's dead. Resolves with `true` if the server responded. */
  async check({ timeout = CHECK_TIMEOUT_MS } = {}) {
    const socket = this.#socket;
    if (this.state === "dropped" && this.#away === null && socket === null && !this.#isCached) {
      clearTimeout(this.#timers.retry);
      this.#open();
    }
    if (!this.#canCheck()) return false;
    const heartbeats = setInterval(() => this.#sendHeartbeat(), CHECK_HEARTBEAT_MS);
    try {
      this.#sendHeartbeat();
      await this.#measure({ timeout });
      return true;
    } catch ({ code }) {
      const error = new DunlinError("silent", `no response from the server within ${timeout} ms`);
      if (code === "timeout" && this.#socket === socket) this.#disconnect(error, 0);
      return false;
    } finally {
      clearInterval(heartbeats);
    }
  }

  /**
   * Renews the login now, and then emits `$renewed`, on which denied channels subscribe again.
   * @param {unknown} [user] Default: the option `user`. Once accepted, it replaces a fixed value of that
   *   option.
   */
  async renewLogin(user) {
    const source = this.#options.user;
    const isFixed = typeof source !== "function";
    if (user === undefined) user = isFixed ? source : await this.#fetchUser();
    const response = await this.request("$login.refresh", { user });
    if (isFixed) this.#options.user = user;
    this.#setLogin({ user });
    this.#emit("$renewed");
    return response;
  }

  /** Calls the `user` function, and records its outcome without delaying the caller. */
  #fetchUser() {
    const source = this.#options.user;
    const result = Promise.resolve(source());
    result.then((user) => this.#setLogin({ user }), (error) => this.#setLogin({ error }));
    return result;
  }

  #setLogin(login) {
    this.moduleLogin = login;
    if (this.state !== "closed") this.#emit("$login");
  }

  /** Adds a listener for a route's pushes or a client event. Returns a function that removes it. */
  on(name, fn, { binary = false, copy = true } = {}) {
    const listener = { fn, binary, copy };
    this.#listeners.set(name, [...this.#listenersOf(name), listener]);
    return () => {
      const listeners = this.#listenersOf(name).filter((other) => other !== listener);
      if (listeners.length > 0) this.#listeners.set(name, listeners);
      else this.#listeners.delete(name);
    };
  }

  /** Calls `fn`, and reports anything it throws as a listener error. */
  callListener(fn) {
    this.#call(fn);
  }

  /** Closes the client permanently. Pending requests are rejected with the code "closed". */
  close() {
    if (this.state !== "closed") this.#disconnect(new DunlinError("closed", "the client was closed"));
  }

  /** Servers other than dunlin gates do not respond to heartbeats, and send no capabilities. */
  #canCheck() {
    return this.state === "connected" && this.#away === null && Boolean(this.handshake.sys?.caps?.length);
  }

  /** Whether the client is disconnected, but may resume its session on the next connection. */
  #isDetached() {
    return (this.#isSwitching || (this.state !== "connected" && this.state !== "closed")) && Boolean(this.#session?.token);
  }

  /**
   * Checks the connection when the network returns or the page becomes visible, and handles navigation away
   * from the page and back.
   */
  #watchPage() {
    const { signal } = this.#page;
    const { document, navigator } = runtime;
    const onVisible = () => {
      if (document.visibilityState === "visible" && navigator?.onLine !== false) this.check();
      this.#gatherer?.handleVisibility();
    };
    runtime.addEventListener?.("online", () => this.check(), { signal });
    document?.addEventListener?.("visibilitychange", onVisible, { signal });
    if (this.#retry === null) return;
    runtime.addEventListener?.("pagehide", ({ persisted }) => this.#leavePage(persisted), { signal });
    runtime.addEventListener?.("pageshow", ({ persisted }) => persisted && this.#restorePage(), { signal });
  }

  /** @param {boolean} isCached Whether the browser keeps the page for the Back button. */
  #leavePage(isCached) {
    if (this.state === "connected" && this.#session && (isCached || this.#options.store)) this.#emit("$pagehide");
    if (this.state === "closed") return;
    if (!this.#isCached) this.#session?.leavePage();
    if (isCached) {
      // A cached page can't respond, and must not receive the kick that the next page's login causes.
      this.#isCached = true;
      this.#restart();
    } else if (this.#session && !this.#options.store) {
      // A page that is unloaded cannot resume its session without a store.
      if (this.state === "connected") this.#emit("$unload");
      this.close();
    }
  }

  /** Connects as after a reload, because other pages of the tab may have used or ended the session. */
  #restorePage(waited = 0) {
    if (this.state === "connected" || this.state === "connecting") this.#restart();
    if (this.state === "closed") return;
    clearTimeout(this.#timers.retry);
    // Chromium shows this page before it hides the other one, which still owns the session.
    if (this.#isCached && this.#session?.isTaken() && waited < HANDOVER_MAX_MS) {
      this.#timers.retry = setTimeout(() => this.#restorePage(waited + HANDOVER_POLL_MS), HANDOVER_POLL_MS);
      return;
    }
    [this.#isCached, this.#isManual] = [false, true];
    if (this.#session && this.#options.store) {
      this.#reject(new DunlinError("lost", "the page was left"), () => true);
      this.#queued.clear();
      this.#queuedLength = 0;
      this.#session.load();
    }
    this.#open();
  }

  /** Disconnects a page that the user has left. This doesn't count as a failed attempt. */
  #restart() {
    this.#failures = 0;
    this.#disconnect(new DunlinError("lost", "the page was left"), 0);
  }

  async #open() {
    if (this.#isCached) return;
    const { user, stickyParam } = this.#options;
    // An attempt can reach the dead gate again. Each timeout adds a pace, for slow networks.
    const attempt = this.#beginAttempt(Math.min(this.#options.connectTimeout, this.#pace() * this.#paces));
    this.#setState("connecting", null);
    if (this.#attempt !== attempt) return;
    try {
      // This runs first, because opening the socket starts the gate's handshake timeout.
      const userData = typeof user === "function" ? await this.#fetchUser() : user;
      if (this.#attempt !== attempt) return;
      const hint = this.#gatherer?.takeHint() ?? null;
      const socket = this.#dial(this.#session?.nextUrl(this.#url, stickyParam, hint) ?? this.#url);
      this.#attach(socket);
      socket.onopen = () => this.#handleOpen(userData);
    } catch (cause) {
      if (this.#attempt !== attempt) return;
      this.#disconnect(new DunlinError("unreachable", `failed to connect: ${cause?.message ?? cause}`, { cause }));
    }
  }

  /** The shortest pace that the client's rooms have asked for, or `Infinity`. */
  #pace() {
    return Math.min(...Array.from(this.#stays, (stay) => stay.pace));
  }

  #beginAttempt(timeout = this.#options.connectTimeout) {
    this.#deadlines.handshake = new Deadline(timeout, this.#options.now, () =>
      this.#disconnect(new DunlinError("connect_timeout", `no handshake within ${timeout} ms`)),
    );
    return (this.#attempt = {});
  }

  /** @param {string} url */
  #dial(url) {
    const socket = new this.#options.WebSocket(url);
    socket.binaryType = "arraybuffer";
    return socket;
  }

  /** Makes a socket the current one. */
  #attach(socket) {
    const { receiveLimit, now } = this.#options;
    const inbox = new Inbox(receiveLimit, this.#session ? PACKET.gate : PACKET.kick);
    inbox.onPacket = (packet) => this.#handlePacket(packet);
    inbox.onEnd = (error) => this.#disconnect(error);
    [this.#socket, this.#inbox] = [socket, inbox];
    socket.onmessage = ({ data }) => {
      if (this.#socket === socket) {
        this.#receivedAt = now();
        this.#deadlines.probe?.clear();
        this.#deadlines.probe = null;
      }
      inbox.push(data);
    };
    // Node 20 fires no `close` if the connection ends before the upgrade.
    socket.onerror = () => inbox.push(socketError(this.state, 1006, ""));
    socket.onclose = ({ code, reason }) => inbox.push(socketError(this.state, code, reason));
  }

  /** Resumes the session on a probe's open socket. The application notices only a failure or a delay. */
  #switchTo(socket, userData) {
    this.#releaseSocket(new DunlinError("switch", "the session is moving to its room's node"));
    [this.#isSwitching, this.#lostAt] = [true, this.#options.now()];
    this.#movingUntil = this.#lostAt + MOVE_MS;
    this.#timers.switch = setTimeout(() => this.#reportSwitch(), SWITCH_QUIET_MS);
    this.#beginAttempt();
    this.#attach(socket);
    this.#handleOpen(userData);
  }

  /** Turns a switch into an ordinary reconnect, whose attempt is already running. */
  #reportSwitch() {
    const socket = this.#socket;
    const error = new DunlinError("lost", "connection lost during the switch to the room's node");
    clearTimeout(this.#timers.switch);
    this.#isSwitching = false;
    this.#setState("dropped", error, 0);
    if (this.#socket === socket) this.#emit("drop", { reason: error.code, error, retryIn: 0 });
    if (this.#socket === socket) this.#setState("connecting", null);
  }

  #handleOpen(user) {
    // The `close` event follows, with a more specific code.
    this.#socket.onerror = () => {};
    const caps = ["away/1", "err/1", "member/1", "utf8/1"];
    if (typeof this.#options.user === "function") caps.push("renew/1");
    if (this.#session) caps.push("resume/1");
    if (runtime.dunlinInflate ?? (runtime.DecompressionStream && runtime.Blob)) caps.push("zlib/1");
    this.#identity.connection += 1;
    const sys = {
      type: "dunlin-js", version: VERSION, caps: caps.sort(), manual: this.#isManual, api: this.#options.api,
      ...this.#identity, ...this.#session?.handshakeFields(caps),
    };
    try {
      this.#send(packetOf(PACKET.handshake, toBytes({ sys, user })));
    } catch (cause) {
      this.#disconnect(new DunlinError("invalid", "failed to encode the handshake's user data", { cause }));
    }
  }

  #handlePacket({ type, body }) {
    const connected = this.state === "connected" && !this.#isSwitching;
    if (type === PACKET.heartbeat) {
      if (connected) this.#handleHeartbeat();
    } else if (type === PACKET.kick) {
      this.#handleKick(body);
    } else if (type === PACKET.handshake && !connected) {
      this.#handleHandshake(body);
    } else if (type === PACKET.data && connected) {
      const inbox = this.#inbox;
      // Counted first: a listener may end the connection, and the gate must not send the packet again.
      const isAckDue = this.#session?.isGranted && this.#session.count(body.length);
      this.#handleMessage(body, inbox);
      if (this.#inbox !== inbox || !this.#session?.isGranted) return;
      if (isAckDue) this.#sendAck();
      else this.#timers.ack ||= setTimeout(() => this.#sendAck(), this.#session.ackDelay);
    } else if (type === PACKET.received && connected && this.#session?.isGranted) {
      this.#session.acknowledge(readVarint(body, 0)[0]);
    } else if (type === PACKET.gate && !connected) {
      // The URL had a hint. This connection takes whichever gate it has reached.
    } else {
      throw protocolError(`unexpected packet type ${type} while ${this.state}`);
    }
  }

  #handleHandshake(body) {
    const answer = toJson(body);
    if (answer?.code !== 200) return this.#handleRefusal(answer);
    if (this.#isSwitching && answer.sys?.resume?.outcome !== "resumed") this.#reportSwitch();
    // A listener may have closed the client.
    if (this.#socket === null) return;
    if (!this.#isSwitching) this.#connectedAt = this.#receivedAt;
    this.#isSwitching = false;
    clearTimeout(this.#timers.switch);
    this.#deadlines.handshake.clear();
    this.#away = null;
    this.#movingUntil = -Infinity;
    this.#isManual = false;
    const { resume, unsent } = this.#session?.begin(answer, (id) => this.#pending.has(id)) ?? { resume: null, unsent: null };
    // The previous connection's requests complete on this one if the session resumes, and fail otherwise.
    const isOld = ({ sentOn }) => sentOn !== null && sentOn !== this.#socket && !this.#draining.has(sentOn);
    if (unsent === null) this.#reject(new DunlinError("lost", "the session was not resumed"), isOld);
    else for (const request of this.#pending.values()) if (isOld(request)) request.sentOn = this.#socket;
    this.handshake = answer;
    this.#dictionary = this.#inbox.dictionary = new Dictionary(answer.sys?.dict);
    this.#send(packetOf(PACKET.ack));
    for (const packet of unsent ?? []) this.#send(packet);
    this.#gatherer?.handleConnected(answer.sys?.resume?.gate ?? null, unsent !== null);
    this.#period = answer.sys?.heartbeat > 0 ? Math.min(answer.sys.heartbeat * 1000, TIMER_MAX / 2) : 0;
    this.#sendHeartbeat();
    if (this.#period > 0) this.#heartbeatTimer = setInterval(() => this.#sendHeartbeat(), this.#period);
    this.#checkSilence();
    const current = answer.sys?.outdated?.current;
    const wasOutdated = this.isOutdated;
    this.isOutdated = typeof current === "string";
    this.#announce(resume, unsent === null);
    // During a rollout, a client may alternate between old and new nodes several times.
    if (!this.isOutdated || wasOutdated || current === this.#reportedApi) return;
    this.#reportedApi = current;
    if (this.state !== "closed") this.#emit("$outdated", { current });
  }

  /** Reports a new connection to the application. Each listener may end it. */
  #announce(resume, isNew) {
    const socket = this.#socket;
    const downtime = this.#lostAt === null ? 0 : this.#receivedAt - this.#lostAt;
    const isReconnect = isNew && this.#lostAt !== null;
    const { outcome, reason = null, replayed = 0, lost = 0 } = resume ?? {};
    const stays = Array.from(this.#stays);
    this.#lostAt = null;
    this.#continueTies(isNew);
    if (this.#socket !== socket) return;
    // Unless the session resumed cleanly, listeners and stays run first, so that they can rejoin rooms before
    // queued messages need them.
    if (outcome === "resumed") this.#sendQueued();
    if (this.#socket !== socket) return;
    this.#setState("connected", null, null, outcome && { resume: { outcome, reason, replayed, lost, downtime } });
    if (this.#readyCalls.length > 0) this.#inbox?.hold();
    for (const call of this.#readyCalls.splice(0)) call.resolve(this);
    if (this.#socket === socket && outcome === "gap") this.#reportGap(reason);
    for (const stay of stays) if (outcome !== "resumed" || stay.isDue) stay.enter();
    if (this.#socket === socket && isReconnect) this.#emit("reconnect", { attempts: this.#failures, downtime });
    if (this.#socket === socket) this.#sendQueued();
  }

  #handleRefusal(answer) {
    const { outcome, reason, kick } = answer?.sys?.resume ?? {};
    if (outcome === "ended" && this.#session?.token) {
      const isLogin = this.#isManual && reason !== "kicked";
      if (isLogin || this.#isTakenByPage(reason)) return this.#startOver(reason, isLogin);
      this.#session.end(kick?.code ?? reason);
    }
    if (kick) return this.#handleEnd(kick);
    const message = answer?.message ?? `handshake rejected with code ${answer?.code}`;
    throw new DunlinError("refused", message, { details: answer });
  }

  /**
   * Whether another page has taken the session, using a copy of the store. Without a store, no other page
   * knows the token.
   */
  #isTakenByPage(code) {
    return code === "moved" && Boolean(this.#session?.token && this.#options.store);
  }

  /** Starts a new session immediately, because another page has taken or ended the previous one. */
  #startOver(reason, isLogin) {
    this.#session.end(reason);
    this.#session.changeIdentity(isLogin);
    const error = new DunlinError("lost", `the session has ended: ${reason}`, { details: { reason } });
    if (this.state === "connected") return this.#disconnect(error, 0);
    // The application sees a single connection attempt.
    this.#releaseSocket(error);
    this.#open();
  }

  #sendAck() {
    clearTimeout(this.#timers.ack);
    this.#timers.ack = 0;
    const count = this.#session?.takeAck() ?? null;
    if (count !== null) this.#send(packetOf(PACKET.received, varint(count)));
  }

  /** Keeps a copy of a message for the next connection, which may have another dictionary. */
  #queue(message) {
    const queued = { ...message, body: concat([toBytes(message.body)]) };
    this.#queued.add(queued);
    return queued;
  }

  #sendQueued() {
    const messages = Array.from(this.#queued);
    this.#queued.clear();
    this.#queuedLength = 0;
    for (const message of messages) {
      const request = this.#pending.get(message.id);
      if (request) request.sentOn = this.#socket;
      try {
        this.#sendData(this.#encode(message), message.id);
      } catch (error) {
        if (request) this.#settle(message.id, error);
        else this.#emit("error", error);
      }
    }
  }

  #measure(options) {
    this.#lastPing -= 1;
    const answer = this.#waitFor(this.#lastPing, options);
    if (this.#heartbeatAt === null) this.#sendHeartbeat();
    return answer;
  }

  #sendHeartbeat() {
    // A check can outlive its connection, and the next one has no dictionary before its handshake.
    if (!this.#inbox?.dictionary) return;
    this.#heartbeatAt ??= this.#options.now();
    this.#send(packetOf(PACKET.heartbeat));
    this.#sendAck();
  }

  #checkSilence() {
    const timeout = 2 * this.#period || Infinity;
    const silence = this.#options.now() - this.#receivedAt;
    const pace = this.#pace();
    const left = Math.min(timeout - silence, pace - (silence % pace));
    // A probe starts its own timeout, so the late timers of a hidden page don't end a healthy connection.
    if (silence >= pace) this.#probe(pace);
    this.#deadlines.silence?.clear();
    if (left > 0) this.#deadlines.silence = new Deadline(Math.ceil(left), this.#options.now, () => this.#checkSilence());
    else this.#disconnect(new DunlinError("silent", `no data from the server for ${timeout} ms`));
  }

  /** Sends heartbeats until any byte arrives. Unlike `check`, it takes no slot of `maxInFlight`. */
  #probe(timeout) {
    const next = (/** @type {number} */ left) => {
      if (left <= 0) return this.#disconnect(new DunlinError("silent", "no data from the server after a timeout"), 0);
      this.#deadlines.probe = new Deadline(Math.min(left, CHECK_HEARTBEAT_MS), this.#options.now, () => next(left - CHECK_HEARTBEAT_MS));
      this.#sendHeartbeat();
    };
    if (!this.#deadlines.probe && this.#retry !== null && this.#canCheck()) next(timeout);
  }

  #handleHeartbeat() {
    if (this.#heartbeatAt !== null) {
      this.rtt = this.#receivedAt - this.#heartbeatAt;
      this.#heartbeatAt = null;
      for (const id of Array.from(this.#pending.keys())) if (id < 0) this.#settle(id, null, this.rtt);
    } else if (this.#receivedAt - this.#sentAt > this.#period * 0.75) {
      // Browsers throttle a hidden page's timers but not its sockets, so replying keeps the session alive.
      // The client doesn't reply right after sending a packet, which prevents an endless exchange.
      this.#sendHeartbeat();
    }
  }

  #handleKick(body) {
    let details = {};
    try {
      details = toJson(body) ?? {};
    } catch {
      // The reason is optional, so a malformed one is ignored.
    }
    const { away_ms: away } = details;
    if (Number.isInteger(away) && away >= 0) {
      // The server is shutting down, and wants the client to reconnect within this time. It still responds to
      // pending requests.
      const error = new DunlinError("away", details.reason ?? "the server is shutting down", { details });
      const delay = awayDelay(away);
      this.#gatherer?.handleAway();
      clearTimeout(this.#timers.away);
      if (details.resume && this.#retry && this.#session?.token) {
        // Another gate will resume the session, so the client keeps using this one until it leaves.
        this.#timers.away = setTimeout(() => this.#disconnect(error, 0), delay);
        this.#movingUntil = this.#receivedAt + delay + MOVE_MS;
        return;
      }
      this.#session?.end("stopped");
      this.#gatherer?.handleDisconnected();
      this.#away = { error, reconnectAt: this.#receivedAt + delay };
      if (this.#retry) this.#timers.away = setTimeout(() => this.#drain(error), delay);
      this.#closeIfAnswered(this.#socket);
      return;
    }
    this.#handleEnd(details);
  }

  /** @param {{ code?: string, reason?: string }} details Body of the kick that has ended the session. */
  #handleEnd(details) {
    if (this.#isTakenByPage(details.code)) return this.#startOver("moved", false);
    const canLogIn = details.code === "expired" && this.#retry !== null && typeof this.#options.user === "function";
    this.#session?.end(details.code ?? "kicked");
    this.#disconnect(new DunlinError(canLogIn ? "expired" : "kicked", details.reason ?? "kicked by the server", { details }));
  }

  /**
   * Halves the remaining time with each attempt, because a token provider may return its cached token until
   * shortly before it expires.
   */
  #planRenewal() {
    clearTimeout(this.#timers.renew);
    if (this.#expiresAt === null) return;
    const left = this.#expiresAt - this.#options.now();
    const delay = Math.max(left / 2, left - RENEW_AHEAD_MS, RENEW_PAUSE_MIN_MS);
    if (delay < left) this.#timers.renew = setTimeout(() => this.#renew(), Math.min(delay, TIMER_MAX));
  }

  async #renew() {
    const socket = this.#socket;
    try {
      const user = await this.#fetchUser();
      if (this.#socket !== socket) return;
      await this.request("$login.refresh", { user });
      if (this.#options.defaults === "0.1.5") this.#emit("$renewed");
    } catch (cause) {
      if (this.#socket !== socket) return;
      this.#emit("error", new DunlinError("renewal", `failed to renew the login: ${cause?.message ?? cause}`, { cause }));
      if (cause instanceof DunlinError && typeof cause.code === "number" && !isTemporary(cause.code)) return;
    }
    if (this.#socket === socket) this.#planRenewal();
  }

  /** Closes the socket to a stopping server once it has no pending requests. */
  #closeIfAnswered(socket) {
    for (const { sentOn } of this.#pending.values()) if (sentOn === socket) return;
    if (this.#draining.has(socket)) {
      this.#draining.get(socket).close();
      this.#draining.delete(socket);
      closeSocket(socket, 4000, "away");
    } else if (this.#away !== null && socket !== null && socket === this.#socket) {
      this.#disconnect(this.#away.error);
    }
  }

  /** Opens the next connection, and keeps the current socket open for pending responses. */
  #drain(error) {
    const [socket, inbox] = [this.#socket, this.#inbox];
    this.#draining.set(socket, inbox);
    this.#socket = this.#inbox = null;
    inbox.onEnd = () => this.#reject(error, ({ sentOn }) => sentOn === socket);
    inbox.onPacket = ({ type, body }) => type === PACKET.data && this.#handleMessage(body, inbox);
    this.#disconnect(error);
  }

  #handleMessage(bytes, inbox) {
    const { type, id, route, flags, body } = decodeMessage(bytes, inbox.dictionary);
    if (type === MESSAGE.push) return this.#handlePush(route, body);
    if (type !== MESSAGE.response) throw protocolError(`unexpected message type ${type}`);
    this.#handleResponse(id, flags, body);
    inbox.hold();
  }

  #handleResponse(id, flags, body) {
    const request = this.#pending.get(id);
    // The request may have timed out or been aborted.
    if (!request) return;
    try {
      if (!(flags & FLAG.error)) return this.#settle(id, null, request.binary ? body.slice() : toJson(body));
      const { code = 500, message, msg, details, metadata } = toJson(body) ?? {};
      this.#settle(id, new DunlinError(code, message ?? msg ?? `server error ${code}`, { details: details ?? metadata }));
    } catch (error) {
      this.#settle(id, error);
    }
  }

  #handlePush(route, body) {
    const isReserved = EVENTS.has(route);
    const listeners = [...(isReserved ? [] : this.#listenersOf(route)), ...this.#listenersOf(`push:${route}`)];
    if (listeners.length === 0 && isReserved && !this.#undelivered.has(route)) {
      this.#undelivered.add(route);
      const message = `no listener for pushes of ${route}, which is also an event: use push:${route}`;
      this.#emit("error", new DunlinError("undelivered", message, { details: { route } }));
    }
    let value;
    try {
      if (OWN_PUSHES.has(route) || listeners.some(({ binary }) => !binary)) value = toJson(body);
    } catch (cause) {
      this.#emit("error", protocolError(`malformed push of ${route}: ${cause.message}`, cause));
      return;
    }
    for (const { fn, binary, copy } of listeners) this.#call(fn, binary ? (copy ? body.slice() : body) : value);
    if (OWN_PUSHES.has(route) && this.state !== "closed") this.#handleOwnPush(route, value ?? {});
  }

  /** Handles one of the framework's own pushes. */
  #handleOwnPush(route, value) {
    if (route === "$login.expires") {
      if (typeof this.#options.user !== "function" || this.state !== "connected") return;
      this.#expiresAt = typeof value.in_ms === "number" ? this.#options.now() + value.in_ms : null;
      this.#planRenewal();
    } else if (route === "$session.gap") {
      const stays = Array.from(this.#stays);
      this.#reportGap(value.reason ?? null);
      for (const stay of stays) stay.enter();
    } else if (route === "$room.opened") {
      // All rooms of a service have the same pace, so the key doesn't matter.
      for (const stay of this.#stays) if (stay.service === value.service) stay.pace = value.pace_ms > 0 ? value.pace_ms : Infinity;
      if (this.state === "connected") this.#checkSilence();
    } else if (route === "$session.invited") {
      this.#gatherer?.handleInvitation(value);
    } else {
      this.#gatherer?.handleLeft(value);
      handleRoomEvent(Array.from(this.#stays), route, value);
    }
  }

  /**
   * Ends the connection or attempt. Then it closes the client or schedules a retry, after `delay` if that's
   * set.
   */
  #disconnect(error, delay = null) {
    const wasConnected = this.state === "connected";
    const now = this.#options.now();
    // After the server has sent the client away, that is the reason for any end of the connection.
    if (wasConnected && this.#away !== null && !isFinal(error)) error = this.#away.error;
    this.#releaseSocket(error);
    if (wasConnected && now - this.#connectedAt >= (this.#retry?.minUptime ?? 0)) this.#failures = 0;
    if (wasConnected) this.#lostAt = now;
    if (wasConnected) this.#paces = 2;
    if (error.code === "connect_timeout") this.#paces += 1;
    const isMoving = now < this.#movingUntil && !isFinal(error);
    const final = isFinal(error) || (!isMoving && this.#failures >= (this.#retry?.attempts ?? 0));
    let retryIn = null;
    if (!final) {
      if (error === this.#away?.error) retryIn = Math.max(0, this.#away.reconnectAt - now);
      else if (isMoving) retryIn = delay ?? askedDelay(error) + Math.random() * MOVE_DELAY_MAX_MS;
      else retryIn = delay ?? askedDelay(error) + backoffDelay(this.#failures, this.#retry, Math.random, this.#pace());
      if (wasConnected || !isMoving) this.#failures += 1;
      this.#timers.retry = setTimeout(() => this.#open(), retryIn);
    }
    // Queued requests wait for the next connection, and others may still complete on a draining socket.
    const isKept = !final && Boolean(this.#session?.token);
    this.#reject(error, ({ sentOn }) => final || (!isKept && sentOn !== null && !this.#draining.has(sentOn)));
    if (final) {
      this.#session?.close();
      this.#queued.clear();
      for (const stay of this.#stays) stay.end();
      this.#stays.clear();
      this.#page.abort();
      for (const call of this.#readyCalls.splice(0)) call.reject(error);
    }
    this.#setState(final ? "closed" : "dropped", error, retryIn);
    // A listener may have closed the client.
    if (this.reason !== error) return;
    if (error.code === "kicked") this.#emit("kick", { reason: error.message, ...error.details });
    else if (error.code === "closed") return;
    else if (wasConnected) this.#emit("drop", { reason: error.code, error, retryIn });
    else if (!isMoving) this.#emit("error", error);
  }

  #releaseSocket(error) {
    const socket = this.#socket;
    this.#inbox?.close();
    this.#gatherer?.handleDisconnected();
    this.#isSwitching = false;
    this.#attempt = this.#socket = this.#inbox = this.#heartbeatAt = this.#expiresAt = null;
    for (const timer of Object.values(this.#timers)) clearTimeout(timer);
    this.#timers.ack = 0;
    for (const deadline of Object.values(this.#deadlines)) deadline?.clear();
    clearInterval(this.#heartbeatTimer);
    if (!socket) return;
    // Code 1000 ends the session. Until this client is admitted, a stored session is kept for the page's next
    // client.
    if (isFinal(error) && !this.#session?.isReloaded) closeSocket(socket, 1000);
    else closeSocket(socket, 4000, String(error.code));
  }

  /** Rejects the pending requests for which `isAffected` is true. */
  #reject(error, isAffected) {
    const code = error.code === "closed" || error.code === "kicked" ? error.code : "dropped";
    const options = { cause: error, details: { reason: error.code } };
    for (const [id, request] of Array.from(this.#pending)) {
      if (isAffected(request)) this.#settle(id, new DunlinError(code, `connection ended: ${error.message}`, options));
    }
  }

  /** The error for a message that cannot be sent now, or `null`. */
  #sendError() {
    if (this.state !== "connected") return new DunlinError("not_connected", `the client is ${this.state}`);
    if (this.#away !== null) return new DunlinError("not_connected", "the server is shutting down");
    const { bufferedAmount = 0 } = this.#socket;
    if (bufferedAmount <= this.#options.maxBuffered) return null;
    return new DunlinError("overflow", `${bufferedAmount} bytes are still buffered`);
  }

  #limitError() {
    if (this.#pending.size < this.#options.maxInFlight) return null;
    return new DunlinError("overflow", `${this.#pending.size} requests are in flight`);
  }

  #encode({ type, id, route, body }) {
    let message;
    try {
      message = messageOf({ type, id, route, body: toBytes(body) }, this.#dictionary);
    } catch (cause) {
      if (cause instanceof DunlinError) throw cause;
      throw new DunlinError("invalid", `failed to encode the message: ${cause?.message ?? cause}`, { cause });
    }
    const { sendLimit } = this.#options;
    if (message.length <= sendLimit) return packetOf(PACKET.data, message);
    throw tooLong(`message for ${route}`, message.length, sendLimit);
  }

  /**
   * Resolves or rejects when the request or ping is settled. A queued request is sent on the next connection.
   */
  #waitFor(id, { timeout = this.#options.timeout, signal = undefined, binary = false }, queued = null) {
    const sentOn = queued === null ? this.#socket : null;
    return new Promise((resolve, reject) => {
      const onAbort = () => this.#settle(id, aborted(signal));
      const beganAt = this.#options.now();
      const deadline = new Deadline(timeout, this.#options.now, () => {
        this.#settle(id, new DunlinError("timeout", `no response within ${timeout} ms`));
        if (id > 0 && this.#receivedAt <= beganAt) this.#probe(CHECK_TIMEOUT_MS);
      });
      const release = () => {
        deadline.clear();
        signal?.removeEventListener("abort", onAbort);
      };
      signal?.addEventListener("abort", onAbort, { once: true });
      this.#pending.set(id, { resolve, reject, release, binary, queued, sentOn });
    });
  }

  #settle(id, error, value) {
    const request = this.#pending.get(id);
    if (!request) return;
    this.#pending.delete(id);
    this.#queued.delete(request.queued);
    request.release();
    if (error) request.reject(error);
    else request.resolve(value);
    if (request.sentOn !== null) this.#closeIfAnswered(request.sentOn);
  }

  #sendData(packet, id) {
    this.#session?.record(packet, id);
    this.#send(packet);
  }

  #send(packet) {
    this.#sentAt = this.#options.now();
    this.#socket.send(bytesOf(packet));
  }

  #setState(state, reason, retryIn = null, more = {}) {
    const previous = this.state;
    this.state = state;
    this.reason = reason;
    if (state !== previous) this.#emit("state", { state, previous, reason, retryIn, ...more });
  }

  /** @param {string | null} reason */
  #reportGap(reason) {
    this.#emit("$gap", { reason });
    if (this.#options.gapAlias) this.#emit("gap", { reason });
  }

  /** @param {string} name */
  #listenersOf(name) {
    return this.#listeners.get(name) ?? [];
  }

  #emit(name, value) {
    for (const { fn } of this.#listenersOf(name)) this.#call(fn, value, name);
  }

  #call(fn, value, name) {
    try {
      fn(value);
    } catch (cause) {
      if (name !== "error" && this.#listeners.has("error")) {
        this.#emit("error", new DunlinError("listener", `error in a listener: ${cause?.message}`, { cause }));
      } else {
        // The runtime reports the error, and the other listeners still run.
        runtime.queueMicrotask(() => { throw cause; });
      }
    }
  }
}

/**
 * Events whose listeners receive no pushes. `gap` listeners do, because applications used that route before
 * the event existed. New events start with `$`, so they can't collide with an application's routes.
 */
const EVENTS = new Set(["state", "drop", "reconnect", "kick", "error"]);
const OWN_PUSHES = new Set([
  "$login.expires", "$session.gap", "$session.invited", "$room.opened", "$room.lost", "$room.ended", "$room.left",
]);
