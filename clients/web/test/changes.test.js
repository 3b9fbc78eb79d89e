// changes.test.js: when the signal loads and clears, for `watchChanges` and `watchRows`, in mocked time.
import assert from "node:assert/strict";
import { afterEach, beforeEach, test } from "node:test";
import { onUserChange, watchChanges } from "../changes.js";
import { connect } from "../dunlin.js";
import { watchRows } from "../rows.js";
import { fakeWebSocket } from "../testing/fake-socket.js";

const IS_ERROR = 0x20;

let WebSocket, client, time, number, token, calls;

const settle = () => new Promise((resolve) => setImmediate(resolve));
const position = () => `${number}-${1000 + number}`;
const httpError = (status) => Object.assign(new Error(`status ${status}`), { status });

beforeEach((t) => {
  t.mock.timers.enable({ apis: ["setTimeout", "Date"] });
  t.mock.method(Math, "random", () => 0.4);
  time = t.mock.timers;
  number = 0;
  token = "ann";
  calls = [];
});

afterEach(() => client.close());

async function start() {
  const user = () => (token instanceof Error ? Promise.reject(token) : { token });
  WebSocket = fakeWebSocket();
  client = connect("ws://gate.test/", { WebSocket, user, now: () => Date.now() });
  await settle();
}

async function wait(ms) {
  await settle();
  for (let passed = 0; passed < ms; passed += 50) {
    time.tick(50);
    await settle();
  }
}

/** Responds to all pending requests. */
async function respond(fields = {}, flags = 0) {
  await settle();
  for (const { id } of WebSocket.last.takeMessages()) WebSocket.last.answer(id, { position: position(), items: [], ...fields }, flags);
  await settle();
}

async function admit(...response) {
  await client.check();
  await settle();
  WebSocket.last.welcome({ login: { user_tag: token, serial: 1, renew: "request" } });
  await respond(...response);
  // After a sign-in, a channel subscribes once more.
  await respond(...response);
  await wait(500);
}

async function reconnect(...response) {
  WebSocket.last.lose();
  await settle();
  await admit(...response);
}

async function renewAutomatically(...response) {
  WebSocket.last.push("$login.expires", { in_ms: 500 });
  await wait(250);
  await respond(...response);
}

function publish(event = "reload", body = {}, from = undefined) {
  number += 1;
  WebSocket.last.push("$channel.item", { channel: "org:a", position: position(), event, body, from });
}

const watch = (options) => watchChanges(client, "org:a", ({ mustClear }) => calls.push(mustClear ? "clear" : "load"), options);
const list = (options) => watchRows(client, "org:a", { load: () => [{ id: calls.push("load") }], ...options });

test("the signal follows the subscription, each batch of the application's items, and each gap", async () => {
  await start();
  const handle = watch();
  await wait(1000);
  assert.deepEqual(calls, []);
  await admit();
  assert.deepEqual([calls.splice(0), handle.value], [["load"], { state: "live", error: null }]);

  for (const event of ["reload", "row", "$too_large", "saved"]) publish(event, null);
  await wait(1000);
  assert.deepEqual(calls.splice(0), ["load"]);

  publish("reload", {}, "bob");
  await reconnect({ recovered: true });
  assert.deepEqual(calls, []);
  await reconnect({ recovered: false });
  assert.deepEqual(calls, ["load"]);
});

for (const lagMs of [0, 700]) {
  for (const loadMs of [50, 1500]) {
    for (const writes of [1, 5, 60]) {
      test(`${writes} writes all arrive, with loads of ${loadMs} ms from a replica that is ${lagMs} ms behind`, async () => {
        const commits = [];
        let shown = 0;
        await start();
        watchChanges(client, "org:a", async () => {
          const snapshot = commits.filter((at) => at <= Date.now() - lagMs).length;
          await new Promise((resolve) => setTimeout(resolve, loadMs));
          shown = snapshot;
          calls.push("load");
        }, { lagMs });
        await admit();

        while (commits.length < writes) {
          commits.push(Date.now());
          publish();
          await wait(100);
          assert(shown >= commits.length - 45, "steady writes starve the page");
        }
        await wait(6000);
        assert.equal(shown, writes);

        calls = [];
        await wait(3000);
        assert.deepEqual(calls, []);
      });
    }
  }
}

