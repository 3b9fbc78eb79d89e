// What an interruption costs rooms that share sockets, queues and emitters, as the rooms of one process can.

import assert from "node:assert/strict";
import { test } from "node:test";
import { Project } from "./project.js";
import { eventually } from "./real-node.js";

/** A job that is cut short between its two halves. */
const TORN = "() => { this.state.debits++; loop(); this.state.credits++ }";
const INITIAL = { debits: 0, credits: 0 };

/** Serves the rooms `bad` and `good`, whose message `run` evaluates code. The module's own code comes first. */
async function serve(t, code, env) {
  const rooms = `import { EventEmitter, once } from "node:events";
    import net from "node:net";
    import { setTimeout as sleep } from "node:timers/promises";
    import { Room } from "dunlin";
    const loop = () => { for (;;); };
    ${code}
    export class Game extends Room {
      state = { debits: 0, credits: 0 };
      messages = { run(_, code) { return eval(code); } };
    }`;
  const project = new Project({ "rooms.mjs": rooms });
  t.after(() => project.remove());
  const server = project.dunlin("serve", { main: "rooms.mjs", node: [process.execPath], env });

  async function enter(key) {
    const client = await project.join(server);
    await client.request("Game.join", key);
    const run = (code) => client.request("Game.run", code);
    return {
      run,
      join: () => client.request("Game.join", key),
      /** Enters the room again, which may have been aborted. */
      state: () => eventually(() => client.request("Game.join", key).then(() => run("this.state"))),
    };
  }
  return { server, enter, bad: await enter("bad"), good: await enter("good") };
}

test("a room whose listener on a shared socket is interrupted doesn't play on", async (t) => {
  const { server, bad, good } = await serve(t, `
    const broker = net.createServer().listen(0, "127.0.0.1");
    await once(broker, "listening");
    const subscriber = net.connect(broker.address().port, "127.0.0.1");
    const [publisher] = await once(broker, "connection");`);
  await good.run("this.state.credits++");

  await bad.run(`subscriber.once("data", ${TORN}); void setTimeout(() => publisher.write("news"), 50)`);
  await server.printed(/restarted the Node process/);
  assert.deepEqual(await bad.state(), INITIAL);
  assert.deepEqual(await good.state(), { debits: 0, credits: 1 });
});

test("a loop in a pooled connection's callback costs the room that it uses, and not the one that opened it", async (t) => {
  const { server, bad, good } = await serve(t, `
    const database = net.createServer((socket) => socket.pipe(socket)).listen(0, "127.0.0.1");
    await once(database, "listening");
    let connection;
    function query(callback) {
      connection ??= net.connect(database.address().port, "127.0.0.1");
      connection.once("data", callback).write("query");
    }`);
  await good.run("new Promise(query).then(() => this.state.credits++)");

  await bad.run("query(() => { this.state.debits++; while (this.state.debits > 0); })");
  await server.printed(/"key":"bad".*counted a strike/);
  assert.deepEqual(await bad.state(), INITIAL);
  assert.deepEqual(await good.state(), { debits: 0, credits: 1 });
});

test("a job that runs another room's listener earns no strike, and that room doesn't play on", async (t) => {
  const { server, bad, good } = await serve(t, "const bus = new EventEmitter();");

  await bad.run(`void bus.on("news", ${TORN})`);
  await assert.rejects(good.run(`bus.emit("news")`));
  assert.deepEqual(await bad.state(), INITIAL);
  await server.printed(/"key":"good".*lost a room/);
  assert.doesNotMatch(server.output, /counted a strike/);
});

test("a room that has started a shared queue earns no strike for another room's job", async (t) => {
  const { server, bad, good } = await serve(t, `
    const jobs = [];
    async function work() {
      while (jobs.length === 0) await sleep(5);
      jobs.shift()();
    }`);

  await good.run("void work()");
  await assert.rejects(bad.run(`new Promise(() => jobs.push(${TORN}))`));
  await server.printed(/"key":"good".*lost a room/);
  assert.doesNotMatch(server.output, /"key":"good".*counted a strike/);
});

