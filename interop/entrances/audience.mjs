// audience.mjs: clients of dunlin.js, EventSource and pusher-js, and an application that sends them numbers.
import assert from "node:assert/strict";
import { setTimeout as sleep } from "node:timers/promises";
import { EventSource } from "eventsource";
import PusherServer from "pusher";
import PusherJs from "pusher-js";
import { connect } from "../../clients/web/dunlin.js";
import { eventually } from "../processes/wait.mjs";
import { assertNumbers, range } from "./cluster.mjs";
import { Network } from "./platform.mjs";
import { APP_ID, KEY, SECRET } from "./pusher-parties.mjs";

/** @import { Platform } from "./platform.mjs" */

/**
 * `got` records the numbers that a client received, and as text anything else that its user would notice.
 * @typedef {{ name: string, got: (number | string)[], isReady: boolean }} Reader
 */

const CLIENTS_PER_KIND = 9;
const INTERVAL_MS = 150;

export class Audience {
  /** @type {Reader[]} */
  readers = [];
  /** How many numbers the application has sent. */
  count = 0;
  /** When each trigger got a 502, as `performance.now()`. The application retries those. @type {number[]} */
  failures = [];
  /** @type {(() => void)[]} */
  #closers = [];
  #nextPort = 3300;
  #platform;

  /** @param {Platform} platform */
  constructor(platform) {
    this.#platform = platform;
    this.network = this.#newNetwork();
  }

  /** Connects all clients, and waits until they receive numbers. */
  async join() {
    await this.network.listening;
    for (const index of range(CLIENTS_PER_KIND)) {
      this.readers.push(this.#session(`dunlin.js ${index}`, this.network), this.#source(index), this.#pusher(index));
    }
    await this.#opened(this.readers);
    await this.send();
    await this.caughtUp();
  }

  /** Connects a dunlin.js client and takes it offline. The returned function brings it back as a reader. */
  async addAbsent() {
    const network = this.#newNetwork();
    await network.listening;
    const reader = this.#session("the absent client", network);
    reader.got.push(...range(this.count));
    await this.#opened([...this.readers, reader]);
    const restore = network.cut();
    return () => {
      this.readers.push(reader);
      restore();
    };
  }

  /** Sends the next number: a push and a channel item by the server API, and a trigger through the balancer. */
  async send() {
    const [{ host, port }, body] = [this.#platform, this.count];
    await this.#platform.command([
      { push: { all: true, event: "onNumber", body } },
      { publish: { channel: "news:all", event: "message", body } },
    ]);
    const pusher = new PusherServer({ appId: APP_ID, key: KEY, secret: SECRET, host, port, timeout: 20_000 });
    const channels = range(CLIENTS_PER_KIND).map((index) => `news-${index}`);
    const error = await eventually(() =>
      pusher.trigger(channels, "number", `${body}`).then(() => null, (error) => {
        if (error.status !== 502) return error;
        this.failures.push(performance.now());
        throw error;
      }),
    );
    assert.ifError(error);
    this.count++;
  }

  /**
   * Sends numbers until something has happened, and then waits until all readers have received them.
   * @template T @param {Promise<T>} happening @returns {Promise<T>}
   */
  async during(happening) {
    const isOver = happening.then(() => true);
    try {
      while (!(await Promise.race([isOver, sleep(INTERVAL_MS, false)]))) await this.send();
    } finally {
      // Otherwise a failed test could start a node after its cleanup.
      await isOver;
    }
    await this.send();
    await this.caughtUp();
    return happening;
  }

  /** Waits for the last number. Each reader must have all numbers once and in order, and nothing else. */
  async caughtUp() {
    const isDone = ({ got }) => got.at(-1) === this.count - 1 || got.some((item) => typeof item === "string");
    const waiting = () => this.readers.filter((reader) => !isDone(reader)).map(({ name }) => name);
    await eventually(() => assert.deepEqual(waiting(), []));
    for (const { name, got } of this.readers) assertNumbers(got, this.count, name);
  }

  close() {
    for (const close of this.#closers) close();
  }

  /**
   * Waits until these readers, and no others, have a session. A client reports that it's connected as it sends its
   * handshake acknowledgment, but the gate opens the session only when that arrives.
   * @param {Reader[]} readers
   */
  async #opened(readers) {
    await eventually(() => assert.deepEqual(readers.filter(({ isReady }) => !isReady), []));
    await eventually(async () => {
      const counts = (await this.#platform.metrics())("dunlin_sessions");
      assert.equal(counts.reduce((sum, count) => sum + count), readers.length, "open sessions");
    });
  }

  #newNetwork() {
    const network = new Network(this.#platform, this.#nextPort++);
    this.#closers.unshift(() => network.close());
    return network;
  }

  /** @param {string} name @param {() => void} close @returns {Reader} */
  #newReader(name, close) {
    this.#closers.unshift(close);
    return { name, got: [], isReady: false };
  }

  /** @param {string} name @param {Network} network */
  #session(name, { port }) {
    const client = connect(`ws://${this.#platform.host}:${port}/`, { reconnect: { maxDelay: 1000 } });
    const reader = this.#newReader(name, () => client.close());
    client.on("onNumber", (number) => reader.got.push(number));
    client.on("$gap", ({ reason }) => reader.got.push(`gap: ${reason}`));
    // Errors without a connection are failed attempts to connect.
    client.on("error", (error) => client.state === "connected" && reader.got.push(error.message));
    client.on("state", ({ state, resume }) => {
      if (state !== "connected") return;
      if (reader.isReady && resume?.outcome !== "resumed") reader.got.push(`session: ${resume?.outcome}`);
      reader.isReady = true;
    });
    return reader;
  }

  /** As in browsers, a 502 closes this `EventSource` for good. @param {number} index */
  #source(index) {
    const source = new EventSource(`http://${this.#platform.host}:${this.network.port}/events?channel=news:all`);
    const reader = this.#newReader(`EventSource ${index}`, () => source.close());
    source.addEventListener("$open", () => (reader.isReady = true));
    source.addEventListener("$reset", () => reader.got.push("reset"));
    source.onmessage = ({ data }) => reader.got.push(Number(data));
    source.onerror = ({ code }) => source.readyState === source.CLOSED && reader.got.push(`closed by ${code}`);
    return reader;
  }

  /** Each has its own channel, because the gate cannot tell these clients apart. @param {number} index */
  #pusher(index) {
    const address = { wsHost: this.#platform.host, wsPort: this.network.port, forceTLS: false };
    const client = new (PusherJs.Pusher ?? PusherJs)(KEY, { ...address, cluster: "", enabledTransports: ["ws"] });
    const reader = this.#newReader(`pusher-js ${index}`, () => client.disconnect());
    const channel = client.subscribe(`news-${index}`);
    channel.bind("pusher:subscription_succeeded", () => (reader.isReady = true));
    channel.bind("dunlin:reset", () => reader.got.push("reset"));
    channel.bind("number", (number) => reader.got.push(Number(number)));
    return reader;
  }
}
