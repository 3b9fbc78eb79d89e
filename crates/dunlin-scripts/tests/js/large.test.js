// A state of many megabytes on Node.

import assert from "node:assert/strict";
import { test } from "node:test";
import { beat, pulse } from "../../js/node/pulse.js";
import { StateCodec } from "../../js/node/state/codec.js";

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
