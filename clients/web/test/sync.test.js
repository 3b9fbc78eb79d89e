// sync.test.js: handles of `sync` with a gate that the test plays, in mocked time.
import assert from "node:assert/strict";
import { beforeEach, test } from "node:test";
import { connect } from "../dunlin.js";
import { joinRoom } from "../room.js";
import { sync, whenLive } from "../sync.js";
import { storage } from "../testing/fake-page.js";
import { FakeRoom } from "../testing/fake-room.js";
import { fakeWebSocket } from "../testing/fake-socket.js";

const GRANT = { token: "T1", grace_ms: 60_000, ack_ms: 5_000 };
const IS_ERROR = 0x20;
const NOT_IN_ROOM = { code: 409, details: { reason: "not_in_room" } };
const POND = { service: "Table", room: "pond" };

let WebSocket;
let time;
/** Time by which the clock is ahead of the timers, as in a hidden page. */
let timerLag;
let client;
let room;
/** Pending requests, bodies of acknowledgements, and codes of the client's errors. */
let requests, acks, errors;
/** Number of messages that the gate has received in this session. */
let received;

beforeEach((t) => {
  t.mock.timers.enable({ apis: ["setTimeout", "setInterval", "Date"] });
  t.mock.method(Math, "random", () => 1);
  t.mock.method(performance, "now", () => Date.now() + timerLag);
  [WebSocket, time, timerLag, room] = [fakeWebSocket(), t.mock.timers, 0, new FakeRoom()];
  open();
});

function open(options = {}, resume = GRANT, caps = undefined) {
  [requests, acks, errors, received] = [[], [], [], 0];
  client = connect("ws://gate.test/", { WebSocket, now: () => Date.now(), reconnect: true, resume: true, ...options });
  client.on("error", ({ code }) => errors.push(code));
  WebSocket.last.welcome({ resume, caps });
}

/** Lets the client work, and returns the routes of its pending requests. */
async function pending() {
  await new Promise((resolve) => setImmediate(resolve));
  for (const message of WebSocket.last.takeMessages()) {
    received += 1;
    if (message.route.endsWith(".$ack")) acks.push(message.json);
    else requests.push(message);
  }
  return requests.map(({ route }) => route);
}

/** Responds to the oldest request, and returns its body. */
async function answer(route, body = {}, flags = 0) {
  assert.equal((await pending())[0], route);
  const { id, json } = requests.shift();
  WebSocket.last.answer(id, body, flags);
  await pending();
  return json;
}

async function push(body, route = "$patch") {
  WebSocket.last.push(route, body);
  await pending();
}

async function tick(ms) {
  time.tick(ms);
  return pending();
}

async function enter(parts, route = "Table.join") {
  await answer(route);
  await answer("Table.$sync");
  await push(room.snapshot(parts));
}

/** A live handle, with the states that it has had. */
async function live(parts = { n: 1 }, options = {}) {
  const table = sync(client, "Table.join", "pond", options);
  const states = [];
  table.watchStatus(({ state, reason }) => states.push(reason ?? state));
  await enter(parts);
  return { table, states };
}

async function comeBack(outcome) {
  await pending();
  WebSocket.last.lose();
  time.tick(5_000);
  if (outcome === "new") [requests, received] = [[], 0];
  WebSocket.last.welcome({ resume: { ...GRANT, outcome, received, sent: 0 } });
  return pending();
}

test("a handle enters, asks for a snapshot, and follows patches", async () => {
  const answers = [];
  const table = sync(client, "Table.join", "pond", { entered: (body) => answers.push(body) });
  assert.deepEqual([table.value, table.time, table.isLive], [undefined, undefined, false]);
  assert.equal(await answer("Table.join", "seat"), "pond");
  assert.deepEqual(await answer("Table.$sync"), {});
  assert.deepEqual(table.status, { state: "joining", reason: null, error: null });
  await push(room.snapshot({ n: 1 }));
  await push(room.patch({ n: 2 }));
  assert.deepEqual([table.value, table.time, table.isLive, answers], [{ n: 2 }, 100, true, ["seat"]]);
  assert.deepEqual(await tick(60_000), []);
});

