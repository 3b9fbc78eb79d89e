// page.test.js: sessions in the pages of a tab: reloads, the Back button, duplicated tabs and several clients, in mocked time.
import assert from "node:assert/strict";
import { beforeEach, test } from "node:test";
import { subscribe } from "../channels.js";
import { connect } from "../dunlin.js";
import { loadPage } from "../testing/fake-page.js";
import { fakeWebSocket, parse } from "../testing/fake-socket.js";

const IS_ERROR = 0x20;
const RELOADED = { outcome: "gap", reason: "reloaded", received: 0, sent: 0 };
let time;
/** Contents of the tab's store. */
let items;

beforeEach((/** @type {any} */ t) => {
  t.mock.timers.enable({ apis: ["setTimeout", "setInterval", "Date"] });
  [time, items] = [t.mock.timers, new Map()];
});

/** A client with the gate's side of its connections. */
function open(store, options = {}) {
  const WebSocket = fakeWebSocket();
  const client = connect("ws://gate.test/", { WebSocket, now: () => Date.now(), reconnect: true, resume: true, store, ...options });
  /** Responds to the next handshake, and returns its fields. */
  const answer = (resume, code = 200, user = undefined) => {
    const socket = WebSocket.last;
    socket.onopen({});
    const { sys } = parse(socket.take()[0].body);
    socket.packet(1, { code, sys: { resume }, user });
    return sys;
  };
  return { client, WebSocket, answer };
}

/** Stores a session with the token `T1`, as a page that is unloaded. */
function storeSession() {
  const page = loadPage(items);
  open(page.store).answer({ token: "T1" }, 200, "ann");
  page.unload();
}

test("a reloaded page presents its token as a manual login, and reconnects automatically afterwards", () => {
  storeSession();
  const { answer, WebSocket } = open(loadPage(items).store);
  assert.equal(answer(undefined, 503).manual, true);
  time.tick(500);
  const sys = answer({ ...RELOADED, token: "T2" });
  assert.deepEqual([sys.manual, sys.resume], [true, { token: "T1" }]);
  WebSocket.last.lose();
  time.tick(1_000);
  assert.equal(answer({ token: "T3" }).manual, false);
});

test("the next user of a tab gets nothing that was stored for the previous one", () => {
  storeSession();
  const { client, answer } = open(loadPage(items).store);
  answer({ token: "B1", outcome: "new", reason: "other_user" });
  assert.equal(client.handshake.user, undefined);
  assert.doesNotMatch(Array.from(items.values()).join(), /ann|T1/);
});

test("a client that is closed or refused before it is admitted leaves the session to the next one", () => {
  storeSession();
  const { store } = loadPage(items);
  open(store).client.close();
  const early = open(store);
  early.WebSocket.last.onopen({});
  early.client.close();
  assert.notEqual(early.WebSocket.last.closed.code, 1000);
  open(store).answer(undefined, 401);
  const sys = open(store).answer({ ...RELOADED, token: "T2" });
  assert.deepEqual([sys.resume, sys.connection], [{ token: "T1" }, 4]);
});

test("a reloaded page logs in when its session was replaced or taken, and is closed when it was kicked", () => {
  for (const reason of ["replaced", "moved", "kicked"]) {
    storeSession();
    const page = loadPage(items);
    const { client, answer } = open(page.store);
    answer({ outcome: "ended", reason, kick: { reason } }, 410);
    assert.equal(items.size, 0);
    if (reason === "kicked") {
      assert.deepEqual([client.state, client.reason.code], ["closed", "kicked"]);
    } else {
      const sys = answer({ token: "T2" });
      assert.deepEqual([sys.resume, sys.manual, sys.connection, client.state], [undefined, true, 1, "connected"]);
      client.close();
    }
  }
});

test("a page that the Back button restores continues the session of the page after it", async () => {
  const page = loadPage(items);
  const first = open(page.store);
  first.answer({ token: "T1" });
  const pending = first.client.request("A.a");
  page.cache();
  time.tick(5_000);
  assert.deepEqual([first.WebSocket.sockets.length, first.WebSocket.last.closed.code], [1, 4000]);
  const next = loadPage(items);
  assert.deepEqual(open(next.store).answer({ ...RELOADED, token: "T2" }).resume, { token: "T1" });
  // This is the order of Chromium.
  page.restore();
  time.tick(20);
  next.cache();
  time.tick(20);
  const sys = first.answer({ ...RELOADED, token: "T3" });
  assert.deepEqual([sys.resume, sys.manual, sys.connection, first.client.state], [{ token: "T2" }, true, 3, "connected"]);
  await assert.rejects(pending, { code: "dropped" });
});

test("a restored page without a store logs in if the page after it has replaced its session", () => {
  const page = loadPage(items);
  const { client, answer } = open(undefined);
  answer({ token: "T1" });
  page.cache();
  page.restore();
  answer({ outcome: "ended", reason: "replaced" }, 410);
  assert.deepEqual([answer({ token: "T2" }).manual, client.state], [true, "connected"]);
});

test("a page that is left unsubscribes with `linger`, and subscribes again when its session continues", async () => {
  const page = loadPage(items);
  const { client, answer, WebSocket } = open(undefined);
  answer({ token: "T1" });
  const pond = subscribe(client, "chat:pond");
  WebSocket.last.answer(WebSocket.last.takeMessages()[0].id, { position: "1-10", items: [] });
  await new Promise((resolve) => setImmediate(resolve));
  page.cache();
  const calls = () => WebSocket.last.takeMessages().map(({ route, json }) => [route, json.linger ?? json.since]);
  assert.deepEqual(calls(), [["$channel:chat.unsubscribe", true]]);
  page.restore();
  answer({ token: "T2", outcome: "resumed", received: 2, sent: 1 });
  assert.deepEqual([calls(), pond.status.state], [[["$channel:chat.subscribe", "1-10"]], "returning"]);
});

