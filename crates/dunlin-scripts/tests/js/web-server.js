// Serves a project with a web app, and talks to it as browsers and proxies do.

import assert from "node:assert/strict";
import { once } from "node:events";
import http from "node:http";
import https from "node:https";
import net from "node:net";
import { text } from "node:stream/consumers";
import { connect } from "../../../../clients/web/dunlin.js";
import { Project } from "./project.js";
import { eventually } from "./real-node.js";

const TIMEOUT_MS = 60_000;

/**
 * @typedef {{ settings?: string, flags?: string[] | null, main?: string, command?: string, port?: number }} Launch
 *   `flags` are Node's, and `null` selects QuickJS.
 */

/** @param {import("node:test").TestContext} t @param {Record<string, string>} files */
export function createProject(t, files) {
  const project = new Project({ "package.json": '{ "type": "module" }', ...files });
  t.after(() => project.remove());
  return project;
}

/** Starts a server without waiting for it. @param {Project} project @param {Launch} launch */
export function launch(project, { settings = "", flags = [], main = "rooms.ts", command = "serve", port = 0 } = {}) {
  const file = `dunlin-${crypto.randomUUID()}.toml`;
  const config = `
    node.rejects_when_full = false
    scripts.main = "${main}"
    ${flags ? `scripts.node = ${JSON.stringify([process.execPath, ...flags])}` : ""}
    clients.listen = ["127.0.0.1:${port}"]
    admin.listen = "127.0.0.1:0"
    log.format = "json"
    ${settings}`;
  project.write(file, config);
  return project.start([String(process.env.DUNLIN), ...command.split(" "), `--config=${file}`], { SESSION_SECRET: "for tests" });
}

/** @param {import("node:test").TestContext} t @param {Project} project @param {Launch} [options] */
export async function serve(t, project, options) {
  const run = launch(project, options);
  const address = /"clients":"[^"]*:(\d+)".*"message":"serving"|clients +ws:\S+:(\d+)/;
  await eventually(() => assert(run.child.exitCode !== null || address.test(run.output), run.output));
  const [, served, played] = run.output.match(address) ?? assert.fail(run.output);
  return new WebServer(t, run, Number(served ?? played));
}

/** Starts a voter and one more node. @param {import("node:test").TestContext} t @param {Project} project */
export async function serveCluster(t, project) {
  // Other tests use 127.0.0.1, so none of them takes this port before the voter does.
  const reserved = net.createServer().listen(0, "127.0.0.98");
  await once(reserved, "listening");
  const address = `127.0.0.98:${/** @type {net.AddressInfo} */ (reserved.address()).port}`;
  await once(reserved.close(), "close");

  /** @param {string} name @param {string} own */
  const start = (name, own) => serve(t, project, { settings: `node.name = "${name}"\n[cluster]\nvoters = { 1 = "http://${address}" }\n${own}` });
  return [await start("first", `listen = "${address}"\nvoter = { id = 1, dir = "voter" }`), await start("second", `listen = "127.0.0.1:0"`)];
}

export class WebServer {
  /** Set this for a server with TLS. @type {string | undefined} */
  authority;
  #t;

  /** @param {import("node:test").TestContext} t @param {ReturnType<Project["start"]>} run @param {number} port */
  constructor(t, run, port) {
    this.#t = t;
    this.run = run;
    this.port = port;
  }

  /** Begins a request on a connection of its own. @param {string} route Such as `POST /games`. @param {http.RequestOptions} [options] */
  begin(route, options) {
    const [method, path] = route.split(" ");
    const target = { host: "127.0.0.1", port: this.port, method, path, agent: false, ...options };
    const request = this.authority ? https.request({ ...target, ca: this.authority }) : http.request(target);
    const response = once(request, "response").then(([message]) => /** @type {http.IncomingMessage} */ (message));
    // A test may fail before it awaits this, and the rest of an upload may fail after the response.
    response.catch(() => {});
    request.on("error", () => {});
    return { request, response };
  }

  /** @param {string} route @param {http.RequestOptions & { body?: string | Buffer }} [options] */
  async send(route, { body, ...options } = {}) {
    const { request, response } = this.begin(route, options);
    request.end(body);
    return read(await response);
  }

  /** @param {string} route @param {http.RequestOptions & { body?: string | Buffer }} [options] */
  async json(route, options) {
    const response = await this.send(route, options);
    assert.equal(response.status, 200, response.text);
    return JSON.parse(response.text);
  }

  /** Returns a new user's ID and cookie. */
  async signIn() {
    const { headers, text } = await this.send("POST /sign-in");
    const cookie = String(headers["set-cookie"]?.[0]).split(";")[0];
    return { userId: JSON.parse(text).userId, cookie };
  }

  /** Returns a client that sends these headers, as a page does. @param {Record<string, string>} headers @param {object} [options] */
  connect(headers, options) {
    class WithHeaders extends WebSocket {
      /** @param {string} url */
      constructor(url) {
        super(url, /** @type {any} */ ({ headers }));
      }
    }
    const settings = { WebSocket: WithHeaders, timeout: TIMEOUT_MS, reconnect: { maxDelay: 200 }, ...options };
    const client = connect(`ws://127.0.0.1:${this.port}/`, settings);
    this.#t.after(() => client.close());
    return client;
  }

  async metrics() {
    const [, admin] = await this.run.printed(/"admin":"(http:[^"]*)\/admin\/"/);
    return (await fetch(`${admin}/metrics`)).text();
  }
}

/** @param {http.IncomingMessage} response */
export async function read(response) {
  return { status: response.statusCode, headers: response.headers, text: await text(response) };
}

/** Returns who a client is for the room `Game`, once it is connected. @param {ReturnType<WebServer["connect"]>} client */
export async function userOf(client, key = "a") {
  await client.ready();
  await client.request("Game.join", key);
  return client.request("Game.me");
}
