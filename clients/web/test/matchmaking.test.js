// matchmaking.test.js: matchmaking.js and the page of examples/duel, with a gate that the test plays.
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { beforeEach, test } from "node:test";
import { runInNewContext } from "node:vm";
import { connect } from "../dunlin.js";
import { matchmaking } from "../matchmaking.js";
import { storage } from "../testing/fake-page.js";
import { FakeRoom } from "../testing/fake-room.js";
import { fakeWebSocket } from "../testing/fake-socket.js";

const BOARD = { stones: 3, mover: "ann", other: "bob", is_over: false };
const FOUND = { status: { stage: "found", room: "m1" } };

let WebSocket, client, time, store, view, queue, match;
/** The application's calls and releases, and the next responses by route. One with a `code` is an error. */
let calls, responses;

beforeEach((t) => {
  t.mock.timers.enable({ apis: ["setTimeout", "setInterval", "Date"] });
  [WebSocket, time, store, calls, responses] = [fakeWebSocket(), t.mock.timers, storage(), [], {}];
  queue = new FakeRoom({ service: "Queue", key: "ranked" });
  match = new FakeRoom({ service: "Match", key: "m1", stream: 2 });
  client = connect("ws://gate.test/", { WebSocket, now: () => Date.now() });
  WebSocket.last.welcome({ caps: ["member/1"] });
});

/** Responds to all requests. */
async function settle() {
  for (let round = 0; round < 10; round += 1) {
    await new Promise((resolve) => setImmediate(resolve));
    for (const { id, route, json } of WebSocket.last.takeMessages()) {
      if (route === "$member.release") calls.push(`release ${json.service}`);
      else if (!route.includes("$")) calls.push(route);
      const response = responses[route]?.shift() ?? null;
      if (id) WebSocket.last.answer(id, response, response?.code ? 0x20 : 0);
    }
  }
}

async function push(body, route = "$patch") {
  await settle();
  WebSocket.last.push(route, body);
  await settle();
}

const endMatch = () => push({ service: "Match", room: "m1", reason: "closed" }, "$room.ended");

async function open() {
  const game = matchmaking(client, { join: "Match.join", hasStarted: (value) => Boolean(value.board), store });
  game.subscribe((next) => (view = next));
  await settle();
  return game;
}

async function accepted() {
  const game = await open();
  game.search("ranked");
  await push(queue.snapshot(FOUND));
  game.accept();
  await push(match.snapshot({ board: null }));
  assert.deepEqual([view.stage, calls.splice(0)], ["accepted", ["CurrentMatch.find", "Queue.wait", "Match.join"]]);
  return game;
}

test("the wait counts up without pushes, and stops with the search", async () => {
  const game = await open();
  game.search("ranked");
  await push(queue.snapshot({ status: { stage: "waiting", entered_at_ms: queue.time, waited_secs: 0 } }));
  const shown = [];
  game.subscribe(({ search }) => shown.push(search?.waited_secs));
  for (let second = 0; second < 3; second += 1) time.tick(1_000);
  assert.deepEqual(shown.splice(0), [0, 1, 2, 3]);

  game.leave();
  await settle();
  shown.length = 0;
  time.tick(3_000);
  assert.deepEqual(shown, []);
});

