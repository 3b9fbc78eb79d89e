// Each kind of request to a web app, while each kind of fault hits its process. Every request ends, either whole or
// with an error that its client notices, and the app then serves again.

import assert from "node:assert/strict";
import { test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { eventually, hasEnded } from "./real-node.js";
import { createProject, read, serve, serveCluster, userOf } from "./web-server.js";

/** Each request stops halfway until the file `go` exists, or `go-` with its name. */
const ROOMS = `import { execFileSync } from "node:child_process";
import { existsSync } from "node:fs";
import { text } from "node:stream/consumers";
import { setTimeout as sleep } from "node:timers/promises";
import { channels, login, Room, rooms, users } from "dunlin";
import express from "express";

export class Game extends Room {
  messages = { me: (client) => client.userId, loop: () => { for (;;); }, freeze: () => void execFileSync("sleep", ["600"]) };
}

async function pause(name) {
  console.log("paused " + name);
  while (!existsSync("go") && !existsSync("go-" + name)) await sleep(20);
}

const leaked = [];
export const app = express();
app.use(login(async ({ headers: { cookie } }) => (cookie === "ann" && (await pause("login")), cookie)));
app.get("/pid", (_, response) => response.json(process.pid));
app.post("/leak", (_, response) => response.json(leaked.push(Array.from({ length: 1 << 18 }, Math.random))));
app.post("/games", async (_, response) => (await pause("games"), response.json((await rooms.create(Game)).key)));
app.post("/report", async (_, response) => {
  response.write("opened ");
  await pause("report");
  response.end((await rooms.create(Game)).key);
});
app.post("/handles", async (_, response) => {
  await pause("handles");
  const game = await rooms.create(Game);
  await game.call("me");
  await channels.publish("news:all", "onGame", game.key);
  response.send((await users.push("bob", "onGame", game.key)) === 1 ? "whole" : "no push");
});
app.get("/loop", () => { for (;;); });
app.get("/short", async (_, response) => response.send((await pause("short")) ?? "whole"));
app.post("/upload", async (request, response) => (console.log("paused upload"), response.send(await text(request))));
app.get("/download", async (_, response) => (response.write("who"), await pause("download"), response.end("le")));
app.post("/answer", async (_, response) => (response.type("text/event-stream").write("who"), await pause("answer"), response.end("le")));
app.get("/events", (_, response) => response.type("text/event-stream").write("whole"));`;

const WHOLE = [200, "whole"];
const CUT_OFF = "cut off";

/** Starts one request of each kind. `finish` lets them continue, and returns their outcomes. */
async function begin(t, flags) {
  const project = createProject(t, { "rooms.ts": ROOMS });
  const server = await serve(t, project, { flags, settings: `channels.news.allow = "anyone"` });
  const player = server.connect({ cookie: "bob" });
  await userOf(player);
  const pid = await server.json("GET /pid");

  const routes = { short: "GET /short", upload: "POST /upload", download: "GET /download", handles: "POST /handles", events: "GET /events" };
  const requests = Object.entries(routes).map(([name, route]) => {
    const { request, response } = server.begin(route);
    if (name === "upload") request.write("who");
    else request.end();
    const outcome = response.then(read).then(({ status, text }) => [status, text], () => CUT_OFF);
    return { name, request, response, outcome };
  });
  const [, upload, download, handles, events] = requests;
  const joiner = server.connect({ cookie: "ann" });
  for (const name of ["short", "upload", "download", "handles", "login"]) await server.run.printed(new RegExp(`paused ${name}`));
  await Promise.all([download.response, events.response]);

  async function finish() {
    project.write("go", "");
    upload.request.end("le");
    const outcomes = await Promise.all(requests.slice(0, -1).map(async ({ name, outcome }) => [name, await outcome]));
    return Object.fromEntries(outcomes);
  }
  t.after(() => events.request.destroy());
  return { project, server, pid, player, joiner, events: events.outcome, handles: handles.outcome, finish };
}

const ALL_WHOLE = { short: WHOLE, upload: WHOLE, download: WHOLE, handles: WHOLE };

/** The login ends up admitted, at once or by the client's retry. */
async function assertRecovered({ server, joiner }) {
  assert.equal(await userOf(joiner, "b"), "ann");
  return server.json("GET /pid");
}

function assertLost({ short, upload, download, handles }) {
  // A GET is sent again if its pooled connection closes, and then finds no process.
  assert.match(String(short), /^(502,the web app's process ended|503,the web app's process is not accepting)/);
  assert.match(String(upload), /^502,the web app's process ended/);
  assert.match(String(handles), /^502,the web app's process ended/);
  assert.equal(download, CUT_OFF);
}

test("a deployment: requests finish, the stream ends, and the login continues on the next server", async (t) => {
  const grid = await begin(t);
  const { project, server } = grid;
  server.run.child.kill("SIGTERM");
  await server.run.printed(/stopping gracefully/);
  await sleep(500);
  project.write("go-handles", "");
  assert.deepEqual(await grid.handles, WHOLE);
  assert.deepEqual(await grid.events, WHOLE);
  await sleep(1500);
  assert.equal(server.run.child.exitCode, null);

  assert.deepEqual(await grid.finish(), ALL_WHOLE);
  grid.player.close();
  assert.deepEqual(await server.run.closed, [0, null], server.run.output);
  await assertRecovered({ ...grid, server: await serve(t, project, { port: server.port }) });
});

test("a deployment in a cluster: a running route still opens a room, on the node that stays", async (t) => {
  const project = createProject(t, { "rooms.ts": ROOMS });
  const [staying, leaving] = await serveCluster(t, project);
  const creating = leaving.json("POST /games");
  const events = leaving.send("GET /events");
  await leaving.run.printed(/paused games/);
  await eventually(async () => assert.match(await leaving.metrics(), /dunlin_web_responses_total\{status="2xx"\} 1/));

  leaving.run.child.kill("SIGTERM");
  await events;
  project.write("go", "");
  assert.equal(await userOf(staying.connect({ cookie: "bob" }), await creating), "bob");
  assert.deepEqual(await leaving.run.closed, [0, null], leaving.run.output);
});

test("a deployment without a cluster: a running route still opens a room", async (t) => {
  const project = createProject(t, { "rooms.ts": ROOMS });
  const server = await serve(t, project);
  const creating = server.send("POST /games");
  await server.run.printed(/paused games/);

  server.run.child.kill("SIGTERM");
  await sleep(1000);
  project.write("go", "");
  assert.equal((await creating).status, 200);
  assert.deepEqual(await server.run.closed, [0, null], server.run.output);
});

test("a deployment without a cluster: a response that has begun still opens a room, and no new request starts", async (t) => {
  const project = createProject(t, { "rooms.ts": ROOMS });
  // With a delay, the port stays open until the rooms have ended.
  const server = await serve(t, project, { settings: `node.stop_timeout = "2m"\nnode.stop_delay = "100ms"` });
  const reporting = server.send("POST /report");
  await server.run.printed(/paused report/);

  server.run.child.kill("SIGTERM");
  await eventually(async () => assert.partialDeepStrictEqual(await server.send("GET /pid"), { status: 503, text: "the node is stopping\n" }));
  await sleep(6000);
  project.write("go", "");
  assert.match((await reporting).text, /^opened \w{32}$/);
  assert.deepEqual(await server.run.closed, [0, null], server.run.output);
});

test("a deployment without a cluster: a route that outlasts the rooms fails, and the log names the setting", async (t) => {
  const project = createProject(t, { "rooms.ts": ROOMS });
  const server = await serve(t, project);
  const creating = server.send("POST /games");
  await server.run.printed(/paused games/);

  server.run.child.kill("SIGTERM");
  await server.run.printed(/requests to the web app are still running.*node\.stop_timeout/);
  await sleep(1000);
  project.write("go", "");
  assert.equal((await creating).status, 503);
  await server.run.closed;
});

test("a deployment: an event stream that responds to a POST finishes, because no browser repeats it", async (t) => {
  const project = createProject(t, { "rooms.ts": ROOMS });
  const server = await serve(t, project);
  const { request, response } = server.begin("POST /answer");
  request.end();
  const answer = read(await response);

  server.run.child.kill("SIGTERM");
  await sleep(2500);
  project.write("go", "");
  assert.equal((await answer).text, "whole");
});

test("a deployment: a request that never finishes gets 503, and doesn't keep the node", async (t) => {
  const server = await serve(t, createProject(t, { "rooms.ts": ROOMS }), { settings: `node.stop_timeout = "6s"` });
  const response = server.send("GET /short");
  await server.run.printed(/paused short/);
  server.run.child.kill("SIGTERM");

  assert.partialDeepStrictEqual(await response, { status: 503, text: "the node is stopping, and the request did not finish in time\n" });
  await server.run.closed;
});

test("a replacement after a leak: requests finish in the old process, and no new one fails", async (t) => {
  const grid = await begin(t, ["--max-old-space-size=128"]);
  const { server, pid } = grid;
  while (!/moving the rooms/.test(server.run.output)) {
    await server.json("POST /leak");
    await sleep(150);
  }
  while ((await server.json("GET /pid")) === pid) await sleep(10);
  assert.deepEqual(await grid.events, WHOLE);
  assert.equal(hasEnded(pid), false);

  assert.deepEqual(await grid.finish(), ALL_WHOLE);
  await assertRecovered(grid);
  await eventually(() => assert(hasEnded(pid)));
});

test("a killed process: requests fail at once, and new ones wait for the next process", async (t) => {
  const grid = await begin(t);
  process.kill(grid.pid, "SIGKILL");
  await grid.server.run.printed(/the Node process failed/);
  assert.equal(await grid.events, CUT_OFF);
  assert.notEqual(await grid.server.json("GET /pid"), grid.pid);

  assertLost(await grid.finish());
  await assertRecovered(grid);
  assert.match(await grid.server.metrics(), /dunlin_web_failures_total\{reason="lost"\} [45]\n/);
});

test("a room that loops: requests finish once it is interrupted", async (t) => {
  const grid = await begin(t);
  const looping = assert.rejects(grid.player.request("Game.loop"));
  await sleep(200);

  assert.deepEqual(await grid.finish(), ALL_WHOLE);
  await looping;
  assert.equal(await assertRecovered(grid), grid.pid);
});

test("a room that freezes the process: requests fail when it is killed", async (t) => {
  const grid = await begin(t);
  const freezing = assert.rejects(grid.player.request("Game.freeze"));
  await sleep(500);

  assertLost(await grid.finish());
  await freezing;
  assert.notEqual(await assertRecovered(grid), grid.pid);
});

test("a route that loops: its request gets 503, and the others finish or fail, but never hang", async (t) => {
  const grid = await begin(t);
  const looping = grid.server.send("GET /loop");
  await grid.server.run.printed(/restarted the Node process/);
  assert.notEqual(await grid.server.json("GET /pid"), grid.pid);

  // The interruption may have dropped their callbacks.
  for (const outcome of Object.values(await grid.finish())) assert.match(String(outcome), /^200,whole$|^503,code that blocked|^cut off$/);
  assert.match((await looping).text, /code that blocked the web app's process was interrupted/);
  assert.equal(await grid.player.request("Game.me"), "bob");
  await assertRecovered(grid);
  await eventually(() => assert(hasEnded(grid.pid)));
});
