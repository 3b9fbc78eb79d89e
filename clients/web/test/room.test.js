// room.test.js: `joinRoom` on a fake clock, with a gate that the test plays. checks/room.test.js uses a real one.
import assert from "node:assert/strict";
import { afterEach, beforeEach, test } from "node:test";
import { connect } from "../dunlin.js";
import { joinRoom, watchRooms } from "../room.js";
import { FakeClock } from "../testing/fake-clock.js";
import { FakeRoom } from "../testing/fake-room.js";
import { fakeWebSocket } from "../testing/fake-socket.js";

const IS_ERROR = 0x20;
const FULL = { code: 529, message: "all nodes are full", details: { reason: "node_full" } };
const TAKEN = { code: 409, details: { reason: "full" } };

/** @type {any} */
let WebSocket;
/** @type {import("../dunlin.js").Client<any>} */
let client;
/** @type {FakeClock} */
let clock;
/** @type {() => void} */
let restore;
/** Pending requests. @type {any[]} */
let requests;
/** The routes of all messages but acknowledgments. @type {string[]} */
let sent;

beforeEach(() => {
  clock = new FakeClock();
  restore = clock.install(1);
  [WebSocket, requests, sent] = [fakeWebSocket(), [], []];
  client = connect("ws://gate.test/", { WebSocket, connectTimeout: Infinity, timeout: 120_000 });
});

afterEach(() => {
  client.close();
  restore();
});

/** Lets the client work, and returns the routes of its pending requests. */
async function pending() {
  for (let turn = 0; turn < 2; turn += 1) await new Promise((resolve) => setImmediate(resolve));
  for (const message of WebSocket.last.takeMessages()) {
    if (!message.route.endsWith(".$ack")) sent.push(message.route);
    if (message.id !== null) requests.push(message);
  }
  return requests.map(({ route }) => route);
}

async function welcome() {
  requests = [];
  WebSocket.last.welcome({ caps: ["member/1"] });
  await pending();
}

/** Responds to the oldest request, and returns its body. @param {string} route @param {any} [body] */
async function respond(route, body = {}) {
  assert.equal((await pending())[0], route);
  const { id, json } = requests.shift();
  WebSocket.last.answer(id, body, body.code ? IS_ERROR : 0);
  await pending();
  return json;
}

/** @param {string} route @param {unknown} body */
async function push(route, body) {
  WebSocket.last.push(route, body);
  await pending();
}

/** @param {number} ms */
async function wait(ms) {
  const end = clock.now + ms;
  while (clock.runNext(end)) await pending();
}

/** Admits the pending entering call, and returns its body. */
async function admit({ key = "k1", service = "Duel", method = "joinExisting", parts = Object({ n: 1 }) } = {}) {
  const body = await respond(`${service}.${method}`, method === "create" ? key : {});
  await respond(`${service}.$sync`);
  await push("$patch", new FakeRoom({ service, key }).snapshot(parts));
  return body;
}

async function liveDuel() {
  const duel = joinRoom("Duel", { client });
  await welcome();
  await respond("Duel.find", "k1");
  await admit();
  return duel;
}

/** @param {string} service @param {string} room @param {unknown} data */
const pushEvent = (service, room, data) => push("$room.event", { service, room, name: "over", data });

test("one call connects, finds a room and follows it", async () => {
  const duel = joinRoom("Duel", { client, filter: { mode: "duo" }, data: { name: "ann" } });
  /** @type {unknown[]} */
  const shown = [];
  duel.subscribe((view, { state }) => shown.push([state, view?.n]));
  const ready = duel.ready();

  await welcome();
  assert.deepEqual(await respond("Duel.find", "k1"), { name: "ann", filter: { mode: "duo" } });
  assert.deepEqual(await admit(), { name: "ann", room: "k1" });
  assert.equal(await ready, duel);
  assert.equal(duel.key, "k1");
  assert.deepEqual(sent.slice(0, 4), ["Duel.find", "Duel.$events", "$member.follow", "Duel.joinExisting"]);

  await wait(120_000);
  assert.deepEqual(shown, [["joining", undefined], ["live", 1]]);
});

for (const [options, method, body] of /** @type {const} */ ([
  [{ key: "k1" }, "joinExisting", { room: "k1" }],
  [{ key: "k1", create: true }, "join", { room: "k1" }],
  [{ key: "k1", spectate: true }, "watch", { room: "k1" }],
  [{ create: true, data: { rounds: 3 } }, "create", { rounds: 3 }],
])) {
  test(`${JSON.stringify(options)} enters through ${method}`, async () => {
    const duel = joinRoom("Duel", { client, ...options });
    await welcome();
    assert.deepEqual(await admit({ method }), body);
    assert.deepEqual([duel.key, duel.isLive], ["k1", true]);
  });
}

