// each-replay.test.js: pages that replay the callbacks of `each` arrive at the collection, and pay only for changes.
//
// `SEED=N` replays one run, and `SEEDS=N` searches longer.
import assert from "node:assert/strict";
import { test } from "node:test";
import { sync } from "../sync.js";
import { FakeGate } from "../testing/fake-gate.js";
import { Dice, FakeRoom, text, uint, value } from "../testing/fake-room.js";

const { SEED, SEEDS = 50 } = process.env;
const STEPS = 30;

const CALLBACK_SETS = [1, 2, 3, 4, 5, 6, 7].map((bits) => ["added", "changed", "removed"].filter((_, at) => bits & (1 << at)));
const idOf = (item) => item?.id ?? item;
const KEYS = { id: (item) => idOf(item), position: (_, index) => index, both: (item, index) => `${index}:${idOf(item)}` };
/** Few values cause equal items, and keys that collide. */
const ITEMS = {
  digits: (dice) => dice.below(4),
  texts: (dice) => `t${dice.below(1e6)}`,
  twins: (dice) => ({ at: [0, 0], id: dice.below(5) }),
  cards: (dice) => ({ at: [dice.below(9), 0], id: dice.below(1e6) }),
  mixed: (dice) => dice.pick([null, 0, "0", { at: [], id: dice.below(1e6) }]),
};
const SELECTORS = {
  "a part": (state) => state.items,
  "a nested path": (state) => state.world.zone.items,
  "a list's item": (state) => state.rows[0].items,
  "a filtered copy": (state) => Object.values(state.items ?? []).filter((item) => item !== 0),
  "one of two": (state) => (state.turn % 4 < 2 ? state.items : state.other),
};

const json = (item) => JSON.stringify(item);
const sorted = (items) => items.map(json).sort();

/** The items of `all` that remain when each of `some` is taken once. */
function minus(all, some) {
  const rest = sorted(all);
  for (const item of sorted(some)) if (rest.includes(item)) rest.splice(rest.indexOf(item), 1);
  return rest;
}

/** Returns a list of entries after a few of the things that rooms do. */
function changed(dice, entries, newEntry) {
  const list = structuredClone(entries);
  const anywhere = () => dice.below(list.length);
  const edit = (entry) => entry?.[1]?.at?.splice?.(0, 1, dice.below(99));
  const actions = [
    () => list.push(newEntry()),
    () => list.splice(anywhere(), 0, newEntry()),
    () => list.splice(anywhere(), 1 + dice.below(3)),
    () => list.splice(anywhere(), 1, newEntry()),
    () => list.length > 0 && (list[anywhere()][1] = newEntry()[1]),
    () => list.shift() && list.push(newEntry()),
    () => list.pop(),
    () => list.splice(anywhere(), 0, ...list.splice(anywhere(), 1)),
    () => edit(list[anywhere()]),
    () => dice.below(4) === 0 && list.forEach(edit),
    () => dice.below(4) === 0 && list.reverse(),
  ];
  for (let count = dice.below(4); count > 0; count -= 1) dice.pick(actions)();
  return list;
}

