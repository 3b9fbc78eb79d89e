// client.test.js: handshake, requests, notifications and pushes over a fake socket.
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { afterEach, beforeEach, describe, test } from "node:test";
import { deflateSync, gzipSync } from "node:zlib";
import { Dictionary, DunlinError, VERSION, connect as connectUntracked, encodeMessage, encodePacket, isTemporary } from "../dunlin.js";
import { fakeWebSocket, parse } from "../testing/fake-socket.js";

let WebSocket;
let clients;
beforeEach(() => {
  WebSocket = fakeWebSocket();
  clients = [];
});
afterEach(() => {
  for (const client of clients) client.close();
});

/** Creates a client that closes after the test. */
function connect(url, options) {
  const client = connectUntracked(url, options);
  clients.push(client);
  return client;
}

async function connected(options = {}, sys = undefined) {
  const client = connect("ws://gate.test/", { WebSocket, ...options });
  await null;
  WebSocket.last.welcome(sys);
  await client.ready();
  WebSocket.last.take();
  return { client, socket: WebSocket.last };
}

describe("the handshake", () => {
  test("identifies the client and is acknowledged before anything else is sent", async () => {
    const client = connect("ws://gate.test/", { WebSocket, user: { token: "t" } });
    const socket = WebSocket.last;
    assert.equal(client.state, "connecting");
    socket.welcome({ heartbeat: 30 }, { uid: 7 });
    assert.equal(client.state, "connected");
    assert.deepEqual(client.handshake.user, { uid: 7 });
    const [hello, ack, beat] = socket.take();
    assert.equal(hello.type, 1);
    const { sys, user } = parse(hello.body);
    const { client: id, ...rest } = sys;
    assert.match(id, /^[0-9a-f]{16}$/);
    const caps = ["away/1", "err/1", "member/1", "renew/1", "resume/1", "stay/1", "utf8/1", "zlib/1", "user/1", "user/2", "user/3"];
    assert.deepEqual(rest, { type: "dunlin-js", version: VERSION, caps, manual: true, connection: 1 });
    assert.deepEqual(user, { token: "t" });
    assert.deepEqual([ack.type, ack.body.length, beat.type], [2, 0, 3]);
    assert.equal(await client.ready(), client);
  });

  for (const [options, reconnects, resumes] of [
    [{}, true, true],
    [{ reconnect: undefined, resume: undefined, unknown: true }, true, true],
    [{ reconnect: { maxDelay: 1 } }, true, true],
    [{ resume: false }, true, false],
    [{ reconnect: false }, false, false],
  ]) {
    test(`with ${JSON.stringify(options)} is repeated after a loss: ${reconnects}, and asks to resume: ${resumes}`, () => {
      const client = connect("ws://gate.test/", { WebSocket, ...options });
      WebSocket.last.welcome();
      const { caps } = parse(WebSocket.last.take()[0].body).sys;
      WebSocket.last.lose();
      assert.deepEqual([client.state, caps.includes("resume/1")], [reconnects ? "dropped" : "closed", resumes]);
    });
  }

  test("calls an async user function before the socket is opened", async () => {
    let release;
    const token = new Promise((resolve) => (release = resolve));
    connect("ws://gate.test/", { WebSocket, user: async () => ({ t: await token }) });
    assert.equal(WebSocket.sockets.length, 0);
    release("late");
    while (WebSocket.sockets.length === 0) await null;
    WebSocket.last.onopen({});
    assert.deepEqual(parse(WebSocket.last.take()[0].body).user, { t: "late" });
  });

  test("that is refused permanently closes the client with the response as details", async () => {
    const client = connect("ws://gate.test/", { WebSocket, reconnect: true });
    const ready = client.ready();
    WebSocket.last.onopen({});
    WebSocket.last.packet(1, { code: 501, message: "please update" });
    await assert.rejects(ready, (error) => {
      assert.ok(error instanceof DunlinError);
      assert.deepEqual([error.code, error.message], ["refused", "please update"]);
      assert.deepEqual(error.details, { code: 501, message: "please update" });
      return true;
    });
    assert.equal(client.state, "closed");
    assert.equal(WebSocket.sockets.length, 1);
  });

  test("is retried after a temporary refusal only, as in the guide's table", () => {
    const guide = readFileSync(new URL("../../../docs/users.md", import.meta.url), "utf8");
    const rows = [...guide.matchAll(/^\| (\d{3}|other 5xx|all others) \|.*\| (tries again|closes) \|$/gm)];
    const table = new Map(rows.map(([, code, outcome]) => [code, outcome === "tries again"]));
    assert.equal(table.size, 6);
    for (let code = 0; code < 1200; code += 1) {
      const others = code >= 500 && code < 600 ? "other 5xx" : "all others";
      assert.equal(isTemporary(code), table.get(String(code)) ?? table.get(others), `code ${code}`);
    }
  });

  test("sent a second time by the server ends the connection", async () => {
    const { client, socket } = await connected({ reconnect: false });
    socket.packet(1, { code: 200, sys: {} });
    assert.deepEqual([client.state, client.reason.code], ["closed", "protocol"]);
    assert.deepEqual(socket.closed, { code: 4000, reason: "protocol" });
  });

  test("with user data that is not JSON ends in an error event, not in an exception", () => {
    const loop = {};
    loop.self = loop;
    const client = connect("ws://gate.test/", { WebSocket, user: loop });
    WebSocket.last.onopen({});
    assert.equal(client.reason.code, "invalid");
  });

  test("whose user function fails closes the client with its error as cause", async () => {
    const cause = new Error("no token");
    const client = connect("ws://gate.test/", {
      WebSocket,
      reconnect: false,
      user() {
        throw cause;
      },
    });
    assert.equal(client.reason.cause, cause);
    assert.equal(WebSocket.sockets.length, 0);
  });
});

