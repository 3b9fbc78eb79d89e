// live-tables.mjs: what a live table costs its writer, and how long a bulk update delays another tenant's items.
// It starts the PostgreSQL that `pg_config` names, and one node. CPU times come from Linux's /proc.
//
// Usage: node bench/live-tables.mjs DUNLIN LOGS
import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { setTimeout as sleep } from "node:timers/promises";
import { promisify } from "node:util";
import { subscribe } from "../clients/web/channels.js";
import { connect } from "../clients/web/dunlin.js";
import { Launcher } from "../interop/processes/launcher.mjs";
import { startPostgres } from "../interop/processes/postgres.mjs";
import { eventually } from "../interop/processes/wait.mjs";

const ROWS = 10_000;
const RUNS = 15;
const PARTITIONED = ["partitioned", "unwatched_partitioned"];
const TYPED_COLUMNS = "status status DEFAULT 'open', changed timestamptz DEFAULT now(), labels jsonb DEFAULT '[1]'";
const TEXT_COLUMNS = Array.from({ length: 40 }, (_, index) => `text${index} text DEFAULT 'some text'`).join(", ");
/** The further columns of the tables whose rows are published whole. */
const ROW_SHAPES = {
  narrow: "title text DEFAULT 'some text'",
  typed: TYPED_COLUMNS,
  wide: TEXT_COLUMNS,
  wide_typed: `${TEXT_COLUMNS}, ${TYPED_COLUMNS}`,
};
/** The CPU time of the session's server process, in nanoseconds. The kernel updates it when the process sleeps. */
const READ_CPU = "SELECT split_part(pg_read_file('/proc/self/schedstat', 0, 99), ' ', 1) FROM pg_sleep(0.001)";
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
  const columns = "id int PRIMARY KEY, org_id text REFERENCES orgs, title text, version int";
  await psql(`CREATE TABLE orgs (id text PRIMARY KEY, name text);
    INSERT INTO orgs SELECT n::text, n::text FROM generate_series(1, 1000) n UNION ALL VALUES ('bulk', 'bulk');
    ANALYZE orgs`);
  for (const table of PARTITIONED) {
    await psql(`CREATE TABLE ${table} (${columns}) PARTITION BY HASH (id)`);
    for (let part = 0; part < 4; part++) {
      await psql(`CREATE TABLE ${table}_${part} PARTITION OF ${table} FOR VALUES WITH (MODULUS 4, REMAINDER ${part})`);
    }
  }

  for (const table of ["unwatched", "keys", "whole_rows", "joined", "on_path", "bare_trigger", ...PARTITIONED]) {
    await psql(`CREATE TABLE IF NOT EXISTS ${table} (${columns});
      CREATE INDEX ON ${table} (org_id);
      INSERT INTO ${table} SELECT n, 'bulk', repeat('x', 60), 0 FROM generate_series(1, ${ROWS}) n`);
  }

  await psql(`CREATE TABLE children (parent int REFERENCES on_path);
    SELECT dunlin.watch_table('keys', 'org:{org_id}'), dunlin.watch_table('whole_rows', 'org:{org_id}', '*'),
      dunlin.watch_table('joined', 'org:{orgs.name}'), dunlin.watch_table('children', 'org:{on_path.org_id}'),
      dunlin.watch_table('partitioned', 'org:{org_id}')`);

  // The least that any trigger costs.
  await psql(`CREATE FUNCTION bare() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN
      INSERT INTO dunlin.queue (channel, source, event, body) VALUES ('org:bulk', 'bare', 'reload', '{}');
      RETURN NULL;
    END $$;
    CREATE TRIGGER bare AFTER UPDATE ON bare_trigger EXECUTE FUNCTION bare()`);
}

