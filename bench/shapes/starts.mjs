// starts.mjs: the rows that compile or generate code, at a node's start, for a new room, or in a command.
//
// Each start gets sources that no earlier one has seen, so a cache on the disk doesn't help it.
import assert from "node:assert/strict";
import { randomInt } from "node:crypto";
import { mkdirSync } from "node:fs";
import { stripTypeScriptTypes } from "node:module";
import { join } from "node:path";
import { get } from "../../interop/processes/launcher.mjs";
import { residentBytes } from "../arena/kernel.mjs";
import { commandCpu, cpuOf, lifetimeCpu } from "./cpu.mjs";
import { ENGINES, FLAT, against, atMost } from "./lab.mjs";
import { range } from "./rooms/samples.mjs";

/** @import { Lab, Row, Site } from "./lab.mjs" */

const FUNCTION_LINES = 10;
const FILE_LINES = 100;
/** The rooms that one run opens. Each stays in memory. */
const ROOMS = 10;
const MEMORY_BATCHES = 10;

/** @param {string} name @param {number} bonus */
const typedFunction = (name, bonus) => `export function ${name}(hand: { rank: number; suit: string }[], trump: string): number {
  let total: number = ${bonus};
  for (const { rank, suit } of hand) {
    const weight = suit === trump ? 2 : 1;
    total += Math.min(rank, 10) * weight;
  }
  if (total > 21) return 0;
  return total;
}

`;

/** Returns new TypeScript sources with this many lines in all. @param {number} lines */
function sources(lines) {
  const salt = randomInt(2 ** 30);
  const functions = (/** @type {number} */ file) => range(FILE_LINES / FUNCTION_LINES, (index) => typedFunction(`score${file}_${index}`, salt + index));
  return range(lines / FILE_LINES, (file) => functions(file).join(""));
}

/** Writes a project whose room imports all files. @param {Site} site @param {string[]} files */
function writeProject(site, files) {
  files.forEach((text, index) => site.write(`rules${index}.ts`, text));
  const imports = files.map((_, index) => `import * as rules${index} from "./rules${index}.ts";`);
  site.write("rooms.ts", `import { Room } from "dunlin";
${imports.join("\n")}
const RULES: any[] = [${files.map((_, index) => `rules${index}`)}];
export class Game extends Room {
  messages = { score: (_: unknown, file: number) => RULES[file][\`score\${file}_0\`]([], "hearts") };
}`);
  return { "scripts.main": "rooms.ts" };
}

/** The CPU time of a node until it has served each of these public files. @param {Lab} lab @param {string[]} files */
async function startWithPages(lab, files) {
  const site = lab.site("pages");
  mkdirSync(join(site.folder, "public"));
  files.forEach((text, index) => site.write(`public/${index}.ts`, text));
  await site.serve({ ...writeProject(site, []), "scripts.public": "public" });

  for (const index of files.keys()) {
    assert.doesNotMatch(await get(`http://${site.address(0, "clients")}/${index}.ts`), /: number/);
  }
  return lifetimeCpu(site.pids[0]);
}

/** @param {Lab} lab @param {number} lines */
function stripping(lab, lines) {
  const files = sources(lines);
  const strip = () => files.forEach((text) => stripTypeScriptTypes(text));
  // The first call loads the compiler.
  strip();
  return lab.ownCpu(strip);
}

/** Returns a function that opens some rooms of a project. @param {Lab} lab @param {string} engine @param {number} lines */
function opener(lab, engine, lines) {
  return lab.shared(`opening-${engine}-${lines}`, async (site) => {
    await site.serve({ ...ENGINES[engine], ...writeProject(site, sources(lines)) });
    const client = await site.connect();
    let count = 0;
    async function open() {
      for (let index = 0; index < ROOMS; index++) await client.request("Game.join", `room-${count++}`);
    }
    return { pids: site.pids, open };
  });
}

