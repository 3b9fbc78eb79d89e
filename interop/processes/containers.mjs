// containers.mjs: the scenarios for a project's compose.yaml, with processes in place of containers. They need the
// sandbox of network.mjs.
//
// Nodes get the environment that Compose computes for them, and nothing else. HAProxy reads the project's file as it is.
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { setTimeout as sleep } from "node:timers/promises";
import { accepts } from "./balancer.mjs";
import { AFTER_KILL, recover } from "./events.mjs";
import { ADMIN_TOKEN } from "./launcher.mjs";
import { GATEWAY, addresses } from "./network.mjs";
import { startPostgres, stopPostgres } from "./postgres.mjs";
import { eventually } from "./wait.mjs";

/** @import { Deployment } from "./deployment.mjs" */
/** @import { Event } from "./events.mjs" */

/** The time after a deployment in which load has to even out. */
const EVEN_MS = 120_000;
/** The largest load of a node then, as a multiple of the mean. */
const LOAD_MAX = 1.25;
/** The time without a move that counts as rest. */
const REST_MS = 30_000;
/** An outage of the database that is several times as long as a lease. */
const OUTAGE_MS = 20_000;
/** The content of the project's .env. */
const VARIABLES = { DATABASE_PASSWORD: "hunter2", ADMIN_TOKEN, OWNER: "0:0", APPLICATION_URL: "http://host.docker.internal:8000" };

let lastNumber = 0;
/** Host names that no container has had. @param {number} count */
const newNames = (count) => Array.from({ length: count }, () => `node-${++lastNumber}`);

/** Starts the file's services, and the web application if there is one. @param {Deployment} nodes @param {number} count */
export async function composeUp(nodes, count) {
  const options = { cwd: nodes.folder, env: { ...process.env, ...VARIABLES } };
  const { services } = JSON.parse(execFileSync("docker-compose", ["config", "--format", "json"], options).toString());
  // Compose prints a literal dollar sign as two.
  const environment = JSON.parse(JSON.stringify(services.node.environment).replaceAll("$$", () => "$"));
  nodes.describe = () => ({ config: "dunlin.toml", env: { PATH: process.env.PATH, ...environment } });
  nodes.hasNamespaces = true;
  nodes.host = GATEWAY;
  nodes.url = "ws://127.0.0.1:3250/";
  // Docker's DNS lists a container for as long as it runs, whether it is ready or not.
  nodes.on("spawn", (id) => {
    const { address } = nodes.hostOf(id);
    addresses.add(address);
    void nodes.process(id).ended.then(() => addresses.delete(address));
  });
  await Promise.all([
    nodes.run("balancer", ["haproxy", "-f", services.balancer.volumes[0].source], () => accepts("127.0.0.1", 3250)),
    startPostgres(nodes, services.postgres.environment.POSTGRES_USER, services.postgres.environment.POSTGRES_PASSWORD),
    nodes.startApplication("127.0.0.1:7080"),
  ]);
  await nodes.start(...newNames(count));
}

/** Starts new nodes, and then stops the old ones together. @param {Deployment} nodes @param {number} count */
async function replace(nodes, count, old = [...nodes.serving]) {
  await nodes.start(...newNames(count));
  await Promise.all(old.map((id) => nodes.stop(id)));
}

/** @type {Event[]} */
export const REPLACEMENTS = [
  { claim: "the only node is replaced by another, and clients notice nothing", happen: (nodes) => replace(nodes, 1) },
  { claim: "nor when it is replaced by five", happen: (nodes) => replace(nodes, 5) },
  { claim: "nor when five others replace them at once", happen: (nodes) => replace(nodes, 5) },
  { claim: "nor when one replaces those five", happen: (nodes) => replace(nodes, 1) },
];

/** @type {Event[]} */
export const OUTAGES = [
  {
    claim: "clients notice nothing while the database is down",
    happen: (nodes) => stopPostgres(nodes).then(() => sleep(OUTAGE_MS)).then(() => startPostgres(nodes)),
  },
  {
    claim: "after a kill, clients that missed something get a notice, and all return to their rooms",
    allows: AFTER_KILL,
    happen: (nodes, visitors) => nodes.end([...nodes.serving][0], "SIGKILL").then(() => recover(visitors)),
  },
  { claim: "clients notice nothing of the next deployment", happen: (nodes) => replace(nodes, 3) },
];

/** Waits until no node has too many sessions or rooms. Channels count as rooms. @param {Deployment} nodes */
function evensOut(nodes) {
  return eventually(async () => {
    await sleep(1000);
    const read = await nodes.metrics();
    for (const metric of ["dunlin_sessions", "dunlin_rooms"]) {
      const loads = read(metric);
      const mean = loads.reduce((sum, load) => sum + load) / loads.length;
      assert(mean > 0 && Math.max(...loads) <= LOAD_MAX * mean, `${metric} is ${loads.join("/")}`);
    }
  }, EVEN_MS);
}

/** @type {Event[]} */
export const BALANCE_EVENTS = [
  {
    claim: "the load of one node evens out with two new ones, and clients notice nothing",
    happen: (nodes) => nodes.start(...newNames(2)).then(() => evensOut(nodes)),
  },
  {
    claim: "so it does after each node was replaced in turn",
    async happen(nodes) {
      for (const node of [...nodes.serving]) await replace(nodes, 1, [node]);
      await evensOut(nodes);
    },
  },
  {
    claim: "then sessions and rooms come to rest",
    async happen(nodes) {
      const moves = async () => ["dunlin_sessions_resumed_total", "dunlin_room_moves_total"].map(await nodes.metrics());
      await eventually(async () => {
        const before = await moves();
        await sleep(REST_MS);
        assert.deepEqual(await moves(), before, "sessions or rooms still move");
      }, EVEN_MS);
      await evensOut(nodes);
    },
  },
];
