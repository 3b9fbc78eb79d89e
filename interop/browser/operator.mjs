// operator.mjs: uses the cluster page of three real nodes that run a project of `dunlin new --typescript` or `--node`,
// while nodes freeze and die. admin.mjs checks the page's tables against the demo.
//
// Usage: node operator.mjs FOLDER PROJECT DUNLIN. Needs PostgreSQL. Logs and screenshots go to FOLDER.
import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { appendFileSync, cpSync, existsSync, symlinkSync } from "node:fs";
import { basename, join, resolve } from "node:path";
import { connect } from "../../clients/web/dunlin.js";
import { ADMIN_TOKEN, Launcher } from "../processes/launcher.mjs";
import { startPostgres } from "../processes/postgres.mjs";
import { eventually } from "../processes/wait.mjs";
import { launch } from "./chromium.mjs";
import { claim, newPage, verdict } from "./claims.mjs";

/** @import { Page } from "playwright-core" */
/** @import { Id, Node } from "../processes/launcher.mjs" */

const NODES = [1, 2, 3];
/** Its state can't be saved, so it is parked. */
const BROKEN_ROOM = `
export class Broken extends Room {
  state = { later: null as unknown };
  onJoin() { this.state.later = Promise.resolve(); }
}`;
const KEY = "<b>a&b";
/** The page's limit for silence, and a margin. */
const STALE_MS = 8000;

const [folder, project, dunlin] = process.argv.slice(2);
const nodes = new Launcher("operator", dunlin, folder, { isTemporary: true });
/** @type {string[]} */
const complaints = [];
/** @type {ReturnType<typeof connect>[]} */
const clients = [];

/** @param {Id} id @returns {Node} */
const describe = (id) => ({
  config: "dunlin.toml",
  listeners: ["clients", "admin", "cluster"],
  settings: {
    "node.name": `n${id}`,
    "node.rejects_when_full": "false",
    "admin.token": ADMIN_TOKEN,
    "cluster.voter.id": id,
    "cluster.voter.dir": `voter-${id}`,
    ...Object.fromEntries(NODES.map((voter) => [`cluster.voters.${voter}`, `http://${nodes.address(voter, "cluster")}`])),
  },
});

/** Copies the project, so that the check can add a room. */
function prepareProject() {
  cpSync(project, nodes.folder, { recursive: true, filter: (path) => basename(path) !== "node_modules" });
  const packages = resolve(project, "node_modules");
  if (existsSync(packages)) symlinkSync(packages, join(nodes.folder, "node_modules"));
  appendFileSync(join(nodes.folder, "rooms.ts"), BROKEN_ROOM);
  nodes.edit("dunlin.toml", /^directory = .*$/m, `postgres_url = "postgres://dunlin:hunter2@${nodes.host}/dunlin"`);
  // A project on Node has no public folder before its first build.
  nodes.edit("dunlin.toml", /^public = .*$/m, "");
}

/** @param {Page} page @param {string} selector @param {string | RegExp} [hasText] */
const shows = (page, selector, hasText) => page.locator(selector, { hasText }).first().waitFor();
/** @param {Page} page @param {string} node */
const clickDrain = (page, node) => page.locator(`#nodes [data-node="${node}"] [data-action="drain"]`).click();

/** @param {Page} page @param {string} token */
async function logIn(page, token) {
  await page.fill("#token", token);
  await page.press("#token", "Enter");
}

/** Opens a node's page on a small phone in dark mode. @param {number} id @returns {Promise<Page>} */
async function open(id) {
  const url = `http://${nodes.address(id, "admin")}/admin/`;
  // The browser logs each request that fails, which many must. Exceptions still count.
  const page = await newPage(browser, { viewport: { width: 320, height: 640 }, colorScheme: "dark" }, url, complaints, () => true);
  await page.goto(url);
  return page;
}

/** Takes a screenshot, and checks that nothing is wider than the screen. @param {Page} page @param {string} name */
async function look(page, name) {
  await page.screenshot({ path: join(folder, `operator-${name}.png`) });
  const widths = await page.evaluate(() => [
    document.documentElement.scrollWidth,
    ...[...document.querySelectorAll("dialog[open], #said")].map((box) => box.getBoundingClientRect().right),
  ]);
  assert(Math.max(...widths) <= 320, `${name} is ${Math.max(...widths)} px wide`);
}

/** @param {number} id @param {string} name */
function newClient(id, name) {
  const client = connect(`ws://${nodes.address(id, "clients")}/`, { user: { secret: `${name}'s long secret` } });
  client.on("error", () => {});
  clients.push(client);
  return client;
}

/** Runs a command against the second node. @param {string[]} args */
const command = (...args) => spawnSync(dunlin, [...args, "--at", `http://${nodes.address(2, "cluster")}`], { encoding: "utf8" });

/** @param {Page} page */
async function checkLogin(page) {
  await claim("a token that no header can carry is explained, and leaves the form usable after a reload", async () => {
    await logIn(page, "pass–word");
    await shows(page, "#login-said", "only ASCII");
    await look(page, "login");
    await page.reload();
    await logIn(page, "wrong");
    await shows(page, "#login-said", "Wrong token");
  });
  await claim("a token in curly quotes logs in", async () => {
    await logIn(page, `“${ADMIN_TOKEN}”`);
    await shows(page, "#tiles", "3 / 3");
  });
}

