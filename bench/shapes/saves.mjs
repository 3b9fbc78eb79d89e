// saves.mjs: the rows that save and load a room in a directory. 20,000 lines are 1.6 MB of JSON.
import assert from "node:assert/strict";
import { randomUUID } from "node:crypto";
import { setTimeout as sleep } from "node:timers/promises";
import { eventually } from "../../interop/processes/wait.mjs";
import { cpuOf } from "./cpu.mjs";
import { ENGINES, FLAT, against, roomsFile } from "./lab.mjs";

/** @import { Lab, Row } from "./lab.mjs" */

/** Longer than the room's `saveEvery`, so that each call is followed by its own save. */
const PAUSE_MS = 60;
const CALLS = 4;

/** Opens a room of rooms/ledger.ts until the row ends. @param {Lab} lab @param {string} engine @param {string} service @param {number} size */
async function open(lab, engine, service, size) {
  const settings = { ...ENGINES[engine], "scripts.main": roomsFile("ledger.ts"), "store.directory": "store" };
  const site = await lab.shared(`ledger-${engine}`, (site) => site.serve(settings));
  const key = randomUUID();
  /** @param {string} name */
  const call = (name, body = {}) => site.api("call", { route: `${service}.${name}`, key, body });

  await call("join", { room: key, size });
  lab.defer(() => call("end"));
  return { site, call };
}

/** The same data in `JSON.stringify` or `JSON.parse`, on the same engine. @param {Lab} lab @param {string} engine @param {string} name @param {number} size */
async function json(lab, engine, name, size) {
  const { site, call } = await open(lab, engine, "Baseline", size);
  return lab.cpu(site, () => call(name));
}

/** The CPU time of some calls, and of the saves that follow them. @param {Awaited<ReturnType<typeof open>>} room @param {string} name */
function callAndPause({ site, call }, name) {
  return cpuOf(site, async () => {
    for (let count = 0; count < CALLS; count++) {
      await call(name);
      await sleep(PAUSE_MS);
    }
  });
}

/** @param {string} engine @returns {Row[]} */
const onEngine = (engine) => [
  {
    name: `save/${engine}/changed`,
    sizes: [200, 20_000],
    counts: "lines",
    goals: [against("JSON")],
    async prepare(lab, size) {
      const room = await open(lab, engine, "Ledger", size);
      const saves = () => room.site.total("dunlin_room_saves_total");
      async function ours() {
        // A slow save can cover several calls.
        const before = await saves();
        const cpuUs = await callAndPause(room, "edit");
        await eventually(async () => assert((await saves()) > before, "the room isn't saved"));
        return cpuUs / ((await saves()) - before);
      }
      return { ours, JSON: await json(lab, engine, "stringify", size) };
    },
  },
  {
    name: `save/${engine}/unchanged`,
    sizes: [200, 20_000],
    counts: "lines",
    goals: [FLAT],
    async prepare(lab, size) {
      const room = await open(lab, engine, "Ledger", size);
      return { ours: async () => (await callAndPause(room, "count")) / CALLS, JSON: await json(lab, engine, "stringify", size) };
    },
  },
  {
    name: `load/${engine}`,
    sizes: [200, 20_000],
    counts: "lines",
    goals: [against("JSON")],
    async prepare(lab, size) {
      const { site, call } = await open(lab, engine, "Archive", size);
      async function ours() {
        await eventually(async () => assert.equal(await site.total('dunlin_rooms{service="Archive"}'), 0));
        return cpuOf(site, async () => assert.equal(await call("count"), size));
      }
      return { ours, JSON: await json(lab, engine, "parse", size) };
    },
  },
];

export const SAVES = Object.keys(ENGINES).flatMap(onEngine);