test("callbacks get the existing value, and then only their own changes", async () => {
  const table = sync(client, "Table.join", "pond");
  const calls = [];
  const note = (name) => (...values) => calls.push([name, ...values]);
  const each = { added: note("added"), changed: note("changed"), removed: note("removed") };
  table.watch((s) => s.n, note("n"));
  await enter({ n: 1, units: { a: { x: 1 }, b: { x: 2 } }, list: null });
  const stop = table.each((s) => s.units, each);
  table.each((s) => s.list, each);
  assert.deepEqual(calls.splice(0), [["n", 1, undefined], ["added", { x: 1 }, "a"], ["added", { x: 2 }, "b"]]);
  await push(room.patch({ n: 1, units: { b: { x: 3 }, constructor: 0 }, list: ["first"] }));
  const expected = [["removed", { x: 1 }, "a"], ["changed", { x: 3 }, "b", { x: 2 }], ["added", 0, "constructor"], ["added", "first", 0]];
  assert.deepEqual(calls.splice(0), expected);
  stop();
  await push(room.patch({ n: 2, units: {}, list: null }));
  assert.deepEqual(calls, [["n", 2, 1], ["removed", "first", 0]]);
});

test("an equal snapshot, a push without parts and a change of the status call no subscriber or selector", async () => {
  const { table } = await live({ units: { a: [1] } });
  const calls = [];
  table.subscribe((value) => calls.push(value));
  table.watch((s) => Object.keys(s.units), (keys) => calls.push(keys));
  await push(room.snapshot());
  await push(room.patch());
  await comeBack("resumed");
  assert.deepEqual([calls, table.time], [[{ units: { a: [1] } }, ["a"]], 150]);
});

test("a callback or selector that throws is reported, and the others still run", async () => {
  const { table } = await live({ units: {} });
  const seen = [];
  table.watch((s) => s.missing.field, () => {});
  table.each((s) => s.units, { added: (_, key) => (key === "a" ? assert.fail() : seen.push(key)) });
  table.subscribe(() => seen.push("value"));
  await push(room.patch({ units: { a: 1, b: 2 } }));
  assert.deepEqual([seen, errors, table.isLive], [["value", "b", "value"], ["listener", "listener", "listener"], true]);
});

test("no callback runs after one of them has closed the handle", async () => {
  const { table, states } = await live({ units: {} });
  const seen = [];
  table.each((s) => s.units, { added: (_, key) => seen.push(key) && table.close() });
  await push(room.patch({ units: { a: 1, b: 2 } }));
  await push(room.patch({ units: { c: 3 } }));
  assert.deepEqual([seen, states, table.value], [["a"], ["joining", "live", "left"], { units: { a: 1, b: 2 } }]);
  assert.deepEqual([await comeBack("new"), acks], [[], [{ time: 50 }]]);
});

test("a hidden page acknowledges and repeats `$sync` without its timers", async () => {
  const { table } = await live();
  await push(room.patch());
  timerLag += 1_000;
  await push(room.patch());
  assert.deepEqual(acks, [{ time: 50 }, { time: 150 }]);
  room.patch();
  await push(room.patch());
  await answer("Table.$sync");
  room.snapshot();
  timerLag += 5_000;
  await push(room.patch());
  assert.deepEqual([await pending(), table.status.state], [["Table.$sync"], "returning"]);
});

