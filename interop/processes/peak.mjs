// peak.mjs: starts a third node beside two full ones while players wait, as a replacement and as an addition.
//
// Usage: node peak.mjs LOGS DUNLIN. Needs PostgreSQL. The rooms fill a small heap, so a busy machine changes no count.
import assert from "node:assert/strict";
import { copyFileSync, writeFileSync } from "node:fs";
import { join, resolve } from "node:path";
import { test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { connect } from "../../clients/web/dunlin.js";
import { Launcher } from "./launcher.mjs";
import { startPostgres } from "./postgres.mjs";
import { eventually } from "./wait.mjs";

/** @import { TestContext } from "node:test" */

const [logs, dunlin] = process.argv.slice(2).map((path) => resolve(path));
/** The players who are waiting at any time. */
const WAITING = 4;
/** A cluster that has admitted no room for this long is full. */
const FULL_MS = 3000;
/** Two nodes hold a few more rooms once their garbage is gone. A third would hold half as many again. */
const GROWTH_MAX = 1.15;
/** A new node waits 30 s for an old one to stop. */
const SCALE_OUT_MS = 38_000;

/** Equal nodes, and a crowd that opens as many rooms as they admit. */
class Rig extends Launcher {
  /** The clients whose rooms have opened. @type {ReturnType<typeof connect>[]} */
  seated = [];
  /** @type {ReturnType<typeof connect>[]} */
  #clients = [];
  #admittedAt = 0;
  #isClosed = false;

  /** @param {TestContext} context @param {string} name */
  constructor(context, name) {
    super(name, dunlin, logs, { isTemporary: true });
    copyFileSync(new URL("overload.ts", import.meta.url), join(this.folder, "rooms.ts"));
    writeFileSync(join(this.folder, "database"), `postgres://dunlin:hunter2@${this.host}/dunlin`, { mode: 0o600 });
    context.after(() => {
      this.#isClosed = true;
      for (const client of this.#clients) client.close();
      return this.close();
    });
  }

  /** @param {string[]} names */
  startHosts(...names) {
    for (const name of names) this.hostOf(name).command = ["env", "NODE_OPTIONS=--max-old-space-size=64"];
    this.describe = (name) => ({
      listeners: ["clients", "admin", "cluster"],
      settings: {
        "node.name": name,
        "cluster.registry": "postgres",
        "store.postgres_url_file": "database",
        "scripts.main": "rooms.ts",
        "scripts.node": process.execPath,
        // The clients know only one node, so their sessions must stay there.
        "clients.resume_grace": "none",
      },
    });
    return this.start(...names);
  }

  /** Starts the nodes `a` and `b`, and returns the number of rooms that fill them. */
  async fill() {
    await startPostgres(this);
    await this.startHosts("a", "b");
    // Each node's first round must find the other one empty.
    await sleep(2000);

    for (let count = 0; count < WAITING; count++) this.#keepOpening();
    await eventually(async () => {
      assert(this.seated.length > 0 && performance.now() - this.#admittedAt > FULL_MS, "the nodes keep admitting rooms");
      assert.deepEqual((await this.metrics())("dunlin_node_full"), [1, 1]);
    });
    return this.seated.length;
  }

  /** Each node's rooms and utilization, for the message of a failure. */
  async summary() {
    const metric = await this.metrics();
    const [rooms, used] = [metric("dunlin_rooms"), metric("dunlin_node_utilization")];
    return [...this.serving].map((name, at) => `${name} has ${rooms[at]} rooms at ${used[at].toFixed(2)}`).join(", ");
  }

  async #keepOpening() {
    while (!this.#isClosed) {
      const client = connect(`ws://${this.address("b", "clients")}/`, { reconnect: false });
      const key = `room-${this.#clients.push(client)}`;
      client.on("error", () => {});

      const join = () => client.ready().then(() => client.request("Barn.join", key)).then(() => true, () => false);
      while (!this.#isClosed && !(await join())) await sleep(200);
      this.seated.push(client);
      this.#admittedAt = performance.now();
    }
  }
}

test("a deployment at peak admits no rooms that two nodes cannot hold", async (context) => {
  const rig = new Rig(context, "peak-deployment");
  const before = await rig.fill();
  const check = async (/** @type {string} */ moment) => {
    const line = `${before} rooms are ${rig.seated.length} ${moment}: ${await rig.summary()}`;
    context.diagnostic(line);
    assert(rig.seated.length <= before * GROWTH_MAX, line);
  };

  await rig.startHosts("c");
  await sleep(8000);
  await check("beside the new node");

  await rig.stop("a");
  await sleep(8000);
  await check("after the old one has stopped");
  await Promise.all(rig.seated.map((client) => client.request("Barn.bales", null)));
});

test("a node that is added at peak soon takes the waiting players", async (context) => {
  const rig = new Rig(context, "peak-scale-out");
  const before = await rig.fill();

  await rig.startHosts("c");
  await eventually(async () => {
    if (rig.seated.length <= before * GROWTH_MAX) assert.fail(`${before} rooms are only ${rig.seated.length}`);
  }, SCALE_OUT_MS);
  context.diagnostic(`${before} rooms are ${rig.seated.length}: ${await rig.summary()}`);
});
