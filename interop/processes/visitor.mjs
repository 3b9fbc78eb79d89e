// visitor.mjs: a page with dunlin.js that stays in a room, and records everything that it sees. It has no access to the nodes.
import { connect } from "../../clients/web/dunlin.js";

/**
 * A push, or a notice: an event by which the page learns that it may have missed something.
 * @typedef {{ push?: any, notice?: Notice, detail?: any }} Entry
 * @typedef {"entered" | "reloaded" | "new session" | "gap" | "room lost" | "reset" | "presence" | "failed call" | "error" | "closed"} Notice
 */

/**
 * A loaded page. Its functions add to the visitor's record.
 * @typedef {{ client: import("../../clients/web/dunlin.js").Client, entered: (answer: unknown) => void, received: (push: unknown) => void }} Page
 */

export class Visitor {
  /** What the page has seen since `record` was last emptied, in order. @type {Entry[]} */
  record = [];
  /** Whether the last thing that concerns the room was the response to the entering call. */
  isInRoom = false;
  /** All WebSocket messages that the visitor's pages have received. @type {Buffer[]} */
  messages = [];
  #url;
  #workload;
  #gather;
  /** The content of the tab's sessionStorage. */
  #stored = new Map();
  /** Ends the current page without a word to the server, as a reload does. */
  #unload = () => {};

  /**
   * @param {string} url
   * @param {import("./workloads.mjs").Workload} workload
   * @param {string} room
   * @param {string} name
   * @param {boolean} gather whether the page follows an invitation to its room's node
   */
  constructor(url, workload, room, name, gather) {
    this.#gather = gather;
    this.#url = url;
    this.#workload = workload;
    this.room = room;
    this.name = name;
    this.client = this.#load();
  }

  /** Replaces the page by a new one, which has only the store. */
  reload() {
    this.#unload();
    this.isInRoom = false;
    this.client = this.#load();
  }

  /** @param {Notice} notice @param {unknown} detail */
  note(notice, detail) {
    this.record.push({ notice, detail });
  }

  /** Loads the page. @returns {import("../../clients/web/dunlin.js").Client} its client */
  #load() {
    let isLoaded = true;
    /** @type {(listener: (value: any) => unknown) => (value: unknown) => unknown} */
    const whileLoaded = (listener) => (value) => isLoaded && listener(value);
    const [stored, messages] = [this.#stored, this.messages];
    /** @type {Pick<Storage, "getItem" | "setItem" | "removeItem">} */
    const store = { getItem: (key) => stored.get(key) ?? null, setItem: (key, text) => stored.set(key, text), removeItem: (key) => stored.delete(key) };
    // With code 1000 the client ends its session, as a page without a store does.
    const unloadCode = this.#workload.logsInByHandler ? 1000 : 4001;
    class PageSocket extends WebSocket {
      /** @param {string} url */
      constructor(url) {
        super(url);
        this.addEventListener("message", ({ data }) => messages.push(Buffer.from(data)));
      }

      /** @param {Parameters<WebSocket["send"]>[0]} data */
      send(data) {
        if (isLoaded) super.send(data);
      }

      /** @param {number} [code] @param {string} [reason] */
      close(code, reason) {
        super.close(isLoaded ? code : unloadCode, reason);
      }
    }
    const user = { name: this.name, secret: `secret of ${this.name}` };
    const client = connect(this.#url, {
      user,
      reconnect: { maxDelay: 1000 },
      gather: this.#gather,
      store: this.#workload.logsInByHandler ? undefined : store,
      WebSocket: PageSocket,
    });
    this.#unload = () => {
      isLoaded = false;
      this.#stored = new Map(stored);
      client.close();
    };

    /** @param {Notice} notice @param {unknown} detail */
    const leave = (notice, detail) => {
      this.isInRoom = false;
      this.note(notice, detail);
    };
    for (const route of ["$room.lost", "$room.ended"]) {
      // A page may also be in a lobby.
      client.on(route, whileLoaded((room) => (room.service === this.#workload.service ? leave("room lost", room) : this.note("room lost", room))));
    }
    client.on("$gap", whileLoaded((gap) => {
      // A lost notification costs no seat, and excuses no missing push.
      if (gap.reason === "notification") this.note("failed call", gap);
      else leave(gap.reason === "reloaded" ? "reloaded" : "gap", gap);
    }));
    // Errors without a connection are failed attempts to connect.
    client.on("error", whileLoaded((error) => client.state === "connected" && this.note("error", error.message)));
    client.on("state", whileLoaded(({ state, resume, reason }) => {
      if (state === "closed") leave("closed", reason.message);
      if (state === "connected" && !["resumed", "gap"].includes(resume?.outcome)) leave("new session", resume);
    }));
    this.#workload.open(this, {
      client,
      entered: (answer) => {
        this.isInRoom = true;
        this.note("entered", answer);
      },
      received: whileLoaded((push) => this.record.push({ push })),
    });
    return client;
  }
}
