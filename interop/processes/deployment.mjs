// deployment.mjs: a project of `dunlin new` as real processes: three nodes behind a balancer, or its single node.
//
// The nodes read the project's own settings. Only the addresses and the voters' folders are overridden: each deployment has a loopback address of its
// own, so it can keep the ports of the settings without a conflict.
import assert from "node:assert/strict";
import { randomInt } from "node:crypto";
import { chmodSync, mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { accepts, balancerCommand } from "./balancer.mjs";
import { Postgres } from "./postgres.mjs";
import { Project, get, sumOf } from "./project.mjs";
import { throttle } from "./throttle.mjs";

/** @import { Balancer } from "./balancer.mjs" */

/** The numbers of the three nodes, which are also the last digits of their ports. The single node is number 0. */
export const NODES = [1, 2, 3];

export class Deployment extends Project {
  host = `127.${randomInt(100, 200)}.${randomInt(256)}.${randomInt(1, 255)}`;
  /** The address for clients: that of the balancer, or of the single node. */
  url = `ws://${this.host}:3250/`;
  pageUrl = `http://${this.host}:${this.hasApplication ? 8000 : 3250}/`;
  /** Further settings of a node. @type {(number: number) => Record<string, string>} */
  settingsOf = () => ({});
  /** The command of the balancer. @type {string[]} */
  #balancer = [];
  /** @type {Postgres | null} */
  #database = null;
  #data = mkdtempSync(join(tmpdir(), "dunlin-voters-"));
  /** The share of a core that each node may use, and the functions that end this limit. @type {{ share: number, releases: (() => void)[] } | null} */
  #quota = null;

  /** Starts the three nodes and their balancer. @param {Balancer} balancer */
  async startCluster(balancer = "haproxy") {
    await Promise.all([this.startApplication(1), ...NODES.map((number) => this.start(number))]);
    await this.useBalancer(balancer);
  }

  /** Starts a balancer in place of the current one. @param {Balancer} balancer @param {(text: string) => string} edit changes its file */
  async useBalancer(balancer, edit = (text) => text) {
    if (this.#balancer.length > 0) await this.kill("balancer");
    this.#balancer = balancerCommand(this, balancer, this.host, this.#data, edit);
    await this.#startBalancer();
  }

  /** Starts PostgreSQL. Nodes that start later have it as their store and registry, as in compose.yaml. */
  async startDatabase() {
    // The server may run as another user.
    chmodSync(this.#data, 0o711);
    const folder = join(this.#data, "postgres");
    const database = new Postgres(this, { folder, host: this.host, user: "dunlin", password: "dunlin" });
    await database.start();
    this.#database = database;
  }

  /** Kills the balancer, which cuts all connections, and starts it again. */
  async restartBalancer() {
    await this.kill("balancer");
    await this.#startBalancer();
  }

  /** Starts the web application, if the project has one. @param {number} [number] of the node through which it pushes */
  startApplication(number = 0) {
    return this.serveApplication(this.host, `http://${this.host}:708${number}`);
  }

  /** Kills the web application, and waits for its end. */
  killApplication() {
    return this.kill("application");
  }

  /** Starts a node, and waits until it is ready. @param {number} number */
  async start(number) {
    const { host } = this;
    /** @type {Record<string, string>} */
    const settings = { "clients.listen": `${host}:325${number}`, "admin.listen": `${host}:707${number}`, ...this.settingsOf(number) };
    if (number > 0) settings["cluster.listen"] = `${host}:700${number}`;
    if (this.#database) {
      settings["store.postgres_url"] = `postgres://dunlin:dunlin@${host}/dunlin`;
      settings["cluster.registry"] = "postgres";
      settings["node.name"] = `node-${number}`;
    } else if (number > 0) {
      settings["cluster.voter.dir"] = join(this.#data, "data", `node-${number}`);
      for (const id of NODES) settings[`cluster.voters.${id}`] = `http://${host}:700${id}`;
    }
    if (this.hasApplication) {
      settings["clients.origins"] = new URL(this.pageUrl).origin;
      settings["http_services.Chat.url"] = `${this.pageUrl}chat`;
      settings["channels.chat.url"] = `${this.pageUrl}subscribe`;
      settings["api.listen"] = `${host}:708${number}`;
    }
    const file = number > 0 && !this.#database ? `cluster/node-${number}.toml` : "dunlin.toml";
    const overrides = Object.entries(settings).flatMap(([key, value]) => ["--set", `${key}=${value}`]);
    this.spawn(`node-${number}`, [this.program, "serve", "--config", file, ...overrides]);
    this.#throttle(number);
    await this.ready(`node-${number}`, `http://${host}:707${number}/readyz`);
  }

  /** Sends a signal to a node. @param {number} number @param {NodeJS.Signals} signal */
  signal(number, signal) {
    assert(this.process(`node-${number}`).child.kill(signal), `node ${number} is not running`);
  }

  /**
   * Sends a signal to a node and waits for its end.
   * @param {number} number
   * @param {NodeJS.Signals} signal
   * @returns {Promise<number | string>} the exit code, or the signal that ended it
   */
  end(number, signal) {
    this.signal(number, signal);
    return this.process(`node-${number}`).ended;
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

  /** Reads the metrics of the three nodes. Returns a function that has each node's sum of a metric. */
  async metrics() {
    const texts = await Promise.all(NODES.map((number) => get(`http://${this.host}:707${number}/metrics`)));
    /** @param {string} metric */
    return (metric) => texts.map((text) => sumOf(text, metric));
  }

  /** Everything that the processes of a node have logged. @param {number} number */
  log(number) {
    return this.logOf(`node-${number}`);
  }

  /** Kills all processes, and removes the data of the voters. */
  async close() {
    // After SIGKILL, its other processes could still write to the folder.
    await this.#database?.stop();
    await super.close();
    rmSync(this.#data, { recursive: true });
  }

  /** @param {number} number */
  #throttle(number) {
    this.#quota?.releases.push(throttle(this.process(`node-${number}`).child, this.#quota.share));
  }

  async #startBalancer() {
    this.spawn("balancer", this.#balancer);
    await this.ready("balancer", () => accepts(this.host, 3250));
  }
}