/** Without `key`, a page keeps a list. `calls` are those since the last check. */
function listPage(names, takesIndex) {
  const [shown, calls] = [[], []];
  const note = (name) => (takesIndex ? (...values) => calls.push([name, ...values]) : (item) => calls.push([name, item]));
  const callbacks = Object.fromEntries(names.map((name) => [name, name === "changed" ? (...values) => calls.push([name, ...values]) : note(name)]));
  const isMirror = names.includes("added") && names.includes("removed");

  function replay([name, item, index, before]) {
    const old = name === "changed" ? before : item;
    const at = takesIndex ? index : shown.findIndex((other) => json(other) === json(old));
    if (name === "added") return shown.splice(takesIndex ? index : shown.length, 0, item);

    // A page that keeps its sprites in a `Map` needs the object that it has received.
    if (takesIndex) assert.equal(shown[at], old, `${name} names another item than the one at its index`);
    assert.ok(at >= 0, `${name} names an unknown item`);
    shown.splice(at, 1, ...(name === "changed" ? [item] : []));
  }

  /** A page without both callbacks has no copy, but hears of all that it listens to. */
  function checkPart(before, now) {
    const of = (name, field) => calls.filter((call) => call[0] === name).map((call) => call[field]);
    const [come, gone] = [[...of("added", 1), ...of("changed", 1)], [...of("removed", 1), ...of("changed", 3)]];
    assert.deepEqual([minus(come, now), minus(gone, before)], [[], []], "a call names an item that isn't there");
    if (names.includes("added")) assert.deepEqual(minus(minus(now, before).map((item) => JSON.parse(item)), come), []);
    if (names.includes("removed")) assert.deepEqual(minus(minus(before, now).map((item) => JSON.parse(item)), gone), []);
    for (const [name, item, index] of calls) assert.deepEqual((name === "removed" ? before : now)[index], item);

    const isBoard = names.includes("changed") && !names.includes("removed") && [...before, ...now].every((item) => Object(item) !== item);
    if (!isBoard) return;
    const cells = [...before];
    for (const [, item, index] of calls) cells[index] = item;
    const length = names.includes("added") ? now.length : Math.min(before.length, now.length);
    assert.deepEqual(cells.slice(0, length), now.slice(0, length));
  }

  function check(before, now) {
    if (isMirror) calls.forEach(replay);
    if (isMirror && takesIndex) assert.deepEqual(shown, now);
    else if (isMirror) assert.deepEqual(sorted(shown), sorted(now));
    else checkPart(before, now);
    calls.length = 0;
  }
  return { callbacks, check: (before, now) => check(before ?? [], now ?? []) };
}

/** With `key`, or for an object, the calls are exactly the differences by key. */
function keyedPage(names, key) {
  const calls = [];
  const callbacks = Object.fromEntries(names.map((name) => [name, (...values) => calls.push([name, ...values])]));
  const entriesOf = (collection) => (Array.isArray(collection) ? Array.from(collection.entries()) : Object.entries(collection ?? {}));
  const byKey = (collection) => new Map(entriesOf(collection).map(([name, item]) => [key ? key(item, name) : name, item]));

  function check(...collections) {
    const [before, now] = collections.map(byKey);
    const expected = Array.from(before).filter(([id]) => !now.has(id)).map(([id, item]) => ["removed", item, id]);
    for (const [id, item] of now) {
      if (!before.has(id)) expected.push(["added", item, id]);
      else if (json(item) !== json(before.get(id))) expected.push(["changed", item, id, before.get(id)]);
    }
    assert.doesNotMatch(calls.map(([name]) => name).join(), /(added|changed),removed/);
    assert.deepEqual(sorted(calls.splice(0)), sorted(expected.filter(([name]) => names.includes(name))));
  }
  return { callbacks: { ...callbacks, key }, check };
}

/** Each way to call `each` for a collection. */
function pagesFor(isList) {
  return CALLBACK_SETS.flatMap((names) => [
    { title: `${names}`, ...(isList ? listPage(names, true) : keyedPage(names)) },
    ...(isList && names.includes("added") && names.includes("removed") ? [{ title: `${names} without indexes`, ...listPage(names, false) }] : []),
    ...Object.entries(KEYS).map(([title, key]) => ({ title: `${names} by ${title}`, ...keyedPage(names, key) })),
  ]);
}

