// room.js: gives a page its room in one call, for servers with rooms in TypeScript. See room.d.ts.
//
// A room's handle is sync.js's, with an entrance that finds the room first.
//
// Invariants: a handle enters at most one room; neither its calls nor its events belong to another; it stops
// joining by its deadline, unless a queue or a party is keeping it waiting.
//
// As in dunlin.js, spread only arrays.
//
// @generated from src/room by src/build.js. Edit the modules there, not this file.
import { DunlinError, VERSION, connect, isTemporary, leaveRoom } from "./dunlin.js";
import { Synced, moduleEnter, moduleOriginalOf, whenLive } from "./sync.js";
import { matchmaking } from "./matchmaking.js";

// Copied files only work with the dunlin.js of their release. src/build.js writes this check.
if (VERSION !== "0.2.0") {
  throw new Error(`room.js is from dunlin 0.2.0, but dunlin.js is from ${VERSION}: replace all of the client's files with \`dunlin source\``);
}

// ---- runtime.js ----
// What this file takes from its platform.

/** The globals, or minigame.js's polyfills. @type {typeof globalThis} */
const runtime = Reflect.get(globalThis, "dunlinRuntime") ?? globalThis;

// ---- joined.js ----
// `joinRoom` and its handle.

/** @typedef {import("./room.js").RoomStatus} RoomStatus */

/**
 * @param {string} service
 * @param {JoinOptions} [options]
 */
export function joinRoom(service, options = {}) {
  const problem = problemOf(options);
  if (problem) throw new TypeError(`cannot join a room of ${service}: ${problem}`);

  const { client, isOwn } = clientFor(options);
  // The page, or its store, may edit the options while the handle uses them.
  const fixed = { ...options, data: { ...options.data } };
  const entry = new Entry(client, service, fixed);
  const room = new JoinedRoom(client, service, fixed, entry);

  if (isOwn) room.watchStatus(({ state }) => state === "ended" && Promise.resolve().then(() => entry.left).then(() => client.close()));
  return room;
}

/** An option that is ignored could put the player in the wrong room. @param {JoinOptions} options */
function problemOf({ create, data, filter, key, party, queue, spectate }) {
  if (key !== undefined && (typeof key !== "string" || key === "")) return "`key` must be a nonempty string, or undefined";
  if (data !== undefined && (typeof data !== "object" || Array.isArray(data))) return "`data` must be an object";
  if (spectate && (key === undefined || create)) return "`spectate` needs the `key` of an existing room";
  if (party !== undefined && queue === undefined) return "`party` needs a `queue`";

  const ways = [key !== undefined || create, filter !== undefined, queue !== undefined];
  return ways.filter(Boolean).length > 1 ? "pass only one of `key` or `create`, `filter` and `queue`" : null;
}

/** The handle that `joinRoom` returns. room.d.ts describes its members. */
class JoinedRoom extends Synced {
  #client;
  #service;
  #entry;
  #isSpectator;

  /**
   * @param {Client} client
   * @param {string} service
   * @param {JoinOptions} options
   * @param {Entry} entry
   */
  constructor(client, service, { entered, inPlace, queue, spectate }, entry) {
    // A release forfeits a queue's match, which a reload must not do.
    const tie = { tied: true, moduleOutlastsPage: queue !== undefined };
    // The tie begins before `find`, or a reloaded page would give up its seat meanwhile.
    super(client, service, { entered, inPlace, ...tie, moduleAllowsNoParts: true }, (hooks) => entry.begin(hooks));
    this.#client = client;
    this.#service = service;
    this.#entry = entry;
    this.#isSpectator = Boolean(spectate);
    this.watchStatus((status) => entry.handleStatus(status));
  }

  get client() {
    return this.#client;
  }

  get key() {
    return this.#entry.key;
  }

  /** @returns {Promise<this>} */
  ready() {
    return new Promise((resolve, reject) => {
      const stop = this.watchStatus(({ state, reason, error }) => {
        if (state === "live") resolve(this);
        else if (state === "ended") reject(error ?? new DunlinError("not_connected", `the room has ended: ${reason}`, { details: { reason } }));
        else return;
        // The first call comes before `stop` is set.
        Promise.resolve().then(() => stop());
      });
    });
  }

