// platform.mjs: what a platform does to containers while their visitors act. The events are as in events.mjs.
import assert from "node:assert/strict";
import { setTimeout as sleep } from "node:timers/promises";
import { AFTER_KILL, recover } from "./events.mjs";
import { eventually } from "./wait.mjs";

/** @import { Containers } from "./containers.mjs" */
/** @import { Event } from "./events.mjs" */

/** The time after a deployment in which load has to even out. */
const EVEN_MS = 120_000;
/** The largest load of a node then, as a multiple of the mean. */
const LOAD_MAX = 1.25;
/** The time without a move that counts as rest. */
const REST_MS = 30_000;
/** An outage of the database that is several times as long as a lease. */
const OUTAGE_MS = 20_000;

/** @type {Event<Containers>[]} */
export const REPLACEMENTS = [
  { claim: "the only node is replaced by another, and clients notice nothing", happen: (containers) => containers.replace(1) },
  { claim: "nor when it is replaced by five", happen: (containers) => containers.replace(5) },
  { claim: "nor when five others replace them at once", happen: (containers) => containers.replace(5) },
  { claim: "nor when one replaces those five", happen: (containers) => containers.replace(1) },
];

/** @type {Event<Containers>[]} */
export const OUTAGES = [
  { claim: "clients notice nothing while the database is down", happen: (containers) => containers.restartDatabase(OUTAGE_MS) },
  {
    claim: "after a kill, clients that missed something get a notice, and all return to their rooms",
    allows: AFTER_KILL,
    happen: (containers, visitors) => containers.crash().then(() => recover(visitors)),
  },
  { claim: "clients notice nothing of the next deployment", happen: (containers) => containers.replace(3) },
];

/** Waits until no node has too many sessions or rooms. Channels count as rooms. @param {Containers} containers */
function evensOut(containers) {
  return eventually(async () => {
    await sleep(1000);
    const read = await containers.metrics();
    for (const metric of ["dunlin_sessions", "dunlin_rooms"]) {
      const loads = read(metric);
      const mean = loads.reduce((sum, load) => sum + load) / loads.length;
      assert(mean > 0 && Math.max(...loads) <= LOAD_MAX * mean, `${metric} is ${loads.join("/")}`);
    }
  }, EVEN_MS);
}

/** @type {Event<Containers>[]} */
export const BALANCE_EVENTS = [
  {
    claim: "the load of one node evens out with two new ones, and clients notice nothing",
    happen: (containers) => containers.add(2).then(() => evensOut(containers)),
  },
  {
    claim: "so it does after each node was replaced in turn",
    async happen(containers) {
      for (const node of [...containers.nodes]) await containers.replace(1, [node]);
      await evensOut(containers);
    },
  },
  {
    claim: "then sessions and rooms come to rest",
    async happen(containers) {
      const moves = async () => ["dunlin_sessions_resumed_total", "dunlin_room_moves_total"].map(await containers.metrics());
      await eventually(async () => {
        const before = await moves();
        await sleep(REST_MS);
        assert.deepEqual(await moves(), before, "sessions or rooms still move");
      }, EVEN_MS);
      await evensOut(containers);
    },
  },
];
