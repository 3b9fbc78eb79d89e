// desks.mjs: runs examples/desks as a gate and two backends with PostgreSQL. nano's Go connector plays a game while
// each backend restarts.
//
// Usage: node desks.mjs FOLDER PROGRAM PLAYERS, with the executables of the example and of interop/go/desks. Logs go
// to FOLDER.
import assert from "node:assert/strict";
import { execFileSync, spawn } from "node:child_process";
import { once } from "node:events";
import { createInterface } from "node:readline";
import { fileURLToPath } from "node:url";
import { Launcher } from "./launcher.mjs";
import { startPostgres } from "./postgres.mjs";

const GATE = 0;
const BACKENDS = [1, 2];

const [folder, program, players] = process.argv.slice(2);
const launcher = new Launcher(fileURLToPath(new URL("../../examples/desks", import.meta.url)), program, folder);
const database = `postgres://dunlin:hunter2@${launcher.host}/dunlin`;

/** @param {string[]} args */
const psql = (...args) => execFileSync("psql", [database, "-qAt", ...args], { cwd: launcher.folder, encoding: "utf8" });

/** @type {Launcher["describe"]} */
const describe = (id) => ({
  config: id === GATE ? "gate.toml" : "backend.toml",
  listeners: id === GATE ? ["clients", "cluster", "admin"] : ["cluster", "admin"],
  settings: { "node.name": `node-${id}` },
  env: { DUNLIN_STORE__POSTGRES_URL: database },
});
launcher.describe = describe;

async function play() {
  const child = spawn(players, [launcher.address(GATE, "clients")], { stdio: ["pipe", "pipe", "inherit"] });
  const exited = once(child, "exit");
  const waiting = [...BACKENDS];
  try {
    for await (const line of createInterface({ input: child.stdout })) {
      console.log(line);
      if (!line.startsWith("restart")) continue;
      await launcher.restart(waiting.splice(0, 1));
      child.stdin.write("\n");
    }
    assert.deepEqual(await exited, [0, null], "the players failed");
    assert.deepEqual(waiting, [], "not every backend was restarted");
  } finally {
    child.kill();
  }
}

try {
  await startPostgres(launcher);
  psql("-f", "schema.sql");
  await launcher.start(...BACKENDS);
  await launcher.start(GATE);
  await play();

  await launcher.stop(GATE);
  assert.equal(psql("-c", "SELECT count FROM logins"), "2\n");
  console.log("ok: the gate's shutdown hook wrote to the database");
} finally {
  await launcher.close();
}
