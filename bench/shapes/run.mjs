// run.mjs: the area `shapes`. It measures inputs that could be slow at two sizes, beside their baselines, and prints
// whether they meet their goals. A missed goal is no failure, but a row that throws is.
//
// Usage: node bench/shapes/run.mjs DUNLIN [--only NAME]... [--runs N] [--quick] [--out FOLDER]
import assert from "node:assert/strict";
import { appendFileSync, mkdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { parseArgs } from "node:util";
import { API, QUEUES } from "./api.mjs";
import { CALLS } from "./calls.mjs";
import { FEATURES } from "./features.mjs";
import { HTTP } from "./http.mjs";
import { Lab } from "./lab.mjs";
import { LOGINS } from "./logins.mjs";
import { REPLICATED } from "./replicated.mjs";
import { SAVES } from "./saves.mjs";
import { STARTS } from "./starts.mjs";
import { STORES } from "./stores.mjs";
import { SYNC } from "./sync.mjs";
import { HEAD, jsonLines, tableLines } from "./table.mjs";

/** @import { Row } from "./lab.mjs" */
/** @import { Readings } from "./table.mjs" */

const FAMILIES = [SYNC, CALLS, SAVES, STARTS, API, QUEUES, LOGINS, HTTP, STORES, REPLICATED, FEATURES];

const ROW_TIMEOUT_MS = 300_000;

const { values: options, positionals } = parseArgs({
  allowPositionals: true,
  options: {
    only: { type: "string", multiple: true, default: [""] },
    runs: { type: "string" },
    quick: { type: "boolean", default: false },
    out: { type: "string", default: "target/bench" },
  },
});
assert(positionals.length === 1, "pass the path of the `dunlin` command");

/** The sides take turns, so that other load affects all of them. @param {Lab} lab @param {Row} row @param {number} size */
async function measure(lab, row, size) {
  const sides = Object.entries(await row.prepare(lab, size));
  const runs = options.quick ? 1 : Number(options.runs ?? (row.isCold ? 1 : 3));
  if (!options.quick && !row.isCold) {
    for (const [, read] of sides) await read();
  }

  /** @type {Readings} */
  const readings = Object.fromEntries(sides.map(([name]) => [name, []]));
  for (let run = 0; run < runs; run++) {
    for (const [name, read] of sides) readings[name].push(await read());
  }
  return readings;
}

/** @param {Lab} lab @param {Row} row */
async function runRow(lab, row) {
  const results = [];
  for (const size of options.quick ? row.sizes.slice(0, 1) : row.sizes) {
    results.push(await measure(lab, row, size).finally(() => lab.endRow()));
  }
  console.log(tableLines(row, results).join("\n"));
  appendFileSync(resultsFile, jsonLines(row, results).join(""));
}

/** @param {Row} row */
const isSelected = ({ name, isLong }) => options.only.some((part) => name.includes(part)) && !(options.quick && isLong);
const families = FAMILIES.map((rows) => rows.filter(isSelected));
assert(families.flat().length > 0, "no row has such a name");

const resultsFile = join(options.out, "shapes.jsonl");
mkdirSync(options.out, { recursive: true });
writeFileSync(resultsFile, "");
console.log(HEAD);

let hasFailed = false;
for (const rows of families) {
  const lab = new Lab(positionals[0], join(options.out, "shapes"), options.quick);
  for (const row of rows) {
    const timeout = sleep(ROW_TIMEOUT_MS).then(() => assert.fail("the row has timed out"));
    await Promise.race([runRow(lab, row), timeout]).catch((error) => {
      hasFailed = true;
      console.error(`failed: ${row.name}:`, error);
    });
  }
  await lab.close();
}

console.log(`\n${resultsFile} after ${Math.round(performance.now() / 1000)} s`);
process.exit(hasFailed ? 1 : 0);
