// Tests which sockets get their packets in shared buffers.
import assert from "node:assert/strict";
import { test } from "node:test";

import { connect } from "../dunlin.js";
import { fakeWebSocket } from "../testing/fake-socket.js";

/** Enough for several buffers. Some are too long to share one, or aren't ASCII. */
const BODIES = Array.from({ length: 300 }, (_, length) => (length % 50 === 0 ? "é" : "x").repeat(length));

function platformWebSocket() {
  const WebSocket = fakeWebSocket();
  WebSocket.prototype[Symbol.toStringTag] = "WebSocket";
  return WebSocket;
}

/** Returns the socket, which has kept all packets. */
function sendAll(WebSocket) {
  const client = connect("ws://gate.test/", { WebSocket });
  WebSocket.last.welcome();
  for (const body of BODIES) client.notify("Chat.say", body);

  client.close();
  return WebSocket.last;
}

test("packets for the platform's sockets share buffers, and never overwrite each other", () => {
  const sockets = [sendAll(platformWebSocket()), sendAll(platformWebSocket())];

  for (const socket of sockets) {
    const buffers = new Set(socket.sent.map(({ buffer }) => buffer));
    assert.ok(buffers.size < BODIES.length / 4, `${buffers.size} buffers`);
    assert.deepEqual(socket.takeMessages().map(({ json }) => json), BODIES);
  }
});

test("an adapter or a subclass can send each packet's whole buffer", () => {
  for (const WebSocket of [fakeWebSocket(), class extends platformWebSocket() {}]) {
    const socket = sendAll(WebSocket);
    socket.sent = socket.sent.map(({ buffer }) => new Uint8Array(buffer));
    assert.deepEqual(socket.takeMessages().map(({ json }) => json), BODIES);
  }
});
