// What a state on Node keeps, what it reports, and what fails to load.

import assert from "node:assert/strict";
import { EventEmitter } from "node:events";
import { readFileSync } from "node:fs";
import { test } from "node:test";
import { Room } from "../../js/api.js";
import { StateCodec } from "../../js/node/state/codec.js";
import { Runner } from "../../js/runner.js";
import * as quickJs from "../../js/state.js";

/** Returns the codec of a new room class, with its room and its log. */
function codecFor(known) {
  const room = new (class {
    static known = known;
  })();
  const logged = [];
  const codec = new StateCodec(room, (level, text) => logged.push(`${level}: ${text}`));
  return Object.assign(codec, { room, logged });
}

/** Saves a flawless state with one `known`, and loads it with another. */
function moved(state, known, nextKnown = known) {
  const codec = codecFor(known);
  codec.check(state);
  return codecFor(nextKnown).restore(codec.save(state));
}

const unchanged = (state) => state;
const stored = (path) => readFileSync(new URL(path, import.meta.url), "utf8");

class Player {
  wins = 0;

  get rank() {
    return this.wins > 1 ? "master" : "novice";
  }
}

class Box {
  #item;

  constructor(item) {
    this.#item = item;
  }

  get item() {
    return this.#item;
  }
}
const BOX = { class: Box, save: (box) => box.item, load: (item) => new Box(item) };

const KEYS = ["a", "b", "$", "v", "c", "7", "0", "", "__proto__", "constructor", "toJSON", "length", 'q"\\\n', "\ud83d"];
const PRIMITIVES = [null, undefined, true, false, 0, -0, -7, 0.1, 1e21, 5e-324, NaN, Infinity, -Infinity, "Root", "é😀\u2028\x7f"];

/** Returns a state with cycles and hostile keys. `extras` make further values from a function that makes fields. */
function randomState(seed, extras = []) {
  const objects = [];
  const below = (count) => {
    seed = (Math.imul(seed, 1664525) + 1013904223) >>> 0;
    return Math.floor((seed / 2 ** 32) * count);
  };
  const pick = (items) => items[below(items.length)];

  function fill(object) {
    objects.push(object);
    for (let count = objects.length > 40 ? 0 : below(8); count > 0; count--) {
      if (Array.isArray(object)) object.push(next());
      else if (object instanceof Map) object.set(next(), next());
      else if (object instanceof Set) object.add(next());
      else Object.defineProperty(object, pick(KEYS), { value: next(), enumerable: true, writable: true, configurable: true });
    }
    return object;
  }

  const makers = [
    () => pick(PRIMITIVES),
    () => pick(KEYS),
    () => pick(objects),
    () => fill(pick([{}, [], new Map(), new Set(), Object.create(null)])),
    ...extras,
  ];
  const next = () => pick(makers)(fill);
  return fill({});
}

/** Compares two graphs, including their order and which objects they share. */
function assertSameGraph(actual, expected, twins = new Map()) {
  if (Object(expected) !== expected) return assert.equal(actual, expected);
  if (twins.has(expected) || twins.has(actual)) return assert.ok(twins.get(expected) === actual);
  twins.set(expected, actual).set(actual, expected);

  const contentOf = (object) => {
    if (object instanceof Map || object instanceof Set) return [...object.entries()].flat();
    if (object instanceof Date) return [object.getTime()];
    return object instanceof Box ? [object.item] : Object.entries(object).flat();
  };
  const content = contentOf(actual);
  assert.equal(Object.getPrototypeOf(actual), Object.getPrototypeOf(expected));
  assert.equal(content.length, contentOf(expected).length);
  for (const [index, item] of contentOf(expected).entries()) assertSameGraph(content[index], item, twins);
}

function nested(depth, wrap) {
  let value = "end";
  for (let level = 0; level < depth; level++) value = wrap(value);
  return value;
}

test("a state that QuickJS can save has the same text, and loads unchanged", () => {
  const codec = codecFor({ Player });
  for (let seed = 0; seed < 3000; seed++) {
    const state = randomState(seed);
    const text = quickJs.pack(state);
    assert.equal(codec.save(state), text, `seed ${seed}`);
    assertSameGraph(codec.restore(text), state);
  }
  assert.equal(codec.save({ holes: new Array(2) }), quickJs.pack({ holes: new Array(2) }));
});

