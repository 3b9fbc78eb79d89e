// duel.mjs: runs examples/duel with PostgreSQL as its main.rs says, and plays a match in two browser tabs.
//
// Usage: node duel.mjs FOLDER PROGRAM, with the example's executable. Logs and a screenshot go to FOLDER.
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { Launcher } from "../processes/launcher.mjs";
import { startPostgres } from "../processes/postgres.mjs";
import { eventually } from "../processes/wait.mjs";
import { launch } from "./chromium.mjs";
import { claim, newPage, verdict } from "./claims.mjs";

/** @import { Page } from "playwright-core" */

const [folder, program] = process.argv.slice(2);
const launcher = new Launcher(fileURLToPath(new URL("../../examples/duel", import.meta.url)), program, folder);
const url = `http://${launcher.address(0, "clients")}/`;
const database = `postgres://dunlin:hunter2@${launcher.host}/dunlin`;
/** @type {string[]} */
const complaints = [];

/** @param {string[]} args */
const psql = (...args) => execFileSync("psql", [database, "-qAt", ...args], { cwd: launcher.folder, encoding: "utf8" });
/** @param {Page} page @param {string} hasText */
const shows = (page, hasText) => page.locator("#text", { hasText }).waitFor();
/** @param {Page} page @param {string} name */
const press = (page, name) => page.getByRole("button", { name, exact: true }).click();

/** @param {string} name @returns {Promise<Page>} */
async function openAs(name) {
  /** @type {Page} */
  const page = await newPage(browser, {}, url, complaints);
  page.on("dialog", (dialog) => dialog.accept(name));
  await page.goto(url);
  return page;
}

const browser = await launch();
try {
  await startPostgres(launcher);
  psql("-f", "schema.sql");
  const env = { DUNLIN_STORE__POSTGRES_URL: database };
  launcher.describe = () => ({ config: "dunlin.toml", listeners: ["clients", "admin"], env });
  await launcher.start(0);
  const pages = [await openAs("ann"), await openAs("bob")];
  const names = ["ann", "bob"];

  await claim("two players find each other and accept the match", async () => {
    for (const page of pages) await shows(page, "idle");
    for (const button of ["Play", "Accept"]) for (const page of pages) await press(page, button);
    for (const page of pages) await shows(page, "15 stones");
    if (!(await pages[0].textContent("#text"))?.includes("ann to move")) [pages, names].forEach((list) => list.reverse());
  });
  await claim("a reloaded page returns to the match", async () => {
    await pages[0].reload();
    await shows(pages[0], `15 stones, ${names[0]} to move`);
    await pages[0].screenshot({ path: join(folder, "duel.png") });
  });
  await claim("the last stone wins, and the database has the result", async () => {
    for (let turn = 0; turn < 5; turn += 1) await press(pages[turn % 2], "3");
    for (const page of pages) await shows(page, `${names[0]} wins`);
    await eventually(() => assert.equal(psql("-c", "SELECT winner, loser FROM results"), `${names.join("|")}\n`));
  });
  await claim("the pages log no errors", () => assert.equal(complaints.length, 0, complaints.join("; ")));
} finally {
  await browser.close();
  await launcher.close();
}
verdict();
