// sequence.test.mjs: the checks of sequence.mjs and tcp.mjs accept what is allowed, and detect each kind of violation.
import assert from "node:assert/strict";
import { randomInt } from "node:crypto";
import { once } from "node:events";
import { createServer } from "node:net";
import { test } from "node:test";
import { encodeMessage, encodePacket } from "../../clients/web/dunlin.js";
import { Sequence } from "./sequence.mjs";
import { tcpTransport } from "./tcp.mjs";

const ELSEWHERE = { backend: 2 };
const message = (number, previous = null, more = {}) => ({ client: "me", session: "7", backend: 1, state: 0, number, previous, ...more });

function withRequests(count) {
  const sequence = new Sequence("me");
  for (let left = count; left > 0; left--) sequence.nextRequest();
  return sequence;
}

function pushAndRespond(sequence, ...fields) {
  sequence.handlePush(message(...fields));
  sequence.handleResponse(fields[0], message(...fields));
}

test("a failed request may have been handled, and the next may go to another backend", () => {
  const sequence = withRequests(5);
  for (const fields of [[1], [2, 1], [4, null, ELSEWHERE], [5, 3]]) pushAndRespond(sequence, ...fields);
  sequence.checkOrder();
  assert.equal(sequence.restarts, 0);
});

test("a second response and one without a request are duplicates", () => {
  const sequence = withRequests(1);
  pushAndRespond(sequence, 1);
  for (const number of [1, 9]) assert.throws(() => sequence.handleResponse(number, message(number)), /duplicate/);
});

test("a request that is skipped, handled twice or handled too early is out of order", () => {
  for (const previous of [[null, null, 1], [null, 1, 1], [null, 3, 1], [1, 1, 2]]) {
    const sequence = withRequests(3);
    previous.forEach((number, index) => pushAndRespond(sequence, index + 1, number));
    assert.throws(() => sequence.checkOrder(), /was handled after/);
  }
  const sequence = withRequests(2);
  pushAndRespond(sequence, 2);
  assert.throws(() => pushAndRespond(sequence, 1, null, ELSEWHERE), /overtaken/);
});

test("pushes may run ahead of responses, and responses of one backend may overtake each other", () => {
  const sequence = withRequests(3);
  for (const number of [1, 2, 3]) sequence.handlePush(message(number));
  for (const [number, previous] of [[1, null], [3, 2], [2, 1]]) sequence.handleResponse(number, message(number, previous));
  sequence.checkOrder();
  assert.equal(sequence.overtaken, 1);
});

test("a message for another client, session or request is detected", () => {
  const sequence = withRequests(2);
  sequence.handlePush(message(1));
  for (const other of [{ client: "you" }, { session: "8" }]) assert.throws(() => sequence.handlePush(message(2, 1, other)), /a message for/);
  assert.throws(() => sequence.handleResponse(1, message(2)), /the response to request 2/);
});

test("a missing push and a repeated push are detected", () => {
  const sequence = withRequests(2);
  assert.throws(() => sequence.handleResponse(1, message(1)), /is lost/);
  sequence.handlePush(message(2));
  assert.throws(() => sequence.handlePush(message(2)), /duplicated/);
});

test("a second state in the same backend is counted", () => {
  const sequence = withRequests(2);
  pushAndRespond(sequence, 1);
  pushAndRespond(sequence, 2, null, { state: 5 });
  assert.equal(sequence.restarts, 1);
});

test("lost and repeated ticks are detected", () => {
  const sequence = withRequests(0);
  const [respond, tick] = [(ticks) => sequence.checkTicks({ backend: 1, ticks }), (number) => sequence.handleTick({ backend: 1, number })];
  // The fourth was on its way when the session joined the group.
  [3, 4].forEach(respond);
  assert.throws(() => respond(5), /is lost/);
  [5, 6].forEach(tick);
  respond(6);
  assert.throws(() => respond(7), /is lost/);
  for (const number of [6, 8]) assert.throws(() => tick(number), /follows tick 6/);
});

test("the transport detects duplicate and unsolicited responses, and unknown pushes", async () => {
  const data = (fields) => encodePacket(4, encodeMessage(fields));
  const cases = [[{ type: 2, id: 1 }, /response 1 is a duplicate/], [{ type: 2, id: 9 }, /no request/], [{ type: 3, route: "onOther" }, /onOther/]];
  for (const [wrong, expected] of cases) {
    const host = `127.${randomInt(100, 200)}.${randomInt(256)}.1`;
    const server = createServer((socket) => socket.resume().end(Buffer.concat([data({ type: 2, id: 1 }), data(wrong)])));
    await once(server.listen(3250, host), "listening");
    const checks = [];
    const socket = new (tcpTransport(() => host, (check) => checks.push(check)))();
    socket.send(data({ type: 0, id: 1, route: "Sequence.next" }));
    await new Promise((resolve) => (socket.onclose = resolve));
    server.close();
    assert.throws(() => checks.forEach((check) => check()), expected);
  }
});
