// channels.test.js: what the scripts do not have of `subscribe`, with a gate that the test plays, in mocked time.
import assert from "node:assert/strict";
import { beforeEach, test } from "node:test";
import { subscribe } from "../channels.js";
import { connect } from "../dunlin.js";
import { FakeRoom } from "../testing/fake-room.js";
import { fakeWebSocket } from "../testing/fake-socket.js";

const GRANT = { token: "T1", grace_ms: 60_000, ack_ms: 5_000 };
const IS_ERROR = 0x20;
const POND = { service: "$channel:chat", room: "pond" };

let WebSocket, time, client;
/** Pending requests, codes of the client's errors, and the number of messages that the gate has received in this session. */
let requests, errors, received;

beforeEach((t) => {
  t.mock.timers.enable({ apis: ["setTimeout", "setInterval", "Date"] });
  t.mock.method(Math, "random", () => 1);
  t.mock.method(performance, "now", () => Date.now());
  [WebSocket, time, requests, errors, received] = [fakeWebSocket(), t.mock.timers, [], [], 0];
  client = connect("ws://gate.test/", { WebSocket, now: () => Date.now(), reconnect: { maxDelay: 500 }, resume: true });
  client.on("error", ({ code }) => errors.push(code));
  WebSocket.last.welcome({ resume: GRANT });
});

const at = (number) => `${number}-${1000 + number}`;
const line = (number, fields) => ({ position: at(number), event: "onLine", body: number, ...fields });

/** Lets the client work, and returns the methods of its pending requests. */
async function pending() {
  await new Promise((resolve) => setImmediate(resolve));
  for (const message of WebSocket.last.takeMessages()) {
    received += 1;
    if (message.id !== null) requests.push(message);
  }
  return requests.map(({ route }) => route.replace("$channel:chat.", ""));
}

/** Responds to the oldest request, and returns its body. */
async function answer(method, body = {}, flags = 0) {
  assert.equal((await pending())[0], method);
  const { id, json } = requests.shift();
  WebSocket.last.answer(id, body, flags);
  await pending();
  return json;
}

async function push(route, body) {
  WebSocket.last.push(route, body);
  await pending();
}

const item = (fields) => push("$channel.item", { channel: "chat:pond", ...fields });

async function reconnect(outcome, meanwhile = () => {}) {
  await pending();
  WebSocket.last.lose();
  meanwhile();
  time.tick(500);
  if (outcome === "new") [requests, received] = [[], 0];
  WebSocket.last.welcome({ resume: { ...GRANT, outcome, received, sent: 0 } });
  return pending();
}

/** A handle, and the list of what it delivers. */
function open(options) {
  const [pond, seen] = [subscribe(client, "chat:pond", options), []];
  pond.on("onLine", (body) => seen.push(body));
  pond.on("reset", () => seen.push("reset"));
  return { pond, seen };
}

/** A handle that is subscribed at item 1. */
async function live(options) {
  const opened = open(options);
  await answer("subscribe", { position: at(1), items: [] });
  return opened;
}

test("a resumed session and pushes about other channels cause no call", async () => {
  const { pond } = await live({ data: "lake" });
  await reconnect("resumed", () => assert.equal(pond.status.state, "returning"));
  for (const route of ["$room.lost", "$room.left"]) await push(route, { ...POND, room: "lake" });
  await push("$channel.removed", { channel: "chat:lake" });
  assert.deepEqual([pond.status.state, await pending()], ["live", []]);
});

test("no item passes for an event of the handle, and none of a client for one of the application", async () => {
  const { pond, seen } = await live();
  const [ofClients, all, states] = [[], [], []];
  pond.onClient("onLine", (body, { from }) => ofClients.push([body, from]));
  pond.onItem(({ event }) => all.push(event));
  pond.watchStatus(({ state }) => states.push(state));
  const events = ["onLine", "reset", "error", "ended", "status", "item", "__proto__", "application:onLine"];
  let number = 1;
  for (const event of events) await item(line((number += 1), { event, from: "eve" }));
  for (const event of ["reset", "ended", "client:onLine"]) await item(line((number += 1), { event }));
  assert.deepEqual([seen, ofClients, all.length, states], [[], [[2, "eve"]], events.length + 3, ["live"]]);
});

test("temporary errors are retried after a pause, and a rejection ends the handle and its presence", async () => {
  const { pond } = await live();
  const presence = pond.presence();
  await answer("$sync");
  await push("$room.lost", POND);
  await answer("subscribe", { code: 503 }, IS_ERROR);
  assert.deepEqual(await pending(), []);
  time.tick(500);
  await answer("subscribe", { code: 403 }, IS_ERROR);
  await answer("unsubscribe", { code: 409 }, IS_ERROR);
  for (const { status } of [pond, presence]) assert.deepEqual([status.state, status.reason, status.error.code], ["ended", "refused", 403]);
  assert.deepEqual([errors, await reconnect("new")], [[403], []]);
  await assert.rejects(pond.send("typing"), { code: "closed" });
});

test("`$channel.removed` and a closed client end the handle", async () => {
  const { pond, seen } = await live();
  await push("$channel.removed", { channel: "chat:pond" });
  await push("$room.left", { ...POND, reason: "removed" });
  await item(line(2));
  assert.deepEqual([pond.status.reason, pond.presence().status.reason, seen, await pending()], ["removed", "removed", [], ["unsubscribe"]]);
  const other = open().pond;
  client.close();
  assert.deepEqual([other.status.reason, open().pond.status.reason], ["disconnected", "disconnected"]);
});