test("losing access clears the cache once, and never having had it doesn't", async () => {
  await start();
  const handle = watch();
  await admit({ code: 403 }, IS_ERROR);
  assert.deepEqual([handle.value.state, calls], ["denied", []]);

  await renewAutomatically();
  await respond();
  assert.equal(handle.value.state, "live");

  WebSocket.last.push("$channel.removed", { channel: "org:a" });
  await renewAutomatically();
  await respond({ code: 403 }, IS_ERROR);
  assert.deepEqual([handle.value.state, calls], ["denied", ["load", "clear"]]);
});

for (const [title, first, second, expected] of [
  ["the same user", "ann", "ann", []],
  ["another user", "ann", "bob", ["user", "clear", "load"]],
]) {
  test(`a new session of ${title} causes [${expected}]`, async () => {
    token = first;
    await start();
    onUserChange(client, () => calls.push("user"));
    watch();
    await admit();

    token = second;
    await reconnect({ recovered: true });
    assert.deepEqual(calls, ["load", ...expected]);
  });
}

test("a list loads without a node, says why it isn't live, and loads again once subscribed", async () => {
  await start();
  const handle = list();
  WebSocket.last.lose();
  await wait(500);
  handle.reload();
  await settle();
  assert.deepEqual([handle.value.rows, handle.value.state, handle.value.error.code], [[{ id: 2 }], "loading", "unreachable"]);

  await admit();
  assert.deepEqual(handle.value, { rows: [{ id: 3 }], state: "live", error: null });
});

test("a 401 of the token route empties a list, and a 500 doesn't", async () => {
  await start();
  const handle = list();
  await admit();
  token = httpError(500);
  WebSocket.last.lose();
  await wait(500);
  assert.deepEqual([handle.value.rows.length, handle.value.error.cause], [1, token]);

  token = httpError(401);
  await wait(2000);
  assert.deepEqual([handle.value.rows, handle.value.state, handle.value.error.code], [[], "denied", 401]);

  token = "ann";
  await admit();
  assert.deepEqual([handle.value.rows.length, handle.value.state], [1, "live"]);
});

test("a list loads if the node hangs or rejects the login", async () => {
  await start();
  const handle = list();
  await wait(300);
  assert.equal(handle.value.rows.length, 1);

  WebSocket.last.onopen({});
  WebSocket.last.packet(1, { code: 401 });
  await wait(500);
  assert.deepEqual([handle.value.rows.length, handle.value.state, handle.value.error.code], [1, "ended", "refused"]);
});

test("a list drops its rows after a 403 of its route", async () => {
  await start();
  const handle = list({ table: "issues", load: () => (number === 0 ? [{ id: 1 }] : Promise.reject(httpError(403))) });
  await admit();
  publish("reload", {});
  await wait(100);
  assert.deepEqual([handle.value.rows.length, handle.value.error.status], [0, 403]);
});

test("a list recognizes a 403 in another field than `status`", async () => {
  await start();
  const handle = list({ table: "issues", load: () => (number === 0 ? [{ id: 1 }] : Promise.reject({ statusCode: 403 })) });
  await admit();
  publish("reload", {});
  await wait(100);
  assert.equal(handle.value.rows.length, 0);

  token = Object.assign(new Error("signed out"), { data: { httpStatus: 401 } });
  WebSocket.last.lose();
  await wait(2000);
  assert.equal(handle.value.state, "denied");
});

test("a sign-in counts as a change of user on a page that was opened without a login", async () => {
  token = httpError(401);
  await start();
  onUserChange(client, () => calls.push("user"));
  const handle = list();
  await wait(500);
  assert.deepEqual([handle.value.state, calls], ["denied", []]);

  token = "ann";
  await admit();
  assert.deepEqual([handle.value.state, calls[0]], ["live", "user"]);
});

test("a load that started for the previous user is dropped", async () => {
  await start();
  const handle = list({ load: () => new Promise((resolve) => calls.push(resolve)) });
  await admit();
  token = "bob";
  await renewAutomatically({ code: 409 }, IS_ERROR);
  await admit();

  calls[0]([{ id: "ann's" }]);
  await settle();
  assert.deepEqual([handle.value.rows, calls.length], [[], 2]);
});

test("closing the client empties its lists", async () => {
  await start();
  const handle = list();
  await admit();
  client.close();
  await wait(1000);
  assert.deepEqual([handle.value.rows, handle.value.state, calls], [[], "ended", ["load"]]);
});
