// blocking.mjs: the scenario for a project with the handlers of blocking.rs, which block a shard of node 1 and a room.
import assert from "node:assert/strict";
import { setTimeout as sleep } from "node:timers/promises";
import { connect } from "../../clients/web/dunlin.js";
import { NODES } from "./deployment.mjs";
import { get } from "./launcher.mjs";
import { eventually } from "./wait.mjs";

/** @import { Deployment } from "./deployment.mjs" */
/** @import { Event } from "./events.mjs" */
/** @import { Visitor } from "./visitor.mjs" */

/** The time for which the handlers block. */
const BLOCKED_MS = 30_000;
/** The kernel picks one of two shards for each connection, so this many all but certainly reach both. */
const CONNECTIONS = 12;

/** @type {(deployment: Deployment, number: number) => string} */
const urlOf = (deployment, number) => `ws://${deployment.address(number, "clients")}/`;

/** Starts nodes that have a second thread of each kind, however many cores the machine has. @param {Deployment} deployment */
export async function startBlocking(deployment) {
  deployment.settingsOf = () => ({ "node.shards": "2", "node.room_threads": "2" });
  await deployment.startDatabase();
  await deployment.startCluster();
}

/** A client with a resumable session, and a function that cuts its connection. @param {string} url */
async function connectResumable(url) {
  /** @type {WebSocket[]} */
  const sockets = [];
  class KnownSocket extends WebSocket {
    /** @param {string} address */
    constructor(address) {
      super(address);
      sockets.push(this);
    }
  }
  const client = await connect(url, { reconnect: { maxDelay: 200 }, WebSocket: KnownSocket }).ready();
  // With code 1000 the client would end its session.
  return { client, cut: () => sockets.at(-1)?.close(4001) };
}

/** @param {Deployment} deployment */
async function checkNewClients(deployment) {
  for (const number of NODES) await get(`http://${deployment.address(number, "admin")}/readyz`);
  await Promise.all(Array.from({ length: CONNECTIONS }, async () => {
    const client = connect(urlOf(deployment, 1), { reconnect: false });
    await client.ready().then(() => client.request("Disk.ping", null)).finally(() => client.close());
  }));
}

/** Each room has members on other nodes than the blocked one. @param {Visitor[]} visitors @param {number} timeMs */
async function checkRoomsTick(visitors, timeMs) {
  const seen = visitors.map(({ record }) => record.length);
  await sleep(timeMs);
  const served = visitors.filter(({ record }, index) => record.slice(seen[index]).some(({ push }) => push));
  for (const { room } of visitors) assert(served.some((visitor) => visitor.room === room), `${room} stands still`);
}

/**
 * A connection that the other shard accepts is handed to the session's shard, whose clock has stood still.
 * @param {Awaited<ReturnType<typeof connectResumable>>} caller
 */
async function checkReconnects({ client, cut }) {
  /** @type {(string | undefined)[]} */
  const outcomes = [];
  await client.ready();
  client.on("state", ({ state, resume }) => state === "connected" && outcomes.push(resume?.outcome));
  for (let count = 1; count <= CONNECTIONS; count++) {
    cut();
    await eventually(() => assert(outcomes.length >= count, "the client of the blocked shard does not reconnect"));
    await client.request("Disk.ping", null);
  }
  assert.deepEqual(new Set(outcomes), new Set(["resumed"]));
}

/** @type {Event[]} */
export const BLOCKING_EVENTS = [
  {
    claim: "handlers that block for 30 s cost no link, lease or room, delay only their shard and room, and the log names their routes",
    // Those of the clients of the blocked shard.
    allows: ["failed call"],
    async happen(deployment, visitors) {
      const before = NODES.map((number) => deployment.log(number).length);
      const logged = () => NODES.map((number, index) => deployment.log(number).slice(before[index])).join("");
      const routes = ["Disk.read", "Archive.read"];
      const caller = await connectResumable(urlOf(deployment, 1));
      const clients = [caller.client, await connect(urlOf(deployment, 2), { reconnect: false }).ready()];
      try {
        const calls = Promise.allSettled(routes.map((route, index) => clients[index].request(route, "key")));
        const blocked = sleep(BLOCKED_MS);
        await sleep(BLOCKED_MS / 6);
        await Promise.all([checkNewClients(deployment), checkRoomsTick(visitors, BLOCKED_MS / 3)]);
        for (const route of routes) assert(logged().includes(route), `no log names ${route} while it blocks`);
        await Promise.all([calls, blocked]);
        await checkReconnects(caller);
      } finally {
        for (const client of clients) client.close();
      }
      assert.doesNotMatch(logged(), /^.*\b(link|lease|record|leader)\b.*$/m, "a link, the registry or Raft is affected");
    },
  },
  { claim: "all clients are served again", happen: async () => {} },
];
