// Gives a real node and real clients the interface of `dunlin/testing`, as far as the shared suites use it.

import { readdirSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { leaveRoom } from "../../../../clients/web/dunlin.js";
import { sync } from "../../../../clients/web/sync.js";
import { eventually, RealNode } from "./real-node.js";

/** The web client has no listener for all events. */
const EVENTS = ["hello", "news"];

export class RealHost {
  eventually = eventually;
  #release;

  /** @param {string} release A file in rooms/. @param {"Node" | "QuickJS"} [engine] */
  constructor(release, engine) {
    this.#release = release;
    this.node = new RealNode(engine);
  }

  async start() {
    this.node.start(this.#release);
    await this.node.logged(/"message":"serving"/);
  }

  /** Applies to the rooms that open from now on. @param {number} ms */
  setResumeGrace(ms) {
    return this.node.restart(this.#release, `clients.resume_grace = "${ms}ms"`);
  }

  /** Lets time pass in which nothing should happen. @param {unknown} _room @param {number} ms */
  idle(_room, ms) {
    return sleep(ms);
  }

  /** @param {string} service @param {{ options?: object, creator?: string, match?: any }} [settings] */
  async open(service, { options = {}, creator, match } = {}) {
    const create = () => (creator ? this.#createAs(creator, service, options) : this.#createAsServer(service, options));
    const key = await (match ? this.#queue(service, match) : create());
    return {
      key,
      /** @param {string} userId @param {object} [payload] @param {{ claims?: object }} [login] */
      join: (userId, payload, login) => this.#enter(`${service}.joinExisting`, userId, { room: key, ...payload }, login?.claims),
      /** @param {string} userId */
      watch: (userId) => this.#enter(`${service}.watch`, userId, { room: key }),
      /** The room must have `serverCreates`, and its key in its info. @param {string} userId */
      reserve: (userId) => this.#find(service, userId, key),
      // Real time passes while `eventually` waits.
      advance: async () => {},
    };
  }

  /** @param {unknown} _room @param {string} release */
  deploy(_room, release) {
    return this.node.restart(release);
  }

  /** @param {{ key: string }} room @param {string} saved A text that the room's last save must contain. */
  async crash({ key }, saved) {
    const store = join(this.node.folder, "store");
    await eventually(() => {
      // A save is complete once its file has this extension.
      const files = readdirSync(store, { recursive: true, withFileTypes: true }).filter((file) => file.name.endsWith(".room"));
      const texts = files.map((file) => readFileSync(join(file.parentPath, file.name), "utf8"));
      if (!texts.some((text) => text.includes(key) && text.includes(saved))) throw new Error(`no save has ${saved}: ${texts}`);
    });

    await this.node.kill();
    await this.start();
  }

  /** Expects a failure that no client sees. @param {Promise<unknown>} step @param {RegExp} pattern */
  async reports(step, pattern) {
    await step;
    await this.node.logged(pattern);
  }

  /** @param {string} userId @param {string} service @param {object} options */
  async #createAs(userId, service, options) {
    const { client } = await this.node.connect(userId);
    return client.request(`${service}.create`, options).catch(throwWithReason);
  }

  /** @param {string} service @param {object} options */
  async #createAsServer(service, options) {
    const { client } = await this.node.connect("clerk");
    await client.request("Office.join", "front");
    return client.request("Office.open", [service, options]).catch(throwWithReason);
  }

  /**
   * Lets the players wait until the queue has found their match. The class must take their ratings from their claims.
   * @param {string} service
   * @param {{ mode: string, teams: { userId: string, rating: number }[][] }} match
   */
  async #queue(service, { mode, teams }) {
    const keys = teams.flat().map(async ({ userId, rating }) => {
      const { client } = await this.node.connect(userId, { rating });
      const search = sync(client, "Queue.wait", { mode: `${service}.${mode}` });
      await eventually(() => {
        if (search.value?.status.stage !== "found") throw new Error(`no match for ${userId}`, { cause: search.status.error });
      });
      return search.value.status.room;
    });
    return (await Promise.all(keys))[0];
  }

  /** @param {string} service @param {string} userId @param {string} key */
  async #find(service, userId, key) {
    const { client } = await this.node.connect(userId);
    try {
      return (await client.request(`${service}.find`, { filter: { key } })) === key;
    } catch (error) {
      if (/** @type {any} */ (error).details?.reason === "server_creates") return false;
      throw error;
    }
  }

  /** @param {string} route @param {string} userId @param {object} payload @param {object} [claims] */
  async #enter(route, userId, payload, claims) {
    const [service] = route.split(".");
    const { client, setOnline } = await this.node.connect(userId, claims);
    /** @param {string} name @param {unknown} [data] */
    const request = (name, data) => client.request(`${service}.${name}`, data).catch(throwWithReason);
    /** @type {import("../../../../clients/web/sync.js").Synced} */
    let state;
    let inputCount = 0;

    const member = {
      joined: undefined,
      isMember: true,
      /** @type {{ name: string, data: unknown }[]} */
      events: [],
      get view() {
        return state.value;
      },
      request,
      /** @param {unknown} input */
      input: (input) => client.notify(`${service}.inputs`, { first: ++inputCount, inputs: [input] }),
      disconnect: () => setOnline(false),
      reconnect: () => setOnline(true),
      leave: async () => client.close(),
      quit: () => leaveRoom(client, service),
    };

    for (const name of EVENTS) client.on(name, (data) => member.events.push({ name, data }));
    for (const name of ["$room.left", "$room.ended"]) client.on(name, () => (member.isMember = false));

    const joined = new Promise((entered, reject) => {
      state = sync(client, route, payload, { entered });
      state.watchStatus(({ error, reason }) => {
        if (error) reject(error);
        // A handle reports a finished room without the call's error.
        else if (reason === "closed") reject(Object.assign(new Error("no such room"), { code: 404, details: { reason: "no_room" } }));
      });
    });
    member.joined = await joined.catch(throwWithReason);
    return member;
  }
}

/** @param {any} error @returns {never} */
function throwWithReason(error) {
  throw Object.assign(error, { reason: error.details?.reason });
}
