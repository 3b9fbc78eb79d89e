// `joinRoom` and its handle.
import { DunlinError } from "../../dunlin.js";
import { Synced, whenLive } from "../../sync.js";
import { Entry } from "./entry.js";
import { clientFor } from "./guest.js";
import { runtime } from "./runtime.js";

/** @import { Client } from "./guest.js" */
/** @import { JoinOptions } from "./search.js" */

/** @typedef {import("../../room.js").RoomStatus} RoomStatus */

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
