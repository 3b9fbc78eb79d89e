// Which messages wait for their room's tick on Node, and what running many jobs costs V8.

import assert from "node:assert/strict";
import { test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { sync } from "../../../../clients/web/sync.js";
import { followClocks } from "../../js/node/clocks.js";
import { QuietMessages, RecentMessages } from "../../js/node/quiet.js";
import { Known } from "../../js/node/state/known.js";
import { effects } from "../../js/node/wire.js";
import { Project } from "./project.js";
import { eventually } from "./real-node.js";

/** Messages that arrive at any time don't meet a tick this often in a row. */
const STREAK = 60;

/** It counts the latest messages that have shared their batch with a tick. Promises continue only after a batch. */
const ROOMS = `import { Room } from "dunlin";
  let ticks = 0;
  let streak = 0;
  function observe() {
    const before = ticks;
    queueMicrotask(() => (streak = ticks > before ? streak + 1 : 0));
  }
  export class Game extends Room {
    state = { numbers: [], bytes: 0 };
    messages = {
      steer(client, { number, code, bytes }) {
        observe();
        this.state.numbers.push(number);
        this.state.bytes += bytes?.byteLength ?? 0;
        if (code) eval(code);
      },
      say: () => this.broadcast("said", observe() ?? null),
      read: () => ({ ...this.state, streak }),
    };
    onTick() {
      ticks++;
    }
  }`;

/** @param {import("node:test").TestContext} t @param {string[]} flags of Node */
function serve(t, flags = []) {
  const project = new Project({ "rooms.mjs": ROOMS });
  t.after(() => project.remove());
  const scripts = { main: "rooms.mjs", node: [process.execPath, ...flags] };
  return { project, server: project.dunlin("serve --set=clients.messages_per_second_max=none", scripts) };
}

/** Returns a player whose `steer` has become quiet. @param {import("node:test").TestContext} t */
async function quietPlayer(t) {
  const { project, server } = serve(t);
  const client = await project.join(server);
  let count = 0;
  const steer = (fields = {}) => client.notify("Game.steer", { number: count++, ...fields });

  /** Sends messages for several ticks, and returns how many of the last ones have met one. */
  async function streakOf(send = steer) {
    for (let index = 0; index < STREAK; index++) {
      send();
      await sleep(3);
    }
    // The request would take the held messages along.
    await sleep(100);
    return (await client.request("Game.read")).streak;
  }

  const untilHeld = () => eventually(async () => assert((await streakOf()) >= STREAK));
  await untilHeld();
  return { server, client, steer, streakOf, untilHeld, sent: () => [...Array(count).keys()] };
}

test("messages that only change the state travel with the tick, and nothing overtakes them", async (t) => {
  const { client, steer, sent } = await quietPlayer(t);

  for (let round = 0; round < 20; round++) {
    steer();
    steer({ bytes: new Uint8Array(3) });
    steer({ code: "throw new Error('on purpose')" });
    for (let index = 0; index < 10 * round; index++) steer();
    assert.deepEqual((await client.request("Game.read")).numbers, sent());
  }
  assert.equal((await client.request("Game.read")).bytes, 60);
});

test("a message that sends something never waits for the tick, although another one does", async (t) => {
  const { client, streakOf, untilHeld } = await quietPlayer(t);
  const say = () => client.notify("Game.say");

  for (let round = 0; round < 4; round++) await streakOf(say);
  await eventually(async () => assert((await streakOf(say)) < STREAK));
  await untilHeld();
});

for (const code of [
  "client.send('hit', 1)",
  "client.send('hit', 1); throw new Error('on purpose')",
  "setTimeout(() => this.broadcast('hit', 1))",
  "Date.now()",
]) {
  test(`a message stops waiting for the tick once it has run \`${code}\``, async (t) => {
    const { steer, streakOf } = await quietPlayer(t);

    steer({ code });
    for (let round = 0; round < 4; round++) await streakOf();
    await eventually(async () => assert((await streakOf()) < STREAK));
  });
}

test("a loop in a held message costs only its room", async (t) => {
  const { server, client, steer } = await quietPlayer(t);

  steer({ code: "for (;;);" });
  await assert.rejects(client.request("Game.read"));
  const rejoin = () => client.request("Game.join", "a").then(() => client.request("Game.read"));
  assert.deepEqual((await eventually(rejoin)).numbers, []);
  assert.doesNotMatch(server.output, /restarted the Node process|fresh Node process/);
});

test("slow handlers, slow ticks and messages beyond the mask are never held", () => {
  const quiet = new QuietMessages();
  for (let run = 0; run < 1000; run++) {
    quiet.handleRun(0, run % 50 === 0 ? 5 : 0.01);
    quiet.handleRun(1, run % 2 === 0 ? 5 : 0.01);
    quiet.handleRun(34, 0.01);
  }
  assert.deepEqual([quiet.maskFor(50), quiet.maskFor(100)], [0b1, 0]);

  quiet.handleSlowBatch();
  assert.equal(quiet.maskFor(50), 0);
});

test("a message that arrives less than twice a second is never held", () => {
  const recent = new RecentMessages();
  for (let tick = 0; tick < 110; tick++) {
    assert.equal(recent.mask & 0b1, tick === 0 ? 0 : 0b1);
    if (tick % 4 === 0) recent.add(0);
    if (tick % 11 === 0) {
      assert.equal(recent.mask & 0b10, 0);
      recent.add(1);
    }
    recent.handleTick(50);
  }
});

test("reading any clock is an effect, and dates work as before", () => {
  followClocks();
  class Deadline extends Date {}

  /** @param {() => unknown} work */
  function hasEffect(work) {
    const before = effects.count;
    work();
    return effects.count > before;
  }

  const { hrtime, uptime } = process;
  for (const read of [Date.now, () => new Date(), () => new Deadline(), () => performance.now(), hrtime, hrtime.bigint, uptime]) {
    assert(hasEffect(read), String(read));
  }
  assert(!hasEffect(() => new Date(7)));

  assert.doesNotThrow(() => new Known({ Date }));
  assert.equal(structuredClone(new Date()).constructor, Date);
  assert(new Deadline() instanceof Deadline && new Deadline() instanceof Date);
  assert.deepEqual(new Date(7), new Date("1970-01-01T00:00:00.007Z"));
});

test("each request's change is synchronized, also after rejections and from a promise", async (t) => {
  const rooms = `import { ApiError, Room } from "dunlin";
    export class Game extends Room {
      static options = { syncEvery: 1 };
      state = { count: 0 };
      sync = { count: () => this.state.count };
      syncPrivate = { twice: () => 2 * this.state.count };
      messages = {
        add(_, how) {
          if (how === "later") return Promise.resolve().then(() => this.messages.add.call(this, _, "now"));
          this.state.count++;
          if (how === "reject") throw new ApiError(400, "on purpose");
          return "two\\nlines";
        },
      };
    }`;
  const project = new Project({ "rooms.mjs": rooms });
  t.after(() => project.remove());
  const client = await project.join(project.dunlin("serve", { main: "rooms.mjs", node: [process.execPath] }));
  const room = sync(client, "Game.join", "a");

  for (let count = 1; count <= 150; count++) {
    const how = ["now", "now", "later", "now", "reject"][count % 5];
    const response = await client.request("Game.add", how).catch((error) => error.code);
    assert.equal(response, how === "reject" ? 400 : "two\nlines");
    await eventually(() => assert.deepEqual({ ...room.value }, { count, twice: 2 * count }));
  }
});

test("switching between rooms doesn't make V8 abandon its compilations", async (t) => {
  const { project, server } = serve(t, ["--trace-opt"]);
  const clients = [];
  for (const key of ["a", "b", "c", "d"]) {
    const client = await project.join(server);
    await client.request("Game.join", key);
    clients.push(client);
  }

  for (let round = 0; round < 200; round++) {
    for (let index = 0; index < 200; index++) clients[index % clients.length].notify("Game.say");
    await Promise.all(clients.map((client) => client.request("Game.read")));
  }

  await server.printed(/completed .*JSFunction #run /);
  const abandoned = server.output.match(/aborted optimizing.*/g) ?? [];
  assert(abandoned.length <= 20, abandoned.join("\n"));
});
