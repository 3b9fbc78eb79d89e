// Keeps a replica current, and reports its value and status.
import { DunlinError, VERSION, isTemporary } from "../../dunlin.js";
import { moduleAllowProxies } from "../shared/proxies.js";
import { Alarm } from "./alarm.js";
import { Each } from "./each.js";
import { readHead } from "./reader.js";
import { namesKey, recentOf, remember } from "./recent.js";
import { Replica } from "./replica.js";
import { runtime } from "./runtime.js";

/** An acknowledgement is sent at most this often, or after this many bytes. */
const ACK_INTERVAL_MS = 500;
const UNACKED_LENGTH_MAX = 32 << 10;
/** A room sends a member at most one snapshot in this time. */
const SYNC_INTERVAL_MS = 1_000;
/**
 * Delay between the `$sync` response and a retry. It doubles, so that a client on a slow link doesn't keep
 * requesting a large snapshot.
 */
const SNAPSHOT_WAIT_MS = 3_000;
const SNAPSHOT_WAIT_MAX_MS = 30_000;
/** How much each push may set the estimate of the room's clock back, so that it follows a slower clock. */
const CLOCK_DRIFT_MS = 1;
/** A device has slept if its wall clock has gained this much on its monotonic clock. */
const SLEEP_MIN_MS = 500;
/** How many `$sync` rejections may arrive before the notice that the room was lost. */
const NOT_IN_ROOM_MAX = 2;
/** The reasons with which the server ends a membership. */
const UNSEATED_REASONS = ["changed", "closed", "logged_out", "lost", "removed", "replaced"];

/** @typedef {import("../../dunlin.js").Client<any>} Client */
/** @typedef {import("../../sync.js").SyncOptions} SyncOptions */
/** @typedef {import("../../sync.js").SyncStatus} SyncStatus */
/** @typedef {import("../../sync.js").Head} Head */
/** @typedef {import("../../sync.js").Entrance} Entrance */
/** @typedef {import("../../sync.js").Opened} Opened */
/** @typedef {{ (): void, moduleForget?: () => void }} Release */
/**
 * @typedef {{ count: number, lastEntered: Synced | null, release?: Release }} Seat A session's membership
 *   in a service, or in one room with `many`, and its open handles.
 */

/** @type {WeakMap<Client, Map<string, Seat>>} */
const seatsOf = new WeakMap();

/** A sentinel that differs from every value, including `undefined`. */
const NOTHING = Symbol("nothing");

/** The handle that `sync` returns. sync.d.ts describes its members. */
export class Synced {
  /** @type {SyncStatus} */
  status = { state: "joining", reason: null, error: null };

  /** A store detects changes by identity, so it receives copies of the collections that are updated in place. */
  #notifyStores = moduleAllowProxies(this, (field) => this.immutable(field));
  #client;
  #options;
  /** The options may be a store's, which changes them for the next handle. */
  #room;
  #service;
  #seat;
  #replica;
  /** @type {Set<() => void>} */
  #observers = new Set();
  /** @type {(() => void)[]} */
  #cleanups = [];
  /** The entering call and its response as JSON; `null` while `stay` has to enter. @type {string | null} */
  #entry = null;
  /** The same, but kept while `stay` enters again. @type {string | null} */
  #lastEntry = null;
  #enteredAt = 0;
  /** The room's key, from the last snapshot. @type {string | null} */
  #key = null;
  /** Whether patches apply: a snapshot has arrived, and no push is missing after it. */
  #isCurrent = false;
  /**
   * Whether the session may have left the room since it entered. A gap between nodes alone does not mean
   * that.
   */
  #mayBeOut = false;
  /**
   * Whether a snapshot has to confirm the current value: after a gap, after sleep, and after what may be a
   * lost room's late snapshot.
   */
  #isInDoubt = false;
  /**
   * The last snapshot of an unknown room during the entering call. It is this handle's if the call finds that
   * room finished.
   * @type {Uint8Array | null}
   */
  #lastState = null;
  /**
   * The kind of the last applied push, or `null` if a later one may have been lost. It decides whether the
   * value is final when the room closes.
   * @type {"snapshot" | "patch" | null}
   */
  #lastPush = null;
  /** The last `$room.opened`. @type {Opened | null} */
  #opened = null;
  /**
   * What a crash has undone, and whether the room has started over, until a status reports it.
   * @type {Partial<SyncStatus> | null}
   */
  #setback = null;
  /** The value of a room that has turned out to have no parts. @type {object | undefined} */
  #emptyValue;
  /** The fields that the entrance adds to the status until the first value. */
  #joiningFields = {};
  /** The time of the last push, or 0 if it came from a previous room with this key. */
  #pushedAt = 0;
  /** The time of the last `$room.called` since the room opened, or 0. */
  #calledAt = 0;
  /** Set while the room's tick keeps failing. @type {DunlinError | null} */
  #tickError = null;
  /** The `$sync` in flight. @type {Promise<unknown> | null} */
  #request = null;
  #requestedAt = -Infinity;
  /** The number of `$sync` calls since the last snapshot, and how many found no membership. */
  #attempts = { all: 0, notInRoom: 0 };
  #retry = new Alarm(() => this.#requestSnapshot());
  #ack = new Alarm(() => this.#sendAck());
  #ackedAt = -Infinity;
  #unackedLength = 0;
  /** The room's clock minus the local one, estimated from the push with the lowest latency. */
  #clockOffset = 0;
  /** The wall clock minus the monotonic clock, when they were last compared. */
  #dayOffset = 0;

