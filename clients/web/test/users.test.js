// Tests that the next user inherits neither a session nor its calls.
import assert from "node:assert/strict";
import { test } from "node:test";

import { Ownership, onUserChange, subscribe } from "../channels.js";
import { NEWEST_DEFAULTS, retryWhileFull } from "../dunlin.js";
import { sync, whenLive } from "../sync.js";
import { ALL_DEFAULTS, connect, isAtLeast } from "../testing/client.js";
import { FakeClock, replace } from "../testing/fake-clock.js";
import { loadPage } from "../testing/fake-page.js";
import { fakeWebSocket, parse } from "../testing/fake-socket.js";
import { jwtOf } from "../testing/jwt.js";

const ERROR = 0x20;
const DISCARDED = "dropped: other_user";
const LOGINS = {
  "Ann": { token: jwtOf("ann") },
  "Ann's next token": { token: `${jwtOf("ann")}next` },
  "Bob": { token: jwtOf("bob") },
  "a guest": undefined,
  "a cookie": undefined,
};

const settle = () => new Promise((resolve) => setImmediate(resolve));
const outcomeOf = (call) => call.catch(({ code, details }) => `${code}: ${details?.reason}`);

async function start(context, name, tag = undefined, options = {}) {
  const clock = new FakeClock();
  const restore = clock.install(1);
  const WebSocket = fakeWebSocket();
  const client = connect("ws://gate.test/", { WebSocket, user: () => LOGINS[name], ...options });
  context.after(() => {
    client.close();
    restore();
  });
  await settle();
  WebSocket.last.welcome({ resume: { token: "T1" }, user_tag: tag });

  /** Admits the next attempt, by default with a new session. Returns its handshake, and the routes it has called. */
  const reconnectAs = async (next, response = {}) => {
    name = next;
    client.check();
    await settle();
    WebSocket.last.onopen({});
    const { sys } = parse(WebSocket.last.take()[0].body);

    WebSocket.last.packet(1, { code: 200, sys: { resume: { token: "T2" }, ...response } });
    return { sys, routes: WebSocket.last.takeMessages().map(({ route }) => route) };
  };
  return { client, clock, WebSocket, socket: WebSocket.last, reconnectAs };
}

for (const [defaults, first, next, isKept] of [
  ...ALL_DEFAULTS.map((defaults) => [defaults, "Ann", "Bob", !isAtLeast(defaults, "0.1.5")]),
  [NEWEST_DEFAULTS, "Ann", "a guest", false],
  [NEWEST_DEFAULTS, "Ann", "Ann's next token", true],
  [NEWEST_DEFAULTS, "a guest", "Bob", true],
]) {
  test(`with defaults ${defaults}, ${next} continues the session and calls of ${first}: ${isKept}`, async (context) => {
    const { client, socket, reconnectAs } = await start(context, first, undefined, { defaults, reconnect: true, resume: true });
    socket.lose();
    const outcome = outcomeOf(client.request("Shop.buy"));
    client.notify("Chat.say");

    const { sys, routes } = await reconnectAs(next);
    assert.deepEqual(routes, isKept ? ["Shop.buy", "Chat.say"] : []);
    assert.equal(sys.resume?.token, isKept ? "T1" : undefined);
    assert.equal(sys.manual, !isKept);
    assert.equal(sys.caps.includes("user/1"), isAtLeast(defaults, "0.1.5"));
    if (!isKept) assert.equal(await outcome, DISCARDED);
  });
}

const RESUMED = { token: "T2", outcome: "resumed", received: 1, sent: 0 };