async function play(t, seed) {
  const dice = new Dice(seed * 7919);
  const [kind, selection] = [Object.keys(ITEMS)[seed % 5], Object.keys(SELECTORS)[Math.floor(seed / 5) % 5]];
  const [isObject, isInPlace, length] = [dice.below(4) === 0, dice.below(2) === 0, dice.pick([0, 6, 63, 80])];
  const select = SELECTORS[selection];
  const title = `seed ${seed}: ${selection} of ${length} ${kind}, ${json({ isObject, isInPlace })}`;

  let lastName = 0;
  // The last of an object's colliding keys wins, so these names keep the order that the room has.
  const newEntry = () => [String((lastName += 1)), ITEMS[kind](dice)];
  const collectionOf = (entries) => (isObject ? Object.fromEntries(entries) : entries.map(([, item]) => item));
  let entries = [0, 1].map(() => Array.from({ length }, newEntry));

  const gate = new FakeGate(t);
  const errors = [];
  gate.client.on("error", (error) => errors.push(error));
  const table = sync(gate.client, "Table.join", "pond", { inPlace: isInPlace ? ["items", "other", "world.zone.items"] : [] });
  await gate.welcome();

  const pages = pagesFor(!isObject || selection === "a filtered copy").map((page) => ({ ...page, start: dice.below(3) }));
  let room = new FakeRoom({ dice: dice.below(4) > 0 ? dice : undefined });
  for (let turn = 0; turn < STEPS; turn += 1) {
    entries = entries.map((list) => changed(dice, list, newEntry));
    const [items, other] = entries.map((list) => (dice.below(25) === 0 ? null : collectionOf(list)));
    const parts = { items, other, world: { zone: { items } }, rows: [{ items }], turn };

    const event = turn === 0 ? "snapshot" : dice.pick(["reconnect", "snapshot", ...Array(10).fill("patch")]);
    if (event === "reconnect") {
      await gate.reconnect();
      room = Object.assign(new FakeRoom({ stream: room.stream + 1, dice: room.dice }), { time: room.time });
    }
    await gate.push("$patch", event === "patch" ? room.patch(parts) : room.snapshot(parts));
    assert.deepEqual([table.value, errors], [parts, []], title);

    for (const page of pages.filter(({ start }) => start <= turn)) {
      if (page.start === turn) table.each(select, page.callbacks);
      try {
        page.check(page.before, select(parts));
      } catch (error) {
        throw new Error(`${title}, turn ${turn}, ${page.title}: ${error.message}`, { cause: error });
      }
      page.before = select(parts);
    }
  }
  gate.client.close();
}

test("a page that replays the callbacks arrives at the collection, whichever it passes", async (t) => {
  t.mock.method(console, "warn", () => {});
  const seeds = SEED ? [Number(SEED)] : Array.from({ length: Number(SEEDS) }, (_, index) => index + 1);
  for (const seed of seeds) await play(t, seed);
});

/** Follows a list, and returns a function that drops its first item and appends another, as a server would. */
async function cappedLog(t, lines, callbacks, options, select = (state) => state.lines) {
  const gate = new FakeGate(t);
  const table = sync(gate.client, "Table.join", "pond", options);
  const room = new FakeRoom();
  await gate.welcome();
  await gate.push("$patch", room.snapshot({ lines }));
  table.each(select, callbacks);

  const operations = [2, ...uint((lines.length - 1) * 16 + 8 + 3)];
  return { table, append: (line) => gate.push("$patch", room.push(50, [...text("lines"), 9, ...operations, ...value(line)])) };
}

test("a log reports a new line that equals the one that it drops", async (t) => {
  const added = [];
  const { append } = await cappedLog(t, ["hi", "ann"], { added: (line) => added.push(line) });
  await append("hi");
  assert.deepEqual(added, ["hi", "ann", "hi"]);
});

