// minigame.test.js: what minigame.js supplies in each runtime, and the client on the quirks of a platform's socket.
// checks/runtimes.test.js runs the other tests in these runtimes.
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { describe, test } from "node:test";
import { createContext, runInContext, runInNewContext } from "node:vm";
import { encodeMessage, encodePacket } from "../dunlin.js";
import { importInto } from "../testing/context.js";
import { FakePlatform } from "../testing/fake-platform.js";
import { storage } from "../testing/fake-page.js";
import { fakeWebSocket, parse } from "../testing/fake-socket.js";
import { RUNTIMES } from "../testing/runtimes.js";

const GATE = "wss://gate.test/";
const SYS = { heartbeat: 30, caps: ["resume/1"], resume: { token: "t", ack_ms: 100 } };
const settled = () => new Promise(setImmediate);

/** Loads the client in a new context that has only ECMAScript, fake timers and these globals. */
function load(t, globals, modules = ["minigame.js", "dunlin.js"]) {
  t.mock.timers.reset();
  t.mock.timers.enable({ apis: ["setTimeout", "setInterval"] });
  const context = createContext({ setTimeout, clearTimeout, setInterval, clearInterval, ...globals });
  return { context, ...Object.assign({}, ...modules.map((name) => importInto(context, name))) };
}

/** A client in a mini game, before its socket opens. */
function game(t, options = {}) {
  const [wx, WebSocket] = [new FakePlatform(), fakeWebSocket()];
  wx.useNetwork(WebSocket);
  const { connect, context } = load(t, { wx });
  return { wx, WebSocket, connect, context, client: connect(GATE, options), socket: WebSocket.last };
}

function connectedGame(t, options) {
  const opened = game(t, options);
  opened.socket.welcome(SYS);
  opened.socket.heartbeat();
  opened.socket.take();
  return opened;
}