for (const [name, first, response, isKept] of [
  ["another user's new session", "ann", { user_tag: "bob" }, false],
  ["a guest's new session", "ann", { user_tag: "" }, false],
  ["the same user's new session", "ann", { user_tag: "ann" }, true],
  ["a guest's first login", "", { user_tag: "bob" }, true],
  ["a move to an older gate", "ann", {}, true],
  ["a move from an older gate", undefined, { user_tag: "ann" }, true],
  ["a resume after a handler's logout", "ann", { user_tag: "", resume: RESUMED }, true],
]) {
  test(`without a JWT, queued calls survive ${name}: ${isKept}`, async (context) => {
    const { client, socket, reconnectAs } = await start(context, "a cookie", first);
    const sent = outcomeOf(client.request("Shop.list"));
    socket.lose();
    const queued = outcomeOf(client.request("Shop.buy"));
    client.notify("Chat.say");

    const { routes } = await reconnectAs("a cookie", response);
    assert.deepEqual(routes, isKept ? ["Shop.buy", "Chat.say"] : []);
    assert.deepEqual([client.state, client.moduleUserChanges], ["connected", isKept ? 0 : 1]);
    if (!isKept) assert.deepEqual([await sent, await queued], [DISCARDED, DISCARDED]);
  });
}

for (const [first, next] of [["a cookie", "a cookie"], ["Ann", "Bob"]]) {
  test(`a change from ${first} to ${next} counts once, and the next user keeps their session`, async (context) => {
    const { client, WebSocket, socket, reconnectAs } = await start(context, first, "ann");
    client.on("reconnect", () => client.notify("Chat.join"));
    socket.lose();
    const changed = await reconnectAs(next, { user_tag: "bob" });
    assert.deepEqual(changed.routes, ["Chat.join"]);

    WebSocket.last.lose();
    const { sys } = await reconnectAs(next, { user_tag: "bob" });
    assert.deepEqual([sys.client, sys.caps, sys.resume.token], [changed.sys.client, changed.sys.caps, "T2"]);
    assert.equal(client.moduleUserChanges, 1);
  });
}

test("a renewal asks for the tag, which outlasts a session on an older gate", async (context) => {
  const { client, WebSocket, socket, reconnectAs } = await start(context, "a guest", "");
  outcomeOf(client.renewLogin("opaque"));
  assert.deepEqual(parse(socket.takeMessages()[0].body), { sys: { caps: ["user/1", "user/2"] }, user: "opaque" });
  socket.push("$login.user", { user_tag: "ann" });
  socket.lose();
  await reconnectAs("a cookie");

  WebSocket.last.lose();
  client.notify("Chat.say");
  assert.deepEqual((await reconnectAs("a cookie", { user_tag: "bob" })).routes, []);
});

test("calls that wait for the next gate don't run as another user", async (context) => {
  const { client, clock, socket, reconnectAs } = await start(context, "a cookie", "ann");
  socket.packet(5, { away_ms: 0 });
  const outcome = outcomeOf(client.request("Shop.buy"));
  while (clock.runNext(10)) await settle();

  assert.deepEqual((await reconnectAs("a cookie", { user_tag: "bob" })).routes, []);
  assert.equal(await outcome, DISCARDED);
});

test("a stopping gate's late tag doesn't replace the next session's", async (context) => {
  const { client, clock, WebSocket, socket, reconnectAs } = await start(context, "a guest", "");
  outcomeOf(client.renewLogin("opaque"));
  socket.packet(5, { away_ms: 0 });
  while (clock.runNext(10)) await settle();
  await reconnectAs("a cookie", { user_tag: "bob" });
  socket.push("$login.user", { user_tag: "ann" });

  WebSocket.last.lose();
  client.notify("Chat.say");
  assert.deepEqual((await reconnectAs("a cookie", { user_tag: "ann" })).routes, []);
});

test("a renewal that waits for its token doesn't log its user in to the next session", async (context) => {
  let login = LOGINS.Ann;
  const { client, WebSocket, socket, reconnectAs } = await start(context, "Ann", "ann", { user: () => login });
  let deliver;
  login = new Promise((resolve) => (deliver = resolve));
  const outcome = outcomeOf(client.renewLogin());
  login = undefined;
  socket.lose();
  await reconnectAs("a guest", { user_tag: "" });

  deliver(LOGINS.Ann);
  await settle();
  assert.deepEqual(WebSocket.last.takeMessages(), []);
  assert.deepEqual([await outcome, client.moduleLogin.subject], [DISCARDED, null]);
});

