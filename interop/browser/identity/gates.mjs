// gates.mjs: two nodes of a cluster behind a load balancer, which a test can break and redirect.
import assert from "node:assert/strict";
import { execFileSync, spawn } from "node:child_process";
import { randomInt } from "node:crypto";
import { once } from "node:events";
import { copyFileSync, mkdtempSync, rmSync } from "node:fs";
import { connect, createServer } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { pipeline } from "node:stream";
import { setTimeout as sleep } from "node:timers/promises";
import { eventually } from "../../processes/wait.mjs";

export const { DUNLIN = "" } = process.env;
/** A little longer than a node's lease. */
const LEASE_MS = 6_000;

export class Gates {
  /** The nodes have their own loopback address, so that their ports are free. */
  host = `127.${randomInt(200, 250)}.${randomInt(256)}.${randomInt(1, 255)}`;
  log = "";

  #folder = mkdtempSync(join(tmpdir(), "dunlin-identity-"));
  #key = "";
  /** @type {string[]} */
  #settings = [];
  /** @type {import("node:child_process").ChildProcess[]} */
  #nodes = [];
  /** The node that receives new connections. */
  #target = 1;
  #isOpen = true;
  /** @type {Set<import("node:net").Socket>} */
  #sockets = new Set();
  #balancer = createServer({ noDelay: true }, (socket) => this.#forward(socket));

  /** @param {string[]} settings */
  async start(settings) {
    const options = { cwd: this.#folder, encoding: "utf8", stdio: "pipe" };
    this.#key = execFileSync(DUNLIN, ["key", "test", "--may", "*"], options).trim();
    execFileSync(DUNLIN, ["secret", "dunlin.secret"], options);
    copyFileSync(new URL("rooms.ts", import.meta.url), join(this.#folder, "rooms.ts"));
    this.#settings = settings;

    await this.#startCluster();
    await once(this.#balancer.listen(3250, this.host), "listening");
  }

  /** Breaks all connections, and rejects new ones until `open`. */
  cut() {
    this.#isOpen = false;
    for (const socket of this.#sockets) socket.destroy();
  }

  open() {
    this.#isOpen = true;
  }

  /** Sends new connections to the other node, as during a deployment. */
  swap() {
    assert.equal(this.#nodes.length, 2, "the cluster has crashed");
    this.#target = 3 - this.#target;
  }

  /**
   * Freezes the node without the voter until its lease has expired. It receives the next connections.
   * @param {() => Promise<unknown>} before
   * @param {() => Promise<unknown>} meanwhile
   */
  async pause(before, meanwhile) {
    this.#target = 2;
    await before();
    this.#nodes[1].kill("SIGSTOP");
    try {
      await sleep(LEASE_MS);
      await meanwhile();
    } finally {
      this.#nodes[1].kill("SIGCONT");
    }
  }

  /** Kills all nodes, and starts them again with the same registry. */
  async restart() {
    await this.#kill();
    await this.#startCluster();
  }

  /** Kills all nodes, and starts a single one. */
  async crash() {
    await this.#kill();
    this.#target = 1;
    await this.#startNode(1, []);
  }

  /**
   * Calls the server API of node 1, whichever node has the clients. It tries again while a node is missing.
   * @param {string} method
   * @param {object} fields
   */
  async command(method, fields) {
    const headers = { authorization: `Bearer ${this.#key}`, "content-type": "application/json" };
    const { status, text } = await eventually(async () => {
      const response = await fetch(`http://${this.host}:7081/v1/${method}`, { method: "POST", headers, body: JSON.stringify(fields) });
      const text = await response.text();
      assert.notEqual(response.status, 424, text);
      return { status: response.status, text };
    });
    assert.equal(status, 200, text);
  }

  async close() {
    this.cut();
    this.#balancer.close();
    await this.#kill();
    rmSync(this.#folder, { recursive: true });
  }

  async #startCluster() {
    const cluster = (number) => [`cluster.listen=${this.host}:700${number}`, `cluster.voters={1="http://${this.host}:7001"}`];
    await this.#startNode(1, [...cluster(1), "cluster.voter.id=1", "cluster.voter.dir=voter"]);
    await this.#startNode(2, cluster(2));
  }

  /**
   * @param {number} number
   * @param {string[]} own
   */
  async #startNode(number, own) {
    const settings = [
      `node.name=node-${number}`,
      // A busy machine must not make a node reject channels.
      "node.rejects_when_full=false",
      `clients.listen=${this.host}:325${number}`,
      `admin.listen=${this.host}:707${number}`,
      `api.listen=${this.host}:708${number}`,
      "api.keys_file=api-keys.toml",
      ...this.#settings,
      ...own,
    ];
    const flags = settings.flatMap((setting) => ["--set", setting]);
    const node = spawn(DUNLIN, ["serve", "rooms.ts", ...flags], { cwd: this.#folder, stdio: ["ignore", "ignore", "pipe"] });
    node.stderr.on("data", (text) => (this.log += text));
    this.#nodes.push(node);

    await eventually(async () => assert(node.exitCode !== null || (await fetch(`http://${this.host}:707${number}/readyz`)).ok));
    assert.equal(node.exitCode, null, this.log);
  }

  async #kill() {
    for (const node of this.#nodes.splice(0)) {
      if (node.kill("SIGKILL")) await once(node, "exit");
    }
  }

  /** @param {import("node:net").Socket} socket */
  #forward(socket) {
    if (!this.#isOpen) return socket.destroy();

    this.#sockets.add(socket);
    const node = connect({ host: this.host, port: 3250 + this.#target, noDelay: true });
    pipeline(socket, node, socket, () => this.#sockets.delete(socket));
  }
}
