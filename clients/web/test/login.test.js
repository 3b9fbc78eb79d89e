// login.test.js: logins that expire, in mocked time.
import assert from "node:assert/strict";
import { beforeEach, test } from "node:test";
import { VERSION, connect } from "../dunlin.js";
import { fakeWebSocket, parse } from "../testing/fake-socket.js";

const EXPIRED = { code: "expired", reason: "the login has expired" };
let WebSocket;
let time;

beforeEach((/** @type {any} */ t) => {
  WebSocket = fakeWebSocket();
  t.mock.timers.enable({ apis: ["setTimeout", "setInterval", "Date"] });
  time = t.mock.timers;
});

/** Lets time pass, and returns the messages that the client has sent. */
async function after(ms) {
  time.tick(ms);
  await new Promise((resolve) => setImmediate(resolve));
  return WebSocket.last?.takeMessages();
}

async function connected(user) {
  const client = connect("ws://gate.test/", { WebSocket, now: () => Date.now(), user });
  const events = [];
  client.on("error", ({ code }) => events.push(code));
  client.on("drop", ({ reason }) => events.push(reason));
  client.on("kick", () => events.push("kick"));
  await after(0);
  WebSocket.last.welcome({});
  return { client, events, caps: parse(WebSocket.last.take()[0].body).sys.caps };
}

function tokens() {
  let count = 0;
  return async () => ({ token: (count += 1) });
}

test("a login is renewed with fresh data before it expires, until it no longer expires", async () => {
  const { client, caps, events } = await connected(tokens());
  assert(caps.includes("renew/1"));
  WebSocket.last.push("$login.expires", { in_ms: 3_600_000 });
  assert.deepEqual(await after(3_479_999), []);
  const [{ id, route, json }] = await after(1);
  assert.deepEqual([route, json], ["$login.refresh", { sys: { caps: ["user/1", "user/2"] }, user: { token: 2 } }]);
  WebSocket.last.push("$login.expires", { in_ms: null });
  WebSocket.last.answer(id, {});
  await after(0);
  assert.deepEqual([await after(3_600_000), events], [[], []]);
  client.close();
});

test("an automatic renewal emits $renewed", async () => {
  const { client, events } = await connected(tokens());
  client.on("$renewed", () => events.push("$renewed"));
  WebSocket.last.push("$login.expires", { in_ms: 16_000 });
  const [{ id }] = await after(8_000);
  WebSocket.last.answer(id, {});
  await after(0);
  assert.deepEqual(events, ["$renewed"]);
  client.close();
});

for (const isManual of [true, false]) {
  test(`another user's renewal (manual: ${isManual}) starts a new session`, async () => {
    const { client } = await connected(tokens());
    const first = WebSocket.last;
    if (isManual) client.renewLogin().catch(() => {});
    else first.push("$login.expires", { in_ms: 16_000 });
    const [{ id, json }] = await after(8_000);
    assert.deepEqual(json, { sys: { caps: ["user/1", "user/2"] }, user: { token: 2 } });
    first.answer(id, { code: 409 }, 0x20);
    await after(0);
    await after(1);
    assert.notEqual(WebSocket.last, first);
    client.close();
  });
}

test("a renewal without effect and a temporary failure are repeated, and a rejection is not", async () => {
  const { client, events } = await connected(tokens());
  WebSocket.last.push("$login.expires", { in_ms: 16_000 });
  for (const [delay, body, flags] of [[8_000, {}, 0], [4_000, { code: 503 }, 0x20], [2_000, { code: 403 }, 0x20]]) {
    const [{ id }] = await after(delay);
    WebSocket.last.answer(id, body, flags);
    await after(0);
  }
  assert.deepEqual([await after(2_000), events], [[], ["renewal", "renewal"]]);
  client.close();
});

test("a client that can get a token logs in again after its login has expired", async () => {
  const { client, events } = await connected(tokens());
  WebSocket.last.packet(5, EXPIRED);
  await after(500);
  WebSocket.last.welcome({});
  assert.deepEqual([parse(WebSocket.last.take()[0].body).user, client.state, events], [{ token: 2 }, "connected", ["expired"]]);
  client.close();
});

test("a client with fixed data is closed when its login has expired", async () => {
  const { client, events } = await connected({ token: 1 });
  WebSocket.last.packet(5, EXPIRED);
  assert.deepEqual([client.state, events], ["closed", ["kick"]]);
});

test("modules are notified of a user function's error, whether it throws or rejects", async () => {
  const error = Object.assign(new Error("signed out"), { status: 401 });
  const fail = () => {
    throw error;
  };

  for (const signedOut of [async () => fail(), fail]) {
    let source = tokens();
    const { client } = await connected(() => source());
    const logins = [];
    client.on("$login", () => logins.push(client.moduleLogin), { moduleVersion: VERSION });

    source = signedOut;
    await assert.rejects(client.renewLogin(), error);
    assert.deepEqual(logins, [{ error }]);
    client.close();
  }
});

test("another user's renewal says goodbye to the previous session, and logs in manually", async () => {
  const client = connect("ws://gate.test/", { WebSocket, user: tokens() });
  await after(0);
  const first = WebSocket.last;
  first.welcome({ resume: { token: "T1" }, login: { user_tag: "ann", serial: 1 } });

  const renewal = client.renewLogin();
  const [{ id }] = await after(0);
  first.answer(id, { code: 409 }, 0x20);
  await after(0);

  await after(1);
  WebSocket.last.welcome({ login: { user_tag: "bob", serial: 1 } }, "bob");
  assert.equal(await renewal, "bob");
  const { manual, resume } = parse(WebSocket.last.take()[0].body).sys;
  assert.deepEqual({ code: first.closed.code, manual, resume }, { code: 1000, manual: true, resume: undefined });
  client.close();
});
