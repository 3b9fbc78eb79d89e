// lifecycle.test.js: heartbeats, lost connections, reconnects, kicks and closing, in mocked time.
import assert from "node:assert/strict";
import { beforeEach, describe, test } from "node:test";
import { Dictionary, connect } from "../dunlin.js";
import { fakeWebSocket } from "../testing/fake-socket.js";

let WebSocket;
let time;
const now = () => Date.now();

beforeEach((t) => {
  WebSocket = fakeWebSocket();
  t.mock.timers.enable({ apis: ["setTimeout", "setInterval", "Date"] });
  t.mock.method(Math, "random", () => 1);
  time = t.mock.timers;
});

function open(options = {}) {
  const client = connect("ws://gate.test/", { WebSocket, now, ...options });
  const events = [];
  for (const name of ["state", "drop", "reconnect", "kick", "error"]) {
    client.on(name, (value) => events.push([name, value.state ?? value.code ?? value.reason ?? ""]));
  }
  return { client, events };
}

function connected(options, sys) {
  const opened = open(options);
  WebSocket.last.welcome(sys);
  WebSocket.last.take();
  return { ...opened, socket: WebSocket.last };
}

const heartbeats = (socket) => socket.take().filter(({ type }) => type === 3).length;

describe("heartbeats", () => {
  test("are sent once per interval, and the reply gives the round-trip time", () => {
    const { client, socket } = connected({}, { heartbeat: 30 });
    assert.equal(client.rtt, null);
    time.tick(25);
    socket.heartbeat();
    assert.equal(client.rtt, 25);
    time.tick(29_975);
    assert.equal(heartbeats(socket), 1);
    time.tick(7);
    socket.heartbeat();
    assert.equal(client.rtt, 7);
    client.close();
  });

  test("end the connection after exactly two intervals without data", () => {
    const { client, socket } = connected({ reconnect: false }, { heartbeat: 30 });
    time.tick(10_000);
    socket.push("onAnything", {});
    time.tick(50_000);
    time.tick(9_999);
    assert.equal(client.state, "connected");
    time.tick(1);
    assert.deepEqual([client.state, client.reason.code], ["closed", "silent"]);
    assert.deepEqual(socket.closed, { code: 4000, reason: "silent" });
  });

  test("of the server get a reply if the client's timers did not run, and never twice", () => {
    let clock = 0;
    const { client, socket } = connected({ now: () => clock }, { heartbeat: 30 });
    socket.heartbeat();
    clock = 40_000;
    socket.heartbeat();
    assert.equal(heartbeats(socket), 1);
    socket.heartbeat();
    socket.heartbeat();
    assert.equal(heartbeats(socket), 0);
    client.close();
  });

  test("can be requested, and one reply resolves all pings", async () => {
    const { client, socket } = connected({}, { heartbeat: 30 });
    socket.heartbeat();
    const asked = [client.ping(), client.ping()];
    assert.equal(heartbeats(socket), 1);
    time.tick(12);
    socket.heartbeat();
    assert.deepEqual(await Promise.all(asked), [12, 12]);
    const late = client.ping({ timeout: 100 });
    time.tick(100);
    await assert.rejects(late, { code: "timeout" });
    client.close();
  });
});

describe("after a pause of the program", () => {
  test("data that arrived meanwhile is handled before timeouts", async () => {
    const { client, socket } = connected({}, { heartbeat: 2 });
    const asked = [client.request("A.b", undefined, { timeout: 3000 }), client.ping({ timeout: 3000 })];
    const [{ id }] = socket.takeMessages();
    // As after a pause, all timers fire late and at once, and the data in the socket is delivered after them.
    time.tick(10_000);
    socket.heartbeat();
    socket.answer(id, "in time");
    time.tick(100);
    assert.deepEqual(await Promise.all(asked), ["in time", 10_000]);
    assert.equal(client.state, "connected");
    client.close();
  });

  test("a handshake that arrived meanwhile is accepted", () => {
    const { client } = open({ connectTimeout: 3000 });
    WebSocket.last.onopen({});
    time.tick(10_000);
    WebSocket.last.packet(1, { code: 200, sys: {} });
    time.tick(100);
    assert.equal(client.state, "connected");
    client.close();
  });

  test("a connection without data ends a moment later", async () => {
    const { client } = connected({}, { heartbeat: 2 });
    const waiting = client.request("A.b", undefined, { timeout: 9000 });
    time.tick(10_000);
    assert.equal(client.state, "connected");
    time.tick(100);
    assert.equal(client.reason.code, "silent");
    await assert.rejects(waiting);
  });
});

