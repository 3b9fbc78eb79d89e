// events.mjs: what happens to a deployment while its visitors act, in this order, and which notices each event may cause.
import assert from "node:assert/strict";
import { NODES } from "./deployment.mjs";
import { eventually } from "./wait.mjs";

/** @import { Notice, Visitor } from "./visitor.mjs" */

/**
 * @typedef {object} Event
 * @property {string} claim
 * @property {(deployment: import("./deployment.mjs").Deployment, visitors: Visitor[], workload: import("./workloads.mjs").Workload) => Promise<unknown>} happen
 * @property {Notice[]} [allows] notices that visitors may get; without any they keep their sessions and miss nothing
 * @property {boolean} [isQuiet] whether visitors make no calls meanwhile
 */

/** @param {Visitor} visitor @param {Notice} wanted */
const has = (visitor, wanted) => visitor.record.some(({ notice }) => notice === wanted);
const nothing = async () => {};

/** @type {Event[]} */
export const EVENTS = [
  { claim: "members on all nodes see the same", happen: nothing },
  {
    claim: "a rolling restart ends each node with 0, and loses no session, login, seat or push",
    async happen(deployment) {
      for (const number of NODES) {
        const code = await deployment.end(number, "SIGTERM");
        await deployment.start(number);
        assert.equal(code, 0, `node ${number} has ended with ${code}`);
      }
    },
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
  { claim: "clients whose connections are cut continue on any node", happen: async ({ balancer }) => (balancer ?? assert.fail("no balancer")).cut() },
  {
    claim: "reloaded pages keep session, login and seat",
    allows: ["reloaded", "entered"],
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
    allows: ["new session", "room lost", "gap", "entered", "failed call", "reset", "presence"],
    async happen(deployment, visitors, workload) {
      await workload.strand?.(`ws://${deployment.host}:3251/`, visitors);
      await deployment.end(1, "SIGKILL");
      await eventually(() => assert(visitors.some((visitor) => has(visitor, "new session")), "no client has a new session"));
      // The other two nodes serve all rooms by themselves.
      await Promise.all(visitors.map((visitor) => {
        const seen = visitor.record.length;
        const isServed = () => visitor.isInRoom && visitor.record.slice(seen).some(({ push }) => push);
        return eventually(() => assert(isServed(), `${visitor.name} gets no pushes any more`));
      }));
      await deployment.start(1);
    },
  },
  { claim: "the cluster is whole again", happen: nothing },
];
