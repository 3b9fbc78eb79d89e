// Tests what a page adds to the scripts in users.json: `onUserChange`, focus, cookies and servers that name no user.
import assert from "node:assert/strict";
import { test } from "node:test";

import { Ownership, onUserChange } from "../channels.js";
import { connect } from "../dunlin.js";
import { watchRows } from "../rows.js";
import { whenLive } from "../sync.js";
import { FakeClock, replace } from "../testing/fake-clock.js";
import { fakeWebSocket, parse } from "../testing/fake-socket.js";

const ERROR = 0x20;
const RESUMED = { outcome: "resumed", received: 0, sent: 0 };
const RECHECK = { code: "recheck", away_ms: 0, resume: true };

const settle = () => new Promise((resolve) => setImmediate(resolve));

/** Connects a page as Ann. `renew` is "reconnect" for a cookie, and "request" for a token. */
async function start(context, renew, options = {}, platform = ["document", {}]) {
  const clock = new FakeClock();
  const window = new EventTarget();
  const restores = [
    clock.install(1),
    replace(globalThis, ...platform),
    replace(globalThis, "addEventListener", window.addEventListener.bind(window)),
  ];
  const WebSocket = fakeWebSocket();
  const client = connect("ws://gate.test/", { WebSocket, ...options });
  context.after(() => {
    client.close();
    for (const restore of restores) restore();
  });

  const page = {
    client,
    WebSocket,
    changes: 0,
    focus: () => window.dispatchEvent(new Event("focus")),
    async wait(ms) {
      const end = performance.now() + ms;
      setTimeout(() => {}, ms);
      await settle();
      while (clock.runNext(end)) await settle();
    },
    /** Returns the client's handshake. Without a tag, the server names no user, like Go nano. */
    async admit(tag, resume) {
      await settle();
      const socket = WebSocket.last;
      const login = tag === undefined ? undefined : { user_tag: tag, serial: 1, renew };
      socket.welcome({ login, resume: { token: "T", ...resume } }, { name: tag });
      return parse(socket.sent[0].subarray(4));
    },
    drop() {
      WebSocket.last.lose();
      client.check();
    },
    routes: () => WebSocket.last.takeMessages().map(({ route }) => route),
  };
  onUserChange(client, () => (page.changes += 1));
  await page.admit("ann");
  return page;
}

test("a restart is no change of user", async (context) => {
  const page = await start(context, "reconnect");
  page.drop();
  const { sys } = await page.admit("ann");

  assert.deepEqual([page.changes, sys.caps.includes("user/2"), sys.caps.includes("renew/1")], [0, true, true]);
});

for (const [tag, changes] of [["ann", 0], ["bob", 1], ["", 1]]) {
  test(`the tag "${tag}" decides, although the token has changed`, async (context) => {
    let token = "ann";
    const page = await start(context, "request", { user: () => token });
    const ownership = new Ownership(page.client);
    token = "other";
    page.drop();

    const { sys } = await page.admit(tag);
    assert.deepEqual([sys.resume.token, page.changes, ownership.isLost], ["T", changes, changes === 1]);
  });
}

test("skipGuests omits a guest's sign-in, but no other change", async (context) => {
  const page = await start(context, "reconnect");
  const resets = [];
  onUserChange(page.client, () => resets.push(page.client.handshake.user.name), { skipGuests: true });

  for (const [tag, resume] of [[""], ["bob", RESUMED], ["ann"]]) {
    page.drop();
    await page.admit(tag, resume);
  }
  assert.deepEqual([resets, page.changes], [["", "ann"], 3]);
});

test("Ann's calls don't run on a server that names no user, whose later sessions are no change", async (context) => {
  const page = await start(context, "request", { user: () => "ann" });
  page.drop();
  page.client.notify("Chat.say");
  await page.admit(undefined);
  assert.deepEqual([page.routes(), page.client.state, page.changes], [[], "connected", 1]);

  page.drop();
  await page.admit(undefined);
  page.client.notify("Chat.say");
  assert.deepEqual([page.routes(), page.changes], [["Chat.say"], 1]);
});

test("a 401 from the user function ends the session at once, and the next user's login counts again", async (context) => {
  let user = () => "ann";
  const page = await start(context, "request", { user: () => user() });
  user = () => Promise.reject({ data: { httpStatus: 401 } });
  page.focus();
  await page.wait(10_000);
  assert.deepEqual([page.WebSocket.last.closed.code, page.changes], [1000, 1]);

  user = () => "bob";
  const renewal = page.client.renewLogin();
  await page.admit("bob");
  assert.deepEqual([await renewal, page.changes], [{ name: "bob" }, 2]);
});

for (const [tag, outcome] of [["ann", "sent"], ["bob", "other_user"]]) {
  test(`a call that waits while Ann is signed out ends as ${outcome} if ${tag} signs in`, async (context) => {
    let user = () => "ann";
    const page = await start(context, "request", { user: () => user() });
    user = () => Promise.reject({ status: 401 });
    page.client.renewLogin().catch(() => {});
    await page.wait(1_000);

    let report = () => {};
    const watchStatus = (fn) => void (report = fn);
    const handle = Object.create(page.client, { status: { value: { state: "stale" } }, watchStatus: { value: watchStatus } });
    const call = whenLive(handle, async () => "sent").catch((error) => error.details.reason);
    user = () => tag;
    page.client.check();
    await page.admit(tag);
    handle.status.state = "live";
    report();
    await page.wait(1_000);
    assert.equal(await call, outcome);
  });
}

