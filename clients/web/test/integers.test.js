// integers.test.js: an integer that JavaScript would round never reaches the application as another number.
import assert from "node:assert/strict";
import { test } from "node:test";
import { subscribe } from "../channels.js";
import { connect } from "../dunlin.js";
import { sync } from "../sync.js";
import { FakeRoom } from "../testing/fake-room.js";
import { fakeWebSocket } from "../testing/fake-socket.js";

const ID = "9007199254740993";
const IS_ERROR = 0x20;
const nextTask = () => new Promise((resolve) => setImmediate(resolve));

/** @param {import("node:test").TestContext} t */
function connected(t) {
  const WebSocket = fakeWebSocket();
  const client = connect("ws://gate.test/", { WebSocket });
  t.after(() => client.close());
  /** @type {string[]} */
  const errors = [];
  const stopListening = client.on("error", ({ code, message }) => errors.push(`${code}: ${message}`));

  const socket = WebSocket.last;
  socket.welcome({});
  /** @param {string} json @param {number} [flags] */
  const respond = (json, flags) => socket.answer(socket.takeMessages()[0].id, Buffer.from(json), flags);
  return { client, socket, respond, errors, stopListening };
}

/** @param {string} source */
const errorIn = (source) => `inexact: cannot read ${source}: JavaScript would round the integer ${ID}: send it as a string`;

test("a response with such an integer fails its request, at any offset", async (t) => {
  const { client, respond } = connected(t);
  const forms = [ID, `-${ID}`, `[1,${ID}]`, `{"a\\\\":"\\"","id": ${ID} }`, "-9223372036854775808", "1677754781478694912", "7".repeat(400)];
  for (let padding = 0; padding <= 32; padding += 1) {
    for (const json of forms.flatMap((form) => [" ".repeat(padding) + form, `["${"1".repeat(padding)}",${form}]`])) {
      const response = client.request("Ids.next");
      respond(json);
      await assert.rejects(response, { code: "inexact" }, json);
    }
  }
});

test("long digits that arrive intact are no error", async (t) => {
  const { client, respond, errors } = connected(t);
  const exact = ["9007199254740991", "9007199254740992", JSON.stringify(2 ** 60)];
  const others = [`"${ID}"`, `{"${ID}":1}`, `"\\", ${ID}, \\\\"`, `0.${ID}`, `${ID}.5`, `${ID}e-3`];
  for (const json of [...exact, ...others]) {
    const response = client.request("Ids.next");
    respond(`[${json}]`);
    assert.deepEqual(await response, [JSON.parse(json)]);
  }
  assert.deepEqual(errors, []);
});

test("an error replaces a push, and goes to the console once if it has no listener", (t) => {
  const { client, socket, errors, stopListening } = connected(t);
  const log = t.mock.method(console, "error", () => {});
  client.on("onCard", () => assert.fail("the push was delivered"));

  socket.push("onCard", Buffer.from(`{"id":${ID}}`));
  assert.deepEqual(errors, [errorIn("a message of onCard")]);

  stopListening();
  for (let count = 0; count < 2; count += 1) socket.push("onCard", Buffer.from(ID));
  assert.equal(log.mock.callCount(), 1);
});

test("a server's error keeps its code", async (t) => {
  const { client, respond, errors } = connected(t);
  const response = client.request("Cards.draw");
  respond(`{"code":409,"details":{"id":${ID}}}`, IS_ERROR);

  await assert.rejects(response, { code: 409, details: { id: NaN } });
  assert.equal(errors.length, 1);
});

test("one item doesn't block its channel", async (t) => {
  const { client, respond, errors } = connected(t);
  /** @type {unknown[]} */
  const bodies = [];
  const channel = subscribe(client, "chat:pond");
  channel.on("onLine", (body) => bodies.push(body));
  await nextTask();

  const items = `{"position":"1-1","event":"onLine","body":[${ID},"hi"]},{"position":"2-2","event":"onLine","body":2}`;
  respond(`{"position":"2-2","items":[${items}]}`);
  await nextTask();
  assert.deepEqual(bodies, [[NaN, "hi"], 2]);
  assert.equal(channel.status.state, "live");
  assert.deepEqual(errors, [errorIn("a message of $channel:chat.subscribe")]);
});

test("state reports such an integer, and keeps its other values", async (t) => {
  const { client, socket, respond, errors } = connected(t);
  const table = sync(client, "Table.join", "pond");
  respond("{}");
  await nextTask();

  const room = new FakeRoom();
  const [name, list, id, two] = [[1, 0x76], [8, 7, 2], [3, ...Buffer.from("8280808080808020", "hex")], [3, 4]];
  socket.push("$patch", room.push(0, [5, ...Buffer.from("Table"), 4, ...Buffer.from("pond"), ...name, ...list, ...id, ...two]));
  assert.deepEqual(table.value, { v: [NaN, 2] });
  assert.deepEqual(errors, [errorIn("the state of Table")]);

  socket.push("$patch", room.push(50, [...name, 8, ...two]));
  assert.deepEqual([table.value, table.isLive, errors.length], [{ v: 2 }, true, 1]);
});
