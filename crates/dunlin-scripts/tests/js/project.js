// Writes a project into a temporary folder, and runs it under plain `node` or with the `dunlin` command that the
// variable DUNLIN names. Both use this Node.

import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { mkdirSync, mkdtempSync, readdirSync, realpathSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { delimiter, dirname, join } from "node:path";
import { connect } from "../../../../clients/web/dunlin.js";
import { eventually } from "./real-node.js";

const PACKAGES = join(import.meta.dirname, "node_modules");
const TIMEOUT_MS = 60_000;

export class Project {
  folder = realpathSync(mkdtempSync(join(tmpdir(), "dunlin-project-")));
  /** @type {(() => unknown)[]} */
  #cleanups = [];

  /** It can import this folder's packages, except `dunlin`. @param {Record<string, string>} files */
  constructor(files) {
    mkdirSync(join(this.folder, "node_modules"));
    for (const name of readdirSync(PACKAGES)) {
      if (name !== "dunlin" && name !== ".package-lock.json") this.install(name);
    }
    for (const [path, text] of Object.entries({ "package.json": "{}", ...files })) this.write(path, text);
  }

  /** @param {string} name */
  install(name) {
    symlinkSync(join(PACKAGES, name), join(this.folder, "node_modules", name));
  }

  /** @param {string} path @param {string} text */
  write(path, text) {
    mkdirSync(dirname(join(this.folder, path)), { recursive: true });
    writeFileSync(join(this.folder, path), text);
  }

  /** @param {string[]} command @param {Record<string, string>} [variables] */
  start([program, ...values], variables) {
    const PATH = [dirname(process.execPath), join(PACKAGES, ".bin"), process.env.PATH].join(delimiter);
    const child = spawn(program, values, { cwd: this.folder, env: { PATH, ...variables }, stdio: ["ignore", "pipe", "pipe"] });
    const run = {
      child,
      /** The exit code and the signal. */
      closed: once(child, "close"),
      /** Both streams. */
      output: "",
      /** @param {RegExp} pattern */
      printed: (pattern) => eventually(() => run.output.match(pattern) ?? assert.fail(`no ${pattern} in:\n${run.output}`)),
    };
    for (const stream of [child.stdout, child.stderr]) stream.on("data", (text) => (run.output += text));

    this.#cleanups.push(() => {
      child.kill();
      return run.closed;
    });
    return run;
  }

  /** @param {string} command @param {{ main: string, node: string[], env?: Record<string, string>, launcher?: string[] }} scripts */
  dunlin(command, { main, node, env, launcher = [] }) {
    const config = `
      node.rejects_when_full = false
      scripts = { main = ${JSON.stringify(main)}, node = ${JSON.stringify(node)} }
      clients.listen = ["127.0.0.1:0"]
      admin.listen = "off"
      log.format = "json"`;
    this.write("dunlin.toml", config);
    return this.start([...launcher, String(process.env.DUNLIN), ...command.split(" "), "--config=dunlin.toml"], env);
  }

  /** Returns a client in a room of `Game`, once a server has started. @param {ReturnType<Project["start"]>} server @param {object} options of `connect` */
  async join(server, options = {}) {
    const address = /"clients":"[^"]*:(\d+)".*"message":"serving"|clients +ws:\S+:(\d+)/;
    await eventually(() => assert(server.child.exitCode !== null || address.test(server.output), server.output));
    const [, served, played] = server.output.match(address) ?? assert.fail(server.output);

    const client = connect(`ws://127.0.0.1:${served ?? played}/`, { timeout: TIMEOUT_MS, ...options });
    this.#cleanups.push(() => client.close());
    await client.ready();
    await client.request("Game.join", "a");
    return client;
  }

  async remove() {
    for (const cleanup of this.#cleanups.reverse()) await cleanup();
    rmSync(this.folder, { recursive: true });
  }
}
