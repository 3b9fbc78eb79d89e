// Tests the connection's state machine alone, with all sequences of events that its driver can produce.
import assert from "node:assert/strict";
import { test } from "node:test";

import { Connection } from "../src/dunlin/connection.js";
import { DunlinError } from "../src/dunlin/errors.js";

const LENGTH = 6;

/** The arrows of the diagram, apart from those that start at any phase. */
const TRANSITIONS = {
  waiting: { open: "connecting", check: "connecting" },
  connecting: { admit: "connected", lose: "waiting", timeout: "waiting", stop: "waiting" },
  connected: { switch: "switching", lose: "waiting", startOver: "waiting", stop: "leaving" },
  switching: {
    admit: "connected", delay: "connecting", lose: "waiting", startOver: "waiting", timeout: "waiting", stop: "waiting",
  },
  leaving: { idle: "waiting", drain: "waiting", lose: "waiting", startOver: "waiting" },
  cached: { show: "restoring" },
  restoring: { stored: "connecting" },
};
/** The timer that limits each phase in which the client waits. */
const TIMERS = { waiting: "retry", connecting: "handshake", switching: "switch", leaving: "away", restoring: "retry" };

Error.stackTraceLimit = 0;

const AWAY = new DunlinError("away", "");
const ANY_TIME = [{ type: "check" }, { type: "cache" }, { type: "lose", error: new DunlinError("closed", "") }];
const FROM_SOCKET = [
  { type: "admit", resume: null, isNew: true },
  { type: "lose", error: new DunlinError("lost", "") },
  { type: "startOver", error: new DunlinError("lost", ""), isLogin: false },
  { type: "stop", error: AWAY, delay: 50 },
  { type: "handOver", error: AWAY, delay: 50 },
];
const BY_PHASE = { connected: [{ type: "switch" }], leaving: [{ type: "idle" }], cached: [{ type: "show" }] };

/** A machine, and what its effects have left running. */
class Model {
  machine = new Connection(
    { minDelay: 500, maxDelay: 30_000, attempts: 2, minUptime: 5_000 },
    { connectTimeout: 10_000 },
  );
  timers = new Map();
  sockets = 0;
  isReading = false;
  now = 0;

  /** Timers appear by name. */
  get choices() {
    if (this.isReading) return [true, false].map((isTaken) => ({ type: "stored", isTaken }));
    const fromSocket = this.sockets > 0 ? FROM_SOCKET : [];
    return [...ANY_TIME, ...fromSocket, ...(BY_PHASE[this.machine.phase] ?? []), ...this.timers.keys()];
  }

  step(choice) {
    const { event = choice, delay = 0 } = this.timers.get(choice) ?? {};
    this.timers.delete(choice);
    this.now += delay;

    const from = this.machine.phase;
    const effects = this.machine.handle(event, { now: this.now, pace: Infinity, random: () => 0.5 });
    this.isReading = effects.some(({ type }) => type === "readStore");
    for (const effect of effects) {
      if (effect.type === "setTimer") this.timers.set(effect.name, effect);
      if (effect.type === "clearTimer") this.timers.delete(effect.name);
      if (effect.type === "dial") this.sockets += 1;
      if (effect.type !== "release") continue;
      this.timers.clear();
      this.sockets = event.type === "switch" ? 1 : 0;
    }
    return { from, event, effects, to: this.machine.phase };
  }
}

function assertSound(model, { from, effects, to }) {
  const hasSocket = ["connecting", "connected", "switching", "leaving"].includes(to);
  assert.equal(model.sockets, Number(hasSocket), `sockets from ${from} to ${to}`);
  if (to in TIMERS && !model.isReading) assert.ok(model.timers.has(TIMERS[to]), `no timer from ${from} to ${to}`);
  if (to === "closed" || to === "cached") assert.equal(model.timers.size, 0);
  if (from === "closed") assert.ok(to === "closed" && effects.length === 0);
}

test("the machine takes exactly the diagram's transitions, with one socket at most and a timer for each wait", () => {
  const seen = new Set();
  const visit = (choices) => {
    const model = new Model();
    let step = model.step({ type: "open" });
    for (const choice of choices) step = model.step(choice);
    assertSound(model, step);

    const { from, event, to } = step;
    if (![from, "cached", "closed"].includes(to)) seen.add(`${from} ${event.type} ${to}`);
    if (choices.length === LENGTH || from === "closed") return;
    for (const choice of model.choices) visit([...choices, choice]);
  };
  visit([]);

  const arrows = Object.entries(TRANSITIONS).flatMap(([from, targets]) =>
    Object.entries(targets).map(([event, to]) => `${from} ${event} ${to}`),
  );
  assert.deepEqual(seen, new Set(arrows));
});
