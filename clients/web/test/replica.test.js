// replica.test.js: the decoder of sync.js with random values, damaged bytes and input at its limits.
import assert from "node:assert/strict";
import { test } from "node:test";
import { isDeepStrictEqual } from "node:util";
import { Replica, readHead } from "../sync.js";
import { Dice, FakeRoom, frozen, int, text, uint, value } from "../testing/fake-room.js";

const MALFORMED = { name: "DunlinError", code: "protocol" };

/** A replica after the snapshot of these parts, and its room. */
function synced(parts) {
  const [room, replica] = [new FakeRoom(), new Replica()];
  replica.apply(room.snapshot(parts));
  return { room, replica };
}

/** The value of a snapshot with one part of these bytes. */
function decode(bytes) {
  const replica = new Replica();
  replica.apply(new FakeRoom().push(0, [...text("Table"), ...text("pond"), ...text("a"), 8].concat(bytes)));
  return replica.value.a;
}

/** Asserts that all objects which are equal to those at their place in the previous value are the same. */
function assertShared(now, before) {
  if (typeof now !== "object" || now === null || typeof before !== "object" || before === null || now === before) return;
  assert.ok(!isDeepStrictEqual(now, before), `a copy of ${JSON.stringify(now)}`);
  for (const key of Object.keys(now)) if (Object.hasOwn(before, key)) assertShared(now[key], before[key]);
}

test("after random changes the value equals the room's, shares what is equal, and leaves earlier values untouched", () => {
  for (let seed = 1; seed <= 20; seed += 1) {
    const dice = new Dice(seed);
    let parts = { a: dice.value(3), b: dice.value(3) };
    const { room, replica } = synced(parts);
    for (let step = 0; step < 100; step += 1) {
      const before = frozen(replica.value);
      parts = { a: dice.changed(parts.a), b: dice.below(2) ? dice.changed(parts.b) : parts.b };
      assert.ok(replica.apply(dice.below(5) ? room.patch(parts) : room.snapshot(parts)));
      assert.deepEqual(replica.value, parts, `seed ${seed}, step ${step}`);
      assertShared(replica.value, before);
    }
  }
});

test("random and damaged bytes are applied or rejected, and a rejection changes nothing", () => {
  const outcomes = { applied: 0, refused: 0 };
  for (let seed = 1; seed <= 1_500; seed += 1) {
    const dice = new Dice(seed);
    const first = { a: dice.value(3) };
    const { room, replica } = synced(first);
    const next = { a: dice.changed(first.a) };
    const intact = seed % 2 ? room.patch(next) : room.snapshot(next);
    const bytes = Array.from(intact);
    const noise = Array.from({ length: dice.below(seed % 5 ? 3 : 40) }, () => dice.below(dice.pick([16, 256])));
    bytes.splice(6 + dice.below(bytes.length - 6), dice.pick([0, 1, 1, 2, Infinity]), ...noise);
    const [before, time] = [frozen(replica.value), replica.time];
    try {
      assert.ok(replica.apply(Uint8Array.from(bytes)));
      outcomes.applied += 1;
    } catch (error) {
      assert.equal(error.code, "protocol", `seed ${seed}: ${error.stack}`);
      assert.ok(replica.value === before && replica.time === time && replica.apply(intact));
      assert.deepEqual(replica.value, next, `seed ${seed}`);
      outcomes.refused += 1;
    }
  }
  assert.ok(outcomes.applied > 100 && outcomes.refused > 100, JSON.stringify(outcomes));
});

test("a patch applies only after its predecessor in the same stream", () => {
  const { room, replica } = synced({ a: 1 });
  const [second, third] = [room.patch({ a: 2 }), room.patch({ a: 3 })];
  const foreign = Uint8Array.from(second).fill(9, 0, 4);
  assert.deepEqual([third, foreign, second, second, third].map((push) => replica.apply(push)), [false, false, true, false, true]);
  assert.equal(new Replica().apply(second), false);
  assert.deepEqual(readHead(third), { stream: replica.stream, time: 150, distance: 50, service: null, key: null });
});

test("`__proto__` is an ordinary key of parts, small objects and large ones", () => {
  for (const count of [0, 100]) {
    const others = Array.from({ length: count }, (_, index) => `"e${index}":0,`).join("");
    const parts = (x) => JSON.parse(`{"__proto__":{${others}"__proto__":{"x":${x}}}}`);
    const { room, replica } = synced(parts(1));
    replica.apply(room.patch(parts(2)));
    // This also compares the prototypes.
    assert.deepEqual(replica.value, parts(2));
  }
});