test("a missing or malformed push keeps the value and causes one `$sync`, a second after the previous one", async () => {
  const { table, states } = await live();
  room.patch({ n: 2 });
  for (const n of [3, 4]) await push(room.patch({ n }));
  assert.deepEqual([table.value, await tick(999), await tick(1)], [{ n: 1 }, [], ["Table.$sync"]]);
  // The snapshot may also precede the response.
  await push(room.snapshot());
  await answer("Table.$sync");
  assert.deepEqual(await tick(60_000), []);
  await push(room.push(50, [0xff]));
  assert.deepEqual([table.value, table.status.error.code, await pending()], [{ n: 4 }, "protocol", ["Table.$sync"]]);
  await push(room.snapshot());
  assert.deepEqual([states, table.status.error], [["joining", "live", "returning", "live", "returning", "live"], null]);
});

test("`$sync` is repeated with growing pauses after a lost snapshot, a temporary error and a timeout", async () => {
  const table = sync(client, "Table.join", "pond");
  await answer("Table.join");
  await answer("Table.$sync");
  assert.deepEqual([await tick(2_999), await tick(1), table.status.error], [[], ["Table.$sync"], null]);
  await answer("Table.$sync", { code: 503 }, IS_ERROR);
  assert.deepEqual([await tick(5_999), await tick(1), table.status.error.code], [[], ["Table.$sync"], 503]);
  requests.shift();
  await tick(15_000);
  await tick(1);
  assert.deepEqual([await tick(12_000), table.status.error.code], [["Table.$sync"], "timeout"]);
  await push(room.snapshot({ n: 1 }));
  assert.deepEqual(table.status, { state: "live", reason: null, error: null });
});

test("a permanent error of the entering call or of `$sync` ends the handle, and a lasting temporary one is shown", async () => {
  const full = sync(client, "Table.join", "pond");
  await answer("Table.join", { code: 429 }, IS_ERROR);
  assert.deepEqual([full.status.state, full.status.error.code], ["joining", 429]);
  await tick(500);
  await answer("Table.join", { code: 409, details: { reason: "full" } }, IS_ERROR);
  assert.deepEqual([full.status.reason, full.status.error.details.reason], ["refused", "full"]);
  const withoutParts = sync(client, "Chat.join", "pond");
  await answer("Chat.join");
  await answer("Chat.$sync", { code: 404 }, IS_ERROR);
  assert.deepEqual([withoutParts.status.reason, withoutParts.status.error.code], ["refused", 404]);
  assert.deepEqual(await comeBack("new"), []);
});

test("`not_in_room` ends a handle only if no notice of a lost room follows", async () => {
  const table = sync(client, "Table.join", "pond");
  await answer("Table.join");
  await answer("Table.$sync", NOT_IN_ROOM, IS_ERROR);
  await push(POND, "$room.lost");
  assert.deepEqual(await tick(10_000), ["Table.join"]);
  await answer("Table.join");
  for (const pause of [3_000, 6_000, 60_000]) {
    assert.equal(table.status.state, "joining");
    await answer("Table.$sync", NOT_IN_ROOM, IS_ERROR);
    await tick(pause);
  }
  assert.deepEqual([table.status.reason, await pending()], ["refused", []]);
});

test("a resumed session continues its patches, and a gap or a new session needs a snapshot", async () => {
  const { table, states } = await live();
  assert.deepEqual(await comeBack("resumed"), []);
  await push(room.patch({ n: 2 }));
  assert.deepEqual([table.value, states.splice(0)], [{ n: 2 }, ["joining", "live", "returning", "live"]]);
  for (const cause of [() => comeBack("gap"), () => comeBack("new"), () => push(POND, "$room.lost")]) {
    await cause();
    assert.deepEqual(states.splice(0), ["returning"]);
    await enter({ n: table.value.n + 1 });
    assert.deepEqual(states.splice(0), ["live"]);
  }
  assert.deepEqual(table.value, { n: 5 });
});

