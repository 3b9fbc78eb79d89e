// bodies.test.js: the bytes of bodies on the wire. The tests of dunlin-scripts send each kind of value to real rooms.
import assert from "node:assert/strict";
import { test } from "node:test";
import { runInNewContext } from "node:vm";
import { connect } from "../dunlin.js";
import { fakeWebSocket } from "../testing/fake-socket.js";

const textOf = (message) => Buffer.from(message.body).toString();

/** The gate lists the service `Game` as one that tags bytes. */
function connected(t, options, sys) {
  const WebSocket = fakeWebSocket();
  const client = connect("ws://gate.test/", { WebSocket, ...options });
  t.after(() => client.close());
  WebSocket.last.welcome({ heartbeat: 30, bytes: ["Game"], ...sys });
  WebSocket.last.take();
  return { client, socket: WebSocket.last, WebSocket };
}

test("bare bytes are tagged only for listed services", (t) => {
  const { client, socket } = connected(t);
  for (const route of ["Game.voice", "Proto.voice"]) client.notify(route, Uint8Array.of(55));
  assert.deepEqual(socket.takeMessages().map(textOf), ['{"$bytes":"Nw=="}', "7"]);
});

test("a Map is rejected", (t) => {
  const { client, socket } = connected(t);
  const send = () => client.notify("A.b", { list: [new Map([[1, 2]])] });
  const message = "cannot send body.list.0, which is of type Map: use Object.fromEntries(map)";

  assert.throws(send, { code: "invalid", message });
  assert.deepEqual(socket.takeMessages().map(textOf), []);
});

test("tagged bytes become a Uint8Array, even with `binary`", (t) => {
  const { client, socket } = connected(t);
  const received = [];
  for (const binary of [false, true]) client.on("voice", (body) => received.push(body), { binary });
  socket.push("voice", { $bytes: "Nw==" });

  assert.deepEqual(received, [Uint8Array.of(55), Uint8Array.of(55)]);
});

test("bytes of each length have Node's Base64, and return unchanged", async (t) => {
  const { client, socket } = connected(t);
  for (let length = 0; length < 300; length++) {
    const bytes = Uint8Array.from({ length }, (_, index) => 37 * index + length);
    const response = client.request("A.b", [bytes]);
    const [{ id, json }] = socket.takeMessages();
    assert.deepEqual(json, [{ $bytes: Buffer.from(bytes).toString("base64") }]);

    socket.answer(id, json);
    assert.deepEqual(await response, [bytes]);
  }
});

test("objects and bytes from another realm are sent", (t) => {
  const { client, socket } = connected(t);
  client.notify("A.b", runInNewContext("({ list: [Uint8Array.of(55), Uint8Array.of(55).buffer] })"));
  assert.deepEqual(socket.takeMessages()[0].json, { list: [{ $bytes: "Nw==" }, { $bytes: "Nw==" }] });
});

test("a deeply nested push with bytes arrives", (t) => {
  const { client, socket } = connected(t);
  let value;
  client.on("deep", (body) => (value = body));
  socket.push("deep", new TextEncoder().encode(`${"[".repeat(30_000)}{"$bytes":"Nw=="}${"]".repeat(30_000)}`));

  while (Array.isArray(value)) [value] = value;
  assert.deepEqual(value, Uint8Array.of(55));
});

test("a queued body is encoded once, and bare bytes follow the next handshake", async (t) => {
  const resume = { token: "t", outcome: "new", grace: 60 };
  const sys = { caps: ["resume/1"], resume };
  const { client, socket, WebSocket } = connected(t, { reconnect: { minDelay: 0, maxDelay: 0 } }, { ...sys, bytes: [] });
  socket.lose();
  client.notify("Game.voice", Uint8Array.of(55));
  client.notify("Game.say", { at: Uint8Array.of(55) });

  while (WebSocket.last === socket) await new Promise((resolve) => setTimeout(resolve));
  WebSocket.last.welcome({ ...sys, heartbeat: 30, bytes: ["Game"], resume: { ...resume, outcome: "resumed", received: 0 } });
  assert.deepEqual(WebSocket.last.takeMessages().map(textOf), ['{"$bytes":"Nw=="}', '{"at":{"$bytes":"Nw=="}}']);
});
