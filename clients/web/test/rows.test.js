// rows.test.js: the races and failures of `watchRows`, with a gate that the test plays, in mocked time.
import assert from "node:assert/strict";
import { afterEach, beforeEach, test } from "node:test";
import { connect } from "../dunlin.js";
import { watchRows } from "../rows.js";
import { fakeWebSocket } from "../testing/fake-socket.js";

const IS_ERROR = 0x20;

let client, socket, time, handle, loads, number;

const settle = () => new Promise((resolve) => setImmediate(resolve));
const position = () => `${number}-${1000 + number}`;

beforeEach((t) => {
  t.mock.timers.enable({ apis: ["setTimeout"] });
  const WebSocket = fakeWebSocket();
  client = connect("ws://gate.test/", { WebSocket });
  [socket, time, loads, number] = [WebSocket.last, t.mock.timers, [], 0];
  socket.welcome({});
  const load = ({ signal }) => new Promise((resolve, reject) => loads.push({ resolve, reject, signal }));
  handle = watchRows(client, "org:a", { table: "issues", load });
});

afterEach(() => client.close());

/** Responds to the pending `subscribe`. */
async function admit(fields = {}) {
  await settle();
  const request = socket.takeMessages().find(({ route }) => route === "$channel:org.subscribe");
  socket.answer(request.id, { position: position(), items: [], ...fields });
  await settle();
}

async function renew() {
  const renewal = client.renewLogin({ token: "new" });
  await settle();
  for (const { id } of socket.takeMessages()) socket.answer(id, {});
  await renewal;
}

async function publish(event, body, from) {
  number += 1;
  socket.push("$channel.item", { channel: "org:a", position: position(), event, body, from });
  await settle();
}

const change = (key, row, table = "issues") => publish("row", { table, key, row });

async function wait(ms) {
  time.tick(ms);
  await settle();
}

/** Completes the newest load, and waits out the pause after it. */
async function finish(rows) {
  loads.at(-1).resolve(rows);
  await settle();
  await wait(250);
}

test("the load waits for the subscription, and changes during it are replayed on its result", async () => {
  await settle();
  assert.equal(loads.length, 0);
  await admit();
  await change({ id: 1 }, null);
  await change({ id: 2 }, { id: 2, title: "new" });
  assert.equal(handle.value.state, "loading");
  await finish([{ id: 1 }, { id: 2, title: "old" }]);
  assert.deepEqual(handle.value, { rows: [{ id: 2, title: "new" }], state: "live", error: null });
  assert.equal(loads.length, 1);
});

test("no rows are shown before the first load", async () => {
  await admit();
  await change({ id: 2 }, { id: 2 });
  assert.deepEqual(handle.value.rows, []);
});

test("other tables, clients' items and erasures change nothing", async () => {
  await admit();
  await finish([{ id: 1 }]);
  const before = handle.value;
  await change({ id: 1 }, null, "comments");
  await publish("reload", { table: "comments" });
  await publish("row", { table: "issues", key: { id: 1 }, row: null }, "ann");
  await publish("$erased", { positions: ["1-1001"] });
  assert.equal(handle.value, before);
  assert.equal(loads.length, 1);
});

/** Changes `tasks`, and responds to any `tables` request. Returns how many requests and loads that caused. */
async function changeTasks(...response) {
  const before = loads.length;
  await change({ id: 1 }, null, "tasks");
  await wait(250);
  const requests = socket.takeMessages().filter(({ route }) => route === "$channel:org.tables");
  for (const { id } of requests) socket.answer(id, ...response);
  await settle();
  await wait(250);
  await finish([]);
  await wait(250);
  return { requests: requests.length, loads: loads.length - before };
}

test("a list keeps updating once its table is published under a new name", async () => {
  await admit();
  await finish([]);
  assert.deepEqual(await changeTasks({ stored: true, tables: ["issues", "tasks"] }), { requests: 1, loads: 0 });
  assert.deepEqual(await changeTasks(), { requests: 0, loads: 0 });
  await publish("reload", { table: "issues", keys: null });
  await wait(250);
  await finish([]);
  assert.deepEqual(await changeTasks({ stored: true, tables: ["tasks"] }), { requests: 1, loads: 1 });
  assert.deepEqual(await changeTasks(), { requests: 0, loads: 1 });
});

test("another table causes a load if the node fails to list the tables", async () => {
  await admit();
  await finish([]);
  assert.deepEqual(await changeTasks({ code: 500, message: "failed" }, IS_ERROR), { requests: 1, loads: 1 });
});

test("all reloads that arrive during a load share the next one", async () => {
  await admit();
  for (let count = 0; count < 5; count++) await publish("reload", { table: "issues" });
  await finish([{ id: 1 }]);
  assert.equal(handle.value.state, "loading");
  await finish([{ id: 2 }]);
  assert.deepEqual([handle.value.rows, handle.value.state, loads.length], [[{ id: 2 }], "live", 2]);
});

test("an oversized item and a reset each cause a load", async () => {
  await admit();
  await finish([]);
  await publish("$too_large", { event: "row", length: 70_000 });
  await finish([]);
  assert.equal(loads.length, 2);
  number += 5;
  await change({ id: 1 }, null);
  await admit({ recovered: false });
  assert.equal(loads.length, 3);
});

