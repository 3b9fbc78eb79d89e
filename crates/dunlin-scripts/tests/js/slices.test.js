// A large room on Node is saved and loaded in slices, between which its neighbors run and its own code doesn't.

import assert from "node:assert/strict";
import { readdirSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { Project } from "./project.js";
import { eventually } from "./real-node.js";

const ROOMS = `import { setTimeout as sleep } from "node:timers/promises";
  import { Room } from "dunlin";

  /** The calls that the neighbor has served. */
  let served = 0;
  let onSave = () => {};

  /** Records that number when a load reaches it, or the first save since the last \`run\`. */
  class Mark {}
  const savedAt = new Map();
  const MARK = {
    class: Mark,
    save: (mark) => onSave(mark) ?? savedAt.get(mark) ?? savedAt.set(mark, served).get(mark),
    load: () => Object.assign(new Mark(), { loadedAt: served }),
  };

  export class Game extends Room {
    static options = { saveEvery: 100 };
    static known = { Mark: MARK };
    state = { first: { count: 0 }, start: new Mark(), filler: null, end: new Mark(), last: { count: 0 } };
    messages = { run(_, code) { savedAt.clear(); return eval(code); }, serve: () => ++served };

    constructor() {
      super();
      if (process.env.COUNTS_AT_START) setImmediate(() => this.state.first.count++);
    }
  }`;

const OBJECTS = "Array.from({ length: 150_000 }, (_, tick) => ({ tick, text: 'é😀' }))";
const FILLERS = {
  "small objects": OBJECTS,
  "one string": "'é\"😀'.padEnd(100).repeat(90_000)",
  "one typed array": "Float64Array.from({ length: 400_000 }, (_, index) => index)",
};

/** Starts a server with a store, and calls a small room until the server stops. */
async function serve(project, env = {}) {
  const server = project.dunlin("serve", { main: "rooms.mjs", node: [process.execPath], env: { DUNLIN_STORE__DIRECTORY: "store", ...env } });
  const neighbor = await project.join(server);
  let isRunning = true;
  const calling = (async () => {
    while (isRunning) await Promise.all([neighbor.request("Game.serve"), sleep(5)]);
  })();

  const client = await project.join(server);
  await client.request("Game.join", "large");
  return {
    run: (code) => client.request("Game.run", code),
    async stop() {
      isRunning = false;
      await calling;
      server.child.kill();
      await server.closed;
      for (const each of [client, neighbor]) each.close();
    },
  };
}

function newProject(t) {
  const project = new Project({ "rooms.mjs": ROOMS });
  t.after(() => project.remove());
  return project;
}

/** Waits for a save of the large room that has its filler, and returns the numbers before and after that. */
function largeSave(project) {
  return eventually(() => {
    const files = readdirSync(join(project.folder, "store"), { recursive: true }).filter((name) => name.endsWith(".room"));
    const text = files.map((name) => readFileSync(join(project.folder, "store", name), "latin1")).find(({ length }) => length > 1e6);
    const numbers = (pattern) => Array.from(text.matchAll(pattern), (match) => Number(match[1]));
    return { counts: numbers(/count\\":(\d+)/g), served: numbers(/Mark\\",\\"v\\":(\d+)/g) };
  });
}

/**
 * Waits for a save in the middle of which the neighbor has served a call, and returns it. On a busy machine, a save can
 * end before the next call arrives.
 */
function interleavedSave(project, room) {
  return eventually(async () => {
    const save = await largeSave(project);
    if (save.served[1] > save.served[0]) return save;

    await room.run("void (this.state.changedAt = Date.now())");
    assert.fail("the neighbor has waited for the whole save");
  });
}

for (const [name, filler] of Object.entries(FILLERS)) {
  test(`a neighbor's calls are served during the save of ${name}, which loads unchanged`, async (t) => {
    const project = newProject(t);
    const first = await serve(project);
    await first.run(`void (this.state.filler = ${filler})`);
    await interleavedSave(project, first);
    await first.stop();

    const second = await serve(project);
    const isEqual = await second.run(`process.getBuiltinModule("util").isDeepStrictEqual(this.state.filler, ${filler})`);
    await second.stop();
    assert.ok(isEqual);
  });
}

test("a neighbor's calls are served during a load", async (t) => {
  const project = newProject(t);
  const first = await serve(project);
  await first.run(`void (this.state.filler = ${OBJECTS})`);
  await first.stop();

  await eventually(async () => {
    const next = await serve(project);
    const served = await next.run("this.state.end.loadedAt - this.state.start.loadedAt");
    await next.stop();
    assert.ok(served > 0, "the neighbor has waited for the whole load");
  });
});

/** Each keeps calling `step`. Those that can be held back cost the neighbors nothing. */
const CALLBACKS = {
  "an interval": { isHeld: true, code: "setInterval(step, 1)" },
  "a chain of timeouts": { isHeld: true, code: "const next = () => { step(); setTimeout(next, 1) }; next()" },
  "a loop of sleeps": { isHeld: true, code: "(async () => { for (;;) await sleep(1).then(step) })()" },
  "the responses to calls": { isHeld: true, code: "(async () => { for (;;) await this.listRooms('Game').then(step) })()" },
  "any callback that uses the room": { isHeld: false, code: "const next = () => { step(); this.state; setImmediate(next) }; next()" },
  "a callback that only has captured objects": { isHeld: false, code: "const next = () => { step(); setImmediate(next) }; next()" },
};

for (const [name, { isHeld, code }] of Object.entries(CALLBACKS)) {
  test(`a save has no half of a change by ${name}`, async (t) => {
    const project = newProject(t);
    const room = await serve(project);
    await room.run(`const { first, last } = this.state;
      const step = () => { first.count++; last.count++ };
      this.state.filler = ${OBJECTS};
      ${code};
      null`);

    const { counts } = await (isHeld ? interleavedSave(project, room) : largeSave(project));
    await eventually(async () => assert.ok((await room.run("this.state.first.count")) > counts[0], "the callbacks continue"));
    await room.stop();
    assert.equal(counts[0], counts[1]);
  });
}

test("a timer that became due during a save doesn't run once it is cleared", async (t) => {
  const project = newProject(t);
  const room = await serve(project);
  // The first mark sets the timer, and the second clears it.
  await room.run(`const { first, start, end } = this.state;
    let timer;
    onSave = (mark) => {
      if (mark === start) timer ??= setTimeout(() => first.count++, 1);
      if (mark === end) clearTimeout(timer);
    };
    void (this.state.filler = ${OBJECTS})`);

  await largeSave(project);
  const count = await room.run("onSave = () => {}; sleep(5).then(() => this.state.first.count)");
  await room.stop();
  assert.equal(count, 0);
});

test("a callback of the constructor changes the loaded state, and not the initial one", async (t) => {
  const project = newProject(t);
  const first = await serve(project);
  await first.run(`this.state.filler = ${OBJECTS}; this.state.first.count = 10`);
  await first.stop();

  const second = await serve(project, { COUNTS_AT_START: "1" });
  const loaded = await second.run("[this.state.first.count, this.state.filler.length]");
  await second.stop();
  assert.deepEqual(loaded, [11, 150_000]);
});
