// `rooms`, `users` and `channels`: the same claims on `dunlin/testing` and on a real node with each engine.

import assert from "node:assert/strict";
import { randomUUID } from "node:crypto";
import { after, afterEach, before, describe, test } from "node:test";
import { channels, rooms, users } from "dunlin";
import { open, serve } from "dunlin/testing";
import { subscribe } from "../../../../clients/web/channels.js";
import { eventually, RealNode } from "./real-node.js";
import { League, Match } from "./rooms/handles.ts";

const load = () => import("./rooms/handles.ts");
const EVENTS = ["challenged", "raised"];

/** Unlike a real node, it must pass each check at once. */
class FakeServer {
  eventually = (/** @type {() => unknown} */ check) => check();
  /** @type {any} */
  #server;

  async openLeague() {
    this.#server = await serve(load, { channels: ["news"] });
    const league = await this.#server.open("League", { key: randomUUID() });
    return { key: league.key, ann: await league.join("ann") };
  }

  /** @param {string} userId */
  async connect(userId) {
    return this.#server.connect(userId);
  }

  /** @param {string} userId @param {string} key */
  joinMatch(userId, key) {
    return this.#server.room("Match", key).join(userId);
  }

  /** @param {string} channel */
  async listen(channel) {
    return () => this.#server.published(channel);
  }
}

class RealServer {
  eventually = eventually;

  /** @param {"Node" | "QuickJS"} engine */
  constructor(engine) {
    this.node = new RealNode(engine);
  }

  async openLeague() {
    const key = randomUUID();
    return { key, ann: await this.#join("ann", "League", key) };
  }

  /** @param {string} userId */
  async connect(userId) {
    const { client } = await this.node.connect(userId);
    /** @type {{ client: typeof client, events: object[], kickReason?: string }} */
    const user = { client, events: [] };
    for (const name of EVENTS) client.on(name, (data) => user.events.push({ name, data }));
    client.on("kick", ({ reason }) => {
      user.kickReason = reason;
    });
    return user;
  }

  /** @param {string} userId @param {string} key */
  joinMatch(userId, key) {
    return this.#join(userId, "Match", key);
  }

  /** @param {string} channel */
  async listen(channel) {
    const { client } = await this.node.connect("reader");
    /** @type {object[]} */
    const events = [];
    const subscription = subscribe(client, channel);
    subscription.on("news", (data) => events.push({ name: "news", data }));
    await eventually(() => assert.equal(subscription.status.state, "live"));
    return () => events;
  }

  /** @param {string} userId @param {string} service @param {string} key */
  async #join(userId, service, key) {
    const user = await this.connect(userId);
    /** @param {string} name @param {unknown} [data] */
    const request = (name, data) =>
      user.client.request(`${service}.${name}`, data).catch((error) => {
        throw Object.assign(error, { reason: error.details?.reason });
      });
    await request("join", key);
    return Object.assign(user, { request });
  }
}

describe("dunlin/testing", () => {
  testHandles(new FakeServer());
  testOutsideRooms();
});

for (const engine of /** @type {const} */ (["Node", "QuickJS"])) {
  describe(`a real node with ${engine}`, () => {
    const host = new RealServer(engine);
    before(() => host.node.start("handles", `[store]\ndirectory = "store"\n[channels.news]\nallow = "users"\nhistory = 10`));
    afterEach(() => host.node.closeClients());
    after(() => host.node.remove());
    testHandles(host);

    test("a guest's seat follows the account that a recheck logs in", async () => {
      const { ann } = await host.openLeague();
      let userId = "guest-7";
      const { client } = await host.node.connect(() => userId);
      await client.request("Solo.join", "solo");

      userId = "gus";
      await ann.request("register", ["guest-7", "gus"]);
      await eventually(() => client.request("Solo.join", "solo"));
      assert.deepEqual(await client.request("Solo.state"), { player: "gus", forfeits: 0 });
      assert.deepEqual(await ann.request("online", "guest-7"), false);
    });
  });
}

