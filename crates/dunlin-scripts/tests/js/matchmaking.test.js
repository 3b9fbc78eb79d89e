// One suite for `dunlin/testing` and for a real node on each engine: a queue's match, and its spectators. On a real
// node, also `find` for players who reload, open a second tab, or are offline.

import assert from "node:assert/strict";
import { after, afterEach, before, describe, test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { sync } from "../../../../clients/web/sync.js";
import { FakeHost } from "./fake-host.js";
import { RealHost } from "./real-host.js";
import { eventually } from "./real-node.js";

/** @typedef {any} Host A `FakeHost` or a `RealHost`. */

describe("dunlin/testing", () => testMatches(new FakeHost("matchmaking")));

for (const engine of /** @type {const} */ (["Node", "QuickJS"])) {
  describe(`a real node with ${engine}`, () => {
    const host = new RealHost("matchmaking", engine);
    before(() => host.start());
    afterEach(() => host.node.closeClients());
    after(() => host.node.remove());
    testMatches(host);
    testFind(host.node);
  });
}

/** @param {Host} host @param {() => unknown} read @param {unknown} expected */
function becomes(host, read, expected) {
  return host.eventually(async () => assert.deepEqual(await read(), expected));
}

/** A user has one match at a time, so each test has its own players. @param {Host} host */
function testMatches(host) {
  /** @param {string} first @param {string} second */
  function openMatch(first, second) {
    const teams = [[{ userId: first, rating: 10.5 }], [{ userId: second, rating: -3 }]];
    return host.open("Ranked", { match: { mode: "solo", teams } });
  }

  test("a match admits only its players, and starts once they all are members", async () => {
    const room = await openMatch("ann", "bob");
    await room.join("ann");
    const ann = await room.join("ann");
    await becomes(host, () => ann.view, { hasStarted: false, name: "ann", notes: ["solo by the server", "ann replaced"] });
    await assert.rejects(room.join("eve"), { code: 409, reason: "full" });

    const bob = await room.join("bob");
    await becomes(host, () => [ann.view.hasStarted, ann.view.notes.slice(2)], [true, ["ann 10.5, bob -3 with 2"]]);
    await bob.leave();
    await becomes(host, () => ann.view.notes.at(-1), "bob closed");
    await assert.rejects(room.join("eve"), { code: 403 });
  });

  test("a player returns after a closed session, but not after leaving on purpose", async () => {
    const room = await openMatch("cat", "dan");
    const cat = await room.join("cat");
    const first = await room.join("dan");
    await becomes(host, () => cat.view?.hasStarted, true);
    await first.leave();
    await becomes(host, () => cat.view.notes.slice(2), ["dan closed"]);

    await (await room.join("dan")).quit();
    await becomes(host, () => cat.view.notes.slice(2), ["dan closed", "dan left"]);
    await assert.rejects(room.join("dan"), { code: 403 });
  });

  test("a returning player whom `onJoin` rejects is no longer part of the match", async () => {
    const room = await openMatch("hal", "cheat");
    const hal = await room.join("hal");
    const cheat = await room.join("cheat");
    await becomes(host, () => hal.view?.hasStarted, true);
    await cheat.leave();
    await becomes(host, () => hal.view.notes.slice(2), ["cheat closed"]);

    await assert.rejects(room.join("cheat"), { code: 409 });
    await assert.rejects(room.join("cheat"), { code: 403 });
  });

  test("a spectator sees the shared parts and events, and can do nothing else", async () => {
    const room = await openMatch("fay", "gus");
    const fay = await room.join("fay");
    await room.join("gus");
    await assert.rejects(room.watch("eve"), { code: 403 });
    const zoe = await room.watch("zoe");
    await assert.rejects(room.watch("yan"), { code: 409, reason: "full" });

    const notes = ["solo by the server", "fay 10.5, gus -3 with 2"];
    await becomes(host, () => zoe.view, { hasStarted: true, name: null, notes });
    await fay.request("shout", "check");
    await becomes(host, () => zoe.events, [{ name: "news", data: "check" }]);
    await assert.rejects(zoe.request("shout", "boo"), { code: 409, reason: "not_in_room" });
  });
}

/** @param {import("./real-node.js").RealNode} node */
function testFind(node) {
  /** Loads a page that stores no key. @param {string} userId @param {string} test Keeps the tests' rooms apart. */
  async function load(userId, test) {
    const { client, setOnline } = await node.connect(userId);
    const key = await client.request("Pair.find", { filter: { test } });
    const room = sync(client, "Pair.joinExisting", key);
    await eventually(() => assert.ok(room.value));
    return { key, room, setOnline };
  }

  test("a pair that reloads gets its match back", async () => {
    const ann = await load("ann", "reload");
    const bob = await load("bob", "reload");
    assert.equal(bob.key, ann.key);
    // The matchmaker no longer takes their calls for retries.
    await sleep(16_000);

    ann.setOnline(false);
    assert.equal((await load("ann", "reload")).key, ann.key);
    bob.setOnline(false);
    const reloaded = await load("bob", "reload");
    assert.equal(reloaded.key, ann.key);
    await eventually(() => assert.deepEqual(reloaded.room.value.users, ["ann", "bob"]));
  });

  test("a user with two tabs isn't matched against themselves", async () => {
    await load("cat", "tabs");
    const second = await load("cat", "tabs");
    await sleep(1000);

    const dan = await load("dan", "tabs");
    assert.equal(dan.key, second.key);
    await eventually(() => assert.deepEqual(dan.room.value.users, ["cat", "dan"]));
  });

  test("a newcomer isn't paired with a player who is offline, until that player is back", async () => {
    const fay = await load("fay", "offline");
    fay.setOnline(false);
    await sleep(5000);

    const gus = await load("gus", "offline");
    assert.notEqual(gus.key, fay.key);
    assert.equal((await load("hal", "offline")).key, gus.key);

    fay.setOnline(true);
    await eventually(() => assert.equal(fay.room.status.state, "live"));
    assert.equal((await load("ivy", "offline")).key, fay.key);
  });
}
