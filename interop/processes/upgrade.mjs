// upgrade.mjs: upgrades a cluster from the previous release to this tree, on each kind of registry.
//
// With the same cluster protocol, nodes are replaced one at a time. Otherwise the releases must form no cluster, and
// the upgrade takes a full stop. Clients run the previous release's dunlin.js throughout.
//
// Usage: node upgrade.mjs LOGS PREVIOUS DUNLIN. PREVIOUS is a checkout of that release, with its command as `dunlin`.
// Needs PostgreSQL and etcd.
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { copyFileSync, existsSync, readFileSync, readdirSync, writeFileSync } from "node:fs";
import { join, resolve } from "node:path";
import { test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { fileURLToPath, pathToFileURL } from "node:url";
import { ETCD_PORTS, startEtcd } from "./etcd.mjs";
import { Launcher } from "./launcher.mjs";
import { startPostgres } from "./postgres.mjs";
import { eventually } from "./wait.mjs";

/** @import { TestContext } from "node:test" */
/** @import { Id, Node } from "./launcher.mjs" */
/** @typedef {"postgres" | "voters" | "etcd"} Registry */

const [logs, previousCheckout, current] = process.argv.slice(2).map((path) => resolve(path));
const previous = join(previousCheckout, "dunlin");
/** @type {typeof import("../../clients/web/dunlin.js")} */
const { connect } = await import(pathToFileURL(join(previousCheckout, "clients/web/dunlin.js")).href);

/** @type {Registry[]} */
const REGISTRIES = ["postgres", "voters", "etcd"];
/** The nodes that run rooms, and vote if the registry has voters. */
const HOSTS = [1, 2, 3];
/** A node that only accepts clients. */
const GATE = 4;
/** A node that starts beside the running cluster. */
const EXTRA = 5;
const ROOMS = 6;
const REFUSAL = /forms no cluster with .* stop all nodes of one release/;

/** A release without the file has no protocol number. @param {string} checkout */
function protocolOf(checkout) {
  const file = join(checkout, "crates/dunlin-registry/src/nodes/protocol.rs");
  if (!existsSync(file)) return 0;
  const [, number] = readFileSync(file, "utf8").match(/const PROTOCOL: u32 = (\d+);/) ?? assert.fail(`${file} has no number`);
  return Number(number);
}

/** A client that keeps adding to its room's count, which must go up by one with each call. */
class Player {
  /** @type {string[]} */
  problems = [];
  /** @type {Promise<void>} */
  #playing;
  #isPlaying = true;

  /** @param {string} url @param {string} key @param {number} count the last count that the room has acknowledged */
  constructor(url, key, count) {
    this.key = key;
    this.count = count;
    this.client = connect(url, { timeout: 30_000, reconnect: true, resume: true });
    this.client.on("error", () => {});
    this.#playing = this.#play().catch((error) => void this.problems.push(`${key}: ${error}`));
  }

  async #play() {
    await this.client.ready();
    await this.client.request("Tally.join", this.key);
    while (this.#isPlaying) {
      const count = await this.client.request("Tally.add");
      if (count !== this.count + 1) this.problems.push(`${this.key} went from ${this.count} to ${count}`);
      this.count = count;
      await sleep(50);
    }
  }

  /** Stops after the running call, and stays in the room. */
  pause() {
    this.#isPlaying = false;
    return this.#playing;
  }
}

class Rig extends Launcher {
  /** @type {Player[]} */
  players = [];

  /** @param {TestContext} context @param {Registry} registry */
  constructor(context, registry) {
    super(context.name.replace(/\W+/g, "-"), current, logs, { isTemporary: true });
    this.registry = registry;
    this.database = `postgres://dunlin:hunter2@${this.host}/dunlin`;
    copyFileSync(new URL("upgrade.ts", import.meta.url), join(this.folder, "rooms.ts"));
    writeFileSync(join(this.folder, "database"), this.database, { mode: 0o600 });
    context.after(() => {
      for (const player of this.players) player.client.close();
      return this.close();
    });
  }

  /** @type {(id: Id) => Node} */
  describe = (id) => {
    /** @type {Record<string, string | number>} */
    const settings = { "node.name": `node-${id}`, "store.postgres_url_file": "database" };
    // Whether a node is full must not depend on how busy the machine is.
    settings["node.rejects_when_full"] = "false";
    if (id !== GATE) settings["scripts.main"] = "rooms.ts";

    if (this.registry === "postgres") settings["cluster.registry"] = "postgres";
    if (this.registry === "etcd") settings["cluster.etcd.members"] = ETCD_PORTS.map((port) => `http://${this.host}:${port}`).join();
    if (this.registry === "voters") {
      for (const voter of HOSTS) settings[`cluster.voters.${voter}`] = `http://${this.address(voter, "cluster")}`;
      if (HOSTS.includes(Number(id))) Object.assign(settings, { "cluster.voter.id": id, "cluster.voter.dir": `voter-${id}` });
    }
    return { listeners: ["clients", "admin", "cluster"], settings };
  };

  /** @param {string} program */
  async begin(program) {
    await startPostgres(this);
    if (this.registry === "etcd") await startEtcd(this);
    await this.startAll(program);
  }

