// How the rooms' Node process ends: a project's cleanup, its subprocesses and its output.

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { describe, test } from "node:test";
import { Project } from "./project.js";
import { eventually, hasEnded } from "./real-node.js";

/** Serves a room whose message `run` evaluates code. The module's own code comes first. */
async function serve(t, code, { env } = {}) {
  const rooms = `import { appendFileSync } from "node:fs";
    import { spawn } from "node:child_process";
    import { setTimeout as sleep } from "node:timers/promises";
    import { onShutdown, Room } from "dunlin";
    const note = (text) => appendFileSync("notes", text + "\\n");
    ${code}
    export class Game extends Room {
      messages = { run: (_, code) => eval(code) };
      onDispose() { note("onDispose"); }
    }`;
  const project = new Project({ "rooms.mjs": rooms, notes: "" });
  t.after(() => project.remove());

  const server = project.dunlin("serve", { main: "rooms.mjs", node: [process.execPath], env });
  const client = await project.join(server);
  return {
    server,
    run: (code) => client.request("Game.run", code),
    notes: () => readFileSync(join(project.folder, "notes"), "utf8").split("\n").slice(0, -1),
    /** Returns the exit code. */
    async stop(signal = "SIGTERM") {
      client.close();
      server.child.kill(signal);
      return (await server.closed)[0];
    },
  };
}

describe("a graceful shutdown", { concurrency: 2 }, () => {
  test("runs the project's cleanup in order, after the rooms have left, although a pool stays open", async (t) => {
    const { run, notes, stop } = await serve(t, `
      setInterval(() => {}, 1000);
      onShutdown(() => sleep(300).then(() => note("onShutdown")));
      process.once("SIGTERM", () => void sleep(100).then(() => note("SIGTERM")));
      process.once("beforeExit", () => sleep(100).then(() => note("beforeExit")));
      process.on("exit", () => note("exit"));`, { env: { DUNLIN_SCRIPTS__SHUTDOWN_TIMEOUT: "1m" } });

    // systemd and terminals signal all processes, but the rooms must stay.
    process.kill(await run("process.pid"), "SIGTERM");
    assert.equal(await run("sleep(300, 7)"), 7);
    assert.equal(await stop(), 0);
    assert.deepEqual(notes(), ["onDispose", "onShutdown", "SIGTERM", "beforeExit", "exit"]);
  });

  test("lets Node emit `beforeExit` by itself, and accepts a listener that exits", async (t) => {
    for (const event of ["beforeExit", "SIGTERM"]) {
      const { notes, stop } = await serve(t, `process.once("${event}", () => sleep(50).then(() => { note("flushed"); process.exit(143); }))`);
      assert.equal(await stop(), 0);
      assert.deepEqual(notes(), ["onDispose", "flushed"]);
    }
  });

  test("logs the lines of `beforeExit` and `exit` listeners, once each", async (t) => {
    const { server, stop } = await serve(t, `for (const event of ["beforeExit", "exit"]) process.on(event, () => console.log("received", event));`);
    assert.equal(await stop(), 0);
    assert.deepEqual(server.output.match(/received \w+/g), ["received beforeExit", "received exit"]);
  });

  test("logs a stored room's pending timer once, whether or not it still has members", async (t) => {
    const rooms = `import { Room } from "dunlin";
      export class Game extends Room {
        static options = { saveEvery: 100 };
        onJoin() { setTimeout(() => {}, 1e6); }
      }`;
    for (const hasMembers of [true, false]) {
      const project = new Project({ "rooms.mjs": rooms });
      t.after(() => project.remove());
      const server = project.dunlin("serve", { main: "rooms.mjs", node: [process.execPath], env: { DUNLIN_STORE__DIRECTORY: "store" } });
      const client = await project.join(server);

      if (!hasMembers) client.close();
      server.child.kill();
      await server.closed;
      assert.equal(server.output.match(/rooms.mjs:4: this timer is dropped/g)?.length, 1, server.output);
    }
  });

  const FAILURES = {
    "throws": ['onShutdown(() => { throw new Error("no flush"); })', /`onShutdown` failed: rooms.mjs:6: Error: no flush/],
    "hangs": ["onShutdown(() => sleep(1e6))", /did not finish within `scripts.shutdown_timeout`/],
    "blocks": ["onShutdown(() => Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0))", /did not finish within/],
  };
  for (const [what, [code, pattern]] of Object.entries(FAILURES)) {
    test(`is unclean if a hook ${what}`, async (t) => {
      const { server, stop } = await serve(t, code, { env: { DUNLIN_SCRIPTS__SHUTDOWN_TIMEOUT: "3s" } });
      assert.equal(await stop(), 6);
      assert.match(server.output, pattern);
    });
  }

  test("loses no line of `console` or the standard streams, although the log's reader has paused", async (t) => {
    const { server, run, stop } = await serve(t, 'onShutdown(() => { console.log("last of console"); process.stdout.write("last of stdout"); })');
    server.child.stderr.pause();
    await run(`for (let n = 0; n < 800; n++) console.log("logged".padEnd(200, ".")); process.stderr.write("written\\n".repeat(800))`);

    server.child.stderr.resume();
    assert.equal(await stop(), 0);
    assert.deepEqual([/logged\./g, /^written$/gm, /last of/g].map((pattern) => server.output.match(pattern).length), [800, 800, 2]);
  });
});

describe("no subprocess outlives", { concurrency: 2 }, () => {
  const SPAWN = `const start = (detached) => spawn("sh", ["-c", "sleep 100 & echo $!; wait"], { detached });
    const pidOf = (child) => new Promise((resolve) => child.stdout.once("data", (text) => resolve(Number(text))));
    const startStrays = () => [
      spawn("sh", ["-c", "sleep 100 & echo $!"], { detached: true }),
      spawn("sh", ["-c", "setsid sh -c 'echo $$; exec sleep 100' &"]),
      spawn("/bin/sh", ["-c", "echo $$; sleep 100"], { detached: true, env: {} }),
    ];`;
  const ENDS = {
    "a graceful shutdown": ({ stop }) => stop(),
    "a killed server": ({ stop }) => stop("SIGKILL"),
    "a killed Node process": async ({ run }) => process.kill(await run("process.pid"), "SIGKILL"),
    "a killed server whose Node process is blocked": async ({ server, run, stop }) => {
      run('process._rawDebug("blocking"); Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0)').catch(() => {});
      await server.printed(/blocking/);
      await stop("SIGKILL");
    },
  };
  for (const [what, end] of Object.entries(ENDS)) {
    test(what, async (t) => {
      const served = await serve(t, SPAWN);
      const pids = await served.run("Promise.all([start(false), start(true), ...startStrays()].map(pidOf))");
      await end(served);
      await eventually(() => assert.deepEqual(pids.map(hasEnded), [true, true, true, true, true]));
    });
  }
});