test("a handle that a listener closes keeps the position of that item, and a listener's error stops no item", async () => {
  const { pond, seen } = open({ last: 3 });
  pond.on("onLine", (number) => (number === 1 ? assert.fail() : pond.close()));
  await answer("subscribe", { position: at(3), items: [line(1), line(2), line(3)] });
  assert.deepEqual([seen, pond.position, errors], [[1, 2], at(2), ["listener"]]);
});

test("two handles have their own positions, and only the last one unsubscribes", async () => {
  const [first, second] = [await live(), open({ last: 9 })];
  await item(line(2));
  await answer("subscribe", { position: at(2), items: [line(1), line(2)] });
  await item(line(3));
  first.pond.close();
  await item(line(4));
  assert.deepEqual([first.seen, second.seen, await pending()], [[2, 3], [1, 2, 3, 4], []]);
  second.pond.close();
  await answer("unsubscribe", { code: 503 }, IS_ERROR);
  time.tick(500);
  assert.deepEqual(await answer("unsubscribe"), { key: "pond" });
});

test("a handle right after a closed one stays subscribed, also if its `unsubscribe` fails or has no connection", async () => {
  (await live()).pond.close();
  const { pond, seen } = open();
  await push("$room.left", { ...POND, reason: "removed" });
  await answer("unsubscribe", { code: 503 }, IS_ERROR);
  await answer("subscribe", { position: at(1), items: [] });
  time.tick(10_000);
  await item(line(2));
  assert.deepEqual([seen, await pending()], [[2], []]);
  assert.deepEqual(await reconnect("gap", () => [pond.close(), open()]), ["subscribe"]);
});

test("the info is set after each subscription, and a rejected one is not repeated", async () => {
  const { pond } = open();
  pond.setInfo({ mood: "calm" });
  await answer("subscribe", { position: at(1), items: [] });
  assert.deepEqual(await answer("set_info"), { key: "pond", info: { mood: "calm" } });
  pond.setInfo({ mood: "too long" });
  await answer("set_info", { code: 413 }, IS_ERROR);
  await reconnect("new");
  await answer("subscribe", { position: at(1), recovered: true, items: [] });
  assert.deepEqual([(await answer("set_info")).info, errors], [{ mood: "calm" }, [413]]);
});

test("`data` goes with each subscription, and a read fails when it has waited 10 seconds for one", async () => {
  const { pond } = await live({ data: { pass: 1 } });
  await push("$session.gap", {});
  assert.deepEqual((await answer("subscribe", { code: 503 }, IS_ERROR)).data, { pass: 1 });
  const failed = assert.rejects(pond.members(), { code: 409 });
  time.tick(9_999);
  await answer("subscribe", { code: 503 }, IS_ERROR);
  time.tick(1);
  await answer("members", { code: 409 }, IS_ERROR);
  await failed;
});

test("presence needs no second subscription, and reports only real changes over a new session and a move", async () => {
  const [{ pond }, room, changes] = [open(), new FakeRoom({ service: POND.service }), []];
  const note = (kind) => (_, uid) => changes.push(`${kind} ${uid}`);
  pond.presence().each((s) => s.members, { added: note("added"), changed: note("changed"), removed: note("removed") });
  await answer("subscribe", { position: at(1), items: [] });
  assert.deepEqual(await answer("$sync"), { room: "pond" });
  await push("$patch", room.snapshot({ members: { ann: { a: 1 }, bob: {} }, count: 2 }));
  await push("$patch", room.snapshot());
  assert.deepEqual([await reconnect("new"), pond.presence().status.state], [["subscribe"], "returning"]);
  await answer("subscribe", { position: at(1), recovered: true, items: [] });
  await answer("$sync");
  await push("$patch", room.snapshot({ members: { ann: { a: 1 }, cid: {} }, count: 2 }));
  assert.deepEqual([changes, pond.presence().isLive], [["added ann", "added bob", "removed bob", "added cid"], true]);
});

test("`send`, `history` and `members` name the key, and bytes are decoded", async () => {
  const pond = subscribe(client, "chat:a:b");
  await answer("subscribe", { position: at(1), items: [] });
  const answers = Promise.all([pond.send("typing", true), pond.history({ before: at(2), limit: 1 }), pond.members({ after: "ann" })]);
  assert.deepEqual(await answer("send", { position: at(2) }), { key: "a:b", event: "typing", body: true });
  const page = { items: [{ position: at(1), event: "raw", body_base64: "AP8=" }], next: at(1) };
  assert.deepEqual(await answer("history", page), { key: "a:b", before: at(2), limit: 1 });
  assert.deepEqual(await answer("members", { members: {}, count: 1 }), { key: "a:b", after: "ann" });
  const items = [{ position: at(1), event: "raw", body: Uint8Array.of(0, 255), from: undefined }];
  assert.deepEqual(await answers, [at(2), { items, next: at(1) }, { members: {}, count: 1 }]);
  assert.throws(() => subscribe(client, "pond"), TypeError);
});

test("a page with a body of 8,000 nested lists is delivered", async () => {
  const { seen } = open({ last: 2 });
  await pending();
  const page = JSON.stringify({ position: at(2), items: [line(1, { body: "deep" }), line(2)] });
  const text = page.replace('"deep"', "[".repeat(8_000) + "]".repeat(8_000));
  WebSocket.last.answer(requests.shift().id, new TextEncoder().encode(text));
  await pending();
  assert.deepEqual([Array.isArray(seen[0]), seen[1], errors], [true, 2, []]);
});

test("a handle that has ended with a denial stays ended after renewLogin", async () => {
  const { pond } = open();
  await answer("subscribe", { code: 403 }, IS_ERROR);
  await answer("unsubscribe");
  const renewal = client.renewLogin({ token: 2 });
  await answer("$login.refresh");
  await renewal;
  assert.deepEqual([pond.status.reason, await pending()], ["refused", []]);
});
