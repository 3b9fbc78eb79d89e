// project.mjs: the processes of a project of `dunlin new`, each with its name and its log. deployment.mjs and containers.mjs decide which ones run.
import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { closeSync, existsSync, mkdirSync, openSync, readFileSync } from "node:fs";
import { basename, join, resolve } from "node:path";
import { eventually } from "./wait.mjs";

/** @import { ChildProcess, SpawnOptions } from "node:child_process" */

/** The running processes of all projects, which end with this one. */
const children = new Set();
process.on("exit", () => children.forEach((child) => child.kill("SIGKILL")));
for (const signal of ["SIGINT", "SIGTERM"]) process.on(signal, () => process.exit(1));
// Debian installs the balancers and `ip` there.
process.env.PATH += ":/usr/sbin";

export class Project {
  /** @type {Map<string, { child: ChildProcess, ended: Promise<number | string> }>} */
  #processes = new Map();

  /** @param {string} folder of the project @param {string} program that serves @param {string} logs folder for a log of each process */
  constructor(folder, program, logs) {
    this.folder = resolve(folder);
    this.program = resolve(program);
    this.logs = resolve(logs);
    this.name = basename(this.folder);
    /** Whether an application in Express or FastAPI answers the calls, and serves the page. */
    this.hasApplication = ["app.js", "main.py"].some((file) => existsSync(join(folder, file)));
    mkdirSync(logs, { recursive: true });
  }

  /** Starts a process in the folder of the project. @param {string} name @param {string[]} command @param {SpawnOptions} options */
  spawn(name, [program, ...args], options = {}) {
    const log = openSync(this.#logFile(name), this.#processes.has(name) ? "a" : "w");
    const child = spawn(program, args, { cwd: this.folder, stdio: ["ignore", log, log], ...options });
    closeSync(log);
    children.add(child);
    const ended = once(child, "exit").then(([code, signal]) => (children.delete(child), code ?? signal));
    this.#processes.set(name, { child, ended });
  }

  /** The latest process of this name, with the promise of its exit code or signal. @param {string} name */
  process(name) {
    return this.#processes.get(name) ?? assert.fail(`${name} was not started`);
  }

  /** Kills a process, and waits for its end. @param {string} name */
  async kill(name) {
    const { child, ended } = this.process(name);
    child.kill("SIGKILL");
    await ended;
  }

  /** Waits until a process answers at a URL, or passes a check. @param {string} name @param {string | (() => Promise<unknown>)} check */
  async ready(name, check) {
    const { child } = this.process(name);
    await eventually(async () => {
      if (!children.has(child)) return;
      const isReady = await (typeof check === "string" ? get(check) : check()).then(() => true, () => false);
      assert(isReady, `${name} does not become ready, see ${this.#logFile(name)}`);
    });
    assert(children.has(child), `${name} has ended with ${child.exitCode}, see ${this.#logFile(name)}`);
  }

  /** Starts the web application on port 8000, if the project has one. @param {string} host @param {string} api through which it pushes */
  async serveApplication(host, api) {
    if (!this.hasApplication) return;
    const command = existsSync(join(this.folder, "app.js")) ? [process.execPath, "app.js"] : ["uvicorn", "main:app", "--host", host];
    this.spawn("application", command, { env: { ...process.env, HOST: host, DUNLIN_API: api } });
    await this.ready("application", `http://${host}:8000/`);
  }

  /** Everything that the processes of this name have logged. @param {string} name */
  logOf(name) {
    return readFileSync(this.#logFile(name), "utf8");
  }

  /** Kills all processes. */
  async close() {
    await Promise.all([...this.#processes.keys()].map((name) => this.kill(name)));
  }

  /** @param {string} name */
  #logFile(name) {
    return join(this.logs, `${this.name}-${name}.log`);
  }
}

/** The body of a successful response. @param {string} url @param {Record<string, string>} headers */
export async function get(url, headers = {}) {
  const response = await fetch(url, { headers, signal: AbortSignal.timeout(5000) });
  const text = await response.text();
  assert(response.ok, `${url} answers ${response.status}`);
  return text;
}

/** The sum of a metric's samples in Prometheus's text format. @param {string} text @param {string} metric */
export function sumOf(text, metric) {
  const samples = text.matchAll(new RegExp(`^${metric}(?:\\{.*\\})? (\\S+)$`, "gm"));
  return [...samples].reduce((sum, [, value]) => sum + Number(value), 0);
}