test("options that contradict each other throw, instead of leading to a public room", () => {
  for (const options of [{ key: "" }, { key: null }, { spectate: true }, { party: "a" }, { key: "a", queue: "b" }, { data: "a" }]) {
    assert.throws(() => joinRoom("Duel", { client, ...Object(options) }), /cannot join a room of Duel/);
  }
});

test("a handle waits while the servers are full, and says so", async () => {
  const duel = joinRoom("Duel", { client });
  await welcome();
  await respond("Duel.find", FULL);
  assert.deepEqual([duel.status.state, duel.status.error?.code], ["joining", 529]);

  await wait(500);
  await respond("Duel.find", "k1");
  await admit();
  assert.deepEqual(duel.status, { state: "live", reason: null, error: null });
});

for (const [cause, code, begin] of /** @type {const} */ ([
  ["a server that never responds", "timeout", welcome],
  ["full servers", 529, () => welcome().then(() => respond("Duel.find", FULL))],
  ["an unreachable server", "unreachable", () => WebSocket.last.lose()],
])) {
  test(`${cause} ends the joining at its deadline, with the cause`, async () => {
    const duel = joinRoom("Duel", { client });
    const outcome = duel.ready().catch((error) => error.code);
    await begin();
    await wait(59_000);
    assert.equal(duel.status.state, "joining");

    await wait(1_000);
    assert.deepEqual([duel.status.reason, await outcome], ["timeout", code]);
  });
}

for (const [route, options] of /** @type {const} */ ([["Duel.find", {}], ["Duel.joinExisting", { key: "k1" }]])) {
  test(`a transient error of ${route} shows at once, and is the cause of a timeout during its retry`, async () => {
    const duel = joinRoom("Duel", { client, timeout: 3_000, ...options });
    const outcome = duel.ready().catch((error) => error.details?.reason);
    await welcome();
    await respond(route, { code: 503, details: { reason: "not_loaded" } });
    assert.deepEqual([duel.status.state, duel.status.error?.code], ["joining", 503]);

    await wait(3_000);
    assert.deepEqual([duel.status.reason, await outcome], ["timeout", "not_loaded"]);
  });
}

test("an error that `find` has overcome is not the cause of a later timeout", async () => {
  const duel = joinRoom("Duel", { client, timeout: 30_000 });
  const outcome = duel.ready().catch((error) => error.code);
  await welcome();
  await respond("Duel.find", { code: 503, details: { reason: "not_loaded" } });
  await wait(10_000);
  await respond("Duel.find", "k1");
  assert.deepEqual([duel.status.error, await pending()], [null, ["Duel.joinExisting"]]);

  await wait(20_000);
  assert.deepEqual([duel.status.reason, await outcome], ["timeout", "timeout"]);
});

test("a rejected `find` or invitation ends the handle at once", async () => {
  const [found, invited] = [joinRoom("Duel", { client }), joinRoom("Club", { client, key: "gone" })];
  await welcome();
  await respond("Duel.find", { code: 401 });
  await respond("Club.joinExisting", { code: 404, details: { reason: "no_room" } });
  assert.deepEqual([found, invited].map(({ status }) => [status.reason, status.error?.code]), [["refused", 401], ["refused", 404]]);
});

test("a seat that is gone before the join causes another `find`, up to five times", async () => {
  const duel = joinRoom("Duel", { client });
  await welcome();
  for (let attempt = 1; attempt <= 5; attempt += 1) {
    assert.equal(duel.status.state, "joining");
    await respond("Duel.find", `k${attempt}`);
    assert.equal((await respond("Duel.joinExisting", TAKEN)).room, `k${attempt}`);
  }
  assert.deepEqual([duel.status.reason, await pending()], ["refused", []]);
});

test("calls wait for a reconnect without polling, keep their order, and are sent once", async () => {
  const duel = await liveDuel();
  const lost = duel.request("pick", 1).catch((error) => error.code);
  await pending();
  WebSocket.last.lose();
  await wait(600);

  const second = duel.request("second");
  duel.notify("third");
  const fourth = duel.request("fourth");
  await pending();
  assert.equal(clock.runNext(clock.now + 14_000), false);

  sent = [];
  await welcome();
  await admit();
  assert.deepEqual(sent.filter((route) => !route.includes("$")), ["Duel.joinExisting", "Duel.second", "Duel.third", "Duel.fourth"]);
  await respond("Duel.second", "b");
  await respond("Duel.fourth", "d");
  assert.deepEqual(await Promise.all([lost, second, fourth]), ["dropped", "b", "d"]);
});

