// Tests that the next user inherits neither a session nor its calls.
import assert from "node:assert/strict";
import { test } from "node:test";

import { Ownership, onUserChange, subscribe } from "../channels.js";
import { connect, retryWhileFull } from "../dunlin.js";
import { sync, whenLive } from "../sync.js";
import { FakeClock, replace } from "../testing/fake-clock.js";
import { loadPage } from "../testing/fake-page.js";
import { fakeWebSocket, parse } from "../testing/fake-socket.js";

const ERROR = 0x20;
const DISCARDED = "dropped: other_user";

const settle = () => new Promise((resolve) => setImmediate(resolve));
const outcomeOf = (call) => call.catch(({ code, details }) => `${code}: ${details?.reason}`);
const loginOf = (tag, serial = 1) => ({ user_tag: tag, serial, renew: "request" });

/** Connects as the user with this tag, which is empty for a guest. */
async function start(context, tag, options = {}) {
  const clock = new FakeClock();
  const restore = clock.install(1);
  const WebSocket = fakeWebSocket();
  const client = connect("ws://gate.test/", { WebSocket, user: () => "token", ...options });
  context.after(() => {
    client.close();
    restore();
  });
  await settle();
  WebSocket.last.welcome({ resume: { token: "T1" }, login: loginOf(tag) });

  /** Admits the next attempt, by default with a new session. Returns its handshake, and the routes it has called. */
  const reconnectAs = async (next, resume = { token: "T2" }) => {
    client.check();
    await settle();
    WebSocket.last.onopen({});
    const { sys } = parse(WebSocket.last.take()[0].body);

    WebSocket.last.packet(1, { code: 200, sys: { resume, login: loginOf(next) } });
    return { sys, routes: WebSocket.last.takeMessages().map(({ route }) => route) };
  };
  return { client, clock, WebSocket, socket: WebSocket.last, reconnectAs };
}

const RESUMED = { token: "T2", outcome: "resumed", received: 1, sent: 0 };

for (const [name, first, next, resume, isKept] of [
  ["another user's new session", "ann", "bob", undefined, false],
  ["a guest's new session", "ann", "", undefined, false],
  ["the same user's new session", "ann", "ann", undefined, true],
  ["a guest's first login", "", "bob", undefined, true],
  ["a resume", "ann", "ann", RESUMED, true],
]) {
  test(`queued calls survive ${name}: ${isKept}`, async (context) => {
    const { client, socket, reconnectAs } = await start(context, first);
    const sent = outcomeOf(client.request("Shop.list"));
    socket.lose();
    const queued = outcomeOf(client.request("Shop.buy"));
    client.notify("Chat.say");

    const { routes } = await reconnectAs(next, resume);
    assert.deepEqual(routes, isKept ? ["Shop.buy", "Chat.say"] : []);
    assert.deepEqual([client.state, client.moduleUserChanges], ["connected", isKept ? 0 : 1]);
    if (!isKept) assert.deepEqual([await sent, await queued], [DISCARDED, DISCARDED]);
  });
}

test("a change of user counts once, and the next user keeps their session", async (context) => {
  const { client, WebSocket, socket, reconnectAs } = await start(context, "ann");
  client.on("reconnect", () => client.notify("Chat.join"));
  socket.lose();
  const changed = await reconnectAs("bob");
  assert.deepEqual(changed.routes, ["Chat.join"]);

  WebSocket.last.lose();
  const { sys } = await reconnectAs("bob");
  assert.deepEqual([sys.client, sys.caps, sys.resume.token], [changed.sys.client, changed.sys.caps, "T2"]);
  assert.equal(client.moduleUserChanges, 1);
});

test("calls that wait for the next gate don't run as another user", async (context) => {
  const { client, clock, socket, reconnectAs } = await start(context, "ann");
  socket.packet(5, { away_ms: 0 });
  const outcome = outcomeOf(client.request("Shop.buy"));
  while (clock.runNext(10)) await settle();

  assert.deepEqual((await reconnectAs("bob")).routes, []);
  assert.equal(await outcome, DISCARDED);
});

test("the confirmation of a logout separates the previous user's calls from the next one's", async (context) => {
  const { client, socket } = await start(context, "ann");
  client.on("$user", () => client.notify("Shop.browse"));
  client.notify("Shop.buy");
  socket.push("$login.user", { ...loginOf("", 2), confirm: 1 });
  await settle();

  const messages = socket.takeMessages();
  assert.deepEqual(messages.map(({ route }) => route), ["Shop.buy", "$login.confirm", "Shop.browse"]);
  assert.deepEqual(messages[1].json, { logout: 1 });
});