  /** @param {(value: any, status: RoomStatus) => void} fn */
  subscribe(fn) {
    /** @type {{ value?: unknown, status?: RoomStatus }} */
    let shown = {};
    const show = () => {
      if (shown.value === this.value && shown.status === this.status) return;
      shown = { value: this.value, status: this.status };
      fn(this.value, this.status);
    };

    const stops = [super.subscribe(show), this.watchStatus(show)];
    return () => stops.forEach((stop) => stop());
  }

  /**
   * @param {string} name
   * @param {unknown} [payload]
   * @param {{ timeout?: number, signal?: AbortSignal }} [options]
   */
  request(name, payload, { timeout, signal } = {}) {
    // The server's `not_in_room` would be retried until the deadline.
    if (this.#isSpectator) return Promise.reject(new DunlinError(403, `cannot send ${name}: a spectator has no seat`));

    const start = runtime.performance.now();
    const send = () => {
      const rest = timeout === undefined ? undefined : start + timeout - runtime.performance.now();
      return this.#client.request(`${this.#service}.${name}`, payload, { timeout: rest, signal });
    };
    return whenLive(this, send, { timeout, signal });
  }

  /**
   * @param {string} name
   * @param {unknown} [payload]
   */
  notify(name, payload) {
    // An invalid payload is the page's mistake, so it is reported like a listener's.
    const send = async () => this.#client.callListener(() => this.#client.notify(`${this.#service}.${name}`, payload));
    whenLive(this, send).catch(() => {});
  }

  /**
   * @param {string} name
   * @param {(data: any) => void} fn
   */
  on(name, fn) {
    return this.#entry.events.on(name, fn);
  }

  startSearch() {
    this.#entry.search?.start?.();
  }

  leave() {
    this.close();
    return this.#entry.left;
  }

  close() {
    this.#entry.leave();
    super.close();
  }
}

// ---- entry.js ----
// Takes one handle from its options to its room, and out again.

/** @typedef {import("./sync.js").EntranceHooks} EntranceHooks */
/** @typedef {{ open: Set<Entry>, leaving: Promise<void> }} Seating A client's handles for one class. */

/** As long as `retryWhileFull` waits. */
const JOIN_WAIT_MS = 60_000;
/** A longer timer would fire at once. */
const TIMER_MAX_MS = 0x7fff_ffff;
/** A room can end, or lock itself, between `find` and the join. */
const FINDS_MAX = 5;

/** @type {WeakMap<Client, Map<string, Seating>>} */
const seatings = new WeakMap();

class Entry {
  /** @type {string | undefined} */
  key;
  /** @type {Search | undefined} */
  search;
  events;

  #client;
  #service;
  #options;
  #seating;
  /** Set by `begin`. @type {EntranceHooks} */
  #hooks = Object();
  /** They end the entering call. @type {(() => void)[]} */
  #stops = [];
  #findCount = 0;
  #hasEntered = false;
  /** Whether the handle has neither had a value nor ended. */
  #isJoining = true;
  /** @type {DunlinError | null} */
  #lastError = null;
  /** @type {ReturnType<typeof setTimeout> | undefined} */
  #deadline;

  /**
   * @param {Client} client
   * @param {string} service
   * @param {JoinOptions} options
   */
  constructor(client, service, options) {
    this.#client = client;
    this.#service = service;
    this.#options = options;
    this.key = options.key;
    this.events = new RoomEvents(client, service);

    const ofClient = seatings.get(client) ?? new Map();
    /** @type {Seating} */
    const seating = ofClient.get(service) ?? { open: new Set(), leaving: Promise.resolve() };
    seatings.set(client, ofClient.set(service, seating));
    this.#seating = seating;
  }

  /**
   * The handle's entrance. Returns its cleanup functions.
   * @param {EntranceHooks} hooks
   */
  begin(hooks) {
    this.#hooks = hooks;
    this.#seating.open.add(this);
    this.#setDeadline();
    this.#start();

    return [
      this.#client.on("$room.event", (event) => this.events.handle(event)),
      this.#client.on("state", ({ state, reason }) => {
        // A queue's match may send events before this handle enters it.
        if (this.search?.start) this.events.request();
        if (this.#isJoining && state !== "connecting") hooks.delayed(reason);
      }),
      () => this.#stop(),
    ];
  }

