// board.mjs: follows docs/live-board.md in Chromium, and checks that the guide quotes the code that runs.
//
// Usage: node board.mjs DUNLIN PROJECT LOGS
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { connect } from "../../clients/web/dunlin.js";
import { watchRows } from "../../clients/web/rows.js";
import { get } from "../processes/launcher.mjs";
import { eventually } from "../processes/wait.mjs";
import { withDatabase } from "./board-project.mjs";
import { launch } from "./chromium.mjs";

/** @import { Browser, Locator, Page } from "playwright-core" */

const MARKUP = "<img src=x> isn't markup'); --";
/** Uncaught errors of all pages. @type {Error[]} */
const errors = [];

/**
 * Each block must be in the file that the guide named last, except those of the first list, which notes.mjs runs.
 * Commands must be in the README.
 * @param {string} folder
 */
function checkGuide(folder) {
  const unindented = (/** @type {string} */ text) => text.replace(/^ +| +#.*/gm, "");
  const page = readFileSync(new URL("../../docs/live-board.md", import.meta.url), "utf8");
  const guide = page.replace(/^The project contains the finished board.*?(?=^## Run the board)/ms, "");
  const blocks = [...guide.matchAll(/```(\w+)\n(.*?)```/gs)];
  assert(blocks.length > 0, "the guide has no code");
  for (const { 1: language, 2: code, index } of blocks) {
    const file = [...guide.slice(0, index).matchAll(/From\s`([^`]+)`:/g)].at(-1)?.[1] ?? "README.md";
    const text = unindented(readFileSync(join(folder, file), "utf8"));
    const parts = language === "sh" ? code.split("\n").filter((line) => !line.startsWith("dunlin new")) : [code];
    for (const part of parts) assert(text.includes(unindented(part)), `${file} lacks this code of the guide:\n${part}`);
  }
}

/** @param {Page | Locator} page @param {string} label @param {string} text */
async function submit(page, label, text) {
  await page.getByLabel(label).fill(text);
  await page.getByLabel(label).press("Enter");
}

/** @param {Browser} browser @param {string} host @param {string} user */
async function signIn(browser, host, user) {
  const page = await browser.newPage({ viewport: { width: 1000, height: 560 } });
  page.on("pageerror", (error) => errors.push(error));
  await page.goto(`http://${host}:8000/`);
  await submit(page, "Your name", user);
  await page.getByText("ask for an invitation").waitFor();
  return page;
}

/**
 * Waits until the pages are live with these titles in their columns.
 * @param {Page[]} pages
 * @param {string[][]} columns
 */
async function expectBoard(pages, columns) {
  for (const page of pages) {
    await eventually(async () => {
      const shown = await page.evaluate(() => [
        document.querySelector("[role=status]")?.textContent,
        Array.from(document.querySelectorAll("section"), (column) => Array.from(column.querySelectorAll("p"), (p) => p.textContent)),
      ]);
      assert.deepEqual(shown, ["live", columns]);
    });
  }
}

/**
 * Neither the node nor the app serves `acme` to a user outside of it.
 * @param {string} host
 * @param {string} user
 */
async function expectDenied(host, user) {
  const headers = { "x-demo-user": user };
  await assert.rejects(get(`http://${host}:8000/api/orgs/acme/issues`, headers), /403/);
  const client = connect(`ws://${host}:3250/`, { user: JSON.parse(await get(`http://${host}:8000/api/token`, headers)) });
  client.on("error", () => {});
  const [issues, memberships] = ["org:acme/issues", "user:ann"].map((name) => watchRows(client, name, { table: "issues", load: () => [] }));
  await eventually(async () => assert.deepEqual([issues.value.state, memberships.value.state], ["denied", "denied"]));
  client.close();
}

/**
 * Ann's old token stops working, while her other device fetches a new one.
 * @param {Browser} browser
 * @param {string} host
 * @param {Page} ann
 */
async function checkSignOut(browser, host, ann) {
  const phone = await browser.newPage();
  await phone.goto(`http://${host}:8000/`);
  await submit(phone, "Your name", "ann");
  await phone.locator("[data-state=live]").waitFor();
  const user = JSON.parse(await get(`http://${host}:8000/api/token`, { "x-demo-user": "ann" }));
  const old = await connect(`ws://${host}:3250/`, { user }).ready();

  await ann.getByRole("button", { name: "Sign out" }).click();
  await eventually(() => assert.deepEqual([old.state, old.reason?.details?.code], ["closed", 401]));

  await submit(ann, "Your name", "ann");
  await submit(ann, "New issue", "Welcome back");
  await phone.getByText("Welcome back").waitFor();
  console.log("ok: signing out revokes the user's tokens, and another device stays live");
}

checkGuide(process.argv[3]);
await withDatabase(process.argv.slice(2), async ({ project, db }) => {
  const { host } = project;
  const site = `http://${host}:8000`;
  project.describe = () => ({ config: "dunlin.toml", listeners: ["clients", "admin"], settings: { "clients.origins": site } });
  await project.start(0);
  const env = { ...process.env, HOST: host, PORT: "8000", DATABASE_URL: "", JWT_SECRET: "" };
  await project.run("app", [process.execPath, "server.js"], () => get(site), { env });
  const browser = await launch();
  try {
    const [ann, bob] = [await signIn(browser, host, "ann"), await signIn(browser, host, "bob")];
    await submit(ann, "New organization", "acme");
    await submit(ann, "New issue", "Fix the login form");
    await submit(bob, "New organization", "zenith");
    await submit(bob, "New issue", "Plan the launch");
    await expectBoard([ann], [["Fix the login form"], [], []]);
    await expectBoard([bob], [["Plan the launch"], [], []]);
    await expectDenied(host, "bob");
    console.log("ok: tenants are apart");

    await submit(ann, "User to invite", "bob");
    await bob.getByRole("button", { name: "acme" }).click();
    await expectBoard([bob], [["Fix the login form"], [], []]);
    await submit(bob, "New issue", MARKUP);
    await ann.locator("article", { hasText: "Fix the login form" }).getByLabel("Status").selectOption("doing");
    await db.query("INSERT INTO issues (org_id, title, status, author_id) VALUES ('acme', 'Added in SQL', 'done', 'ann')");
    await expectBoard([ann, bob], [[MARKUP], ["Fix the login form"], ["Added in SQL"]]);
    await submit(bob.locator("article", { hasText: "Fix the login form" }), "Comment", "It fails only in Safari");
    await ann.getByText("It fails only in Safari").waitFor();
    await ann.screenshot({ path: join(project.logs, "board.png") });
    console.log("ok: an invited user sees the board, and all changes");

    await db.query("INSERT INTO issues (org_id, title, author_id) SELECT 'acme', 'Import ' || n, 'ann' FROM generate_series(1, 19) n");
    await ann.getByText("22 in total").waitFor();
    await ann.getByRole("button", { name: "Older" }).click();
    await ann.getByText("Fix the login form").waitFor();
    assert.equal(await ann.locator("article").count(), 2);
    await ann.getByLabel("Search").fill("import 7");
    await expectBoard([ann], [["Import 7"], [], []]);
    await db.query("DELETE FROM issues WHERE title LIKE 'Import %'");
    await expectBoard([ann], [[], [], []]);
    await ann.getByLabel("Search").fill("");
    await expectBoard([ann, bob], [[MARKUP], ["Fix the login form"], ["Added in SQL"]]);
    console.log("ok: the board follows its page and its search");

    await db.query("ALTER TABLE issues DISABLE TRIGGER USER; ALTER TABLE comments DISABLE TRIGGER USER");
    await ann.getByText("no trigger publishes").waitFor();
    await db.query(readFileSync(join(project.folder, "schema.sql"), "utf8"));
    await ann.getByText("no trigger publishes").waitFor({ state: "detached" });
    console.log("ok: the page reports a missing trigger");

    await project.end(0, "SIGKILL");
    await ann.reload();
    await ann.getByText("not live: failed to connect").waitFor();
    await ann.getByRole("button", { name: "Delete" }).first().click();
    await ann.getByText("2 in total").waitFor();
    console.log("ok: without a node, the board loads and shows its user's writes");

    await project.start(0);
    await expectBoard([ann, bob], [[], ["Fix the login form"], ["Added in SQL"]]);
    await bob.reload();
    await expectBoard([bob], [[], ["Fix the login form"], ["Added in SQL"]]);
    console.log("ok: pages catch up after a crash of the node, and after a reload");

    await submit(ann, "User to remove", "bob");
    await expectBoard([bob], [["Plan the launch"], [], []]);
    await expectDenied(host, "bob");
    assert.deepEqual(errors, []);
    console.log("ok: a removed user loses the board");

    await checkSignOut(browser, host, ann);
  } finally {
    await browser.close();
  }
});