test("a call that times out or is aborted while it waits is never sent", async () => {
  const duel = await liveDuel();
  WebSocket.last.lose();
  const controller = new AbortController();
  const calls = [{}, { timeout: 1_000 }, { signal: controller.signal }].map((options) =>
    duel.request("pick", 1, options).catch((error) => [error.code, clock.now]),
  );
  controller.abort();
  await pending();
  await wait(15_000);
  assert.deepEqual(await Promise.all(calls), [["not_connected", 15_000], ["not_connected", 1_000], ["aborted", 0]]);

  await welcome();
  await admit();
  assert.deepEqual(await pending(), []);
});

test("only so many calls can wait", async () => {
  const duel = joinRoom("Duel", { client });
  for (let count = 0; count < 1_024; count += 1) duel.notify("pick");
  await assert.rejects(duel.request("pick"), { code: "overflow" });
});

test("an event reaches its room's handle and the client, even from `onJoin` of a new room", async () => {
  /** @type {Record<string, unknown[]>} */
  const heard = { duel: [], club: [], client: [] };
  joinRoom("Duel", { client, create: true }).on("over", (data) => heard.duel.push(data));
  joinRoom("Club", { client, key: "k1" }).on("over", (data) => heard.club.push(data));
  client.on("over", (data) => heard.client.push(data));
  await welcome();

  await pushEvent("Duel", "previous", 1);
  await pushEvent("Duel", "k1", 2);
  await respond("Duel.create", "k1");
  await respond("Club.joinExisting");
  await pushEvent("Club", "k1", 3);
  await push("over", 4);
  assert.deepEqual(heard, { duel: [2], club: [3], client: [1, 2, 3, 4] });
});

test("each new session asks for events with their room before it enters", async () => {
  await liveDuel();
  WebSocket.last.lose();
  await wait(600);
  sent = [];
  await welcome();
  assert.deepEqual(sent.slice(-3), ["Duel.$events", "$member.follow", "Duel.joinExisting"]);
});

test("the next match is searched only after the server knows that the player has left", async () => {
  const duel = await liveDuel();
  const next = joinRoom("Duel", { client });
  const left = duel.leave();
  assert.deepEqual([duel.status.reason, await pending()], ["left", ["$member.release"]]);

  await respond("$member.release");
  await left;
  await respond("Duel.find", "k2");
  await admit({ key: "k2" });
  assert.equal(next.isLive, true);
});

test("a handle for another room ends the first before a call can reach the wrong room", async () => {
  const duel = await liveDuel();
  joinRoom("Duel", { client, key: "k2" });
  await pending();
  assert.equal(duel.status.reason, "switched");
  await assert.rejects(duel.request("pick"), { code: "not_connected" });
});

test("the player stays while another handle follows the same room", async () => {
  const duel = await liveDuel();
  const other = joinRoom("Duel", { client, key: "k1" });
  await duel.leave();
  await admit();
  assert.deepEqual([other.isLive, sent.includes("$member.release")], [true, false]);
});

for (const [route, reason] of [["$room.left", "removed"], ["$room.left", "replaced"], ["$room.ended", "closed"]]) {
  test(`after ${reason}, a handle keeps its value and searches for nothing`, async () => {
    const duel = await liveDuel();
    await push(route, { service: "Duel", room: "k1", reason });
    await wait(120_000);
    assert.deepEqual([duel.status.reason, duel.value, await pending()], [reason, { n: 1 }, []]);
    await assert.rejects(duel.ready(), { details: { reason } });
  });
}

test("a handle that is closed while it searches enters nothing", async () => {
  const duel = joinRoom("Duel", { client });
  await welcome();
  duel.close();
  await respond("Duel.find", "k1");
  assert.deepEqual(await pending(), []);
});

test("a list of rooms says why it can't connect, until it can", async () => {
  const hall = watchRooms("Duel", { client, vacant: true });
  WebSocket.last.lose();
  assert.deepEqual([hall.status.state, hall.status.error?.code], ["joining", "unreachable"]);

  await wait(600);
  await welcome();
  const key = "[true,{}]";
  assert.deepEqual(await admit({ service: "Duel:lobby", key, method: "watch", parts: { rooms: {} } }), { vacant: true, room: key });
  assert.deepEqual([hall.value, hall.status.error], [{ rooms: {} }, null]);
});

