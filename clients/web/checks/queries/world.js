// world.js: a table of issues, its routes and its channel, with a real client on a fake clock.
import { connect } from "../../dunlin.js";
import { FakeClock } from "../../testing/fake-clock.js";
import { fakeWebSocket } from "../../testing/fake-socket.js";

export const CHANNEL = "org:acme/issues";
export const ISSUE_COUNT = 40;
const PAGE_SIZE = 2;

export const httpError = (/** @type {number} */ status) => Object.assign(new Error(`status ${status}`), { status });
export const sleep = (/** @type {number} */ ms) => new Promise((resolve) => setTimeout(resolve, ms));

/**
 * @template T
 * @param {T[]} values
 */
export function pick(values) {
  return values[Math.floor(Math.random() * values.length)];
}

/** The seeds to run. `SEED=N` replays one, and `SEEDS=N` searches longer. @param {number} count */
export function seeds(count) {
  const { SEED, SEEDS = count } = process.env;
  return SEED ? [Number(SEED)] : Array.from({ length: Number(SEEDS) }, (_, index) => index + 1);
}

export class World {
  clock = new FakeClock();
  issues = Array.from({ length: ISSUE_COUNT }, (_, id) => ({ id, title: "old" }));
  /** The URLs that were fetched. @type {string[]} */
  requests = [];
  /** Requests whose responses haven't arrived. */
  pendingCount = 0;
  /** @type {(url: string) => number} */
  latencyOf = () => 100;
  /** @type {(url: string) => Error | null} */
  faultOf = () => null;
  /** Runs after each timer and its promises. */
  observe = () => {};

  #WebSocket = fakeWebSocket();
  #restore;
  #position = 0;
  /** The socket that the gate has admitted. @type {any} */
  #socket = null;
  #isSubscribed = false;

  /**
   * @param {number} seed
   * @param {import("../../dunlin.js").Options} [options]
   */
  constructor(seed, options) {
    this.#restore = this.clock.install(seed);
    // The libraries take a timestamp of 0 for a missing one.
    this.clock.slept = 1e12;
    this.client = connect("ws://gate.test/", { WebSocket: /** @type {any} */ (this.#WebSocket), ...options });
  }

  close() {
    this.client.close();
    this.#restore();
  }

  /** What a route returns now, or `undefined` for a 404. @param {string} url */
  read(url) {
    const [, id, page = 0] = url.match(/^\/api\/issues(?:\/(\d+))?(?:\?page=(\d+))?/) ?? [];
    if (id) return this.issues.find((issue) => issue.id === Number(id));

    const next = Number(page) + 1;
    return { items: this.issues.slice((next - 1) * PAGE_SIZE, next * PAGE_SIZE), next };
  }

  /** Reads at the start of the request, so that the response is as old as it can be. */
  fetchJson = async (/** @type {string} */ url) => {
    const body = this.read(url);
    const fault = this.faultOf(url);
    this.requests.push(url);
    await this.#travel(url);

    if (fault || !body) throw fault ?? httpError(404);
    return body;
  };

  saveIssue = async (/** @type {{ id: number, title: string }} */ issue) => {
    await this.#travel("save");
    const fault = this.faultOf("save");
    if (fault) throw fault;

    this.write(issue.id, issue.title);
    await this.#travel("saved");
    return issue;
  };

  /**
   * @param {number} id
   * @param {string | null} title `null` deletes the issue.
   * @param {object} body That of the change's item.
   */
  write(id, title = `title ${this.#position}`, body = {}) {
    this.issues = this.issues.filter((issue) => issue.id !== id);
    if (title !== null) this.issues = [...this.issues, { id, title }].sort((a, b) => a.id - b.id);

    this.#position += 1;
    this.push("$channel.item", { position: this.#positionText, event: "reload", body });
  }

  /**
   * @param {string} route
   * @param {object} [fields]
   */
  push(route, fields) {
    if (this.#isSubscribed) this.#socket.push(route, { channel: CHANNEL, ...fields });
  }

  /**
   * Calls `fn` later. Until then, it counts as a pending request.
   * @param {() => unknown} fn
   * @param {number} ms
   */
  async defer(fn, ms) {
    this.pendingCount += 1;
    await sleep(ms);
    await fn();
    this.pendingCount -= 1;
  }

  /** The client reconnects by itself, and then has a gap. */
  disconnect() {
    if (this.#isSubscribed) this.#socket.lose();
    this.#isSubscribed = false;
  }

  /** @param {number} ms */
  async wait(ms) {
    const end = this.clock.now + ms;
    do {
      await this.#settle();
      this.observe();
    } while (this.clock.runNext(end));
  }

  get #positionText() {
    return `${this.#position}-${1000 + this.#position}`;
  }

  /** @param {string} url */
  async #travel(url) {
    this.pendingCount += 1;
    await sleep(this.latencyOf(url));
    this.pendingCount -= 1;
  }

  /** Plays the gate until the client has nothing more to say. */
  async #settle() {
    if (this.#socket !== this.#WebSocket.last) {
      this.#socket = this.#WebSocket.last;
      this.#socket.welcome({});
    }

    await new Promise((resolve) => setImmediate(resolve));
    const requests = this.#socket.takeMessages();
    for (const { id } of requests) {
      if (id) this.#socket.answer(id, { position: this.#positionText, items: [], recovered: false });
      this.#isSubscribed = true;
    }
    if (requests.length > 0) await this.#settle();
  }
}