describe("a check", () => {
  const sys = { heartbeat: 30, caps: ["err/1"] };

  test("replaces a connection that does not respond, at once and only once", async () => {
    const { client, events } = connected({ reconnect: true }, sys);
    const checked = [client.check({ timeout: 2000 }), client.check({ timeout: 2000 })];
    time.tick(2000);
    assert.deepEqual(await Promise.all(checked), [false, false]);
    assert.deepEqual(events.slice(1), [["state", "dropped"], ["drop", "silent"]]);
    time.tick(0);
    assert.equal(WebSocket.sockets.length, 2);
    client.close();
  });

  test("runs when the network returns or the page becomes visible, until the client is closed", async (t) => {
    const page = new EventTarget();
    const document = Object.assign(new EventTarget(), { visibilityState: "hidden" });
    Object.assign(globalThis, { document, addEventListener: page.addEventListener.bind(page) });
    t.after(() => {
      delete globalThis.document;
      delete globalThis.addEventListener;
    });
    const { client, socket } = connected({ reconnect: true }, sys);
    socket.heartbeat();
    const checksBy = (target, type) => {
      target.dispatchEvent(new Event(type));
      const count = heartbeats(socket);
      socket.heartbeat();
      return count;
    };
    assert.equal(checksBy(document, "visibilitychange"), 0);
    document.visibilityState = "visible";
    assert.equal(checksBy(document, "visibilitychange"), 1);
    assert.equal(checksBy(page, "online"), 1);
    client.close();
    assert.equal(checksBy(page, "online") + checksBy(document, "visibilitychange"), 0);
  });
});

describe("with the reconnect option off", () => {
  test("a lost connection closes the client", async () => {
    const { client, events, socket } = connected({ reconnect: false });
    const waiting = client.request("A.b");
    socket.lose(1006);
    await assert.rejects(waiting, (error) => {
      assert.deepEqual([error.code, error.details.reason], ["dropped", "lost"]);
      assert.equal(error.cause.details.code, 1006);
      return true;
    });
    assert.deepEqual(events, [["state", "connected"], ["state", "closed"], ["drop", "lost"]]);
    await assert.rejects(client.ready(), { code: "lost" });
    time.tick(1_000_000);
    assert.equal(WebSocket.sockets.length, 1);
  });

  test("a failed attempt causes an error event and closes the client", async () => {
    const { client, events } = open({ reconnect: false });
    const ready = client.ready();
    WebSocket.last.lose(1006);
    await assert.rejects(ready, { code: "unreachable" });
    assert.deepEqual(events, [["state", "closed"], ["error", "unreachable"]]);
  });

  test("a missing handshake times out", () => {
    const { client } = open({ connectTimeout: 3000, reconnect: false });
    WebSocket.last.onopen({});
    time.tick(3000);
    assert.deepEqual([client.state, client.reason.code], ["closed", "connect_timeout"]);
  });
});

