// sync.mjs: the rows of synchronized state. A round is one request, one change, and its patch.
import assert from "node:assert/strict";
import { randomUUID } from "node:crypto";
import { joinRoom } from "../../clients/web/room.js";
import { enterColyseus } from "./colyseus.mjs";
import { ENGINES, FLAT, against, perEntry, roomsFile } from "./lab.mjs";

/** @import { Lab, Row, Site } from "./lab.mjs" */

/** Enters a new room of rooms/worlds.ts. @param {Site} site @param {string} key */
async function enter(site, key) {
  let received = 0;
  class CountingSocket extends WebSocket {
    /** @param {string} url */
    constructor(url) {
      super(url);
      this.addEventListener("message", ({ data }) => (received += data.byteLength));
    }
  }
  const client = await site.connect({ WebSocket: CountingSocket });
  const room = await joinRoom("World", { client, key: `${key}:${randomUUID()}`, create: true }).ready();

  let handlePatch = () => {};
  room.subscribe(() => handlePatch());
  const round = () => Promise.all([new Promise((resolve) => (handlePatch = () => resolve(undefined))), room.request("step")]);
  return { pids: site.pids, room, round, received: () => received };
}

/** @param {Lab} lab @param {string} engine */
function serveWorlds(lab, engine) {
  return lab.shared(`worlds-${engine}`, async (site) => {
    await site.serve({ ...ENGINES[engine], "scripts.main": roomsFile("worlds.ts"), "clients.guests": "true" });
    await lab.warmUp((await enter(site, "nested:10")).round);
    return site;
  });
}

/** Opens a world, and checks the client's copy of it after the row. @param {Lab} lab @param {string} engine @param {string} key */
async function open(lab, engine, key) {
  const world = await enter(await serveWorlds(lab, engine), key);
  lab.defer(async () => {
    assert.deepEqual(JSON.parse(JSON.stringify(world.room.value?.data)), await world.room.request("data"));
    world.room.client.close();
  });
  return world;
}

/** The least work that reads a whole state: `JSON.stringify` on the same engine. @param {Lab} lab @param {string} engine @param {string} key */
async function stringify(lab, engine, key) {
  const site = await serveWorlds(lab, engine);
  const client = await site.connect();
  lab.defer(() => client.close());
  await client.request("HiddenWorld.join", `${key}:${randomUUID()}`);
  return lab.cpu(site, () => client.request("HiddenWorld.stringify"));
}

/** @typedef {{ pids: string[], round: () => Promise<unknown>, received: () => number }} World */

/** @param {Lab} lab @param {World} world */
const cpu = (lab, world) => lab.cpu(world, world.round);

/** The bytes that a client receives per round, including the response. @param {Lab} lab @param {World} world */
function bytes(lab, { round, received }) {
  return lab.per(() => {
    const before = received();
    return () => received() - before;
  }, round);
}

/**
 * A change in a large state, which the engine must scan because it has no `version`.
 * @param {string} engine @param {string} shape @param {string} [inPlace] the shape that edits such data in place
 * @returns {Row}
 */
function scan(engine, shape, inPlace) {
  return {
    name: `round/${engine}/${shape}`,
    sizes: shape === "bytes" ? [1000, 100_000] : [100, 10_000],
    counts: "entries",
    goals: [perEntry("JSON"), ...(inPlace ? [against("in place", 1.5)] : [])],
    prepare: async (lab, size) => ({
      "ours": cpu(lab, await open(lab, engine, `${shape}:${size}`)),
      "JSON": await stringify(lab, engine, `${shape}:${size}`),
      ...(inPlace && { "in place": cpu(lab, await open(lab, engine, `${inPlace}:${size}`)) }),
      "Colyseus": cpu(lab, await enterColyseus(lab, "World", `${shape}:${size}`)),
    }),
  };
}

/** @param {string} engine @returns {Row} */
function smallRound(engine) {
  return {
    name: `round/${engine}/small`,
    sizes: [10, 100],
    counts: "entries",
    goals: [against("Colyseus")],
    prepare: async (lab, size) => ({
      ours: cpu(lab, await open(lab, engine, `nested:${size}`)),
      Colyseus: cpu(lab, await enterColyseus(lab, "World", `nested:${size}`)),
    }),
  };
}

/** @type {Row[]} */
export const SYNC = [
  {
    name: "patch/burst",
    sizes: [50, 5000],
    counts: "lines",
    unit: "bytes",
    goals: [against("Colyseus")],
    prepare: async (lab, size) => ({
      ours: bytes(lab, await open(lab, "node", `burst:${size}`)),
      Colyseus: bytes(lab, await enterColyseus(lab, "World", `burst:${size}`)),
    }),
  },
  {
    name: "patch/movers",
    sizes: [100, 1000],
    counts: "movers",
    unit: "bytes",
    goals: [against("none replaced", 1.5)],
    prepare: async (lab, size) => ({
      "ours": bytes(lab, await open(lab, "node", `movers-replaced:${size}`)),
      "none replaced": bytes(lab, await open(lab, "node", `movers:${size}`)),
    }),
  },
  {
    name: "patch/moved",
    sizes: [50, 5000],
    counts: "lines",
    unit: "bytes",
    goals: [FLAT],
    prepare: async (lab, size) => ({ ours: bytes(lab, await open(lab, "node", `moved:${size}`)) }),
  },
  smallRound("node"),
  scan("node", "nested"),
  scan("node", "strings"),
  scan("node", "push", "lines"),
  scan("node", "capped", "lines"),
  scan("node", "object-key", "object"),
  scan("node", "map-key", "map"),
  scan("node", "set-key", "strings"),
  scan("node", "bytes", "numbers"),
  smallRound("quickjs"),
  scan("quickjs", "nested"),
  scan("quickjs", "capped"),
  {
    name: "client/each",
    sizes: [100, 10_000],
    counts: "lines",
    goals: [against("no each")],
    async prepare(lab, size) {
      const followed = await open(lab, "node", `capped:${size}`);
      const plain = await open(lab, "node", `capped:${size}`);
      const ignore = () => {};
      followed.room.each((view) => view.data, { added: ignore, changed: ignore, removed: ignore });
      return { "ours": lab.ownCpu(followed.round), "no each": lab.ownCpu(plain.round) };
    },
  },
];