  /** Starts all nodes, and a player for each room, who expects the room's last count. @param {string} program */
  async startAll(program) {
    this.program = program;
    await this.start(...HOSTS);
    await this.start(GATE);

    const url = `ws://${this.address(GATE, "clients")}/`;
    const counts = this.players.map(({ count }) => count);
    this.players = Array.from({ length: ROOMS }, (_, index) => new Player(url, `room-${index}`, counts[index] ?? 0));
    await this.awaitProgress();
  }

  /** Waits until each player has made ten more calls. None may have met a problem so far. */
  async awaitProgress() {
    const goals = this.players.map(({ count }) => count + 10);
    await eventually(() => this.players.forEach((player, at) => assert(player.count >= goals[at] || player.problems.length, player.key)));
    assert.deepEqual(this.players.flatMap(({ problems }) => problems), []);
  }

  /** Starts a node that must exit by itself, and returns its exit code. @param {Id} id @param {string} program */
  async startInVain(id, program) {
    this.program = program;
    await this.start(id).catch(() => {});
    const { child } = this.process(id);
    await eventually(() => assert.notEqual(child.exitCode, null, `node ${id} is still running`));
    this.serving.delete(id);
    return child.exitCode;
  }

  /** @param {string} statement */
  sql(statement) {
    return execFileSync("psql", [this.database, "-qAtc", statement], { encoding: "utf8" }).trim();
  }

  /** Makes the last migration look pending, and returns a function that checks that it still is. */
  pretendPendingMigration() {
    const version = Number(this.sql("SELECT dunlin.schema_version()"));
    /** @param {number} number */
    const setVersion = (number) =>
      this.sql(`CREATE OR REPLACE FUNCTION dunlin.schema_version() RETURNS integer LANGUAGE sql AS 'SELECT ${number}'`);
    setVersion(version - 1);
    this.sql(`DELETE FROM dunlin.migrations WHERE number = ${version}`);

    return () => {
      assert.equal(this.sql("SELECT max(number) FROM dunlin.migrations"), `${version - 1}`, "the node has migrated the schema");
      setVersion(version);
      this.sql(`INSERT INTO dunlin.migrations (number) VALUES (${version})`);
    };
  }

  /** The contents of a voter's files, by name. @param {Id} id */
  filesOf(id) {
    const entries = readdirSync(join(this.folder, `voter-${id}`), { recursive: true, withFileTypes: true });
    const paths = entries.filter((entry) => entry.isFile()).map((entry) => join(entry.parentPath, entry.name));
    return new Map(paths.map((path) => [path, readFileSync(path)]));
  }
}

/** Replaces the hosts one at a time with this tree's, and back. @param {Rig} rig @param {string} from */
async function roll(rig, from) {
  await rig.begin(from);
  for (const program of [current, from]) {
    rig.program = program;
    await rig.restart(HOSTS, () => rig.awaitProgress());
  }
}

/** @param {Rig} rig */
async function refuseThisRelease(rig) {
  const checkSchema = rig.pretendPendingMigration();
  assert.equal(await rig.startInVain(EXTRA, current), 1);
  assert.match(rig.log(EXTRA), REFUSAL);
  checkSchema();
  await rig.awaitProgress();

  // An operator who tries a rolling upgrade can go back.
  await rig.stop(3);
  const files = rig.registry === "voters" && rig.filesOf(3);
  assert.equal(await rig.startInVain(3, current), 1);
  assert.match(rig.log(3), REFUSAL);
  if (files) assert.deepEqual(rig.filesOf(3), files);
  rig.program = previous;
  await rig.start(3);
  await rig.awaitProgress();
}

/** @param {Rig} rig */
async function upgradeWithFullStop(rig) {
  await Promise.all(rig.players.map((player) => player.pause()));
  // The gate's record outlives it. The last voters can't remove theirs either.
  await Promise.all([rig.end(GATE, "SIGKILL"), ...HOSTS.map((id) => rig.end(id, "SIGTERM"))]);
  for (const player of rig.players) player.client.close();
  await rig.startAll(current);
}

/** @param {Rig} rig */
async function dismissPreviousRelease(rig) {
  await rig.startInVain(EXTRA, previous);
  await rig.awaitProgress();
  for (const id of rig.serving) assert.equal(rig.process(id).child.exitCode, null, `node ${id} has stopped`);
}

const isSameProtocol = protocolOf(previousCheckout) === protocolOf(fileURLToPath(new URL("../..", import.meta.url)));

for (const registry of REGISTRIES) {
  // Across protocols, this tree stands in for the previous release, so that the next one finds a working test.
  const from = isSameProtocol ? previous : current;
  test(`${registry}: releases with one protocol roll without losing a call`, (context) => roll(new Rig(context, registry), from));
  if (isSameProtocol) continue;

  test(`${registry}: releases with different protocols form no cluster`, async (context) => {
    const rig = new Rig(context, registry);
    await rig.begin(previous);
    await context.test("this release exits before it migrates, joins or writes", () => refuseThisRelease(rig));
    await context.test("after a full stop, it continues each room", () => upgradeWithFullStop(rig));
    await context.test("the previous release then exits, and harms no match", () => dismissPreviousRelease(rig));
  });
}
