// rows.mjs: random changes of two tables, with restarts of two nodes and page reloads. After each round,
// every list of `watchRows` must equal its table. The seed fixes the changes, but not their timing.
//
// Usage: [SEED=N] [ROUNDS=N] node rows.mjs DUNLIN PROJECT LOGS
import assert from "node:assert/strict";
import { setTimeout as sleep } from "node:timers/promises";
import { connect } from "../../clients/web/dunlin.js";
import { watchRows } from "../../clients/web/rows.js";
import { eventually } from "../processes/wait.mjs";
import { withDatabase } from "./board-project.mjs";

/** @import { Pool } from "./board-project.mjs" */
/** @typedef {(bound: number) => number} Random */

const [SEED, ROUNDS] = [Number(process.env.SEED || 1), Number(process.env.ROUNDS || 5)];
const TABLES = ["issues", "comments"];
const BOARDS = [0, 1];
/** Random changes pick their keys below this, so that transactions and tables collide. */
const KEYS = 24;
/** The rows of a bulk change. Their keys begin at 1000. */
const BULK = 1500;
const CONVERGE_MS = 60_000;

/** A generator of integers below a bound (mulberry32). @param {number} seed @returns {Random} */
function generator(seed) {
  return (bound) => {
    seed = (seed + 0x6d2b79f5) | 0;
    let mixed = Math.imul(seed ^ (seed >>> 15), seed | 1);
    mixed ^= mixed + Math.imul(mixed ^ (mixed >>> 7), mixed | 61);
    return ((mixed ^ (mixed >>> 14)) >>> 0) % bound;
  };
}

/**
 * @param {string} table
 * @param {number | string} id
 * @param {number} board
 * @param {string} text an SQL expression
 */
const upsert = (table, id, board, text) =>
  `INSERT INTO ${table} SELECT ${id}, ${board}, ${text} ON CONFLICT (id) DO UPDATE SET body = excluded.body`;

/** @param {string} table @param {number} board @param {string} text an SQL expression */
const bulkUpsert = (table, board, text) => upsert(table, `generate_series(1000, ${999 + BULK})`, board, text);

/** A random statement. @param {Random} random @param {boolean} isWild whether it may cause a reload */
function statement(random, isWild) {
  const [table, id, board, text] = [TABLES[random(2)], random(KEYS), BOARDS[random(2)], `'v${random(1e9)}'`];
  // Wild rounds leave oversized rows among the keys from 100 on, which other rounds do not touch.
  const wild = [
    upsert(table, 100 + random(3), board, `repeat(${text}, 20000)`),
    upsert(table, `${2n ** 53n + BigInt(random(3))}`, board, text),
    `DELETE FROM ${table} WHERE id = ${2n ** 53n + BigInt(random(3))}`,
    upsert(table, 1000 + random(BULK), board, text),
    bulkUpsert(table, board, text),
    `DELETE FROM ${table} WHERE id BETWEEN 1000 AND 9999`,
  ];
  if (isWild && random(8) === 0) return wild[random(wild.length)];
  return [
    upsert(table, id, board, text),
    upsert(table, id, board, text),
    upsert(table, id, board, text),
    `UPDATE ${table} SET board = ${board} WHERE id = ${id}`,
    `UPDATE ${table} SET board = NULL WHERE id = ${id}`,
    `UPDATE ${table} SET id = ${random(KEYS)}, board = ${board} WHERE id = ${id}`,
    `DELETE FROM ${table} WHERE id = ${id}`,
    `SAVEPOINT s; DELETE FROM ${table} WHERE id = ${id}; ROLLBACK TO s`,
  ][random(8)];
}

/**
 * Runs random transactions on one connection.
 * @param {Pool} db
 * @param {Random} random
 * @param {boolean} isWild
 */
async function write(db, random, isWild) {
  const connection = await db.connect();
  for (let count = 0; count < 20; count++) {
    const statements = Array.from({ length: 1 + random(3) }, () => statement(random, isWild));
    const [pause, end] = [random(30), random(6) === 0 ? "ROLLBACK" : "COMMIT"];
    try {
      await connection.query("BEGIN; SET LOCAL deadlock_timeout = '50ms'");
      for (const sql of statements) await connection.query(sql);
      await sleep(pause);
      await connection.query(end);
    } catch (error) {
      // Writers deadlock, and change a key to one that exists.
      if (!["40P01", "23505"].includes(/** @type {{ code: string }} */ (error).code)) throw error;
      await connection.query("ROLLBACK");
    }
  }
  connection.release();
}

/** @param {Pool} db @param {string} table @param {number} board */
const select = async (db, table, board) => (await db.query(`SELECT id, body FROM ${table} WHERE board = $1`, [board])).rows;

/** A client with a list for each table and board. Its loads are slow, and fail at random while `isFlaky`. */
class Page {
  isFlaky = false;
  loads = 0;

  /** @param {Pool} db @param {string} host @param {Random} random */
  constructor(db, host, random) {
    this.host = host;
    this.client = connect(`ws://${host}:3250/`, { reconnect: { minDelay: 50, maxDelay: 300 }, resume: random(2) === 0 });
    this.client.on("error", () => {});
    this.lists = TABLES.flatMap((table) => BOARDS.map((board) => {
      const load = async () => {
        this.loads += 1;
        const rows = await select(db, table, board);
        // The snapshot ages, so changes overtake it.
        await sleep(random(200));
        if (this.isFlaky && random(4) === 0) throw new Error("the load failed on purpose");
        return rows;
      };
      return { table, board, handle: watchRows(this.client, `board:${board}`, { table, load }) };
    }));
  }
}

