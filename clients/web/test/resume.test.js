// resume.test.js: sessions that continue on the next connection, in mocked time.
import assert from "node:assert/strict";
import { beforeEach, test } from "node:test";
import { connect } from "../dunlin.js";
import { fakeWebSocket, parse } from "../testing/fake-socket.js";
import { storage } from "../testing/fake-page.js";

let WebSocket;
let time;
const GRANT = { token: "T1", grace_ms: 60_000, ack_ms: 5_000 };
const RESUMED = { ...GRANT, token: "T2", outcome: "resumed", received: 0, sent: 0, lost: 0, replayed: 0 };

beforeEach((t) => {
  WebSocket = fakeWebSocket();
  t.mock.timers.enable({ apis: ["setTimeout", "setInterval", "Date"] });
  t.mock.method(Math, "random", () => 1);
  time = t.mock.timers;
});

function connected(resume = GRANT) {
  const client = connect("ws://gate.test/", { WebSocket, now: () => Date.now(), reconnect: true, resume: true });
  const events = [];
  client.on("state", (event) => event.resume && events.push(event.resume));
  client.on("reconnect", () => events.push("reconnect"));
  WebSocket.last.welcome({ heartbeat: 30, resume }, { name: "ann" });
  return { client, events, greeting: greetingOf(WebSocket.last) };
}

function greetingOf(socket) {
  return parse(socket.take()[0].body).sys;
}

/** Closes the connection and accepts the next one. Returns the fields in which the client identifies its session. */
function comeBack(resume) {
  WebSocket.last.lose();
  time.tick(1_000);
  WebSocket.last.onopen({});
  const sys = greetingOf(WebSocket.last);
  WebSocket.last.packet(1, { code: 200, sys: { heartbeat: 30, resume } });
  return sys;
}

test("requests and pushes continue on the next connection", async () => {
  const { client, events, greeting } = connected();
  assert.match(greeting.client, /^[0-9a-f]{16}$/);
  assert.deepEqual([greeting.connection, greeting.resume, greeting.caps.includes("resume/1")], [1, undefined, true]);
  const answers = [client.request("A.a", 1), client.request("A.b", 2)];
  client.notify("A.c", 3);
  WebSocket.last.push("onNote", {});
  WebSocket.last.answer(1, "one");
  WebSocket.last.lose();
  const held = client.request("A.d", 4);
  time.tick(500);
  WebSocket.last.onopen({});
  const sys = greetingOf(WebSocket.last);
  assert.deepEqual([sys.client, sys.connection, sys.resume], [greeting.client, 2, { received: 2, token: "T1" }]);
  WebSocket.last.packet(1, { code: 200, sys: { heartbeat: 30, resume: { ...RESUMED, received: 1, sent: 2, lost: 3, outcome: "gap" } } });
  assert.deepEqual(WebSocket.last.takeMessages().map(({ route }) => route), ["A.b", "A.c", "A.d"]);
  WebSocket.last.answer(2, "two");
  WebSocket.last.answer(3, "four");
  assert.deepEqual(await Promise.all([...answers, held]), ["one", "two", "four"]);
  assert.deepEqual(events, [{ outcome: "gap", reason: null, replayed: 0, lost: 3, downtime: 500 }]);
  assert.deepEqual(client.handshake.user, { name: "ann" });
  assert.deepEqual(comeBack(RESUMED).resume, { received: 4, token: "T2" });
  client.close();
});

test("requests of a session that ended are rejected, and nothing is sent again", async () => {
  const { client, events } = connected();
  const answer = client.request("A.a", 1);
  comeBack({ ...GRANT, outcome: "new", reason: "expired" });
  await assert.rejects(answer, { code: "dropped" });
  assert.deepEqual(WebSocket.last.takeMessages(), []);
  assert.deepEqual([events[0].outcome, events[0].reason, events[1]], ["new", "expired", "reconnect"]);
  client.close();
});

test("a gate that does not resume sessions begins a new one", async () => {
  const { client, events } = connected(null);
  WebSocket.last.push("onNote", {});
  time.tick(29_000);
  assert.deepEqual(WebSocket.last.take().filter(({ type }) => type === 6), []);
  const answer = client.request("A.a", 1);
  assert.equal(comeBack(undefined).resume, undefined);
  await assert.rejects(answer, { code: "dropped" });
  assert.deepEqual(events, ["reconnect"]);
  client.close();
});

