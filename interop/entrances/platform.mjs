// platform.mjs: nodes that get the image's settings and variables only, behind Caddy or Traefik.
import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { once } from "node:events";
import { writeFileSync } from "node:fs";
import { connect, createServer } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { ADMIN_TOKEN, Launcher, PORTS, get } from "../processes/launcher.mjs";
import { APP_ID, KEY, SECRET } from "./pusher-parties.mjs";

/** @import { Socket } from "node:net" */

const { DUNLIN = "", LOGS = tmpdir() } = process.env;
const IMAGE_SETTINGS = fileURLToPath(new URL("../../packaging/image.toml", import.meta.url));
const API_KEY = randomBytes(16).toString("hex");

/**
 * Each writes a balancer's file, and returns its command. Without `interval` there are no health checks.
 * @type {Record<string, (file: string, host: string, port: number, targets: string[], interval?: string) => string[]>}
 */
export const BALANCERS = {
  caddy(file, host, port, targets, interval) {
    const checks = interval ? `health_uri /readyz\nhealth_interval ${interval}\n` : "";
    const site = `:${port} {\nbind ${host}\nreverse_proxy ${targets.join(" ")} {\n${checks}}\n}\n`;
    writeFileSync(file, `{\nadmin off\npersist_config off\n}\n${site}`);
    return ["caddy", "run", "--adapter", "caddyfile", "--config", file];
  },
  traefik(file, host, port, targets, interval) {
    const servers = targets.map((target) => ({ url: `http://${target}` }));
    const loadBalancer = { servers, healthCheck: interval && { path: "/readyz", interval } };
    const routers = { all: { rule: "PathPrefix(`/`)", service: "nodes" } };
    writeFileSync(file, JSON.stringify({ http: { routers, services: { nodes: { loadBalancer } } } }));
    const offline = ["--global.checkNewVersion=false", "--global.sendAnonymousUsage=false"];
    return ["traefik", ...offline, `--entryPoints.web.address=${host}:${port}`, `--providers.file.filename=${file}`];
  },
};

export class Platform extends Launcher {
  /** The port of the latest balancer. */
  port = 8080;
  /** Further variables of the nodes that start from now on. @type {Record<string, string>} */
  variables = {};
  #balancer;

  /** @param {string} balancer a key of `BALANCERS` @param {string} name for the log files */
  constructor(balancer, name) {
    assert(DUNLIN, "set DUNLIN to the path of the command");
    super(`${balancer}-${name}`, DUNLIN, LOGS, { isTemporary: true });
    this.#balancer = balancer;
  }

  /** @param {number} number */
  describe = (number) => ({
    config: IMAGE_SETTINGS,
    readyAt: "clients",
    env: {
      PORT: `${PORTS.clients + number}`,
      // The image's `*` would make the platforms of one machine share their ports.
      DUNLIN_CLIENTS__LISTEN: `${this.host}:\${PORT}`,
      DUNLIN_CLIENTS__RESUME_GRACE: "5m",
      DUNLIN_NODE__NAME: `node-${number}`,
      DUNLIN_STORE__POSTGRES_URL: `postgres://dunlin:hunter2@${this.host}/dunlin?sslmode=disable`,
      DUNLIN_CLUSTER__REGISTRY: "postgres",
      DUNLIN_CLUSTER__LISTEN: this.address(number, "cluster"),
      DUNLIN_ADMIN__LISTEN: this.address(number, "admin"),
      DUNLIN_ADMIN__TOKEN: ADMIN_TOKEN,
      DUNLIN_API__LISTEN: this.address(number, "api"),
      DUNLIN_API__KEY: API_KEY,
      DUNLIN_SSE__PATH: "/events",
      DUNLIN_CHANNELS__news__ALLOW: "anyone",
      DUNLIN_CHANNELS__news__HISTORY: "1000",
      DUNLIN_PUSHER__APP_ID: APP_ID,
      DUNLIN_PUSHER__KEY: KEY,
      DUNLIN_PUSHER__SECRET: SECRET,
      DUNLIN_PUSHER__BOOKMARKS_AFTER_BREAKS: "true",
      ...this.variables,
    },
  });

  /** Starts a balancer for these nodes on a new port. @param {number[]} numbers @param {string} [interval] */
  async balance(numbers, interval) {
    const [port, targets] = [this.port + 1, numbers.map((number) => this.address(number, "clients"))];
    const command = BALANCERS[this.#balancer](join(this.folder, `${port}.yaml`), this.host, port, targets, interval);
    const options = { env: { PATH: process.env.PATH, HOME: this.folder }, detached: true };
    await this.run(`balancer-${port}`, command, () => get(`http://${this.host}:${port}/readyz`), options);
    this.port = port;
  }

  /** Runs commands of the server API on the node that has started last. @param {object[]} commands */
  async command(commands) {
    const url = `http://${this.address([...this.serving].at(-1), "api")}/v1/batch`;
    const headers = { authorization: `Bearer ${API_KEY}`, "content-type": "application/json" };
    const reply = await (await fetch(url, { method: "POST", headers, body: JSON.stringify({ commands }) })).json();
    // A node that is restarting may be missing. The tests check what each client has received.
    const { results } = reply.details ?? reply;
    assert(results?.every(({ error }) => !error || error.details?.missing), JSON.stringify(reply));
  }
}

/** The network between some clients and the platform's latest balancer. It passes bytes on unchanged. */
export class Network {
  /** @type {Set<Socket>} */
  #sockets = new Set();
  /** @type {Promise<unknown>} */
  #isUp = Promise.resolve();
  #server;

  /** @param {Platform} platform @param {number} port at which clients connect */
  constructor(platform, port) {
    this.port = port;
    this.#server = createServer({ noDelay: true }, async (client) => {
      this.#track(client);
      await this.#isUp;
      if (client.destroyed) return;
      const balancer = this.#track(connect({ host: platform.host, port: platform.port, noDelay: true }));
      client.pipe(balancer).pipe(client);
      client.on("error", () => balancer.destroy());
      balancer.on("error", () => client.destroy());
    });
    this.listening = once(this.#server.listen(port, platform.host), "listening");
  }

  /** Breaks all connections. New ones stall until the returned function is called. @returns {() => void} */
  cut() {
    let restore;
    this.#isUp = new Promise((resolve) => (restore = resolve));
    for (const socket of this.#sockets) socket.destroy();
    return restore;
  }

  close() {
    this.cut();
    this.#server.close();
  }

  /** @param {Socket} socket */
  #track(socket) {
    this.#sockets.add(socket);
    // `close` follows each error.
    return socket.on("error", () => {}).on("close", () => this.#sockets.delete(socket));
  }
}
