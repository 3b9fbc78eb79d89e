// containment.mjs: one bad room on Node among innocent ones, with each fault at each moment of a room's life.
//
// Usage: node containment.mjs LOGS DUNLIN. Needs PostgreSQL. `--test-name-pattern` selects cells.
import assert from "node:assert/strict";
import { copyFileSync, writeFileSync } from "node:fs";
import { join, resolve } from "node:path";
import { test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { connect } from "../../clients/web/dunlin.js";
import { Launcher, get } from "./launcher.mjs";
import { query, startPostgres } from "./postgres.mjs";
import { eventually } from "./wait.mjs";

/** @import { TestContext } from "node:test" */
/** @typedef {{ service: string, key: string, condition: string, strikes: number, cause: string }} FailingRoom */

const [logs, dunlin] = process.argv.slice(2).map((path) => resolve(path));
const INNOCENTS = 8;
const WAIT_MS = 90_000;

/** A client that keeps paying in its room, and returns to it after a failure. It checks each response. */
class Player {
  /** The broken promises. @type {string[]} */
  violations = [];
  /** How often its room was aborted or went back in time. */
  losses = 0;
  hasStartedOver = false;
  payments = 0;
  /** The node that served it last. */
  host = "";
  /** The `reason` of the last call, if that failed. @type {string | undefined} */
  reason;
  #number = 0;
  #acknowledged = 0;
  #isTold = false;
  #isPlaying = true;

  /** @param {string} url @param {string} service @param {string} key */
  constructor(url, service, key) {
    this.service = service;
    this.key = key;
    this.client = connect(url, { timeout: 30_000 });
    this.client.on("error", () => {});
    this.#play();
  }

  async #play() {
    let isSeated = false;
    while (this.#isPlaying) {
      try {
        if (!isSeated) await this.client.request(`${this.service}.join`, this.key);
        isSeated = true;
        await this.#pay();
        this.reason = undefined;
      } catch (error) {
        isSeated = false;
        this.#isTold = true;
        this.reason = /** @type {any} */ (error).details?.reason ?? String(error);
      }
      await sleep(isSeated ? 40 : 400);
    }
  }

  async #pay() {
    const number = ++this.#number;
    const { isTorn, last, host } = await this.client.request(`${this.service}.pay`, number);
    if (isTorn) this.violations.push(`${this.key} has a debit without its credit`);
    if (last < this.#acknowledged) this.losses++;
    if (last === 0 && this.#acknowledged > 0) this.hasStartedOver = true;
    if (last < this.#acknowledged && !this.#isTold) this.violations.push(`${this.key} lost payment ${this.#acknowledged} silently`);

    this.#acknowledged = number;
    this.#isTold = false;
    this.payments++;
    this.host = host;
  }

  close() {
    this.#isPlaying = false;
    this.client.close();
  }
}

/** A gate, and hosts with a small heap. */
class Rig extends Launcher {
  /** @type {Player[]} */
  innocents = [];
  /** @type {Player[]} */
  #players = [];
  /** The client of a room in memory that never has pending work while a fault lasts. */
  #quiet = /** @type {ReturnType<typeof connect> | undefined} */ (undefined);

  /** @param {TestContext} context */
  constructor(context) {
    super(context.name.replace(/\W+/g, "-"), dunlin, logs, { isTemporary: true });
    copyFileSync(new URL("containment.ts", import.meta.url), join(this.folder, "rooms.ts"));
    writeFileSync(join(this.folder, "database"), `postgres://dunlin:hunter2@${this.host}/dunlin`, { mode: 0o600 });
    context.after(() => {
      for (const player of this.#players) player.close();
      this.#quiet?.close();
      return this.close();
    });
  }

  /** Returns the player of the bad room. All rooms start on the host `a`, and then `b` joins. */
  async begin() {
    await startPostgres(this);
    await this.#startNode("gate", {});
    await this.startHost("a", 1);

    const culprit = this.#addPlayer("Ledger", "culprit");
    this.innocents = Array.from({ length: INNOCENTS }, (_, index) => this.#addPlayer(index % 2 ? "Ledger" : "Duel", `innocent-${index}`));
    await this.awaitProgress(this.#players);

    this.#quiet = connect(`ws://${this.address("gate", "clients")}/`, { timeout: 30_000 });
    this.#quiet.on("error", () => {});
    await this.#quiet.ready();
    await this.#payQuietly();

    await this.startHost("b", 1);
    return culprit;
  }

  /** Returns whether the quiet room has had a payment before. */
  async #payQuietly() {
    assert(this.#quiet);
    await this.#quiet.request("Duel.join", "quiet");
    return (await this.#quiet.request("Duel.pay", 1)).last === 1;
  }

  async checkQuietRoom() {
    assert(await this.#payQuietly(), "a room without pending work has lost its state");
  }

  /** @param {string} name @param {number} release */
  startHost(name, release) {
    this.hostOf(name).command = ["env", `HOST=${name}`, `RELEASE=${release}`, "NODE_OPTIONS=--max-old-space-size=96"];
    return this.#startNode(name, { "scripts.main": "rooms.ts", "scripts.node": process.execPath });
  }

  /** @param {string} name @param {Record<string, string>} scripts */
  #startNode(name, scripts) {
    const settings = {
      "node.name": name,
      // Whether a node is full must not depend on how busy the machine is.
      "node.rejects_when_full": "false",
      "cluster.registry": "postgres",
      "store.postgres_url_file": "database",
    };
    this.describe = () => ({ listeners: ["clients", "admin", "cluster"], settings: { ...settings, ...scripts } });
    return this.start(name);
  }

  /** @param {string} service @param {string} key */
  #addPlayer(service, key) {
    const player = new Player(`ws://${this.address("gate", "clients")}/`, service, key);
    this.#players.push(player);
    return player;
  }

  /** Waits until each player has made ten more payments. @param {Player[]} players */
  async awaitProgress(players) {
    const goals = players.map(({ payments }) => payments + 10);
    const check = () => players.forEach((player, at) => assert(player.payments >= goals[at], `${player.key}: ${player.reason}`));
    await eventually(check, WAIT_MS);
  }

  get hosts() {
    return [...this.serving].filter((id) => id !== "gate");
  }

  /** @param {import("./launcher.mjs").Id} id @returns {Promise<FailingRoom[]>} */
  async failingRooms(id) {
    return JSON.parse(await get(`http://${this.address(id, "admin")}/admin/api/here`)).nodes[0].failing_rooms;
  }

  /** The sum over all hosts. @param {string} metric */
  async total(metric) {
    return (await this.metrics(this.hosts))(metric).reduce((sum, value) => sum + value, 0);
  }

  /** Deploys a fix, and releases the bad room as the cluster page does. */
  async release() {
    this.fix();
    const headers = { "content-type": "application/json", "x-dunlin-change": "1" };
    const body = JSON.stringify({ service: "Ledger", key: "culprit" });
    const response = await fetch(`http://${this.address(this.hosts[0], "admin")}/admin/api/do/release`, { method: "POST", headers, body });
    assert(response.ok, await response.text());
  }

  fix() {
    writeFileSync(join(this.folder, "fixed"), "");
  }

  /** A node may report a loss in its exit code. @param {import("./launcher.mjs").Id} id */
  async retire(id) {
    assert([0, 6].includes(Number(await this.end(id, "SIGTERM"))), `${id} did not stop`);
  }

  /** Replaces both hosts, one at a time. */
  async rollOut() {
    for (const [old, next] of [["a", "c"], ["b", "d"]]) {
      await this.startHost(next, 2);
      await this.retire(old);
    }
  }

  /** The checks of all cells. @param {boolean} mayLose */
  async checkInnocents(mayLose) {
    await this.awaitProgress(this.innocents);
    assert.deepEqual(this.#players.flatMap(({ violations }) => violations), []);
    if (!mayLose) assert.deepEqual(this.innocents.filter(({ losses }) => losses > 0).map(({ key }) => key), []);

    for (const id of this.hosts) {
      assert.deepEqual((await this.failingRooms(id)).filter(({ key }) => key !== "culprit"), []);
    }
  }
}

/**
 * Begins a fault once the store has the state with its trap, so that the room has it after a restart too.
 * @param {Rig} rig @param {Player} culprit @param {string} fault @param {string} site
 */
async function arm(rig, culprit, fault, site) {
  await culprit.client.request("Ledger.arm", { fault, site });
  const stored = "SELECT encode(value, 'escape') FROM dunlin.rooms WHERE key = 'culprit'";
  await eventually(async () => assert((await query(rig, stored)).includes(fault)), WAIT_MS);
  writeFileSync(join(rig.folder, "armed"), "");
}

/** The site of the fault, and what happens to the cluster once it has begun. @type {Record<string, { site: string, act?: (rig: Rig) => Promise<unknown> }>} */
const MOMENTS = {
  play: { site: "tick" },
  "a save": { site: "save" },
  "a move": { site: "load", act: (rig) => rig.retire("a") },
  "a rollout": { site: "tick", act: (rig) => rig.rollOut() },
};

/** The faults that end their room, and whether they can take a neighbor's unsaved changes with them. */
const FATAL = { loop: false, "loop after await": true, "loop in callback": true, "full heap": true, exit: true, freeze: true, "unsavable value": false };

for (const [fault, mayLose] of Object.entries(FATAL)) {
  for (const [moment, { site, act }] of Object.entries(MOMENTS)) {
    test(`${fault} during ${moment}`, async (context) => {
      const rig = new Rig(context);
      const culprit = await rig.begin();
      await arm(rig, culprit, fault, site);
      await act?.(rig);

      await eventually(() => assert.equal(culprit.reason, "parked"), WAIT_MS);
      for (const id of rig.hosts) {
        const listed = async () => (await rig.failingRooms(id)).map(({ key, condition, strikes }) => [key, condition, strikes]);
        await eventually(async () => assert.deepEqual(await listed(), [["culprit", "parked", 3]]));
      }
      await rig.checkInnocents(mayLose);
      if (fault.startsWith("loop")) await rig.checkQuietRoom();

      await rig.release();
      await rig.awaitProgress([culprit]);
      assert.equal(culprit.hasStartedOver, false, "its state has stayed in the store");
      await rig.checkInnocents(mayLose);
    });
  }
}

for (const fault of ["loop", "full heap", "exit", "freeze"]) {
  test(`${fault} in a new release's check halts that release`, async (context) => {
    const rig = new Rig(context);
    const culprit = await rig.begin();
    await arm(rig, culprit, fault, "load in release 2");

    rig.startHost("c", 2).catch(() => {});
    await eventually(() => assert.match(rig.log("c"), /cannot read the cluster's rooms.*culprit/), WAIT_MS);
    assert(!rig.serving.has("c"));
    await rig.awaitProgress([culprit]);
    await rig.checkInnocents(false);
  });
}

test("a room that loops while it loads doesn't keep its own release out, whether it is open or parked", async (context) => {
  const rig = new Rig(context);
  const culprit = await rig.begin();
  await arm(rig, culprit, "loop", "load");

  await rig.startHost("c", 1);
  assert.deepEqual((await rig.failingRooms("a")).map(({ key }) => key), ["culprit"]);

  await rig.retire("a");
  await eventually(() => assert.equal(culprit.reason, "parked"), WAIT_MS);
  await rig.startHost("d", 1);
  await rig.checkInnocents(false);
});

for (const [moment, { site, act }] of Object.entries(MOMENTS)) {
  test(`leak during ${moment}`, async (context) => {
    const rig = new Rig(context);
    const culprit = await rig.begin();
    await arm(rig, culprit, "leak", site === "save" ? site : "tick");
    await act?.(rig);

    await eventually(async () => assert(await rig.total("dunlin_script_process_replacements_total")), 2 * WAIT_MS);
    await rig.awaitProgress([culprit]);
    await rig.checkInnocents(false);
    assert.equal(culprit.losses, 0);
    assert.equal(await rig.total("dunlin_script_process_failures_total"), 0);
  });
}

for (const fault of ["growing list of objects", "growing list of numbers", "growing map"]) {
  test(`${fault} in a room's own state costs no other room`, async (context) => {
    const rig = new Rig(context);
    const culprit = await rig.begin();
    await arm(rig, culprit, fault, "tick");

    // The growth ends with its first strike. A host then loads its last save, which is still large.
    await eventually(async () => assert(await rig.total("dunlin_room_strikes_total")), WAIT_MS);
    const replacements = await rig.total("dunlin_script_process_replacements_total");
    rig.fix();
    await sleep(3000);
    await rig.checkInnocents(false);
    await rig.checkQuietRoom();
    assert.equal(await rig.total("dunlin_script_process_failures_total"), 0);
    assert(replacements <= 4, `the copies of its saves pass for a leak: the rooms have moved ${replacements} times`);
  });
}
