// The page's connection, and the guest that it logs in.
import { connect } from "../../dunlin.js";
import { moduleOriginalOf } from "../../sync.js";
import { runtime } from "./runtime.js";

/** @typedef {import("../../dunlin.js").Client<any>} Client */
/** @typedef {import("../../room.js").ConnectionOptions} ConnectionOptions */

const DEFAULT_URL = "/ws";
const GUEST_KEY = "dunlin:guest";

/** Each page's guest and its clients by URL, keyed by its document. @type {WeakMap<object, Tab>} */
const tabs = new WeakMap();

/**
 * Returns a handle's client, and whether that handle has to close it.
 * @param {ConnectionOptions} options
 * @returns {{ client: Client, isOwn: boolean }}
 */
export function clientFor({ client, url = DEFAULT_URL, connection = {} }) {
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
   * @param {import("../../dunlin.js").Options} options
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
 * @param {import("../../dunlin.js").Options} options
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
