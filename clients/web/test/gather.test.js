// gather.test.js: what is particular to JavaScript in the search for a room's node. The shared rules are in
// interop/golden/client-scripts/gathering.json.
import assert from "node:assert/strict";
import { afterEach, beforeEach, test } from "node:test";
import { connect } from "../dunlin.js";
import { FakeClock, replace } from "../testing/fake-clock.js";
import { loadPage } from "../testing/fake-page.js";
import { fakeWebSocket, parse } from "../testing/fake-socket.js";

const INVITATION = { service: "Arena", room: "pond", gate: "B", hint: "B.0000002a", tries: 12 };
let WebSocket;
let clock;
let restores;

beforeEach(() => {
  [WebSocket, clock] = [fakeWebSocket(), new FakeClock()];
  const page = ["document", "addEventListener"].map((name) => replace(globalThis, name, undefined));
  restores = [clock.install(1), ...page];
});

afterEach(() => restores.forEach((restore) => restore()));

async function pass(ms) {
  const limit = clock.now + ms;
  do await new Promise(setImmediate);
  while (clock.runNext(limit));
}

/** A client on the gate A with an invitation to B, and its socket. */
async function invited(options = {}, sys = {}) {
  const client = connect("ws://gate.test/", { WebSocket, reconnect: true, resume: true, ...options });
  await pass(0);
  const old = WebSocket.last;
  old.welcome({ caps: ["resume/1"], resume: { token: "T", gate: "A", ack_ms: 3_600_000 }, ...sys });
  old.push("$session.invited", INVITATION);
  return { client, old };
}

async function allow(socket) {
  const [request] = socket.takeMessages();
  assert.equal(request.route, "$session.may_move");
  socket.answer(request.id, { may_move: true });
  await pass(0);
}

/** Lets the last probe reach a gate. */
function reach(gate) {
  WebSocket.last.onopen?.({});
  WebSocket.last.packet(7, { gate });
}

/** Leads a client to the switch, and returns the new socket. */
async function switched(old) {
  await pass(1000);
  await allow(old);
  reach("B");
  await pass(0);
  await allow(old);
  return WebSocket.last;
}

test("a hidden page does not probe, and searches when it is shown", async () => {
  const document = (globalThis.document = Object.assign(new EventTarget(), { visibilityState: "hidden" }));
  const show = (visibilityState) =>
    Object.assign(document, { visibilityState }).dispatchEvent(new Event("visibilitychange"));
  const { old } = await invited();
  await pass(60_000);
  assert.deepEqual(old.takeMessages(), []);
  show("visible");
  old.heartbeat();
  await pass(1000);
  await allow(old);
  show("hidden");
  reach("A");
  await pass(60_000);
  assert.equal(WebSocket.sockets.length, 2);
});

test("a socket that cannot be created is a miss, and no error", async () => {
  let attempts = 0;
  class Limited extends WebSocket {
    constructor(url) {
      if (attempts++ > 0) throw new Error("too many sockets");
      super(url);
    }
  }
  const { client, old } = await invited({ WebSocket: Limited });
  const errors = [];
  client.on("error", (error) => errors.push(error));
  await pass(1000);
  await allow(old);
  await pass(50_000);
  assert.deepEqual([attempts, errors, client.state], [1 + 8, [], "connected"]);
});

test("the old socket stays open until an asynchronous function has supplied the user's data", async () => {
  let supply;
  const user = () => (WebSocket.last ? new Promise((resolve) => (supply = resolve)) : "first");
  const { old } = await invited({ user });
  await pass(1000);
  await allow(old);
  reach("B");
  await pass(3000);
  assert.deepEqual([old.takeMessages(), old.closed], [[], null]);
  supply("second");
  await pass(0);
  await allow(old);
  assert.deepEqual([parse(WebSocket.last.take()[0].body).user, old.closed.code], ["second", 4000]);
});

test("a ping during a switch sends nothing before the handshake's response, and succeeds", async () => {
  const { client, old } = await invited();
  old.heartbeat();
  const socket = await switched(old);
  const ping = client.ping();
  assert.deepEqual(socket.take().map(({ type }) => type), [1]);
  const resume = { token: "U", gate: "B", outcome: "resumed", received: 2, sent: 3 };
  socket.packet(1, { code: 200, sys: { resume } });
  socket.heartbeat();
  assert.equal(await ping, 0);
});

test("a check from the listener of a slow switch opens no further socket", async () => {
  const { client, old } = await invited();
  await switched(old);
  client.on("drop", () => client.check());
  await pass(1500);
  assert.deepEqual([client.state, WebSocket.sockets.length], ["connecting", 2]);
});

test("a reloaded page keeps the invitation of its session", async () => {
  const items = new Map();
  const page = loadPage(items);
  await invited({ store: page.store });
  page.unload();
  connect("ws://gate.test/", { WebSocket, reconnect: true, resume: true, store: loadPage(items).store });
  assert.equal(WebSocket.last.url, "ws://gate.test/?dunlin_gate=B.0000002a");
});

for (const [outcome, tag, expected] of [
  ["resumed", "ann", ["Shop.buy"]],
  ["new", "ann", ["Arena.join", "Shop.buy"]],
  ["new", "bob", []],
]) {
  test(`after Ann's switch leads to a ${outcome} session of ${tag}, the client calls [${expected}]`, async () => {
    const { client, old } = await invited({}, { login: { user_tag: "ann", serial: 1 } });
    client.stay("Arena.join", "pond", () => {});
    old.answer(old.takeMessages()[0].id, {});
    const next = await switched(old);
    assert.ok(parse(next.take().at(-1).body).sys.caps.includes("user/1"));
    assert.ok(client.notify("Shop.buy"));

    const resume = { token: "T2", gate: "B", outcome, received: 3, sent: 4 };
    next.packet(1, { code: 200, sys: { resume, login: { user_tag: tag, serial: 2 } } });
    await pass(0);
    assert.deepEqual(next.takeMessages().map(({ route }) => route), expected);
    assert.equal(client.state, "connected");
  });
}
