// sync.js: the synchronized state of a room, for a client of dunlin.js.
//
// First `sync` and its handle, then the decoder: `Replica` and `readHead`, which do no IO and are exported for tests and tools.
// Invariants: a value is never changed, and shares all unchanged objects with the previous one; a push is applied whole or not at all;
// a handle has at most one `$sync` in flight.
// As in dunlin.js, only arrays are spread.
import { DunlinError, isTemporary } from "./dunlin.js";

/** An acknowledgement is sent at most this often, or after this many bytes. */
const ACK_INTERVAL_MS = 500;
const UNACKED_LENGTH_MAX = 32 << 10;
/** A room sends a member at most one snapshot in this time. */
const SYNC_INTERVAL_MS = 1_000;
/** Time from the answer of `$sync` to its repetition. It doubles, because a long snapshot on a slow link must not be requested again and again. */
const SNAPSHOT_WAIT_MS = 3_000;
const SNAPSHOT_WAIT_MAX_MS = 30_000;
/** Number of refusals of `$sync` that may precede the notice of a lost room. */
const NOT_IN_ROOM_MAX = 2;

/** @typedef {import("./dunlin.js").Client<any>} Client */
/** @typedef {import("./sync.js").SyncOptions} SyncOptions */
/** @typedef {import("./sync.js").SyncStatus} SyncStatus */
/** @typedef {import("./sync.js").Head} Head */
/** @typedef {import("./sync.js").Entrance} Entrance */
/** @typedef {{ count: number, lastEntered: Synced | null }} Seat A session's place in a service, or in one room with `many`, and its open handles. */

/** @type {WeakMap<Client, Map<string, Seat>>} */
const seatsOf = new WeakMap();
/** Differs from all values, also from `undefined`. */
const NOTHING = Symbol("nothing");

/**
 * Enters a room as `client.stay` does, and follows its state.
 * @param {Client} client
 * @param {string} route
 * @param {unknown} [body]
 * @param {SyncOptions} [options]
 */
export function sync(client, route, body, options = {}) {
  return new Synced(client, route.slice(0, route.lastIndexOf(".")), options, (hooks) => [
    // `stay` recognizes its room only if the call or the answer contains the key.
    client.on("$room.left", hooks.left),
    client.on("$room.ended", (event) => event?.reason === "closed" && hooks.left(event)),
    client.stay(route, body, (answer) => hooks.entered(body, answer), { ...hooks, again: options.again }),
  ]);
}

/**
 * Follows the state of a room that another module enters.
 * @param {Client} client
 * @param {string} service
 * @param {string} room
 * @param {Entrance} entrance
 */
export function follow(client, service, room, entrance) {
  return new Synced(client, service, { room }, entrance);
}

/** The handle that `sync` returns. sync.d.ts describes its members. */
class Synced {
  /** @type {SyncStatus} */
  status = { state: "joining", reason: null, error: null };

  #client;
  #options;
  #service;
  #seat;
  #replica = new Replica();
  /** @type {Set<() => void>} */
  #observers = new Set();
  /** @type {(() => void)[]} */
  #cleanups = [];
  /** The entering call and its answer as JSON; `null` while `stay` has to enter. @type {string | null} */
  #entry = null;
  /** Key of the room, from the last snapshot. @type {string | null} */
  #key = null;
  /** Whether a snapshot has arrived since the session entered, and no push is missing after it. */
  #isCurrent = false;
  /** Whether that snapshot has replaced a current one of another stream. Either may be a late one of a lost room, and the next one decides. */
  #isInDoubt = false;
  /** The `$sync` in flight. @type {Promise<unknown> | null} */
  #request = null;
  #requestedAt = -Infinity;
  /** Calls of `$sync` since the last snapshot, and those of them that found no membership. */
  #attempts = { all: 0, notInRoom: 0 };
  #retry = new Alarm(() => this.#requestSnapshot());
  #ack = new Alarm(() => this.#sendAck());
  #ackedAt = -Infinity;
  #unackedLength = 0;

