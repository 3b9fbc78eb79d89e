// How much of a part crosses from Node to the node, and what its shadow takes. ../scripts/parts.rs checks the values.
import assert from "node:assert/strict";
import { beforeEach, test } from "node:test";

import { Parts, shadowMemory } from "../../js/node/sync/parts.js";

const world = (count) => new Map(Array.from({ length: count }, (_, id) => [`e${id}`, { x: id + 0.5, y: 0, tags: ["a"] }]));

function partsOf(t, value, show = (same) => same) {
  const errors = [];
  const parts = new Parts({
    sharedCount: 0,
    partCount: 1,
    part: () => show(value),
    versionOf: () => undefined,
    optionsOf: () => ({}),
    announce: (error) => errors.push(error.message),
    explain: () => ({}),
  }, (text) => errors.push(text));
  t.after(() => parts.forgetAll());
  return { parts, errors, replyLen: (hasBase = true) => parts.encode({ slots: [1], missing: hasBase ? [] : [0] }).length };
}

beforeEach(() => {
  shadowMemory.bytesMax = 1 << 24;
});

test("a reply's length follows the changes, and not the size of the world", (t) => {
  const lens = [100, 10_000].map((count) => {
    const entities = world(count);
    const { replyLen } = partsOf(t, { level: { entities } });
    const whole = replyLen();
    const same = replyLen();

    entities.get("e50").x += 1;
    entities.get("e60").tags.push("b");
    entities.delete("e10");
    entities.set("new", { x: 0 });
    const edited = replyLen();

    assert.ok(whole > 40 * count && edited < 500, `${whole}, ${edited}`);
    assert.ok(replyLen(false) > 40 * count, "a lost reply is followed by a whole one");
    return [same, edited];
  });
  assert.deepEqual(lens[0], lens[1]);
});

const line = (id) => ({ id, text: `line ${id}` });
const LISTS = {
  objects: [line],
  "objects that are new in each round": [line, (lines) => lines.map((item) => ({ ...item }))],
  "new objects without `id`": [line, (lines) => lines.map(({ id, text }) => ({ kind: id % 2, text }))],
  "a set": [line, (lines) => new Set(lines)],
  texts: [(id) => `line ${id}`],
  numbers: [(id) => id / 2],
  "a typed array": [(id) => Math.imul(id * id, 2_654_435_761) >>> 30, (tiles) => Uint8Array.from(tiles)],
};
/** Each returns how many items it may send. */
const REARRANGEMENTS = {
  "a capped log": (items, make) => items.push(make(9000)) && items.splice(0, 1).length,
  "a long removal": (items) => items.splice(100, 1500) && 0,
  "a long insertion": (items, make) => items.splice(100, 0, ...Array.from({ length: 200 }, (_, id) => make(10_000 + id))) && 200,
  "a move": (items) => items.splice(1500, 0, ...items.splice(200, 1)) && 1,
  "a short move": (items) => items.splice(330, 0, ...items.splice(300, 1)) && 1,
  "a rotation": (items) => items.push(...items.splice(0, 900)) && 0,
  "scattered removals": (items) => [2000, 1500, 700, 300, 0].map((at) => items.splice(at, 2)) && 0,
};

for (const [kind, [make, show]] of Object.entries(LISTS)) {
  test(`a reply's length follows the rearrangements of a list: ${kind}`, (t) => {
    const items = Array.from({ length: 4000 }, (_, id) => make(id));
    const { replyLen, errors } = partsOf(t, items, show);
    replyLen();
    const same = replyLen();

    for (const [name, rearrange] of Object.entries(REARRANGEMENTS)) {
      const sentCount = rearrange(items, make);
      const len = replyLen();
      assert.ok(len > same && len < 500 + 100 * sentCount, `${name}: ${len}`);
      assert.equal(replyLen(), same, name);
    }
    assert.deepEqual(errors, []);
  });
}

for (const y of [undefined, 2]) {
  test(`each kind of change is found in entities that have a compiled walker, beside ${y}`, (t) => {
    const changes = {
      "a value": (entity) => (entity.x = 2),
      "a type": (entity) => (entity.x = "1"),
      "a new key": (entity) => (entity.z = 1),
      "a replaced key": (entity) => delete entity.y && (entity.z = 1),
      "a key that is only inherited": (entity) => delete entity.x && Object.setPrototypeOf(entity, { __proto__: null, x: 1 }),
      "a new integer key, which comes first": (entity) => (entity[0] = 1),
      "a first key that an integer key replaces": (entity) => delete entity.x && (entity[0] = 1),
      "a key that is hidden": (entity) => Object.defineProperty(entity, "x", { enumerable: false }),
      "NaN": (entity) => (entity.x = NaN),
      "toJSON": (entity) => Object.defineProperty(entity, "toJSON", { value: () => 5 }),
    };
    const entities = Array.from({ length: 3000 }, () => ({ x: 1, y }));
    const { replyLen } = partsOf(t, entities);
    replyLen();
    const same = replyLen();
    const { bytes } = shadowMemory;
    assert.deepEqual([replyLen(), shadowMemory.bytes], [same, bytes]);

    for (const [index, [name, change]] of Object.entries(changes).entries()) {
      change(entities[index]);
      assert.ok(replyLen() > same, name);
      assert.equal(replyLen(), same, name);
    }
  });
}

