// lab.mjs: what a row is, and the lab that owns the servers and clients of a family of rows.
import assert from "node:assert/strict";
import { createHash, randomUUID } from "node:crypto";
import { writeFileSync } from "node:fs";
import { join, resolve } from "node:path";
import { connect } from "../../clients/web/dunlin.js";
import { Launcher } from "../../interop/processes/launcher.mjs";
import { startMeter } from "../arena/kernel.mjs";

/** @import { Options } from "../../clients/web/dunlin.js" */
/** @typedef {Record<string, string | number>} Settings */
/** @typedef {() => Promise<number>} Side Measures once, and returns a cost in the row's unit. */
/** @typedef {{ kind: "ratio" | "entry" | "growth" | "cost", baseline: string, max: number }} Goal */
/**
 * @typedef {object} Row
 * @property {string} name
 * @property {[number, number]} sizes Goals apply to the larger one, and `--quick` runs only the smaller.
 * @property {string} counts what the sizes count
 * @property {string} [unit] by default µs of CPU time
 * @property {Goal[]} goals
 * @property {boolean} [isCold] whether it runs once and without a warm-up, because each run takes seconds
 * @property {boolean} [isLong] whether `--quick` skips it, because even its smaller size takes seconds
 * @property {(lab: Lab, size: number) => Promise<Record<string, Side>>} prepare returns `ours` and the baselines
 */

/** @type {(baseline: string, max?: number) => Goal} */
export const against = (baseline, max = 3) => ({ kind: "ratio", baseline, max });
/** For work that must scan a state: the cost of each further entry. @type {(baseline: string) => Goal} */
export const perEntry = (baseline) => ({ kind: "entry", baseline, max: 3 });
/** @type {(max: number) => Goal} */
export const atMost = (max) => ({ kind: "cost", baseline: "", max });
/** For work that doesn't touch what the sizes count. @type {Goal} */
export const FLAT = { kind: "growth", baseline: "", max: 3 };

/** The settings that select each engine. @type {Record<string, Settings>} */
export const ENGINES = { node: { "scripts.node": process.execPath }, quickjs: {} };

/** How long a side repeats its operation in one run. */
const RUN_MS = 100;
/** This many calls make V8 optimize a new server's common paths. */
const WARM_UP_CALLS = 1500;
/** On a busy machine, the warm-up ends sooner. */
const WARM_UP_MS = 8000;
const CONCURRENCY = 50;
const API_KEY = randomUUID();

/** No limit may throttle the load, and the baselines don't log requests either. */
const UNLIMITED = {
  "api.keys_file": "keys.toml",
  "clients.accepts_per_second_max": "none",
  "clients.messages_per_second_max": "none",
  "clients.rooms_per_minute_max": 1_000_000,
  "log.level": "info,dunlin::audit=off",
  "node.rejects_when_full": "false",
  "node.stop_delay": "0s",
};

/** The path of a file in `rooms`. @param {string} name */
export const roomsFile = (name) => join(import.meta.dirname, "rooms", name);

/** Runs a task for each number below `count`, many at a time. @template T @param {number} count @param {(index: number) => Promise<T>} task */
export async function times(count, task) {
  /** @type {T[]} */
  const results = [];
  for (let first = 0; first < count; first += CONCURRENCY) {
    const length = Math.min(CONCURRENCY, count - first);
    results.push(...(await Promise.all(Array.from({ length }, (_, index) => task(first + index)))));
  }
  return results;
}

/** Nodes and the programs around them, on a loopback address and in a folder of their own. */
export class Site extends Launcher {
  /** The processes whose CPU time counts, with their descendants. @type {string[]} */
  pids = [];
  /** @type {{ close(): void }[]} */
  #clients = [];

  /** Starts a node, and counts its CPU time from now on. @param {Settings} settings */
  async serve(settings, id = 0) {
    const hash = createHash("sha256").update(API_KEY).digest("hex");
    this.write("keys.toml", `[bench]\nsha256 = "${hash}"\nmay = ["*"]\ncalls_per_second_max = 1000000\n`);
    this.describe = () => ({ listeners: ["clients", "admin", "api"], settings: { ...UNLIMITED, ...settings } });
    await this.start(id);
    this.pids.push(this.pidOf(id));
    return this;
  }

  /** @param {number | string} id */
  pidOf(id) {
    return String(this.process(id).child.pid);
  }