test("random states with the newer kinds load unchanged", () => {
  const extras = [(fill) => fill(new Player()), (fill) => new Box(fill({})), () => new Date(5), () => -(2n ** 70n)];
  for (let seed = 0; seed < 1000; seed++) {
    const state = randomState(seed, extras);
    assertSameGraph(moved(state, { Player, BOX }), state);
  }
});

test("QuickJS loads exactly the depths that it can save, and none of the newer kinds", () => {
  const codec = codecFor({ Player, BOX });
  const deepest = { list: nested(200, (item) => [item]) };
  assert.equal(codec.save(deepest), quickJs.pack(deepest));
  assert.throws(() => quickJs.pack({ deepest }), /nested/);

  for (const value of [deepest, new Player(), new Box(1), new Date(), 1n, Player, codec.room, Object.create({}), unchanged]) {
    assert.throws(() => quickJs.unpack(codec.save({ value })), /unknown kind/);
  }
});

test("both engines store bytes alike, with their shared buffers", () => {
  const bytes = Uint8Array.of(1, 251, 255);
  const state = { bytes, tail: bytes.subarray(1), again: bytes, after: [{}] };
  state.after.push(state.after[0]);
  const text = quickJs.pack(state);
  assert.equal(text, codecFor().save(state));

  const loaded = quickJs.unpack(text);
  assert.deepEqual(loaded, state);
  assert.ok(loaded.again === loaded.bytes && loaded.tail.buffer === loaded.bytes.buffer && loaded.after[0] === loaded.after[1]);
});

test("a state that QuickJS stored loads on Node", () => {
  const text = JSON.parse(stored("../scripts/stored-room.json")).value.script_state;
  assertSameGraph(codecFor().restore(text), quickJs.unpack(text));
});

test("a stored state of format 2 keeps each kind of value", () => {
  const PHASE = { play: {} };
  const codec = codecFor({ Player, Box: BOX, PHASE });
  const text = stored("stored-state.json");
  assert.throws(() => codec.restore(text), /`state.callback` could not be saved/);

  const { box, phase, room, heir, ...values } = codec.restore(text, unchanged);
  const { buffer } = new Uint8Array([1, 0, 254, 255]);
  assert.deepEqual(values, {
    ann: Object.assign(new Player(), { wins: 2 }),
    at: new Date("2027-01-02T00:00:00Z"),
    gold: 2n ** 64n,
    pattern: Object.assign(/a+/g, { lastIndex: 1 }),
    cells: new Int16Array([1, -2]),
    view: new DataView(buffer, 2, 2),
    bytes: Buffer.from("hi"),
  });
  assert.equal(values.view.buffer, values.cells.buffer);
  assert.equal(box.item, values.ann);
  assert.equal(phase, PHASE.play);
  assert.equal(room, codec.room);
  assert.deepEqual([heir.own, heir.inherited], [1, 2]);
});

test("built-in values need no entry", () => {
  const arrays = [Int8Array, Uint8Array, Uint8ClampedArray, Int16Array, Uint16Array, Int32Array, Uint32Array, Float32Array];
  const state = {
    arrays: [...arrays.map((Class) => Class.of(1, -2)), Float64Array.of(NaN, -0), BigInt64Array.of(-1n), BigUint64Array.of(1n)],
    part: Uint16Array.of(1, 2, 3).subarray(1),
    others: [new Date(7), /x/iy, Buffer.from("pooled"), new DataView(new ArrayBuffer(4), 1, 2)],
  };
  assert.deepEqual(moved(state), state);
  assert.deepEqual(moved(state, { Date, Map }), state);
  assert.equal(moved({ at: new Date(NaN) }).at.getTime(), NaN);
  assert.ok(codecFor().save({ bytes: Buffer.from("pooled") }).length < 100);
});

