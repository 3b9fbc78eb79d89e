// pusher.test.js: `readPusher` with a gate and an authorization route that the test plays, in mocked time.
import assert from "node:assert/strict";
import { beforeEach, test } from "node:test";
import { connect } from "../dunlin.js";
import { readPusher } from "../pusher.js";
import { fakeWebSocket } from "../testing/fake-socket.js";

const IS_ERROR = 0x20;
const challenge = (id) => ({ code: 403, message: "expired", details: { socket_id: id } });
const settle = () => new Promise((resolve) => setImmediate(resolve));
let time, seen, calls, responses, streams, options;

class FakeSource extends EventTarget {
  constructor(url) {
    super();
    this.query = Object.fromEntries(new URL(url).searchParams);
    streams.push(this);
  }
  emit(type, lastEventId, data = {}) {
    this.dispatchEvent(Object.assign(new Event(type), { lastEventId, data: JSON.stringify(data) }));
  }
  close() {
    this.readyState = 2;
  }
}

beforeEach((t) => {
  t.mock.timers.enable({ apis: ["setTimeout", "setInterval", "Date"] });
  [time, seen, calls, responses, streams] = [t.mock.timers, [], [], [], []];
  options = {
    csrfToken: "csrf",
    EventSource: FakeSource,
    onEvent: (...event) => seen.push(event),
    onReset: () => seen.push("reset"),
    onError: ({ code }) => seen.push(code),
    async fetch(url, init) {
      calls.push({ url, ...init });
      const [status, body] = responses.shift();
      // These tests also run in runtimes without `Response`.
      return { status, ok: status === 200, text: async () => JSON.stringify(body) };
    },
  };
});

test("a stream renews an expired signature, outlasts a failing route, and continues at its position", async () => {
  responses.push([403, challenge("01.1")], [200, { auth: "key:a", channel_data: "{}" }]);
  const reader = readPusher("http://gate.test/events", "presence-a", { ...options, app: "blog" });
  await settle();
  const { url, body, headers } = calls[1];
  assert.deepEqual([url, body, headers["X-CSRF-TOKEN"]], ["/broadcasting/auth", "socket_id=01.1&channel_name=presence-a", "csrf"]);
  const data = '{"socket_id":"01.1","auth":"key:a","channel_data":"{}"}';
  assert.deepEqual(streams[0].query, { channel: "pusher-presence_blog:presence-a", envelope: "true", data });
  streams[0].emit("$open", "0-1");
  streams[0].emit("message", "1-2", { event: "App\\Paid", body: '{"id":7}', from: "5.5" });
  streams[0].emit("message", "2-3", { event: "own", body: "{}", from: reader.socketId });
  responses.push([403, challenge("02.2")], [502, null], [403, challenge("03.3")], [200, { auth: "key:b" }]);
  streams[0].close();
  streams[0].emit("error");
  await settle();
  time.tick(500);
  await settle();
  assert.deepEqual([streams[1].query.since, streams[1].query.data], ["2-3", '{"socket_id":"03.3","auth":"key:b"}']);
  streams[1].emit("$reset", "0-9");
  assert.deepEqual(seen, [["App\\Paid", { id: 7 }], "reset"]);
});

test("a denial by the route or the gate ends the reader", async () => {
  for (const denial of [[[403, challenge("01.1")], [419, {}]], [[403, { message: "only for Pusher" }]]]) {
    responses.push(...denial);
    readPusher("http://gate.test/events", "private-a", options);
    await settle();
  }
  time.tick(60_000);
  await settle();
  assert.deepEqual([seen, calls.length, streams], [[419, 403], 3, []]);
});

test("a client subscribes again at its position with a new signature", async () => {
  const WebSocket = fakeWebSocket();
  const client = connect("ws://gate.test/", { WebSocket, now: () => Date.now() });
  client.on("error", () => {});
  WebSocket.last.welcome({});
  const respond = async (body, flags = 0) => {
    await settle();
    const { id, json } = WebSocket.last.takeMessages().findLast(({ route }) => route === "$channel:pusher.subscribe");
    WebSocket.last.answer(id, body, flags);
    await settle();
    return [json.since, json.data?.auth];
  };
  responses.push([200, { auth: "key:a" }], [200, { auth: "key:b" }]);
  const reader = readPusher(client, "private-a", options);
  await respond(challenge("01.1"), IS_ERROR);
  assert.deepEqual(await respond({ position: "0-1", items: [] }), [undefined, "key:a"]);
  WebSocket.last.push("$channel.item", { channel: "pusher:private-a", position: "1-2", event: "reset", body: "text", from: "5.5" });
  WebSocket.last.push("$channel.event", { channel: "pusher:private-a", position: "1-2", event: "client-a", body: {}, from: "5.5" });
  WebSocket.last.push("$room.lost", { service: "$channel:pusher", room: "private-a" });
  await respond(challenge("02.2"), IS_ERROR);
  const missed = { position: "2-3", recovered: true, items: [{ position: "2-3", event: "missed", body: "[1]" }] };
  assert.deepEqual(await respond(missed), ["1-2", "key:b"]);
  assert.deepEqual([seen, reader.position], [[["reset", "text"], ["client-a", {}], ["missed", [1]]], "2-3"]);
  reader.close();
  client.close();
});
