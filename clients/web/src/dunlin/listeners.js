// The application's listeners for events and pushes. One that throws affects neither the client nor the others.
import { DunlinError } from "./errors.js";
import { runtime } from "./runtime.js";

/** Events whose listeners receive no pushes. All others start with `$`, unlike an application's routes. */
const EVENTS = new Set(["state", "drop", "reconnect", "kick", "error"]);

/** @typedef {{ fn: (value: any) => void, binary: boolean, copy: boolean }} Listener */

export class Listeners {
  /** A change replaces the array, so that a dispatch needs no copy. @type {Map<string, Listener[]>} */
  #byName = new Map();
  /** Most pushes repeat the previous route. @type {{ route: string, listeners: Listener[] } | null} */
  #lastPush = null;
  /** The routes of undeliverable pushes that were reported. @type {Set<string>} */
  #undelivered = new Set();
  #hasLoggedInexact = false;

  /**
   * Returns a function that removes the listener.
   * @param {string} name
   * @param {Listener} listener
   */
  add(name, listener) {
    this.#set(name, [...this.#get(name), listener]);
    return () => this.#set(name, this.#get(name).filter((other) => other !== listener));
  }

  /** @param {string} route */
  ofPush(route) {
    if (this.#lastPush?.route !== route) {
      const plain = EVENTS.has(route) ? [] : this.#get(route);
      this.#lastPush = { route, listeners: [...plain, ...this.#get(`push:${route}`)] };
    }
    return this.#lastPush.listeners;
  }

  /** Reports once that a push has no listener, if its route's name may be the cause. @param {string} route */
  reportUndelivered(route) {
    if (!EVENTS.has(route) || this.#undelivered.has(route)) return;

    this.#undelivered.add(route);
    const message = `no listener for pushes of ${route}, which is also an event: use push:${route}`;
    this.emit("error", new DunlinError("undelivered", message, { details: { route } }));
  }

  /** Without a listener for errors, the first one goes to the console. @param {DunlinError} error */
  reportInexact(error) {
    if (this.#get("error").length > 0) return this.emit("error", error);

    if (!this.#hasLoggedInexact) console.error(error);
    this.#hasLoggedInexact = true;
  }

  /**
   * @param {string} name
   * @param {unknown} [value]
   */
  emit(name, value) {
    for (const { fn } of this.#get(name)) this.call(fn, value, name);
  }

  /**
   * @param {(value: any) => void} fn
   * @param {unknown} [value]
   * @param {string} [name] The event, if `fn` listens to one.
   */
  call(fn, value, name) {
    try {
      fn(value);
    } catch (/** @type {any} */ cause) {
      if (name !== "error" && this.#byName.has("error")) {
        this.emit("error", new DunlinError("listener", `error in a listener: ${cause?.message}`, { cause }));
      } else {
        // The runtime reports the error, and the other listeners still run.
        runtime.queueMicrotask(() => { throw cause; });
      }
    }
  }

  /** @param {string} name */
  #get(name) {
    return this.#byName.get(name) ?? [];
  }

  /**
   * @param {string} name
   * @param {Listener[]} listeners
   */
  #set(name, listeners) {
    this.#lastPush = null;
    if (listeners.length > 0) this.#byName.set(name, listeners);
    else this.#byName.delete(name);
  }
}