test("a load that fails, hangs or returns no array is reported and retried", async () => {
  await admit();
  loads[0].reject(new Error("503"));
  await settle();
  assert.deepEqual([handle.value.state, handle.value.error.message, loads.length], ["loading", "503", 1]);
  await wait(500);
  await wait(30_000);
  assert.match(handle.value.error.message, /timed out/);
  assert(loads[1].signal.aborted);
  await wait(1000);
  await finish({ message: "sign in" });
  assert.match(handle.value.error.message, /array/);
  await wait(2000);
  await finish([{ id: 1 }]);
  assert.deepEqual(handle.value, { rows: [{ id: 1 }], state: "live", error: null });
});

test("keys match across strings and numbers, and by all their columns", async () => {
  await admit();
  await finish([{ org: "a", id: "7" }, { org: "b", id: "7" }]);
  await change({ id: 7, org: "a" }, null);
  assert.deepEqual([handle.value.rows, loads.length], [[{ org: "b", id: "7" }], 1]);
});

test("a rounded or missing key causes a load instead of a guess", async () => {
  await admit();
  await finish([{ id: "9007199254740992" }, { id: "9007199254740993" }]);
  await change(JSON.parse('{"id":9007199254740993}'), null);
  assert.deepEqual([handle.value.rows.length, loads.length], [2, 2]);
  await finish([{ title: "without its key" }]);
  await change({ id: 1 }, { id: 1 });
  assert.deepEqual([handle.value.rows.length, loads.length], [1, 3]);
});

test("a key that the driver and the trigger spell differently causes a load instead of a second row", async () => {
  await admit();
  await finish([{ id: 1, at: "2026-01-01T00:00:00.000Z" }]);
  const key = { at: "2026-01-01T00:00:00+00:00", id: 1 };
  await change(key, key);
  assert.deepEqual([handle.value.rows.length, loads.length], [1, 2]);
});

test("a removal drops the rows, and the result of a running load", async () => {
  await admit();
  await finish([{ id: 1 }]);
  await publish("reload", { table: "issues" });
  socket.push("$channel.removed", { channel: "org:a" });
  await settle();
  await finish([{ id: 2 }]);
  assert.deepEqual([handle.value.rows, handle.value.state, loads[1].signal.aborted], [[], "denied", true]);
  await renew();
  await admit();
  await finish([{ id: 3 }]);
  assert.deepEqual(handle.value, { rows: [{ id: 3 }], state: "live", error: null });
});

test("a denied list loads nothing until the login is renewed", async () => {
  client.on("error", () => {});
  await settle();
  socket.answer(socket.takeMessages()[0].id, { code: 403, message: "denied" }, IS_ERROR);
  await settle();
  assert.deepEqual([handle.value.state, handle.value.error.code, loads.length], ["denied", 403, 0]);
  await renew();
  await admit();
  await finish([{ id: 1 }]);
  assert.deepEqual(handle.value, { rows: [{ id: 1 }], state: "live", error: null });
});

const announce = (keys, table = "issues") => publish("reload", { table, keys });

/** Replaces the list by a loaded one with other options. */
async function reopen(options) {
  handle.close();
  await settle();
  socket.takeMessages();
  const load = (context) => new Promise((resolve, reject) => loads.push({ resolve, reject, ...context }));
  handle = watchRows(client, "org:a", { load, ...options });
  await admit();
  await finish([{ id: 1 }]);
}

test("keys share a load after a random delay, during which the list stays live", async (t) => {
  await reopen({});
  t.mock.method(Math, "random", () => 0.4);
  await announce([{ id: "1" }]);
  await announce([{ id: "2" }], "labels");
  await wait(99);
  assert.equal(loads.length, 1);
  await wait(1);
  const changed = [{ table: "issues", key: { id: "1" } }, { table: "labels", key: { id: "2" } }];
  assert.deepEqual([loads[0].changed, loads[1].changed, loads[1].rows, handle.value.state], [null, changed, [{ id: 1 }], "live"]);
  // The running load may have missed this change.
  await announce(null);
  await finish([{ id: 2 }]);
  await wait(250);
  assert.deepEqual([handle.value.rows, loads[2].changed], [[{ id: 2 }], null]);
});

test("constant changes cause four loads a second at most", async (t) => {
  await reopen({});
  t.mock.method(Math, "random", () => 0);
  for (let ms = 0; ms < 1000; ms += 10) {
    loads.at(-1).resolve([]);
    await announce([{ id: "1" }]);
    await wait(10);
  }
  assert.equal(loads.length, 1 + 4);
});

test("after a failed refresh, the list is not live and loads everything", async () => {
  await reopen({});
  await announce([{ id: "1" }]);
  await wait(250);
  loads[1].reject(new Error("503"));
  await announce([{ id: "2" }]);
  await wait(500);
  assert.deepEqual([handle.value.state, loads[2].changed], ["loading", null]);
});