test("the example's page plays a match from the menu to the result", async () => {
  const html = readFileSync(new URL("../../../examples/duel/index.html", import.meta.url), "utf8");
  const page = Object.fromEntries(Array.from(html.matchAll(/id="(\w+)"/g), ([, id]) => [id, {}]));
  const globals = { document: { getElementById: (id) => page[id] }, sessionStorage: store, prompt: () => "ann" };
  runInNewContext(html.match(/const user[^]*(?=<\/script>)/)[0], { ...globals, connect: () => client, matchmaking });
  const shown = () => [page.text.textContent, ...Object.keys(page).filter((id) => page[id].hidden === false)];
  await settle();
  assert.deepEqual(shown(), ["idle", "play"]);
  page.play.onclick();
  await push(queue.snapshot({ status: { stage: "waiting" } }));
  assert.deepEqual(shown(), ["waiting", "cancel"]);
  await push(queue.patch({ status: { stage: "waiting", delayed_by: "node_full" } }));
  assert.deepEqual(shown(), ["waiting for a free server", "cancel"]);
  await push(queue.patch({ status: { stage: "waiting", delayed_by: "rooms" } }));
  assert.deepEqual(shown(), ["waiting: you have started too many matches", "cancel"]);
  await push(queue.patch(FOUND));
  assert.deepEqual(shown(), ["found", "accept", "cancel"]);
  page.accept.onclick();
  await push(match.snapshot({ board: BOARD }));
  assert.deepEqual(shown(), ["3 stones, ann to move", "moves"]);
  page.moves.onclick({ target: { value: "3" } });
  await push(match.patch({ board: { stones: 0, mover: "bob", other: "ann", is_over: true } }));
  await endMatch();
  assert.deepEqual([shown(), store.items.size], [["ann wins", "play"], 0]);
  assert.deepEqual(calls.slice(1), ["Queue.wait", "Match.join", "release Queue", "Match.take"]);
});

test("the search continues after a canceled match, and follows a match that another tab has started", async () => {
  await accepted();
  await endMatch();
  await push(queue.patch({ status: { stage: "waiting", room: null } }));
  assert.deepEqual([view.stage, view.match, calls], ["waiting", undefined, []]);
  await push(queue.patch({ status: { stage: "started", room: "m2" } }));
  assert.deepEqual([view.key, calls.at(-1)], ["m2", "Match.join"]);
});

test("leaving releases the match before the queue", async () => {
  (await accepted()).leave();
  await settle();
  assert.deepEqual([view.stage, calls, store.items.size], ["idle", ["release Match", "release Queue"], 0]);
});

test("a new page returns to the running match although its lookup fails at first", async () => {
  responses["CurrentMatch.find"] = [{ code: 503 }, { service: "Match", key: "m1", has_started: true }];
  await open();
  assert.equal(view.stage, "loading");
  time.tick(1_000);
  await push(match.snapshot({ board: BOARD }));
  assert.deepEqual([view.stage, view.error], ["playing", null]);
});

test("a player learns at once that the match waits for capacity, and returns to it later", async () => {
  responses["CurrentMatch.find"] = [{ service: "Match", key: "m1", has_started: true }];
  responses["Match.join"] = [{ code: 529, details: { reason: "node_full", saved: true } }];
  await open();
  assert.deepEqual([view.stage, view.error.details.reason], ["accepted", "node_full"]);
  time.tick(500);
  await push(match.snapshot({ board: BOARD }));
  assert.deepEqual([view.stage, view.error], ["playing", null]);
});

test("a reloaded page reports a lost match, and a failed lookup still shows the menu", async () => {
  store.setItem("dunlin:match:Match.join", "m1");
  responses["Match.join"] = [{ code: 404, details: { reason: "no_room" } }];
  await open();
  assert.deepEqual([view.stage, view.error.code], ["ended", 404]);
  responses["CurrentMatch.find"] = [{ code: 401 }];
  await open();
  assert.deepEqual([view.stage, view.error.code], ["idle", 401]);
});

test("a party searches together, and a friend who cancels stops its search", async () => {
  const [game, party, users] = [await open(), new FakeRoom({ service: "PartyRoom", stream: 3 }), ["ann", "bob"]];
  game.setParty("pond");
  await push(party.snapshot({ party: { users, search: null } }));
  game.search("ranked");
  await push(party.patch({ party: { users, search: { mode: "ranked", party: { id: "p", size: 2 } } } }));
  assert.deepEqual([view.stage, view.friends], ["waiting", users]);
  game.leave();
  await settle();
  assert.deepEqual(calls.slice(2), ["PartyRoom.start", "Queue.wait", "release Queue", "PartyRoom.stop"]);
});