test("no kind of nesting overflows the stack", () => {
  const kinds = [
    [(item) => ({ item }), (value) => value.item],
    [(item) => [item], (value) => value[0]],
    [(item) => new Map([[item, 1]]), (value) => [...value.keys()][0]],
    [(item) => Object.assign(new Player(), { item }), (value) => value.item],
    [(item) => new Box(item), (value) => value.item],
  ];
  for (const [wrap, unwrap] of kinds) {
    let { value } = moved({ value: nested(30_000, wrap) }, { Player, BOX });
    for (let level = 0; level < 30_000; level++) value = unwrap(value);
    assert.equal(value, "end");
  }
});

test("an instance returns as the class with its key, and runs no constructor or setter", () => {
  let calls = 0;
  class Knight extends Player {
    constructor() {
      super();
      calls++;
    }

    set name(name) {
      assert.fail(name);
    }
  }
  const text = codecFor({ Player }).save({ ann: Object.assign(new Player(), { wins: 2, name: "ann" }) });
  const codec = codecFor({ Player: Knight });
  calls = 0;

  const { ann } = codec.restore(text);
  assert.deepEqual([ann instanceof Knight, ann.rank, ann.name, calls], [true, "master", "ann", 0]);
});

test("a client's data can't pose as a stored kind, or make a room unloadable", () => {
  const payload = () => JSON.parse('{"__proto__":{"isAdmin":true},"constructor":1,"$":"Known","v":["Player"]}');
  const state = { $: "Root", data: payload(), assigned: Object.assign({}, payload()), players: {} };
  state.players["__proto__"] = new Player();

  const loaded = moved(state, { Player });
  assert.deepEqual(loaded.data, payload());
  assert.deepEqual([loaded.$, loaded.data.isAdmin, {}.isAdmin], ["Root", undefined, undefined]);
  assert.deepEqual({ ...loaded.assigned }, { ...state.assigned });
  assert.equal(loaded.players["__proto__"].rank, "novice");
});

test("constants keep their identity in new code, by any of their paths", () => {
  const load = () => ({
    PHASE: { play: {}, "a.b": {}, a: { b: {} } },
    ITEMS: new Map([[1, {}], ["1", {}]]),
    EMPTY: Symbol("empty"),
    attack: function () {},
    quickJs,
  });
  const pick = ({ PHASE, ITEMS, EMPTY, attack }) => [PHASE.play, PHASE["a.b"], PHASE.a.b, ...ITEMS.values(), EMPTY, attack, quickJs.pack];
  const before = load();
  const after = load();

  const { bag } = moved({ bag: new Map(pick(before).map((key, index) => [key, index])) }, before, { STAGE: after.PHASE, ...after });
  assert.deepEqual(pick(after).map((key) => bag.get(key)), [0, 1, 2, 3, 4, 5, 6, 7]);
  assert.throws(() => moved({ phase: before.PHASE.play }, before, { PHASE: {} }), /lacks the constant `PHASE.play`/);
});

test("constants are frozen unless that would break them, and an array's items are copied", () => {
  const known = { CARDS: [{ rank: 1 }, { rank: 2 }], ITEMS: new Map(), bus: new EventEmitter(), WORD: /\w/g };
  assert.deepEqual(moved({ top: known.CARDS[0] }, known, { CARDS: known.CARDS.toReversed() }), { top: { rank: 1 } });

  assert.throws(() => known.CARDS[0].rank++, /read only/);
  assert.throws(() => known.ITEMS.set(1, 1), /cannot change a constant/);
  assert.ok(known.bus.on("event", unchanged).emit("event"));
  assert.ok(known.WORD.test("a"));
});