describe("the address", () => {
  test("may be http, and its fragment is removed", () => {
    connect("https://gate.test/play?x=1#top", { WebSocket }).close();
    assert.equal(WebSocket.last.url, "wss://gate.test/play?x=1");
  });

  test("must be absolute without a page, and a WebSocket class is required", (t) => {
    assert.throws(() => connect("/play", { WebSocket }), TypeError);
    const own = globalThis.WebSocket;
    globalThis.WebSocket = undefined;
    t.after(() => (globalThis.WebSocket = own));
    assert.throws(() => connect("ws://gate.test/"), TypeError);
  });
});

describe("a request", () => {
  test("sends bytes unchanged and can return bytes", async () => {
    const { client, socket } = await connected();
    const answer = client.request("Raw.echo", Uint8Array.of(0, 255, 1), { binary: true });
    const [{ id, body }] = socket.take().map(({ body }) => ({ id: body[1], body }));
    assert.deepEqual([...body.subarray(-3)], [0, 255, 1]);
    socket.answer(id, Uint8Array.of(9, 8));
    assert.deepEqual([...(await answer)], [9, 8]);
  });

  test("rejects with the server's code, message and details when the error flag is set", async () => {
    const { client, socket } = await connected();
    const answer = client.request("Chat.join", {});
    const body = { code: 409, message: "name taken", details: { name: "ann" } };
    socket.answer(socket.takeMessages()[0].id, body, 0x20);
    await assert.rejects(answer, { name: "DunlinError", ...body });
  });

  test("parses an error of pitaya", async () => {
    const { client, socket } = await connected();
    const answer = client.request("Chat.join", {});
    const body = { code: "PIT-404", msg: "nf", metadata: { a: "b" } };
    socket.answer(socket.takeMessages()[0].id, body, 0x20);
    await assert.rejects(answer, { code: "PIT-404", message: "nf", details: { a: "b" } });
  });

  test("rejects when its answer is not JSON, and the connection stays", async () => {
    const { client, socket } = await connected();
    const answer = client.request("Chat.join", {});
    socket.answer(socket.takeMessages()[0].id, Uint8Array.of(0x7b));
    await assert.rejects(answer, { code: "protocol" });
    assert.equal(client.state, "connected");
  });

  test("rejects when its signal is aborted, before or after it was sent", async () => {
    const { client, socket } = await connected();
    const controller = new AbortController();
    const answer = client.request("Slow.one", {}, { signal: controller.signal });
    controller.abort("enough");
    await assert.rejects(answer, { code: "aborted", cause: "enough" });
    assert.equal(socket.takeMessages().length, 1);
    const late = client.request("Slow.one", {}, { signal: controller.signal });
    await assert.rejects(late, { code: "aborted" });
    assert.equal(socket.sent.length, 0);
  });

  test("over the limit is refused at once, and answers make room again", async () => {
    const { client, socket } = await connected({ maxInFlight: 2 });
    const answers = [client.request("A.b"), client.request("A.b")];
    await assert.rejects(client.request("A.b"), { code: "overflow" });
    for (const { id } of socket.takeMessages()) socket.answer(id, {});
    await Promise.all(answers);
    const next = client.request("A.b");
    socket.answer(socket.takeMessages()[0].id, null);
    assert.equal(await next, null);
  });

  for (const [options, sys, limit] of [
    [{}, { send_limit: 1 << 20 }, 1 << 20],
    [{ sendLimit: 1 << 20 }, { send_limit: 16_384 }, 16_384],
    [{ sendLimit: 100 }, { send_limit: 16_384 }, 100],
    [{ sendLimit: 200_000 }, {}, 200_000],
    [{}, {}, 1 << 16],
  ]) {
    test(`can have ${limit} bytes with ${JSON.stringify({ ...options, ...sys })}`, async () => {
      const { client, socket } = await connected(options, sys);
      // The flags, the route and the quotes take seven bytes.
      assert.throws(() => client.notify("A.b", "x".repeat(limit - 6)), { code: "too_long" });
      client.notify("A.b", "x".repeat(limit - 7));
      assert.equal(socket.takeMessages().length, 1);
    });
  }

  test("that is too long or not JSON is refused, and nothing is sent", async () => {
    const { client, socket } = await connected({ sendLimit: 100 });
    await assert.rejects(client.request("A.b", "x".repeat(100)), { code: "too_long" });
    await assert.rejects(client.request("A".repeat(256)), { code: "too_long" });
    const circular = {};
    circular.self = circular;
    const failing = { toJSON: () => { throw null; } };
    for (const body of [() => {}, { big: 1n }, circular, failing]) {
      await assert.rejects(client.request("A.b", body), { name: "DunlinError", code: "invalid" });
      assert.throws(() => client.notify("A.b", body), { name: "DunlinError", code: "invalid" });
    }
    await assert.rejects(client.request(Symbol("A.b")), { name: "DunlinError", code: "invalid" });
    assert.equal(socket.sent.length, 0);
  });

  test("is refused with a typed error while there is no connection", async () => {
    const client = connect("ws://gate.test/", { WebSocket });
    await assert.rejects(client.request("A.b"), { code: "not_connected" });
    client.close();
    await assert.rejects(client.request("A.b"), { code: "not_connected" });
  });
});

