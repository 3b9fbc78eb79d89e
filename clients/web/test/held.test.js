// Tests that calls which wait outside the queue don't run before a handler has logged in their user again.
import assert from "node:assert/strict";
import { test } from "node:test";

import { subscribe } from "../channels.js";
import { connect, retryWhileFull } from "../dunlin.js";
import { matchmaking } from "../matchmaking.js";
import { predict } from "../predict.js";
import { sync, whenLive } from "../sync.js";
import { FakeClock } from "../testing/fake-clock.js";
import { fakeWebSocket } from "../testing/fake-socket.js";

const FULL = { code: 529, details: { reason: "node_full" } };

const settle = () => new Promise((resolve) => setImmediate(resolve));
const outcomeOf = (call) => call.catch(({ code, details }) => details?.reason ?? code);

/** Returns a page that a handler has logged in as Ann, and that has then lost its connection. */
async function start(context, options = {}) {
  const clock = new FakeClock();
  const restore = clock.install(1);
  const WebSocket = fakeWebSocket();
  const client = connect("ws://gate.test/", { WebSocket, ...options });
  context.after(() => {
    client.close();
    restore();
  });

  const page = {
    client,
    buy: context.mock.fn(async () => "sent"),
    logIn: (tag) => WebSocket.last.push("$login.user", { user_tag: tag, by_handler: true, serial: 1 }),
    routes: () => WebSocket.last.takeMessages().map(({ route }) => route),
    async admitGuest() {
      client.check();
      await settle();
      WebSocket.last.welcome({ login: { user_tag: "", serial: 0 }, resume: { token: "T" } });
    },
    async wait(ms) {
      const end = performance.now() + ms;
      setTimeout(() => {}, ms);
      await settle();
      while (clock.runNext(end)) await settle();
    },
  };
  await page.admitGuest();
  page.logIn("ann");
  WebSocket.last.lose();
  return page;
}

/** Makes a handle live whenever its client is connected, as in a room that admits guests. */
function openToGuests(client, handle) {
  const states = { connected: "live", closed: "ended" };
  return Object.defineProperties(handle, {
    status: { get: () => ({ state: states[client.state] ?? "returning" }), set() {} },
    isLive: { get: () => client.state === "connected" },
  });
}

/** The first attempt finds the servers full. */
function retryOnce({ client, buy }, options) {
  const attempts = [() => Promise.reject(FULL), buy];
  return retryWhileFull(client, () => attempts.shift()(), options);
}

const roomOf = (client) => openToGuests(client, sync(client, "Pond.join", "pond"));
const channelOf = (client) => openToGuests(client, subscribe(client, "chat:pond"));

for (const [name, begin, expiry] of [
  ["whenLive of a room", ({ client, buy }) => whenLive(roomOf(client), buy), "not_connected"],
  ["whenLive of a channel", ({ client, buy }) => whenLive(channelOf(client), buy), "not_connected"],
  ["retryWhileFull", retryOnce, "node_full"],
]) {
  for (const [tag, expected] of [["ann", "sent"], ["bob", "other_user"], [null, expiry]]) {
    test(`${name} is held, and ends as ${expected} if ${tag ?? "no user"} logs in`, async (context) => {
      const page = await start(context);
      const outcome = outcomeOf(begin(page));
      await page.admitGuest();
      await page.wait(2_000);
      assert.equal(page.buy.mock.callCount(), 0);

      if (tag) page.logIn(tag);
      await page.wait(tag ? 200 : 60_000);
      assert.deepEqual([await outcome, page.buy.mock.callCount()], [expected, tag === "ann" ? 1 : 0]);
    });
  }

  test(`${name} that begins in the new session can be its login`, async (context) => {
    const page = await start(context);
    await page.admitGuest();
    const outcome = begin(page);
    await page.wait(2_000);
    assert.equal(await outcome, "sent");
  });
}

test("a held whenLive doesn't block the login on its handle", async (context) => {
  const page = await start(context);
  const room = roomOf(page.client);
  const outcome = outcomeOf(whenLive(room, page.buy));
  await page.admitGuest();

  await whenLive(room, async () => page.logIn("ann"));
  await page.wait(200);
  assert.equal(await outcome, "sent");
});

for (const expected of ["aborted", "not_connected"]) {
  test(`a held retry ends at once as ${expected}`, async (context) => {
    const page = await start(context);
    const controller = new AbortController();
    page.buy = () => page.client.request("Shop.buy");
    const outcome = outcomeOf(retryOnce(page, { signal: controller.signal }));
    await page.admitGuest();
    await page.wait(2_000);
    assert.deepEqual(page.routes(), []);

    if (expected === "aborted") controller.abort();
    else page.client.close();
    assert.equal(await outcome, expected);
  });
}

test("matchmaking doesn't look up the current match as a guest", async (context) => {
  const page = await start(context);
  matchmaking(page.client, { join: "Duel.join", hasStarted: () => true });
  await page.admitGuest();
  await page.wait(2_000);
  assert.deepEqual(page.routes(), []);

  page.logIn("ann");
  await page.wait(1_000);
  assert.deepEqual(page.routes(), ["CurrentMatch.find"]);
});

for (const [tag, expected] of [["ann", ["old", "new"]], ["bob", ["new"]], [null, ["new"]]]) {
  test(`prediction sends the ${expected.join(" and ")} inputs if ${tag ?? "no user"} has logged in`, async (context) => {
    const page = await start(context);
    const value = { inputs: { applied: 0, period_ms: 50 } };
    const room = Object.defineProperty(roomOf(page.client), "value", { value });
    const sent = [];
    const own = predict(room, { state: () => 0, step: (x) => x + 1, send: ({ inputs }) => sent.push(...inputs) });
    own.frame(0, () => null);
    own.frame(20, () => "old");

    await page.admitGuest();
    if (tag) page.logIn(tag);
    own.frame(70, () => "new");
    assert.deepEqual(sent, expected);
  });
}
