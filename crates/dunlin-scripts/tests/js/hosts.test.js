// One suite for `dunlin/testing` and for a real node, so that the two can't drift. It uses each hook and method,
// together with presence.test.js and matchmaking.test.js.

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { after, afterEach, before, describe, test } from "node:test";
import { FakeHost } from "./fake-host.js";
import { RealHost } from "./real-host.js";

process.env.SCRIPT_GREETING = "hello";

const suites = [testEntering, testLeaving, testMessages, testValues, testTime, testOtherRooms, testCrashes, testDeployments];

describe("dunlin/testing", () => {
  for (const suite of suites) suite(new FakeHost("first"));
});

describe("a real node", () => {
  const host = new RealHost("first");
  before(() => host.start());
  afterEach(() => host.node.closeClients());
  after(() => host.node.remove());
  for (const suite of suites) suite(host);
});

test("the rooms of this suite use each member of `Room` and `Client`", () => {
  const read = (path) => readFileSync(new URL(path, import.meta.url), "utf8");
  const declarations = read("../../js/dunlin.d.ts").match(/export (class Room<.*>|interface Client) \{[^]*?\n {2}\}/g).join();
  const members = Array.from(declarations.matchAll(/^ {4}(?:static |readonly )?(\w+)/gm), (match) => match[1]);
  const words = new Set(["first", "handles", "matchmaking", "migrated", "presence"].map((name) => read(`rooms/${name}.ts`)).join(" ").match(/\w+/g));

  assert.ok(members.length > 30);
  assert.deepEqual(members.filter((member) => !words.has(member)), []);
});

/** Opens a full table. */
async function seat(host, options) {
  const room = await host.open("Table", { options });
  return { room, ann: await room.join("ann"), bob: await room.join("bob") };
}

const becomes = (host, read, expected) => host.eventually(async () => assert.deepEqual(await read(), expected));

function testEntering(host) {
  test("`onCreate` gets its options and its caller, and can reject", async () => {
    const byServer = await (await host.open("Table", { options: { stake: 5 } })).join("bob");
    const byAnn = await (await host.open("Table", { creator: "ann" })).join("bob");
    assert.deepEqual(await byServer.request("created"), { stake: 5, isServer: true });
    assert.deepEqual(await byAnn.request("created"), { stake: 1, isServer: false, userId: "ann" });

    await assert.rejects(host.open("Table", { options: { stake: -1 } }), { code: 400, message: "negative stake" });
    await assert.rejects(host.open("Race", { creator: "ann" }), { code: 403, reason: "server_creates" });
  });

  test("`onAuth` and `onJoin` decide who becomes a member", async () => {
    const room = await host.open("Table");
    await assert.rejects(room.join("eve", { password: "wrong" }), { code: 403, message: "not allowed to join" });
    await assert.rejects(room.join("eve", { password: "old" }), { code: 401, reason: "expired" });
    await assert.rejects(room.join("eve", { mood: "rude" }), { code: 422 });

    const ann = await room.join("ann", { mood: "loud" }, { claims: { role: "host" } });
    const { method, ...joined } = ann.joined;
    assert.match(method, /^join/);
    assert.deepEqual(joined, { role: "host", at: 7, hasKey: true, others: 0 });
    assert.deepEqual(ann.events, [{ name: "hello", data: "ann" }]);
    await becomes(host, () => ann.view.notes, []);
  });

  test("a full or locked room admits only a member's newer session", async () => {
    const { room, ann, bob } = await seat(host);
    await assert.rejects(room.join("cat"), { code: 409, reason: "full" });
    await ann.request("resize", 3);
    await room.join("cat");
    await ann.request("resize", 0);
    await assert.rejects(room.join("dan"), { code: 409, reason: "full" });

    await room.join("bob");
    await becomes(host, () => [ann.view.notes, bob.isMember], [["bob replaced, 2 left"], false]);
  });

  test("a second tab gets its own seat, but replaces a session that is away", async () => {
    const room = await host.open("Table");
    const ann = await room.join("ann");
    await ann.request("resize", 9);
    (await room.join("ann")).disconnect();
    await becomes(host, () => ann.request("clients"), [["ann", true, true], ["ann", false, false]]);

    await room.join("ann");
    await becomes(host, () => [ann.view.notes, ann.isMember], [["ann replaced, 1 left"], true]);
  });
}

