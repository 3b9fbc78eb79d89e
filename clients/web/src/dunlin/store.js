// Keeps a session across page loads.
import { runtime } from "./runtime.js";

/** The keys that this page's clients use, by store. */
const keysInUse = new WeakMap();

/**
 * A session's entry in a store. It's marked as in use while its page is shown. A page that finds the mark is
 * a duplicated tab with a copy of the store, so it leaves the session to the original tab. Errors are
 * ignored, because a store can be full or unavailable.
 */
export class StoreEntry {
  #store;
  #key;
  /** Only a page can remove the mark when it ends. */
  #isInPage = Boolean(runtime.document && runtime.addEventListener);

  /**
   * @param {Pick<Storage, "getItem" | "setItem" | "removeItem">} store
   * @param {string} url A page's clients with the same URL are assigned entries in creation order.
   */
  constructor(store, url) {
    if (!keysInUse.has(store)) keysInUse.set(store, new Set());
    const keys = keysInUse.get(store);
    [this.#store, this.#key] = [store, `dunlin:${url}`];
    for (let number = 2; keys.has(this.#key); number += 1) this.#key = `dunlin:${url}#${number}`;
    if (this.#isInPage) keys.add(this.#key);
  }

  /** The stored session, unless another page uses it. */
  read() {
    const stored = this.#parse();
    return stored?.token && !this.isTaken() ? stored : null;
  }

  /** Whether a page uses the session. A tab that the browser has discarded could not remove its mark. */
  isTaken() {
    return Boolean(this.#parse()?.isInUse) && !runtime.document?.wasDiscarded;
  }

  /**
   * @param {object} session
   * @param {boolean} isInUse
   */
  write(session, isInUse) {
    this.#access(() => this.#store.setItem(this.#key, JSON.stringify({ ...session, isInUse: isInUse && this.#isInPage })));
  }

  /** @param {string} token The entry remains if another page has replaced this token. */
  remove(token) {
    if (this.#parse()?.token === token) this.#access(() => this.#store.removeItem(this.#key));
  }

  /** Frees the key for the page's next client. */
  release() {
    keysInUse.get(this.#store).delete(this.#key);
  }

  #parse() {
    return this.#access(() => JSON.parse(this.#store.getItem(this.#key) ?? "null"));
  }

  #access(fn) {
    try {
      return fn();
    } catch {
      return null;
    }
  }
}
