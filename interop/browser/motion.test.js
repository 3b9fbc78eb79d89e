// motion.test.js: the interpolation of the page of `dunlin new --game`, on a clock that the tests set.
import assert from "node:assert/strict";
import { test } from "node:test";
import { DELAY_MS, Motion, between } from "../../crates/dunlin-cli/templates/game/page/motion.js";

/** A duck that swims one unit in each millisecond of the room. */
const ducksAt = (time) => ({ ann: { at: [time, 0] } });

function drawn(motion) {
  const { before, after, share } = motion.now();
  return between(before, after, share)[0].at[0];
}

test("a duck moves evenly although its values arrive unevenly", (t) => {
  let now = 0;
  t.mock.method(performance, "now", () => now);
  const motion = new Motion();
  const arrivals = Array.from({ length: 40 }, (_, tick) => ({ time: 7000 + tick * 50, at: tick * 50 + [20, 45, 0, 35, 5][tick % 5] }));
  const places = [];
  for (; now < 2000; now += 10) {
    while (arrivals[0]?.at <= now) motion.add(arrivals[0].time, ducksAt(arrivals.shift().time));
    if (now >= 200) places.push(drawn(motion));
  }
  const steps = places.slice(1).map((place, frame) => place - places[frame]);
  assert(steps.every((step) => step > 8 && step < 12), String(steps));
});

test("a duck stops at its last value, and jumps into a room whose clock begins again", (t) => {
  let now = 0;
  t.mock.method(performance, "now", () => now);
  const motion = new Motion();
  assert.equal(motion.now(), null);
  for (; now <= 200; now += 50) motion.add(7000 + now, ducksAt(7000 + now));
  now += 10 * DELAY_MS;
  assert.equal(drawn(motion), 7200);
  motion.add(50, ducksAt(50));
  assert.equal(drawn(motion), 50);
});
