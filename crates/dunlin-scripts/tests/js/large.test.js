// A state of many megabytes on Node.

import assert from "node:assert/strict";
import { test } from "node:test";
import { beat, pulse } from "../../js/node/pulse.js";
import { StateCodec } from "../../js/node/state/codec.js";
import { JsonReader } from "../../js/node/state/json.js";
import { finish } from "../../js/node/state/slices.js";
import { Witness } from "../../js/node/state/witness.js";
import { pack } from "../../js/state.js";

const codec = new StateCodec(new (class {})(), (_, text) => assert.fail(text));
const state = {
  inputs: Array.from({ length: 50_000 }, (_, tick) => ({ tick, text: " a " })),
  numbers: Array.from({ length: 200_000 }, (_, index) => index),
  long: " ".repeat(1 << 20),
};

/** Returns the time that the watchdog adds to its limits for `work`. @param {() => unknown} work */
function extraMsFor(work) {
  beat();
  work();
  return pulse.extraMs[0];
}

test("a large state's chunks add up to its text, and end soon after a limit", () => {
  assert.ok(codec.save(state) === JSON.stringify(state));
  assert.ok(codec.save(state, 100_000).length < 200_000);
  assert.match(codec.flaw ?? "", /too large/);
});

test("only a large state gets more time from the watchdog, and a loop of saves still runs out of it", () => {
  const text = codec.save(state);
  assert.equal(extraMsFor(() => codec.restore(codec.save({ tick: 1 }))), 0);
  assert.ok(extraMsFor(() => codec.save(state)) > 400);
  assert.ok(extraMsFor(() => codec.restore(text)) > 400);

  const long = { text: "x".repeat(60 << 20) };
  assert.equal(extraMsFor(() => [codec.save(long), codec.save(long)]), 15_000);
});

/** Returns the number of slices. @param {Iterable<void>} slices */
const countOf = (slices) => [...slices].length + 1;

/** @param {string} text @param {number} len */
function readInPieces(text, len) {
  const reader = new JsonReader();
  let at = 0;
  for (; at + len < text.length; at += len) reader.write(text.slice(at, at + len));
  return reader.end(text.slice(at));
}

test("a small state takes one slice, and a large one many", () => {
  const small = { inputs: state.inputs.slice(0, 10_000) };
  assert.equal(countOf(codec.saveInSlices(small, Infinity)), 1);
  assert.equal(countOf(codec.restoreInSlices(small)), 1);

  for (const large of [state, { text: "x".repeat(4 << 20) }, { bytes: new Uint8Array(4 << 20) }]) {
    assert.ok(countOf(codec.saveInSlices(large, Infinity)) >= 4);
    assert.ok(countOf(codec.checkInSlices(large)) >= 4);
  }
  assert.ok(countOf(codec.restoreInSlices(state)) >= 4);
});

const CHANGES = {
  nothing: () => {},
  "a field": ({ first }) => first.piece.x++,
  "a key": ({ first }) => Object.assign(first, { moved: first.piece }) && delete first.piece,
  "a short list": ({ first }) => first.list.pop(),
  "a long list": ({ numbers }) => numbers[0]++,
  "a map": ({ first }) => first.map.set("a", 2),
  "a set": ({ first }) => first.set.add(2),
  "a date": ({ first }) => first.date.setTime(1),
  "a typed array": ({ first }) => first.bytes[0]++,
};

for (const [name, change] of Object.entries(CHANGES)) {
  test(`a save knows whether ${name} has changed between its slices`, () => {
    const first = { piece: { x: 0 }, list: [NaN], map: new Map([["a", 1]]), set: new Set([1]), date: new Date(0), bytes: new Uint8Array(1) };
    const changing = { first, numbers: [...state.numbers, ...state.numbers] };
    const witness = new Witness();
    const slices = codec.saveInSlices(changing, Infinity, witness);

    assert.equal(slices.next().done, false);
    change(changing);
    finish(slices);
    assert.equal(finish(witness.isUnchanged()), name === "nothing");
  });
}

test("plain JSON is written in runs, and loaded without a copy", (t) => {
  const lines = state.inputs.slice(0, 20_000);
  const stringify = t.mock.method(JSON, "stringify");
  const text = codec.save({ lines });
  assert.ok(stringify.mock.callCount() > 0 && stringify.mock.callCount() < 50, `${stringify.mock.callCount()} calls`);

  const parsed = JSON.parse(text);
  const loaded = finish(codec.restoreInSlices(parsed));
  assert.ok(lines.every((_, at) => loaded.lines[at] === parsed.lines[at]));
});