test("a room whose timers all loop costs a quiet room nothing", async (t) => {
  const { server, bad, good } = await serve(t, "");
  await good.run("this.state.credits++");

  await bad.run("for (let bot = 0; bot < 8; bot++) void setTimeout(loop, 50)");
  await server.printed(/restarted the Node process/);
  assert.deepEqual(await good.state(), { debits: 0, credits: 1 });
});

test("rooms whose handlers continue in a row aren't interrupted for their total time", async (t) => {
  const { bad: first, good: second } = await serve(t, `
    const map = Promise.withResolvers();
    let waiting = 0;
    const cpuMs = () => process.cpuUsage().user / 1000;
    async function generate() {
      if (++waiting === 2) setTimeout(map.resolve);
      await map.promise;
      for (const end = cpuMs() + 1500; cpuMs() < end; ) Math.hypot(...Array(10_000).fill(1));
      return "done";
    }`);

  assert.deepEqual(await Promise.all([first.run("generate()"), second.run("generate()")]), ["done", "done"]);
});

test("the rooms leave a process before its leak reaches `node.memory`", async (t) => {
  const { bad, good } = await serve(t, "const leaked = [];", { DUNLIN_NODE__MEMORY: String(500 << 20) });
  await good.run("this.state.credits++");

  const first = await good.run("process.pid");
  await eventually(async () => {
    const { pid, bytes } = await bad.run(`
      if (process.memoryUsage.rss() < 400 << 20) leaked.push(Buffer.alloc(5 << 20, 1));
      ({ pid: process.pid, bytes: process.memoryUsage.rss() })`);
    assert.notEqual(pid, first, `it still has ${bytes} bytes`);
  });
  assert.deepEqual(await good.state(), { debits: 0, credits: 1 });
});

const SMALL_HEAP = { NODE_OPTIONS: "--max-old-space-size=128" };

for (const item of ["({ x: at, y: at })", "[at, at + 0.5]"]) {
  test(`a room that leaks \`${item}\` into its own state costs another one nothing`, async (t) => {
    const { server, bad, good } = await serve(t, "", SMALL_HEAP);
    await good.run("this.state.credits++");

    const first = await good.run("process.pid");
    await eventually(async () => {
      await bad.run(`this.state.log ??= []; for (let at = 0; at < 10_000; at++) this.state.log.push(${item})`);
      assert.notEqual(await good.run("process.pid"), first);
    });

    // This waits until the large room has moved, or has given up.
    assert.equal(await bad.run("this.state.log.length > 0"), true);
    assert.equal(await good.run("this.state.credits"), 1);
    assert.doesNotMatch(server.output, /the Node process failed/);
  });
}

test("the data that a project loads is no leak", async (t) => {
  // These are 64 MB.
  const code = "await sleep(800); const catalog = Array.from({ length: 32_768 }, () => new Array(256).fill(1));";
  const { server, good } = await serve(t, code, SMALL_HEAP);
  const first = await good.run("process.pid");

  // The process reports its need twice a second.
  await good.run("sleep(2000)");
  assert.equal(await good.run("catalog.length && process.pid"), first);
  assert.doesNotMatch(server.output, /the memory is filling up/);
});

test("the garbage of rooms that keep replacing their data is no leak", async (t) => {
  const code = `const slots = [];
    const renew = (slot) => void (slots[slot] = Array.from({ length: 512 }, () => new Array(256).fill(1)));`;
  const { server, good } = await serve(t, code, SMALL_HEAP);

  // Each slot has 1 MB.
  for (let round = 0; round < 300; round++) await good.run(`renew(${round % 45})`);
  assert.doesNotMatch(server.output, /the memory is filling up/);
});

for (const code of ["await 0; loop()", "for (;;) await 0"]) {
  test(`a handler that runs \`${code}\` costs a quiet room nothing`, async (t) => {
    const { server, bad, good } = await serve(t, "");
    await good.run("this.state.credits++");

    await assert.rejects(bad.run(`(async () => { ${code} })()`));
    await server.printed(/"error":"[^"]*interrupted after it blocked all rooms[^"]*","key":"bad"/);
    assert.deepEqual(await good.state(), { debits: 0, credits: 1 });
  });
}
