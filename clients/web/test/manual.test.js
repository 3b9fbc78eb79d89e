// manual.test.js: runs examples from the manual against the client, with a gate that the test plays.
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { afterEach, beforeEach, test } from "node:test";
import { setImmediate as settle } from "node:timers/promises";
import { compileFunction } from "node:vm";
import { subscribe } from "../channels.js";
import { connect } from "../dunlin.js";
import { sync } from "../sync.js";
import { FakeRoom } from "../testing/fake-room.js";
import { fakeWebSocket } from "../testing/fake-socket.js";

const IS_ERROR = 0x20;

let client;
let socket;

beforeEach(async () => {
  const WebSocket = fakeWebSocket();
  client = await run("users.md", "fetchToken", {
    connect: (url, options) => connect(url, { ...options, WebSocket }),
    url: "ws://gate.test/",
    fetchToken: async () => "fresh",
  }, "client");
  await settle();

  socket = WebSocket.last;
  socket.welcome({ heartbeat: 30, caps: ["member/1"] });
  await client.ready();
});

afterEach(() => client.close());

/**
 * Runs the first JavaScript block of a page that contains `text`.
 * @param {string} page
 * @param {string} text
 * @param {Record<string, unknown>} scope The names that the block imports or leaves to the reader.
 * @param {string} [result] The variable to return.
 */
function run(page, text, scope, result = "") {
  const markdown = readFileSync(new URL(`../../../docs/${page}`, import.meta.url), "utf8");
  const block = markdown.match(/(?<=```js\n).*?(?=```)/gs).find((code) => code.includes(text));
  assert.ok(block, `${page} has no example with ${text}`);

  const body = `return (async () => { ${block.replace(/^import .*/gm, "")} return ${result}; })();`;
  return compileFunction(body, Object.keys(scope))(...Object.values(scope));
}

/**
 * Responds to the client's call of this route, and returns its payload.
 * @param {string} route
 * @param {unknown} body
 */
async function respond(route, body, flags = 0) {
  await settle();
  const call = socket.takeMessages().find((message) => message.route === route);
  assert.ok(call, `the client didn't call ${route}`);

  socket.answer(call.id, body, flags);
  await settle();
  return call.json;
}

test("the login example sends the fetched token", () => {
  const [handshake] = socket.take();
  assert.deepEqual(JSON.parse(Buffer.from(handshake.body)).user, { token: "fresh" });
});

test("the rejected call prints its code with its message", async (t) => {
  const log = t.mock.fn();
  const running = run("http-services.md", "catch (error)", { client, console: { log } });
  await respond("Chat.say", { code: 403, message: "join a room first" }, IS_ERROR);
  await running;

  assert.deepEqual(log.mock.calls[0].arguments, [403, "join a room first"]);
});

test("the cancel button leaves the queue", async () => {
  const cancelButton = {};
  await run("state.md", "tied: true", { client, sync, cancelButton });
  await respond("Queue.wait", null);

  cancelButton.onclick();
  await settle();
  assert.ok(socket.takeMessages().some(({ route }) => route === "$member.release"));
});

test("the in-place collection reports a unit's health", async () => {
  const shown = [];
  await run("state.md", "inPlace", { client, sync, myId: "ann", showHealth: (health) => shown.push(health) });
  await respond("World.join", null);

  const room = new FakeRoom({ service: "World" });
  socket.push("$patch", room.snapshot({ units: { ann: { health: 9 } } }));
  await settle();
  socket.push("$patch", room.patch({ units: { ann: { health: 7 } } }));
  await settle();
  assert.deepEqual(shown, [9, 7]);
});

test("a click becomes exactly one shot", async (t) => {
  const canvas = {};
  const own = { markSeen: t.mock.fn() };
  const read = await run("prediction.md", "markSeen", { canvas, own, keys: { run: 0 } }, "read");

  canvas.onpointerdown({ offsetX: 0 });
  assert.deepEqual([read(), read()], [{ run: 0, shoot_at: 0 }, null]);
  assert.equal(own.markSeen.mock.callCount(), 1);
});

test("the channel example shows a published line", async () => {
  const shown = [];
  const page = { show: (line) => shown.push(line), clear() {}, badge() {}, leaveButton: {} };
  await run("javascript.md", "$too_large", { client, subscribe, ...page });
  await respond("$channel:chat.subscribe", { position: "1-1001", items: [] });

  socket.push("$channel.item", { channel: "chat:pond", position: "2-1002", event: "onLine", body: "hello" });
  await settle();
  assert.deepEqual(shown, ["hello"]);
});

test("the denied board subscribes again after the renewal", async () => {
  const invited = respond("$channel:board.subscribe", { code: 403, message: "denied" }, IS_ERROR);
  const running = run("javascript.md", "retryDenied", { client, subscribe, acceptInvitation: () => invited });
  await invited;
  await respond("$login.refresh", {});
  await running;

  assert.equal((await respond("$channel:board.subscribe", { position: "1-1001", items: [] })).key, "7");
});

test("a user who is invited back after a removal receives a live board", async () => {
  const board = subscribe(client, "board:7", { retryDenied: true });
  await respond("$channel:board.subscribe", { position: "1-1001", items: [] });
  await settle();
  socket.push("$channel.removed", { channel: "board:7" });
  await respond("$channel:board.unsubscribe", {});

  const running = run("javascript.md", "board.status.reason", { client, subscribe, board }, "board");
  await respond("$login.refresh", {});
  const next = await running;
  await respond("$channel:board.subscribe", { position: "5-1005", items: [] });
  await settle();
  assert.deepEqual([board.status.state, next.status.state], ["ended", "live"]);
});
