// tools.test.mjs: through each migration tool, `dunlin store sql` gives exactly the schema of the migration files.
//
// Usage: DUNLIN=PROGRAM LOGS=FOLDER node tools.test.mjs
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { mkdirSync, readFileSync, readdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { fileURLToPath } from "node:url";
import { drizzle } from "drizzle-orm/node-postgres";
import { migrate } from "drizzle-orm/node-postgres/migrator";
import createKnex from "knex";
import { Launcher } from "../processes/launcher.mjs";
import { startPostgres } from "../processes/postgres.mjs";

const MIGRATIONS = new URL("../../crates/dunlin-postgres/src/migrations/", import.meta.url);
const APPLY = fileURLToPath(new URL("apply.py", import.meta.url));

const launcher = new Launcher("migrations", process.env.DUNLIN, process.env.LOGS, { isTemporary: true });
Object.assign(process.env, { PGHOST: launcher.host, PGPORT: "5432", PGUSER: "dunlin", PGPASSWORD: "hunter2" });

/** @param {string} program @param {string[]} args @param {string} [input] */
const run = (program, args, input) => execFileSync(program, args, { input, encoding: "utf8" });
/** @param {string} sql */
const psql = (sql) => run("psql", ["-XAtq", "--variable=ON_ERROR_STOP=1"], sql).trim();
/** Omits the lines with a random key. */
const dump = () => run("pg_dump", ["--schema-only", "--schema=dunlin"]).replace(/^\\(un)?restrict .*/gm, "");

const printed = run(launcher.program, ["store", "sql"]);
const file = join(launcher.folder, "0000_dunlin.sql");
writeFileSync(file, printed);

/** Points all tools to a new database. @param {string} name */
function useDatabase(name) {
  run("createdb", [name]);
  process.env.PGDATABASE = name;
}

/** The migration files up to a version, unescaped as 0.1.4 printed them. @param {number} version */
function unescaped(version) {
  const files = Array.from({ length: version }, (_, index) => readFileSync(new URL(`${index + 1}.sql`, MIGRATIONS)));
  return `DO $dunlin$ BEGIN
    CREATE SCHEMA dunlin;
    CREATE TABLE dunlin.migrations (number integer PRIMARY KEY, applied timestamptz NOT NULL DEFAULT now());
    ${files.join("\n")}
    CREATE OR REPLACE FUNCTION dunlin.schema_version() RETURNS integer LANGUAGE sql AS 'SELECT ${version}';
  END $dunlin$;`;
}

/** @param {string} sql */
async function applyWithKnex(sql) {
  const knex = createKnex({ client: "pg", connection: {} });
  try {
    await knex.transaction((transaction) => transaction.raw(sql));
  } finally {
    await knex.destroy();
  }
}

async function applyWithDrizzle() {
  const entries = [{ idx: 0, when: 1, tag: "0000_dunlin", breakpoints: true }];
  mkdirSync(join(launcher.folder, "meta"));
  writeFileSync(join(launcher.folder, "meta/_journal.json"), JSON.stringify({ entries }));

  const db = drizzle({ connection: {} });
  try {
    await migrate(db, { migrationsFolder: launcher.folder });
  } finally {
    await db.$client.end();
  }
}

/** @param {string} expected */
async function checkRepair(expected) {
  const drain = "SELECT dunlin.drain(1000, 600000) \\gset\n";
  const state = "SELECT dunlin.live_tables('new:a'), count(*) FROM dunlin.items WHERE event = 'row'";
  useDatabase("corrupted");
  await applyWithKnex(unescaped(8));
  psql(`CREATE TABLE public.notes (id int PRIMARY KEY); SELECT dunlin.watch_table('notes', 'old:a', '*');
    INSERT INTO notes VALUES (1); ${drain} SELECT dunlin.watch_table('notes', 'new:a');`);
  assert.equal(psql(drain + state), "{}|1");

  await applyWithKnex(printed);
  assert.equal(dump(), expected);
  assert.equal(psql(drain + state), "{notes}|0");
}

/** @type {Record<string, () => unknown>} */
const tools = { psql: () => psql(printed), knex: () => applyWithKnex(printed), drizzle: applyWithDrizzle };
for (const way of ["alembic", "alembic_ddl", "alembic_driver", "django"]) {
  tools[way] = () => run("python3", [APPLY, way, file]);
}

test("dunlin store sql", async (context) => {
  context.after(() => launcher.close());
  await startPostgres(launcher);
  useDatabase("files");
  psql(unescaped(readdirSync(MIGRATIONS).length));
  const expected = dump();

  for (const [name, apply] of Object.entries(tools)) {
    await context.test(`gives the same schema through ${name}`, async () => {
      useDatabase(name);
      await apply();
      assert.equal(dump(), expected);
    });
  }
  await context.test("repairs a schema 8 that Knex has corrupted", () => checkRepair(expected));
});