  /** @param {import("./sync.js").SyncStatus} status */
  handleStatus({ state, error }) {
    this.#lastError = error;
    if (state === "joining") return;

    this.#isJoining = false;
    clearTimeout(this.#deadline);
  }

  /** Gives up the seat, unless another handle follows the same room. */
  leave() {
    const isShared = this.#others().some((other) => other.key === this.key);
    if (this.#stops.length === 0 || isShared) return;

    // Without a connection, the handle's tie releases the seat once the session resumes.
    this.#seating.leaving = leaveRoom(this.#client, this.#service).catch(() => {});
  }

  /** Resolves once the server knows of the last `leave`, or can't be reached. */
  get left() {
    return this.#seating.leaving;
  }

  #others() {
    return Array.from(this.#seating.open).filter((other) => other !== this);
  }

  async #start() {
    // Until the previous room knows that the player has left, the server would return that seat.
    for (let left; left !== this.left; ) await (left = this.left);
    if (!this.#seating.open.has(this)) return;

    const { create, key, spectate } = this.#options;
    if (key !== undefined) this.#enter(spectate ? "watch" : create ? "join" : "joinExisting");
    else if (create) this.#enter("create");
    else this.#find();
  }

  #find() {
    const isQueued = this.#options.queue !== undefined;
    if (isQueued) this.events.request();

    this.#findCount += 1;
    this.search = (isQueued ? waitInQueue : findSeat)(this.#client, this.#service, this.#options, {
      found: (key, seat) => {
        this.key = key;
        this.#forgetDelay();
        if (isQueued) this.#setDeadline();
        this.#enter("joinExisting", seat);
      },
      failed: (error, isRetried) => (isRetried ? this.#hooks.delayed(error) : this.#hooks.ended("refused", error)),
      waiting: (queue) => {
        // A wait for other players has no limit, and the status shows it.
        clearTimeout(this.#deadline);
        this.#hooks.describe({ queue });
      },
    });
  }

  /** An error that the search has overcome must not explain a later timeout. */
  #forgetDelay() {
    if (this.#isJoining && this.#lastError !== null) this.#hooks.delayed(null);
  }

  /**
   * @param {string} method
   * @param {MatchSeat} [seat] The search's call, if that has entered the room.
   */
  #enter(method, seat) {
    // A session is in one room of a class, so the other handles' calls would reach this one.
    for (const other of this.#others()) {
      if (other.#stops.length > 0 && (other.key !== this.key || this.key === undefined)) other.#hooks.ended("switched");
    }
    // A listener of those handles may have closed this one.
    if (!this.#seating.open.has(this)) return;

    const hooks = this.#hooks;
    /** @type {EntranceHooks} */
    const ownHooks = {
      ...hooks,
      entering: (reportsLoss) => {
        this.events.request();
        hooks.entering(reportsLoss);
      },
      entered: (sent, response) => {
        const key = this.key ?? String(response);
        this.key = key;
        this.#hasEntered = true;
        hooks.entered(sent, response);
        this.search?.close();
        this.events.follow(key);
      },
      failed: (error, isRetried) => this.#handleFailure(error, isRetried),
    };
    if (seat) return seat.handOver(ownHooks, this.#stops);

    const body = { ...this.#options.data, room: this.key };
    this.#stops = moduleEnter(this.#client, `${this.#service}.${method}`, body, this.#options, ownHooks);
  }

  /**
   * @param {DunlinError} error
   * @param {boolean} isRetried
   */
  #handleFailure(error, isRetried) {
    const isFound = this.#findCount > 0 && this.#options.queue === undefined;
    const isTaken = !this.#hasEntered && ["no_room", "full"].includes(error.details?.reason);
    if (isRetried || !isFound || !isTaken || this.#findCount === FINDS_MAX) return this.#hooks.failed(error, isRetried);

    for (const stop of this.#stops.splice(0)) stop();
    this.key = undefined;
    this.#find();
  }

  #setDeadline() {
    const { timeout = JOIN_WAIT_MS } = this.#options;
    clearTimeout(this.#deadline);
    if (timeout > TIMER_MAX_MS) return;

    this.#deadline = setTimeout(() => {
      const error = new DunlinError("timeout", `cannot join a room of ${this.#service} within ${timeout} ms`);
      this.#hooks.ended("timeout", this.#lastError ?? error);
    }, timeout);
  }

  #stop() {
    this.#seating.open.delete(this);
    clearTimeout(this.#deadline);
    for (const stop of this.#stops.splice(0)) stop();
    this.search?.close();
    this.events.close();
  }
}

// ---- seat.js ----
// The entering call of a queue's match, which the search begins and the page's handle continues.

/** A call for each handle would run `onAuth` and `onJoin` twice, and repeat their events. */
class MatchSeat {
  /** Set by the handle's entrance. @type {EntranceHooks} */
  #hooks = Object();
  /** They end the call, until another handle takes it over. @type {(() => void)[]} */
  #stops = [];
  /** @type {import("./sync.js").Opened | undefined} */
  #opened;
  /** The last call's body and response. @type {[unknown, unknown]} */
  #entry = [undefined, undefined];

  /**
   * @param {Client} client
   * @param {string} service
   * @param {unknown} body
   */
  constructor(client, service, body) {
    this.handle = new Synced(client, service, { tied: true }, (hooks) => {
      this.#hooks = hooks;
      this.#stops = moduleEnter(client, `${service}.joinExisting`, body, {}, {
        ...hooks,
        entering: (reportsLoss) => this.#hooks.entering(reportsLoss),
        entered: (sent, response) => {
          this.#entry = [sent, response];
          this.#hooks.entered(sent, response);
        },
        opened: (event) => this.#hooks.opened((this.#opened = event)),
        failed: (error, isRetried) => this.#hooks.failed(error, isRetried),
        left: (event) => this.#hooks.left(event),
        ended: (reason, error) => this.#hooks.ended(reason, error),
      });
      return [() => this.#stops.splice(0).forEach((stop) => stop())];
    });
  }

  /**
   * Lets another handle continue the call, which must have succeeded.
   * @param {EntranceHooks} hooks
   * @param {(() => void)[]} stops Receives the functions that end the call, before any hook runs.
   */
  handOver(hooks, stops) {
    this.#hooks = hooks;
    stops.push(...this.#stops.splice(0));
    if (this.#opened) hooks.opened(this.#opened);
    hooks.entered(...this.#entry);
  }
}

// ---- search.js ----
// The two ways to get a room's key from the server: a free seat, and the queue.

/** @typedef {import("./room.js").JoinOptions} JoinOptions */
/** @typedef {{ close(): void, start?(): void }} Search */
/**
 * @typedef {object} SearchHooks
 * @property {(key: string, seat?: MatchSeat) => void} found The seat is set if the search has entered the room.
 * @property {(error: DunlinError | null, isRetried: boolean) => void} failed
 * @property {(search: import("./room.js").QueueStatus) => void} waiting
 */

/**
 * `find` returns the user's seat if there is one, so it is safe to repeat.
 * @param {Client} client
 * @param {string} service
 * @param {JoinOptions} options
 * @param {SearchHooks} hooks
 * @returns {Search}
 */
function findSeat(client, service, { data, filter }, hooks) {
  const found = (/** @type {string} */ key) => {
    close();
    hooks.found(key);
  };
  const close = client.stay(`${service}.find`, { ...data, filter }, found, {
    rooms: false,
    silent: true,
    moduleDelayed: (error) => hooks.failed(error, true),
    // Each attempt would open another room whose `onCreate` hangs.
    failed: (error, isRetried) => hooks.failed(error, isRetried && error.details?.reason !== "opening"),
  });
  return { close };
}

/**
 * Accepts each match that the queue finds, and reports the one that starts.
 * @param {Client} client
 * @param {string} service
 * @param {JoinOptions} options
 * @param {SearchHooks} hooks
 * @returns {Search}
 */
function waitInQueue(client, service, { data, party, queue }, hooks) {
  const mode = `${service}.${queue}`;
  /** @type {MatchSeat | undefined} */
  let seat;
  const player = matchmaking(client, {
    join: `${service}.joinExisting`,
    data,
    hasStarted: (/** @type {any} */ value) => value.hasStarted,
    moduleEnter: (room) => (seat = new MatchSeat(client, service, { ...data, room })).handle,
  });
  let hasBegun = false;
  let isOver = false;
  /** The queue keeps naming a match that has rejected the player, or was just canceled. @type {unknown} */
  let accepted;

  player.subscribe(({ stage, search, key, friends, error }) => {
    if (isOver || stage === "loading") return;

    if (key !== undefined && (stage === "playing" || stage === "ended")) {
      isOver = true;
      hooks.found(key, stage === "playing" ? seat : undefined);
    } else if (stage === "waiting" && search?.stage === "started" && error?.details?.reason === "no_room") {
      // A user has one match at a time, and the queue has named one that this class doesn't have.
      hooks.failed(new DunlinError(409, `cannot search in ${mode}: the user is in another match`, { cause: error }), false);
    } else if (stage === "found" && search?.room !== accepted) {
      accepted = search?.room;
      player.accept();
    } else if (key === undefined && search?.room && isRejection(error)) {
      hooks.failed(error, false);
    } else if (stage === "idle" && !hasBegun) {
      hasBegun = true;
      if (party === undefined) player.search(mode);
      else player.setParty(party);
    } else if (stage === "idle" && friends.length === 0 && (error || party === undefined)) {
      hooks.failed(error ?? (seat?.handle.status.reason === "closed" ? notStarted(mode) : null), false);
    } else {
      if (error || client.state === "connected") hooks.failed(error, true);
      if (!search && friends.length === 0) return;

      const shown = stage === "idle" ? "party" : stage === "waiting" ? "waiting" : "found";
      hooks.waiting({ stage: shown, friends, waitedSecs: search?.waited_secs ?? 0 });
    }
  });
  return { close: () => player.close(), start: () => party !== undefined && !isOver && player.search(mode) };
}

/** @param {string} mode */
function notStarted(mode) {
  return new DunlinError(409, `cannot play in ${mode}: the match has ended before its start`, { details: { reason: "not_started" } });
}

/** Whether a match that exists won't admit the player. @param {DunlinError | null} error */
function isRejection(error) {
  if (typeof error?.code !== "number" || ["no_room", "tick_failed"].includes(error.details?.reason)) return false;
  return error.code === 500 || !isTemporary(error.code);
}

// ---- events.js ----
// Delivers the events of one room.

/** @typedef {{ service: string, room: string, name: string, data: unknown }} RoomEvent */

/** How many events are kept while the room's key is unknown. */
const EARLY_EVENTS_MAX = 256;

class RoomEvents {
  #client;
  #service;
  /** @type {string | undefined} */
  #key;
  /** `onJoin` sends its events before the response that names the room. @type {RoomEvent[]} */
  #early = [];
  /** @type {Set<{ name: string, fn: (data: any) => void }>} */
  #listeners = new Set();

  /**
   * @param {Client} client
   * @param {string} service
   */
  constructor(client, service) {
    this.#client = client;
    this.#service = service;
  }

  /** Asks the server to name the room in each event of this session. It must precede the entering call. */
  request() {
    if (this.#client.state === "connected") this.#client.notify(`${this.#service}.$events`);
  }

  /**
   * @param {string} name
   * @param {(data: any) => void} fn
   */
  on(name, fn) {
    const listener = { name, fn };
    this.#listeners.add(listener);
    return () => void this.#listeners.delete(listener);
  }

  /** @param {string} key */
  follow(key) {
    this.#key = key;
    for (const event of this.#early.splice(0)) this.handle(event);
  }

  /** @param {RoomEvent | undefined} event */
  handle(event) {
    if (event?.service !== this.#service) return;
    if (this.#key === undefined) {
      if (this.#early.push(event) > EARLY_EVENTS_MAX) this.#early.shift();
      return;
    }

    for (const listener of Array.from(this.#listeners)) {
      const isDue = event.room === this.#key && event.name === listener.name && this.#listeners.has(listener);
      if (isDue) this.#client.callListener(() => listener.fn(event.data));
    }
  }

  close() {
    this.#listeners.clear();
    this.#early = [];
  }
}

// ---- lobby.js ----
// The live list of a class's rooms.

/**
 * @param {string} service
 * @param {import("./room.js").WatchRoomsOptions} [options]
 */
export function watchRooms(service, options = {}) {
  const { data, filter, vacant } = options;
  // The key is the query. With its fields in order, all pages that ask for the same share one room.
  const fields = Object.entries(filter ?? {}).filter(([, wanted]) => wanted !== null);
  const room = JSON.stringify([vacant ?? false, Object.fromEntries(fields.sort(([a], [b]) => (a < b ? -1 : 1)))]);
  const body = { ...data, filter, vacant, room };

  const { client, isOwn } = clientFor(options);
  const lobby = new Synced(client, `${service}:lobby`, { room, tied: true }, (hooks) => [
    // The call has an order of its own, in which a snapshot could overtake its response. So it asks for none.
    client.stay(`${service}:lobby.watch`, body, (response) => hooks.entered(body, response), { ...hooks, room, entering: () => hooks.entering(true) }),
    // A list has no deadline, so its status says why it waits.
    client.on("state", ({ state, reason }) => state !== "connecting" && hooks.delayed(reason)),
  ]);

  if (isOwn) lobby.watchStatus(({ state }) => state === "ended" && client.close());
  return lobby;
}

// ---- guest.js ----
// The page's connection, and the guest that it logs in.

/** @typedef {import("./dunlin.js").Client<any>} Client */
/** @typedef {import("./room.js").ConnectionOptions} ConnectionOptions */

const DEFAULT_URL = "/ws";
const GUEST_KEY = "dunlin:guest";

/** Each page's guest and its clients by URL, keyed by its document. @type {WeakMap<object, Tab>} */
const tabs = new WeakMap();

/**
 * Returns a handle's client, and whether that handle has to close it.
 * @param {ConnectionOptions} options
 * @returns {{ client: Client, isOwn: boolean }}
 */
function clientFor({ client, url = DEFAULT_URL, connection = {} }) {
  if (client) return { client: moduleOriginalOf(client), isOwn: false };

  const { document } = runtime;
  // A process without a page may act for many users, so its calls share nothing.
  if (!document) return { client: connectGuest(url, connection, newSecret), isOwn: true };

  const tab = tabs.get(document) ?? new Tab();
  tabs.set(document, tab);
  return { client: tab.clientOf(url, connection), isOwn: false };
}

/** A page's rooms share one session, because a guest's second session would end the first. */
class Tab {
  /** @type {Map<string, Client>} */
  #clients = new Map();
  #store = tryStorage(() => runtime.sessionStorage);
  /** @type {string | undefined} */
  #secret;

  /**
   * @param {string | URL} url
   * @param {import("./dunlin.js").Options} options
   */
  clientOf(url, options) {
    const id = new runtime.URL(url, runtime.location?.href).href;
    const shared = this.#clients.get(id);
    if (shared && shared.state !== "closed") return shared;

    const client = connectGuest(url, { store: this.#store, ...options }, () => (this.#secret ??= this.#loadSecret()));
    this.#clients.set(id, client);
    return client;
  }

  /**
   * A duplicated tab copies the store, and must become another guest, so the entry is marked while its page is
   * shown. A hidden page has no mark, because phones end such pages without an event.
   */
  #loadSecret() {
    const { document } = runtime;
    const stored = tryStorage(() => JSON.parse(this.#store?.getItem(GUEST_KEY) ?? "null"));
    const secret = typeof stored?.secret === "string" && !stored.isInUse ? stored.secret : newSecret();

    let isLoaded = true;
    const save = () => {
      const isInUse = isLoaded && document.visibilityState !== "hidden";
      tryStorage(() => this.#store?.setItem(GUEST_KEY, JSON.stringify({ secret, isInUse })));
    };
    for (const name of ["pageshow", "pagehide"]) {
      runtime.addEventListener?.(name, () => {
        isLoaded = name === "pageshow";
        save();
      });
    }
    document.addEventListener?.("visibilitychange", save);
    save();
    return secret;
  }
}

/**
 * @param {string | URL} url
 * @param {import("./dunlin.js").Options} options
 * @param {() => string} secretOf
 */
function connectGuest(url, options, secretOf) {
  if (options.user !== undefined) return connect(url, options);

  const secret = secretOf();
  // The client takes fixed data for a single-use ticket, and would then never renew a cookie's login.
  return connect(url, { ...options, user: () => ({ secret }) });
}

function newSecret() {
  if (!runtime.crypto) throw new TypeError("cannot create a guest without `crypto`: pass `connection.user` or `client`");
  return runtime.crypto.getRandomValues(new Uint32Array(4)).join("-");
}

/**
 * A browser can block its storage, or find it full. The guest then lasts as long as the page.
 * @template T
 * @param {() => T} access
 */
function tryStorage(access) {
  try {
    return access();
  } catch {
    return undefined;
  }
}
