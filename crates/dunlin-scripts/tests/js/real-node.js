// Runs the `dunlin` command that the variable DUNLIN names, with rooms on this Node or on QuickJS, and connects clients to it.

import { spawn } from "node:child_process";
import { generateKeyPairSync, sign } from "node:crypto";
import { once } from "node:events";
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import net from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { createInterface } from "node:readline";
import { setTimeout as sleep } from "node:timers/promises";
import { connect } from "../../../../clients/web/dunlin.js";

const TIMEOUT_MS = 60_000;
const { publicKey, privateKey } = generateKeyPairSync("ed25519");

/** Retries a check until it stops throwing. @template T @param {() => T} check @returns {Promise<Awaited<T>>} */
export async function eventually(check) {
  const deadline = Date.now() + TIMEOUT_MS;
  for (;;) {
    try {
      return await check();
    } catch (error) {
      if (Date.now() > deadline) throw error;
    }
    await sleep(20);
  }
}

/** A container's first process may never collect an orphan, so a zombie counts as ended. @param {number} pid */
export function hasEnded(pid) {
  try {
    return readFileSync(`/proc/${pid}/stat`, "utf8").includes(") Z ");
  } catch {
    return true;
  }
}

export class RealNode {
  folder = mkdtempSync(join(tmpdir(), "dunlin-rooms-"));
  /** The lines since the last start. @type {string[]} */
  log = [];
  /** @type {((signal?: NodeJS.Signals) => Promise<unknown>) | undefined} */
  #terminate;
  /** @type {(() => void)[]} */
  #closers = [];

  /** @param {"Node" | "QuickJS"} [engine] */
  constructor(engine = "Node") {
    this.engine = engine;
  }

  /** @param {string} release A file in rooms/. @param {string} [settings] More sections of TOML. */
  start(release, settings = `[store]\ndirectory = "store"`) {
    const { DUNLIN, ...env } = process.env;
    if (!DUNLIN) throw new Error("set DUNLIN to the absolute path of the dunlin command");

    const config = `
      # These tests compare behavior, which must not depend on how busy the machine is.
      node.rejects_when_full = false
      scripts.main = ${JSON.stringify(join(import.meta.dirname, "rooms", `${release}.ts`))}
      ${this.engine === "Node" ? `scripts.node = ${JSON.stringify([process.execPath])}` : ""}
      clients.listen = ["127.0.0.1:0"]
      clients.jwt.keys = "login.pem"
      admin.listen = "off"
      log.format = "json"
      ${settings}`;
    writeFileSync(join(this.folder, "dunlin.toml"), config);
    writeFileSync(join(this.folder, "login.pem"), publicKey.export({ type: "spki", format: "pem" }));

    const options = { cwd: this.folder, env: { ...env, RUST_LOG: "info" } };
    const child = spawn(DUNLIN, ["serve", "--config=dunlin.toml"], { ...options, stdio: ["ignore", "ignore", "pipe"] });
    const closed = once(child, "close");
    this.log = [];
    createInterface(child.stderr).on("line", (line) => this.log.push(line));
    this.#terminate = (signal) => {
      child.kill(signal);
      return closed;
    };
  }

  /** Waits for a line of the log, and returns it. @param {RegExp} pattern */
  logged(pattern) {
    return eventually(() => {
      const line = this.log.find((each) => pattern.test(each));
      if (!line) throw new Error(`the node didn't log ${pattern}:\n${this.log.join("\n")}`);
      return line;
    });
  }

  /**
   * Returns a logged-in client, and a switch for its network.
   * @param {string | (() => string)} userId A function is asked for each connection.
   * @param {object} [claims]
   */
  async connect(userId, claims) {
    const relay = await startRelay(() => this.#port());
    const loginOf = (/** @type {string} */ sub) => ({ token: tokenFor({ ...claims, sub }) });
    const user = typeof userId === "string" ? loginOf(userId) : () => loginOf(userId());
    const client = connect(relay.url, { user, reconnect: { maxDelay: 100 }, timeout: TIMEOUT_MS });

    this.#closers.push(() => client.close(), relay.close);
    await client.ready();
    return { client, setOnline: relay.setOnline };
  }

  async #port() {
    const { fields } = JSON.parse(await this.logged(/"message":"serving"/));
    return Number(fields.clients.split(":")[1]);
  }

  /** Crashes the node. Its clients reconnect after the next `start`. */
  async kill() {
    await this.#terminate?.("SIGKILL");
    this.log = [];
  }

  closeClients() {
    for (const close of this.#closers.splice(0)) close();
  }

  async stop() {
    this.closeClients();
    await this.#terminate?.();
  }

  /** @param {string} release @param {string} [settings] */
  async restart(release, settings) {
    await this.stop();
    this.start(release, settings);
  }

  async remove() {
    await this.stop();
    rmSync(this.folder, { recursive: true });
  }
}

/** @param {object} claims */
function tokenFor(claims) {
  const parts = [{ alg: "EdDSA" }, { ...claims, exp: Math.floor(Date.now() / 1000) + 3600 }];
  const text = parts.map((part) => Buffer.from(JSON.stringify(part)).toString("base64url")).join(".");
  return `${text}.${sign(null, Buffer.from(text), privateKey).toString("base64url")}`;
}

/** Forwards connections to a port while it is online. @param {() => Promise<number>} findPort */
async function startRelay(findPort) {
  /** @type {net.Socket[]} */
  const sockets = [];
  let isOnline = true;

  const server = net.createServer(async (near) => {
    near.on("error", () => {});
    const port = await findPort().catch(() => undefined);
    if (!isOnline || !port) return near.destroy();

    const far = net.connect(port, "127.0.0.1");
    sockets.push(near, far);
    near.on("error", () => far.destroy()).pipe(far);
    far.on("error", () => near.destroy()).pipe(near);
  });
  await once(server.listen(0, "127.0.0.1"), "listening");

  return {
    url: `ws://127.0.0.1:${/** @type {net.AddressInfo} */ (server.address()).port}/`,
    close: () => server.close(),
    /** @param {boolean} value */
    setOnline(value) {
      isOnline = value;
      for (const socket of sockets.splice(0)) socket.destroy();
    },
  };
}