const RELOADED = { token: "T2", outcome: "gap", reason: "reloaded", received: 0, sent: 0 };

for (const [first, next, tag] of [
  ["a cookie", "a cookie", "ann"],
  ["a cookie", "a cookie", "bob"],
  ["Ann", "Ann's next token", "ann"],
  ["Ann", "Bob", "bob"],
]) {
  test(`Ann's restored page continues the stored session of ${tag}, with ${next}`, async (context) => {
    for (const name of ["document", "addEventListener"]) context.after(replace(globalThis, name, undefined));
    const page = loadPage(new Map());
    let login = LOGINS[first];
    const options = { store: page.store, user: () => login };
    const { client, reconnectAs } = await start(context, first, "ann", options);
    const changed = context.mock.fn();
    onUserChange(client, changed);

    page.cache();
    login = LOGINS[next];
    page.restore();
    assert.ok(client.notify("Chat.say"));
    const { sys, routes } = await reconnectAs(next, { user_tag: tag, resume: RELOADED });

    assert.deepEqual(sys.resume, { token: "T1" });
    assert.deepEqual([routes, changed.mock.callCount()], tag === "ann" ? [["Chat.say"], 0] : [[], 1]);
    assert.equal(new Ownership(client).isLost, false);
  });
}

test("a guest's session belongs to the user who has renewed it", async (context) => {
  const { client, socket, reconnectAs } = await start(context, "a guest");
  const renewal = client.renewLogin(LOGINS.Ann);
  socket.answer(socket.takeMessages()[0].id, {});
  await renewal;

  socket.lose();
  client.notify("Chat.say");
  assert.deepEqual((await reconnectAs("Bob")).routes, []);
});

for (const [effect, tag, routes] of [
  ["leaves Ann logged in", "ann", []],
  ["logs Ann out", "", ["Chat.say"]],
]) {
  test(`after a renewal without a token that ${effect}, Bob resumes only a guest's session`, async (context) => {
    const { client, socket, reconnectAs } = await start(context, "Ann", "ann");
    const renewal = client.renewLogin({});
    socket.push("$login.user", { user_tag: tag });
    socket.answer(socket.takeMessages()[0].id, {});
    await renewal;

    socket.lose();
    client.notify("Chat.say");
    const attempt = await reconnectAs("Bob");
    assert.deepEqual(attempt.routes, routes);
    assert.equal(attempt.sys.resume?.token, tag === "" ? "T1" : undefined);
  });
}

test("a stopping gate's 409 discards the calls that wait for the next gate, even without a JWT", async (context) => {
  const { client, socket } = await start(context, "a guest");
  outcomeOf(client.renewLogin({ token: "opaque" }));
  outcomeOf(client.request("Shop.list"));
  socket.packet(5, { away_ms: 1_000 });
  const outcome = outcomeOf(client.request("Shop.buy"));

  socket.answer(socket.takeMessages()[0].id, { code: 409 }, ERROR);
  assert.equal(await outcome, DISCARDED);
});

for (const [name, wait] of Object.entries({
  "whenLive of a room": (client, request) => whenLive(sync(client, "Pond.join", "pond"), request),
  "whenLive of a channel": (client, request) => whenLive(subscribe(client, "chat:pond"), request),
  retryWhileFull,
})) {
  test(`${name} makes no request as the next user`, async (context) => {
    const { client, clock, socket, reconnectAs } = await start(context, "Ann");
    const request = context.mock.fn(() => Promise.reject({ code: 529, details: { reason: "node_full" } }));
    const outcome = outcomeOf(wait(client, request));
    socket.lose();
    await reconnectAs("Bob");

    request.mock.resetCalls();
    while (clock.runNext(5_000)) await settle();
    assert.equal(await outcome, DISCARDED);
    assert.equal(request.mock.callCount(), 0);
  });
}