for (const [kind, options, row] of [["with other fields", { table: "issues" }, { id: 1, author_id: 7 }], ["of any table", {}, { id: 2 }]]) {
  test(`a whole row ${kind} causes a load instead of entering the list`, async () => {
    await reopen(options);
    await change({ id: row.id }, row);
    await wait(250);
    assert.deepEqual([handle.value.rows, loads.length], [[{ id: 1 }], 2]);
  });
}

/** Replaces the row 1 with one that has this JSON as its `value`. Returns the shown rows and the number of loads. */
async function changeValue(loaded, json) {
  await admit();
  await finish([{ id: 1, value: loaded }]);

  number += 1;
  const body = `{"table":"issues","key":{"id":1},"row":{"id":1,"value":${json}}}`;
  socket.push("$channel.item", Buffer.from(`{"channel":"org:a","position":"${position()}","event":"row","body":${body}}`));
  await settle();
  await wait(250);
  return [handle.value.rows, loads.length];
}

for (const [loaded, json] of [
  ["7", "9007199254740993"],
  [7, "9007199254740993"],
  [{ ids: [] }, '{"ids":[9007199254740993]}'],
  ["12.50", "13.00"],
  ["7", "0.10000000000000000001"],
  [null, "0.10000000000000000001"],
]) {
  test(`${json} causes a load where the route has returned ${JSON.stringify(loaded)}`, async () => {
    client.on("error", ({ code }) => assert.equal(code, "inexact"));
    assert.deepEqual(await changeValue(loaded, json), [[{ id: 1, value: loaded }], 2]);
  });
}

for (const [loaded, json] of [["7", "8"], [null, "8"], [0.5, "0.30000000000000004"], ["1.5", '"2.5"'], [{}, '{"x":[0.5]}']]) {
  test(`${json} needs no load where the route has returned ${JSON.stringify(loaded)}`, async () => {
    assert.deepEqual(await changeValue(loaded, json), [[{ id: 1, value: JSON.parse(json) }], 1]);
  });
}

test("the first row of an empty list comes from the route", async () => {
  await admit();
  await finish([]);
  await change({ id: 1 }, { id: 1, author_id: 7 });
  await wait(250);
  assert.deepEqual([handle.value.rows, loads.length], [[], 2]);

  await finish([{ id: 1, author: "ann" }]);
  assert.deepEqual(handle.value.rows, [{ id: 1, author: "ann" }]);
});

test("rows with other fields cause loads and one warning", async (t) => {
  const warn = t.mock.method(console, "warn", () => {});
  const WebSocket = fakeWebSocket();
  client.close();
  client = connect("ws://gate.test/", { WebSocket });
  socket = WebSocket.last;
  socket.welcome({});
  const loaded = [{ id: 1, created_at: 5 }];
  const load = t.mock.fn(() => loaded);
  handle = watchRows(client, "org:a", { table: "issues", load, check: true });
  await admit();

  for (const stock of [1, 2]) {
    await change({ id: 1 }, { id: 1, stock });
    await wait(500);
  }
  const warning = 'each change of "issues" causes a load: only `load` returns ["created_at"], and only the trigger publishes ["stock"]';
  assert.deepEqual(
    [handle.value.rows, load.mock.callCount(), handle.value.warning, warn.mock.callCount()],
    [loaded, 3, warning, 1],
  );

  await change({ id: 1 }, { id: 1, created_at: 6 });
  assert.deepEqual(handle.value, { rows: [{ id: 1, created_at: 6 }], state: "live", error: null });
});

test("a checked list says why nothing feeds it, until that is fixed", async (t) => {
  const warn = t.mock.method(console, "warn", () => {});
  await reopen({ table: "issues", check: true });
  for (const [feed, warning, flags] of [
    [{ code: 404, message: "unknown route" }, /^$/, IS_ERROR],
    [{ stored: true, tables: null }, /^$/],
    [{ stored: false, tables: null }, /stored = true/],
    [{ stored: true, tables: [] }, /watch_table/],
    [{ stored: true, tables: [] }, /watch_table/],
    [{ stored: true, tables: ["Issue"] }, /"Issue"/],
    [{ stored: true, tables: ["issues"] }, /^$/],
  ]) {
    socket.answer(socket.takeMessages().find(({ route }) => route === "$channel:org.tables").id, feed, flags);
    await settle();
    assert.match(handle.value.warning ?? "", warning);
    await wait(5000);
  }
  assert.equal(warn.mock.callCount(), 3);
});

test("a list outside of development checks nothing", async () => {
  await admit();
  assert.deepEqual(socket.takeMessages(), []);
});

test("a development server's page is checked, but not a packaged app's", async (t) => {
  t.after(() => delete globalThis.location);
  const hosts = { "localhost:5173": 1, "[::1]:80": 1, "shop.test": 1, localhost: 0, "tauri.localhost": 0, "a.example:8080": 0 };
  await admit();
  for (const [host, checks] of Object.entries(hosts)) {
    globalThis.location = new URL(`https://${host}`);
    await reopen({});
    assert.equal(socket.takeMessages().filter(({ route }) => route === "$channel:org.tables").length, checks, host);
  }
});