describe("the import", () => {
  test("is named by the error without it", (t) => {
    for (const runtime of Object.values(RUNTIMES)) assert.throws(() => load(t, runtime(), ["dunlin.js"]), /import minigame\.js first/);
  });

  test("adds one global of its own, and changes no other", (t) => {
    for (const runtime of Object.values(RUNTIMES)) {
      const globals = runtime();
      const { context } = load(t, globals);
      const { dunlinRuntime, ...others } = context;
      assert.ok(dunlinRuntime);
      assert.deepEqual(others, { setTimeout, clearTimeout, setInterval, clearInterval, ...globals });
    }
  });

  const standard = { AbortController, TextDecoder, TextEncoder, URL, atob, performance, queueMicrotask };

  test("does nothing in Node, and in a page of WeChat's browser", async (t) => {
    await import("../minigame.js");
    assert.equal(globalThis.dunlinRuntime, undefined);
    assert.equal(load(t, { ...standard, wx: { config() {} } }).context.dunlinRuntime, undefined);
  });

  test("keeps the classes that work, but not a decoder that ignores its options", (t) => {
    const kept = load(t, { ...standard, wx: new FakePlatform() }).context.dunlinRuntime;
    for (const name of ["AbortController", "TextDecoder", "TextEncoder", "URL", "performance"]) assert.equal(kept[name], standard[name]);
    class Lenient extends TextDecoder {
      constructor() {
        super("utf-8", { ignoreBOM: true });
      }
    }
    assert.notEqual(load(t, { ...standard, TextDecoder: Lenient }).context.dunlinRuntime.TextDecoder, Lenient);
  });

  test("finds the sockets of Douyin, QQ and Baidu", (t) => {
    for (const name of ["tt", "qq", "swan"]) {
      const [platform, WebSocket] = [new FakePlatform(), fakeWebSocket()];
      platform.useNetwork(WebSocket);
      load(t, { [name]: platform }).connect("https://gate.test");
      assert.equal(WebSocket.last.url, GATE);
    }
  });

  test("survives bundlers, and the package has its files", () => {
    const { sideEffects, files } = JSON.parse(readFileSync(new URL("../package.json", import.meta.url), "utf8"));
    assert.deepEqual(sideEffects, ["./minigame.js"]);
    assert.deepEqual(files.filter((name) => name.startsWith("minigame")), ["minigame.js", "minigame.d.ts", "minigame/"]);
  });

  test("of dunlin.js alone loads no byte of another module", () => {
    const loaded = new Map();
    importInto(createContext(standard), "dunlin.js", loaded);
    assert.deepEqual([...loaded.keys()], ["dunlin.js"]);
    const code = readFileSync(new URL("../dunlin.js", import.meta.url), "utf8").replace(/\/\*\*[^]*?\*\//g, "");
    assert.doesNotMatch(code, /\b(import|require|fetch)\s*\(/);
  });
});

describe("a mini game", () => {
  test("checks its connection when it is shown and when the network returns, until the client is closed", async (t) => {
    const { wx, client, socket } = connectedGame(t, { reconnect: true });
    const check = t.mock.method(client, "check");
    wx.changeNetwork(false);
    assert.equal(check.mock.callCount(), 0);
    wx.changeNetwork(true);
    wx.show();
    assert.deepEqual([check.mock.callCount(), socket.take().map(({ type }) => type)], [2, [3, 3]]);
    client.close();
    wx.show();
    assert.equal(check.mock.callCount(), 2);
  });

  test("resumes at once when it is shown after the platform has closed its socket", (t) => {
    const { wx, WebSocket, socket } = connectedGame(t, { reconnect: true, resume: true });
    socket.lose(1000);
    wx.show();
    assert.notEqual(WebSocket.last, socket);
    WebSocket.last.onopen({});
    assert.equal(parse(WebSocket.last.take()[0].body).sys.resume.token, "t");
  });

  test("gets the platform's reason why it cannot connect", async (t) => {
    const { client, socket } = game(t, { reconnect: false });
    socket.onerror({ message: "url not in domain list" });
    await assert.rejects(client.ready(), { code: "unreachable", message: "failed to connect (1006, url not in domain list)" });
  });

  test("gets an error for its sixth socket", async (t) => {
    const { connect } = game(t);
    const clients = Array.from({ length: 5 }, () => connect(GATE, { reconnect: false }));
    await assert.rejects(clients[4].ready(), /exceed max task count/);
    assert.equal(clients[3].state, "connecting");
  });

  test("drops the connection once at an error, with or without a close event, and keeps its session", async (t) => {
    for (const isClosed of [false, true]) {
      const { wx, client, socket } = connectedGame(t, { reconnect: true, resume: true });
      const drops = [];
      client.on("drop", ({ reason }) => drops.push(reason));
      socket.onerror({ message: "reset" });
      if (isClosed) socket.lose();
      await settled();
      assert.deepEqual([drops, wx.openSockets, socket.closed.code], [["lost"], 0, 1001]);
    }
  });

  test("sends nothing after a packet that the platform has failed to send", async (t) => {
    const { wx, client, socket } = connectedGame(t, { resume: false });
    wx.sendError = "sendSocketMessage:fail";
    const answer = client.request("A.b");
    wx.sendError = null;
    client.notify("A.c");
    await assert.rejects(answer, { code: "dropped" });
    assert.deepEqual(socket.sent, []);
  });

  test("closes a socket that opens after the client has given it up", (t) => {
    const { wx, client, socket } = game(t);
    wx.canCloseEarly = false;
    client.close();
    assert.equal(wx.openSockets, 1);
    socket.onopen({});
    assert.deepEqual([wx.openSockets, socket.sent, socket.closed.code], [0, [], 1000]);
  });

  test("does not end its session if the platform rejects the close code", (t) => {
    const { wx, socket } = connectedGame(t, { reconnect: true, resume: true });
    wx.closeCodes = [1000, 1001];
    socket.packet(9);
    assert.deepEqual(socket.closed, { code: 1001, reason: "protocol" });
  });

  test("stops sending while the platform has too many bytes", (t) => {
    const { wx, client } = connectedGame(t, { maxBuffered: 100 });
    wx.unfinishedSends = [];
    assert.deepEqual([client.notify("A.b", "x".repeat(100)), client.notify("A.b")], [true, false]);
    wx.unfinishedSends.pop()();
    assert.equal(client.notify("A.b"), true);
  });

  test("sends a buffer of another realm as bytes", (t) => {
    const { client, socket } = connectedGame(t);
    client.notify("A.b", runInNewContext("Uint8Array.of(49, 50).buffer"));
    assert.equal(socket.takeMessages()[0].json, 12);
  });

  test("has a clock that does not follow the date backwards", (t) => {
    const { context } = game(t);
    const readAt = (date) => runInContext(`Date.now = () => ${date}; dunlinRuntime.performance.now()`, context);
    const start = readAt(5_000);
    assert.deepEqual([readAt(5_010) - start, readAt(1_000) - start, readAt(1_020) - start], [10, 10, 30]);
  });

  test("gets the error of a listener as an uncaught one", (t) => {
    const { client, socket } = connectedGame(t);
    client.on("onLine", () => assert.fail("broken listener"));
    socket.push("onLine", {});
    assert.throws(() => t.mock.timers.tick(0), /broken listener/);
  });
});

test("in each runtime the code after a response runs before the next push", async (t) => {
  for (const [name, runtime] of Object.entries(RUNTIMES)) {
    const [globals, WebSocket, order] = [runtime(), fakeWebSocket(), []];
    globals.wx?.useNetwork(WebSocket);
    const client = load(t, { WebSocket, ...globals }).connect(GATE);
    WebSocket.last.welcome();
    client.on("onLine", () => order.push("push"));
    const join = async () => await client.request("A.b");
    (async () => order.push(await join()))();
    const packet = (message) => [...encodePacket(4, encodeMessage({ ...message, body: Buffer.from('"answer"') }))];
    WebSocket.last.deliver([...packet({ type: 2, id: 1 }), ...packet({ type: 3, route: "onLine" })]);
    await settled();
    t.mock.timers.tick(0);
    await settled();
    assert.deepEqual(order, ["answer", "push"], name);
  }
});

test("a native build of Cocos resumes a stored session, and closes without an undefined reason", (t) => {
  const [WebSocket, store] = [fakeWebSocket(), storage()];
  const launch = () => load(t, { ...RUNTIMES["cocos-native"](), WebSocket }).connect(GATE, { reconnect: true, resume: true, store });
  launch();
  WebSocket.last.welcome(SYS);
  const client = launch();
  WebSocket.last.welcome({ ...SYS, resume: { token: "u", outcome: "gap", sent: 0, received: 0 } });
  assert.equal(parse(WebSocket.last.take()[0].body).sys.resume.token, "t");
  const close = t.mock.method(WebSocket.last, "close");
  client.close();
  assert.deepEqual([...close.mock.calls[0].arguments], [1000]);
});