test("a gap between nodes changes no status, and a crash adds `undoneMs` only to the next live one", async () => {
  const { table, states } = await live();
  await push({ ...POND, id: "a", time: 0 }, "$room.opened");
  await push({}, "$session.gap");
  await enter({ n: 2 });
  assert.deepEqual([states, table.status], [["joining", "live"], { state: "live", reason: null, error: null }]);
  await push(POND, "$room.lost");
  await push({ ...POND, id: "b", time: 30 }, "$room.opened");
  assert.deepEqual(table.status, { state: "returning", reason: null, error: null });
  room = new FakeRoom({ stream: 2 });
  await enter({ n: 1 });
  assert.deepEqual([table.status, errors], [{ state: "live", reason: null, error: null, undoneMs: 70 }, []]);
});

test("a finished room is no error, and the handle has its value when it reports the end", async () => {
  const table = sync(client, "Table.join", "pond");
  const seen = [];
  table.watchStatus(({ state }) => seen.push([state, table.value]));
  await push(room.snapshot({ n: 9 }));
  await answer("Table.join", { code: 404, details: { reason: "no_room", finished: true, room: "pond" } }, IS_ERROR);
  assert.deepEqual(seen, [["joining", undefined], ["ended", { n: 9 }]]);
  assert.deepEqual([table.status, errors, acks], [{ state: "ended", reason: "closed", error: null }, [], []]);
});

test("a moved room may have other parts, and a lost one another stream and clock", async () => {
  const { table, states } = await live({ board: { round: 1 }, old: 1 });
  const { board } = table.value;
  await push(room.snapshot({ board, fresh: 2 }));
  assert.deepEqual([table.value, states], [{ board, fresh: 2 }, ["joining", "live"]]);
  await push(POND, "$room.lost");
  const lost = room;
  room = new FakeRoom({ stream: 2 });
  await enter({ board });
  await push(lost.patch({ board: null, fresh: 3 }));
  assert.deepEqual([table.time, table.isLive, table.value.board === board], [50, true, true]);
});

test("a late snapshot of a lost room does not take the place of its successor", async () => {
  const { table } = await live({ n: 2 });
  await push(new FakeRoom({ stream: 9 }).snapshot({ n: 1 }));
  // The first snapshot is lost, and the last confirms the second.
  for (const isLost of [true, false, false]) {
    await tick(3_000);
    await answer("Table.$sync");
    if (!isLost) await push(room.snapshot());
  }
  await push(room.patch({ n: 3 }));
  assert.deepEqual([table.value, await tick(60_000)], [{ n: 3 }, []]);
});

test("a reloaded page ignores the pushes for the previous one", async () => {
  const store = storage();
  open({ store });
  await live();
  open({ store: storage(new Map(store.items)) }, { ...GRANT, outcome: "gap", reason: "reloaded", received: 3, sent: 3 });
  const table = sync(client, "Table.join", "pond");
  await push(room.snapshot({ n: 2 }));
  await answer("Table.join");
  await push(room.patch({ n: 3 }));
  assert.deepEqual([table.value, acks, await pending()], [undefined, [], ["Table.$sync"]]);
  await push(room.snapshot());
  assert.deepEqual(table.value, { n: 3 });
});

test("a reloaded page leaves the tied rooms that it has not opened again after 3 s", async () => {
  const store = storage();
  open({ store }, GRANT, ["member/1"]);
  for (const route of ["Queue.wait", "Table.join"]) sync(client, route, "pond", { tied: true });
  sync(client, "Chat.join", "pond");
  open({ store: storage(new Map(store.items)) }, { ...GRANT, outcome: "gap", reason: "reloaded", received: 6, sent: 0 }, ["member/1"]);
  await tick(2_900);
  sync(client, "Table.join", "pond", { tied: true });
  assert.deepEqual(await pending(), ["$member.follow", "Table.join"]);
  assert.deepEqual(await tick(100), ["$member.follow", "Table.join", "$member.release"]);
  assert.deepEqual(requests[2].json, { service: "Queue" });
});

