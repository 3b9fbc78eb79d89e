// each-key.test.js: what `each` does with a field `key` of its callbacks.
import assert from "node:assert/strict";
import { test } from "node:test";
import { connect } from "../dunlin.js";
import { sync } from "../sync.js";
import { FakeRoom } from "../testing/fake-room.js";
import { fakeWebSocket } from "../testing/fake-socket.js";

const upper = (card) => card.toUpperCase();

for (const [claim, key, expected] of [
  ["a function `key` identifies items", upper, ["A", "B"]],
  ["a `key` that is not a function is ignored", "cards", [0, 1]],
]) {
  test(claim, async (t) => {
    const WebSocket = fakeWebSocket();
    const client = connect("ws://gate.test/", { WebSocket });
    t.after(() => client.close());
    const [socket, keys] = [WebSocket.last, []];
    const settle = () => new Promise((resolve) => setImmediate(resolve));
    socket.welcome({});
    sync(client, "Table.join", "pond").each((state) => state.cards, { key, added: (_, each) => keys.push(each) });
    await settle();
    for (let messages; (messages = socket.takeMessages()).length > 0; await settle()) {
      for (const { id } of messages) if (id !== null) socket.answer(id, {});
    }
    socket.push("$patch", new FakeRoom().snapshot({ cards: ["a", "b"] }));
    await settle();
    assert.deepEqual(keys, expected);
  });
}