test("texts keep a leading U+FEFF, and surrogates are rejected", () => {
  assert.deepEqual(decode(value({ "\u{feff}": "\u{feff}🐦" })), { "\u{feff}": "\u{feff}🐦" });
  assert.throws(() => decode([6, 3, 0xed, 0xa0, 0xbd]), MALFORMED);
  assert.throws(() => decode([6, 2, 0xf0, 0x9f]), MALFORMED);
});

test("an integer of up to 64 bits is exact, or NaN", () => {
  const exact = (integer) => (`${Number(integer)}` === `${integer}` ? Number(integer) : NaN);
  const dice = new Dice(1);
  const numbers = [0n, 2n ** 28n - 1n, 2n ** 53n + 1n, 2n ** 53n + 3n, 2n ** 60n, 1152921504606847000n, 2n ** 62n + 513n, 2n ** 63n - 1n];
  for (let bits = 1n; bits < 64n; bits += 1n) numbers.push(((BigInt(dice.below(2 ** 32)) << 32n) + BigInt(dice.below(2 ** 32))) >> bits);
  for (const number of numbers) {
    for (const signed of [number, -number - 1n]) assert.equal(decode([3, ...int(signed)]), exact(signed));
    assert.equal(decode([9, ...uint(2n * number + 1n)]), exact(2n * number + 1n));
  }
  assert.throws(() => decode([9, ...uint(2n ** 64n)]), MALFORMED);
});

test("an f32 is the shortest decimal that rounds to it", () => {
  const f32 = (number) => decode([4, ...new Uint8Array(Float32Array.of(number).buffer)]);
  for (const number of [0.1, -0.3, 1e-4, 16_777_215, 1e-45, 3.4028235e38, 123.456, -0, NaN, -Infinity]) assert.equal(f32(number), number);
  const dice = new Dice(1);
  for (let step = 0; step < 2_000; step += 1) {
    const float = Math.fround((dice.below(2 ** 24) - 2 ** 23) * 10 ** -dice.below(12));
    const [digits] = f32(float).toExponential().replace(/^-|\./g, "").split("e");
    assert.equal(Math.fround(f32(float)), float);
    if (digits.length > 1) assert.notEqual(Math.fround(Number(float.toPrecision(digits.length - 1))), float);
  }
});

test("a value has at most 64 levels, also if an edit adds the last", () => {
  const nested = (depth) => (depth === 0 ? 0 : [nested(depth - 1)]);
  const { room, replica } = synced({ a: nested(64) });
  assert.throws(() => replica.apply(room.patch({ a: nested(65) })), /deeper than 64/);
  assert.throws(() => decode(Array(100_000).fill([7, 1]).flat()), /deeper than 64/);
});

test("a push has at most 512 KiB, and a count or length cannot exceed it", () => {
  assert.throws(() => decode([6, ...uint(1 << 19)].concat(Array(1 << 19).fill(97))), /limit of 524288 bytes/);
  for (const tag of [6, 7, 8]) assert.throws(() => decode([tag, ...uint(2 ** 40), 0]), /truncated/);
});

test("patches cannot grow a value beyond 8 Mi, and what they remove is free again", () => {
  const { room, replica } = synced({ a: [""] });
  const append = (length) => {
    const start = room.push(50, [...text("a"), 9, 15, ...uint(length)]);
    const push = new Uint8Array(start.length + length).fill(97);
    push.set(start);
    return replica.apply(push);
  };
  for (let round = 0; round < 2; round += 1) {
    // The name, the list and the text count 1 each.
    for (let count = 0; count < 32; count += 1) append(count === 0 ? (1 << 18) - 3 : 1 << 18);
    assert.throws(() => append(1), /value's size/);
    room.time -= 50;
    replica.apply(room.push(50, round === 0 ? [...text("a"), 9, 2, 11, 6, 0] : [...text("a"), 9, 8, 6, 0]));
  }
  assert.ok(append(1));
});

test("a key that occurs twice is rejected before the rest is read", () => {
  const { room, replica } = synced({ a: { k: 1 } });
  const insert = (op) => [op, 4, 107, 0];
  const patch = (ops) => {
    room.time = replica.time;
    return () => replica.apply(room.push(50, [...text("a"), 9, ...ops]));
  };
  assert.throws(patch(insert(11)), /twice/);
  assert.throws(patch([2, ...insert(3), ...insert(3)]), /twice/);
  assert.throws(() => decode([8, 3, 4, 107, 0, 1, 0]), /twice/);
  assert.ok(patch([2, ...insert(11)])());
  assert.deepEqual(replica.value, { a: { k: null } });
});