/** @param {Page} page */
async function checkMembers(page) {
  let uid = "";
  let host = "";
  await claim("a session appears without a search, and leads to its room, which leads to its host and members", async () => {
    const client = newClient(2, "ann");
    uid = String(await eventually(() => client.request("Pond.join", { room: KEY, name: "Ann" })));
    await page.locator("#sessions").getByRole("button", { name: uid }).click();
    await page.locator("#members").getByRole("button", { name: KEY }).click();
    await shows(page, "#members tr", new RegExp(`${uid}.*connected`));
    await look(page, "members");

    host = (await page.innerText("#members-note")).match(/Host: (n\d)/)?.[1] ?? assert.fail("the dialog names no host");
    await page.keyboard.press("Escape");
    await shows(page, "#keys tr", `${KEY}Pond${host}1 / 6`);
  });
  await claim("the command line lists the same member, room and host", () => {
    const member = JSON.parse(command("rooms", "members", "Pond", KEY, "--json").stdout);
    assert.deepEqual([member.uid, member.node], [uid, host]);
    const room = JSON.parse(command("rooms", "user", uid, "--json").stdout);
    assert.deepEqual(room, { service: "Pond", key: KEY, node: host, is_connected: true });
  });
}

/** @param {Page} page */
async function checkParked(page) {
  await claim("a parked room is in the top line, with its cause and next step, and Release asks for a fix", async () => {
    const client = newClient(2, "bob");
    await eventually(() => assert.rejects(client.request("Broken.join", { room: "bad" }), /parked/), 60_000);
    await shows(page, "#quorum", "Broken: 1 parked room");
    await shows(page, "#problems li", /parked room.*later.*Next: Deploy a fix/s);
    await page.evaluate(() => scrollTo(0, 0));
    await look(page, "parked");

    await page.getByRole("button", { name: "Release" }).click();
    await shows(page, "#sure", "Deploy a fix first");
    await page.keyboard.press("Escape");
  });
}

/** @param {Page} page of the first node @param {Page} other */
async function checkFrozen(page, other) {
  await claim("the page of a frozen node turns gray within seconds, and links to the others", async () => {
    nodes.signal(1, "SIGSTOP");
    await page.locator("#stale").waitFor({ timeout: STALE_MS });
    assert.equal(await page.innerText("#quorum"), "this node is not responding");
    assert.equal(await page.locator("main").evaluate((main) => getComputedStyle(main).filter), "grayscale(1)");
    assert.deepEqual(await page.locator("#stale a").allInnerTexts(), ["n2", "n3"]);
    await page.evaluate(() => scrollTo(0, 0));
    await look(page, "frozen");
  });
  await claim("a drain on that page fails with a message", async () => {
    await clickDrain(page, "n3");
    await shows(page, "#said", "Drain failed: this node is not responding. Nothing was changed.");
  });
  await claim("another node's page names the frozen voter, and what to do", () => shows(other, "#problems li", /n1: missing.*Next: Restart it/s));
  await claim("the page recovers with its node", async () => {
    nodes.signal(1, "SIGCONT");
    await page.locator("#stale").waitFor({ state: "hidden" });
    await shows(other, '.tile[data-metric="dunlin_ready"]', "3 / 3");
  });
}

/** @param {Page} page of the first node @param {Page} other */
async function checkDead(page, other) {
  await claim("the page of a dead node turns gray, and each action on it fails with a message", async () => {
    await shows(page, '#sessions [data-action="kick"]');
    await shows(page, '#failing-rooms [data-action="release"]');
    await nodes.end(1, "SIGKILL");
    await page.locator("#stale").waitFor({ timeout: STALE_MS });

    for (const name of ["Kick", "Release", "Delete"]) {
      await page.getByRole("button", { name, exact: true }).first().click();
      await page.click("#sure-yes");
      await shows(page, "#said", `${name} failed: this node cannot be reached`);
      await look(page, "failed");
      await page.getByRole("button", { name: "Dismiss" }).click();
    }
  });
  await claim("with one voter dead, the command line rejects the drain of another", async () => {
    await shows(other, "#quorum", /^quorum; 2 of 3 voters up/);
    await eventually(() => assert.deepEqual(command("nodes").stdout.match(/^n\d(?= {2})/gm)?.sort(), ["n2", "n3"]));
    const { status, stderr } = command("drain", "n3");
    assert(status !== 0 && stderr.includes("loses the quorum"), stderr);
  });
  await claim("the page says what that drain costs, and can force it", async () => {
    await clickDrain(other, "n3");
    await shows(other, "#sure-objection", "leaves 1 of 3 voters");
    await look(other, "drain");
    await other.getByRole("button", { name: "Force" }).click();
    await shows(other, "#problems li", /no leader.*Next: Start the missing voters/s);
  });
}

const browser = await launch();
try {
  prepareProject();
  nodes.describe = describe;
  await startPostgres(nodes);
  await nodes.start(...NODES);
  const [page, other] = [await open(1), await open(2)];
  await checkLogin(page);
  await logIn(other, ADMIN_TOKEN);
  await checkMembers(page);
  await checkFrozen(page, other);
  await checkParked(page);
  await checkDead(page, other);
  await claim("the pages threw no exception", () => assert.deepEqual(complaints, []));
} catch (error) {
  await claim("the check runs to its end", () => Promise.reject(error));
} finally {
  for (const client of clients) client.close();
  await browser.close();
  await nodes.close();
}
verdict();