/** Creates a table with `watch_table` and one with a trigger of its own for each of `ROW_SHAPES`. */
async function createRowTables() {
  await psql(`CREATE TYPE status AS ENUM ('open');
    CREATE FUNCTION by_hand() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN
      PERFORM dunlin.enqueue('org:' || NEW.org_id, 'row',
        json_build_object('table', TG_TABLE_NAME, 'key', json_build_object('id', NEW.id), 'row', to_json(NEW)));
      RETURN NULL;
    END $$`);

  for (const [shape, columns] of Object.entries(ROW_SHAPES)) {
    for (const table of [`rows_${shape}`, `by_hand_${shape}`]) {
      await psql(`CREATE TABLE ${table} (id int PRIMARY KEY, org_id text, version int, ${columns});
        INSERT INTO ${table} SELECT n, 'bulk', 0 FROM generate_series(1, 2000) n`);
    }
    await psql(`SELECT dunlin.watch_table('rows_${shape}', 'org:{org_id}', '*');
      CREATE TRIGGER by_hand AFTER UPDATE ON by_hand_${shape} FOR EACH ROW EXECUTE FUNCTION by_hand()`);
  }
}

/**
 * Returns the database's CPU milliseconds for an update and its commit, in a warm session.
 * @param {string} table
 * @param {number} rows
 * @param {boolean} isPrepared
 */
async function timeUpdate(table, rows, isPrepared) {
  const text = `UPDATE ${table} SET version = version + 1 WHERE id ${rows === 1 ? "=" : "<="}`;
  /** @param {number} id */
  const update = (id) => (isPrepared ? `EXECUTE change(${id})` : `${text} ${id}`);
  const setup = ["TRUNCATE dunlin.queue", `VACUUM ANALYZE ${table}`, `PREPARE change AS ${text} $1`];
  const warmUp = Array.from({ length: 10 }, () => update(1));
  const updates = rows === 1 ? Array.from({ length: 500 }, (_, index) => update(index + 1)) : [update(rows)];

  const output = await psql(...setup, ...warmUp, READ_CPU, ...updates, READ_CPU);
  const [before, after] = output.split("\n").map(Number);
  return (after - before) / 1e6 / updates.length;
}

/** @param {number[]} values */
const median = (values) => [...values].sort((a, b) => a - b)[Math.floor(values.length / 2)].toPrecision(3);

/** The tables take turns, so that other load affects both. @param {string} table @param {number} rows */
async function compareUpdates(table, rows, { isPrepared = false, baseline = "unwatched" } = {}) {
  const plain = [];
  const watched = [];
  const ratios = [];
  for (let run = 0; run < RUNS; run++) {
    plain.push(await timeUpdate(baseline, rows, isPrepared));
    watched.push(await timeUpdate(table, rows, isPrepared));
    ratios.push(watched[run] / plain[run]);
  }

  const name = `${table}, updating ${rows}${isPrepared ? ", prepared" : ""}`;
  console.log(`${name}: ${median(watched)} ms of CPU, ${baseline} ${median(plain)} ms, ratio ${median(ratios)}`);
}

/**
 * Sends another tenant's items from the commit of a bulk write until its queue is empty. Just before the commit, VACUUM
 * records that the queue has no rows.
 * @param {string} name
 * @param {string} bulk
 */
async function measureDelay(name, bulk) {
  const client = connect(launcher.url);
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
    "store.postgres_url": url,
    "channels.org.allow": "anyone",
    "channels.org.stored": "true",
    "channels.org.history": 1000,
  };
  launcher.describe = () => ({ listeners: ["clients", "admin"], settings });
  await launcher.start(0);
  await eventually(() => psql("SELECT dunlin.schema_version()"));
  await createTables();
  await createRowTables();

  await measureDelay("keys", "UPDATE keys SET version = 1");
  await measureDelay("joined", "UPDATE joined SET version = 1");
  await measureDelay("whole_rows", "UPDATE whole_rows SET version = 1");
  await measureDelay("enqueue", `SELECT dunlin.enqueue('org:bulk', 'e', '1', n) FROM generate_series(1, ${ROWS}) n`);

  await launcher.end(0, "SIGTERM");
  for (const isPrepared of [false, true]) {
    for (const table of ["keys", "joined", "on_path", "bare_trigger"]) await compareUpdates(table, 1, { isPrepared });
    await compareUpdates("partitioned", 1, { isPrepared, baseline: "unwatched_partitioned" });
  }
  await compareUpdates("keys", 1000);
  await compareUpdates("keys", ROWS);
  await compareUpdates("joined", ROWS);
  for (const shape of Object.keys(ROW_SHAPES)) {
    for (const rows of [1, 1000]) await compareUpdates(`rows_${shape}`, rows, { baseline: `by_hand_${shape}` });
  }
} finally {
  await launcher.close();
}
