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
    const ran = [];
    play(room, steps, (step) => {
      if (step.defer) others.defer(() => ran.push(step.defer), step.at);
      const shown = others.frame(step.frame);
      assert.equal(ran.splice(0).join(" "), step.runs ?? "", `the frame at ${step.frame}`);
      return shown;
    });
  });
}

for (const { name, steps } of VECTORS.prediction) {
  test(name, () => {
    const [room, sent] = [fakeHandle(), []];
    const own = predict(room, { state: ({ x }) => x, step: (x, input) => x + input, send: (batch) => sent.push(batch) });
    play(room, steps, (step) => {
      if (step.mark) own.markSeen(step.at);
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

test("a shot has the time of the picture that was clicked, not that of its step", () => {
  const [room, sent, clicked] = [fakeHandle(), [], []];
  const others = interpolate(room, ({ x }) => x);
  const own = predict(room, { state: () => 0, step: (x) => x, send: (batch) => sent.push(batch), others });
  let shot = null;
  for (let frame = 0; frame < 300; frame += 1) {
    // The target's position is the room's time.
    const time = 1000 + Math.floor(frame / 3) * 50;
    if (time !== room.time) room.push(time, { x: time, inputs: { applied: sent.length, period_ms: 50 } });
    const target = others.frame(frame * FRAME_MS);
    own.frame(frame * FRAME_MS, () => [{ shot }, (shot = null)][0]);
    if (frame < 30 || frame % 7 !== 0) continue;
    clicked.push((shot = Math.round(target)));
    own.markSeen();
  }
  assert.deepEqual(sent.filter(({ inputs }) => inputs[0].shot !== null).map(({ seen }) => seen[0]), clicked);
});

test("deferred calls are bounded without frames, and one that throws costs no other", () => {
  const [room, ran] = [fakeHandle(), []];
  const others = interpolate(room, ({ x }) => x);
  room.push(1000, { x: 0 });
  for (let index = 0; index < 300; index += 1) others.defer(() => (index === 100 ? assert.fail("broken") : ran.push(index)), 0);
  assert.equal(ran.length, 300 - 256);
  assert.throws(() => others.frame(0), /broken/);
  others.frame(10);
  assert.deepEqual(ran, Array.from({ length: 300 }, (_, index) => index).filter((index) => index !== 100));
});

test("inputs take effect within a second after the room has gone back, in the same or a new session", () => {
  const [period, lag] = [1000 / 60, 5];
  for (const isNewSession of [false, true]) {
    for (let savedAt = 130; savedAt < 200; savedAt += 3) {
      const [room, up, down] = [fakeHandle(), [], []];
      const own = predict(room, { state: ({ x }) => x, step: (x, input) => x + input, send: (batch) => up.push([frame + lag, batch]) });
      let [frame, server, saved, worksAt] = [0, { ticks: 0, x: 0, applied: 0, waiting: [] }, null, Infinity];
      for (; frame < 600; frame += 1) {
        if (frame === savedAt) saved = structuredClone(server);
        if (frame === 300) server = isNewSession ? { ...saved, applied: 0, waiting: [] } : saved;
        const isDown = frame >= 200 && frame < 300;
        while (up[0]?.[0] <= frame) {
          const { first, inputs } = up.shift()[1];
          const known = server.applied + server.waiting.length + 1 - first;
          if (!isDown && known >= 0) server.waiting.push(...inputs.slice(known));
        }
        if (!isDown) {
          // Only inputs that are made after the crash are negative.
          for (const input of server.waiting.splice(0, (server.waiting.length - 2) * period >= 150 ? 2 : 1)) {
            if (input < 0) worksAt = Math.min(worksAt, frame);
            [server.x, server.applied] = [server.x + input, server.applied + 1];
          }
          down.push([frame + lag, Math.floor((server.ticks += 1) * period), { x: server.x, inputs: { applied: server.applied, period_ms: period } }]);
        }
        while (down[0]?.[0] <= frame) room.push(...down.shift().slice(1));
        own.frame(frame * period, () => (frame >= 500 ? null : frame >= 300 ? -1 : 1));
      }
      assert((worksAt - 300) * period < 1000, `after ${worksAt - 300} frames, with a save in frame ${savedAt}`);
      assert.equal(own.state, server.x);
    }
  }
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

test("pending inputs are resent for the same user, but not for the next one", () => {
  for (const [moduleUserChanges, expected] of [[0, [1, 1]], [1, [1]]]) {
    const room = Object.assign(fakeHandle(), { moduleUserChanges: 0 });
    const sent = [];
    const send = ({ inputs }) => sent.push(...inputs);
    const own = predict(room, { state: ({ x }) => x, step: (x, run) => x + run, send });
    room.push(1000, { x: 0, inputs: { applied: 0, period_ms: 50 } });
    for (const now of [0, 20]) own.frame(now, () => 1);

    room.moduleUserChanges = moduleUserChanges;
    // An equal snapshot keeps the value's identity.
    room.push(2000, room.value);
    own.frame(1000, () => null);
    assert.deepEqual(sent, expected);
  }
});