test("a reloaded page that opens no handle leaves a found room, but doesn't forfeit a queue's match", async () => {
  const store = storage();
  open({ store }, GRANT, ["member/1"]);
  joinRoom("Table", { client });
  joinRoom("Duel", { client, queue: "ranked" });
  await pending();

  open({ store: storage(new Map(store.items)) }, { ...GRANT, outcome: "gap", reason: "reloaded", received, sent: 0 }, ["member/1"]);
  assert.deepEqual(await tick(3_000), ["$member.release"]);
  assert.deepEqual(requests[0].json, { service: "Table" });
});

test("with a key, each reports the item that has left a list, and none that has only moved", async () => {
  const cards = (...ids) => ids.map((id) => ({ id, marks: [id === 3 ? marks : 0] }));
  let marks = 0;
  const { table } = await live({ hand: cards(1, 2, 3, 4) });
  const calls = [];
  const note = (sign) => (card, key) => calls.push(`${sign}${key}:${card.id}`);
  table.each((value) => value.hand, { key: (card) => card.id, added: note("+"), changed: note("~"), removed: note("-") });
  await push(room.patch({ hand: cards(2, 3, 4) }));
  marks = 1;
  await push(room.snapshot({ hand: cards(5, 4, 3) }));
  assert.deepEqual(calls, ["+1:1", "+2:2", "+3:3", "+4:4", "-1:1", "-2:2", "+5:5", "~3:3"]);
});

test("the status has the reason for the end, also if the call does not contain the key", async () => {
  for (const [route, reason] of [["$room.ended", "closed"], ["$room.left", "removed"], ["$room.left", "replaced"]]) {
    const table = sync(client, "Table.create");
    await enter({ n: 1 }, "Table.create");
    await push({ ...POND, room: "lake", reason }, route);
    assert.ok(table.isLive);
    await push({ ...POND, reason }, route);
    assert.deepEqual([table.status, table.value], [{ state: "ended", reason, error: null }, { n: 1 }]);
  }
  const { table } = await live();
  WebSocket.last.packet(5, { reason: "banned" });
  for (const { status } of [table, sync(client, "Table.join")]) assert.deepEqual([status.reason, status.error.code], ["disconnected", "kicked"]);
});

test("two handles follow one room, and only the last one leaves it", async () => {
  const leave = () => client.request("Table.leave");
  const [first, second] = [await live({ n: 1 }, { leave }), await live({ n: 2 }, { leave })];
  await push(room.patch({ n: 3 }));
  assert.deepEqual([first.table.value, second.table.value, first.states], [{ n: 3 }, { n: 3 }, ["joining", "live"]]);
  first.table.close();
  await push(room.patch({ n: 4 }));
  assert.deepEqual([second.table.value, await pending()], [{ n: 4 }, []]);
  second.table.close();
  second.table.close();
  await answer("Table.leave", NOT_IN_ROOM, IS_ERROR);
  assert.deepEqual([await pending(), errors], [[], []]);
});

test("a handle ends when another one enters another room of its service, even before its first snapshot", async () => {
  const { table: pond } = await live();
  const [sea, lake] = [sync(client, "Table.join", "sea"), sync(client, "Table.join", "lake")];
  for (const route of ["Table.join", "Table.join", "Table.$sync", "Table.$sync"]) await answer(route);
  await push(new FakeRoom({ key: "lake", stream: 2 }).snapshot({ n: 2 }));
  assert.deepEqual([pond.status.reason, pond.value, sea.status.reason, sea.value], ["switched", { n: 1 }, "switched", undefined]);
  // A late snapshot of the previous room.
  await push(room.snapshot());
  assert.deepEqual([lake.value, await tick(1_000)], [{ n: 2 }, ["Table.$sync"]]);
});

