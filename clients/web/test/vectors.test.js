// vectors.test.js: a handle of `sync` with the golden vectors that all clients pass, and with random steps of the server's encoder.
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";
import { connect } from "../dunlin.js";
import { sync } from "../sync.js";
import { frozen } from "../testing/fake-room.js";
import { fakeWebSocket } from "../testing/fake-socket.js";

const GOLDEN = new URL("../../../interop/golden/state-vectors.json", import.meta.url);
/** A file that the test `random_steps` of dunlin-wire writes if this variable is set. */
const RANDOM_STEPS = process.env.DUNLIN_STATE_STEPS;

/** This client reads an integer as NaN, unless the nearest number has the same text. */
function asReceived(integer) {
  return String(Number(integer)) === integer ? integer : '{"$float":"NaN"}';
}

function read(file) {
  const text = readFileSync(file, "utf8").replace(/(?<=[:,[])-?\d{16,}(?=[,\]}])/g, asReceived);
  return JSON.parse(text, (_, value) => (typeof value?.$float === "string" ? Number(value.$float) : value));
}

/** Plays a vector with immutable values, with its parts updated in place, and with their fields so. */
async function check(file, vector) {
  const parts = vector.steps.flatMap((step) => Object.entries(step.value ?? {}));
  const fields = parts.flatMap(([name, part]) => Object.keys(Object(part)).slice(0, 8).map((key) => `${name}.${key}`));
  for (const paths of [[], parts.map(([name]) => name), fields]) await play(file, vector, Array.from(new Set(paths)));
}

async function play({ service, key }, { name, steps }, inPlace) {
  const WebSocket = fakeWebSocket();
  const client = connect("ws://gate.test/", { WebSocket });
  client.on("error", ({ code }) => assert.equal(code, "inexact"));
  WebSocket.last.welcome({});
  const table = sync(client, `${service}.join`, key, { room: key, inPlace });
  WebSocket.last.answer(WebSocket.last.takeMessages()[0].id, {});
  await new Promise((resolve) => setImmediate(resolve));
  try {
    for (const [index, step] of steps.entries()) {
      const [before, { status, time }] = [table.value, table];
      // Without `inPlace`, this is the value itself.
      const content = frozen(table.immutable(before));
      const where = `${name}, step ${index}`;
      WebSocket.last.push("$patch", Buffer.from(step.push, "hex"));
      if (step.outcome === "applied") assert.deepEqual([table.value, table.isLive], [step.value, true], where);
      else assert.ok(table.value === before && table.time === time, where);
      if (step.outcome !== "applied") assert.deepEqual(table.value, content, where);
      if (step.outcome === "ignored") assert.equal(table.status, status, where);
      if (step.outcome === "missing") assert.deepEqual([table.isLive, table.status.error], [false, null], where);
      if (step.outcome === "refused") assert.ok(!table.isLive && table.status !== status && table.status.error?.code === "protocol", where);
    }
  } finally {
    client.close();
  }
}

const golden = read(GOLDEN);
for (const vector of golden.cases) test(`vector: ${vector.name}`, () => check(golden, vector));

test("random steps of the server's encoder give its JSON", { skip: !RANDOM_STEPS && "DUNLIN_STATE_STEPS is not set" }, async () => {
  const random = read(RANDOM_STEPS);
  assert.ok(random.cases.length > 0);
  for (const vector of random.cases) await check(random, vector);
});
