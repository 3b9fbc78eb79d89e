// live-tables.mjs: what a live table costs its writer, and how long a bulk update delays another tenant's items.
// It starts PostgreSQL and one node.
//
// Usage: node --experimental-websocket bench/live-tables.mjs DUNLIN LOGS
import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { setTimeout as sleep } from "node:timers/promises";
import { promisify } from "node:util";
import { subscribe } from "../clients/web/channels.js";
import { NEWEST_DEFAULTS, connect } from "../clients/web/dunlin.js";
import { Launcher } from "../interop/processes/launcher.mjs";
import { startPostgres } from "../interop/processes/postgres.mjs";
import { eventually } from "../interop/processes/wait.mjs";

const ROWS = 10_000;
const RUNS = 7;
/** After this time, the benchmark stops waiting for a stalled queue. */
const PATIENCE_MS = 15_000;

const launcher = new Launcher("live-tables", process.argv[2], process.argv[3], { isTemporary: true });
const url = `postgres://dunlin:hunter2@${launcher.host}:5432/dunlin`;

/** Runs commands in one session, and returns their output. @param {string[]} commands */
async function psql(...commands) {
  const options = ["-XAtq", "--variable=ON_ERROR_STOP=1", ...commands.map((command) => `--command=${command}`)];
  const { stdout } = await promisify(execFile)("psql", [url, ...options], { env: { ...process.env, LC_ALL: "C" } });
  return stdout.trim();
}

async function createTables() {
  for (const table of ["unwatched", "keys", "whole_rows"]) {
    await psql(`CREATE TABLE ${table} (id int PRIMARY KEY, org_id text, title text, version int);
      CREATE INDEX ON ${table} (org_id);
      INSERT INTO ${table} SELECT n, 'bulk', repeat('x', 60), 0 FROM generate_series(1, ${ROWS}) n`);
  }
  await psql("SELECT dunlin.watch_table('keys', 'org:{org_id}'), dunlin.watch_table('whole_rows', 'org:{org_id}', '*')");
}

/** Returns the milliseconds of an update and its commit in a warm session. @param {string} table @param {number} rows */
async function timeUpdate(table, rows) {
  const update = `UPDATE ${table} SET version = version + 1 WHERE id <=`;
  const warmUp = Array.from({ length: 10 }, () => `${update} 1`);
  const output = await psql("TRUNCATE dunlin.queue", `VACUUM ANALYZE ${table}`, ...warmUp, "\\timing", `${update} ${rows}`);
  return Number(output.match(/Time: ([\d.]+)/)?.[1]);
}

/** @param {string} table @param {number} rows */
async function compareUpdates(table, rows) {
  const plain = [];
  const watched = [];
  for (let run = 0; run < RUNS; run++) {
    plain.push(await timeUpdate("unwatched", rows));
    watched.push(await timeUpdate(table, rows));
  }

  // Other load only adds time, so the fastest runs count.
  const plainMs = Math.min(...plain);
  const watchedMs = Math.min(...watched);
  const ratio = (watchedMs / plainMs).toFixed(2);
  console.log(`${table}, updating ${rows}: ${watchedMs} ms, unwatched ${plainMs} ms, ratio ${ratio}`);
}

/**
 * Sends another tenant's items from the commit of a bulk write until its queue is empty. Just before the commit, VACUUM
 * records that the queue has no rows.
 * @param {string} name
 * @param {string} bulk
 */
async function measureDelay(name, bulk) {
  const client = connect(launcher.url, { defaults: NEWEST_DEFAULTS });
  const channel = subscribe(client, `org:other/${name}`);
  /** @type {number[]} */
  const delays = [];
  channel.on("e", (sentAt) => delays.push(Date.now() - sentAt));
  await eventually(() => assert.equal(channel.status.state, "live"));

  // The statistics of the columns remain from earlier use.
  await psql(`SELECT dunlin.enqueue('org:bulk', 'e', '1') FROM generate_series(1, 1000);
    ANALYZE dunlin.queue; DELETE FROM dunlin.queue`);
  await psql("BEGIN", bulk, `\\! psql ${url} -Xqc 'VACUUM ANALYZE dunlin.queue'`, "COMMIT");

  const deadline = Date.now() + PATIENCE_MS;
  let sent = 0;
  let backlog;
  do {
    backlog = await psql(
      `SELECT dunlin.enqueue('org:other/${name}', 'e', to_json(extract(epoch FROM now()) * 1000))`,
      "SELECT count(*) FROM dunlin.queue WHERE channel = 'org:bulk'",
    );
    sent++;
    await sleep(50);
  } while ((backlog !== "0" || sent < 10) && Date.now() < deadline);
  while (delays.length < sent && Date.now() < deadline) await sleep(50);
  client.close();

  const longest = Math.max(0, ...delays).toFixed(0);
  console.log(`${name}, another tenant: ${delays.length} of ${sent} items arrived, after at most ${longest} ms`);
}

try {
  await startPostgres(launcher);
  const settings = {
    "node.defaults": NEWEST_DEFAULTS,
    "store.postgres_url": url,
    "channels.org.allow": "anyone",
    "channels.org.stored": "true",
    "channels.org.history": 1000,
  };
  launcher.describe = () => ({ listeners: ["clients", "admin"], settings });
  await launcher.start(0);
  await eventually(() => psql("SELECT dunlin.schema_version()"));
  await createTables();

  await measureDelay("keys", "UPDATE keys SET version = 1");
  await measureDelay("whole_rows", "UPDATE whole_rows SET version = 1");
  await measureDelay("enqueue", `SELECT dunlin.enqueue('org:bulk', 'e', '1', n) FROM generate_series(1, ${ROWS}) n`);

  await launcher.end(0, "SIGTERM");
  await compareUpdates("keys", 1);
  await compareUpdates("keys", 1000);
  await compareUpdates("keys", ROWS);
  await compareUpdates("whole_rows", 1000);
} finally {
  await launcher.close();
}
