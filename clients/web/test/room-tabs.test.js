// room-tabs.test.js: which guest and which connection `joinRoom` uses.
import assert from "node:assert/strict";
import { afterEach, test } from "node:test";
import { setImmediate as settle } from "node:timers/promises";
import { joinRoom, watchRooms } from "../room.js";
import { loadPage } from "../testing/fake-page.js";
import { fakeWebSocket, parse } from "../testing/fake-socket.js";

afterEach(() => {
  for (const name of ["document", "addEventListener", "location", "sessionStorage"]) Reflect.deleteProperty(globalThis, name);
});

/** @param {Map<string, string>} items */
function openTab(items) {
  const page = loadPage(items);
  Object.assign(globalThis, { document: new EventTarget(), location: new URL("https://game.test/duel.html") });
  Object.defineProperty(globalThis, "sessionStorage", { value: page.store, configurable: true });
  return page;
}

/**
 * Joins a room, and returns what its client sends in the handshake.
 * @param {import("node:test").TestContext} t
 * @param {import("../room.js").JoinOptions} [options]
 */
async function logIn(t, options = {}) {
  const WebSocket = fakeWebSocket();
  const room = joinRoom("Duel", { ...options, connection: { WebSocket, ...options.connection } });
  t.after(() => room.client.close());
  await settle();

  WebSocket.last.onopen({});
  return { room, url: WebSocket.last.url, user: parse(WebSocket.last.take()[0].body).user };
}

test("a reloaded tab is the same guest, and a duplicated one is another", async (t) => {
  const items = new Map();
  const page = openTab(items);
  const { url, user } = await logIn(t);
  assert.equal(url, "wss://game.test/ws");

  openTab(new Map(items));
  assert.notEqual((await logIn(t)).user.secret, user.secret);

  page.unload();
  openTab(items);
  assert.deepEqual((await logIn(t)).user, user);
});

test("a stored guest logs in with its secret", async (t) => {
  // A real page stored this entry. Never regenerate it.
  openTab(new Map([["dunlin:guest", '{"secret":"3916403688-2206964222-3470525915-642420291","isInUse":false}']]));
  assert.deepEqual((await logIn(t)).user, { secret: "3916403688-2206964222-3470525915-642420291" });
});

test("a stored guest that is in use is not taken over", async (t) => {
  // This entry follows the code that stores it. It wasn't taken from a page.
  openTab(new Map([["dunlin:guest", '{"secret":"1-2-3-4","isInUse":true}']]));
  const { user } = await logIn(t);
  assert.equal(typeof user.secret, "string");
  assert.notEqual(user.secret, "1-2-3-4");
});

test("a hidden tab that the phone has ended is the same guest", async (t) => {
  const items = new Map();
  openTab(items);
  const { user } = await logIn(t);
  Object.assign(document, { visibilityState: "hidden" }).dispatchEvent(new Event("visibilitychange"));

  openTab(items);
  assert.deepEqual((await logIn(t)).user, user);
});

test("a page's calls share a client until it is closed, even with blocked storage", async (t) => {
  openTab(new Map());
  Object.defineProperty(globalThis, "sessionStorage", { get: () => assert.fail("blocked"), configurable: true });
  const { room, user } = await logIn(t);
  watchRooms("Duel").close();
  await room.leave();
  assert.equal(joinRoom("Club").client, room.client);

  room.client.close();
  assert.deepEqual((await logIn(t)).user, user);
});

test("a page's own login replaces the guest's", async (t) => {
  const items = new Map();
  openTab(items);
  assert.deepEqual((await logIn(t, { connection: { user: { token: "T" } } })).user, { token: "T" });
  assert.equal(items.has("dunlin:guest"), false);
});

test("without a page, calls share nothing, and a client ends with its handle", async (t) => {
  assert.throws(() => joinRoom("Duel"), /needs a page.*absolute `url`/);
  const [ann, bob] = [await logIn(t, { url: "ws://gate.test/" }), await logIn(t, { url: "ws://gate.test/" })];
  assert.notEqual(ann.user.secret, bob.user.secret);

  await ann.room.leave();
  await settle();
  assert.deepEqual([ann.room.client.state, bob.room.client.state], ["closed", "connecting"]);
});
