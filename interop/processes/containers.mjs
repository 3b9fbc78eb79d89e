// containers.mjs: the compose.yaml of a project, with processes in place of containers. It needs the sandbox of network.mjs.
//
// All nodes get the environment that Compose computes for them, and nothing else. HAProxy reads the project's file as it is.
import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { setTimeout as sleep } from "node:timers/promises";
import { promisify } from "node:util";
import { accepts } from "./balancer.mjs";
import { GATEWAY, addresses, newContainer } from "./network.mjs";
import { Postgres } from "./postgres.mjs";
import { Project, get, sumOf } from "./project.mjs";

const execute = promisify(execFile);

/** The content of the project's .env. */
const VARIABLES = {
  DATABASE_PASSWORD: "hunter2",
  ADMIN_TOKEN: "0123456789abcdef0123456789abcdef",
  OWNER: "0:0",
  APPLICATION_URL: "http://host.docker.internal:8000",
};

/** @typedef {{ name: string, address: string }} Node */

export class Containers extends Project {
  /** The address for clients: that of the balancer. */
  url = "ws://127.0.0.1:3250/";
  /** The nodes that run and were not asked to stop. @type {Node[]} */
  nodes = [];
  /** @type {Record<string, string>} */
  #environment = {};
  /** @type {Postgres | undefined} */
  #database;

  /** Starts the database, the balancer, the web application if there is one, and nodes. @param {number} count */
  async up(count) {
    const options = { cwd: this.folder, env: { ...process.env, ...VARIABLES } };
    const { services } = JSON.parse((await execute("docker-compose", ["config", "--format", "json"], options)).stdout);
    // Compose prints a literal dollar sign as two.
    this.#environment = JSON.parse(JSON.stringify(services.node.environment).replaceAll("$$", () => "$"));
    this.spawn("balancer", ["haproxy", "-f", services.balancer.volumes[0].source]);
    await Promise.all([
      this.#startDatabase(services.postgres.environment),
      this.ready("balancer", () => accepts("127.0.0.1", 3250)),
      this.serveApplication(GATEWAY, "http://127.0.0.1:7080"),
    ]);
    await this.add(count);
  }

  /** Starts nodes together, and waits until all are ready. @param {number} count */
  async add(count) {
    await Promise.all(Array.from({ length: count }, async () => {
      const { name, address, command } = newContainer();
      const env = { PATH: process.env.PATH, ...this.#environment };
      // With a session of its own, a process gets its own share of the processors, as a container does.
      this.spawn(name, [...command, this.program, "serve", "--config", "dunlin.toml"], { env, detached: true });
      // Docker's DNS has a container from its start to its end, whether it is ready or not.
      addresses.add(address);
      void this.process(name).ended.then(() => addresses.delete(address));
      this.nodes.push({ name, address });
      await this.ready(name, `http://${address}:7070/readyz`);
    }));
  }

  /** Starts new nodes. As soon as they are ready, the old ones get SIGTERM together, and have to end with 0. @param {number} count */
  async replace(count, old = this.nodes) {
    this.nodes = this.nodes.filter((node) => !old.includes(node));
    await this.add(count);
    for (const { name } of old) this.process(name).child.kill("SIGTERM");
    const codes = await Promise.all(old.map(({ name }) => this.process(name).ended));
    old.forEach(({ name }, index) => assert.equal(codes[index], 0, `${name} has ended with ${codes[index]}`));
  }

  /** Kills the oldest node. */
  async crash() {
    await this.kill(this.nodes.splice(0, 1)[0].name);
  }

  /** Stops the database for a time, and starts it again. @param {number} downMs */
  async restartDatabase(downMs) {
    assert(this.#database, "the database was not started");
    await this.#database.stop();
    await sleep(downMs);
    await this.#database.start();
  }

  /** Reads the metrics of all nodes. Returns a function that has each node's sum of a metric. */
  async metrics() {
    const headers = { authorization: `Bearer ${VARIABLES.ADMIN_TOKEN}` };
    const texts = await Promise.all(this.nodes.map(({ address }) => get(`http://${address}:7070/metrics`, headers)));
    /** @param {string} metric */
    return (metric) => texts.map((text) => sumOf(text, metric));
  }

  /** Does what the image of PostgreSQL does with these variables. @param {Record<string, string>} environment */
  async #startDatabase({ POSTGRES_USER: user, POSTGRES_PASSWORD: password }) {
    const folder = `/run/${this.name}-${performance.now()}`;
    this.#database = new Postgres(this, { folder, host: GATEWAY, user, password });
    await this.#database.start();
  }
}
