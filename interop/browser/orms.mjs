// orms.mjs: a live list equals its route in the Drizzle and Django apps of interop/orms, which must be in the
// project's folder. A list that nothing feeds says so.
//
// Usage: node orms.mjs DUNLIN PROJECT LOGS
import assert from "node:assert/strict";
import { subscribe } from "../../clients/web/channels.js";
import { connect } from "../../clients/web/dunlin.js";
import { watchRows } from "../../clients/web/rows.js";
import { get } from "../processes/launcher.mjs";
import { eventually } from "../processes/wait.mjs";
import { withDatabase } from "./board-project.mjs";

/** @import { Pool } from "./board-project.mjs" */
/** @typedef {import("../../clients/web/dunlin.js").Client<any>} Client */

/** Each app's table has the app's name. */
const APPS = [
  { name: "drizzle", port: "8000", command: [process.execPath, "drizzle.mjs"] },
  { name: "django", port: "8001", command: ["python3", "django_app.py"] },
];
/** As JavaScript numbers, these keys are equal. */
const [EVEN, ODD] = ["9007199254740992", "9007199254740993"];

/** @param {Client} client @param {Pool} db @param {string} name @param {string} site */
async function checkApp(client, db, name, site) {
  const load = async () => JSON.parse(await get(site));
  const list = watchRows(client, `org:acme/${name}`, { load });
  /** Everything that reaches the page. @type {unknown[]} */
  const seen = [];
  list.subscribe((value) => seen.push(value));
  subscribe(client, `org:acme/${name}`).onItem((item) => seen.push(item));
  /** @param {string[]} actions @param {string[]} ids */
  const expect = async (actions, ids) => {
    for (const action of actions) await get(site + action);
    const rows = await load();
    await eventually(() => assert.deepEqual(list.value, { rows, state: "live", error: null }));
    assert.deepEqual(
      list.value.rows.map((row) => [row.id, row.price, row.createdAt]),
      ids.map((id) => [id, "19.90", "2026-01-02T03:04:05.678Z"]),
    );
  };
  await expect([], []);
  await expect([`draft/${EVEN}`, `draft/${ODD}`, "draft/1", `publish/${EVEN}`], [EVEN]);
  await expect([`publish/${ODD}`], [ODD, EVEN]);
  await expect([`archive/${ODD}`], [EVEN]);
  await expect([`delete/${EVEN}`], []);
  // The names change back within the transaction, because the app still uses them.
  await db.query(`ALTER TABLE ${name} RENAME org_id TO team; UPDATE ${name} SET deleted_at = NULL;
    ALTER TABLE ${name} RENAME team TO org_id`);
  await expect([], [ODD]);
  await db.query(`ALTER TABLE ${name} RENAME TO other; UPDATE other SET id = 2 WHERE id > 1; ALTER TABLE other RENAME TO ${name}`);
  await expect([], ["2"]);
  await db.query(`TRUNCATE ${name}`);
  await expect([], []);
  assert.doesNotMatch(JSON.stringify(seen), /secret/);
  list.close();
}

/** @param {Client} client @param {Pool} db */
async function checkWarnings(client, db) {
  await db.query("DROP TABLE django; CREATE TABLE django (id int PRIMARY KEY)");
  for (const { channel, table, warning } of [
    { channel: "org:acme/drizzle", table: "public.drizzle", warning: /one of \["drizzle"\]/ },
    { channel: "org:acme/drizle", warning: /watch_table/ },
    { channel: "org:acme/django", warning: /watch_table/ },
    { channel: "memory:acme", warning: /stored = true/ },
  ]) {
    const list = watchRows(client, channel, { table, load: () => [], check: true });
    await eventually(() => assert.match(list.value.warning ?? "", warning));
    list.close();
  }
  console.log("ok: a list that nothing feeds says so");
}

await withDatabase(process.argv.slice(2), async ({ project, db }) => {
  const settings = {
    "store.postgres_url_file": "database.url",
    "channels.org.allow": "anyone",
    "channels.org.stored": "true",
    "channels.org.history": 100,
    "channels.memory.allow": "anyone",
  };
  project.describe = () => ({ listeners: ["clients", "admin"], settings });
  await project.start(0);
  const client = connect(project.url);
  for (const { name, port, command } of APPS) {
    const site = `http://${project.host}:${port}/`;
    await project.run(name, command, () => get(site), { env: { ...process.env, HOST: project.host, PORT: port } });
    await checkApp(client, db, name, site);
    const warnings = project.log("postgres").match(RegExp(`WARNING: +dunlin cannot publish .*${name}`, "g"));
    assert.equal(warnings?.length, 2, "each transaction with an outdated name warns once");
    console.log(`ok: a list equals its route in ${name}`);
  }
  await checkWarnings(client, db);
  client.close();
});
