// events.mjs: what happens to a deployment while its visitors act, in this order, and which notices each event may cause.
import assert from "node:assert/strict";
import { NODES } from "./deployment.mjs";
import { throttle } from "./throttle.mjs";
import { eventually } from "./wait.mjs";

/** @import { Deployment } from "./deployment.mjs" */
/** @import { Id } from "./launcher.mjs" */
/** @import { Notice, Visitor } from "./visitor.mjs" */

/**
 * @typedef {object} Event
 * @property {string} claim
 * @property {(deployment: Deployment, visitors: Visitor[], workload: import("./workloads.mjs").Workload) => Promise<unknown>} happen
 * @property {Notice[]} [allows] notices that visitors may get; without any they keep their sessions and miss nothing
 * @property {Notice[]} [allowsWithoutStore] replaces `allows` for visitors who log in by handler
 * @property {boolean} [isQuiet] whether visitors make no calls meanwhile
 */

/** @param {Visitor} visitor @param {Notice} wanted */
const has = (visitor, wanted) => visitor.record.some(({ notice }) => notice === wanted);
const nothing = async () => {};

/** Restarts the nodes while each is limited to a share of a core. @param {Deployment} deployment @param {number} share */
async function restartThrottled(deployment, share) {
  const limit = (/** @type {Id} */ id) => throttle(deployment.process(id).child, share);
  const releases = NODES.map(limit);
  const limitNew = (/** @type {Id} */ id) => releases.push(limit(id));
  deployment.on("spawn", limitNew);
  await deployment.restart(NODES).finally(() => {
    deployment.off("spawn", limitNew);
    for (const release of releases) release();
  });
}

/** The notices that the kill of a node may cause. @type {Notice[]} */
export const AFTER_KILL = ["new session", "room lost", "gap", "entered", "failed call", "reset", "presence"];

/** Waits until a kill was noticed, and the other nodes serve all rooms by themselves. @param {Visitor[]} visitors */
export async function recover(visitors) {
  await eventually(() => assert(visitors.some((visitor) => has(visitor, "new session")), "no client has a new session"));
  await Promise.all(visitors.map((visitor) => {
    const seen = visitor.record.length;
    const isServed = () => visitor.isInRoom && visitor.record.slice(seen).some(({ push }) => push);
    return eventually(() => assert(isServed(), `${visitor.name} gets no pushes any more`));
  }));
}

/** @type {Event[]} */
export const EVENTS = [
  { claim: "members on all nodes see the same", happen: nothing },
  {
    claim: "a rolling restart ends each node with 0, and loses no session, login, seat or push",
    happen: (deployment) => deployment.restart(NODES),
  },
  {
    claim: "so does a rolling restart with a fifth of a core for each node",
    happen: (deployment) => restartThrottled(deployment, 0.2),
  },
  {
    claim: "SIGHUP reloads the settings, and clients notice nothing",
    async happen(deployment) {
      for (const number of NODES) {
        deployment.signal(number, "SIGHUP");
        await eventually(() => assert(deployment.log(number).includes("reloaded the settings"), `node ${number} logs no reload`));
      }
    },
  },
  { claim: "after a kill of the balancer, clients continue on any node", happen: (deployment) => deployment.useBalancer() },
  {
    claim: "reloaded pages keep session, login and seat, or log in again if they have no store",
    allows: ["reloaded", "entered"],
    allowsWithoutStore: ["new session", "entered", "presence"],
    // The page that made a call would not learn its result.
    isQuiet: true,
    async happen(_, visitors) {
      // One after another, so that the balancer moves each page to the next node.
      for (const visitor of visitors) {
        visitor.reload();
        await eventually(() => assert(visitor.isInRoom, `${visitor.name} does not return`));
      }
    },
  },
  { claim: "the reloaded pages see the same", happen: nothing },
  {
    claim: "after a kill, clients that missed something get a notice, and all return to their rooms",
    allows: AFTER_KILL,
    async happen(deployment, visitors, workload) {
      // Players that gather may have left a node without clients.
      const number = NODES[(await deployment.metrics(NODES))("dunlin_sessions").findIndex((count) => count > 0)];
      await workload.strand?.(`ws://${deployment.address(number, "clients")}/`, visitors);
      await deployment.end(number, "SIGKILL");
      await recover(visitors);
      await deployment.start(number);
    },
  },
  { claim: "the cluster is whole again", happen: nothing },
];