test("a wrong entry fails at startup", () => {
  for (const Class of [Box, class extends Box {}, class extends Map {}, class extends Error {}, class extends EventEmitter {}]) {
    assert.throws(() => codecFor({ Class }), /`known.Class` has #private members or a built-in base/);
  }
  assert.throws(() => codecFor([Player]), /must be an object/);
  assert.throws(() => codecFor({ Late: undefined }), /`known.Late` is undefined/);
  assert.throws(() => codecFor({ $Date: Player }), /reserved/);
  assert.throws(() => codecFor({ Box: { class: Box, save: BOX.save } }), /needs a `class`, and/);

  class Tile {
    static #color = "#fff";
    color = Tile.#color;
  }
  assert.deepEqual(moved({ tile: new Tile() }, { Tile }), { tile: new Tile() });
});

test("listing a forgotten class restores its instances, even if another has its name", () => {
  const Other = class Player {};
  const codec = codecFor({ Player });
  const state = { all: [new Player(), Object.assign(new Other(), { gold: 5 })] };
  codec.save(state);
  const text = codec.save(state);

  assert.equal(codec.logged.length, 1);
  assert.match(codec.logged[0], /^error: .*`state.all.1` is an instance of Player: .* as `Player2`/);
  assert.throws(() => codec.restore(text, unchanged), /lacks the class `Player2`/);
  assert.deepEqual(codecFor({ Player, Player2: Other }).restore(text), state);
});

test("what can't be saved leaves a mark, and `migrate` gets the rest", () => {
  class Broken {}
  const known = { Broken: { class: Broken, save: () => assert.fail("no"), load: unchanged } };
  const pool = Object.assign(new EventEmitter(), { password: "secret" });
  const values = [unchanged, Symbol(), Promise.resolve(), new WeakMap(), [].values(), new Box(1), new Error(), pool, new Broken()];

  for (const value of values) {
    const codec = codecFor(known);
    const shared = { gold: 5 };
    const state = { players: new Map([["ann", { value, shared }]]), shared };
    const text = codec.save(state);

    assert.doesNotMatch(text, /secret/);
    assert.match(codec.logged.join(), /`state.players.ann.value`/);
    assert.throws(() => codec.check(state), /`state.players.ann.value`/);
    assert.throws(() => codec.restore(text), /`state.players.ann.value` could not be saved: raise `version`/);
    assertSameGraph(codec.restore(text, unchanged), { players: new Map([["ann", { shared }]]), shared });
  }
});

test("an instance's arrow functions and own getters are lost without shadowing the repaired class", () => {
  for (const rank of [{ value: () => 1 }, { get: () => 1 }, { value: 1, enumerable: false }]) {
    const codec = codecFor({ Player });
    const text = codec.save({ ann: Object.defineProperty(new Player(), "rank", { enumerable: true, ...rank }) });
    assert.throws(() => codec.restore(text), /`state.ann.rank` could not be saved/);
    assert.deepEqual(codec.restore(text, unchanged), { ann: new Player() });
  }
});

test("the check finds what a save is too quick to notice", () => {
  const withGetter = (object) => Object.defineProperty(object, "sum", { get: () => 1, enumerable: true });
  const check = (value) => () => codecFor({ Player }).check({ value });
  assert.throws(check(withGetter({})), /`state.value.sum` is a getter/);
  assert.throws(check([new Player(), withGetter(new Player())]), /`state.value.1.sum` is a getter/);
  assert.throws(check({ [Symbol("id")]: 1 }), /`state.value.Symbol\(id\)`/);
  assert.throws(check(Object.assign([1], { [-1]: 2 })), /`state.value.-1` is a field of a collection/);
  assert.throws(check(new Proxy({}, {})), /is a proxy/);
});

test("messages stay few and short", () => {
  const codec = codecFor();
  for (let id = 0; id < 100; id++) codec.save({ [`${id}`.padEnd(999, "x")]: nested(99, (item) => [item, unchanged]) });
  assert.equal(codec.logged.length, 20);
  assert.ok(codec.logged.every((line) => line.length < 300));
});

test("a class's new fields take their initial values, and the previous release still reads the result", () => {
  class Veteran extends Player {
    xp = 3;
    items = [];
    self = this;
  }
  for (const known of [{ Player }, {}]) {
    const next = codecFor({ Player: Veteran });
    const { ann, bob } = next.restore(codecFor(known).save({ ann: Object.assign(new Player(), { wins: 2 }), bob: new Player() }));
    assert.deepEqual([ann.wins, ann.xp, ann.items, ann instanceof Veteran], [2, 3, [], true]);
    assert(ann.items !== bob.items && ann.self === ann);
    assert.equal(codecFor({ Player }).restore(next.save({ ann })).ann.wins, 2);
  }

  const ann = Object.assign(new Player(), { xp: 1 });
  delete ann.wins;
  assert.deepEqual(Object.keys(moved({ ann }, { Player }, { Player: Veteran }).ann), ["xp", "items", "self"]);
});

test("a renamed field needs `migrate` even if the constructor sets it from an argument", () => {
  class Before {
    hp = 100;
    constructor(name) {
      this.name = name;
    }
  }
  class After {
    hp = 100;
    constructor(nick = "guest") {
      this.nick = nick;
    }
  }

  const load = () => moved({ player: new Before("Ann") }, { Player: Before }, { Player: After });
  assert.throws(load, /`Player.nick` is new, and `name` is gone/);
});

test("a new field that is computed from an argument needs `migrate`", () => {
  class Before {
    constructor(x) {
      this.x = x;
    }
  }

  for (const derive of [(x) => x * 16, (x) => `tile ${x}`]) {
    class After {
      constructor(x) {
        this.x = x;
        this.derived = derive(x);
      }
    }
    const load = () => moved({ tile: new Before(2) }, { Tile: Before }, { Tile: After });
    assert.throws(load, /`Tile.derived` is new, and depends on the constructor's arguments/);
  }
});

test("a renamed field needs `migrate`, which finds the new fields missing", () => {
  class Champion {
    victories = 0;
    xp = 3;
  }
  const text = codecFor({ Player }).save({ ann: Object.assign(new Player(), { wins: 2 }) });
  const next = codecFor({ Player: Champion });
  assert.throws(() => next.restore(text), /`Player.victories` is new, and `wins` is gone/);

  const { ann } = next.restore(text, (state) => {
    state.ann.victories ??= state.ann.wins;
    delete state.ann.wins;
    return state;
  });
  assert.deepEqual({ ...ann }, { victories: 2, xp: 3 });
});

test("a check names all fields that can't be saved", () => {
  assert.throws(() => codecFor().check({ a: () => 1, b: { c: () => 2 }, d: new WeakMap() }), /state.a.*state.b.c.*state.d/);
});

test("listing a class doesn't fill its cache with made-up arguments", () => {
  let cells;
  class Board {
    constructor(map) {
      cells ??= map.width * map.height;
      this.cells = cells;
    }
  }

  moved({}, { Board });
  assert.equal(new Board({ width: 8, height: 8 }).cells, 64);
});

test("a new top-level field takes its initial value even if the state is an instance", () => {
  const runnerFor = (State) => {
    class Game extends Room {
      static known = { State };
      state = new State();
    }
    const runner = new Runner({ codec: { open: (room, log) => new StateCodec(room, log) } }, new Map([["Game", Game]]));
    runner.construct("Game");
    return runner;
  };
  class Veteran extends Player {
    xp = 7;
  }
  const old = runnerFor(Player);
  const next = runnerFor(Veteran);

  old.state.wins = 2;
  next.restore(old.save(), 1);
  assert.deepEqual({ ...next.state }, { wins: 2, xp: 7 });

  old.state.rival = new Player();
  next.restore(old.save(), 1);
  assert.equal(next.state.rival.xp, 7);
});

test("`load` receives the room, and mistakes in `save` and `load` are named", () => {
  const state = { box: new Box(1) };
  const codec = codecFor({ BOX: { ...BOX, load: (_, room) => new Box(room) } });
  assert.equal(codec.restore(codec.save(state)).box.item, codec.room);

  const move = (changes) => () => moved(state, { BOX: { ...BOX, ...changes } });
  assert.throws(move({ save: (box) => ({ box }) }), /`state.box.save\(\).box` is inside the result of its own/);
  assert.throws(move({ save: () => new Box(1) }), /never ends/);
  assert.throws(move({ save: async () => 1 }), /`known.BOX.save` that isn't async/);
  assert.throws(move({ load: async () => new Box(1) }), /`known.BOX.load` must return an instance/);
  assert.throws(move({ load: () => JSON.parse("") }), /`known.BOX.load` threw SyntaxError/);
  assert.throws(() => moved(state, { BOX }, { BOX: Player }), /needs `load`/);
  assert.throws(() => moved({ ann: new Player() }, { Player }, { Player: BOX }), /now hides data/);
});