test("a value that isn't plain keeps its form and its number anywhere among plain ones", () => {
  const first = { list: [1] };
  for (const odd of [first.list, undefined, -0, NaN, { $: 1 }, new Map([[first, {}]]), ["x".repeat(20_000)]]) {
    for (const at of [0, 1, 2999, 5999]) {
      const lines = Array.from({ length: 6000 }, (_, index) => ({ before: [index], item: index === at ? odd : 0, after: {} }));
      const mixed = { first, lines, picked: [lines[at].before, lines[at].after, lines[5999]] };
      const text = codec.save(mixed);
      assert.ok(text === pack(mixed));
      assert.ok(pack(codec.restore(text)) === text);
    }
  }
});

test("a long string has the same text wherever its chunks end", () => {
  for (const start of ["", "a", "ab", "abc", "abcd"]) {
    const long = { text: start + '😀\ud83d "'.repeat(100_000), pairs: start + "😀".repeat(100_000) };
    assert.ok(codec.save(long) === JSON.stringify(long));
  }
});

test("objects keep their identity beyond half a million", () => {
  const objects = Array.from({ length: 600_000 }, () => ({}));
  const loaded = codec.restore(codec.save({ objects, first: objects[0], last: objects.at(-1) }));
  assert.ok(loaded.first === loaded.objects[0] && loaded.last === loaded.objects.at(-1));
});

test("any split of a JSON text gives the same data", () => {
  const tricky = String.raw`{"a":[1,-2.5e3,[],{},[[null]],"x,]}:\"\\\u00e9\ud83d"],"7":{"__proto__":{"k:":":"},"":""},"q\":":true,"b":[{"c":"d"},0]}`;
  for (const text of [tricky, JSON.stringify(JSON.parse(tricky), null, 2), '"text"', "12345"]) {
    for (let len = 1; len <= text.length; len++) {
      assert.equal(JSON.stringify(readInPieces(text, len)), JSON.stringify(JSON.parse(text)), `pieces of ${len}`);
    }
  }
});

/** The members of long collections. In the last three, the last comma that looks like a member's often isn't one. */
const MEMBERS = [
  (id) => id * 7.5,
  (id) => `line ${id}`,
  (id) => [id, [id]],
  (id) => ({ id, user: { name: "ann" } }),
  (id) => ({ id, replies: [{ id }, { id }, { id }] }),
  (id) => ['",",', "},{", "1,2", id][id % 4],
  (id) => (id % 3 === 0 ? id : [id, id]),
];

test("a long collection gives the same data in any split, whatever its members look like", () => {
  for (const member of MEMBERS) {
    const list = Array.from({ length: 60 }, (_, id) => member(id));
    const text = JSON.stringify({ list, table: { ...list }, lists: [list, list] });
    for (let len = 1; len < 200; len++) assert.ok(JSON.stringify(readInPieces(text, len)) === text, `${member} in pieces of ${len}`);
  }
});

test("most of a long collection is only parsed, and not scanned too", () => {
  for (const member of MEMBERS.slice(0, 4)) {
    const text = JSON.stringify({ list: Array.from({ length: 100_000 }, (_, id) => member(id)) });
    const { charCodeAt } = String.prototype;
    let count = 0;
    Reflect.set(String.prototype, "charCodeAt", function counted(at) {
      count++;
      return charCodeAt.call(this, at);
    });

    readInPieces(text, 512 << 10);
    Reflect.set(String.prototype, "charCodeAt", charCodeAt);
    assert.ok(count < text.length / 8, `${member}: ${count} of ${text.length} characters`);
  }
});

test("a damaged JSON text is rejected in any split", () => {
  for (const text of ['{"a":[1,2]', '{"a":[1,2}]', '{"a":"b', '{"a":1}}', '{"a":1},{}', '{"a":[1,x]}', '{"a" [1]}', '{"a":[1 [2]]}', "[[1] 2]", "[1,,2]", "[1,]", "[1,2,3,4,5,6,7,,8,9,10]"]) {
    for (let len = 1; len <= text.length; len++) {
      assert.throws(() => readInPieces(text, len), SyntaxError, `${text} in pieces of ${len}`);
    }
  }
});

test("a deep JSON text is read in pieces", () => {
  const depth = 200_000;
  let value = readInPieces(`${'{"next":'.repeat(depth)}7${"}".repeat(depth)}`, 100_000);
  for (let level = 0; level < depth; level++) value = value.next;
  assert.equal(value, 7);
});