describe("with the reconnect option", () => {
  test("a lost connection is followed by a new handshake and then by the reconnect event", async () => {
    const users = ["first", "second"];
    const { client, events } = open({ reconnect: true, user: () => users.shift() });
    await null;
    WebSocket.last.welcome();
    time.tick(5000);
    WebSocket.last.lose();
    assert.equal(client.state, "dropped");
    const ready = client.ready();
    time.tick(499);
    assert.equal(WebSocket.sockets.length, 1);
    time.tick(1);
    await null;
    assert.equal(client.state, "connecting");
    assert.equal(WebSocket.sockets.length, 2);
    WebSocket.last.welcome();
    await ready;
    assert.deepEqual(users, []);
    assert.deepEqual(events, [
      ["state", "connected"],
      ["state", "dropped"],
      ["drop", "lost"],
      ["state", "connecting"],
      ["state", "connected"],
      ["reconnect", ""],
    ]);
    client.close();
  });

  test("the delays grow, and a short connection does not reset them", () => {
    const { client } = open({ reconnect: { minDelay: 100, maxDelay: 1000, minUptime: 5000 } });
    const waits = [];
    client.on("state", ({ retryIn }) => retryIn !== null && waits.push(retryIn));
    const fail = () => {
      WebSocket.last.lose();
      time.tick(waits.at(-1));
    };
    fail();
    fail();
    WebSocket.last.welcome();
    time.tick(4999);
    fail();
    fail();
    fail();
    WebSocket.last.welcome();
    time.tick(5000);
    fail();
    assert.deepEqual(waits, [100, 200, 400, 800, 1000, 100]);
    client.close();
  });

  test("the number of attempts is limited by the option", () => {
    const { client } = open({ reconnect: { attempts: 2 } });
    for (let failures = 0; failures < 3; failures += 1) {
      WebSocket.last.lose();
      time.tick(30_000);
    }
    assert.equal(WebSocket.sockets.length, 3);
    assert.deepEqual([client.state, client.reason.code], ["closed", "unreachable"]);
  });

  test("a temporary rejection is retried", () => {
    const { client, events } = open({ reconnect: true });
    WebSocket.last.onopen({});
    WebSocket.last.packet(1, { code: 503, message: "try again later" });
    assert.deepEqual(events, [["state", "dropped"], ["error", "refused"]]);
    time.tick(500);
    WebSocket.last.welcome();
    assert.equal(client.state, "connected");
    client.close();
  });

  test("a kick is permanent, has its reason, and rejects pending requests", async () => {
    const { client, events, socket } = connected({ reconnect: true });
    const waiting = client.request("A.b");
    let kick = null;
    client.on("kick", (value) => (kick = value));
    socket.packet(5, { reason: "banned", code: 403 });
    assert.deepEqual(kick, { reason: "banned", code: 403 });
    await assert.rejects(waiting, { code: "kicked" });
    assert.deepEqual(events.slice(1), [["state", "closed"], ["kick", 403]]);
    time.tick(1_000_000);
    assert.equal(WebSocket.sockets.length, 1);
  });

  test("a client that is sent away reconnects within the time set by the server", () => {
    const { client, socket } = connected({ reconnect: { minDelay: 1, maxDelay: 1 } });
    let drop = null;
    client.on("drop", (value) => (drop = value));
    socket.packet(5, { reason: "the server is stopping", away_ms: 3000 });
    assert.deepEqual([client.state, drop.reason, drop.retryIn], ["dropped", "away", 3000]);
    time.tick(3000);
    assert.equal(WebSocket.sockets.length, 2);
    WebSocket.last.welcome();
    assert.equal(client.state, "connected");
    client.close();
  });

  test("a request sent before the client is sent away succeeds, and later ones go to the next server", async () => {
    const { client, socket } = connected({ reconnect: true });
    const before = client.request("A.before");
    const [{ id }] = socket.takeMessages();
    socket.packet(5, { reason: "the server is stopping", away_ms: 3000 });
    assert.equal(client.state, "connected");
    const bytes = Uint8Array.of(49);
    const after = [client.request("A.after", 1), client.request("A.bytes", bytes)];
    bytes[0] = 50;
    assert.equal(client.notify("A.note"), false);
    time.tick(1000);
    assert.deepEqual([socket.takeMessages(), socket.closed], [[], null]);
    socket.answer(id, "answered");
    assert.equal(await before, "answered");
    assert.deepEqual([client.state, client.reason.code, socket.closed.code], ["dropped", "away", 4000]);
    after.push(client.request("A.late"));
    time.tick(1999);
    assert.equal(WebSocket.sockets.length, 1);
    // The delay set by the server began when it sent the client away.
    time.tick(1);
    client.on("reconnect", () => client.notify("A.join"));
    const dict = { "A.after": 7 };
    WebSocket.last.welcome({ heartbeat: 30, dict });
    const sent = WebSocket.last.takeMessages(new Dictionary(dict));
    assert.deepEqual(sent.map(({ route }) => route), ["A.join", "A.after", "A.bytes", "A.late"]);
    assert.equal(sent[2].json, 1);
    for (const { id, route } of sent.slice(1)) WebSocket.last.answer(id, route);
    assert.deepEqual(await Promise.all(after), ["A.after", "A.bytes", "A.late"]);
    assert.equal(client.state, "connected");
    client.close();
  });

  test("requests fail if a server sends the client away and closes at once", async () => {
    const { client, events, socket } = connected({ reconnect: true });
    const crossed = client.request("A.b");
    socket.packet(5, { reason: "the server is stopping", away_ms: 3000 });
    const later = client.request("A.c", undefined, { timeout: 5000 });
    socket.lose(1001);
    await assert.rejects(crossed, (error) => error.code === "dropped" && error.details.reason === "away");
    assert.deepEqual(events.slice(1), [["state", "dropped"], ["drop", "away"]]);
    time.tick(3000);
    WebSocket.last.lose();
    time.tick(2000);
    await assert.rejects(later, { code: "timeout" });
    client.close();
  });

  test("a client that is sent away reconnects in time while the old server still answers a slow request", async () => {
    const { client, socket: first } = connected({ reconnect: true });
    const slow = [client.request("A.slow"), client.request("A.never")];
    const [{ id }] = first.takeMessages();
    first.packet(5, { reason: "the server is stopping", away_ms: 3000 });
    const next = client.request("A.next");
    time.tick(3000);
    assert.deepEqual([client.state, first.closed], ["connecting", null]);
    WebSocket.last.welcome();
    const [message] = WebSocket.last.takeMessages();
    WebSocket.last.answer(message.id, "new");
    first.answer(id, "old");
    assert.deepEqual([await next, await slow[0], client.state], ["new", "old", "connected"]);
    first.lose(1001);
    await assert.rejects(slow[1], (error) => error.code === "dropped" && error.details.reason === "away");
    assert.deepEqual([client.state, first.closed.reason, WebSocket.sockets.length], ["connected", "away", 2]);
    client.close();
  });

  test("a session on a stopping gate pushes until the next one starts", async () => {
    const { client, socket: first } = connected({ reconnect: true });
    const news = [];
    client.on("onNews", (text) => news.push(text));
    client.on("$gap", ({ reason }) => news.push(`gap: ${reason}`));
    const slow = client.request("A.slow");
    const [{ id }] = first.takeMessages();
    first.packet(5, { reason: "the server is stopping", away_ms: 3000 });
    time.tick(3000);
    first.push("onNews", "early");

    WebSocket.last.welcome();
    first.push("onNews", "late");
    WebSocket.last.push("onNews", "new");
    // The old session stays replaced while the client reconnects again.
    WebSocket.last.lose(1006);
    first.push("onNews", "later");
    first.answer(id, "old");

    assert.equal(await slow, "old");
    assert.deepEqual(news, ["early", "new", "gap: replaced"]);
    client.close();
  });

  test("closing the client does not wait for responses from the old server", async () => {
    const { client, socket } = connected({ reconnect: true });
    const slow = client.request("A.slow");
    socket.packet(5, { reason: "the server is stopping", away_ms: 1000 });
    time.tick(1000);
    client.close();
    await assert.rejects(slow, { code: "closed" });
    assert.equal(socket.closed.reason, "away");
  });

  test("a client that is sent away does not wait for an aborted request", async () => {
    const { client, socket } = connected({ reconnect: true });
    const slow = client.request("A.slow", undefined, { timeout: 500 });
    socket.packet(5, { reason: "the server is stopping", away_ms: 3000 });
    assert.equal(client.state, "connected");
    time.tick(500);
    await assert.rejects(slow, { code: "timeout" });
    assert.equal(client.state, "dropped");
    const held = client.request("A.held");
    client.close();
    await assert.rejects(held, { code: "closed" });
  });

  test("without reconnect, a client that is sent away is closed", () => {
    const { client, socket } = connected({ reconnect: false });
    socket.packet(5, { reason: "the server is stopping", away_ms: 3000 });
    assert.deepEqual([client.state, client.reason.code], ["closed", "away"]);
  });

  test("events of an old socket are ignored", () => {
    const { client, events, socket } = connected({ reconnect: true });
    const { onmessage, onclose } = socket;
    socket.lose();
    time.tick(500);
    WebSocket.last.welcome();
    const count = events.length;
    assert.deepEqual([socket.onmessage, socket.onclose], [null, null]);
    onmessage({ data: new Uint8Array([3, 0, 0, 0]) });
    assert.ok(onclose);
    assert.deepEqual([client.state, events.length], ["connected", count]);
    client.close();
  });
});