for (const { session, resume, routes } of [
  { session: "a new session", resume: {}, routes: [] },
  {
    session: "the session that had subscribed",
    resume: { outcome: "gap", received: 1, sent: 1 },
    routes: ["$channel:inbox.unsubscribe"],
  },
]) {
  test(`a page that is left after a denial in ${session} sends [${routes}]`, async () => {
    const page = loadPage(items);
    const { client, answer, WebSocket } = open(undefined);
    answer({ token: "T1" });
    subscribe(client, "inbox:ann", { retryDenied: true });
    WebSocket.last.answer(WebSocket.last.takeMessages()[0].id, { position: "1-10", items: [] });
    await new Promise((resolve) => setImmediate(resolve));

    WebSocket.last.lose();
    client.check();
    answer({ token: "T2", ...resume });
    const socket = WebSocket.last;
    socket.answer(socket.takeMessages()[0].id, { code: 403 }, IS_ERROR);
    await new Promise((resolve) => setImmediate(resolve));

    page.unload();
    assert.deepEqual(socket.takeMessages().map(({ route }) => route), routes);
  });
}

test("a page without a store unsubscribes with `linger` before it ends its session", async () => {
  const page = loadPage(items);
  const { client, answer, WebSocket } = open(undefined);
  answer({ token: "T1" });
  subscribe(client, "chat:pond");
  const socket = WebSocket.last;
  socket.answer(socket.takeMessages()[0].id, { position: "1-10", items: [] });
  await new Promise((resolve) => setImmediate(resolve));
  page.unload();
  const calls = socket.takeMessages().map(({ route, json }) => [route, json.linger]);
  assert.deepEqual([calls, client.state], [[["$channel:chat.unsubscribe", true]], "closed"]);
});

test("a duplicated tab gets a session of its own", () => {
  const first = open(loadPage(items).store).answer({ token: "T1" });
  const copy = open(loadPage(new Map(items)).store).answer({ token: "C1" });
  assert.equal(copy.resume, undefined);
  assert.notEqual(copy.client, first.client);
});

test("a tab that the browser has discarded continues its session", () => {
  open(loadPage(items).store).answer({ token: "T1" });
  const { store } = loadPage(items);
  Object.assign(document, { wasDiscarded: true });
  assert.deepEqual(open(store).answer({ ...RELOADED, token: "T2" }).resume, { token: "T1" });
});

test("a client whose session was taken gets a new one, without a manual login", () => {
  const { client, answer, WebSocket } = open(loadPage(items).store);
  const before = answer({ token: "T1" });
  WebSocket.last.packet(5, { code: "moved", reason: "taken over" });
  time.tick(1);
  const sys = answer({ token: "T2" });
  assert.deepEqual([sys.resume, sys.manual, sys.connection, client.state], [undefined, false, 1, "connected"]);
  assert.notEqual(sys.client, before.client);
});

test("a client whose session was taken at another gate gets a new one, and is not refused", () => {
  const { client, answer, WebSocket } = open(loadPage(items).store);
  const errors = [];
  client.on("error", (error) => errors.push(error));
  answer({ token: "T1" });
  WebSocket.last.lose();
  time.tick(1_000);
  const refused = answer({ outcome: "ended", reason: "moved", kick: { code: "moved", reason: "taken over" } }, 410);
  assert.equal(refused.resume.token, "T1");
  const sys = answer({ token: "T2" });
  assert.deepEqual([sys.resume, sys.manual, client.state, errors], [undefined, false, "connected", []]);
});

test("two clients of one page with one address each keep their session", () => {
  const page = loadPage(items);
  [open(page.store), open(page.store)].forEach(({ answer }, index) => answer({ token: `T${index}` }));
  page.unload();
  const { store } = loadPage(items);
  const tokens = [open(store), open(store)].map(({ answer }) => answer({ ...RELOADED, token: "next" }).resume.token);
  assert.deepEqual(tokens, ["T0", "T1"]);
});

test("a session that an earlier version has stored is resumed with the capabilities of that version, and those for users", () => {
  items.set("dunlin:ws://gate.test/", JSON.stringify({ client: "0123456789abcdef", connection: 1, token: "T1" }));
  const sys = open(loadPage(items).store).answer({ ...RELOADED, token: "T2" });
  assert.deepEqual([sys.resume, sys.caps], [{ token: "T1" }, ["away/1", "err/1", "resume/1", "utf8/1", "user/1", "user/2", "user/3"]]);
});

test("a session that 0.1.6 has stored is resumed with its ID, capabilities and user", () => {
  const stored = String.raw`{"client":"ca0a92912297ff74","connection":1,"token":"T1","user":{"name":"ann"},"caps":["away/1","err/1","member/1","renew/1","resume/1","utf8/1","zlib/1"],"ties":["{\"service\":\"Table\"}"],"isInUse":false}`;
  items.set("dunlin:ws://gate.test/", stored);
  const { client, answer } = open(loadPage(items).store);

  const sys = answer({ ...RELOADED, token: "T2" });
  assert.deepEqual([sys.resume, sys.client, sys.connection], [{ token: "T1" }, "ca0a92912297ff74", 2]);
  assert.deepEqual(sys.caps, [...JSON.parse(stored).caps, "user/1", "user/2", "user/3"]);
  assert.deepEqual(client.handshake.user, { name: "ann" });
});
