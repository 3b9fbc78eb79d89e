// first-game.mjs: follows the first steps of docs/typescript.md in Chromium, and plays the game after each one.
//
// Usage: node first-game.mjs FOLDER PROJECT DUNLIN, with a new project of `dunlin new --typescript`. Logs and a
// screenshot go to FOLDER. typescript.mjs plays the finished game on both engines.
import assert from "node:assert/strict";
import { appendFileSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { gameAfter, guideBlocks } from "../manual/blocks.mjs";
import { Launcher, get } from "../processes/launcher.mjs";
import { eventually } from "../processes/wait.mjs";
import { launch } from "./chromium.mjs";
import { claim, newPage, verdict } from "./claims.mjs";

/** @import { Page } from "playwright-core" */

/** Time in which a room is saved. */
const SAVE_MS = 4000;
/** For the server and the page together, including blank lines. */
const LINES_MAX = 55;

const [folder, project, dunlin] = process.argv.slice(2);
const launcher = new Launcher(project, dunlin, folder);
const address = launcher.address(0, "clients");
const url = `http://${address}/`;
const playgroundUrls = () => [...launcher.log("dev").matchAll(/^ {2}playground +(\S+)/gm)].map(([, link]) => link);
const startCount = () => launcher.log("dev").match(/ serving /g)?.length ?? 0;
/** The pages' uncaught errors. Their consoles also log each connection that fails during a restart. @type {string[]} */
const complaints = [];

/** @param {Page} page @param {string} text */
const shows = (page, text) => page.locator("output", { hasText: text }).waitFor();
/** @param {Page} page @param {string} name */
const press = (page, name) => page.getByRole("button", { name, exact: true }).click();

/** @param {number} count the number of this start, from 1 @param {string[]} flags */
function startDev(count, ...flags) {
  const listeners = ["--port=0", `--set=clients.listen=${address}`, "--set=admin.listen=off"];
  const probe = () => get(url).then(() => assert.equal(playgroundUrls().length, count));
  return launcher.run("dev", [launcher.program, "dev", "rooms.ts", ...listeners, ...flags], probe, { killSignal: "SIGINT" });
}

/** @param {string} link @returns {Promise<Page>} */
async function open(link) {
  const page = await newPage(browser, { viewport: { width: 1280, height: 800 } }, link, complaints, () => true);
  await page.goto(link);
  return page;
}

/** Opens the game in a new tab, and waits until it has joined a room. */
async function openDuel() {
  const page = await open(`${url}duel.html`);
  await shows(page, "pick a hand");
  return page;
}

/** Waits until an action has restarted the node. @param {() => unknown} cause */
async function restart(cause) {
  const before = startCount();
  await cause();
  await eventually(() => assert(startCount() > before, "the node has not restarted"));
  await eventually(() => get(url));
}

/** Saves the files that a step changes, one at a time. @param {string} step */
async function save(step) {
  for (const [name, code] of Object.entries(gameAfter(step))) {
    const path = join(project, name);
    if (readFileSync(path, "utf8") !== code) await restart(() => writeFileSync(path, code));
  }
}

/** Saves a step, and reloads both tabs. @param {string} step */
async function follow(step) {
  await save(step);
  for (const page of [ann, bob]) {
    await page.reload();
    await shows(page, "your score");
  }
}

/** Ann wins a round. @param {number} score hers afterward */
async function playRound(score) {
  await press(ann, "paper");
  await shows(bob, "one player has picked");
  await press(bob, "rock");
  await shows(ann, `paper wins, your score: ${score}`);
  await shows(bob, "paper wins, your score: 0");
}

/** Clicks a fault of the playground, and returns its page. @param {string} fault */
async function cause(fault) {
  const playground = await open(playgroundUrls().at(-1) ?? assert.fail("no playground"));
  await playground.locator(`#gate-faults [data-fault="${fault}"][aria-disabled="false"]`).click();
  return playground;
}

await claim(`the whole game has at most ${LINES_MAX} lines, none of them long`, () => {
  const lines = [guideBlocks().line, ...Object.values(gameAfter())].flatMap((code) => code.trimEnd().split("\n"));
  assert(lines.length <= LINES_MAX, `it has ${lines.length}`);
  assert.deepEqual(lines.filter((line) => line.length > 120), []);
});

await startDev(1);
await restart(() => {
  for (const [path, code] of Object.entries(gameAfter("Write your own"))) writeFileSync(join(project, path), code);
  appendFileSync(join(project, "rooms.ts"), guideBlocks().line);
});
await eventually(() => get(`${url}duel.ts`));
const browser = await launch();
const ann = await openDuel();
const bob = await openDuel();

await claim("the first game is playable in two tabs", async () => {
  await press(ann, "paper");
  await shows(bob, "one player has picked");
  await press(bob, "rock");
  for (const page of [ann, bob]) await shows(page, "paper wins");
  await ann.screenshot({ path: join(folder, "first-game.png"), clip: { x: 0, y: 0, width: 480, height: 80 } });

  await press(ann, "rock");
  await press(bob, "rock");
  for (const page of [ann, bob]) await shows(page, "it's a draw");
});
await claim("the score survives a reload", async () => {
  await follow("Survive a reload");
  await playRound(1);
  await ann.reload();
  await shows(ann, "paper wins, your score: 1");
});
await claim("each pair has its own room, which a reload returns to", async () => {
  // Only a handler changes, so the node doesn't restart.
  writeFileSync(join(project, "duel.ts"), gameAfter("Find a rival")["duel.ts"]);
  await playRound(2);

  const third = await openDuel();
  await eventually(async () => {
    await press(third, "rock");
    await third.locator("output", { hasText: "wait for a rival" }).waitFor({ timeout: 2000 });
  });
  await third.close();

  for (const page of [ann, bob]) await page.reload();
  await shows(ann, "paper wins, your score: 2");
  await shows(bob, "paper wins, your score: 0");
});
await claim("the score survives a crash", async () => {
  await follow("Survive a crash");
  await sleep(SAVE_MS);
  await restart(() => cause("crash"));
  await playRound(3);
});
await claim("a lone hand wins", async () => {
  await follow("Limit each turn");
  await press(ann, "scissors");
  await shows(ann, "scissors wins, your score: 4");
});
await claim("with two nodes, the score survives a rolling restart", async () => {
  await launcher.stop("dev");
  await startDev(2, "--nodes", "2");
  await follow("Survive a deployment");
  await playRound(1);

  const playground = await cause("restart");
  await playground.getByText(/resumed their sessions.*no request failed/).first().waitFor();
  await playRound(2);
});
await claim("the pages throw no errors", () => assert.deepEqual(complaints, []));

await browser.close();
await launcher.close();
verdict();
