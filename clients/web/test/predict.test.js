// predict.test.js: interpolation and prediction with the vectors that all clients pass, and on a simulated link with jitter.
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";
import { interpolate, mix, predict } from "../predict.js";

const VECTORS = JSON.parse(readFileSync(new URL("../../../interop/golden/prediction-vectors.json", import.meta.url), "utf8"));
const FRAME_MS = 1000 / 60;

/** The members of a handle of sync.js that predict.js uses. */
function fakeHandle() {
  const listeners = new Set();
  return {
    subscribe: (fn) => listeners.add(fn) && (() => listeners.delete(fn)),
    push(time, value) {
      Object.assign(this, { time, value, isLive: true });
      for (const fn of listeners) fn(value);
    },
  };
}

function play(room, steps, frame) {
  for (const step of steps) {
    if ("push" in step) room.push(step.push, { x: step.x, inputs: { applied: step.applied, period_ms: step.period_ms } });
    else if (step.outage) room.isLive = false;
    else {
      const shown = frame(step);
      assert(step.shows === null ? shown === undefined : Math.abs(shown - step.shows) < 0.001, `the frame at ${step.frame} shows ${shown}`);
    }
  }
}

for (const { name, steps } of VECTORS.interpolation) {
  test(name, () => {
    const room = fakeHandle();
    const others = interpolate(room, ({ x }) => x);
    play(room, steps, (step) => others.frame(step.frame));
  });
}

for (const { name, steps } of VECTORS.prediction) {
  test(name, () => {
    const [room, sent] = [fakeHandle(), []];
    const own = predict(room, { state: ({ x }) => x, step: (x, input) => x + input, send: (batch) => sent.push(batch) });
    play(room, steps, (step) => {
      const shown = own.frame(step.frame, () => step.input);
      assert.deepEqual(sent.splice(0), step.sends ? [step.sends] : [], `the frame at ${step.frame}`);
      return shown;
    });
  });
}

test("others keep their speed within 6 % at any period, with 40 ms of jitter", () => {
  for (const [tick, round] of [[16, 16], [16, 50], [33, 50], [50, 50], [120, 50], [400, 50]]) {
    const room = fakeHandle();
    const others = interpolate(room, ({ x }) => x);
    let [seed, sentAt, arrivesAt, before] = [1, 0, 0, 0];
    for (let now = 0; now < 30_000; now += FRAME_MS) {
      while (arrivesAt <= now) {
        const x = Math.floor(sentAt / tick) * tick;
        if (x !== room.value?.x) room.push(x, { x });
        seed = (seed * 16807) % 2147483647;
        sentAt += round;
        arrivesAt = Math.max(arrivesAt, sentAt + 55 + (seed % 40));
      }
      const shown = others.frame(now);
      assert(shown >= before, `the picture goes back at ${now} ms`);
      if (now > 3000) assert(Math.abs((shown - before) / FRAME_MS - 1) < 0.06, `a step of ${shown - before} at ${now} ms, with ticks of ${tick} ms`);
      if (now > 3000) assert(now - shown < 95 + tick + round + 2 * FRAME_MS + 20, `${now - shown} ms late with ticks of ${tick} ms`);
      before = shown;
    }
  }
});

test("an input has the time of the picture, and a closed interpolation takes no more values", () => {
  const [room, sent] = [fakeHandle(), []];
  const others = interpolate(room, ({ x }) => x);
  const own = predict(room, { state: ({ x }) => x, step: (x) => x, send: (batch) => sent.push(batch), confirmation: ({ mine }) => mine, others });
  room.push(1000, { x: 1, mine: { applied: 0, period_ms: 50 } });
  for (const now of [0, 20]) {
    others.frame(now);
    own.frame(now, () => 0);
  }
  assert.deepEqual(sent, [{ first: 1, inputs: [0], seen: [969] }]);
  others.close();
  room.push(1050, { x: 2 });
  assert.equal(others.frame(5000), 1);
});

test("a step that results in NaN does not outlast the state that confirms it", () => {
  for (const bad of [NaN, Infinity]) {
    const room = fakeHandle();
    const own = predict(room, { state: ({ me }) => me, step: ({ at }, run) => ({ at: [at[0] + run] }), send() {} });
    room.push(1000, { me: { at: [1] }, inputs: { applied: 0, period_ms: 50 } });
    for (const now of [0, 20]) own.frame(now, () => bad);
    room.push(1050, { me: { at: [2] }, inputs: { applied: 1, period_ms: 50 } });
    for (const now of [40, 200]) assert.deepEqual(own.frame(now, () => null), { at: [2] });
  }
});

test("the default mix blends numbers, and takes all else from the first value", () => {
  const from = { at: [0, 10], name: "ann", gone: { x: 1 }, held: null, kind: 1 };
  const to = { at: [10, 20, 30], name: "bob", added: 1, held: { x: 1 }, kind: "one" };
  assert.deepEqual(mix(from, to, 0.25), { ...from, at: [2.5, 12.5] });
});