describe("a notification", () => {
  test("is sent without an ID, and the result tells whether it was sent", async () => {
    const { client, socket } = await connected();
    assert.equal(client.notify("Chat.say", { text: "hi" }), true);
    const [{ type, id, route, json }] = socket.takeMessages();
    assert.deepEqual({ type, id, route, json }, { type: 1, id: null, route: "Chat.say", json: { text: "hi" } });
    socket.bufferedAmount = 2 ** 20 + 1;
    assert.equal(client.notify("Chat.say", { text: "hi" }), false);
    client.close();
    assert.equal(client.notify("Chat.say", { text: "hi" }), false);
    assert.equal(socket.sent.length, 0);
  });
});

describe("pushes", () => {
  test("reach the listeners of their route in order, until a listener is removed", async () => {
    const { client, socket } = await connected();
    const seen = [];
    const off = client.on("onLine", (line) => seen.push(line.n));
    client.on("onOther", () => seen.push("other"));
    const first = encodeMessage({ type: 3, route: "onLine", body: Buffer.from('{"n":1}') });
    const second = encodeMessage({ type: 3, route: "onLine", body: Buffer.from('{"n":2}') });
    const stream = Buffer.concat([encodePacket(4, first), encodePacket(4, second)]);
    socket.deliver(stream.subarray(0, 5));
    socket.deliver(stream.subarray(5));
    off();
    off();
    socket.push("onLine", { n: 3 });
    assert.deepEqual(seen, [1, 2]);
  });

  test("can be received as bytes by one listener and as JSON by another", async () => {
    const { client, socket } = await connected();
    const seen = [];
    client.on("onPos", (body) => seen.push([...body]), { binary: true });
    socket.push("onPos", Uint8Array.of(1, 2));
    client.on("onPos", (body) => seen.push(body));
    socket.push("onPos", [3]);
    assert.deepEqual(seen, [[1, 2], [91, 51, 93], [3]]);
  });

  test("that are malformed cause an error event, and the connection stays", async () => {
    const { client, socket } = await connected();
    const errors = [];
    client.on("error", ({ code }) => errors.push(code));
    client.on("onLine", () => errors.push("called"));
    socket.push("onLine", Uint8Array.of(0x22, 0xff, 0x22));
    assert.deepEqual(errors, ["protocol"]);
    assert.equal(client.state, "connected");
  });

  test("reach the other listeners when one throws", async () => {
    const { client, socket } = await connected();
    const seen = [];
    client.on("error", (error) => seen.push(error.code, error.cause.message));
    client.on("onLine", () => {
      throw new Error("mine");
    });
    client.on("onLine", () => seen.push("second"));
    socket.push("onLine", {});
    assert.deepEqual(seen, ["listener", "mine", "second"]);
  });

  test("named like an event reach only listeners of push:ROUTE", async () => {
    const { client, socket } = await connected();
    const seen = [];
    for (const name of ["state", "drop", "kick", "error", "reconnect"]) {
      client.on(name, () => seen.push("event"));
      client.on(`push:${name}`, (body) => seen.push(body));
      socket.push(name, name);
    }
    assert.deepEqual(seen, ["state", "drop", "kick", "error", "reconnect"]);
    client.on("push:onLine", (body) => seen.push(body));
    socket.push("onLine", "any route");
    assert.equal(seen.at(-1), "any route");
  });

  test("named like an event and without a listener cause one error event with the route", async () => {
    const { client, socket } = await connected();
    const errors = [];
    client.on("error", ({ code, details }) => errors.push([code, details.route]));
    for (const route of ["state", "onLine", "state", "drop"]) socket.push(route, {});
    assert.deepEqual(errors, [["undelivered", "state"], ["undelivered", "drop"]]);
  });
});

