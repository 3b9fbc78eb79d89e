// faults.test.js: a handle of `sync` and a model of a room with its flow control, with seeded faults in mocked time.
import assert from "node:assert/strict";
import { beforeEach, test } from "node:test";
import { isDeepStrictEqual } from "node:util";
import { connect } from "../dunlin.js";
import { sync } from "../sync.js";
import { Dice, FakeRoom } from "../testing/fake-room.js";
import { fakeWebSocket } from "../testing/fake-socket.js";

const GRANT = { token: "T1", grace_ms: 60_000, ack_ms: 5_000 };
const ROUND_MS = 250;

let time;

beforeEach((t) => {
  t.mock.timers.enable({ apis: ["setTimeout", "setInterval", "Date"] });
  t.mock.method(Math, "random", () => 0);
  t.mock.method(performance, "now", () => Date.now());
  time = t.mock.timers;
});

/** A gate and a room with one member, as the protocol describes them. */
class Server {
  WebSocket = fakeWebSocket();
  room = new FakeRoom();
  units = {};
  /** Numbers of pushes and acknowledgements that pass before one is lost. */
  untilLoss = { push: -1, ack: -1 };
  received = 0;
  isSyncing = false;
  wantsSnapshot = false;
  snapshotAt = -Infinity;
  /** The room's time and the clock of each unacknowledged push. */
  unacked = [];

  async run(ms, change = () => {}) {
    for (let passed = 0; passed < ms; passed += ROUND_MS) {
      change();
      for (const message of this.WebSocket.last.takeMessages()) this.handle(message);
      if (this.isSyncing) this.round();
      await new Promise((resolve) => setImmediate(resolve));
      time.tick(ROUND_MS);
    }
  }

  handle({ id, route, json }) {
    this.received += 1;
    if (route === "Table.$sync") [this.isSyncing, this.wantsSnapshot, this.unacked] = [true, true, []];
    if (route !== "Table.$ack") this.WebSocket.last.answer(id, {});
    else if (this.untilLoss.ack-- !== 0) this.unacked = this.unacked.filter((push) => push.time > json.time);
  }

  round() {
    const [now, parts] = [Date.now(), { units: this.units }];
    if (this.wantsSnapshot) {
      if (now - this.snapshotAt < 1_000) return;
      [this.wantsSnapshot, this.snapshotAt] = [false, now];
      this.send(this.room.snapshot(parts));
    } else if (this.unacked.length > 0 && now - this.unacked[0].at >= 5_000) {
      this.unacked = this.unacked.map((push) => ({ ...push, at: now - 1_500 }));
      this.send(this.room.patch());
    } else if (!(now - this.unacked[0]?.at >= 1_500) && !isDeepStrictEqual(parts, this.room.parts)) {
      this.send(this.room.patch(parts));
    }
  }

  send(push) {
    this.unacked.push({ time: this.room.time, at: Date.now() });
    if (this.untilLoss.push-- !== 0) this.WebSocket.last.push("$patch", push);
  }

  reconnect(outcome) {
    this.WebSocket.last.lose();
    time.tick(1);
    if (outcome === "new") [this.received, this.isSyncing] = [0, false];
    this.WebSocket.last.welcome({ resume: { ...GRANT, outcome, received: this.received, sent: 0 } });
  }

  move() {
    this.wantsSnapshot = true;
  }

  crash() {
    [this.room, this.isSyncing] = [new FakeRoom({ stream: this.room.stream + 1 }), false];
    this.WebSocket.last.push("$room.lost", { service: "Table", room: "pond" });
  }
}

function start() {
  const server = new Server();
  const client = connect("ws://gate.test/", { WebSocket: server.WebSocket, now: () => Date.now(), reconnect: true, resume: true });
  server.WebSocket.last.welcome({ resume: GRANT });
  return { server, client, table: sync(client, "Table.join", "pond") };
}

test("whichever push or acknowledgement is lost, the value is right within 6 s after the last change", async () => {
  for (const [kind, count] of [["push", 10], ["ack", 5]]) {
    for (let passing = 0; passing < count; passing += 1) {
      const { server, client, table } = start();
      server.untilLoss[kind] = passing;
      let steps = 0;
      // The lost push is the last one, or the changes continue for a while.
      for (const more of [0, 8]) {
        const change = () => (server.units = { ann: (steps += 1) });
        while (server.untilLoss[kind] >= 0) await server.run(ROUND_MS, change);
        await server.run(more * ROUND_MS, change);
        await server.run(6_000);
        assert.deepEqual([table.value, table.isLive], [{ units: server.units }, true], `${kind} ${passing}, ${more} more`);
        server.untilLoss[kind] = passing;
      }
      client.close();
    }
  }
});

test("through resumes, gaps, new sessions, moves and crashes, `added` and `removed` alternate, and equal values cause no callback", async () => {
  for (let seed = 1; seed <= 10; seed += 1) {
    const [dice, shown, faults] = [new Dice(seed), new Map(), []];
    const { server, client, table } = start();
    client.on("error", (error) => faults.push(error));
    table.each((s) => s.units, {
      added(unit, key) {
        assert.ok(!shown.has(key));
        shown.set(key, unit);
      },
      changed(unit, key, before) {
        assert.ok(shown.get(key) === before && !isDeepStrictEqual(unit, before));
        shown.set(key, unit);
      },
      removed: (unit, key) => assert.ok(shown.get(key) === unit && shown.delete(key)),
    });
    const change = () => {
      if (dice.below(3) === 0) delete server.units[dice.below(12)];
      else server.units[dice.below(12)] = dice.value(2);
    };
    const reconnects = ["resumed", "gap", "new"].map((outcome) => () => server.reconnect(outcome));
    for (let step = 0; step < 25; step += 1) {
      dice.pick([...reconnects, () => server.move(), () => server.crash(), () => (server.untilLoss.push = 0)])();
      await server.run(dice.below(10) * ROUND_MS, dice.below(3) ? change : undefined);
    }
    server.untilLoss.push = -1;
    await server.run(15_000);
    assert.deepEqual([faults, Object.fromEntries(shown), table.isLive], [[], server.units, true], `seed ${seed}`);
    client.close();
  }
});
