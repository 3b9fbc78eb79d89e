// calls.mjs: the rows of a room's methods and payloads. Each cost includes one request and its response.
import assert from "node:assert/strict";
import { randomUUID } from "node:crypto";
import { enterColyseus } from "./colyseus.mjs";
import { ENGINES, FLAT, against, roomsFile, times } from "./lab.mjs";
import { line, range } from "./rooms/samples.mjs";

/** @import { Lab, Row } from "./lab.mjs" */

/** Enters a room of rooms/desk.ts until the row ends. @param {Lab} lab @param {string} engine */
async function enter(lab, engine, key = String(randomUUID())) {
  const site = await lab.shared(`desk-${engine}`, async (site) => {
    await site.serve({ ...ENGINES[engine], "scripts.main": roomsFile("desk.ts") });
    const client = await site.connect();
    await client.request("Desk.join", "warm-up");
    await lab.warmUp(() => client.request("Desk.relay", 1));
    return site;
  });

  const client = await site.connect();
  lab.defer(() => client.close());
  await client.request("Desk.join", key);
  return { pids: site.pids, request: (/** @type {string} */ name, /** @type {unknown} */ body) => client.request(`Desk.${name}`, body) };
}

/** Sends the same message to a room of each server. @param {Lab} lab @param {string} engine @param {string} name @param {unknown} body */
async function compare(lab, engine, name, body) {
  const ours = await enter(lab, engine);
  const theirs = await enterColyseus(lab, "Desk", "");
  assert.deepEqual((await ours.request(name, body)) ?? null, (await theirs.request(name, body)) ?? null);
  return { ours: lab.cpu(ours, () => ours.request(name, body)), Colyseus: lab.cpu(theirs, () => theirs.request(name, body)) };
}

/** @param {string} engine @returns {Row[]} */
const onBothEngines = (engine) => [
  {
    name: `call/${engine}`,
    sizes: [10, 1000],
    counts: "bytes",
    goals: [against("Colyseus")],
    prepare: (lab, size) => compare(lab, engine, "relay", "x".repeat(size)),
  },
  {
    name: `echo/${engine}`,
    sizes: [6, 600],
    counts: "lines",
    goals: [against("Colyseus")],
    prepare: (lab, size) => compare(lab, engine, "echo", range(size, line)),
  },
];

/** @type {Row[]} */
export const CALLS = [
  ...Object.keys(ENGINES).flatMap(onBothEngines),
  {
    name: "timers/set",
    sizes: [6, 60],
    counts: "timers",
    goals: [against("Colyseus")],
    prepare: (lab, size) => compare(lab, "node", "setTimers", size),
  },
  {
    name: "timers/one",
    // A room can have 64.
    sizes: [1, 60],
    counts: "pending",
    goals: [FLAT],
    async prepare(lab, size) {
      const desk = await enter(lab, "node");
      await desk.request("setTimers", size);
      return { ours: lab.cpu(desk, () => desk.request("setTimers", 1)) };
    },
  },
  {
    name: "clients/length",
    sizes: [10, 1000],
    counts: "clients",
    goals: [FLAT, against("Colyseus")],
    async prepare(lab, size) {
      const key = randomUUID();
      const [ours] = await times(size, () => enter(lab, "node", key));
      // Colyseus opens a room for each client that arrives before the first room exists.
      const theirs = await enterColyseus(lab, "Desk", "", key);
      await times(size - 1, () => enterColyseus(lab, "Desk", "", key));

      /** @param {typeof ours} desk */
      const count = (desk) => lab.cpu(desk, async () => assert.equal(await desk.request("count", null), size));
      return { ours: count(ours), Colyseus: count(theirs) };
    },
  },
];