/** An API document in the form of `dunlin gen json`. @param {number} routes */
function apiDocument(routes) {
  const properties = { table: { type: "string" }, seat: { type: "integer" }, cards: { type: "array", items: { type: "string" } } };
  const type = { type: "object", properties, required: ["table", "seat"] };
  /** @param {number} index */
  const route = (index) => ({ kind: "request", docs: "Plays a card.", errors: {}, in: { $ref: `#/$defs/Move${index}` }, out: { type: "string" } });

  return JSON.stringify({
    dunlin_api: 1,
    name: "shapes",
    $defs: Object.fromEntries(range(routes, (index) => [`Move${index}`, type])),
    routes: Object.fromEntries(range(routes, (index) => [`Table${Math.floor(index / 10)}.play${index}`, route(index)])),
    events: {},
    rooms: {},
    channels: {},
  });
}

/** @type {Row[]} */
export const STARTS = [
  {
    name: "start/public",
    sizes: [5, 500],
    counts: "files",
    goals: [against("one file", 1.5), against("Node's stripping")],
    isCold: true,
    prepare: async (lab, size) => ({
      "ours": () => startWithPages(lab, sources(size * FILE_LINES)),
      "one file": () => startWithPages(lab, [sources(size * FILE_LINES).join("")]),
      "Node's stripping": stripping(lab, size * FILE_LINES),
    }),
  },
  {
    name: "start/quickjs",
    sizes: [500, 50_000],
    counts: "lines",
    goals: [against("Node's stripping")],
    isCold: true,
    async prepare(lab, size) {
      async function ours() {
        const site = lab.site("start");
        await site.serve(writeProject(site, sources(size)));
        return lifetimeCpu(site.pids[0]);
      }
      return { ours, "Node's stripping": stripping(lab, size) };
    },
  },
  {
    name: "start/dev",
    sizes: [500, 50_000],
    counts: "lines",
    goals: [against("Node's stripping")],
    isCold: true,
    async prepare(lab, size) {
      async function ours() {
        const site = lab.site("dev");
        writeProject(site, sources(size));
        site.write("dunlin.toml", `clients.listen = ["${site.address(0, "clients")}"]\nadmin.listen = "${site.address(0, "admin")}"\n`);
        await site.run("dev", [lab.dunlin, "dev", "rooms.ts", "--port=0"], async () => assert.match(site.log("dev"), /Ctrl-C/));
        return lifetimeCpu(site.pidOf("dev"));
      }
      return { ours, "Node's stripping": stripping(lab, size) };
    },
  },
  {
    name: "open/quickjs/cpu",
    sizes: [500, 50_000],
    counts: "lines",
    goals: [atMost(1000), against("on Node")],
    async prepare(lab, size) {
      /** @param {Awaited<ReturnType<typeof opener>>} server */
      const cpu = (server) => async () => (await cpuOf(server, server.open)) / ROOMS;
      return { "ours": cpu(await opener(lab, "quickjs", size)), "on Node": cpu(await opener(lab, "node", size)) };
    },
  },
  {
    name: "open/quickjs/memory",
    sizes: [500, 50_000],
    counts: "lines",
    unit: "bytes",
    goals: [FLAT],
    isCold: true,
    async prepare(lab, size) {
      const { pids, open } = await opener(lab, "quickjs", size);
      async function ours() {
        const before = residentBytes(pids);
        // A few small rooms fit into memory that the allocator has already.
        for (let batch = 0; batch < MEMORY_BATCHES; batch++) await open();
        return (residentBytes(pids) - before) / (MEMORY_BATCHES * ROOMS);
      }
      return { ours };
    },
  },
  {
    name: "gen/ts",
    sizes: [50, 5000],
    counts: "routes",
    goals: [against("JSON")],
    async prepare(lab, size) {
      const site = lab.site("gen");
      const text = apiDocument(size);
      site.write("api.json", text);
      return {
        ours: () => commandCpu(site.folder, lab.dunlin, "gen", "--from", "api.json", "ts"),
        JSON: lab.ownCpu(() => JSON.stringify(JSON.parse(text))),
      };
    },
  },
];
