// What only `dunlin/testing` does: fake time, moves after each step, and errors that fail a test. This file runs
// in both Vitest and `node --test`.

import assert from "node:assert/strict";
import { ApiError, Room, synced } from "dunlin";
import { open } from "dunlin/testing";

const { test, vi, mock } = await (process.env.VITEST ? import("vitest") : import("node:test"));

const first = () => import("./rooms/first.ts");
const mistakes = () => import("./rooms/mistakes.ts");

async function enter(load, service, settings) {
  const room = await open(load, service, settings);
  return { room, ann: await room.join("ann") };
}

test("moves expose data outside the state, but not a cache", async () => {
  for (const moves of [false, true]) {
    const { ann } = await enter(mistakes, "Careless", { moves });
    const changed = [];
    for (const name of ["module", "closure", "constant", "cached", "imported"]) {
      await ann.request(name);
      if ((await ann.request(name)) !== 2) changed.push(name);
    }
    assert.deepEqual(changed, moves ? ["module", "closure", "constant"] : []);
  }
});

test("the moves after each step don't hide a forgotten version", async () => {
  const { ann } = await enter(mistakes, "Forgetful");
  await ann.request("plant");
  assert.equal(ann.view.trees, 0);
});

test("a view has its part's precision, and misses an edit without a new version", async () => {
  class Field extends Room {
    state = { x: 1 / 3, edits: 0 };
    sync = {
      short: synced(() => [this.state.x, 2 ** 40 + 1], { precision: "float32" }),
      stepped: synced(() => new Map([[0.123, this.state.x]]), { precision: 0.01, version: () => this.state.edits }),
    };
    messages = { move: () => (this.state.x = 2 / 3), edit: () => ++this.state.edits };
  }
  const { ann } = await enter(async () => ({ Field }), "Field", { moves: false });

  await ann.request("move");
  assert.deepEqual(ann.view, { short: [0.6666667, 2 ** 40 + 1], stepped: { 0.123: 0.33 } });
  await ann.request("edit");
  assert.deepEqual(ann.view.stepped, { 0.123: 0.67 });
});

test("a callback throws after a move, and is otherwise one of the warnings", async () => {
  await (await enter(mistakes, "Careless")).ann.request("listen");
  assert.throws(() => process.emit("careless:callback"), /has ended or moved/);

  const { room, ann } = await enter(mistakes, "Careless", { moves: false });
  await ann.request("listen");
  process.emit("careless:callback");
  await room.advance(0);
  assert.match(room.warnings.join(), /`roll` is a closure.*`state.phase` is shared.*a callback changed/);
});

test("a call that isn't awaited holds no step, and its callback is a warning", async () => {
  const hung = await enter(first, "Table", { call: () => new Promise(() => {}) });
  await hung.ann.request("noteLater");
  assert.deepEqual([hung.ann.view.notes, hung.room.warnings], [[], []]);

  const { room, ann } = await enter(first, "Table", { call: () => null });
  await ann.request("noteLater");
  assert.deepEqual(ann.view.notes, ["noted"]);
  assert.match(room.warnings.join(), /a callback changed/);
});

test("five minutes have exactly their ticks, and each takes one input", async () => {
  const { room, ann } = await enter(first, "Race");
  ann.input(1);
  ann.input(2);
  await room.advance(17);
  assert.equal(ann.view.steps.length, 1);

  await room.advance(300_000 - 17);
  assert.deepEqual([room.time, room.state.ticks, ann.view.steps.length], [300_000, 18_000, 2]);
});

