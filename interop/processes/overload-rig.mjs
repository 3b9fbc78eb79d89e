// overload-rig.mjs: the nodes and clients of one trial in overload.mjs, and the timeline that explains its failure.
import { copyFileSync, writeFileSync } from "node:fs";
import { loadavg } from "node:os";
import { join, resolve } from "node:path";
import { connect } from "../../clients/web/dunlin.js";
import { Launcher, get } from "./launcher.mjs";
import { Core } from "./machine.mjs";

/** @import { TestContext } from "node:test" */
/** @typedef {ReturnType<typeof connect>} Client */
/** @typedef {Record<string, string>} Settings */
/** @typedef {{ name: string, program: string, settings: Settings }} Engine */
/** @typedef {{ client: Client, key: string, response?: any, rejection?: { saved?: boolean } }} Seat */
/** @typedef {{ client: Client, isPlaying: boolean }} Player */

const [logs, dunlin, program] = process.argv.slice(2).map((path) => resolve(path));
export { dunlin, program };

/** The period of the timeline. */
const NOTE_MS = 2000;
/** The warnings and errors of each node that a failure prints. */
const LINES_MAX = 12;

/** @param {Seat} seat */
export const isSeated = (seat) => !seat.rejection;

/** The node under test, named `host`, and its clients. */
export class Rig extends Launcher {
  /** @type {Client[]} */
  #clients = [];
  #lastKey = 0;
  /** By number. @type {Map<string, Core>} */
  #cores = new Map();
  /** By the name of their node. @type {Map<string, Core>} */
  #coresOfNodes = new Map();
  /** @type {string[]} */
  #timeline = [];

