// in-place.test.js: the option `inPlace` of sync.js, and `each` on large collections with and without it.
import assert from "node:assert/strict";
import { test } from "node:test";
import { connect } from "../dunlin.js";
import { interpolate, predict } from "../predict.js";
import { Replica, sync } from "../sync.js";
import { Dice, FakeRoom, frozen, text, uint } from "../testing/fake-room.js";
import { fakeWebSocket } from "../testing/fake-socket.js";

const MODES = [[], ["a", "b"], ["a.x", "a.__proto__", "a.0", "b", "b.name"]];
const MALFORMED = { name: "DunlinError", code: "protocol" };

/** A handle that has entered, and functions that send it a snapshot or a patch. */
async function entered(t, inPlace) {
  const [WebSocket, room, errors] = [fakeWebSocket(), new FakeRoom(), []];
  const client = connect("ws://gate.test/", { WebSocket });
  client.on("error", (error) => errors.push(error));
  t.after(() => {
    client.close();
    assert.deepEqual(errors, []);
  });
  WebSocket.last.welcome({});
  const table = sync(client, "Table.join", "pond", { inPlace });
  WebSocket.last.answer(WebSocket.last.takeMessages()[0].id, {});
  await new Promise((resolve) => setImmediate(resolve));
  const socket = WebSocket.last;
  const send = (kind) => (parts) => socket.push("$patch", room[kind](parts));
  return { table, snapshot: send("snapshot"), patch: send("patch") };
}

/** A map or list that is large enough for the decoder to record its changes. */
function large(dice, isList) {
  const entries = Array.from({ length: 80 }, (_, at) => [at % 2 ? `e${at}` : at, dice.value(1)]);
  return isList ? entries.map(([, item]) => item) : Object.fromEntries(entries);
}

/** A copy of a collection with one entry changed, added or removed. */
function nudged(dice, collection) {
  const entries = Object.entries(collection);
  const [at, kind] = [dice.below(entries.length), dice.below(4)];
  if (kind < 2) entries[at] = [entries[at][0], dice.changed(entries[at][1], 1)];
  else if (kind === 2) entries.splice(at, 1);
  else entries.splice(at, 0, [dice.pick(["__proto__", `${dice.below(200)}`, `n${at}`]), dice.value(1)]);
  return Array.isArray(collection) ? entries.map(([, item]) => item) : Object.fromEntries(entries);
}

/** Records the calls of `each` and `watch` for several selections. */
function record(table) {
  const calls = [];
  const note = (name) => (...rest) => calls.push([name, ...rest]);
  const selectors = [(s) => s, (s) => s.a, (s) => s.b, (s) => s.a?.x, (s) => [s.a, { b: s.b }]];
  selectors.forEach((select, at) => {
    const [added, changed, removed] = ["added", "changed", "removed"].map((name) => note(`${name} ${at}`));
    const collection = (s) => (typeof select(s) === "object" ? select(s) : null);
    table.each(collection, { added, changed, removed });
    table.watch(select, note(`watch ${at}`));
  });
  return calls;
}

test("after random changes a value equals the room's, and its immutable copies stay untouched", () => {
  for (let seed = 1; seed <= 30; seed += 1) {
    const [dice, room, replica] = [new Dice(seed), new FakeRoom(), new Replica({ inPlace: MODES[seed % 3] })];
    let parts = { a: { x: dice.value(3), 0: dice.value(2) }, b: large(dice, seed % 2) };
    replica.apply(room.snapshot(parts));
    for (let step = 0; step < 60; step += 1) {
      const [kept, expected] = [frozen(replica.immutable(replica.value)), parts];
      parts = { a: dice.changed(parts.a), b: dice.below(2) ? dice.changed(parts.b) : parts.b };
      assert.ok(replica.apply(dice.below(8) ? room.patch(parts) : room.snapshot(parts)));
      assert.deepEqual([replica.value, kept], [parts, expected], `seed ${seed}, step ${step}`);
    }
  }
});

test("a damaged patch changes nothing, and the intact one still applies", () => {
  let rejected = 0;
  for (let seed = 1; seed <= 600; seed += 1) {
    const [dice, room, replica] = [new Dice(seed), new FakeRoom(), new Replica({ inPlace: MODES[seed % 3] })];
    const first = { a: { x: dice.value(3) }, b: large(dice, seed % 2) };
    const next = { a: dice.changed(first.a), b: dice.changed(first.b) };
    replica.apply(room.snapshot(first));
    const intact = room.patch(next);
    const bytes = Array.from(intact);
    bytes.splice(6 + dice.below(bytes.length - 6), dice.pick([0, 1, Infinity]), dice.below(256));
    try {
      replica.apply(Uint8Array.from(bytes));
    } catch (error) {
      assert.equal(error.code, "protocol", `seed ${seed}: ${error.stack}`);
      assert.deepEqual(replica.value, first, `seed ${seed}`);
      assert.ok(replica.apply(intact));
      assert.deepEqual(replica.value, next, `seed ${seed}`);
      rejected += 1;
    }
  }
  assert.ok(rejected > 200, `${rejected}`);
});

