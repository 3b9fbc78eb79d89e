// deployment.mjs: a project of `dunlin new` as real processes: three nodes behind a balancer, or its single node.
//
// The nodes read the project's own settings. Only the addresses and the voters' folders are overridden: each deployment has a loopback address of its
// own, so it can keep the ports of the settings without a conflict.
import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { randomInt } from "node:crypto";
import { once } from "node:events";
import { closeSync, existsSync, mkdirSync, mkdtempSync, openSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { basename, join, resolve } from "node:path";
import { balance } from "./balancer.mjs";
import { throttle } from "./throttle.mjs";
import { eventually } from "./wait.mjs";

/** The numbers of the three nodes, which are also the last digits of their ports. The single node is number 0. */
export const NODES = [1, 2, 3];

/** The running processes of all deployments, which end with this one. */
const children = new Set();
process.on("exit", () => children.forEach((child) => child.kill("SIGKILL")));
for (const signal of ["SIGINT", "SIGTERM"]) process.on(signal, () => process.exit(1));

export class Deployment {
  host = `127.${randomInt(100, 200)}.${randomInt(256)}.${randomInt(1, 255)}`;
  /** The address for clients: that of the balancer, or of the single node. */
  url = `ws://${this.host}:3250/`;
  /** @type {Awaited<ReturnType<typeof balance>> | null} */
  balancer = null;
  #data = mkdtempSync(join(tmpdir(), "dunlin-voters-"));
  /** Processes by name, each with the promise of its exit code or signal. */
  #processes = new Map();
  /** The share of a core that each node may use, and the functions that end this limit. @type {{ share: number, releases: (() => void)[] } | null} */
  #quota = null;

  /** @param {string} folder of the project @param {string} program that serves @param {string} logs folder for a log of each process */
  constructor(folder, program, logs) {
    this.folder = resolve(folder);
    this.program = resolve(program);
    this.logs = resolve(logs);
    this.name = basename(this.folder);
    /** Whether an application in Express or FastAPI answers the calls, and serves the page. */
    this.hasApplication = ["app.js", "main.py"].some((file) => existsSync(join(folder, file)));
    this.pageUrl = `http://${this.host}:${this.hasApplication ? 8000 : 3250}/`;
    mkdirSync(logs, { recursive: true });
  }

  /** Starts the three nodes and their balancer. */
  async startCluster() {
    await Promise.all([this.startApplication(1), ...NODES.map((number) => this.start(number))]);
    this.balancer = await balance(this.host, 3250, NODES.map((number) => 3250 + number));
  }

  /** Starts the web application, if the project has one. @param {number} [number] of the node through which it pushes */
  async startApplication(number = 0) {
    if (!this.hasApplication) return;
    const env = { HOST: this.host, DUNLIN_API: `http://${this.host}:708${number}` };
    if (existsSync(join(this.folder, "app.js"))) this.#spawn("application", process.execPath, ["app.js"], env);
    else this.#spawn("application", "uvicorn", ["main:app", "--host", this.host], env);
    await this.#ready("application", this.pageUrl);
  }

  /** Kills the web application, and waits for its end. */
  async killApplication() {
    const { child, ended } = this.#processes.get("application");
    child.kill("SIGKILL");
    await ended;
  }

  /** Starts a node, and waits until it is ready. @param {number} number */
  async start(number) {
    const { host } = this;
    /** @type {Record<string, string>} */
    const settings = { "clients.listen": `${host}:325${number}`, "admin.listen": `${host}:707${number}` };
    if (number > 0) {
      settings["cluster.listen"] = `${host}:700${number}`;
      settings["cluster.voter.dir"] = join(this.#data, "data", `node-${number}`);
      for (const id of NODES) settings[`cluster.voters.${id}`] = `http://${host}:700${id}`;
    }
    if (this.hasApplication) {
      settings["clients.origins"] = new URL(this.pageUrl).origin;
      settings["http_services.Chat.url"] = `${this.pageUrl}chat`;
      settings["channels.chat.url"] = `${this.pageUrl}subscribe`;
      settings["api.listen"] = `${host}:708${number}`;
    }
    const file = number > 0 ? `cluster/node-${number}.toml` : "dunlin.toml";
    const overrides = Object.entries(settings).flatMap(([key, value]) => ["--set", `${key}=${value}`]);
    this.#spawn(`node-${number}`, this.program, ["serve", "--config", file, ...overrides]);
    this.#throttle(number);
    await this.#ready(`node-${number}`, `http://${host}:707${number}/readyz`);
  }

  /** Sends a signal to a node. @param {number} number @param {NodeJS.Signals} signal */
  signal(number, signal) {
    assert(this.#processes.get(`node-${number}`).child.kill(signal), `node ${number} is not running`);
  }

  /**
   * Sends a signal to a node and waits for its end.
   * @param {number} number
   * @param {NodeJS.Signals} signal
   * @returns {Promise<number | string>} the exit code, or the signal that ended it
   */
  end(number, signal) {
    this.signal(number, signal);
    return this.#processes.get(`node-${number}`).ended;
  }

  /** Limits each node to a share of a core while something happens. @param {number} share @param {() => Promise<void>} happen */
  async throttled(share, happen) {
    this.#quota = { share, releases: [] };
    try {
      for (const number of NODES) this.#throttle(number);
      await happen();
    } finally {
      for (const release of this.#quota.releases) release();
      this.#quota = null;
    }
  }

  /** Everything that the processes of a node have logged. @param {number} number */
  log(number) {
    return readFileSync(this.#logFile(`node-${number}`), "utf8");
  }

  /** Kills all processes, and removes the data of the voters. */
  async close() {
    this.balancer?.close();
    await Promise.all([...this.#processes.values()].map(({ child, ended }) => (child.kill("SIGKILL"), ended)));
    rmSync(this.#data, { recursive: true });
  }

  /** @param {number} number */
  #throttle(number) {
    this.#quota?.releases.push(throttle(this.#processes.get(`node-${number}`).child, this.#quota.share));
  }

  /** @param {string} name */
  #logFile(name) {
    return join(this.logs, `${this.name}-${name}.log`);
  }

  /** @param {string} name @param {string} program @param {string[]} args @param {Record<string, string>} env */
  #spawn(name, program, args, env = {}) {
    const log = openSync(this.#logFile(name), this.#processes.has(name) ? "a" : "w");
    const child = spawn(program, args, { cwd: this.folder, env: { ...process.env, ...env }, stdio: ["ignore", log, log] });
    closeSync(log);
    children.add(child);
    const ended = once(child, "exit").then(([code, signal]) => (children.delete(child), code ?? signal));
    this.#processes.set(name, { child, ended });
  }

  /** @param {string} name @param {string} url */
  async #ready(name, url) {
    const { child } = this.#processes.get(name);
    await eventually(async () => {
      if (!children.has(child)) return;
      const response = await fetch(url, { signal: AbortSignal.timeout(5000) }).catch(() => null);
      await response?.arrayBuffer();
      assert(response?.ok, `${name} does not become ready, see ${this.#logFile(name)}`);
    });
    assert(children.has(child), `${name} has ended with ${child.exitCode}, see ${this.#logFile(name)}`);
  }
}