  /** @param {TestContext} context @param {Engine} engine @param {string} part */
  constructor(context, engine, part) {
    super(`${engine.name}-${part}`, engine.program, logs, { isTemporary: true });
    this.engine = engine;
    copyFileSync(new URL("overload.ts", import.meta.url), join(this.folder, "rooms.ts"));
    const noting = setInterval(() => this.#note(), NOTE_MS);
    context.after(() => {
      clearInterval(noting);
      writeFileSync(join(this.logs, `${this.name}-timeline.log`), `${this.#timeline.join("\n")}\n`);
      if (!context.passed) for (const line of this.#explain()) context.diagnostic(line);

      for (const core of this.#cores.values()) core.close();
      for (const client of this.#clients) client.close();
      return this.close();
    });
  }

  /** @param {{ core: string, command?: string[], settings: Settings }} options `command` precedes the program. */
  startHost({ core, command, settings }) {
    this.describe = () => ({
      listeners: ["clients", "admin"],
      settings: { "node.name": "host", ...this.engine.settings, ...settings },
    });
    return this.#startPinned("host", core, command);
  }

  /** Starts a voter without rooms, and returns the settings with which the host joins it. */
  async startVoter() {
    const voters = { "cluster.voters.1": `http://${this.address("voter", "cluster")}` };
    const settings = {
      ...voters,
      "node.name": "voter",
      "cluster.voter.id": 1,
      "cluster.voter.dir": "voter",
      // The clients know only the host, so their sessions must not be balanced to the voter.
      "clients.resume_grace": "none",
      "cluster.balance": "false",
    };
    const own = this.program;
    this.program = dunlin;
    this.describe = () => ({ listeners: ["clients", "admin", "cluster"], settings });
    await this.start("voter");
    this.program = own;
    return { ...voters, "cluster.listen": this.address("host", "cluster") };
  }

  /** Starts one of two equal nodes, with PostgreSQL as their registry and store. @param {string} name @param {string} core */
  startPeer(name, core) {
    writeFileSync(join(this.folder, "database"), `postgres://dunlin:hunter2@${this.host}/dunlin`, { mode: 0o600 });
    const settings = { "cluster.registry": "postgres", "store.postgres_url_file": "database", ...this.engine.settings };
    this.describe = () => ({
      listeners: ["clients", "admin", "cluster"],
      settings: { "node.name": name, ...settings },
    });
    return this.#startPinned(name, core);
  }

  /** @param {string} name @param {string} number Its core's. @param {string[]} command */
  async #startPinned(name, number, command = []) {
    const core = this.#cores.get(number) ?? new Core(number);
    this.#cores.set(number, core);
    this.#coresOfNodes.set(name, core);

    this.hostOf(name).command = ["taskset", "--cpu-list", number, ...command];
    await this.start(name);
    core.addNode(Number(this.process(name).child.pid));
  }

  /** The cores that have had a node. */
  get cores() {
    return [...this.#cores.values()];
  }

  /** Adds an event to the timeline, whose times match the logs. @param {string} text */
  mark(text) {
    this.#timeline.push(`${new Date().toISOString().slice(11, 21)} ${text}`);
  }

  /** Adds each node's load to the timeline, beside what its core has offered. */
  #note() {
    const to = performance.now();
    for (const [name, core] of this.#coresOfNodes) {
      if (!this.serving.has(name)) continue;
      const { speed, share } = core.supply({ from: to - NOTE_MS, to });
      const machine = `core ${core.number} has speed ${speed.toFixed(2)}, and others take ${(1 - share).toFixed(2)} of it`;

      this.metrics([name]).then(
        (metric) => {
          const counts = ["rooms", "room_ticks_skipped_total", "rooms_rejected_total"].map((each) => metric(`dunlin_${each}`)[0]);
          const used = metric("dunlin_node_utilization")[0].toFixed(2);
          this.mark(`${name}: ${counts[0]} rooms at ${used}, ${counts[1]} skipped ticks, ${counts[2]} rejections; ${machine}`);
        },
        (error) => this.mark(`${name}: no metrics (${error.message}); ${machine}`),
      );
    }
  }

  /** Returns the lines that tell a slow machine from a node that has too many rooms, or a fault. */
  #explain() {
    const problems = [...this.#coresOfNodes.keys()].flatMap((name) => {
      const lines = this.log(name).match(/^.*\b(WARN|ERROR|error:).*$/gm) ?? [];
      return lines.slice(-LINES_MAX).map((line) => `${name}: ${line}`);
    });
    return [`the logs are ${join(this.logs, this.name)}-*.log; the load average is ${loadavg()[0]}`, ...this.#timeline, ...problems];
  }

  /** Connects a player who keeps asking for a forge, and returns to it after a crash. @param {number} steps @returns {Player} */
  addPlayer(steps) {
    const client = connect(`ws://${this.address("host", "clients")}/`);
    this.#clients.push(client);
    const player = { client, isPlaying: false };
    client.on("error", () => {});
    client.stay("Forge.join", `room-${++this.#lastKey}`, () => {
      player.isPlaying = true;
      client.notify("Forge.load", steps);
    });
    return player;
  }

  /** Joins a room with a new client. Only a full node may reject that. @param {string} service @returns {Promise<Seat>} */
  async enter(service, key = `room-${++this.#lastKey}`) {
    const client = connect(`ws://${this.address("host", "clients")}/`, { reconnect: false });
    this.#clients.push(client);
    await client.ready();
    try {
      return { client, key, response: await client.request(`${service}.join`, key) };
    } catch (error) {
      const { code, details } = /** @type {{ code: unknown, details: any }} */ (error);
      if (code !== 529 || details?.reason !== "node_full") throw error;
      client.close();
      return { client, key, rejection: details };
    }
  }

  /** @param {number} steps the work of each tick */
  async openMill(steps) {
    const seat = await this.enter("Mill");
    if (isSeated(seat)) await seat.client.request("Mill.load", steps);
    return seat;
  }

  /** @param {string} name */
  async metric(name) {
    return (await this.metrics(["host"], { isStrict: true }))(name)[0];
  }

  checkReady() {
    return get(`http://${this.address("host", "admin")}/readyz`);
  }
}