test("notifications wait with the requests for the next connection, in order and within a limit", () => {
  const { client } = open({ maxBuffered: 100 });
  WebSocket.last.welcome({ heartbeat: 30, resume: GRANT });
  client.on("state", ({ resume }) => resume && client.notify("A.d"));
  WebSocket.last.lose();
  assert.equal(client.notify("A.a"), true);
  client.request("A.b").catch(() => {});
  assert.deepEqual([client.notify("A.long", "x".repeat(90)), client.notify("A.c")], [false, true]);
  time.tick(1_000);
  WebSocket.last.welcome({ heartbeat: 30, resume: RESUMED });
  assert.deepEqual(WebSocket.last.takeMessages().map(({ route }) => route), ["A.a", "A.b", "A.c", "A.d"]);
  client.close();
  assert.equal(client.notify("A.e"), false);
});

test("the session after one that a stopping gate has ended is reported as new", () => {
  const { client, events } = connected();
  WebSocket.last.packet(5, { reason: "the server is stopping", away_ms: 100 });
  time.tick(100);
  WebSocket.last.welcome({ heartbeat: 30, resume: GRANT });
  assert.deepEqual([events[0].outcome, events[0].reason, events[1]], ["new", "stopped", "reconnect"]);
  client.close();
});

test("a kick that the client has missed is emitted", () => {
  const { client } = connected();
  const kicks = [];
  client.on("kick", (kick) => kicks.push(kick));
  WebSocket.last.lose();
  time.tick(1_000);
  WebSocket.last.onopen({});
  const kick = { code: "replaced", reason: "logged in elsewhere" };
  WebSocket.last.packet(1, { code: 410, sys: { resume: { outcome: "ended", reason: "replaced", kick } } });
  assert.deepEqual([kicks, client.state, client.reason.code], [[kick], "closed", "kicked"]);
});

function open(options) {
  const client = connect("ws://gate.test/", { WebSocket, now: () => Date.now(), reconnect: true, resume: true, ...options });
  const outcomes = [];
  client.on("state", ({ resume }) => resume && outcomes.push([resume.outcome, resume.reason]));
  return { client, outcomes };
}

test("a reloaded page continues its session with the counts of the gate", async () => {
  const store = storage();
  open({ store });
  WebSocket.last.welcome({ heartbeat: 30, resume: GRANT }, { name: "ann" });
  const greeting = greetingOf(WebSocket.last);
  const { client, outcomes } = open({ store });
  const early = client.request("A.a", 1);
  WebSocket.last.onopen({});
  const sys = greetingOf(WebSocket.last);
  assert.deepEqual([sys.client, sys.connection, sys.resume], [greeting.client, 2, { token: "T1" }]);
  const resume = { ...RESUMED, outcome: "gap", reason: "reloaded", received: 7, sent: 9 };
  WebSocket.last.packet(1, { code: 200, sys: { heartbeat: 30, resume } });
  assert.deepEqual([client.handshake.user, outcomes], [{ name: "ann" }, [["gap", "reloaded"]]]);
  WebSocket.last.answer(1, "one");
  assert.equal(await early, "one");
  const again = comeBack({ ...RESUMED, token: "T3", received: 8, sent: 10 });
  assert.deepEqual([again.connection, again.resume], [3, { received: 10, token: "T2" }]);
  client.close();
  assert.equal(store.items.size, 0);
});

test("a store that throws errors is ignored", () => {
  const refuse = () => {
    throw new Error("forbidden");
  };
  const { client } = open({ store: { getItem: refuse, setItem: refuse, removeItem: refuse } });
  WebSocket.last.welcome({ heartbeat: 30, resume: GRANT });
  assert.equal(client.state, "connected");
  client.close();
});

test("the first attempt to resume uses the address of the gate that has the session, and the next one the usual address", () => {
  const { client } = open({ stickyParam: "client" });
  const first = new URL(WebSocket.last.url);
  assert.match(first.searchParams.get("client"), /^[0-9a-f]{16}$/);
  WebSocket.last.welcome({ heartbeat: 30, resume: { ...GRANT, url: "ws://gate-2.test/play" } });
  WebSocket.last.lose();
  time.tick(1_000);
  assert.equal(WebSocket.last.url, `ws://gate-2.test/play${first.search}`);
  WebSocket.last.lose();
  time.tick(2_000);
  assert.equal(WebSocket.last.url, first.href);
  client.close();
});

test("an attempt that fails before the upgrade ends at once and once, with or without a close event", () => {
  for (const hasClose of [false, true]) {
    const { client } = connected();
    WebSocket.last.lose();
    time.tick(1_000);
    const [socket, states] = [WebSocket.last, []];
    client.on("state", () => states.push(client.state));
    socket.onerror({});
    if (hasClose) socket.lose();
    assert.deepEqual([states, client.reason.code], [["dropped"], "unreachable"]);
    client.close();
  }
});