  /**
   * @param {Client} client
   * @param {string} service
   * @param {SyncOptions} options
   * @param {Entrance} entrance
   */
  constructor(client, service, options, entrance) {
    this.#replica = new Replica(options);
    this.#client = client;
    this.#options = options;
    this.#room = options.room;
    this.#service = service;
    this.#seat = this.#takeSeat();
    this.#cleanups.push(
      client.on("state", ({ resume }) => this.#handleConnection(resume?.outcome === "resumed")),
      client.on("$patch", (bytes) => this.#handlePush(bytes), { binary: true, copy: false, moduleVersion: VERSION }),
      client.on("$room.called", (event) => this.#handleReceipt(event)),
      client.on("$room.lost", (event) => this.#handleLoss(event)),
      client.on("$room.ended", (event) => this.#handleLoss(event)),
      ...entrance({
        entered: (body, answer) => this.#handleEntered(body, answer),
        opened: (event) => this.#handleOpened(event),
        left: (event) => this.#handleLeft(event),
        delayed: (error) => this.#update(error),
        // A handle that has had a value rides out a failover without an error.
        moduleDelayed: (error) => this.status.state === "joining" && this.#update(error),
        describe: (fields) => this.#describe(fields),
        entering: (reportsLoss) => this.#handleEntering(reportsLoss !== true),
        failed: (error, isRetried) => (isRetried ? this.#update(error) : this.#handleRejection(error)),
        ended: (reason, error) => (error?.details?.finished ? this.#handleFinished(error.details.room) : this.#end(reason, error)),
      }),
    );
    if (client.state === "closed") this.#end("disconnected", client.reason);
  }

  get value() {
    return this.#replica.value ?? this.#emptyValue;
  }

  get time() {
    return this.#replica.time;
  }

  now() {
    if (this.time === undefined) return undefined;
    const now = runtime.performance.now();
    this.#noticeSleep(now);
    return now + this.#clockOffset;
  }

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

  get isLive() {
    return this.status.state === "live";
  }

  /** @param {any} selection */
  immutable(selection) {
    return this.#replica.immutable(selection);
  }

  /** @param {(value: any) => void} fn */
  subscribe(fn) {
    return this.#observe(() => this.value, (value) => fn(value));
  }

  /** @param {(status: SyncStatus) => void} fn */
  watchStatus(fn) {
    return this.#observe(() => this.status, (status) => fn(status));
  }

  /**
   * @param {(value: any) => any} select
   * @param {(now: any, before: any) => void} fn
   */
  watch(select, fn) {
    return this.#observe(this.#selector(select), (now, before) => fn(now, before));
  }

  /**
   * @param {(value: any) => any} select
   * @param {import("../../sync.js").EachCallbacks<any, any> | import("../../sync.js").KeyedCallbacks<any, any>}
   *   callbacks
   */
  each(select, callbacks) {
    const each = new Each(callbacks);
    return this.#observe(() => this.value ?? NOTHING, (value, _, call) => {
      for (const [name, ...values] of each.update(this.#replica, value === NOTHING ? null : select(value))) {
        call(() => Object(callbacks)[name]?.(...values));
      }
    });
  }

  close() {
    this.#end("left");
  }

  #leave() {
    Promise.resolve(this.#options.leave?.()).catch((error) => {
      // The session may not have entered yet, or have no connection.
      if (!(error instanceof DunlinError)) this.#client.callListener(() => { throw error; });
    });
  }

  #takeSeat() {
    const seats = seatsOf.get(this.#client) ?? new Map();
    const id = JSON.stringify([this.#service, this.#room]);
    /** @type {Seat} */
    const seat = seats.get(id) ?? { count: 0, lastEntered: null };
    seatsOf.set(this.#client, seats.set(id, seat));
    seat.count += 1;
    if (this.#options.tied) seat.release ??= this.#client.tie(this.#service, this.#room, this.#options.moduleOutlastsPage);
    this.#cleanups.push(() => {
      seat.count -= 1;
      if (seat.count > 0) return;
      seats.delete(id);

      // A release names only the service, so it would also end a seat that the server has assigned since.
      const isUnseated = this.#lastEntry !== null && UNSEATED_REASONS.includes(this.status.reason ?? "");
      if (isUnseated && seat.release?.moduleForget) seat.release.moduleForget();
      else seat.release?.();
    });
    return seat;
  }

  /**
   * Returns a function that reads a selection, and runs `select` once for each value.
   * @param {(value: any) => any} select
   */
  #selector(select) {
    /** @type {{ value: unknown, selection: unknown }} */
    const last = { value: undefined, selection: NOTHING };
    return () => {
      if (this.value !== undefined && last.value !== this.value) {
        last.selection = this.immutable(select((last.value = this.value)));
      }
      return last.selection;
    };
  }

  /**
   * Calls `fn` immediately, and whenever the result of `read` changes. Its third argument runs a callback,
   * unless the observer has been removed.
   * @param {() => any} read
   * @param {(now: any, before: any, call: (callback: () => void) => void) => void} fn
   */
  #observe(read, fn) {
    /** @type {unknown} */
    let last = NOTHING;
    const call = (/** @type {() => void} */ callback) => {
      if (this.#observers.has(observer)) this.#client.callListener(callback);
    };
    const check = () => {
      const before = last;
      last = read();
      if (!Object.is(last, before)) fn(last, before === NOTHING ? undefined : before, call);
    };
    const observer = () => call(check);
    this.#observers.add(observer);
    observer();
    return () => void this.#observers.delete(observer);
  }

  /** @param {boolean} isResumed */
  #handleConnection(isResumed) {
    const { state, reason } = this.#client;
    if (state === "closed") this.#end("disconnected", reason);
    else if (state === "connected" && !isResumed) this.#handleEntering(true);
    else this.#update();
  }

  /**
   * The entering call is due. The stream still applies, because the room may end before the call runs.
   * @param {boolean} mayBeOut
   */
  #handleEntering(mayBeOut) {
    this.#mayBeOut ||= mayBeOut;
    this.#lastPush = null;
    this.#reset(null);
  }

  /**
   * @param {unknown} body
   * @param {unknown} answer
   */
  #handleEntered(body, answer) {
    this.#seat.lastEntered = this;
    if (this.#mayBeOut) this.#isCurrent = false;
    if (!this.#isCurrent) {
      // Patches are ignored until the next snapshot.
      this.#lastPush = null;
      this.#ack.clear();
    }
    [this.#mayBeOut, this.#isInDoubt, this.#lastState] = [false, true, null];
    this.#enteredAt = runtime.performance.now();
    this.#lastEntry = JSON.stringify([body, answer]);
    this.#reset(this.#lastEntry);
    if (this.#room === undefined) remember(this.#client, this.#service, this.#lastEntry);
    // The callback runs first, so that it can close the handle.
    this.#client.callListener(() => this.#options.entered?.(answer));
    this.#requestSnapshot();
  }

  /** @param {DunlinError} error The entering call's permanent error. */
  #handleRejection(error) {
    const isLost = this.#opened?.ticket !== undefined && error.code === 404 && error.details?.reason === "no_room";
    this.#end(isLost ? "lost" : "refused", error);
  }

  /** @param {{ service: string, room: string, reason: string } | undefined} event */
  #handleLeft(event) {
    if (event?.service === this.#service && event.room === this.#key) this.#end(event.reason);
  }

  /** @param {{ service: string, room: string } | undefined} event */
  #handleLoss(event) {
    if (event?.service === this.#service && this.#isOwnKey(event.room)) this.#mayBeOut = true;
  }

  /**
   * Whether a key is the last snapshot's or, before the first, one that the last entry named.
   * @param {string | null} key
   */
  #isOwnKey(key) {
    return this.#key === null ? namesKey(this.#lastEntry, key) : key === this.#key;
  }

  /** @param {Opened} event */
  #handleOpened(event) {
    if (!this.#mayConcern(event.service, event.room)) return;
    const before = this.#opened;
    this.#opened = event;
    // A snapshot follows, unless the room has finished without this member.
    this.#lastPush = null;
    this.#lastState = null;

    if (before?.ticket !== undefined && event.ticket !== before.ticket) {
      // The two rooms' clocks are unrelated.
      this.#setback = { ...this.#setback, hasStartedOver: true };
      this.#pushedAt = 0;
    } else if (event.room === this.#key && event.room === before?.room && event.id !== before.id) {
      this.#countUndone(before, event);
    } else {
      return;
    }
    this.#calledAt = 0;
    this.#resync(null);
  }

  /**
   * The room was loaded from a save between these two events.
   * @param {Opened} before
   * @param {Opened} now
   */
  #countUndone(before, now) {
    // A client can miss a load. An ID that the room doesn't know was never saved.
    const keptUntil = now.kept ? (now.kept[before.id] ?? Math.min(now.time, before.time)) : now.time;
    // After two crashes without a snapshot between them, the earlier save counts.
    const undoneMs = Math.max(this.#setback?.undoneMs ?? 0, Math.max(this.#pushedAt, this.#calledAt) - keptUntil);
    this.#setback = { ...this.#setback, undoneMs, ...(this.#calledAt > keptUntil && { hasUndoneCalls: true }) };
  }

  /** @param {{ id: string, time: number } | undefined} event */
  #handleReceipt(event) {
    if (event && event.id === this.#opened?.id) this.#calledAt = event.time;
  }

  /** @param {string | undefined} key The room that the entering call found finished. */
  #handleFinished(key) {
    // A finished room sends its final state as a snapshot.
    if (this.#lastPush === "patch") this.#lastPush = null;

    const bytes = this.#lastState;
    try {
      if (bytes && (key === undefined || key === readHead(bytes).key) && this.#replica.apply(bytes)) {
        this.#setClock(readHead(bytes));
        this.#lastPush = "snapshot";
        this.#reportInexact();
      }
    } catch (error) {
      if (!(error instanceof DunlinError)) throw error;
      this.#lastPush = null;
      return this.#end("closed", error);
    }
    this.#end("closed");
  }

  /**
   * Whether a room can be this handle's.
   * @param {string | null} service
   * @param {string | null} key
   */
  #mayConcern(service, key) {
    return service === this.#service && (this.#room ?? key) === key;
  }

  /** @param {Uint8Array} bytes */
  #handlePush(bytes) {
    if (this.status.state === "ended") return;
    try {
      const head = readHead(bytes);
      // An entry's first snapshot can arrive after a gap has started the next call.
      if (this.#entry === null && head.distance === 0 && !this.#isOwnKey(head.key)) {
        // Until the call returns, the snapshot may belong to another room, or to the page before a reload.
        if (this.#mayConcern(head.service, head.key)) this.#lastState = Uint8Array.from(bytes);
        return;
      }
      const isOwn = head.distance === 0 ? this.#takesSnapshot(head) : this.#takesPatch(head);
      const isRival = this.#isCurrent && head.stream !== this.#replica.stream;
      if (isOwn && this.#replica.apply(bytes)) this.#handleApplied(head, bytes.length, isRival);
      else if (isOwn) this.#resync(null);
    } catch (error) {
      if (!(error instanceof DunlinError)) throw error;
      this.#resync(error);
    }
    this.#retry.poll();
    this.#ack.poll();
  }

  /** @param {Head} head */
  #takesPatch({ stream, time }) {
    return this.#isCurrent && stream === this.#replica.stream && time > (this.time ?? 0);
  }

  /**
   * Whether a snapshot belongs to this handle's room. Without `many`, another room's snapshot means that the
   * session has switched rooms.
   * @param {Head} head
   */
  #takesSnapshot({ service, key }) {
    if (service !== this.#service) return false;
    if (this.#room !== undefined) return key === this.#room;
    if (key === this.#key) return true;
    const isLast = this.#seat.lastEntered === this;
    if (isLast && this.#isLate(key)) {
      this.#isInDoubt = true;
      this.#planRequest();
      return false;
    }
    if (!this.#isCurrent && (isLast || namesKey(this.#lastEntry, key))) return true;
    // One of the two snapshots came late from the previous room. The next snapshot decides which.
    if (isLast) this.#resync(null);
    else this.#end("switched");
    return false;
  }

  /**
   * Whether a snapshot is from a room that a previous call entered, rather than this handle's.
   * @param {string | null} key
   */
  #isLate(key) {
    // The server may derive a key that the call doesn't name, so the retry of `$sync` settles any doubt.
    const isEarly = runtime.performance.now() - this.#enteredAt < SNAPSHOT_WAIT_MS;
    if (namesKey(this.#lastEntry, key) || !(isEarly || namesKey(this.#lastEntry, this.#key))) return false;
    return recentOf.get(this.#client)?.some(({ service, text }) => service === this.#service && namesKey(text, key));
  }

  /**
   * @param {Head} head
   * @param {number} length
   * @param {boolean} isRival Whether the push has replaced a current stream.
   */
  #handleApplied(head, length, isRival) {
    this.#setClock(head);
    this.#lastPush = head.key === null ? "patch" : "snapshot";
    this.#pushedAt = head.time;
    if (head.key !== null) {
      [this.#key, this.#isCurrent, this.#isInDoubt, this.#attempts] = [head.key, true, isRival, { all: 0, notInRoom: 0 }];
      this.#retry.clear();
      if (isRival) this.#planRequest();
    }
    this.#unackedLength += length;
    if (this.#unackedLength >= UNACKED_LENGTH_MAX) this.#sendAck();
    else if (!this.#ack.isSet) this.#ack.set(this.#ackedAt + ACK_INTERVAL_MS - runtime.performance.now());
    const failed = this.value?.$failed;
    if (!Array.isArray(failed) || !failed.includes("$tick")) this.#tickError = null;
    else this.#tickError ??= new DunlinError(500, "the room's tick keeps failing", { details: { reason: "tick_failed" } });
    this.#reportInexact();
    this.#update(this.#tickError);
  }

  #reportInexact() {
    const { inexact } = this.#replica;
    if (inexact !== null) this.#client.moduleReportInexact?.(`the state of ${this.#service}`, inexact);
  }

  /** @param {Head} head */
  #setClock({ key, time }) {
    const now = runtime.performance.now();
    // A snapshot may come from a different clock, so it replaces the estimate.
    if (key === null) this.#noticeSleep(now);
    else [this.#clockOffset, this.#dayOffset] = [-Infinity, Date.now() - now];
    this.#clockOffset = Math.max(time - now, this.#clockOffset - CLOCK_DRIFT_MS);
  }

  /**
   * Many devices stop their monotonic clock in sleep. The user may also have set the time of day, so a
   * snapshot has to confirm the correction.
   * @param {number} now
   */
  #noticeSleep(now) {
    const before = this.#dayOffset;
    this.#dayOffset = Date.now() - now;
    if (this.#dayOffset - before < SLEEP_MIN_MS) return;
    this.#clockOffset += this.#dayOffset - before;
    this.#isInDoubt = true;
    this.#planRequest();
  }

  /** If the acknowledgement is lost, the room sends a push without parts, which causes another. */
  #sendAck() {
    this.#ack.clear();
    [this.#ackedAt, this.#unackedLength] = [runtime.performance.now(), 0];
    this.#client.notify(`${this.#service}.$ack`, { room: this.#room, time: this.time });
  }

  /**
   * A push is missing, or cannot be applied.
   * @param {DunlinError | null} error
   */
  #resync(error) {
    this.#isCurrent = false;
    this.#lastPush = null;
    this.#planRequest();
    this.#update(error ?? this.status.error);
  }

  #planRequest() {
    if (this.#entry === null || this.#retry.isSet || this.#request !== null) return;
    this.#retry.set(this.#requestedAt + SYNC_INTERVAL_MS - runtime.performance.now());
  }

  /**
   * Calls `$sync`, and schedules retries until a snapshot arrives, which can be before or after the response.
   */
  async #requestSnapshot() {
    if (this.#entry === null) return;
    const request = this.#client.request(`${this.#service}.$sync`, { room: this.#room }, { binary: true });
    [this.#request, this.#requestedAt] = [request, runtime.performance.now()];
    const error = await request.then(() => null, (/** @type {DunlinError} */ failure) => failure);
    if (this.#request !== request) return;
    this.#request = null;
    if (this.#isCurrent && !this.#isInDoubt) return;
    if (this.#hasNoParts(error)) return this.#followWithoutState();
    if (error !== null && !this.#countRefusal(error)) return this.#end("refused", error);
    this.#retry.set(Math.min(SNAPSHOT_WAIT_MS * 2 ** this.#attempts.all, SNAPSHOT_WAIT_MAX_MS));
    this.#attempts.all += 1;
    // The first failure isn't reported, because the retry usually succeeds.
    if (this.#attempts.all === 1) return;
    this.#update(error ?? this.status.error ?? new DunlinError("timeout", `no snapshot from ${this.#service}`));
  }

  /** A service without parts has no route `$sync`. @param {DunlinError | null} error */
  #hasNoParts(error) {
    const isUnknownRoute = error?.code === 404 && error.details?.reason === undefined;
    return isUnknownRoute && this.#options.moduleAllowsNoParts && this.#replica.value === undefined;
  }

  #followWithoutState() {
    this.#emptyValue ??= {};
    [this.#isCurrent, this.#isInDoubt] = [true, false];
    this.#update(null);
  }

  /**
   * Returns whether `$sync` may succeed later.
   * @param {DunlinError} error
   */
  #countRefusal({ code, details }) {
    if (details?.reason !== "not_in_room" && details?.reason !== "no_room") return typeof code !== "number" || isTemporary(code);
    this.#attempts.notInRoom += 1;
    return this.#attempts.notInRoom <= NOT_IN_ROOM_MAX;
  }

  /**
   * Forgets the previous entry and its `$sync` calls.
   * @param {string | null} entry
   */
  #reset(entry) {
    if (this.status.state === "ended") return;
    [this.#entry, this.#request, this.#attempts] = [entry, null, { all: 0, notInRoom: 0 }];
    this.#retry.clear();
    this.#update(entry === null ? this.status.error : null);
  }

  /**
   * Derives the status, and reports changes of status and value.
   * @param {DunlinError | null} error
   */
  #update(error = this.status.error) {
    if (this.status.state === "ended") return;
    const isInRoom = this.#client.state === "connected" && !(this.#mayBeOut && this.#entry === null);
    const isLive = this.#isCurrent && isInRoom && this.#tickError === null;
    const state = isLive ? "live" : this.value === undefined ? "joining" : "returning";
    if (state !== this.status.state || error !== this.status.error) {
      this.status = { state, reason: null, error, ...(state === "joining" && this.#joiningFields) };
    }
    if (isLive && this.#setback !== null) {
      this.status = { ...this.status, ...this.#setback };
      this.#setback = null;
    }
    this.#notify();
  }

  /** @param {object} fields */
  #describe(fields) {
    if (this.status.state !== "joining" || JSON.stringify(fields) === JSON.stringify(this.#joiningFields)) return;

    this.#joiningFields = fields;
    this.status = { ...this.status, ...fields };
    this.#notify();
  }

  #notify() {
    for (const observer of Array.from(this.#observers)) observer();
    this.#notifyStores();
  }

  /**
   * @param {string} reason
   * @param {DunlinError | null} error
   */
  #end(reason, error = null) {
    if (this.status.state === "ended") return;
    this.status = { state: "ended", reason, error, ...this.#setback };
    this.#entry = this.#request = this.#lastState = null;
    // The tab's next user must not see private parts, and a stale value must not pass for the result.
    if (reason === "logged_out" || (reason === "closed" && this.#lastPush === null)) this.#replica = new Replica(this.#options);
    this.#retry.clear();
    this.#ack.clear();
    for (const cleanup of this.#cleanups.splice(0)) cleanup();
    if (reason === "left" && this.#seat.count === 0) this.#client.callListener(() => this.#leave());
    this.#notify();
    this.#observers.clear();
  }
}