test("a resume confirms a missed logout after the calls that it resends", async (context) => {
  const { client, WebSocket, socket } = await start(context, "ann");
  client.notify("Shop.buy");
  socket.lose();
  client.notify("Shop.sell");
  client.check();
  await settle();
  WebSocket.last.welcome({ resume: { ...RESUMED, received: 0 }, login: { ...loginOf("bob", 4), confirm: 1 } });

  assert.deepEqual(WebSocket.last.takeMessages().map(({ route }) => route), ["Shop.buy", "$login.confirm"]);
});

test("a stopping gate's late tag doesn't replace the next session's", async (context) => {
  const { client, clock, WebSocket, socket, reconnectAs } = await start(context, "");
  outcomeOf(client.renewLogin("opaque"));
  socket.packet(5, { away_ms: 0 });
  while (clock.runNext(10)) await settle();
  await reconnectAs("bob");
  socket.push("$login.user", loginOf("ann", 2));

  WebSocket.last.lose();
  client.notify("Chat.say");
  assert.deepEqual((await reconnectAs("ann")).routes, []);
});

test("a renewal that waits for its token doesn't log its user in to the next session", async (context) => {
  let login = "ann";
  const { client, WebSocket, socket, reconnectAs } = await start(context, "ann", { user: () => login });
  let deliver;
  login = new Promise((resolve) => (deliver = resolve));
  const renewal = client.renewLogin();
  login = undefined;
  socket.lose();
  await reconnectAs("");

  deliver("ann");
  await settle();
  assert.deepEqual(WebSocket.last.takeMessages(), []);
  assert.deepEqual(client.moduleLogin, { user: undefined });
  await renewal;
});

const RELOADED = { token: "T2", outcome: "gap", reason: "reloaded", received: 0, sent: 0 };

for (const tag of ["ann", "bob"]) {
  test(`Ann's restored page continues the stored session of ${tag}`, async (context) => {
    for (const name of ["document", "addEventListener"]) context.after(replace(globalThis, name, undefined));
    const page = loadPage(new Map());
    const { client, reconnectAs } = await start(context, "ann", { store: page.store });
    const changed = context.mock.fn();
    onUserChange(client, changed);

    page.cache();
    page.restore();
    assert.ok(client.notify("Chat.say"));
    const { sys, routes } = await reconnectAs(tag, RELOADED);

    assert.deepEqual(sys.resume, { token: "T1" });
    assert.deepEqual([routes, changed.mock.callCount()], tag === "ann" ? [["Chat.say"], 0] : [[], 1]);
    assert.equal(new Ownership(client).isLost, false);
  });
}

test("a guest's session belongs to the user who has renewed it", async (context) => {
  const { client, socket, reconnectAs } = await start(context, "");
  const renewal = client.renewLogin("ann");
  socket.push("$login.user", loginOf("ann", 2));
  socket.answer(socket.takeMessages()[0].id, {});
  await renewal;

  socket.lose();
  client.notify("Chat.say");
  assert.deepEqual((await reconnectAs("bob")).routes, []);
});

test("after a stopping gate's 409, the calls that wait for the next gate don't run as the next user", async (context) => {
  const { client, clock, socket, reconnectAs } = await start(context, "ann");
  outcomeOf(client.renewLogin({ token: "opaque" }));
  outcomeOf(client.request("Shop.list"));
  socket.packet(5, { away_ms: 1_000 });
  const outcome = outcomeOf(client.request("Shop.buy"));

  socket.answer(socket.takeMessages()[0].id, { code: 409 }, ERROR);
  await settle();
  while (clock.runNext(1_000)) await settle();
  assert.deepEqual((await reconnectAs("bob")).routes, []);
  assert.equal(await outcome, DISCARDED);
});

for (const [name, wait] of Object.entries({
  "whenLive of a room": (client, request) => whenLive(sync(client, "Pond.join", "pond"), request),
  "whenLive of a channel": (client, request) => whenLive(subscribe(client, "chat:pond"), request),
  retryWhileFull,
})) {
  test(`${name} makes no request as the next user`, async (context) => {
    const { client, clock, socket, reconnectAs } = await start(context, "ann");
    const request = context.mock.fn(() => Promise.reject({ code: 529, details: { reason: "node_full" } }));
    const outcome = outcomeOf(wait(client, request));
    socket.lose();
    await reconnectAs("bob");

    request.mock.resetCalls();
    while (clock.runNext(5_000)) await settle();
    assert.equal(await outcome, DISCARDED);
    assert.equal(request.mock.callCount(), 0);
  });
}
