// stores.mjs: the rows of stored channels, in a directory and in PostgreSQL. The database's CPU time counts too.
import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { randomUUID } from "node:crypto";
import { join } from "node:path";
import { promisify } from "node:util";
import { query, startPostgres } from "../../interop/processes/postgres.mjs";
import { eventually } from "../../interop/processes/wait.mjs";
import { commandCpu, cpuOf, lifetimeCpu } from "./cpu.mjs";
import { FLAT, against, times } from "./lab.mjs";
import { line, range } from "./rooms/samples.mjs";

/** @import { Lab, Row, Site } from "./lab.mjs" */

const CHANNELS = { "channels.log.allow": "anyone", "channels.log.stored": "true", "channels.log.history": 10_000 };
const PAGE = 100;
/** The CPU time of the session's server process, in nanoseconds. The kernel updates it when the process sleeps. */
const READ_CPU = "SELECT 'cpu', split_part(pg_read_file('/proc/self/schedstat', 0, 99), ' ', 1) FROM pg_sleep(0.001)";

/** Creates copies of the store's tables, with their indexes, and fills one with channels. @param {number} count */
const copyTables = (count) => [
  "DROP TABLE IF EXISTS plain_channels, plain_items",
  "CREATE TABLE plain_channels (LIKE dunlin.channels INCLUDING ALL) WITH (fillfactor = 80)",
  "CREATE TABLE plain_items (LIKE dunlin.items INCLUDING ALL)",
  `INSERT INTO plain_channels (name, last, time_us) SELECT 'log:many-' || n, 0, 0 FROM generate_series(1, ${count}) n`,
];
/** The least that numbered items need, in one statement: it advances each channel's position, and stores the item. */
const APPEND_TO_COPIES = `WITH advanced AS (UPDATE plain_channels SET last = last + 1, time_us = time_us + 1 RETURNING *)
  INSERT INTO plain_items (channel, number, time_us, previous_us, is_json, event, body)
  SELECT name, last, time_us, time_us - 1, true, 'said', '${JSON.stringify(line(0))}' FROM advanced`;

/** @param {Site} site */
export const databaseUrl = (site, name = "dunlin") => `postgres://dunlin:hunter2@${site.host}:5432/${name}`;

/** A node with its database. @param {Lab} lab */
function onPostgres(lab) {
  return lab.shared("database", async (site) => {
    await startPostgres(site);
    site.pids.push(site.pidOf("postgres"));
    await site.serve({ ...CHANNELS, "store.postgres_url": databaseUrl(site) });
    await eventually(() => query(site, "SELECT dunlin.schema_version()"));
    return site;
  });
}

/** @param {Lab} lab */
const inDirectory = (lab) => lab.site("directory").serve({ ...CHANNELS, "store.directory": "store" });

/** The database's CPU time for each of some statements, in a session that has run `setup`. @param {Site} site @param {string[]} setup @param {string[]} statements */
async function sqlCpu(site, setup, statements) {
  const commands = [...setup, READ_CPU, ...statements, READ_CPU].map((command) => `--command=${command}`);
  const { stdout } = await promisify(execFile)("psql", [databaseUrl(site), "-XAtq", "--variable=ON_ERROR_STOP=1", ...commands]);
  const [before, after] = [...stdout.matchAll(/^cpu\|(\d+)$/gm)].map(([, time]) => Number(time));
  return (after - before) / 1000 / statements.length;
}

/** Publishes numbered items to each channel. @param {Site} site @param {string[]} channels @param {number} count */
const fill = (site, channels, count) => times(count, (id) => site.api("publish", { channels, event: "said", body: line(id), id: `${id}` }));

/** Fills a channel, and measures the erasure of an old item, which a new one replaces. @param {Lab} lab @param {Site} site @param {number} count */
async function erasure(lab, site, count) {
  const channel = `log:${randomUUID()}`;
  await fill(site, [channel], count);

  let next = count;
  return lab.mean(async () => {
    const id = `${next - count / 2}`;
    const cpuUs = await cpuOf(site, async () => assert.equal((await site.api("erase", { channel, id })).count, 1));
    await site.api("publish", { channel, event: "said", body: line(next), id: `${next++}` });
    return cpuUs;
  });
}

