// One suite for `dunlin/testing` and for a real node on each engine: rounds, dropped players and locks.

import assert from "node:assert/strict";
import { after, afterEach, before, describe, test } from "node:test";
import { FakeHost } from "./fake-host.js";
import { RealHost } from "./real-host.js";

/** @typedef {any} Host A `FakeHost` or a `RealHost`. */

// The last one changes a setting.
const suites = [testRounds, testHooks, testLocks, testExpiry];
const FULL = { code: 409, reason: "full" };

describe("dunlin/testing", () => {
  for (const suite of suites) suite(new FakeHost("presence"));
});

for (const engine of /** @type {const} */ (["Node", "QuickJS"])) {
  describe(`a real node with ${engine}`, () => {
    const host = new RealHost("presence", engine);
    before(() => host.start());
    afterEach(() => host.node.closeClients());
    after(() => host.node.remove());
    for (const suite of suites) suite(host);
  });
}

/** @param {Host} host @param {string} service @param {object} [options] */
async function seat(host, service, options) {
  const room = await host.open(service, { options });
  return { room, ann: await room.join("ann"), bob: await room.join("bob") };
}

/** @param {Host} host @param {() => unknown} read @param {unknown} expected */
function becomes(host, read, expected) {
  return host.eventually(async () => assert.deepEqual(await read(), expected));
}

/** @param {Host} host */
function testRounds(host) {
  for (const service of ["Porch", "SlowPorch"]) {
    test(`${service} shows who is away, without a call`, async () => {
      const { room, ann, bob } = await seat(host, service);
      const cat = await room.join("cat");
      await becomes(host, () => bob.view.away, []);

      bob.disconnect();
      await becomes(host, () => ann.view.away, ["bob"]);
      cat.disconnect();
      await becomes(host, () => ann.view.away.toSorted(), ["bob", "cat"]);

      await bob.reconnect();
      await becomes(host, () => [ann.view.away, bob.view.away], [["cat"], ["cat"]]);
      await cat.reconnect();
      await becomes(host, () => [ann.view.away, cat.view.away], [[], []]);
    });
  }

  test("parts follow members and timers, but not the time alone", async () => {
    const { room, ann, bob } = await seat(host, "Porch");
    await becomes(host, () => ann.view.others, 1);
    await bob.leave();
    await becomes(host, () => ann.view.others, 0);

    await ann.request("ring", 600_000);
    await becomes(host, () => ann.view.due, true);
    const due = await ann.request("ring", 100);
    await host.idle(room, 1000);
    await becomes(host, () => [ann.view.due, ann.view.time >= due], [false, true]);

    await host.idle(room, 1000);
    const { time } = ann.view;
    await host.idle(room, 500);
    assert.equal(ann.view.time, time);
  });
}

/** @param {Host} host */
function testHooks(host) {
  const PAIR = ["bob dropped, false", "bob is back, true"];

  test("`onDrop` runs after a second, and `onReconnect` before the player's next message", async () => {
    const { room, ann, bob } = await seat(host, "Duel");
    await becomes(host, () => ann.view, { notes: [], isPaused: false });
    bob.disconnect();
    assert.deepEqual(ann.view.notes, []);

    await room.advance(1000);
    await becomes(host, () => ann.view, { notes: ["bob dropped, false"], isPaused: true });
    bob.reconnect();
    assert.deepEqual(await bob.request("notes"), PAIR);
    await becomes(host, () => ann.view, { notes: PAIR, isPaused: false });
  });

  test("a user's sessions are one player", async () => {
    const { room, ann, bob } = await seat(host, "Duel");
    const otherTab = await room.join("bob");
    bob.disconnect();
    await host.idle(room, 1500);
    assert.deepEqual(await ann.request("notes"), []);

    await otherTab.leave();
    await room.advance(1000);
    await becomes(host, () => ann.view.notes, ["bob dropped, false"]);
    await room.join("bob");
    await becomes(host, () => ann.view.notes, PAIR);
  });

  test("a player who forfeits comes back as a new one", async () => {
    const { room, ann, bob } = await seat(host, "Duel", { forfeitMs: 100 });
    bob.disconnect();
    await room.advance(1100);
    await becomes(host, () => ann.view.notes, ["bob dropped, false", "bob removed"]);

    const again = await room.join("bob");
    assert.deepEqual(await again.request("notes"), ["bob dropped, false", "bob removed"]);
  });

  test("an `onDrop` that throws is reported, and isn't retried", async () => {
    const { room, ann } = await seat(host, "Duel");
    const bug = await room.join("bug");
    bug.disconnect();
    await host.reports(room.advance(1000), /a bug in onDrop/);

    await bug.reconnect();
    await becomes(host, () => ann.view.notes, ["bug dropped, false", "bug is back, true"]);
  });

  test("a crash doesn't repeat `onDrop`, and the player's new session gets `onReconnect`", async () => {
    const { room, ann, bob } = await seat(host, "Duel");
    bob.disconnect();
    await room.advance(1000);
    await becomes(host, () => ann.view.notes, ["bob dropped, false"]);

    await host.crash(room, "bob dropped");
    await bob.reconnect();
    // On a busy machine, Ann may be late enough for her own hooks.
    await becomes(host, () => ann.view.notes.filter((/** @type {string} */ note) => note.startsWith("bob")), PAIR);
  });
}

/** @param {Host} host */
function testLocks(host) {
  /** A new room takes a moment to appear in lists. @param {any} room @param {string[]} users */
  async function reserve(room, ...users) {
    for (const user of users) await becomes(host, () => room.reserve(user), true);
  }

  test("a reserved seat is kept from others, until a lock cancels it", async () => {
    const { room, ann } = await seat(host, "Arena");
    await reserve(room, "cat", "dan");
    await assert.rejects(room.join("eve"), FULL);
    await room.join("cat");

    await ann.request("resize", 0);
    await assert.rejects(room.join("dan"), FULL);
    assert.equal(await room.reserve("dan"), false);
  });

  test("a room that locks itself in `onJoin` admits no further player", async () => {
    const room = await host.open("Arena", { options: { locksAt: 2 } });
    const users = ["ann", "bob", "cat", "dan"];
    await reserve(room, ...users);

    const joins = await Promise.allSettled(users.map((user) => room.join(user)));
    assert.deepEqual(joins.map((join) => (join.status === "fulfilled" ? 0 : join.reason.code)).sort(), [0, 0, 409, 409]);
  });

  test("a room that shrinks keeps the latest reservations that fit", async () => {
    const { room, ann } = await seat(host, "Arena");
    await reserve(room, "cat", "dan");
    await ann.request("resize", 3);
    await assert.rejects(room.join("cat"), FULL);
    await room.join("dan");
  });

  test("a member's own reservation outlasts a lock, but not its removal", async () => {
    const { room, ann, bob } = await seat(host, "Arena");
    await room.join("cat");
    await reserve(room, "bob", "cat");
    await ann.request("resize", 0);
    await ann.request("kick", "cat");
    await bob.leave();
    await becomes(host, () => ann.view.count, 1);

    await assert.rejects(room.join("cat"), FULL);
    await room.join("bob");
  });
}

/** @param {Host} host */
function testExpiry(host) {
  test("a player who stays away leaves when the session expires", async () => {
    await host.setResumeGrace(5000);
    const { room, ann, bob } = await seat(host, "Duel");
    bob.disconnect();
    await room.advance(5000);
    await becomes(host, () => ann.view.notes, ["bob dropped, false", "bob closed"]);
  });
}