test("a compiled walker follows the results of `toJSON`, and lets no instance with the same keys pass", (t) => {
  class Bare {
    x = 1;
  }
  class Shown extends Bare {
    secret = 1;
    toJSON() {
      return { x: this.x };
    }
  }
  const entities = Array.from({ length: 3000 }, () => new Shown());
  const { replyLen, errors } = partsOf(t, entities);
  replyLen();
  const same = replyLen();

  entities[7].secret = 2;
  assert.equal(replyLen(), same);
  entities[7].x = 2;
  assert.ok(replyLen() > same);

  entities[8] = new Bare();
  replyLen();
  assert.match(errors.join("\n"), /^an instance of Bare can't be synchronized: give its class a `toJSON`/);
});

test("a compiled walker sends no hidden field that has the name of a former one", (t) => {
  const entities = Array.from({ length: 3000 }, () => ({ role: "none", x: 1 }));
  const { parts, replyLen } = partsOf(t, entities);
  replyLen();
  replyLen();

  entities[7] = Object.defineProperty({ name: "ann", x: 1 }, "role", { value: "werewolf" });
  const reply = parts.encode({ slots: [1], missing: [] }).toString("latin1");
  assert.ok(reply.includes("ann") && !reply.includes("werewolf"));
});

test("a map's shadow takes as much memory after its keys have changed as a new one", (t) => {
  const entities = world(1000);
  const edited = partsOf(t, entities);
  edited.replyLen();

  for (let id = 0; id < 30; id++) entities.delete(`e${id * 7}`);
  entities.set("a longer name", { x: 1 });
  edited.replyLen();
  const { bytes } = shadowMemory;

  partsOf(t, entities).replyLen();
  assert.equal(shadowMemory.bytes, 2 * bytes);
});

test("a getter runs once in a round, however many entities share its shape", (t) => {
  let reads = 0;
  const entity = () => ({
    get hit() {
      return ++reads;
    },
  });
  const { replyLen } = partsOf(t, Array.from({ length: 3000 }, entity));

  for (let round = 1; round <= 3; round++) {
    replyLen();
    assert.equal(reads, round * 3000);
  }
});

test("the search for an ID runs no getter", (t) => {
  let reads = 0;
  const view = (id) => Object.defineProperty({}, "id", { enumerable: true, get: () => ++reads && id });
  const ids = Array.from({ length: 100 }, (_, id) => id);
  const { replyLen } = partsOf(t, ids, () => ids.map(view));

  for (let round = 1; round <= 3; round++) {
    ids.push(ids.shift());
    replyLen();
    assert.equal(reads, round * 100);
  }
});

test("a shuffled list isn't searched for IDs, but a rebuilt one is", (t) => {
  const lines = Array.from({ length: 1000 }, (_, id) => line(id));
  const { replyLen } = partsOf(t, lines);
  replyLen();
  const reads = t.mock.method(Object, "getOwnPropertyDescriptor");

  lines.sort((one, other) => ((one.id * 7919) % 1009) - ((other.id * 7919) % 1009));
  replyLen();
  assert.equal(reads.mock.callCount(), 0);

  lines.splice(0, Infinity, ...lines.slice(1).map((item) => ({ ...item })));
  assert.ok(replyLen() < 500 && reads.mock.callCount() > 0);
});

test("a list of numbers sends a few changes as an edit, and many as a whole", (t) => {
  const heights = new Float32Array(10_000);
  const { replyLen } = partsOf(t, heights);
  const whole = replyLen();

  heights[7] = 0.5;
  assert.ok(replyLen() < 100);
  heights.fill(1);
  assert.equal(replyLen(), whole);
});

test("shadows stay within their limit, and a part without one is sent whole", (t) => {
  const first = partsOf(t, world(1000));
  const whole = first.replyLen();
  const bytes = shadowMemory.bytes;
  shadowMemory.bytesMax = bytes * 1.5;

  const second = partsOf(t, world(1000));
  assert.deepEqual([second.replyLen(), second.replyLen(), shadowMemory.bytes], [whole, whole, bytes]);
  assert.ok(first.replyLen() < 100);
  assert.match(second.errors.join("\n"), /^a part syncs slowly.*$/);

  first.parts.forget(1);
  assert.equal(shadowMemory.bytes, 0);
  assert.equal(second.replyLen(), whole);
  assert.ok(second.replyLen() < 100);
});

test("a part that expands beyond the node's limit fails, and keeps no shadow", (t) => {
  let value = [];
  for (let depth = 0; depth < 40; depth++) value = [value, value];
  const { replyLen, errors } = partsOf(t, value);

  replyLen();
  assert.deepEqual([errors, shadowMemory.bytes], [["value is longer than 4194304 bytes"], 0]);
});

test("a getter that removes an entry of its own container fails the part", (t) => {
  const remover = (remove) => Object.defineProperty({}, "x", { enumerable: true, get: remove });
  const map = new Map([["a", remover(() => map.delete("b"))], ["b", 1]]);
  const object = { a: remover(() => delete object.b), b: 1 };

  for (const value of [map, object]) {
    const { replyLen, errors } = partsOf(t, value);
    replyLen();
    assert.deepEqual(errors, ["a getter or `toJSON` has changed the value that contains it"]);
  }
});