function testLeaving(host) {
  test("a client that is away keeps its seat and its events, until it leaves", async () => {
    const { ann, bob } = await seat(host);
    bob.disconnect();
    await becomes(host, () => ann.request("clients"), [["ann", true, true], ["bob", false, false]]);
    await ann.request("announce", "news");
    assert.deepEqual(bob.events, []);

    bob.reconnect();
    await becomes(host, () => bob.events.map(({ data }) => data), ["others", null, "last"]);
    await bob.leave();
    await becomes(host, () => ann.view.notes, ["bob closed, 1 left"]);
  });

  test("a client that leaves with `afterSync` keeps the state from before `onLeave`", async () => {
    const { room, ann, bob } = await seat(host);
    assert.equal(await ann.request("kick", "bob"), 1);
    await becomes(host, () => [bob.isMember, bob.view.notes], [false, ["kick"]]);
    await assert.rejects(bob.request("echo"), { code: 409, reason: "not_in_room" });

    await room.join("cat", { mood: "shy" });
    await becomes(host, () => ann.view.notes, ["kick", "bob removed, 1 left", "cat removed, 1 left"]);
  });

  test("a removed client doesn't see what the handler changes next", async () => {
    const { ann, bob } = await seat(host);
    await becomes(host, () => bob.view?.notes, []);

    await ann.request("confide", "bob");
    await becomes(host, () => [bob.isMember, ann.view.notes], [false, ["secret", "bob removed, 1 left"]]);
    assert.deepEqual(bob.view.notes, []);
  });

  test("only the first `leave` decides whether a client receives a last state", async () => {
    for (const afterSync of [false, true]) {
      const { ann, bob } = await seat(host);
      await becomes(host, () => bob.view?.notes, []);

      await ann.request("kickTwice", ["bob", afterSync]);
      await becomes(host, () => [bob.isMember, ann.view.notes], [false, ["kick", "bob removed, 1 left"]]);
      assert.deepEqual(bob.view.notes, afterSync ? ["kick"] : []);
    }
  });

  test("`end` sends the final state, and then runs `onLeave` and `onDispose`", async () => {
    const office = await host.open("Office");
    const clerk = await office.join("clerk");
    const { room, ann, bob } = await seat(host, { journal: office.key });

    assert.equal(await ann.request("end"), "bye");
    await becomes(host, () => [bob.isMember, bob.view.notes], [false, ["end"]]);
    await becomes(host, () => clerk.view.notes, [["end", "ann ended, 0 left", "bob ended, 0 left"]]);
    await assert.rejects(bob.request("echo"), { code: 409, reason: "not_in_room" });
    await assert.rejects(room.join("cat"), { code: 404, reason: "no_room" });
  });
}

function testMessages(host) {
  test("a handler gets JSON, and its failure undoes nothing", async () => {
    const { ann } = await seat(host);
    assert.deepEqual(await ann.request("echo"), {});
    await assert.rejects(async () => ann.request("echo", [new Set([1])]), /body\.0.* Set: use/);
    assert.equal(await ann.request("greeting"), "hello");

    await assert.rejects(ann.request("missing"), { code: 404 });
    await assert.rejects(ann.request("fail", 409), { code: 409, message: "not now", reason: "busy" });
    await assert.rejects(ann.request("fail", 500));
    await becomes(host, () => ann.view.notes, [409, 500]);
  });

  test("handlers run one at a time, even across `await`", async () => {
    const { ann, bob } = await seat(host);
    assert.deepEqual(await Promise.all([ann.request("slow", "a"), bob.request("slow", "b")]), [null, null]);
    await host.eventually(() => assert.match(ann.view.notes.join(""), /^(aabb|bbaa)$/));
  });

  test("events reach their recipients in order, with `afterSync` last", async () => {
    const { ann, bob } = await seat(host);
    await assert.rejects(ann.request("announce", "$news"));
    await ann.request("announce", "news");
    await becomes(host, () => ann.events.map(({ data }) => data), [["you"], null, "last"]);
    await becomes(host, () => bob.events.map(({ data }) => data), ["others", null, "last"]);
  });
}