for (const [name, ...platform] of [
  ["a page", "document", {}],
  ["a worker", "WorkerGlobalScope", {}],
  ["React Native", "navigator", { product: "ReactNative" }],
]) {
  test(`in ${name}, a recheck waits for the logout's cookie, and checks again for a slow one`, async (context) => {
    const page = await start(context, "reconnect", {}, platform);
    page.WebSocket.last.packet(5, RECHECK);
    await page.wait(499);
    assert.equal(page.WebSocket.sockets.length, 1);
    await page.wait(1);
    await page.admit("ann", RESUMED);

    await page.wait(4_600);
    page.WebSocket.last.onopen({});
    page.WebSocket.last.packet(1, { code: 401 });
    assert.deepEqual([page.WebSocket.sockets.length, page.client.state, page.changes], [3, "closed", 1]);
  });
}

test("renewLogin replaces a token from the second of a recheck", async (context) => {
  const page = await start(context, "request", { user: () => "ann" });
  const socket = page.WebSocket.last;
  const renewal = page.client.renewLogin().catch((error) => error.code);
  await page.wait(1);
  socket.answer(socket.takeMessages()[0].id, { code: 503, details: { reason: "stale_token" } }, ERROR);

  await page.wait(1_000);
  for (const { id } of socket.takeMessages()) socket.answer(id, { name: "ann" });
  assert.deepEqual(await renewal, { name: "ann" });
});

for (const [user, routes] of [[undefined, ["$login.refresh"]], [{ ticket: "once" }, []]]) {
  test(`focus presents the current headers, and ${user ? "spares a fixed ticket" : "renews a cookie"}`, async (context) => {
    const page = await start(context, "reconnect", { user });
    page.focus();
    await page.wait(100);
    await page.admit("ann", RESUMED);
    assert.deepEqual([page.WebSocket.sockets.length, page.routes()], [2, routes]);
  });
}

test("a recheck asks for a fresh token, and survives a slow one", async (context) => {
  const user = context.mock.fn((wish) => (wish ? new Promise((resolve) => setTimeout(() => resolve("new"), 3_000)) : "old"));
  const page = await start(context, "request", { user });
  page.WebSocket.last.packet(5, RECHECK);
  await page.wait(3_000);
  assert.equal((await page.admit("ann", RESUMED)).user, "new");

  page.drop();
  assert.deepEqual(user.mock.calls.map((call) => call.arguments), [[], [{ fresh: true }], []]);
});

test("focus events are merged and postponed, but not dropped", async (context) => {
  const page = await start(context, "request", { user: () => "ann" });
  page.focus();
  page.focus();
  await page.wait(1_000);
  page.focus();
  await page.wait(1_000);
  assert.deepEqual(page.routes(), ["$login.refresh"]);

  await page.wait(4_000);
  assert.deepEqual(page.routes(), ["$login.refresh"]);
});

for (const [name, renew, options] of [
  ["a fixed ticket", "request", { user: "ticket" }],
  ["a session that can't resume", "reconnect", { resume: false }],
  ["a gate without validators", undefined, { user: () => "ann" }],
]) {
  test(`focus doesn't check ${name}`, async (context) => {
    const page = await start(context, renew, options);
    page.focus();
    await page.wait(1_000);
    assert.deepEqual([page.routes(), page.WebSocket.last.closed], [[], null]);
  });
}

test("a load that keeps failing with 403 causes one check", async (context) => {
  const page = await start(context, "request", { user: () => "ann" });
  watchRows(page.client, "org:acme", { load: () => Promise.reject({ status: 403 }) });
  await page.wait(12_000);
  assert.equal(page.routes().filter((route) => route === "$login.refresh").length, 1);
});

test("renewLogin replaces a socket that may have opened with the previous cookie", async (context) => {
  const page = await start(context, "reconnect");
  page.drop();
  const renewal = page.client.renewLogin();
  await page.admit("bob");
  assert.deepEqual([page.WebSocket.sockets.length, await renewal, page.changes], [3, { name: "bob" }, 1]);
});

test("without resume, a cookie is renewed in a new session", async (context) => {
  const page = await start(context, "reconnect", { resume: false });
  const renewal = page.client.renewLogin();
  await page.wait(1);
  await page.admit("bob");
  assert.deepEqual([page.WebSocket.sockets.length, await renewal], [2, { name: "bob" }]);
});

test("renewLogin with another user's fixed token continues as that user", async (context) => {
  const page = await start(context, "request", { user: "ann" });
  const renewal = page.client.renewLogin("bob");
  page.WebSocket.last.answer(page.WebSocket.last.takeMessages()[0].id, { code: 409 }, ERROR);
  await page.wait(1);

  const { user, sys } = await page.admit("bob");
  assert.deepEqual([user, sys.manual, await renewal, page.changes], ["bob", true, { name: "bob" }, 1]);
});

test("a page with only a cookie logs in again after its login has expired", async (context) => {
  const page = await start(context, "reconnect");
  page.WebSocket.last.packet(5, { code: "expired" });
  await page.wait(500);
  await page.admit("ann");
  assert.deepEqual([page.client.state, page.changes], ["connected", 0]);
});