  /**
   * @param {Client} client
   * @param {string} service
   * @param {SyncOptions} options
   * @param {Entrance} entrance
   */
  constructor(client, service, options, entrance) {
    this.#client = client;
    this.#options = options;
    this.#service = service;
    this.#seat = this.#takeSeat();
    this.#cleanups.push(
      client.on("state", ({ resume }) => this.#handleConnection(resume?.outcome === "resumed")),
      client.on("$patch", (bytes) => this.#handlePush(bytes), { binary: true }),
      ...entrance({
        entered: (body, answer) => this.#handleEntered(body, answer),
        left: (event) => this.#handleLeft(event),
        entering: () => this.#reset(null),
        failed: (error, isRetried) => (isRetried ? this.#update(error) : this.#end("refused", error)),
        ended: (reason, error) => this.#end(reason, error),
      }),
    );
    if (client.state === "closed") this.#end("disconnected", client.reason);
  }

  get value() {
    return this.#replica.value;
  }

  get time() {
    return this.#replica.time;
  }

  get isLive() {
    return this.status.state === "live";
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
   * @param {import("./sync.js").EachCallbacks<any, any>} callbacks
   */
  each(select, callbacks) {
    return this.#observe(this.#selector(select), (now, before, call) => {
      for (const key of keysOf(before)) {
        if (!hasEntry(now, key)) call(() => callbacks.removed?.(before[key], key));
      }
      for (const key of keysOf(now)) {
        if (!hasEntry(before, key)) call(() => callbacks.added?.(now[key], key));
        else if (!Object.is(now[key], before[key])) call(() => callbacks.changed?.(now[key], key, before[key]));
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
    const id = JSON.stringify([this.#service, this.#options.room]);
    /** @type {Seat} */
    const seat = seats.get(id) ?? { count: 0, lastEntered: null };
    seatsOf.set(this.#client, seats.set(id, seat));
    seat.count += 1;
    this.#cleanups.push(() => {
      seat.count -= 1;
      if (seat.count === 0) seats.delete(id);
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
      if (last.value !== this.value) last.selection = select((last.value = this.value));
      return last.selection;
    };
  }

  /**
   * Calls `fn` at once, and whenever the result of `read` changes. Its third argument runs a callback, unless the observer has been removed.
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
    else if (state === "connected" && !isResumed) this.#reset(null);
    else this.#update();
  }

  /**
   * @param {unknown} body
   * @param {unknown} answer
   */
  #handleEntered(body, answer) {
    this.#seat.lastEntered = this;
    this.#reset(JSON.stringify([body, answer]));
    // The callback runs first, so that it can close the handle.
    this.#client.callListener(() => this.#options.entered?.(answer));
    this.#requestSnapshot();
  }

  /** @param {{ service: string, room: string, reason: string } | undefined} event */
  #handleLeft(event) {
    // While `stay` enters, the event may be about an earlier visit.
    if (this.#entry !== null && event?.service === this.#service && event.room === this.#key) this.#end(event.reason);
  }

  /** @param {Uint8Array} bytes */
  #handlePush(bytes) {
    // Until the session has entered, pushes may be those of another room, or of the page before a reload.
    if (this.#entry === null) return;
    try {
      const head = readHead(bytes);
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
   * Whether a snapshot is that of this handle's room. Without `many`, a snapshot of another room shows that the session has changed rooms.
   * @param {Head} head
   */
  #takesSnapshot({ service, key }) {
    if (service !== this.#service) return false;
    if (this.#options.room !== undefined) return key === this.#options.room;
    if (key === this.#key) return true;
    const isLast = this.#seat.lastEntered === this;
    if (!this.#isCurrent && (isLast || this.#entry?.includes(JSON.stringify(key)))) return true;
    // One of the two snapshots was a late one of the previous room, and the next one decides.
    if (isLast) this.#resync(null);
    else this.#end("switched");
    return false;
  }

  /**
   * @param {Head} head
   * @param {number} length
   * @param {boolean} isRival Whether the push has replaced a current stream.
   */
  #handleApplied({ key }, length, isRival) {
    if (key !== null) {
      [this.#key, this.#isCurrent, this.#isInDoubt, this.#attempts] = [key, true, isRival, { all: 0, notInRoom: 0 }];
      this.#retry.clear();
      if (isRival) this.#planRequest();
    }
    this.#unackedLength += length;
    if (this.#unackedLength >= UNACKED_LENGTH_MAX) this.#sendAck();
    else if (!this.#ack.isSet) this.#ack.set(this.#ackedAt + ACK_INTERVAL_MS - performance.now());
    this.#update(null);
  }

  /** If the acknowledgement is lost, the room sends a push without parts, which causes another. */
  #sendAck() {
    this.#ack.clear();
    [this.#ackedAt, this.#unackedLength] = [performance.now(), 0];
    this.#client.notify(`${this.#service}.$ack`, { room: this.#options.room, time: this.time });
  }

  /**
   * A push is missing, or cannot be applied.
   * @param {DunlinError | null} error
   */
  #resync(error) {
    this.#isCurrent = false;
    this.#planRequest();
    this.#update(error ?? this.status.error);
  }

  #planRequest() {
    if (!this.#retry.isSet && this.#request === null) this.#retry.set(this.#requestedAt + SYNC_INTERVAL_MS - performance.now());
  }

  /** Calls `$sync`, and plans its repetition until a snapshot has arrived, which may be before or after the answer. */
  async #requestSnapshot() {
    if (this.#entry === null) return;
    const request = this.#client.request(`${this.#service}.$sync`, { room: this.#options.room }, { binary: true });
    [this.#request, this.#requestedAt] = [request, performance.now()];
    const error = await request.then(() => null, (/** @type {DunlinError} */ failure) => failure);
    if (this.#request !== request) return;
    this.#request = null;
    if (this.#isCurrent && !this.#isInDoubt) return;
    if (error !== null && !this.#countRefusal(error)) return this.#end("refused", error);
    this.#retry.set(Math.min(SNAPSHOT_WAIT_MS * 2 ** this.#attempts.all, SNAPSHOT_WAIT_MAX_MS));
    this.#attempts.all += 1;
    // The first failure is not reported, because the repetition usually succeeds.
    if (this.#attempts.all === 1) return;
    this.#update(error ?? this.status.error ?? new DunlinError("timeout", `no snapshot from ${this.#service}`));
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
   * Forgets the previous membership, except for its value.
   * @param {string | null} entry
   */
  #reset(entry) {
    if (this.status.state === "ended") return;
    [this.#entry, this.#isCurrent, this.#request, this.#attempts] = [entry, false, null, { all: 0, notInRoom: 0 }];
    this.#retry.clear();
    this.#ack.clear();
    this.#update(entry === null ? this.status.error : null);
  }

  /**
   * Derives the status, and reports changes of status and value.
   * @param {DunlinError | null} error
   */
  #update(error = this.status.error) {
    if (this.status.state === "ended") return;
    const isLive = this.#isCurrent && this.#client.state === "connected";
    const state = isLive ? "live" : this.value === undefined ? "joining" : "returning";
    if (state !== this.status.state || error !== this.status.error) this.status = { state, reason: null, error };
    for (const observer of Array.from(this.#observers)) observer();
  }

  /**
   * @param {string} reason
   * @param {DunlinError | null} error
   */
  #end(reason, error = null) {
    if (this.status.state === "ended") return;
    this.status = { state: "ended", reason, error };
    this.#entry = this.#request = null;
    this.#retry.clear();
    this.#ack.clear();
    for (const cleanup of this.#cleanups.splice(0)) cleanup();
    if (reason === "left" && this.#seat.count === 0) this.#client.callListener(() => this.#leave());
    for (const observer of Array.from(this.#observers)) observer();
    this.#observers.clear();
  }
}

/** A timer that a push can also trigger, because a hidden page gets its pushes at once, but may run its timers only once a minute. */
class Alarm {
  #fn;
  #dueAt = Infinity;
  /** @type {ReturnType<typeof setTimeout> | undefined} */
  #timer;

  /** @param {() => void} fn */
  constructor(fn) {
    this.#fn = fn;
  }

  get isSet() {
    return this.#dueAt < Infinity;
  }

  /** @param {number} delay If it is not positive, the alarm fires at once. */
  set(delay) {
    if (delay <= 0) return this.#fire();
    this.clear();
    this.#dueAt = performance.now() + delay;
    this.#timer = setTimeout(() => this.#fire(), delay);
  }

  clear() {
    clearTimeout(this.#timer);
    this.#dueAt = Infinity;
  }

  poll() {
    if (performance.now() >= this.#dueAt) this.#fire();
  }

  #fire() {
    this.clear();
    this.#fn();
  }
}

/**
 * @param {any} collection
 * @returns {(string | number)[]}
 */
function keysOf(collection) {
  return Array.isArray(collection) ? Array.from(collection.keys()) : Object.keys(collection ?? {});
}

/**
 * @param {any} collection
 * @param {string | number} key
 */
function hasEntry(collection, key) {
  return collection !== null && collection !== undefined && Object.prototype.propertyIsEnumerable.call(collection, key);
}

// ---- Decoder ----

const TAG = { null: 0, false: 1, true: 2, int: 3, f32: 4, f64: 5, text: 6, list: 7, object: 8, uint: 9 };
const OP = { set: 0, edit: 1, remove: 2, insert: 3, f32: 4, f64: 5, add: 6, append: 7 };
const KEY = { newName: 0, name: 1, integer: 2 };
const OP_CODE_MASK = 7;
const OP_LAST = 8;

// The limits of the protocol.
const PUSH_LENGTH_MAX = 512 << 10;
const DEPTH_MAX = 64;
/** Limit of the whole value: 1 for each item, plus the lengths of texts, keys and names of parts. */
const SIZE_MAX = 8 << 20;
const REPEATED_NAME_LENGTH_MAX = 64;
/** Bound of the integers that the operation `add` changes. */
const ADDEND_MAX = 2 ** 50;

/** Objects with more keys are built as hash tables. */
const SMALL_OBJECT_MAX = 64;
/** Texts up to this length are faster to decode without `TextDecoder`. */
const SHORT_TEXT_MAX = 12;

const utf8 = new TextDecoder("utf-8", { fatal: true, ignoreBOM: true });

/** @typedef {Branch | string | number | boolean | null} Item */
/** @typedef {{ index: number, key: string, item: Item | undefined }} Shift An insertion before a child, or without an item its removal. */

/** A list or object: its value, and its children in the room's order, which an object loses for integer keys. It is never changed. */
class Branch {
  /**
   * @param {string[] | null} keys `null` for a list.
   * @param {Item[]} items
   * @param {any} value
   * @param {number} size Its share of `SIZE_MAX`.
   */
  constructor(keys, items, value, size) {
    this.keys = keys;
    this.items = items;
    this.value = value;
    this.size = size;
  }
}

/** The value of one room as its pushes describe it. sync.d.ts describes its members. */
export class Replica {
  /** @type {any} */
  value = undefined;
  /** @type {number | undefined} */
  time = undefined;
  /** @type {number | undefined} */
  stream = undefined;
  /** @type {Map<string, Item>} */
  #parts = new Map();

  /** @param {Uint8Array} bytes */
  apply(bytes) {
    if (bytes.length > PUSH_LENGTH_MAX) throw malformed(`its length exceeds the limit of ${PUSH_LENGTH_MAX} bytes`);
    const reader = new Reader(bytes);
    const { stream, time, distance } = reader.head();
    const isSnapshot = distance === 0;
    if (!isSnapshot && (stream !== this.stream || time - distance !== this.time)) return false;
    /** @type {Map<string, Item>} */
    const parts = isSnapshot ? new Map() : new Map(this.#parts);
    const seen = new Set();
    while (reader.offset < bytes.length) {
      const name = reader.text(reader.uint());
      const code = reader.uint() - OP_LAST;
      if (seen.has(name)) throw malformed("a part occurs twice");
      if (isSnapshot ? code !== OP.set : !parts.has(name)) throw malformed("invalid operation for a part");
      seen.add(name);
      reader.names = [];
      parts.set(name, change(reader, code, this.#parts.get(name) ?? null, 0));
    }
    const { value, size } = assemble(Array.from(parts.keys()), Array.from(parts.values()), this.value);
    if (size - 1 > SIZE_MAX) throw malformed(`the size of the value exceeds the limit of ${SIZE_MAX}`);
    [this.#parts, this.value, this.time, this.stream] = [parts, value, time, stream];
    return true;
  }
}

/** @param {Uint8Array} bytes */
export function readHead(bytes) {
  return new Reader(bytes).head();
}

/**
 * Reads the operand of an operation that replaces an item, and returns the new item.
 * @param {Reader} reader
 * @param {number} code
 * @param {Item} item
 * @param {number} depth Number of lists and objects around the item, within its part.
 * @returns {Item}
 */
function change(reader, code, item, depth) {
  if (code === OP.f32) return reader.f32();
  if (code === OP.f64) return reader.f64();
  if (code === OP.edit && item instanceof Branch) return edit(reader, item, depth + 1);
  if (code === OP.set) return readItem(reader, valueOf(item), depth);
  if (code === OP.append && typeof item === "string") return item + reader.text(reader.uint());
  if (code === OP.add && typeof item === "number" && Number.isInteger(item)) {
    const sum = item + reader.int64();
    if (Math.abs(item) < ADDEND_MAX && Math.abs(sum) < ADDEND_MAX) return sum;
  }
  throw malformed("an operation does not fit its value");
}

/**
 * Reads the operations for the children of a branch, and returns the new branch.
 * @param {Reader} reader
 * @param {Branch} branch
 * @param {number} depth
 */
function edit(reader, branch, depth) {
  const { keys, value } = branch;
  const items = branch.items.slice();
  /** @type {Shift[] | null} */
  let shifts = null;
  /** @type {Set<string> | undefined} */
  let newKeys;
  let { size } = branch;
  let isChanged = false;
  // `index` is a position among the previous children. Insertions and removals are made in one pass at the end.
  for (let index = 0, op = 0; (op & OP_LAST) === 0; ) {
    op = reader.uint();
    index += Math.floor(op / 16);
    const code = op & OP_CODE_MASK;
    if (index > (code === OP.insert ? items.length : items.length - 1)) throw malformed("an operation is past the last child");
    if (code === OP.insert) {
      const key = keys ? reader.key((newKeys ??= new Set())) : "";
      (shifts ??= []).push({ index, key, item: readItem(reader, keys ? childOf(value, key) : undefined, depth) });
    } else if (code === OP.remove) {
      (shifts ??= []).push({ index: index++, key: "", item: undefined });
    } else {
      const before = items[index];
      const item = (items[index++] = change(reader, code, before, depth));
      size += sizeOf(item) - sizeOf(before);
      isChanged ||= !Object.is(valueOf(item), valueOf(before));
    }
  }
  if (shifts === null) return new Branch(keys, items, isChanged ? build(keys, items) : value, size);
  const allKeys = keys && shifted(keys, shifts, ({ key }) => key);
  if (allKeys && newKeys && new Set(allKeys).size < allKeys.length) throw malformed("a key occurs twice");
  return assemble(allKeys, shifted(items, shifts, ({ item }) => item ?? null), value);
}

/**
 * Returns a copy of a list with insertions and removals.
 * @template T
 * @param {T[]} list
 * @param {Shift[]} shifts
 * @param {(shift: Shift) => T} inserted
 */
function shifted(list, shifts, inserted) {
  const result = [];
  let index = 0;
  for (const shift of shifts) {
    while (index < shift.index) result.push(list[index++]);
    if (shift.item === undefined) index += 1;
    else result.push(inserted(shift));
  }
  return result.concat(list.slice(index));
}

/**
 * Reads a value, and keeps those objects of the previous one that are equal to their successors.
 * @param {Reader} reader
 * @param {unknown} before
 * @param {number} depth
 * @returns {Item}
 */
function readItem(reader, before, depth) {
  const tag = reader.byte();
  if (tag !== TAG.list && tag !== TAG.object) return reader.scalar(tag);
  if (depth >= DEPTH_MAX) throw malformed(`a value is nested deeper than ${DEPTH_MAX}`);
  const count = reader.uint();
  reader.need(count);
  const keys = tag === TAG.object ? new Set() : null;
  const items = [];
  for (let index = 0; index < count; index += 1) {
    items.push(readItem(reader, childOf(before, keys ? reader.key(keys) : index), depth + 1));
  }
  return assemble(keys && Array.from(keys), items, before);
}

/**
 * Makes a branch of new children. Its value is `before` if that has the same children.
 * @param {string[] | null} keys
 * @param {Item[]} items
 * @param {any} before
 */
function assemble(keys, items, before) {
  let size = 1;
  let isEqual = typeof before === "object" && before !== null && Array.isArray(before) === (keys === null);
  for (let index = 0; index < items.length; index += 1) {
    size += sizeOf(items[index]) + (keys ? keys[index].length : 0);
    isEqual &&= Object.is(valueOf(items[index]), childOf(before, keys ? keys[index] : index));
  }
  isEqual &&= (keys ? Object.keys(before) : before).length === items.length;
  return new Branch(keys, items, isEqual ? before : build(keys, items), size);
}

/**
 * Makes the value of a branch. For a large object this is most of the time of a push, and several times faster than a copy with spread syntax.
 * @param {string[] | null} keys
 * @param {Item[]} items
 */
function build(keys, items) {
  if (keys === null) return items.map(valueOf);
  // An object without a prototype is a hash table from the start, and has no setter for `__proto__`.
  const isBare = keys.length > SMALL_OBJECT_MAX || keys.includes("__proto__");
  const object = isBare ? Object.create(null) : {};
  for (let index = 0; index < keys.length; index += 1) object[keys[index]] = valueOf(items[index]);
  return isBare ? Object.setPrototypeOf(object, Object.prototype) : object;
}

/** @param {Item} item */
function valueOf(item) {
  return typeof item === "object" && item !== null ? item.value : item;
}

/** @param {Item} item */
function sizeOf(item) {
  if (typeof item === "string") return 1 + item.length;
  return typeof item === "object" && item !== null ? item.size : 1;
}

/**
 * @param {any} value
 * @param {string | number} key
 */
function childOf(value, key) {
  return typeof value === "object" && hasEntry(value, key) ? value[key] : undefined;
}

/** Reads the fields of a push. All methods throw if the bytes are malformed or end. */
class Reader {
  offset = 0;
  /** Names of the current part by number; `null` for one that is too long to be repeated. @type {(string | null)[]} */
  names = [];
  /** The bits of the last varint from the 29th on. */
  high = 0;

  /** @param {Uint8Array} bytes */
  constructor(bytes) {
    this.bytes = bytes;
    this.view = new DataView(bytes.buffer, bytes.byteOffset, bytes.length);
  }

  /** @returns {Head} */
  head() {
    const stream = this.view.getUint32(this.advance(4));
    const [time, distance] = [this.uint(), this.uint()];
    if (distance > time) throw malformed("its distance exceeds its time");
    const [service, key] = distance === 0 ? [this.text(this.uint()), this.text(this.uint())] : [null, null];
    return { stream, time, distance, service, key };
  }

  /** @param {number} length */
  need(length) {
    if (length > this.bytes.length - this.offset) throw malformed("it is truncated");
  }

  /**
   * Passes bytes, and returns the offset of the first.
   * @param {number} length
   */
  advance(length) {
    this.need(length);
    this.offset += length;
    return this.offset - length;
  }

  byte() {
    return this.bytes[this.advance(1)];
  }

  /** Reads a varint in two exact halves, so that their sum is rounded once, as in JSON. Returns the low 28 bits, and sets `high`. */
  varint() {
    let low = 0;
    this.high = 0;
    for (let shift = 0; shift < 64; shift += 7) {
      const byte = this.byte();
      if (shift < 28) low |= (byte & 0x7f) << shift;
      else this.high += (byte & 0x7f) * 2 ** (shift - 28);
      if (byte < (shift === 63 ? 2 : 0x80)) return low;
    }
    throw malformed("a number has more than 64 bits");
  }

  uint64() {
    return this.varint() + this.high * 2 ** 28;
  }

  int64() {
    const low = this.varint();
    const size = this.high * 2 ** 27 + ((low + 1) >> 1);
    return low & 1 ? -size : size;
  }

  uint() {
    const value = this.uint64();
    if (value > Number.MAX_SAFE_INTEGER) throw malformed("a number has more than 53 bits");
    return value;
  }

  f32() {
    return shortest(this.view.getFloat32(this.advance(4), true));
  }

  f64() {
    return this.view.getFloat64(this.advance(8), true);
  }

  /** @param {number} length */
  text(length) {
    const start = this.advance(length);
    let text = "";
    while (length <= SHORT_TEXT_MAX && text.length < length && this.bytes[start + text.length] < 0x80) {
      text += String.fromCharCode(this.bytes[start + text.length]);
    }
    try {
      return text.length === length ? text : utf8.decode(this.bytes.subarray(start, this.offset));
    } catch {
      throw malformed("a text is not UTF-8");
    }
  }

  /** @param {Set<string>} keys The earlier keys of the object, to which this one is added. */
  key(keys) {
    const code = this.uint();
    const key = this.spell(code % 4, Math.floor(code / 4));
    if (keys.has(key)) throw malformed("a key occurs twice");
    keys.add(key);
    return key;
  }

  /**
   * @param {number} kind
   * @param {number} number
   */
  spell(kind, number) {
    if (kind === KEY.integer) return String(number);
    const name = kind === KEY.newName ? this.text(number) : kind === KEY.name ? this.names[number] : null;
    if (typeof name !== "string") throw malformed("invalid key");
    if (kind === KEY.newName) this.names.push(number <= REPEATED_NAME_LENGTH_MAX ? name : null);
    return name;
  }

  /** @param {number} tag */
  scalar(tag) {
    if (tag === TAG.null) return null;
    if (tag === TAG.false || tag === TAG.true) return tag === TAG.true;
    if (tag === TAG.int) return this.int64();
    if (tag === TAG.uint) return this.uint64();
    if (tag === TAG.f32) return this.f32();
    if (tag === TAG.f64) return this.f64();
    if (tag === TAG.text) return this.text(this.uint());
    throw malformed(`unknown type of value ${tag}`);
  }
}

/**
 * The shortest decimal number that rounds to an `f32`, as in the JSON of the server: 0.1, not 0.10000000149.
 * @param {number} float
 */
function shortest(float) {
  const size = Math.abs(float);
  // In this range the products are exact.
  if (size >= 1e-4 && size < 2 ** 24) {
    // An `f32` keeps six digits, so rounding to six also finds all shorter numbers.
    let scale = 1;
    while (size * scale < 1e5) scale *= 10;
    for (; ; scale *= 10) {
      let digits = Math.floor(float * scale + 0.5);
      // Ties go to the even number.
      if (digits - float * scale === 0.5) digits -= digits & 1;
      if (Math.fround(digits / scale) === float) return digits / scale;
    }
  }
  if (float === 0 || !Number.isFinite(float)) return float;
  for (let precision = 1; ; precision += 1) {
    // Above a power of two, the interval that rounds to it is twice as wide as below.
    for (const near of [float, float * (1 + 2 ** -25)]) {
      const decimal = Number(near.toPrecision(precision));
      if (Math.fround(decimal) === float) return decimal;
    }
  }
}

/** @param {string} cause */
function malformed(cause) {
  return new DunlinError("protocol", `malformed push of $patch: ${cause}`);
}
