// Decides when the data behind a channel must be loaded again. Knows nothing about that data.
//
// Invariants: one load runs at a time, and a change never cancels it, so steady writes can't starve a page.
// Each change and each gap is followed by a load that starts later. The state is `live` only after a load
// that started while subscribed, because then each change that its result lacks arrives as an item.
import { moduleAllowProxies, moduleOriginalOf } from "../../sync.js";
import { isDenial } from "../shared/status.js";
import { subscribe } from "./channel.js";
import { Login, deniedStatusOf } from "./logins.js";
import { runtime } from "./runtime.js";

/** @import { Client } from "./channel.js" */
/** @import { LoginChange } from "./logins.js" */
/** @typedef {import("../../channels.js").ChangedKey} ChangedKey */
/** @typedef {import("../../channels.js").LiveStatus} LiveStatus */
/** @typedef {ReturnType<typeof setTimeout> | undefined} Timer */
/** @typedef {{ abort: AbortController, isRefresh: boolean, timer?: Timer }} Load */
/** @typedef {import("../../channels.js").SignalConsumer} Consumer */

/** All pages receive an item at once, so each waits for a random part of this time before it refreshes. */
export const SPREAD_MS = 250;
/** The pause between two loads. It doubles after a refresh and with each failure, up to the maximum. */
const PAUSE_MS = 250;
const PAUSE_MAX_MS = 15_000;
/** How long the first load waits for the subscription, which usually saves a second load. */
const SUBSCRIBE_WAIT_MS = 300;
const LOAD_TIMEOUT_MS = 30_000;
/** How long a refresh counts as routine. The state is `loading` for the rest of it. */
const REFRESH_LATE_MS = 10_000;
/** Keys that are collected for one refresh. With more, the load has to fetch everything. */
const CHANGED_MAX = 100;
const CHECK_INTERVAL_MS = 5_000;
/** Released Capacitor and Tauri apps run on `localhost` too, but without a port. */
const DEVELOPMENT_HOST = /^((.+\.)?localhost|127(\.\d+){3}|\[::1\]):\d+$|\.test(:\d+)?$/;

/** A subscription that schedules its consumer's loads. */
export class Signal {
  #client;
  #options;
  #consumer;
  #login;
  #channel;
  #cleanups;
  #isClosed = false;
  /** @type {"open" | "denied" | "ended"} */
  #access = "open";
  /** Whether a load has to start, because no load so far covers all changes. */
  #needsLoad = true;
  /** Whether the last load started without a subscription. */
  #isProvisional = false;
  /** Whether the next load still waits for the subscription's outcome. */
  #isPatient = true;
  /** What the next refresh has to cover, or `null` for everything. @type {ChangedKey[] | null} */
  #changed = [];
  /** Whether a change is too recent for the planned trailing load. */
  #needsLaterTrail = false;
  /** @type {Load | null} */
  #load = null;
  #failures = 0;
  /** @type {unknown} */
  #loadError = null;
  /** @type {string | undefined} */
  #warning;
  /** The running timers. @type {Map<"pause" | "patience" | "trail" | "check" | "late", Timer>} */
  #timers = new Map();
  #isFlushDue = false;

  /**
   * @param {Client} client
   * @param {string} name
   * @param {import("../../channels.js").ChangesOptions & { table?: string }} options
   * @param {Consumer} consumer It isn't called before this returns.
   */
  constructor(client, name, options, consumer) {
    client = moduleOriginalOf(client);
    this.#client = client;
    this.#options = options;
    this.#consumer = consumer;
    this.#login = Login.of(client);
    /** Whether the page wants development warnings. */
    this.isChecked = options.check ?? DEVELOPMENT_HOST.test(globalThis.location?.host ?? "");

    this.#channel = this.#subscribe(name);
    this.#access = this.#currentAccess();
    this.#listenToChannel();
    this.#cleanups = [this.#login.listen((change) => this.#handleLogin(change)), client.on("$renewed", () => this.#handleRenewal())];
    if (consumer.loadsUnsubscribed) this.#after("patience", SUBSCRIBE_WAIT_MS, () => (this.#isPatient = false));
  }

  /** Loads everything as soon as possible. The state is `loading` until then. */
  reload() {
    this.#needsLoad = true;
    this.scheduleFlush();
  }