describe("the route dictionary", () => {
  const dict = { "Room.Echo": 1, onPush: 7 };
  const dictionary = new Dictionary(dict);

  test("shortens routes in both directions", async () => {
    const { client, socket } = await connected({}, { heartbeat: 30, dict });
    let pushed = null;
    client.on("onPush", (body) => (pushed = body));
    client.notify("Room.Echo", {});
    client.notify("Room.Other", {});
    const [short, long] = socket.take();
    assert.deepEqual([...short.body], [0x03, 0, 1, 0x7b, 0x7d]);
    assert.equal(long.body[0], 0x02);
    socket.message({ type: 3, route: "onPush", body: { x: 1 } }, dictionary);
    assert.deepEqual(pushed, { x: 1 });
  });
});

describe("compressed data of pitaya", () => {
  const compressed = (body) => new Uint8Array(deflateSync(JSON.stringify(body)));

  test("is decompressed, and later packets stay behind it", async () => {
    const client = connect("ws://gate.test/", { WebSocket });
    const socket = WebSocket.last;
    socket.onopen({});
    const routes = Array.from({ length: 300 }, (_, code) => [`room.room.route${code}`, code]);
    socket.packet(1, compressed({ code: 200, sys: { heartbeat: 30, dict: Object.fromEntries(routes) } }));
    await client.ready();
    const seen = [];
    client.on("room.room.route7", (body) => seen.push(body));
    client.on("onLine", (body) => seen.push(body));
    const dictionary = client.handshake.sys.dict;
    socket.message({ type: 3, route: "room.room.route7", body: compressed("long"), flags: 0x10 }, new Dictionary(dictionary));
    socket.push("onLine", "short");
    const answer = client.request("room.room.join");
    socket.answer(socket.takeMessages()[0].id, compressed({ n: 1 }), 0x10);
    assert.deepEqual(await answer, { n: 1 });
    assert.deepEqual(seen, ["long", "short"]);
  });

  test("is refused if it exceeds the limit or is not zlib", async () => {
    for (const body of [compressed("x".repeat(1000)), Uint8Array.of(1, 2, 3)]) {
      const { client, socket } = await connected({ receiveLimit: 500, reconnect: false });
      const waiting = client.request("A.b");
      socket.answer(socket.takeMessages()[0].id, body, 0x10);
      await assert.rejects(waiting, { code: "dropped", details: { reason: "protocol" } });
      assert.deepEqual([client.state, client.reason.code], ["closed", "protocol"]);
    }
  });
});

describe("a violation of the protocol ends the connection", () => {
  const cases = {
    "by a packet of an unknown type": (socket) => socket.deliver(Uint8Array.of(9, 0, 0, 0)),
    "by a text message": (socket) => socket.onmessage({ data: "hello" }),
    "by a request": (socket) => socket.message({ type: 0, id: 1, route: "a.b" }),
    "by a body over the limit": (socket) => socket.deliver(Uint8Array.of(4, 0, 1, 1)),
  };
  for (const [name, misbehave] of Object.entries(cases)) {
    test(name, async () => {
      const { client, socket } = await connected({ receiveLimit: 256, reconnect: false });
      misbehave(socket);
      assert.deepEqual([client.state, client.reason.code], ["closed", "protocol"]);
      assert.equal(socket.closed.code, 4000);
    });
  }
});

test("the module has the size that its README names", () => {
  const read = (name) => readFileSync(new URL(`../${name}`, import.meta.url), "utf8");
  const code = read("dunlin.js").replace(/\/\*\*[^]*?\*\/|^\s*\/\/.*$|^\s+/gm, "").replace(/\n+/g, "\n");
  const [, size] = read("README.md").match(/Without its comments it has ([\d.]+) kB compressed/);
  const length = gzipSync(code, { level: 9 }).length / 1000;
  assert.ok(length.toFixed(1) === size && length < 27.9, `${length} kB`);
});