let marks = 0;

/** Waits until all lists equal their tables. @param {Pool} db @param {Page[]} pages @param {string} after */
async function converge(db, pages, after) {
  const texts = (/** @type {readonly any[]} */ rows) => rows.map(({ id, body }) => `${id} ${body.slice(0, 12)} ${body.length}`).sort();
  // A load can run ahead of the channel. The second mark can only arrive as an item, behind all earlier ones.
  for (let pass = 0; pass < 2; pass++) {
    marks += 1;
    for (const table of TABLES) for (const board of BOARDS) await db.query(upsert(table, 500 + board, board, `'mark ${marks}'`));
    for (const { table, board, handle } of pages.flatMap((page) => page.lists)) {
      const expected = new Set(texts(await select(db, table, board)));
      await eventually(async () => {
        const shown = texts(handle.value.rows);
        const found = { state: handle.value.state, count: shown.length, wrong: shown.filter((text) => !expected.has(text)).slice(0, 5) };
        const message = `seed ${SEED}, after ${after}: ${table} of board ${board} has ${expected.size} rows, the page ${JSON.stringify(found)}`;
        assert.deepEqual(found, { state: "live", count: expected.size, wrong: [] }, message);
      }, CONVERGE_MS);
    }
  }
}

/** @param {Page[]} pages */
const loadsOf = (pages) => pages.map((page) => page.loads);

/** @param {Pool} db @param {Page[]} pages */
async function checkBulk(db, pages) {
  const changes = {
    insert: bulkUpsert("issues", 0, "'new'"),
    update: "UPDATE issues SET body = 'changed' WHERE id >= 1000",
    delete: "DELETE FROM issues WHERE id >= 1000",
  };
  for (const [name, sql] of Object.entries(changes)) {
    const expected = loadsOf(pages).map((count) => count + 1);
    await db.query(sql);
    await converge(db, pages, `a bulk ${name}`);
    assert.deepEqual(loadsOf(pages), expected, `a bulk ${name} causes one load on each page`);
  }
  // Another transaction changes a row between the bulk change and its commit, which then overwrites that row.
  const connection = await db.connect();
  await connection.query(`BEGIN; ${changes.insert}`);
  await db.query(upsert("issues", 0, 0, "'overwritten'"));
  await connection.query(`${upsert("issues", 0, 0, "'final'")}; COMMIT`);
  connection.release();
  await converge(db, pages, "a bulk change around another transaction");
  console.log("ok: a bulk change causes one load");
}

await withDatabase(process.argv.slice(2), async ({ project, db }) => {
  const nodes = ["node-1", "node-2"];
  const settings = {
    "store.postgres_url_file": "database.url",
    "cluster.registry": "postgres",
    "channels.board.allow": "anyone",
    "channels.board.stored": "true",
    "channels.board.history": 100,
  };
  project.describe = () => ({ listeners: ["clients", "admin", "cluster"], settings });
  await project.start(...nodes);
  for (const table of TABLES) {
    await db.query(`CREATE TABLE ${table} (id bigint PRIMARY KEY, board integer, body text);
      CREATE TRIGGER live AFTER INSERT OR UPDATE OR DELETE ON ${table}
      FOR EACH ROW EXECUTE FUNCTION dunlin.publish_row('board:{board}', 'body')`);
  }
  // The first row of an empty list causes a load, which the checks would count.
  await converge(db, [], "the first rows");
  const random = generator(SEED);
  const fork = () => generator(random(2 ** 31));
  const pages = [...nodes, ...nodes].map((node) => new Page(db, project.hostOf(node).address, fork()));
  await converge(db, pages, "the start");
  await checkBulk(db, pages);

  /** @param {NodeJS.Signals} signal */
  const restart = async (signal) => {
    const node = nodes[random(2)];
    await project.end(node, signal);
    await project.start(node);
  };
  const reloadPages = async () => {
    for (const [index, page] of pages.entries()) {
      await sleep(random(200));
      page.client.close();
      pages[index] = Object.assign(new Page(db, page.host, fork()), { isFlaky: page.isFlaky });
    }
  };
  // A reload hides earlier mistakes, so only some rounds have changes that cause one.
  const rounds = [
    { name: "plain changes", isWild: false, disturb: async () => {} },
    { name: "page reloads", isWild: false, disturb: reloadPages },
    { name: "bulk changes and oversized rows", isWild: true, disturb: async () => {} },
    { name: "a restart", isWild: false, disturb: () => restart("SIGTERM") },
    { name: "a crash", isWild: true, disturb: () => Promise.all([restart("SIGKILL"), reloadPages()]) },
  ];
  for (let round = 0; round < ROUNDS; round++) {
    const { name, isWild, disturb } = rounds[round % rounds.length];
    const [before, startedAt] = [loadsOf(pages), Date.now()];
    for (const page of pages) page.isFlaky = true;
    await Promise.all([write(db, fork(), isWild), write(db, fork(), isWild), write(db, fork(), isWild), disturb()]);
    for (const page of pages) page.isFlaky = false;
    await converge(db, pages, `round ${round} with ${name}`);
    if (round === 0) assert.deepEqual(loadsOf(pages), before, "plain changes cause no load");
    console.log(`ok: seed ${SEED}, round ${round} with ${name}, ${Date.now() - startedAt} ms`);
  }
  for (const page of pages) page.client.close();
});
