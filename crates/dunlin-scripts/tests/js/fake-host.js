// Gives `dunlin/testing` the interface of real-host.js, for the shared suites.

import assert from "node:assert/strict";
import { open } from "dunlin/testing";

/** @typedef {import("dunlin/testing").TestRoom<any>} TestRoom */

/** Connects test rooms to each other. Unlike a real node, it must pass each check at once. */
export class FakeHost {
  /** @type {Map<string | undefined, any>} */
  #rooms = new Map();
  #release;
  /** @type {number | undefined} */
  #resumeGrace;
  eventually = (/** @type {() => unknown} */ check) => check();
  reports = assert.rejects;

  /** @param {string} release A file in rooms/. */
  constructor(release) {
    this.#release = release;
  }

  /** @param {string} service @param {object} [settings] */
  async open(service, settings) {
    const room = await open(() => import(`./rooms/${this.#release}.ts`), service, {
      ...settings,
      key: `${service}-${this.#rooms.size}`,
      resumeGrace: this.#resumeGrace,
      call: (route, body, key) => this.#rooms.get(key).call(route.split(".")[1], body),
      listRooms: (name) => this.#list(name),
    });
    this.#rooms.set(room.key, room);
    return room;
  }

  /** @param {number} ms */
  setResumeGrace(ms) {
    this.#resumeGrace = ms;
  }

  /** @param {TestRoom} room @param {number} ms */
  idle(room, ms) {
    return room.advance(ms);
  }

  /** @param {TestRoom} room @param {string} release */
  deploy(room, release) {
    return room.move(() => import(`./rooms/${release}.ts`));
  }

  /** @param {TestRoom} room */
  crash(room) {
    return room.crash();
  }

  /** @param {string} service @returns {any[]} */
  #list(service) {
    const rooms = [...this.#rooms.values()].filter((room) => room.isListed && room.key.startsWith(service));
    return rooms.map(({ key, info, maxClients }) => ({ key, info, maxClients }));
  }
}