  /**
   * Plans a routine load, during which the state stays `live`.
   * @param {{ table: string, keys?: ChangedKey["key"][] | null }} [body] The keys that have changed.
   */
  refresh(body) {
    if (this.#changed && Array.isArray(body?.keys) && this.#changed.length + body.keys.length <= CHANGED_MAX) {
      for (const key of body.keys) this.#changed.push({ table: body.table, key });
    } else {
      this.#changed = null;
    }
    if (!this.#load && !this.#timers.has("pause")) this.#after("pause", Math.random() * SPREAD_MS);
  }

  /** Items that arrive together cause one load and one report. */
  scheduleFlush() {
    if (this.#isFlushDue) return;
    this.#isFlushDue = true;
    Promise.resolve().then(() => this.#flush());
  }

  /** Asks the node which tables feed the channel. */
  requestFeed() {
    const { name } = this.#channel;
    const colon = name.indexOf(":");
    return this.#client.request(`$channel:${name.slice(0, colon)}.tables`, { key: name.slice(colon + 1) });
  }

  close() {
    this.#isClosed = true;
    for (const cleanup of this.#cleanups) cleanup();
    this.#channel.close();
    this.#updateAccess();
  }

  get #isSubscribed() {
    return this.#access === "open" && this.#channel.status.state === "live";
  }

  get #subscriptionError() {
    if (this.#access === "ended") return this.#channel.status.error;
    return this.#login.denial ?? this.#channel.status.error ?? this.#login.outage;
  }

  /** @param {string} name */
  #subscribe(name) {
    return subscribe(this.#client, name, { data: this.#options.data, retryDenied: true });
  }

  #listenToChannel() {
    this.#channel.on("reset", () => this.#consumer.handleGap());
    this.#channel.onItem((item) => {
      // Clients choose their events freely, so only the application's items count.
      if (item.from !== undefined || this.#access !== "open") return;
      this.#consumer.handleItem(item);
      this.#planTrail();
    });
    this.#channel.watchStatus(({ state }) => {
      // The node may have rejected the user, so the route decides whether the data stays.
      if (state === "ended") this.#needsLoad = true;
      this.#updateAccess();
    });
  }

  /** `retryDenied` covers a denial. A removal ends the subscription, so it takes a new one. */
  #handleRenewal() {
    if (this.#isClosed || this.#channel.status.reason !== "removed") return;
    this.#channel = this.#subscribe(this.#channel.name);
    this.#listenToChannel();
  }

  /** @param {LoginChange} change */
  #handleLogin(change) {
    if (this.#access === "ended") return;
    if (change === "user" || change === "guest") {
      this.#discard("user");
      // The previous user's removal doesn't apply to this one.
      this.#handleRenewal();
    }
    this.#updateAccess();
  }

  #updateAccess() {
    const before = this.#access;
    this.#access = this.#currentAccess();
    if (this.#access !== before && this.#access !== "open") {
      this.#isPatient = true;
      this.#discard(this.#access);
    }
    this.scheduleFlush();
  }

  #currentAccess() {
    const { state, reason, error } = this.#channel.status;
    if (this.#isClosed) return "ended";
    if (reason === "removed") return "denied";
    if (state !== "ended") return this.#login.denial || isDenial(error?.code) ? "denied" : "open";

    const code = this.#client.reason?.code;
    const isDeliberate = code === "closed" || code === "kicked" || this.#login.denial !== null;
    return this.#consumer.loadsUnsubscribed && !isDeliberate ? "open" : "ended";
  }

  /** @param {"user" | "denied" | "ended"} cause */
  #discard(cause) {
    this.#load?.abort.abort();
    clearTimeout(this.#load?.timer);
    for (const timer of this.#timers.values()) clearTimeout(timer);
    this.#timers.clear();

    this.#load = null;
    this.#loadError = null;
    this.#failures = 0;
    this.#needsLoad = true;
    this.#warning = undefined;
    this.#consumer.discard(cause);
  }

  #flush() {
    this.#isFlushDue = false;
    if (this.#isSubscribed) {
      this.#needsLoad ||= this.#isProvisional;
      this.#isPatient = false;
    }

    const isDue = this.#needsLoad || this.#changed?.length !== 0;
    if (isDue && this.#mayLoad()) this.#runLoad();
    if (this.#isSubscribed && this.isChecked && !this.#timers.has("check")) this.#check();

    this.#consumer.report({ state: this.#state(), error: this.#subscriptionError ?? this.#loadError, warning: this.#warning });
  }

  #mayLoad() {
    if (this.#access !== "open" || this.#load || this.#timers.has("pause")) return false;
    if (this.#isSubscribed) return true;

    return this.#consumer.loadsUnsubscribed && (this.#subscriptionError !== null || !this.#isPatient);
  }

  #state() {
    if (this.#access !== "open") return this.#access;
    if (this.#channel.status.state === "ended") return "ended";
    return this.#isSubscribed && !this.#needsLoad && (!this.#load || this.#load.isRefresh) ? "live" : "loading";
  }

  async #runLoad() {
    /** @type {Load} */
    const load = { abort: new runtime.AbortController(), isRefresh: !this.#needsLoad };
    const context = { signal: load.abort.signal, changed: load.isRefresh ? this.#changed : null };
    this.#load = load;
    this.#needsLoad = false;
    this.#changed = [];
    this.#isProvisional = !this.#isSubscribed;
    // A replica may also lack changes from just before the subscription or a gap.
    if (!load.isRefresh) this.#planTrail();
    if (load.isRefresh) this.#after("late", REFRESH_LATE_MS, () => (load.isRefresh = false));

    try {
      await loadInTime(() => this.#consumer.load(context, load.isRefresh), load);
      if (this.#load !== load) return;
      this.#loadError = null;
      this.#failures = 0;
    } catch (error) {
      if (this.#load !== load) return;
      // The route may have seen another user's cookie. Its retries tell nothing new.
      const wasDenied = deniedStatusOf(this.#loadError) !== null;
      if (deniedStatusOf(error) && !wasDenied) this.#client.moduleCheckLogin?.();
      this.#needsLoad = true;
      this.#loadError = error;
      this.#failures += 1;
    }

    this.#load = null;
    clearTimeout(this.#timers.get("late"));
    this.#timers.delete("late");
    // The jitter keeps the pages of a failed application from retrying in step.
    const doublings = this.#failures || Number(load.isRefresh);
    this.#after("pause", Math.min(PAUSE_MS * 2 ** doublings, PAUSE_MAX_MS) * (0.5 + Math.random() / 2));
    this.scheduleFlush();
  }

  /** Plans a load at least `lagMs` from now. A running timer isn't restarted, or it might never fire. */
  #planTrail() {
    const { lagMs } = this.#options;
    if (!lagMs) return;

    this.#needsLaterTrail = this.#timers.has("trail");
    if (this.#needsLaterTrail) return;
    this.#after("trail", lagMs, () => {
      this.refresh();
      if (this.#needsLaterTrail) this.#planTrail();
    });
  }

  /** Warns if nothing feeds the channel. It repeats, because a migration can drop a trigger. */
  async #check() {
    this.#after("check", CHECK_INTERVAL_MS);
    try {
      const feed = await this.requestFeed();
      if (!this.#isSubscribed) return;

      const warning = diagnose(this.#channel.name, this.#options.table, feed);
      if (warning && warning !== this.#warning) console.warn(`dunlin: ${warning}`);
      this.#warning = warning;
      this.scheduleFlush();
    } catch {
      // The subscription reports outages.
    }
  }

  /**
   * @param {"pause" | "patience" | "trail" | "check" | "late"} name
   * @param {number} ms
   * @param {() => void} [fn]
   */
  #after(name, ms, fn) {
    const timer = setTimeout(() => {
      this.#timers.delete(name);
      fn?.();
      this.scheduleFlush();
    }, ms);
    this.#timers.set(name, timer);
  }
}

/**
 * A handle's value and its listeners.
 * @template {object} T
 */
export class Store {
  #client;
  #notifyStores;
  /** A copy of the value, in which no store replaces objects with proxies. */
  #fields;
  /** @type {Set<{ fn: (value: T) => void }>} */
  #listeners = new Set();

  /**
   * @param {Client} client
   * @param {T} value
   * @param {object} handle The object that exposes the value.
   */
  constructor(client, value, handle) {
    this.#client = client;
    this.#notifyStores = moduleAllowProxies(handle);
    this.#fields = { ...value };
    this.value = value;
  }

  /** @param {(value: T) => void} fn */
  subscribe(fn) {
    const listener = { fn };
    this.#listeners.add(listener);
    this.#client.callListener(() => fn(this.value));
    return () => void this.#listeners.delete(listener);
  }

  /** @param {T} fields Replaces the value if any of them differs. `undefined` ones are omitted. */
  update(fields) {
    const entries = Object.entries(fields);
    if (entries.every(([name, field]) => field === Reflect.get(this.#fields, name))) return;

    this.#fields = fields;
    this.value = /** @type {T} */ (Object.fromEntries(entries.filter(([, field]) => field !== undefined)));
    for (const listener of Array.from(this.#listeners)) {
      if (this.#listeners.has(listener)) this.#client.callListener(() => listener.fn(this.value));
    }
    this.#notifyStores();
  }

  close() {
    this.#listeners.clear();
  }
}

/**
 * Calls `load`, and rejects after the timeout, even if `load` ignores its signal.
 * @param {() => unknown} load
 * @param {Load} run
 */
async function loadInTime(load, run) {
  try {
    await new Promise((resolve, reject) => {
      run.timer = setTimeout(() => {
        reject(new Error("loading the rows timed out"));
        run.abort.abort();
      }, LOAD_TIMEOUT_MS);
      Promise.resolve(load()).then(resolve, reject);
    });
  } finally {
    clearTimeout(run.timer);
  }
}

/**
 * Why no trigger can update a list, if that is so.
 * @param {string} channel
 * @param {string | undefined} table
 * @param {{ stored: boolean, tables: string[] | null }} feed
 */
function diagnose(channel, table, { stored, tables }) {
  if (!stored) return `no trigger can publish to ${channel}: its namespace needs \`stored = true\` and a PostgreSQL store`;
  if (tables?.length === 0) return `no trigger publishes to ${channel}: call dunlin.watch_table with a matching channel`;
  if (!tables || table === undefined || tables.includes(table)) return undefined;
  return `no trigger publishes "${table}" to ${channel}: omit \`table\`, or pass one of ${JSON.stringify(tables)}`;
}
