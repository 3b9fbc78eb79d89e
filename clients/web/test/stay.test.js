// stay.test.js: clients that remain in a room, in mocked time.
import assert from "node:assert/strict";
import { beforeEach, test } from "node:test";
import { connect } from "../dunlin.js";
import { sync } from "../sync.js";
import { fakeWebSocket } from "../testing/fake-socket.js";

let WebSocket;
let time;
const GRANT = { token: "T1", grace_ms: 60_000, ack_ms: 5_000 };
const RESUMED = { ...GRANT, outcome: "resumed", received: 1, sent: 1, lost: 0, replayed: 0 };
const NEW = { ...GRANT, outcome: "new", reason: "expired" };
const IS_ERROR = 0x20;

beforeEach((t) => {
  WebSocket = fakeWebSocket();
  t.mock.timers.enable({ apis: ["setTimeout", "setInterval", "Date"] });
  t.mock.method(Math, "random", () => 1);
  time = t.mock.timers;
});

/** A client that stays in a room, with the responses that it gets and its errors. */
function stay(options) {
  const client = connect("ws://gate.test/", { WebSocket, now: () => Date.now(), reconnect: true, resume: true });
  const [answers, errors] = [[], []];
  client.on("error", ({ code }) => errors.push(code));
  const end = client.stay("Table.join", "pond", (answer) => answers.push(answer), options);
  WebSocket.last.welcome({ heartbeat: 30, resume: GRANT });
  return { client, answers, errors, end };
}

const settled = () => new Promise((resolve) => setImmediate(resolve));

/** Responds to the entering calls that were sent, and returns their number. */
async function answer(body, flags) {
  const calls = WebSocket.last.takeMessages();
  for (const { id, route, json } of calls) {
    assert.deepEqual([route, json], ["Table.join", "pond"]);
    WebSocket.last.answer(id, body, flags);
  }
  await settled();
  return calls.length;
}

function comeBack(resume) {
  WebSocket.last.lose();
  time.tick(5_000);
  WebSocket.last.welcome({ heartbeat: 30, resume });
}

for (const [route, reason] of [["$room.ended", "closed"], ["$room.left", "removed"], ["$room.left", "replaced"]]) {
  test(`a client does not enter its room with the next session after ${route} with ${reason}`, async () => {
    const ends = [];
    const { client, answers } = stay({ ended: (why) => ends.push(why) });
    WebSocket.last.push(route, { service: "Table", room: "pond", reason }); // of an earlier visit
    WebSocket.last.answer(WebSocket.last.takeMessages()[0].id, 1);
    WebSocket.last.push(route, { service: "Table", room: "pond", reason });
    await settled();
    comeBack(NEW);
    assert.deepEqual([await answer(2), answers, ends], [0, [1], [reason]]);
    client.close();
  });
}

test("events concern only the room that they name", async () => {
  const { client, end } = stay();
  await answer(1);
  end();
  const ends = [];
  for (const room of ["a", "b", "c"]) client.stay("Table.join", { room }, () => {}, { ended: () => ends.push(room) });
  for (const { id } of WebSocket.last.takeMessages()) WebSocket.last.answer(id, ["a", "b", "c", "d"]);
  for (const room of ["a", "d"]) WebSocket.last.push("$room.ended", { service: "Table", room, reason: "closed" });
  WebSocket.last.push("$room.lost", { service: "Table", room: "c" });
  for (let turn = 0; turn < 4; turn += 1) await settled();
  assert.deepEqual([ends, WebSocket.last.takeMessages().map(({ json }) => json)], [["a"], [{ room: "c" }]]);
  client.close();
});

test("a gap between nodes is an event, and repeats the call", async () => {
  const { client } = stay();
  const gaps = [];
  client.on("$gap", ({ reason }) => gaps.push(reason));
  await answer(1);
  WebSocket.last.push("$session.gap", { reason: "link" });
  assert.equal(await answer(2), 1);
  comeBack({ ...RESUMED, received: 2, outcome: "gap", reason: "overflow" });
  assert.deepEqual(gaps, ["link", "overflow"]);
  client.close();
});

for (const [code, reportedAt] of [[503, 5], [429, 0]]) {
  test(`a lasting error ${code} is reported once while the retries continue`, async () => {
    const { client, answers, errors } = stay();
    for (let failure = 0; failure < 7; failure += 1) {
      assert.equal(await answer({ code }, IS_ERROR), 1);
      assert.deepEqual(errors, failure < reportedAt ? [] : [code]);
      time.tick(Math.min(500 * 2 ** failure, 10_000));
    }
    await answer(1);
    assert.deepEqual(answers, [1]);
    client.close();
  });
}

test("temporary errors are retried after a pause, and others are reported", async () => {
  const { client, answers, errors } = stay();
  assert.equal(await answer({ code: 503, message: "no node is available to host the room" }, IS_ERROR), 1);
  assert.equal(await answer(1), 0);
  time.tick(500);
  assert.equal(await answer({ code: 409, message: "full" }, IS_ERROR), 1);
  time.tick(29_000);
  assert.deepEqual([await answer(2), answers, errors], [0, [], [409]]);
  client.close();
});

test("the removed option `again` throws, and names the upgrade step", () => {
  const expected = { name: "TypeError", message: /delete it, .* safe to run twice/ };
  const options = { again: () => ["Table.join", "pond"] };
  assert.throws(() => stay(options), expected);
  assert.throws(() => sync(stay().client, "Table.create", null, options), expected);
});
