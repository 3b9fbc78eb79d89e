// order.test.js: the order of responses and pushes when a socket delivers several messages in one task, as in Node.
import assert from "node:assert/strict";
import { test } from "node:test";
import { deflateSync } from "node:zlib";
import { connect } from "../dunlin.js";
import { fakeWebSocket } from "../testing/fake-socket.js";

const COMPRESSED = 0x10;

test("the code after each await runs before the next message of the server, and the end of the socket comes last", async () => {
  const WebSocket = fakeWebSocket();
  const client = connect("ws://gate.test/", { WebSocket });
  const seen = [];
  const listening = client.ready().then(() => client.on("onLine", (line) => seen.push(line)));
  const socket = WebSocket.last;
  socket.welcome({});
  socket.push("onLine", 1);
  await listening;
  /** A response that passes through several functions of the application. */
  const nested = async (depth) => (depth === 0 ? client.request("A.a") : await nested(depth - 1));
  nested(20).then((answer) => seen.push(answer));
  client.stay("Hall.join", "pond", (answer) => seen.push(answer));
  socket.answer(1, 2);
  socket.answer(2, 3);
  socket.message({ type: 3, route: "onLine", body: deflateSync("4"), flags: COMPRESSED });
  socket.push("onLine", 5);
  socket.packet(5, { reason: "enough" });
  socket.lose();
  await new Promise((resolve) => client.on("kick", resolve));
  assert.deepEqual(seen, [1, 2, 3, 4, 5]);
});

test("a compressed response arrives from a server that shuts down, after the next connection has begun", async () => {
  const WebSocket = fakeWebSocket();
  const client = connect("ws://gate.test/", { WebSocket, reconnect: true });
  const socket = WebSocket.last;
  socket.welcome({});
  const answer = client.request("A.a");
  socket.packet(5, { away_ms: 0 });
  await new Promise((resolve) => client.on("drop", resolve));
  socket.answer(1, deflateSync("7"), COMPRESSED);
  socket.lose();
  assert.equal(await answer, 7);
  client.close();
});