test("two lists of a class have a room each, whose key doesn't depend on how the filter is written", async () => {
  await welcome();
  const lists = [];
  for (const [filter, key] of /** @type {const} */ ([[{ size: 2, mode: null, map: "a" }, '[false,{"map":"a","size":2}]'], [{}, "[false,{}]"]])) {
    lists.push(watchRooms("Duel", { client, filter }));
    assert.equal((await admit({ service: "Duel:lobby", key, method: "watch", parts: { rooms: {} } })).room, key);
  }
  assert.deepEqual(lists.map(({ status }) => status.state), ["live", "live"]);
});

test("a queue shows its wait, outlasts the deadline and a canceled match, and is live only in a started one", async () => {
  const duel = joinRoom("Duel", { client, queue: "ranked", data: { name: "ann" } });
  const queue = new FakeRoom({ service: "Queue", key: "all", stream: 9 });
  await welcome();
  await respond("CurrentMatch.find");
  assert.deepEqual(await respond("Queue.wait"), { name: "ann", mode: "Duel.ranked", party: null });
  await respond("Queue.$sync");
  await push("$patch", queue.snapshot({ status: { stage: "waiting", entered_at_ms: queue.time - 3_000, waited_secs: 3 } }));
  await wait(120_000);
  assert.deepEqual(duel.status.queue, { stage: "waiting", friends: [], waitedSecs: 123 });

  await push("$patch", queue.patch({ status: { stage: "found", room: "k1", waited_secs: 4 } }));
  assert.deepEqual(await admit({ parts: { hasStarted: false } }), { name: "ann", room: "k1" });
  assert.deepEqual([duel.status.state, duel.status.queue?.stage], ["joining", "found"]);
  await push("$patch", queue.patch({ status: { stage: "waiting", waited_secs: 20 } }));
  await push("$room.ended", { service: "Duel", room: "k1", reason: "closed" });
  assert.equal(duel.status.queue?.stage, "waiting");

  await push("$patch", queue.patch({ status: { stage: "found", room: "k2", waited_secs: 21 } }));
  await admit({ key: "k2", parts: { hasStarted: true } });
  await respond("Duel.$sync");
  await push("$patch", new FakeRoom({ service: "Duel", key: "k2" }).snapshot({ hasStarted: true }));
  assert.deepEqual([duel.key, duel.status], ["k2", { state: "live", reason: null, error: null }]);
  assert.equal(sent.filter((route) => route === "Duel.joinExisting").length, 2, "each match has one entering call");

  await push("$room.lost", { service: "Duel", room: "k2" });
  await admit({ key: "k2", parts: { hasStarted: true, n: 2 } });
  assert.deepEqual([duel.status.state, duel.value.n], ["live", 2]);
});

test("a found match is entered once, and its rejection ends the search", async () => {
  const duel = joinRoom("Duel", { client, queue: "ranked" });
  const queue = new FakeRoom({ service: "Queue", key: "all", stream: 9 });
  await welcome();
  await respond("CurrentMatch.find");
  await respond("Queue.wait");
  await respond("Queue.$sync");

  await push("$patch", queue.snapshot({ status: { stage: "found", room: "k1", waited_secs: 1 } }));
  await respond("Duel.joinExisting", { code: 404, details: { reason: "no_room" } });
  assert.deepEqual([await pending(), duel.status.state], [[], "joining"]);

  await push("$patch", queue.patch({ status: { stage: "found", room: "k2", waited_secs: 2 } }));
  await respond("Duel.joinExisting", { code: 403 });
  assert.deepEqual([duel.status.reason, duel.status.error?.code], ["refused", 403]);
  assert.equal(sent.filter((route) => route === "Duel.joinExisting").length, 2);
});

test("a match that ends before its start fails the search that the queue has finished", async () => {
  const duel = joinRoom("Duel", { client, queue: "ranked" });
  const queue = new FakeRoom({ service: "Queue", key: "all", stream: 9 });
  await welcome();
  await respond("CurrentMatch.find");
  await respond("Queue.wait");
  await respond("Queue.$sync");
  await push("$patch", queue.snapshot({ status: { stage: "found", room: "k1", waited_secs: 1 } }));
  await admit({ parts: { hasStarted: false } });
  await push("$patch", queue.patch({ status: { stage: "started", room: "k1", waited_secs: 1 } }));
  await push("$room.left", { service: "Queue", room: "all", reason: "removed" });
  assert.equal(duel.status.state, "joining");

  await push("$room.ended", { service: "Duel", room: "k1", reason: "closed" });
  assert.deepEqual([duel.status.state, duel.status.error?.code, duel.status.error?.details], ["ended", 409, { reason: "not_started" }]);
});
