// features.mjs: the rows of groups, users, handles and matchmaking, on two nodes with PostgreSQL as their store.
//
// The size is the number of users. Each is connected, has a listed and saved table, and is in a group of its own.
// An operation touches a few of them. Its baseline is a request to a room, which only sends the same response.
import assert from "node:assert/strict";
import { setTimeout as sleep } from "node:timers/promises";
import { leaveRoom } from "../../clients/web/dunlin.js";
import { watchRooms } from "../../clients/web/room.js";
import { query, startPostgres } from "../../interop/processes/postgres.mjs";
import { eventually } from "../../interop/processes/wait.mjs";
import { cpuOf } from "./cpu.mjs";
import { ENGINES, FLAT, against, roomsFile, times } from "./lab.mjs";
import { databaseUrl } from "./stores.mjs";

/** @import { Lab, Row, Side, Site } from "./lab.mjs" */
/** @typedef {Awaited<ReturnType<typeof populate>>} Cluster */

/** The length of a page, the members of the group `team`, and the smaller size. */
const FEW = 20;

/** Node 0 is the only voter. @param {Site} site */
async function startCluster(site) {
  await startPostgres(site);
  site.pids.push(site.pidOf("postgres"));
  for (const id of [0, 1]) {
    await site.serve({
      ...ENGINES.node,
      ...(id === 0 && { "cluster.voter.id": 1, "cluster.voter.dir": "voter" }),
      "clients.guests": "true",
      "cluster.listen": site.address(id, "cluster"),
      "cluster.voters.1": `http://${site.address(0, "cluster")}`,
      "node.name": `node-${id}`,
      "scripts.main": roomsFile("tables.ts"),
      "store.postgres_url": databaseUrl(site),
    }, id);
  }
}

/** @param {Lab} lab @param {Site} site @param {number} size */
async function populate(lab, site, size) {
  await startCluster(site);
  const players = await times(size, async (index) => {
    const client = await site.connect({}, index % 2);
    const key = await client.request("Table.find", null);
    const user = await client.request("Table.joinExisting", key);
    // On a busy machine, the other node can respond too late.
    const join = (/** @type {string} */ group) => eventually(() => site.api("join", { user, group }));
    await join(`inbox-${user}`);
    if (index < FEW) await join("team");
    return { client, key, user };
  });
  await eventually(async () => {
    assert(Number(await query(site, "SELECT count(*) FROM dunlin.rooms WHERE service = 'Table'")) >= size, "some tables aren't saved");
  });

  const operator = await site.connect();
  await operator.request("Console.join", "console");
  const act = (/** @type {string} */ name, /** @type {unknown} */ argument) => operator.request("Console.act", [name, argument]);
  await lab.warmUp(() => act("call", players[0].key));

  // The first players take turns, so that both nodes are involved.
  let turn = 0;
  const next = () => players[turn++ % FEW];
  return { site, act, next, repeat: () => operator.request("Console.repeat", null) };
}

/** @param {string} name @param {(lab: Lab, cluster: Cluster) => Promise<Record<string, Side>>} prepare @param {string} [baseline] @returns {Row} */
const row = (name, prepare, baseline) => ({
  name: `cluster/${name}`,
  sizes: [FEW, 100 * FEW],
  counts: "users",
  goals: baseline ? [FLAT, against(baseline)] : [FLAT],
  prepare: async (lab, size) => prepare(lab, await lab.shared(`cluster-${size}`, (site) => populate(lab, site, size))),
});

/** @param {string} name @param {(cluster: Cluster) => Promise<unknown>} operation */
const besideRequest = (name, operation) => row(name, async (lab, cluster) => ({
  "ours": lab.cpu(cluster.site, () => operation(cluster)),
  "a request": lab.cpu(cluster.site, cluster.repeat),
}), "a request");

/** @param {Lab} lab @param {Cluster} cluster */
async function broadcast(lab, { site, next }) {
  const members = Array.from({ length: FEW }, next);
  const users = members.map(({ user }) => user);
  /** @param {object} recipients */
  const push = (recipients) => lab.cpu(site, () => {
    const arrivals = members.map(({ client }) => new Promise((resolve) => {
      const stop = client.on("cheer", () => resolve(stop()));
    }));
    return Promise.all([site.api("push", { ...recipients, event: "cheer", body: 1 }), ...arrivals]);
  });
  return { "ours": push({ group: "team" }), "by user ID": push({ users }) };
}

/** @param {Lab} lab @param {Cluster} cluster */
async function count(lab, { site, next }) {
  return {
    "ours": lab.cpu(site, async () => assert.equal((await site.api("groups", { prefix: "team" })).groups.team, FEW)),
    "one user's sessions": lab.cpu(site, () => site.api("online", { users: [next().user] })),
  };
}

/** @param {Lab} lab @param {Cluster} cluster */
async function kick(lab, { site, act }) {
  /** @param {(client: import("../../clients/web/dunlin.js").Client, user: string) => Promise<unknown>} end */
  const ending = (end) => lab.mean(async () => {
    const client = await site.connect({}, 1);
    await client.request("Console.join", "console");
    const user = await client.request("Console.me", null);
    return cpuOf(site, () => end(client, user));
  });
  return {
    "ours": ending(async (_, user) => assert.equal(await act("kick", user), 1)),
    "a request and a close": ending((client) => client.request("Console.repeat", null).then(() => client.close())),
  };
}

/** @param {Lab} lab @param {Cluster} cluster */
async function switchRooms(lab, { site }) {
  const client = await site.connect();
  lab.defer(() => client.close());
  let turn = 0;
  const enter = () => client.request("Zone.join", `zone-${turn++ % FEW}`);
  for (let zone = 0; zone < FEW; zone++) await enter();

  return {
    "ours": lab.cpu(site, enter),
    "a leave and a join": lab.cpu(site, () => leaveRoom(client, "Zone").then(enter)),
  };
}

/** A listed table changes its info, and the lobby shows that. The cost includes up to a second of idling. @param {Lab} lab @param {Cluster} cluster */
async function lobby(lab, { site, next }) {
  const { client, key } = next();
  const watcher = await site.connect();
  lab.defer(() => watcher.close());
  const list = watchRooms("Table", { client: watcher, filter: { isFeatured: true } });

  let round = 0;
  async function change() {
    await client.request("Table.rename", { isFeatured: true, round: ++round });
    await eventually(() => assert.equal(list.value?.rooms[key]?.info.round, round));
  }
  await change();

  /** Each run takes the same time, so that it includes the same idling. @param {() => Promise<unknown>} operation */
  const inOneSecond = (operation) => () => cpuOf(site, () => Promise.all([operation(), sleep(1000)]));
  return { ours: inOneSecond(change), idling: inOneSecond(async () => {}) };
}

/** @type {Row[]} */
export const FEATURES = [
  row("group/broadcast", broadcast, "by user ID"),
  row("group/count", count, "one user's sessions"),
  row("kick", kick, "a request and a close"),
  row("switch", switchRooms, "a leave and a join"),
  besideRequest("users.rooms", async ({ act, next }) => assert.equal((await act("rooms", next().user)).length, 1)),
  besideRequest("rooms.list", async ({ act }) => assert.equal((await act("list", FEW)).length, FEW)),
  besideRequest("rooms.saved", async ({ act }) => assert.equal((await act("saved", FEW)).length, FEW)),
  besideRequest("rooms.call", ({ act, next }) => act("call", next().key)),
  besideRequest("find-own-seat", async ({ next }) => {
    const { client, key } = next();
    assert.equal(await client.request("Table.find", null), key);
  }),
  { ...row("lobby", lobby, "idling"), isCold: true },
];
