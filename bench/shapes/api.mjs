// api.mjs: the rows of the server API's pages, and of a queue in which nothing happens.
import assert from "node:assert/strict";
import { setTimeout as sleep } from "node:timers/promises";
import { joinRoom } from "../../clients/web/room.js";
import { measureRates } from "../arena/kernel.mjs";
import { cpuOf } from "./cpu.mjs";
import { ENGINES, FLAT, roomsFile, times } from "./lab.mjs";
import { range } from "./rooms/samples.mjs";

/** @import { Lab, Row, Site } from "./lab.mjs" */

const PAGE = 50;
const GROUPS_PER_SESSION = 4;
/** Longer than the time in which clients acknowledge the patches of their arrival. */
const SETTLE_MS = 2500;
const ARRIVALS = 40;

/** A node whose sessions are all in the group `everyone`, and each in some groups of its own. @param {Lab} lab @param {number} sessions */
function crowd(lab, sessions) {
  return lab.shared(`crowd-${sessions}`, async (site) => {
    await site.serve({ "clients.guests": "true" });
    await times(sessions, () => site.connect());

    let after;
    do {
      const page = await site.api("sessions", { limit: PAGE, after });
      const commands = page.sessions.flatMap((/** @type {{ session: string }} */ { session }) => {
        const groups = ["everyone", ...range(GROUPS_PER_SESSION, (index) => `team-${session}-${index}`)];
        return groups.map((group) => ({ join: { session, group } }));
      });
      if (commands.length > 0) await site.api("batch", { commands });
      after = page.next;
    } while (after);
    return site;
  });
}

/** @param {string} name @param {string} method @param {string} field of the response @param {object} parameters @returns {Row} */
function page(name, method, field, parameters) {
  const perSession = method === "groups" ? GROUPS_PER_SESSION : 1;
  return {
    name: `api/${name}`,
    sizes: [50 * perSession, 5000 * perSession],
    counts: method,
    goals: [FLAT],
    async prepare(lab, size) {
      const site = await crowd(lab, size / perSession);
      const read = async () => (await site.api(method, { ...parameters, limit: PAGE }))[field];
      return { ours: lab.cpu(site, async () => assert.equal(Object.keys(await read()).length, PAGE)) };
    },
  };
}

/** @type {Row[]} */
export const API = [
  page("groups", "groups", "groups", {}),
  page("members", "members", "users", { group: "everyone" }),
  page("sessions-of-group", "sessions", "sessions", { group: "everyone" }),
];

/** Resolves once a new player waits in the queue. @param {Site} site */
async function enterQueue(site) {
  const search = joinRoom("Duel", { client: await site.connect(), queue: "ranked" });
  await new Promise((resolve, reject) => {
    search.watchStatus(({ queue, error }) => (error ? reject(error) : queue?.stage === "waiting" && resolve(undefined)));
  });
  return search;
}

/** A node with a queue whose players never meet. @param {Lab} lab @param {number} players */
async function fullQueue(lab, players) {
  // Heartbeats are the cost of a connection, not of the queue.
  const settings = { "scripts.main": roomsFile("queue.ts"), "clients.guests": "true", "clients.heartbeat_interval": "10m" };
  const site = await lab.site("queue").serve({ ...ENGINES.node, ...settings });
  const searches = await times(players, () => enterQueue(site));
  await sleep(SETTLE_MS);
  return { site, searches };
}

/** @type {Row[]} */
export const QUEUES = [
  {
    name: "queue/idle",
    sizes: [90, 9000],
    counts: "players",
    unit: "µs/s",
    goals: [FLAT],
    isCold: true,
    async prepare(lab, size) {
      const { site, searches } = await fullQueue(lab, size);

      async function ours() {
        const { cpuUs } = await measureRates(2000, site.pids);
        assert(searches.every(({ status }) => status.queue?.stage === "waiting"), "a player has left the queue");
        return cpuUs;
      }
      return { ours };
    },
  },
  {
    name: "queue/arrival",
    sizes: [90, 9000],
    counts: "players",
    goals: [FLAT],
    isCold: true,
    async prepare(lab, size) {
      const { site } = await fullQueue(lab, size);

      // Each arrival waits for its own sync round. The ticks during that time count too.
      async function arrive() {
        for (let count = 0; count < ARRIVALS; count++) await enterQueue(site);
      }
      return { ours: async () => (await cpuOf(site, arrive)) / ARRIVALS };
    },
  },
];