test("a deadline fires on time, and the test runner's fake clock can follow", async () => {
  if (vi) vi.useFakeTimers({ now: 1000 });
  else mock.timers.enable({ now: 1000 });
  const setTime = vi?.setSystemTime ?? ((ms) => mock.timers.setTime(ms));

  try {
    const { room, ann } = await enter(mistakes, "Careless", { setTime, call: () => 1500 });
    assert.equal(await ann.request("swallow"), 1500);
    await ann.request("stamp");
    await room.advance(299_999);
    assert.equal(room.state.value, undefined);
    await room.advance(5);
    assert.equal(room.state.value.getTime(), 301_000);
  } finally {
    if (vi) vi.useRealTimers();
    else mock.timers.reset();
  }
});

test("a step rejects with the handler's own error", async () => {
  const { ann } = await enter(first, "Table");
  await assert.rejects(ann.request("fail", 409), ApiError);
  await assert.rejects(ann.request("fail", 500), { name: "RangeError", stack: /first\.ts/ });
});

test("what a server would only log fails the step", async () => {
  for (const moves of [false, true]) {
    await assert.rejects((await enter(first, "Saga", { moves })).ann.request("adopt"), /`state.pet` is an instance of Pet/);

    const { ann } = await enter(mistakes, "Careless", { moves });
    await assert.rejects(ann.request("swallow"), /pass `call` to `open`/);
    await assert.rejects(ann.request("spin"), /`spin` keeps firing/);
    await assert.rejects(ann.request("breakPart"), /Promise can't be synchronized/);
  }
});

test("a deployment that would halt is rejected, and the room keeps its code", async () => {
  const { room, ann } = await enter(() => import("./rooms/listed.ts"), "Saga");
  await ann.request("adopt");
  await assert.rejects(room.move(first), /lacks the class `Pet`/);
  await room.move(() => import("./rooms/migrated.ts"));
  await assert.rejects(room.move(first), /cannot load version 2/);
  assert.deepEqual(await ann.request("adopt"), ["Rex barks", 0]);

  const careless = await enter(mistakes, "Careless");
  await careless.ann.request("stamp");
  await assert.rejects(careless.room.move(async () => ({ Careless: class extends Room {} })), /`stamp` has lost its handler/);
});

test("each instance is disposed of once", async () => {
  let count = 0;
  process.on("careless:disposed", () => count++);
  const { room } = await enter(mistakes, "Careless");
  await room.close();
  await room.close();
  assert.equal(count, 3);
});

test("concurrent rooms keep their own state, which a test can change", async () => {
  const play = async (wins) => {
    const { room, ann } = await enter(first, "Saga");
    room.state.hero.wins = wins;
    await ann.request("play");
    return [room.state.hero.wins, ...room.warnings];
  };
  assert.deepEqual(await Promise.all([10, 20, 30].map(play)), [[11], [21], [31]]);
});

test("a wrong use says what to do", async () => {
  const exports = await first();
  await assert.rejects(open(exports, "Table"), /needs a function/);
  await assert.rejects(open(async () => exports, "Table"), /cannot move the room into fresh modules/);
  await assert.rejects(open(first, "Tabel"), /no room `Tabel`; it has: .*Table/);
  await assert.rejects(open(first, "Table", { stake: 1 }), /goes in `options`/);

  const { room, ann } = await enter(first, "Table");
  await assert.rejects(room.advance(Infinity), RangeError);
  assert.throws(() => ann.input(1), /no `onInput`/);
  ann.disconnect();
  await assert.rejects(ann.request("echo"), /`reconnect` first/);
});

test("a back reference in a part is reported with its path, but a shared object is allowed", async () => {
  class Game {
    toJSON() {
      return { ...this };
    }
  }
  class Owner extends Room {
    static known = { Game };
    state = { game: new Game() };
    sync = { games: () => [this.state.game, this.state.game] };
  }
  const { room, ann } = await enter(async () => ({ Owner }), "Owner", { moves: false });
  assert.deepEqual(ann.view.games, [{}, {}]);

  room.state.game.owner = room.state;
  await assert.rejects(room.advance(0), /`games.0.owner.game` is a circular reference.*toJSON/);
});

test("an undeclared field's error says where to keep it", async () => {
  class Game extends Room {
    messages = { field: () => void (this.score = 1) };
  }
  const { ann } = await enter(async () => ({ Game }), "Game", { moves: false });

  await assert.rejects(ann.request("field"), /keep a room's data in `this.state`/);
});

/** A room without modules of its own, for a duel that locks itself. */
function duel(options) {
  class Duel extends Room {
    static options = options;
    state = { isOver: false };
    timers = { forfeit: () => (this.state.isOver = true) };
    messages = { poke: (client) => client.send("poked") };

    onJoin() {
      if (this.clients.length < 1 || this.dueTime("forfeit")) return;
      this.setMaxClients(0);
      this.setTurnDeadline("forfeit", 1000);
    }
  }
  return open(async () => ({ Duel }), "Duel", { moves: false });
}

test("a crash keeps the clients' handles, brings back those that were away, and restarts the turn", async () => {
  const room = await duel({});
  const ann = await room.join("ann");
  const bob = await room.join("bob");
  const { sessionId } = ann;
  await ann.request("poke");
  await room.advance(900);
  bob.disconnect();

  await Promise.all([room.crash(), ann.request("poke")]);
  await room.advance(900);
  assert.deepEqual([ann.sessionId === sessionId, ann.events.length, bob.isMember, room.state.isOver], [false, 2, true, false]);
  await room.advance(100);
  assert.equal(room.state.isOver, true);
});

test("a crash fails the test if the room is lost, or locks its own players out", async () => {
  await assert.rejects((await duel({ ephemeral: true })).crash(), /remove `ephemeral`/);

  const room = await duel({ rejoin: 0 });
  const ann = await room.join("ann");
  await room.join("bob");
  await assert.rejects(room.crash(), { reason: "full" });
  assert.equal(ann.isMember, false);
});

test("an ephemeral room keeps anything in its fields, and stays in its modules", async () => {
  class Relay extends Room {
    static options = { ephemeral: true };
    state = { pending: Promise.resolve() };
    #count = 0;
    listeners = [() => {}];
    messages = { count: () => ++this.#count };
  }
  const { room, ann } = await enter(async () => ({ Relay }), "Relay");

  assert.deepEqual([await ann.request("count"), await ann.request("count"), room.warnings], [1, 2, []]);
  await assert.rejects(room.move(), /can't move/);
});

test("a player that was away at the end receives the final state", async () => {
  class Match extends Room {
    state = { winner: "" };
    sync = { winner: () => this.state.winner };
    messages = {
      win: (client) => {
        this.state.winner = client.userId;
        this.end();
      },
    };
  }
  const { room, ann } = await enter(async () => ({ Match }), "Match", { moves: false });
  const bob = await room.join("bob");
  bob.disconnect();

  await ann.request("win");
  assert.equal(bob.view.winner, "");
  bob.reconnect();
  assert.equal(bob.view.winner, "ann");
});

test("a failed join runs `onLeave` only if it has changed the state", async () => {
  class Table extends Room {
    state = { players: new Set(), left: [] };

    onJoin(client, { password, name }) {
      if (password !== "swordfish") throw new ApiError(403, "wrong password");
      this.state.players.add(client.userId);
      return name.trim();
    }

    onLeave(client, why) {
      this.state.players.delete(client.userId);
      this.state.left.push(`${client.userId} ${why}`);
    }
  }
  const room = await open(async () => ({ Table }), "Table", { moves: false });

  await assert.rejects(room.join("ann"), { code: 403 });
  await assert.rejects(room.join("bob", { password: "swordfish" }), TypeError);
  assert.deepEqual(room.state, { players: new Set(), left: ["bob failed"] });
});

test("a deployment that lacks an unused class is rejected", async () => {
  const room = await open(() => import("./rooms/listed.ts"), "Saga");
  await assert.rejects(room.move(first), /lacks `known.Pet`: keep a stand-in/);
});
