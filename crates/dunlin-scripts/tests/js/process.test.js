// How the `dunlin` command starts, supervises and ends its Node process.

import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import net from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { connect } from "../../../../clients/web/dunlin.js";
import { eventually, hasEnded } from "./real-node.js";

const ROOMS = `import { Room } from "dunlin";
type Code = string;

export class Game extends Room {
  static options = { saveEvery: 60_000 };
  messages = {
    fail: () => JSON.parse("{"),
    run: (_: unknown, code: Code) => eval(code),
    wait: () => void [setTimeout(() => {}, 1e6), setInterval(() => {}, 1e6)],
  };
  onJoin() { return process.pid; }
}`;

/** Runs a command of `dunlin` on a new project. */
function start(t, command, { flags = [], env = {}, rooms = ROOMS }) {
  const cwd = mkdtempSync(join(tmpdir(), "dunlin-process-"));
  const config = `
    scripts = { main = "rooms.ts", node = ${JSON.stringify([process.execPath, ...flags])} }
    clients.listen = ["127.0.0.1:0"]
    admin.listen = "127.0.0.1:0"
    store.directory = "store"
    log.format = "json"`;
  writeFileSync(join(cwd, "dunlin.toml"), config);
  writeFileSync(join(cwd, "package.json"), '{ "type": "module" }');
  writeFileSync(join(cwd, "rooms.ts"), rooms);

  const child = spawn(process.env.DUNLIN, [command, "--config=dunlin.toml"], { cwd, env, stdio: ["ignore", "ignore", "pipe"] });
  const node = { child, closed: once(child, "close"), log: "" };
  child.stderr.on("data", (text) => (node.log += text));
  node.logged = (pattern) => eventually(() => node.log.match(pattern) ?? assert.fail(`no ${pattern} in:\n${node.log}`));
  t.after(async () => {
    child.kill("SIGKILL");
    await node.closed;
    rmSync(cwd, { recursive: true });
  });
  return node;
}

/** Starts a server, and joins a room. */
async function serve(t, options = {}) {
  const node = start(t, "serve", options);
  const { fields } = JSON.parse((await node.logged(/.*"message":"serving".*\n/))[0]);
  const url = `ws://127.0.0.1:${fields.clients.match(/:(\d+)/)[1]}/`;
  const client = connect(url, { timeout: 60_000 });
  t.after(() => client.close());

  await client.ready();
  const pid = await client.request("Game.join", "a");
  return Object.assign(node, { client, pid, url, metricsUrl: `http://127.0.0.1:${fields.admin.match(/:(\d+)/)[1]}/metrics` });
}

test("the rooms get the application's variables, but not the node's secrets", async (t) => {
  const secret = "0f8a5c1e7b3d49e2a6c4f09b8d7e1a35c2b6f4d8";
  const env = { DUNLIN_API__KEY: secret, DUNLIN_API__LISTEN: "127.0.0.1:0", API_KEY: secret, PGPASSWORD: secret.slice(1) };
  const node = await serve(t, { env: { ...env, REGION: "north", SCRIPT_DATABASE_URL: "for rooms" } });

  const { ROOMS_PROCESS_MARK: mark, ...seen } = await node.client.request("Game.run", "({ ...process.env })");
  assert.equal(typeof mark, "string");
  assert.deepEqual(seen, { REGION: "north", SCRIPT_DATABASE_URL: "for rooms", DATABASE_URL: "for rooms" });
  await node.logged(/hides the variable API_KEY .* set SCRIPT_API_KEY/);
});

test("a killed process is counted and replaced, and one that is asked to stop still saves its rooms", async (t) => {
  const node = await serve(t);
  const metrics = async () => (await fetch(node.metricsUrl)).text();
  await eventually(async () => assert.match(await metrics(), /dunlin_script_process_failures_total{reason="exited"} 0/));

  process.kill(node.pid, "SIGKILL");
  await node.logged(/restarted the Node process/);
  assert.match(await metrics(), /dunlin_script_process_failures_total{reason="exited"} 1/);
  const pid = await node.client.request("Game.join", "a");
  assert.notEqual(pid, node.pid);

  // systemd signals all of a service's processes.
  process.kill(pid, "SIGTERM");
  node.child.kill("SIGTERM");
  assert.deepEqual(await node.closed, [0, null], node.log);
  await eventually(() => assert(hasEnded(pid)));
});