describe("close", () => {
  test("ends the connection cleanly, rejects pending requests, and is permanent", async () => {
    const { client, events, socket } = connected({ reconnect: true });
    const waiting = [client.request("A.b"), client.ping()];
    client.close();
    client.close();
    for (const promise of waiting) await assert.rejects(promise, { code: "closed" });
    await assert.rejects(client.ready(), { code: "closed" });
    assert.deepEqual(socket.closed, { code: 1000, reason: undefined });
    assert.deepEqual(events, [["state", "connected"], ["state", "closed"]]);
    time.tick(1_000_000);
    assert.equal(WebSocket.sockets.length, 1);
  });

  test("terminates a socket whose server does not answer, if the runtime supports it", () => {
    const { client, socket } = connected();
    let ended = 0;
    socket.terminate = () => (ended += 1);
    client.close();
    time.tick(999);
    assert.deepEqual([socket.closed.code, ended], [1000, 0]);
    time.tick(1);
    assert.equal(ended, 1);
  });

  test("while dropped cancels the next attempt", () => {
    const { client, socket } = connected({ reconnect: true });
    socket.lose();
    client.close();
    time.tick(1_000_000);
    assert.equal(WebSocket.sockets.length, 1);
    assert.equal(client.state, "closed");
  });

  test("while the user function runs prevents opening the socket", async () => {
    let release;
    const { client } = open({ user: () => new Promise((resolve) => (release = resolve)) });
    client.close();
    release({});
    await new Promise((resolve) => setImmediate(resolve));
    assert.equal(WebSocket.sockets.length, 0);
  });

  test("in a listener is final", () => {
    const { client, events, socket } = connected({ reconnect: true });
    client.on("state", ({ state }) => state === "dropped" && client.close());
    let pushes = 0;
    client.on("onLine", () => (pushes += 1));
    socket.lose();
    time.tick(1_000_000);
    assert.equal(WebSocket.sockets.length, 1);
    assert.equal(events.some(([name]) => name === "drop"), false);
    assert.equal(pushes, 0);
  });

  test("in a listener for a push ignores the packets after it", () => {
    const { client, socket } = connected();
    let pushes = 0;
    client.on("a", () => {
      pushes += 1;
      client.close();
    });
    const push = [4, 0, 0, 5, 6, 1, 97, 123, 125];
    socket.deliver(Uint8Array.from([...push, ...push]));
    assert.equal(pushes, 1);
  });
});