/** @param {FakeServer | RealServer} host */
function testHandles(host) {
  const becomes = (/** @type {() => unknown} */ read, /** @type {unknown} */ expected) =>
    host.eventually(async () => assert.deepEqual(await read(), expected));

  test("a room opens another, tells a user, and hears the result", async () => {
    const { key: league, ann } = await host.openLeague();
    const bob = await host.connect("bob");
    const news = await host.listen(`news:${league}`);

    const { key, ...challenge } = await ann.request("challenge", "bob");
    assert.deepEqual(challenge, { reached: 1, stake: 3 });
    await becomes(() => bob.events, [{ name: "challenged", data: { by: "ann", match: key } }]);
    await becomes(() => ann.request("matches"), [key]);
    await host.eventually(async () => assert.ok((await ann.request("saved")).includes(key)));

    await (await host.joinMatch("bob", key)).request("win");
    assert.deepEqual(await ann.request("results"), [{ match: key, winner: "bob" }]);
    await becomes(news, [{ name: "news", data: { winner: "bob" } }]);
    await becomes(() => ann.request("matches"), []);
    await assert.rejects(ann.request("raise", [key, 1]), { code: 404, reason: "no_room" });
  });

  test("only the server can call a server message, and `open` keeps a running room", async () => {
    const { ann } = await host.openLeague();
    const key = randomUUID();
    assert.equal(await ann.request("reopen", key), 9);

    assert.deepEqual(await ann.request("raise", [key, 2]), { stake: 11, by: [2] });
    await assert.rejects(ann.request("raise", [key, 0]), { code: 422, reason: "too_low" });
    await assert.rejects((await host.joinMatch("cid", key)).request("raise", { by: 1 }), { code: 404 });
    assert.equal(await ann.request("reopen", key), 11);
    await assert.rejects(ann.request("own"), { code: 500 });
  });

  test("a user's seats are found until a kick closes the sessions", async () => {
    const { ann } = await host.openLeague();
    const { key, reached } = await ann.request("challenge", "dan");
    assert.equal(reached, 0);
    const dan = await host.joinMatch("dan", key);
    assert.deepEqual(await ann.request("seats", "dan"), [{ service: "Match", key, isConnected: true }]);
    assert.deepEqual(await ann.request("seats", "ann"), []);
    assert.equal(await ann.request("online", "dan"), true);

    assert.equal(await ann.request("ban", "dan"), 1);
    await becomes(() => dan.kickReason, "cheating");
    await becomes(() => ann.request("seats", "dan"), []);
    await becomes(() => ann.request("online", "dan"), false);
    assert.deepEqual(await ann.request("recheck", "eve"), { count: 0, isDurable: true });
  });

  test("a channel rejects what it can't take, and adds an ID once", async () => {
    const { key, ann } = await host.openLeague();
    const announce = (/** @type {string[]} */ ...values) => ann.request("announce", values);
    const position = await announce(`news:${key}`, "hello", "first");

    assert.equal(await announce(`news:${key}`, "hello", "first"), position);
    assert.notEqual(await announce(`news:${key}`, "hello"), position);
    await assert.rejects(announce(`news:${key}`, "other", "first"), { code: 409, reason: "id_conflict" });
    await assert.rejects(announce("chat:pond", "hello"), { code: 404, reason: "no_namespace" });
    await assert.rejects(announce("news", "hello"), { code: 400 });
  });

  // On QuickJS, a handler waits for all its requests, so these two rooms would wait for each other.
  if (host instanceof RealServer && host.node.engine === "QuickJS") return;

  test("a call that no handler awaits can call back, and its callback runs", async () => {
    const { ann } = await host.openLeague();
    const fay = await host.joinMatch("fay", (await ann.request("challenge", "fay")).key);

    await fay.request("boast");
    await becomes(() => fay.events, [{ name: "raised", data: 4 }]);
  });
}

function testOutsideRooms() {
  test("a test's own code uses the latest server, with the classes that it has imported itself", async () => {
    const server = await serve(load, { channels: ["news"], call: (route, body) => [route, body] });
    const ann = server.connect("ann");
    const match = await rooms.create(Match, { league: "north", stake: 1 });
    await rooms.open(League, "north");

    assert.deepEqual(await match.call("raise", { by: 2 }), { stake: 3, by: [2] });
    assert.equal(server.room("Match", match.key).state.stake, 3);
    await assert.rejects(rooms.get(Match, "none").call("stake"), { name: "ApiError", status: 404 });
    assert.deepEqual(await rooms.call("Shop.buy", 7), ["Shop.buy", 7]);

    users.push("ann", "hello", 1);
    users.recheck("ann");
    channels.pass("news:all", "typing");
    await server.settle();
    assert.deepEqual(ann.events, [{ name: "hello", data: 1 }]);
    assert.deepEqual(server.rechecked, ["ann"]);
    assert.deepEqual(server.published("news:all"), [{ name: "typing", data: null }]);
    await assert.rejects(users.push("ann", "$room.lost"), TypeError);
  });

  test("a numeric user ID names the same user as in `login`", async () => {
    const server = await serve(load);
    const seven = server.connect("7");

    assert.equal(await users.online(7), true);
    assert.equal(await users.push(7n, "hello", 1), 1);
    assert.deepEqual(await users.rooms(7), []);
    await users.recheck(7);
    await server.settle();
    assert.deepEqual(seven.events, [{ name: "hello", data: 1 }]);
    assert.deepEqual(server.rechecked, ["7"]);
    assert.equal(await users.kick(7, "cheating"), 1);
    await assert.rejects(users.online(NaN), /a user's ID can't be NaN/);
  });

  test("the rooms of two servers stay apart, and a room's exception fails the caller's step", async () => {
    const first = await open(load, "League");
    const second = await open(load, "League");
    const { key } = await (await first.join("ann")).request("challenge", "bob");

    assert.equal(first.server.room("Match", key).state.stake, 3);
    assert.throws(() => second.server.room("Match", key), /no room/);
    await assert.rejects(first.call("report", /** @type {any} */ (null)), TypeError);
  });
}