test("a patch that exceeds the size limit leaves a collection unchanged", () => {
  const [room, replica] = [new FakeRoom(), new Replica({ inPlace: ["a"] })];
  replica.apply(room.snapshot({ a: [""] }));
  const append = () => {
    const start = room.push(50, [...text("a"), 9, 15, ...uint(1 << 18)]);
    const push = new Uint8Array(start.length + (1 << 18)).fill(97);
    push.set(start);
    replica.apply(push);
  };
  for (let count = 0; count < 31; count += 1) append();
  assert.throws(append, MALFORMED);
  assert.equal(replica.value.a[0].length, 31 << 18);
});

test("only the named collection keeps its identity", () => {
  const [room, replica] = [new FakeRoom(), new Replica({ inPlace: ["map.units"] })];
  replica.apply(room.snapshot({ map: { units: { a: { x: 1 }, b: { x: 1 } } } }));
  const [before, unit] = [replica.value, frozen(replica.value.map.units.a)];
  replica.apply(room.patch({ map: { units: { a: { x: 2 }, c: { x: 3 } } } }));
  assert.ok(replica.value !== before && replica.value.map !== before.map);
  assert.equal(replica.value.map.units, before.map.units);
  assert.deepEqual([before.map.units, unit], [{ a: { x: 2 }, c: { x: 3 } }, { x: 1 }]);
});

test("a collection that the program has frozen is copied", () => {
  const [room, replica] = [new FakeRoom(), new Replica({ inPlace: ["a"] })];
  replica.apply(room.snapshot({ a: { x: 1 } }));
  const before = frozen(replica.value);
  replica.apply(room.patch({ a: { x: 2 } }));
  assert.deepEqual([before.a, replica.value.a], [{ x: 1 }, { x: 2 }]);
});

test("`inPlace` must be a list of paths", () => {
  for (const inPlace of [true, "units", [1]]) assert.throws(() => new Replica({ inPlace }), /list of paths/);
});

test("`each` and `watch` report the same for patches in any mode as for snapshots", async (t) => {
  for (let seed = 1; seed <= 12; seed += 1) {
    const dice = new Dice(seed);
    const [full, partial] = [await entered(t, []), await entered(t, MODES[seed % 3])];
    const [expected, calls] = [record(full.table), record(partial.table)];
    let parts = { a: { x: large(dice, seed > 6), y: 0 }, b: large(dice, seed % 2), c: 0 };
    for (let step = 0; step < 30; step += 1) {
      full.snapshot(parts);
      partial[step % 10 === 0 ? "snapshot" : "patch"](parts);
      assert.deepEqual(calls.splice(0), expected.splice(0), `seed ${seed}, step ${step}`);
      const some = (collection) => (dice.below(3) ? nudged(dice, collection) : collection);
      parts = { a: { x: some(parts.a.x), y: dice.below(2) }, b: some(parts.b), c: dice.below(2) };
    }
  }
});

test("`each` does not read the unchanged entries of a large map", async (t) => {
  const { table, snapshot, patch } = await entered(t, ["units"]);
  const [units, calls] = [{ ...large(new Dice(1), false), moving: 0, still: 0 }, []];
  snapshot({ units, round: 0 });
  table.each((s) => s.units, { changed: (...rest) => calls.push(rest) });
  Object.defineProperty(table.value.units, "still", { get: () => calls.push("read") });
  patch({ units: { ...units, moving: 1 }, round: 0 });
  patch({ units: { ...units, moving: 1 }, round: 1 });
  assert.deepEqual(calls, [[1, "moving", 0]]);
});

test("`each` with `key` follows a list that is updated in place", async (t) => {
  const { table, snapshot, patch } = await entered(t, ["cards"]);
  const calls = [];
  const note = (name) => (_, id) => calls.push(`${name} ${id}`);
  snapshot({ cards: [{ id: 1 }, { id: 2 }] });
  const [added, changed, removed] = ["added", "changed", "removed"].map(note);
  table.each((s) => s.cards, { key: ({ id }) => id, added, changed, removed });
  patch({ cards: [{ id: 2, up: true }, { id: 3 }] });
  assert.deepEqual(calls, ["added 1", "added 2", "removed 1", "changed 2", "added 3"]);
});

test("interpolation and prediction show the same with `inPlace` as without", async (t) => {
  const pictures = [];
  for (const inPlace of [[], ["units"]]) {
    const { table, snapshot, patch } = await entered(t, inPlace);
    const others = interpolate(table, ({ units }) => ({ units }));
    const own = predict(table, { state: (s) => s.units, step: (units) => units, send() {} });
    const frames = [];
    for (let tick = 0; tick < 10; tick += 1) {
      (tick ? patch : snapshot)({ units: { a: 10 * tick }, inputs: { applied: 0, period_ms: 50 } });
      for (const now of [50 * tick, 50 * tick + 25]) {
        frames.push(structuredClone([others.frame(now), own.frame(now, () => null)]));
      }
    }
    pictures.push(frames);
  }
  assert.deepEqual(pictures[1], pictures[0]);
});
