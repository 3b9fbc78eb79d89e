// slow.mjs: a slow room beside healthy ones, and maps whose rooms loop behind `find`, on Node and on QuickJS.
//
// Usage: node slow.mjs LOGS DUNLIN. `--test-name-pattern` selects scenarios.
import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { randomUUID } from "node:crypto";
import { copyFileSync } from "node:fs";
import { join, resolve } from "node:path";
import { test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { promisify } from "node:util";
import { connect } from "../../clients/web/dunlin.js";
import { Launcher, get } from "./launcher.mjs";
import { eventually } from "./wait.mjs";

/** @import { TestContext } from "node:test" */
/** @typedef {ReturnType<typeof connect>} Client */
/** @typedef {Record<string, string | number>} Settings */
/** @typedef {{ service: string, key: string, condition: string, cause: string }} FailingRoom */

const [logs, dunlin] = process.argv.slice(2).map((path) => resolve(path));
const NEIGHBORS = 6;
const NEW_ROOMS = 10;
const RATE_MIN = 19;
/** The time from the first slow tick until the neighbors have their rate again. */
const RELIEF_MS = 15_000;
const MEASURE_MS = 4000;

/**
 * With one thread, QuickJS stands for all rooms on the room threads. A tick there may take 100 ms.
 * @type {{ name: string, settings: Settings, ticksMs: number[] }[]}
 */
const ENGINES = [
  { name: "node", settings: { "scripts.node": process.execPath }, ticksMs: [300, 900] },
  { name: "quickjs", settings: { "node.room_threads": 1 }, ticksMs: [85] },
];

/** The node `a`, which is the voter and every client's gate, and the host `b`. */
class Rig extends Launcher {
  /** @type {Client[]} */
  #clients = [];
  #voter = `http://${this.address("a", "cluster")}`;

  /** @param {TestContext} context @param {Settings} engine */
  constructor(context, engine) {
    super(context.name.replace(/\W+/g, "-"), dunlin, logs, { isTemporary: true });
    copyFileSync(new URL("slow.ts", import.meta.url), join(this.folder, "rooms.ts"));

    const shared = { ...engine, "scripts.main": "rooms.ts", "clients.guests": "true", "cluster.voters.1": this.#voter };
    const voter = { "cluster.voter.id": 1, "cluster.voter.dir": "voter" };
    /** @type {Launcher["describe"]} */
    this.describe = (id) => ({
      listeners: ["clients", "admin", "cluster"],
      settings: { "node.name": id, ...shared, ...(id === "a" ? voter : {}) },
    });

    context.after(() => {
      for (const client of this.#clients) client.close();
      return this.close();
    });
  }

  async addPlayer() {
    const client = connect(`ws://${this.address("a", "clients")}/`, { user: { secret: randomUUID() }, timeout: 30_000 });
    this.#clients.push(client);
    client.on("error", () => {});
    await client.ready();
    return client;
  }

  /** @param {string} key */
  async joinMatch(key) {
    const client = await this.addPlayer();
    await client.request("Match.join", key);
    return client;
  }

  /** Returns a command's output. @param {string[]} args */
  async command(...args) {
    return (await promisify(execFile)(dunlin, [...args, "--at", this.#voter])).stdout;
  }

  /** Returns the keys of a node's matches. @param {string} name */
  async matchesOn(name) {
    const lines = (await this.command("rooms", "Match", "--json")).trim().split("\n");
    return lines.map((line) => JSON.parse(line)).filter(({ node }) => node === name).map(({ key }) => key);
  }

  /** Returns what the cluster page shows of `a`. @returns {Promise<{ failing_rooms: FailingRoom[], utilization: { cpu: number } }>} */
  async status() {
    return JSON.parse(await get(`http://${this.address("a", "admin")}/admin/api/here`)).nodes[0];
  }
}

/** Returns the slowest tick rate of the players' matches. @param {Client[]} players */
async function slowestRate(players) {
  const rates = players.map(async (player) => {
    const first = Number(await player.request("Match.ticks", null));
    const began = performance.now();
    await sleep(MEASURE_MS);
    const last = Number(await player.request("Match.ticks", null));
    return ((last - first) * 1000) / (performance.now() - began);
  });
  return Math.min(...(await Promise.all(rates)));
}

/** @param {Rig} rig */
async function checkNamed(rig) {
  const { failing_rooms: failing, utilization } = await rig.status();
  assert.deepEqual(failing.map(({ key, condition }) => [key, condition]), [["culprit", "slow"]]);
  assert(utilization.cpu > 0.5, `the node reports a utilization of ${utilization.cpu}`);

  assert.match(await rig.command("nodes"), /^a is held up by the slow room Match .*culprit/m);
  assert.match(await rig.command("balance", "--show"), /^slow_room: .*Match "culprit"/m);
  assert.match(await rig.command("rooms", "--failing"), /^Match +culprit +slow +0 +a +it blocks its thread/m);
}

/** @param {TestContext} context @param {Rig} rig @param {number} tickMs */
async function checkRelief(context, rig, tickMs, { isAfterAwait = false } = {}) {
  await rig.start("a");
  const culprit = await rig.joinMatch("culprit");
  const neighbors = await Promise.all(Array.from({ length: NEIGHBORS }, (_, index) => rig.joinMatch(`neighbor-${index}`)));
  await rig.start("b");

  if (isAfterAwait) await culprit.request("Match.computeAfterAwait", null);
  await culprit.request("Match.slowDown", tickMs);
  await sleep(RELIEF_MS);
  const rate = await slowestRate(neighbors);
  context.diagnostic(`after ${RELIEF_MS} ms, the slowest neighbor runs at ${rate.toFixed(1)} Hz`);
  assert(rate >= RATE_MIN, "the neighbors are still slow");

  for (let index = 0; index < NEW_ROOMS; index++) await rig.joinMatch(`new-${index}`);
  assert.deepEqual(await rig.matchesOn("a"), ["culprit"]);
  await checkNamed(rig);

  await rig.command("rooms", "end", "Match", "culprit");
  await eventually(async () => assert.doesNotMatch(await rig.command("nodes"), /slow room/), 5000);
}

/** Searches and joins, and returns "ok" or the error's reason. @param {Client} player @param {string} map */
async function play(player, map) {
  try {
    await player.request("Quest.join", await player.request("Quest.find", { filter: { map } }));
    return "ok";
  } catch (error) {
    return /** @type {any} */ (error).details?.reason ?? String(error);
  }
}

/** @param {Rig} rig @param {string} map */
async function checkBadMap(rig, map) {
  await rig.start("a", "b");
  const [ann, bob] = [await rig.addPlayer(), await rig.addPlayer()];
  await eventually(async () => assert.equal(await play(ann, map), "parked"), 60_000);

  for (const player of [ann, ann, bob, bob]) await play(player, map);
  assert.equal(await play(bob, map), "parked");
  const { failing_rooms: failing } = await rig.status();
  assert(failing.length <= 3, `${failing.length} rooms have looped`);
  assert.deepEqual([await play(ann, "meadow"), await play(bob, "meadow")], ["ok", "ok"]);
}

/** @param {Rig} rig */
async function checkSaboteur(rig) {
  await rig.start("a");
  const mallory = await rig.addPlayer();
  const struckCount = async () => (await rig.status()).failing_rooms.length;

  for (let count = 1; count <= 4; count++) {
    await eventually(async () => assert.equal(await play(mallory, "meadow"), "ok"));
    await assert.rejects(mallory.request("Quest.sabotage", null));
    await eventually(async () => assert.equal(await struckCount(), count));
  }
  assert.equal(await play(await rig.addPlayer(), "meadow"), "ok");
}

for (const { name, settings, ticksMs } of ENGINES) {
  for (const tickMs of ticksMs) {
    test(`${name}: a tick of ${tickMs} ms costs only its own room`, (context) => checkRelief(context, new Rig(context, settings), tickMs));
  }

  test(`${name}: a slow room does not close the only node`, async (context) => {
    const rig = new Rig(context, settings);
    await rig.start("a");
    const [culprit] = await Promise.all(["culprit", "one", "two", "three"].map((key) => rig.joinMatch(key)));
    await culprit.request("Match.slowDown", ticksMs[0]);

    await eventually(() => checkNamed(rig));
    await rig.joinMatch("new");
  });

  for (const map of ["loop on creation", "loop in tick"]) {
    test(`${name}: find stops opening rooms with a ${map}`, (context) =>
      // A matchmaker that moves starts counting again.
      checkBadMap(new Rig(context, { ...settings, "cluster.balance": "false" }), map));
  }

  test(`${name}: a player who makes rooms loop parks no map`, (context) => checkSaboteur(new Rig(context, settings)));
}

test("node: a tick that is slow after an await costs only its own room", (context) =>
  checkRelief(context, new Rig(context, ENGINES[0].settings), 400, { isAfterAwait: true }));
