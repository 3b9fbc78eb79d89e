// Tests how the client waits for servers that are too full to open a room.
import assert from "node:assert/strict";
import { test } from "node:test";

import { connect, retryWhileFull } from "../dunlin.js";
import { FakeClock } from "../testing/fake-clock.js";
import { fakeWebSocket } from "../testing/fake-socket.js";

const ERROR = 0x20;
const FULL = { code: 529, details: { reason: "node_full" } };

const settle = () => new Promise((resolve) => setImmediate(resolve));

async function start(context) {
  const clock = new FakeClock();
  const restore = clock.install(1);
  const WebSocket = fakeWebSocket();
  const client = connect("ws://gate.test/", { WebSocket });
  context.after(() => {
    client.close();
    restore();
  });
  WebSocket.last.welcome({});
  await settle();

  /** Responds to the next request, after waiting for it if necessary. */
  const respond = async (body, flags) => {
    clock.runNext(clock.now + 10_000);
    await settle();
    WebSocket.last.answer(WebSocket.last.takeMessages()[0].id, body, flags);
    await settle();
  };
  const find = (options) => retryWhileFull(client, () => client.request("Pond.find"), options).catch(({ code }) => code);
  return { client, clock, respond, find };
}

test("a request is retried while the servers are full, and after no other error", async (context) => {
  const { respond, find } = await start(context);
  const waits = [];
  const found = find({ waiting: ({ code }) => waits.push(code) });
  await respond(FULL, ERROR);
  await respond(FULL, ERROR);
  await respond("pond");
  assert.deepEqual([await found, waits], ["pond", [529, 529]]);

  const failed = find();
  await respond({ code: 529 }, ERROR);
  assert.equal(await failed, 529);
});

test("the wait for a full server ends with its timeout, signal or client, and leaves no timer", async (context) => {
  const { client, clock, respond, find } = await start(context);
  const controller = new AbortController();
  const cases = [
    { options: { timeout: 0 }, code: 529 },
    { options: { signal: controller.signal, waiting: () => controller.abort() }, code: "aborted" },
    { options: { waiting: () => client.close() }, code: "not_connected" },
  ];
  for (const { options, code } of cases) {
    const found = find(options);
    await respond(FULL, ERROR);
    assert.deepEqual([await found, clock.timerCount], [code, 0]);
  }
});

test("a stay reports a full server immediately and once, even after another error", async (context) => {
  const { client, respond } = await start(context);
  const reports = [];
  client.stay("Pond.join", "pond", () => {}, { failed: ({ code }, isRetried) => reports.push([code, isRetried]) });
  for (const error of [{ code: 429 }, FULL, FULL, { code: 429 }]) await respond(error, ERROR);
  assert.deepEqual(reports, [[429, true], [529, true]]);
});
