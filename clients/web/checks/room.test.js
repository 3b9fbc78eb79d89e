// room.test.js: `joinRoom` and a real node. interop/browser/first-game.mjs plays through a rolling restart too.
import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { copyFileSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { createServer } from "node:http";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { createInterface } from "node:readline";
import { json } from "node:stream/consumers";
import { test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { compileFunction } from "node:vm";
import WebSocket from "ws";
import { connect } from "../dunlin.js";
import { joinRoom, watchRooms } from "../room.js";
import { loadPage } from "../testing/fake-page.js";
import { skip } from "./node.js";

/** @import { TestContext } from "node:test" */
/** @import { JoinedRoom } from "../room.js" */

const OPTIONS = { skip, timeout: 120_000 };
/** Time in which a room is saved. */
const SAVE_MS = 4_000;

/**
 * Starts a node with the rooms and a store. `restart` keeps its port and its data.
 * @param {TestContext} t
 * @param {string[]} [login] The settings that log clients in.
 */
async function serve(t, login = ["clients.guests=true"]) {
  const cwd = mkdtempSync(join(tmpdir(), "dunlin-web-rooms-"));
  copyFileSync(new URL("joined-rooms.ts", import.meta.url), join(cwd, "rooms.ts"));
  writeFileSync(join(cwd, "dunlin.secret"), `whsec_${btoa("a secret that only this test knows")}\n`, { mode: 0o600 });
  let address = "127.0.0.1:0";

  async function start() {
    const settings = ["scripts.main=rooms.ts", "store.directory=data", "admin.listen=off", `clients.listen=${address}`, ...login];
    const flags = settings.flatMap((setting) => ["--set", setting]);
    const child = spawn(process.env.DUNLIN ?? "", ["serve", ...flags], { cwd, stdio: ["ignore", "ignore", "pipe"] });
    let log = "";
    for await (const line of createInterface(child.stderr)) if (/ serving /.test((log += `${line}\n`))) break;
    child.stderr.resume();
    address = log.match(/ clients=\S*?(127\.0\.0\.1:\d+)/)?.[1] ?? assert.fail(log);
    return child;
  }

  let node = await start();
  t.after(() => {
    node.kill("SIGKILL");
    rmSync(cwd, { recursive: true, maxRetries: 5 });
  });

  const url = `ws://${address}/`;
  return {
    url,
    /** @param {string} secret */
    guest(secret) {
      const client = connect(url, { user: { secret }, reconnect: { maxDelay: 500 } });
      t.after(() => client.close());
      return { client };
    },
    /** @param {NodeJS.Signals} signal @param {() => unknown} meanwhile */
    async restart(signal, meanwhile) {
      await Promise.all([once(node, "exit"), node.kill(signal)]);
      await meanwhile();
      node = await start();
    },
  };
}

/**
 * Resolves once a handle's value and status pass a check.
 * @param {import("../sync.js").Synced} handle
 * @param {(value: any, status: any) => unknown} check
 */
function until(handle, check) {
  return new Promise((resolve) => {
    const look = () => check(handle.value, handle.status) && resolve(undefined);
    handle.subscribe(look);
    handle.watchStatus(look);
  });
}

/** @param {JoinedRoom} room */
const reasonOf = (room) => until(room, (_, { reason }) => reason).then(() => room.status.reason);

/** @param {JoinedRoom} room */
function heardIn(room) {
  /** @type {string[]} */
  const heard = [];
  room.on("heard", (text) => heard.push(text));
  return heard;
}

/** Runs the block of docs/javascript.md that contains `text`. @param {string} text @param {object} scope @param {string} result */
function runExample(text, scope, result) {
  const page = readFileSync(new URL("../../../docs/javascript.md", import.meta.url), "utf8");
  const block = page.match(/(?<=```js\n).*?(?=```)/gs)?.find((code) => code.includes(text)) ?? assert.fail(text);
  return compileFunction(`return (async () => { ${block}\nreturn ${result}; })();`, Object.keys(scope))(...Object.values(scope));
}

test("a reloaded page returns to its full room, with no stored key", OPTIONS, async (t) => {
  const { url, guest } = await serve(t);
  const items = new Map();
  function load() {
    const page = loadPage(items);
    Object.defineProperty(globalThis, "sessionStorage", { value: page.store, configurable: true });
    const duel = joinRoom("Duel", { url });
    t.after(() => duel.client.close());
    return { page, duel };
  }
  t.after(() => ["document", "addEventListener", "sessionStorage"].forEach((name) => Reflect.deleteProperty(globalThis, name)));

  const bob = await joinRoom("Duel", guest("bob")).ready();
  const first = load();
  await first.duel.request("move", "e4");
  // Unlike `unload`, this also stops the fake page's client.
  first.page.cache();

  const { duel } = load();
  await duel.request("move", "d4");
  // Longer than a reloaded page has to reclaim its seat.
  await sleep(4_000);
  assert.deepEqual([duel.key, duel.value.moves, duel.value.leaves], [bob.key, ["e4", "d4"], []]);
  assert(![...items.values()].some((item) => item.includes(`${bob.key}`)));
});

for (const signal of /** @type {const} */ (["SIGKILL", "SIGTERM"])) {
  test(`calls wait through a ${signal}, and run once and in order`, OPTIONS, async (t) => {
    const { guest, restart } = await serve(t);
    const ann = await joinRoom("Duel", guest("ann")).ready();
    const { key } = ann;
    const heard = heardIn(ann);
    await ann.request("move", "a");
    if (signal === "SIGKILL") await sleep(SAVE_MS);

    /** @type {Promise<number>[]} */
    let calls = [];
    await restart(signal, async () => {
      await until(ann, (_, { state }) => state === "returning");
      calls = ["b", "c", "d"].map((move) => ann.request("move", move, { timeout: 60_000 }));
    });

    assert.deepEqual(await Promise.all(calls), [2, 3, 4]);
    await until(ann, ({ moves }) => moves.join() === "a,b,c,d");
    await ann.request("shout", "back");
    assert.deepEqual([ann.key, heard.at(-1)], [key, "back"]);
  });
}

test("two rooms with one key and one event name don't hear each other", OPTIONS, async (t) => {
  const ann = (await serve(t)).guest("ann");
  const rooms = ["Duel", "Table"].map((service) => joinRoom(service, { ...ann, key: "pond", create: true }));
  const heard = rooms.map(heardIn);
  await rooms[0].request("shout", "duel");
  await rooms[1].request("shout", "table");
  assert.deepEqual(heard, [["welcome", "duel"], ["welcome", "table"]]);
});

test("a room without state is live, returns after a restart, and ends", OPTIONS, async (t) => {
  const { guest, restart } = await serve(t);
  const radio = await joinRoom("Radio", guest("ann")).ready();
  const heard = heardIn(radio);
  await restart("SIGTERM", () => until(radio, (_, { state }) => state === "returning"));

  await radio.request("shout", "hello", { timeout: 60_000 });
  assert.deepEqual([radio.value, heard], [{}, ["hello"]]);
  await radio.request("stop");
  assert.equal(await reasonOf(radio), "closed");
});

test("the manual's invitation leads a friend to the host's room, and a wrong one ends", OPTIONS, async (t) => {
  const { guest } = await serve(t);
  const location = { hash: "" };
  const history = { replaceState: (/** @type {string[]} */ ...values) => (location.hash = values[2]) };
  const open = (/** @type {string} */ name) => {
    const joinAs = (/** @type {string} */ service, /** @type {object} */ options) => joinRoom(service, { ...guest(name), ...options });
    return runExample("replaceState", { joinRoom: joinAs, location, history }, "table");
  };

  const host = await open("ann");
  assert.notEqual((await joinRoom("Table", guest("eve")).ready()).key, host.key);
  assert.equal((await open("bob")).key, host.key);
  await assert.rejects(open("carl"), { code: 409 });
  location.hash = "#nowhere";
  await assert.rejects(open("carl"), { code: 404 });
});

test("a removal and a finished match end their handles, and the manual's button starts the next match", OPTIONS, async (t) => {
  const { guest } = await serve(t);
  const ann = guest("ann");
  const againButton = { hidden: true, onclick() {} };
  const current = await runExample("againButton", { joinRoom: () => joinRoom("Duel", ann), againButton }, "() => duel");
  const first = await current().ready();
  const heard = heardIn(first);

  const bob = await joinRoom("Duel", guest("bob")).ready();
  await first.request("kick");
  assert.equal(await reasonOf(bob), "removed");

  await first.request("win");
  assert.deepEqual([await reasonOf(first), Boolean(first.value.winner), heard.at(-1), againButton.hidden], ["closed", true, "over", false]);

  againButton.onclick();
  const second = await current().ready();
  assert.deepEqual([second.key === first.key, againButton.hidden], [false, true]);

  // The player leaves a running match this time.
  const carl = await joinRoom("Duel", guest("carl")).ready();
  againButton.onclick();
  assert.notEqual((await current().ready()).key, carl.key);
  await until(carl, ({ users }) => users.length === 1);
});

test("a cookie logs the player in, without an option for it", OPTIONS, async (t) => {
  const app = createServer(async (request, response) => {
    const { headers } = /** @type {any} */ (await json(request));
    const uid = headers?.cookie?.replace("sid=", "");
    response.writeHead(uid ? 200 : 401, { "content-type": "application/json" }).end(JSON.stringify(uid ? { uid } : { message: "log in first" }));
  });
  await once(app.listen(0, "127.0.0.1"), "listening");
  t.after(() => app.close());
  const login = [`url=http://127.0.0.1:${Object(app.address()).port}/`, "secret_file=dunlin.secret", "headers=cookie:sid"];
  const { url } = await serve(t, login.map((setting) => `clients.login.${setting}`));

  class Browser extends WebSocket {
    constructor(/** @type {string} */ address) {
      super(address, { headers: { cookie: "sid=ann" } });
    }
  }
  const ann = await joinRoom("Duel", { url, connection: { WebSocket: Browser } }).ready();
  t.after(() => ann.close());
  await until(ann, ({ users }) => users.join() === "ann");
  await assert.rejects(joinRoom("Duel", { url }).ready(), { code: "refused" });
});

test("a queue pairs two players, and a new page returns to their match", OPTIONS, async (t) => {
  const { guest } = await serve(t);
  const ann = joinRoom("Arena", { ...guest("ann"), queue: "solo" });
  await until(ann, (_, { queue }) => queue?.stage === "waiting");
  const early = ann.request("move", "e4", { timeout: 60_000 });

  const bob = await joinRoom("Arena", { ...guest("bob"), queue: "solo" }).ready();
  assert.deepEqual([await early, ann.key, bob.value.hasStarted], [1, bob.key, true]);

  const again = await joinRoom("Arena", { ...guest("ann"), queue: "solo" }).ready();
  assert.deepEqual([again.key, again.value.moves, await reasonOf(ann)], [bob.key, ["e4"], "disconnected"]);

  await assert.rejects(joinRoom("Court", { client: again.client, queue: "solo" }).ready(), /in another match/);
  assert.equal(again.isLive, true);

  await again.leave();
  const next = joinRoom("Arena", { client: again.client, queue: "solo" });
  await until(next, (_, { queue }) => queue?.stage === "waiting");
});

test("a party waits for its leader, and plays as one team", OPTIONS, async (t) => {
  const { guest } = await serve(t);
  /** @type {string[]} */
  const ids = [];
  const friends = [];
  for (const name of ["ann", "bob"]) {
    friends.push(joinRoom("Arena", { ...guest(name), queue: "pairs", party: "nest", entered: (id) => ids.push(id) }));
    await until(friends[0], (_, { queue }) => queue?.stage === "party" && queue.friends.length === friends.length);
  }
  const others = ["carl", "dora"].map((name) => joinRoom("Arena", { ...guest(name), queue: "pairs" }));
  friends[0].startSearch();

  const players = await Promise.all([...friends, ...others].map((player) => player.ready()));
  assert.equal(new Set(players.map(({ key }) => key)).size, 1);
  assert(players[0].value.teams.some((/** @type {string[]} */ team) => team.every((id) => ids.includes(id))));
  await until(players[3], ({ users }) => users.length === 4);
  assert.deepEqual(players[3].value.leaves, []);
});

test("an unknown queue ends the handle", OPTIONS, async (t) => {
  const ann = joinRoom("Arena", { ...(await serve(t)).guest("ann"), queue: "none" });
  assert.equal(await reasonOf(ann), "refused");
});

test("a visitor finds a match in the live list, and watches it", OPTIONS, async (t) => {
  const { guest } = await serve(t);
  const eve = guest("eve");
  const hall = watchRooms("Duel", eve);
  const ann = await joinRoom("Duel", guest("ann")).ready();
  await joinRoom("Duel", guest("bob")).ready();
  await until(hall, (view) => view?.rooms[`${ann.key}`]?.clients === 2);

  const watcher = await joinRoom("Duel", { ...eve, key: ann.key, spectate: true }).ready();
  const heard = heardIn(watcher);
  await ann.request("shout", "check");
  await ann.request("move", "e4");
  await until(watcher, ({ moves }) => moves.length === 1);
  assert.deepEqual(heard, ["check"]);
  await assert.rejects(watcher.request("move", "e5"), { code: 403 });
});
