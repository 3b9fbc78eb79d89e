// When a Node process pauses its rooms to tell garbage from a leak.

import assert from "node:assert/strict";
import { test } from "node:test";
import { isDoubtful, repeatsFalseAlarm } from "../../js/node/garbage.js";

const HEAP_MAX = 100;

test("growth that would pass for a leak is confirmed first", () => {
  assert.equal(isDoubtful(70, 0, HEAP_MAX), true);
  assert.equal(isDoubtful(72, 56, HEAP_MAX), true);
  assert.equal(isDoubtful(95, 90, HEAP_MAX), true);
});

test("a heap that has space, or is known to be this large, costs no pause", () => {
  assert.equal(isDoubtful(69, 0, HEAP_MAX), false);
  assert.equal(isDoubtful(82, 80, HEAP_MAX), false);
});

test("the same garbage costs no second pause", () => {
  const falseAlarm = { bytes: 75, at: 0 };
  assert.equal(repeatsFalseAlarm(71, falseAlarm, 1000, HEAP_MAX), true);
  assert.equal(repeatsFalseAlarm(78, falseAlarm, 599_000, HEAP_MAX), true);
});

test("a false alarm hides no growth, no full heap and no leak for long", () => {
  assert.equal(repeatsFalseAlarm(79, { bytes: 75, at: 0 }, 1000, HEAP_MAX), false);
  assert.equal(repeatsFalseAlarm(90, { bytes: 89, at: 0 }, 1000, HEAP_MAX), false);
  assert.equal(repeatsFalseAlarm(71, { bytes: 75, at: 0 }, 600_000, HEAP_MAX), false);
});