for (const inPlace of [[], ["lines"]]) {
  for (const key of [undefined, (line) => line.id]) {
    test(`a capped log's other lines aren't read, ${key ? "with" : "without"} \`key\` and with inPlace [${inPlace}]`, async (t) => {
      const calls = [];
      const note = (name) => (line) => calls.push(`${name} ${line.id}`);
      const lines = Array.from({ length: 2000 }, (_, id) => ({ id }));
      const { table, append } = await cappedLog(t, lines, { key, added: note("added"), changed: note("changed"), removed: note("removed") }, { inPlace });

      for (const line of table.value.lines.slice(2)) Object.defineProperty(line, "id", { get: () => calls.push("read") });
      calls.length = 0;
      await append({ id: 2000 });
      await append({ id: 2001 });
      assert.deepEqual(calls, ["removed 0", "added 2000", "removed 1", "added 2001"]);
    });
  }
}

for (const key of [undefined, (line) => line.id]) {
  test(`a selector's copy of a capped log isn't read either, ${key ? "with" : "without"} \`key\``, async (t) => {
    const calls = [];
    const note = (name) => (line) => calls.push(`${name} ${line.id}`);
    const lines = Array.from({ length: 2000 }, (_, id) => ({ id }));
    const callbacks = { key, added: note("added"), changed: note("changed"), removed: note("removed") };
    const { table, append } = await cappedLog(t, lines, callbacks, {}, (state) => state.lines.toReversed());

    for (const line of table.value.lines.slice(2)) Object.defineProperty(line, "id", { get: () => calls.push("read") });
    calls.length = 0;
    await append({ id: 2000 });
    await append({ id: 2001 });
    assert.deepEqual(calls, ["removed 0", "added 2000", "removed 1", "added 2001"]);
  });
}

test("a selection that changes between a list and an object removes what the page has", async (t) => {
  const gate = new FakeGate(t);
  const [room, calls] = [new FakeRoom(), []];
  const note = (name) => (...values) => calls.push([name, ...values].join(" "));
  sync(gate.client, "Table.join", "pond").each((state) => state.items, { added: note("+"), removed: note("-") });
  await gate.welcome();

  await gate.push("$patch", room.snapshot({ items: ["a", "b"] }));
  for (const items of [{ x: "c" }, ["d"]]) await gate.push("$patch", room.patch({ items }));
  assert.deepEqual(calls, ["+ a 0", "+ b 1", "- b 1", "- a 0", "+ c x", "- c x", "+ d 0"]);
});

test("a `key` that throws once loses no change", async (t) => {
  const gate = new FakeGate(t);
  const [room, shown] = [new FakeRoom(), new Set()];
  const callbacks = { key: (card) => card.id, added: (_, id) => shown.add(id), removed: (_, id) => shown.delete(id) };
  sync(gate.client, "Table.join", "pond", { inPlace: ["cards"] }).each((state) => state.cards, callbacks);
  gate.client.on("error", () => {});
  await gate.welcome();

  await gate.push("$patch", room.snapshot({ cards: [{ id: 1 }, { id: 2 }] }));
  for (const cards of [[{ id: 3 }, null], [{ id: 3 }, { id: 4 }]]) await gate.push("$patch", room.patch({ cards }));
  assert.deepEqual(Array.from(shown), [3, 4]);
});

test("a selector can return items that JSON can't represent", async (t) => {
  const stage = { children: [] };
  stage.children = [0, 1, 2].map((id) => ({ id, stage }));

  for (const itemOf of [(id) => ({ id: BigInt(id) }), (id) => stage.children[id]]) {
    const gate = new FakeGate(t);
    const [room, calls] = [new FakeRoom(), []];
    const note = (name) => (item) => calls.push(`${name} ${item.id}`);
    gate.client.on("error", (error) => calls.push(error.message));
    sync(gate.client, "Table.join", "pond").each((state) => state.ids.map(itemOf), { added: note("+"), removed: note("-") });
    await gate.welcome();

    await gate.push("$patch", room.snapshot({ ids: [0, 1] }));
    await gate.push("$patch", room.patch({ ids: [1, 2] }));
    assert.deepEqual(calls, ["+ 0", "+ 1", "- 0", "+ 2"]);
  }
});