  /** @param {string} name @param {string | Uint8Array} contents */
  write(name, contents) {
    writeFileSync(join(this.folder, name), contents, { mode: 0o600 });
  }

  /** Connects a new guest, who stays until the site closes. @param {Options} options */
  async connect(options = {}, id = 0) {
    const user = { secret: randomUUID() };
    const client = connect(`ws://${this.address(id, "clients")}/`, { user, reconnect: false, timeout: 60_000, ...options });
    this.#clients.push(client);
    return client.ready();
  }

  /** Calls the server API. @param {string} method @param {object} parameters @returns {Promise<any>} */
  async api(method, parameters) {
    const headers = { authorization: `Bearer ${API_KEY}`, "content-type": "application/json" };
    const url = `http://${this.address(0, "api")}/v1/${method}`;
    const response = await fetch(url, { method: "POST", headers, body: JSON.stringify(parameters) });
    const text = await response.text();
    assert(response.ok, `${method} failed: ${text.slice(0, 500)}`);
    return JSON.parse(text);
  }

  /** A metric's sum over all nodes. @param {string} metric */
  async total(metric) {
    return (await this.metrics())(metric).reduce((sum, value) => sum + value, 0);
  }

  close() {
    for (const client of this.#clients) client.close();
    return super.close();
  }
}

export class Lab {
  /** @type {Site[]} */
  #sites = [];
  /** @type {Map<string, Promise<any>>} */
  #shared = new Map();
  /** @type {(() => unknown)[]} */
  #cleanups = [];
  #logs;
  #isQuick;

  /** @param {string} dunlin @param {string} logs @param {boolean} isQuick */
  constructor(dunlin, logs, isQuick) {
    this.dunlin = resolve(dunlin);
    this.#logs = logs;
    this.#isQuick = isQuick;
  }

  /** Sets up a site once for all rows of the family. @template T @param {string} name @param {(site: Site) => Promise<T>} setUp @returns {Promise<T>} */
  shared(name, setUp) {
    if (!this.#shared.has(name)) {
      const site = this.#newSite(name);
      this.#sites.push(site);
      this.#shared.set(name, setUp(site));
    }
    return /** @type {Promise<T>} */ (this.#shared.get(name));
  }

  /** Returns a site that closes after this size of the row. @param {string} name */
  site(name) {
    const site = this.#newSite(name);
    this.defer(() => site.close());
    return site;
  }

  /** Runs a function after this size of the row. @param {() => unknown} cleanUp */
  defer(cleanUp) {
    this.#cleanups.push(cleanUp);
  }

  /** @param {() => Promise<unknown>} call */
  async warmUp(call) {
    const deadline = performance.now() + (this.#isQuick ? 0 : WARM_UP_MS);
    for (let count = 0; count < WARM_UP_CALLS && performance.now() < deadline; count++) await call();
  }

  /** Repeats a step for one run, and returns the mean of its results. @param {() => Promise<number>} step @returns {Side} */
  mean(step) {
    return async () => {
      const deadline = performance.now() + (this.#isQuick ? 0 : RUN_MS);
      let sum = 0;
      let count = 0;
      do {
        sum += await step();
        count++;
      } while (performance.now() < deadline);
      return sum / count;
    };
  }

  /**
   * Measures how much a counter grows per operation.
   * @param {() => () => number} startCounter @param {() => unknown} operation @returns {Side}
   */
  per(startCounter, operation) {
    return async () => {
      let count = 0;
      const read = startCounter();
      await this.mean(async () => {
        await operation();
        return ++count;
      })();
      return read() / count;
    };
  }

  /** Measures the CPU time of some processes per operation. @param {{ pids: string[] }} server @param {() => unknown} operation */
  cpu({ pids }, operation) {
    return this.per(() => {
      const read = startMeter(pids);
      return () => read().cpuUs;
    }, operation);
  }

  /** The same for this process, which runs the clients and some baselines. @param {() => unknown} operation */
  ownCpu(operation) {
    return this.per(() => {
      const before = process.cpuUsage();
      return () => {
        const { user, system } = process.cpuUsage(before);
        return user + system;
      };
    }, operation);
  }

  async endRow() {
    for (const cleanUp of this.#cleanups.splice(0).reverse()) await cleanUp();
  }

  async close() {
    await Promise.all(this.#sites.map((site) => site.close()));
  }

  /** @param {string} name */
  #newSite(name) {
    return new Site(name, this.dunlin, this.#logs, { isTemporary: true });
  }
}