const BLOCKERS = {
  loops: "setInterval(() => { for (;;); }); for (;;);",
  "waits in a blocking call": "Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0)",
};
for (const [what, code] of Object.entries(BLOCKERS)) {
  test(`a process that ${what} doesn't outlive its killed node`, async (t) => {
    const node = await serve(t);
    node.client.notify("Game.run", `process._rawDebug("blocking"); ${code}`);
    await node.logged(/blocking/);

    node.child.kill("SIGKILL");
    await eventually(() => assert(hasEnded(node.pid)));
  });
}

test("with tsx, an exception and a mistake in a class name their lines", async (t) => {
  const flags = ["--import", import.meta.resolve("tsx")];
  const node = await serve(t, { flags });
  await assert.rejects(node.client.request("Game.fail"));
  await node.logged(/rooms\.ts:7: SyntaxError/);

  const mistakes = { "score = 0": "TypeError: the field `score`", "= 1": "SyntaxError" };
  for (const [member, wanted] of Object.entries(mistakes)) {
    const check = start(t, "check-config", { flags, rooms: ROOMS.replace("onJoin", `${member}; onJoin`) });
    assert.notEqual((await check.closed)[0], 0);
    assert(check.log.includes(`: rooms.ts:11: ${wanted}`), check.log);
  }
});

test("check-config accepts valid rooms, and ends although they keep a timer", async (t) => {
  const check = start(t, "check-config", { rooms: `${ROOMS}\nsetInterval(() => {}, 1000);` });
  assert.deepEqual(await check.closed, [0, null], check.log);
});

test("a debugger gets its port once that is free, and a breakpoint doesn't count as a freeze", async (t) => {
  const holder = net.createServer().unref();
  await once(holder.listen(0, "127.0.0.1"), "listening");
  const node = await serve(t, { flags: [`--inspect=127.0.0.1:${holder.address().port}`] });
  holder.close();

  const socket = new WebSocket((await node.logged(/Debugger listening on (\S+)\n/))[1]);
  const messages = [];
  socket.onmessage = ({ data }) => messages.push(JSON.parse(data));
  await once(socket, "open");
  socket.send(JSON.stringify({ id: 1, method: "Debugger.enable" }));
  await eventually(() => assert(messages.some(({ id }) => id === 1)));

  node.client.notify("Game.run", "debugger; this.state.hasResumed = true");
  await eventually(() => assert(messages.some(({ method }) => method === "Debugger.paused")));
  await sleep(10_000);
  socket.close();
  assert.deepEqual(await node.client.request("Game.run", "[process.pid, this.state]"), [node.pid, { hasResumed: true }]);
});

test("a change of process counts each timer that it drops", async (t) => {
  const node = await serve(t);
  const { client } = node;
  const looper = connect(node.url, { timeout: 60_000 });
  t.after(() => looper.close());
  await client.request("Game.wait");

  await looper.ready();
  await looper.request("Game.join", "b");
  await looper.request("Game.run", "void setImmediate(() => { for (;;); })");

  await node.logged(/rooms.ts:9: this timer is dropped.*"level":"ERROR"/);
  const metrics = await (await fetch(node.metricsUrl)).text();
  assert.match(metrics, /dunlin_room_timers_failed_total{.*kind="callback".*} 2/);
});

test("`saveEvery` without a store fails at startup, and names both ways out", async (t) => {
  const node = start(t, "serve", { env: { DUNLIN_STORE__DIRECTORY: "" } });
  await node.closed;
  assert.match(node.log, /without store.directory.*remove `saveEvery`/);
});
