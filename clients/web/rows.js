// rows.js: keeps a list of rows equal to a table with the trigger `dunlin.publish_row`. See rows.d.ts.
//
// A load starts only while the subscription is live, so each change that its snapshot lacks arrives as an
// item. The changes that arrive during a load are replayed on its result. The snapshot may include them
// already, which is harmless: each carries a whole row, and the newest one comes last.
import { subscribe } from "./channels.js";

/** @typedef {import("./dunlin.js").Client<any>} Client */
/** @typedef {import("./rows.js").RowsOptions<any>} RowsOptions */
/** @typedef {import("./rows.js").RowsValue<any>} RowsValue */
/** @typedef {Record<string, unknown>} Row */
/** @typedef {{ key: Row, row: Row | null }} Change */

/** The pause between two loads. It doubles with each failure, up to the maximum. */
const PAUSE_MS = 250;
const PAUSE_MAX_MS = 15_000;
const LOAD_TIMEOUT_MS = 30_000;
/** Changes that are buffered during a load. Further ones cause another load. */
const BUFFERED_MAX = 10_000;
/** @type {readonly Row[]} */
const NO_ROWS = Object.freeze([]);

/**
 * @param {Client} client
 * @param {string} name
 * @param {RowsOptions} options
 */
export function watchRows(client, name, options) {
  if (typeof options?.table !== "string" || typeof options.load !== "function") {
    throw new TypeError("watchRows needs the options `table`, a string, and `load`, a function");
  }
  return new Rows(client, name, options);
}

/** The handle that `watchRows` returns. */
class Rows {
  #client;
  #options;
  #channel;
  #unlisten;
  /** `null` until a load has succeeded. @type {RowList | null} */
  #list = null;
  /** Whether a load has to start, because no load so far covers all changes. */
  #needsLoad = true;
  /**
   * The running load, with the changes since its start.
   * @type {{ abort: AbortController, changes: Change[] } | null}
   */
  #load = null;
  #failures = 0;
  /** @type {unknown} */
  #loadError = null;
  /** Set while the next load has to wait. @type {ReturnType<typeof setTimeout> | undefined} */
  #pause;
  /** @type {RowsValue} */
  #value = { rows: NO_ROWS, state: "loading", error: null };
  #isFlushDue = false;
  /** @type {Set<{ fn: (value: RowsValue) => void }>} */
  #listeners = new Set();