/** `dunlin store copy` into an empty schema, and `COPY` of the same items into a table with the same indexes. @param {Lab} lab @param {number} channels @param {number} items */
async function copy(lab, channels, items) {
  const database = await onPostgres(lab);
  const source = await inDirectory(lab);
  await fill(source, range(channels, (index) => `log:${index}`), items);
  await source.stop(0);

  /** The command's CPU time, and that of the sessions that it opens. @param {string[]} command */
  async function cpu(...command) {
    const before = await lifetimeCpu(database.pidOf("postgres"));
    return (await commandCpu(source.folder, ...command)) + (await lifetimeCpu(database.pidOf("postgres"))) - before;
  }

  let url = "";
  const psql = (/** @type {string} */ command) => cpu("psql", url, "-Xq", "--variable=ON_ERROR_STOP=1", `--command=${command}`);
  async function ours() {
    const name = `copy_${randomUUID().slice(0, 8)}`;
    await query(database, `CREATE DATABASE ${name}`);
    url = databaseUrl(database, name);
    source.write("url", url);
    source.write("schema.sql", (await promisify(execFile)(lab.dunlin, ["store", "sql"])).stdout);
    await psql("\\i schema.sql");
    return cpu(lab.dunlin, "store", "copy", join(source.folder, "store"), "--url-file=url");
  }
  async function sql() {
    await psql("\\copy dunlin.items TO items.txt");
    await psql("DROP TABLE IF EXISTS plain; CREATE TABLE plain (LIKE dunlin.items INCLUDING ALL)");
    return psql("\\copy plain FROM items.txt");
  }
  return { ours, SQL: sql };
}

/** @type {Row[]} */
export const STORES = [
  {
    name: "erase/directory",
    sizes: [100, 10_000],
    counts: "items",
    goals: [FLAT, against("in PostgreSQL")],
    prepare: async (lab, size) => ({
      "ours": await erasure(lab, await inDirectory(lab), size),
      "in PostgreSQL": await erasure(lab, await onPostgres(lab), size),
    }),
  },
  {
    name: "postgres/publish",
    sizes: [100, 10_000],
    counts: "channels",
    unit: "µs each",
    goals: [against("temporary table")],
    async prepare(lab, size) {
      const site = await onPostgres(lab);
      const channels = range(size, (index) => `log:many-${index}`);
      const publish = lab.cpu(site, () => site.api("publish", { channels, event: "said", body: line(0) }));

      const columns = "channel text, number bigint, body text";
      const insert = `INSERT INTO plain SELECT 'log:many-' || n, 1, '${JSON.stringify(line(0))}' FROM generate_series(1, ${size}) n`;
      /** @param {string} table */
      const inserting = (table) => async () => (await sqlCpu(site, ["DROP TABLE IF EXISTS plain", table], [insert])) / size;
      return {
        "ours": async () => (await publish()) / size,
        "temporary table": inserting(`CREATE TEMPORARY TABLE plain (${columns})`),
        "table with a key": inserting(`CREATE TABLE plain (${columns}, PRIMARY KEY (channel, number))`),
        "the same tables": async () => (await sqlCpu(site, copyTables(size), [APPEND_TO_COPIES])) / size,
      };
    },
  },
  {
    name: "postgres/history",
    sizes: [1000, 100_000],
    counts: "items",
    goals: [against("SQL"), FLAT],
    async prepare(lab, size) {
      const site = await onPostgres(lab);
      const channel = `log:${randomUUID()}`;
      await query(site, `SELECT count(dunlin.enqueue('${channel}', 'said', '${JSON.stringify(line(0))}')) FROM generate_series(1, ${size})`);
      await eventually(async () => assert.equal(Number(await query(site, "SELECT count(*) FROM dunlin.queue")), 0), 120_000);
      // Without statistics, the baseline's plan would read and sort the whole channel.
      await query(site, "ANALYZE dunlin.items");

      const { next: before } = await site.api("history", { channel, limit: PAGE });
      const select = `SELECT number, event, convert_from(body, 'UTF8') FROM dunlin.items
        WHERE channel = '${channel}' AND number <= ${size - PAGE} ORDER BY number DESC LIMIT ${PAGE}`;
      return {
        ours: lab.cpu(site, async () => assert.equal((await site.api("history", { channel, limit: PAGE, before })).items.length, PAGE)),
        SQL: () => sqlCpu(site, [select], range(50, () => select)),
      };
    },
  },
  {
    name: "postgres/copy/channels",
    sizes: [10, 1000],
    counts: "channels of 10",
    goals: [against("SQL")],
    isCold: true,
    prepare: (lab, size) => copy(lab, size, 10),
  },
  {
    name: "postgres/copy/items",
    sizes: [100, 10_000],
    counts: "items in 10",
    goals: [against("SQL")],
    isCold: true,
    prepare: (lab, size) => copy(lab, 10, size),
  },
];