test("with `many`, each handle names its room and takes only its pushes", async () => {
  const rooms = [room, new FakeRoom({ key: "lake", stream: 2 }), new FakeRoom({ service: "Chat", stream: 3 })];
  const handles = [];
  for (const { service, key } of rooms) {
    handles.push(sync(client, `${service}.join`, key, { room: key }));
    await answer(`${service}.join`);
    assert.deepEqual(await answer(`${service}.$sync`), { room: key });
  }
  for (const each of rooms) await push(each.snapshot({ n: 0 }));
  for (const each of rooms) await push(each.patch({ n: each.stream }));
  assert.deepEqual(handles.map(({ value }) => value.n), [1, 2, 3]);
  assert.deepEqual(acks, rooms.map(({ key }) => ({ room: key, time: 50 })));
  await push({ ...POND, room: "lake" }, "$room.lost");
  assert.deepEqual(handles.map(({ isLive }) => isLive), [true, false, true]);
});

test("`whenLive` sends waiting, rejected and new requests in their order, without waiting for responses", async () => {
  const { table } = await live();
  const play = (card) => whenLive(table, () => client.request(`Table.play${card}`));
  const played = [play(1), play(2)];
  await answer("Table.play1", NOT_IN_ROOM, IS_ERROR);
  await push(POND, "$room.lost");
  await tick(50);
  played.push(play(3));
  await tick(50);
  await answer("Table.play2", NOT_IN_ROOM, IS_ERROR);
  await tick(5_000);
  await tick(70);
  played.push(play(4));
  await tick(140);
  await enter({ n: 1 });
  played.push(play(5));

  const routes = [1, 2, 3, 4, 5].map((card) => `Table.play${card}`);
  await tick(100);
  assert.deepEqual(await tick(100), routes);
  for (const route of routes) await answer(route, route);
  assert.deepEqual(await Promise.all(played), routes);
});

test("`whenLive` sends as soon as its handle is live, without a timer", async () => {
  const table = sync(client, "Table.join", "pond");
  let isSent = false;
  whenLive(table, async () => (isSent = true));
  await enter({ n: 1 });
  assert.ok(isSent);
});

test("a `whenLive` that has timed out blocks no later one", async () => {
  const table = { status: { state: "returning" }, watchStatus: () => () => {} };
  const first = whenLive(table, async () => "sent").catch(({ code }) => code);
  await tick(15_000);
  assert.equal(await first, "not_connected");

  table.status.state = "live";
  assert.equal(await whenLive(table, async () => "sent"), "sent");
});

test("`whenLive` retries a request that found no room after the re-entry, but not one that may have run", async () => {
  const { table } = await live();
  const play = () => whenLive(table, () => client.request("Table.play")).catch(({ code }) => code);
  const first = play();
  await answer("Table.play", NOT_IN_ROOM, IS_ERROR);
  await push(POND, "$room.lost");
  assert.deepEqual(await tick(5_000), ["Table.join"]);
  await enter({ n: 1 });
  await tick(200);
  await answer("Table.play", "played");
  const second = play();
  await answer("Table.play", { code: 503, details: { reason: "lost" } }, IS_ERROR);
  await push(POND, "$room.lost");
  const third = play();
  assert.deepEqual(await tick(15_000), ["Table.join"]);
  table.close();
  assert.deepEqual(await Promise.all([first, second, third, play()]), ["played", 503, "not_connected", "not_connected"]);
});

for (const [reason, isKept] of [["removed", true], ["logged_out", false]]) {
  test(`a handle that ends with ${reason} keeps its value: ${isKept}`, async () => {
    const table = sync(client, "Table.join", "pond");
    const parts = { me: { hand: ["ace"] } };
    await enter(parts);

    const [values, hands, removed] = [[], [], []];
    table.subscribe((value) => values.push(value));
    table.watch((value) => value.me.hand, (hand) => hands.push(hand));
    table.each((value) => value.me.hand, { removed: (card) => removed.push(card) });
    await push({ ...POND, reason }, "$room.left");

    assert.deepEqual([table.status.reason, table.value], [reason, isKept ? parts : undefined]);
    assert.deepEqual(values, isKept ? [parts] : [parts, undefined]);
    assert.deepEqual([hands, removed, errors], [[["ace"]], isKept ? [] : ["ace"], []]);
  });
}