function testValues(host) {
  test("parts and responses show instances, dates and collections", async () => {
    const { ann, bob } = await seat(host);
    const samples = {
      player: { wins: 0 },
      deck: { left: 1 },
      at: "1970-01-01T00:00:00.000Z",
      gold: "18446744073709551616",
      cells: [1, -1],
      bytes: [97],
      tags: ["b", "a"],
      ranks: { zoe: 1, ["__proto__"]: 2, abe: 3 },
      numbers: [0, 0.1, null, NaN, Infinity],
      cut: "\ufffd",
    };
    assert.deepEqual(await ann.request("samples"), { ...samples, bytes: Uint8Array.of(97), numbers: [0, 0.1, null] });
    await becomes(host, () => ann.view, { notes: [], samples, me: "ann" });
    await becomes(host, () => bob.view.me, "bob");
    assert.deepEqual(Object.keys(ann.view.samples.ranks), ["__proto__", "abe", "zoe"]);
  });

  test("a timer rejects data that JSON would change", async () => {
    const { ann } = await seat(host);
    for (const name of ["player", "at", "gold", "cells", "tags", "ranks", "numbers"]) {
      assert.match(await ann.request("scheduleOdd", name), /cannot send `data.value/);
    }
    assert.equal(await ann.request("scheduleOdd", "missing"), "accepted");
  });
}

function testTime(host) {
  for (const method of ["setTimer", "setDeadline", "setTurnDeadline"]) {
    test(`\`${method}\` fires once, unless it is replaced or canceled`, async () => {
      const { room, ann } = await seat(host);
      assert.equal(await ann.request("schedule", [method, "ring:a", 600_000, "replaced"]), true);
      await ann.request("schedule", [method, "ring:b", 600_000, "canceled"]);
      await ann.request("schedule", [method, "ring:c", 0]);
      await becomes(host, () => ann.view.notes, [null]);

      await ann.request("schedule", [method, "ring:a", 30, { n: 1 }]);
      await room.advance(30);
      await becomes(host, () => ann.view.notes, [null, { n: 1 }]);
      assert.deepEqual(await ann.request("cancel", "ring:a"), ["undefined", false]);
      assert.deepEqual(await ann.request("cancel", "ring:b"), ["number", true]);
      assert.deepEqual(await ann.request("cancel", "ring:b"), ["undefined", false]);
    });
  }

  test("a deadline that throws is retried", async () => {
    const { room, ann } = await seat(host);
    await ann.request("schedule", ["setDeadline", "flaky", 10]);
    await host.reports(room.advance(10), /Error: flaky/);
    await room.advance(1000);
    await becomes(host, () => ann.view.notes, ["retried"]);
  });

  test("ticks apply inputs in order, and skip those that fail", async () => {
    const room = await host.open("Race");
    const ann = await room.join("ann");
    for (const meters of [1, -1, "far", 2]) ann.input(meters);

    await host.reports(room.advance(100), /toFixed is not a function/);
    await room.advance(100);
    await becomes(host, () => ann.view.steps, [["ann", "1", 16.666667], ["ann", "2", 16.666667]]);
    assert.equal(ann.view.tickMs, 16.666667);
  });
}

function testOtherRooms(host) {
  test("a room calls another as the server, with or without waiting", async () => {
    const office = await host.open("Office");
    const clerk = await office.join("clerk");
    const { ann } = await seat(host, { journal: office.key });

    assert.deepEqual(await ann.request("note", "now"), { isServer: true });
    await assert.rejects(ann.request("note", "spam"), { code: 429, message: "no spam", reason: "spam" });
    await ann.request("noteLater");
    await becomes(host, () => clerk.view.notes, ["now", "later"]);
  });

  test("lists show a room's info and size, only while it is listed", async () => {
    const clerk = await (await host.open("Office")).join("clerk");
    const { room, ann } = await seat(host);
    const lookUp = async (service, { key }) => {
      const listed = await clerk.request("lookUp", [service, key]);
      return listed && [listed.info, listed.maxClients];
    };

    assert.equal(await lookUp("Table", room), null);
    await ann.request("list", true);
    await becomes(host, () => lookUp("Table", room), [{ modes: ["fast"] }, 2]);
    await ann.request("list", false);
    await becomes(host, () => lookUp("Table", room), null);
    assert.equal(await lookUp("Race", await host.open("Race")), null);
  });
}

function testCrashes(host) {
  for (const [service, why] of [["Mine", "closed"], ["GuardedMine", "replaced"]]) {
    test(`after a crash, a member of ${service} is ${why}, and joins again with a new session`, async () => {
      const room = await host.open(service);
      const ann = await room.join("ann", { tool: "a pick" });
      await ann.request("dig");
      await becomes(host, () => ann.view?.gold, [1, 1]);

      await host.crash(room, String.raw`ann\",1`);
      await becomes(host, () => ann.view, { gold: [1, 0], notes: ["ann with a pick", `ann ${why}`, "ann with a pick"] });
      await ann.request("dig");
      await becomes(host, () => ann.view.gold, [1, 1]);
    });
  }
}

function testDeployments(host) {
  test("classes, constants and built-in values survive a deployment, which runs `migrate`", async () => {
    const room = await host.open("Saga");
    const ann = await room.join("ann");
    assert.deepEqual(await ann.request("play"), [1, 3, 5, "1", { wasPlaying: false, hadBonus: true, isOwner: true }]);

    await host.deploy(room, "migrated");
    const bob = await room.join("bob");
    assert.deepEqual(await bob.request("play"), [2, 2, 10, "2", { wasPlaying: true, hadBonus: false, isOwner: true }]);
    assert.equal(await bob.request("spell"), "version 1 had 1 win");
  });
}