  /**
   * @param {Client} client
   * @param {string} name
   * @param {RowsOptions} options
   */
  constructor(client, name, options) {
    this.#client = client;
    this.#options = options;
    this.#channel = this.#open(name);
    // `retryDenied` covers a denial. A removal ends the subscription, so it takes a new one.
    this.#unlisten = client.on("$renewed", () => {
      if (this.#channel.status.reason === "removed") this.#channel = this.#open(name);
    });
  }

  get value() {
    return this.#value;
  }

  /** @param {(value: RowsValue) => void} fn */
  subscribe(fn) {
    const listener = { fn };
    this.#listeners.add(listener);
    this.#client.callListener(() => fn(this.#value));
    return () => void this.#listeners.delete(listener);
  }

  reload() {
    this.#needsLoad = true;
    this.#scheduleFlush();
  }

  close() {
    this.#listeners.clear();
    this.#unlisten();
    this.#channel.close();
  }

  /** @param {string} name */
  #open(name) {
    const channel = subscribe(this.#client, name, { data: this.#options.data, retryDenied: true });
    channel.on("reset", () => this.reload());
    channel.onItem((item) => this.#handleItem(item));
    channel.watchStatus((status) => {
      if (status.state === "ended" || isDenied(status)) this.#discard();
      this.#scheduleFlush();
    });
    return channel;
  }

  /** @param {import("./channels.js").Item} item */
  #handleItem({ event, body, from }) {
    // Clients choose their events freely, so only the application's items count.
    if (from !== undefined) return;
    // This notice does not name a table.
    if (event === "$too_large") return this.reload();
    if (body?.table !== this.#options.table) return;
    if (event === "reload") this.reload();
    if (event !== "row") return;
    if (this.#list && !this.#list.apply(body) && !this.#load) this.#needsLoad = true;
    if (this.#load && this.#load.changes.length < BUFFERED_MAX) this.#load.changes.push(body);
    else if (this.#load) this.#needsLoad = true;
    this.#scheduleFlush();
  }

  /** Drops the rows, which the user may no longer be allowed to see. */
  #discard() {
    this.#load?.abort.abort();
    clearTimeout(this.#pause);
    [this.#load, this.#pause, this.#loadError, this.#failures] = [null, undefined, null, 0];
    [this.#list, this.#needsLoad] = [null, true];
  }

  /** Items that arrive together cause one load and one call of each listener. */
  #scheduleFlush() {
    if (this.#isFlushDue) return;
    this.#isFlushDue = true;
    Promise.resolve().then(() => this.#flush());
  }

  #flush() {
    this.#isFlushDue = false;
    const { status } = this.#channel;
    if (status.state === "live" && this.#needsLoad && !this.#load && this.#pause === undefined) this.#runLoad();
    const isCurrent = status.state === "live" && !this.#needsLoad && !this.#load;
    const state = isDenied(status) ? "denied" : status.state === "ended" ? "ended" : isCurrent ? "live" : "loading";
    const [rows, error, before] = [this.#list?.rows ?? NO_ROWS, status.error ?? this.#loadError, this.#value];
    if (rows === before.rows && state === before.state && error === before.error) return;
    this.#value = { rows, state, error };
    for (const listener of Array.from(this.#listeners)) {
      if (this.#listeners.has(listener)) this.#client.callListener(() => listener.fn(this.#value));
    }
  }

  async #runLoad() {
    const load = (this.#load = { abort: new AbortController(), changes: /** @type {Change[]} */ ([]) });
    this.#needsLoad = false;
    try {
      const list = new RowList(await loadInTime(this.#options.load, load.abort));
      if (this.#load !== load) return;
      for (const change of load.changes) if (!list.apply(change)) this.#needsLoad = true;
      [this.#list, this.#loadError, this.#failures] = [list, null, 0];
    } catch (error) {
      if (this.#load !== load) return;
      [this.#needsLoad, this.#loadError, this.#failures] = [true, error, this.#failures + 1];
    }
    this.#load = null;
    // The jitter keeps the pages of a failed application from retrying in step.
    const pause = Math.min(PAUSE_MS * 2 ** this.#failures, PAUSE_MAX_MS) * (0.5 + Math.random() / 2);
    this.#pause = setTimeout(() => {
      this.#pause = undefined;
      this.#scheduleFlush();
    }, pause);
    this.#scheduleFlush();
  }
}

/** @param {import("./sync.js").SyncStatus} status */
function isDenied({ state, reason, error }) {
  return state === "ended" ? reason === "removed" : error?.code === 401 || error?.code === 403;
}

/**
 * Calls `load`, and rejects after the timeout or an abort, even if `load` ignores its signal.
 * @param {RowsOptions["load"]} load
 * @param {AbortController} abort
 * @returns {Promise<readonly Row[]>}
 */
async function loadInTime(load, abort) {
  const { signal } = abort;
  const timer = setTimeout(() => abort.abort(), LOAD_TIMEOUT_MS);
  try {
    const rows = await new Promise((resolve, reject) => {
      signal.addEventListener("abort", () => reject(new Error("loading the rows timed out")));
      Promise.resolve(load({ signal })).then(resolve, reject);
    });
    if (!Array.isArray(rows)) throw new TypeError("`load` must return an array of rows");
    return rows;
  } finally {
    clearTimeout(timer);
  }
}

/** Rows by their primary key. Only a change names the key's columns, so the first one builds the index. */
class RowList {
  /** `null` after a change, until the rows are read. @type {readonly Row[] | null} */
  #rows;
  /** @type {Map<string | null, Row>} */
  #index = new Map();
  /** The indexed columns as JSON. */
  #columns = "";

  /** @param {readonly Row[]} rows */
  constructor(rows) {
    this.#rows = rows;
  }

  get rows() {
    return (this.#rows ??= Array.from(this.#index.values()));
  }

  /**
   * Returns `false`, and changes nothing, if it cannot tell which row the change is about.
   * @param {Change} change
   */
  apply({ key, row }) {
    const columns = Object.keys(key ?? {}).sort();
    const id = identify(key, columns);
    if (id === null || !this.#indexBy(columns)) return false;
    if (row) this.#index.set(id, row);
    if (row || this.#index.delete(id)) this.#rows = null;
    return true;
  }

  /** @param {string[]} columns */
  #indexBy(columns) {
    if (JSON.stringify(columns) === this.#columns) return true;
    const index = new Map(this.rows.map((row) => [identify(row, columns), row]));
    if (index.has(null) || index.size < this.rows.length) return false;
    [this.#index, this.#columns] = [index, JSON.stringify(columns)];
    return true;
  }
}

/**
 * A row's key as text, or `null` if it is missing or inexact. Drivers return a `bigint` as a string, so 7
 * equals "7". `JSON.parse` rounds integers from 2^53 on, so such a number may stand for several rows.
 * Drivers also spell times and decimals differently than the trigger does.
 * @param {Row | undefined} row
 * @param {string[]} columns
 */
function identify(row, columns) {
  const values = columns.map((column) => row?.[column] ?? null);
  const isInexact = (/** @type {unknown} */ value) =>
    typeof value === "number"
      ? !Number.isSafeInteger(value)
      : value instanceof Date || (typeof value === "string" && /^(\d{4}-\d\d-\d\d([T ]|$)|-?\d+\.\d+$)/.test(value));
  if (values.length === 0 || values.includes(null) || values.some(isInexact)) return null;
  return JSON.stringify(values.map((value) => (typeof value === "object" ? value : String(value))));
}
