// Delivers the events of one room.

/** @import { Client } from "./guest.js" */

/** @typedef {{ service: string, room: string, name: string, data: unknown }} RoomEvent */

/** How many events are kept while the room's key is unknown. */
const EARLY_EVENTS_MAX = 256;

export class RoomEvents {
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
