// Tests of the application, with calls as the node sends them.
import assert from "node:assert/strict";
import { once } from "node:events";
import { after, test } from "node:test";
import { app } from "./app.js";
import { hooks } from "./dunlin-server.js";

const server = app.listen(0, "127.0.0.1");
await once(server, "listening");
after(() => server.close());

/** Sends a signed call, and returns the response. */
async function call(path, body, session = {}) {
  const data = JSON.stringify({ session: "1", uid: null, attributes: {}, body, ...session });
  const now = new Date();
  const headers = {
    "content-type": "application/json",
    "webhook-id": "call_1",
    "webhook-timestamp": String(Math.floor(now / 1000)),
    "webhook-signature": hooks[0].sign("call_1", now, data),
  };
  return fetch(`http://127.0.0.1:${server.address().port}${path}`, { method: "POST", headers, body: data });
}

test("join logs in and enters the room", async () => {
  const reply = await (await call("/chat/join", { name: "ann", room: "pond" })).json();
  assert.deepEqual([reply.uid, reply.set], ["ann", { room: "pond" }]);
});

test("only the joined room may be subscribed to", async () => {
  const pond = { channel: "chat:pond", key: "pond" };
  const grant = await (await call("/subscribe", pond, { uid: "ann", attributes: { room: "pond" } })).json();
  assert.deepEqual(grant, { info: { name: "ann" } });
  assert.equal((await call("/subscribe", pond, { uid: "ann", attributes: { room: "lake" } })).status, 403);
  assert.equal((await call("/subscribe", pond)).status, 403);
});

test("a line goes to the room of its author", async () => {
  const reply = await (await call("/chat/say", "hello", { uid: "ann", attributes: { room: "pond" } })).json();
  const [{ id, ...event }] = reply.push;
  assert.deepEqual(event, { channel: "chat:pond", event: "onLine", body: { from: "ann", text: "hello" }, author: "ann" });
  assert.equal(id.length, 36);
});

test("unsigned requests, and lines without a login, are rejected", async () => {
  assert.equal((await call("/chat/say", "hello")).status, 403);
  const unsigned = await fetch(`http://127.0.0.1:${server.address().port}/chat/say`, { method: "POST" });
  assert.equal(unsigned.status, 401);
});
