// typescript.mjs: runs `dunlin dev` in a project of `dunlin new --typescript` or `--node`, and edits it while a browser plays.
//
// Usage: node typescript.mjs FOLDER PROJECT DUNLIN (new | playground | routes). `new` plays the game and the finished
// one of docs/typescript.md. `playground` checks reloads, exceptions and crashes. `routes` uses the rooms as simulated
// clients, and breaks tabs, nodes and files. Logs and screenshots go to FOLDER.
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { once } from "node:events";
import { appendFileSync, existsSync, readFileSync, writeFileSync } from "node:fs";
import { createServer } from "node:https";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { gameAfter, guideBlocks } from "../manual/blocks.mjs";
import { Launcher, get } from "../processes/launcher.mjs";
import { descendantsOf, isRunning } from "../processes/tree.mjs";
import { eventually } from "../processes/wait.mjs";
import { launch } from "./chromium.mjs";
import { claim, newPage, verdict } from "./claims.mjs";
import { checkMovement } from "./movement.mjs";
import { checkRecovery, checkRoutes } from "./typescript-playground.mjs";

/** @import { AddressInfo } from "node:net" */
/** @import { Page } from "playwright-core" */

/** Time in which a room is saved. */
const SAVE_MS = 4000;
/** Statements in rooms.ts, before which the checks insert their own. */
const TICK = "player.absentMs = ";
const JOIN = "this.player(client.userId!).duck.name";

const [folder, project, dunlin, part] = process.argv.slice(2);
const launcher = new Launcher(project, dunlin, folder);
const isOnNode = existsSync(join(project, "vite.config.ts"));
const url = `http://${isOnNode ? `${launcher.host}:5173` : launcher.address(0, "clients")}/`;
const inspector = `${launcher.host}:9229`;
const playgroundUrl = () => launcher.log("dev").match(/^ {2}playground +(\S+)/m)?.[1] ?? assert.fail("no playground");
const startCount = () => launcher.log("dev").match(/ serving /g)?.length ?? 0;
/** @type {string[]} */
const complaints = [];
/** Browsers log failed connections while the node restarts. */
let isRestarting = false;

/** @param {Page} page @param {string} selector @param {string | RegExp} [hasText] */
const shows = (page, selector, hasText) => page.locator(selector, { hasText }).first().waitFor();
/** @param {Page} page @param {string} name */
const press = (page, name) => page.getByRole("button", { name, exact: true }).click();
/** @param {string} code in rooms.ts */
const lineOf = (code) => readFileSync(join(project, "rooms.ts"), "utf8").split(code)[0].split("\n").length;

/** This also joins the pond again. @param {Page} page @param {string} name */
async function rename(page, name) {
  await shows(page, "#ducks .you");
  await page.fill("#name", name);
  await page.press("#name", "Enter");
}

/** @param {string} link @returns {Promise<Page>} */
async function open(link) {
  const page = await newPage(browser, { viewport: { width: 1280, height: 800 } }, link, complaints, () => isRestarting);
  await page.goto(link);
  return page;
}

async function checkGame() {
  await claim("one command serves a game with guests, bots and a lobby", async () => {
    const pages = [await open(url), await open(url)];
    await shows(pages[0], "#ducks .you");
    await shows(pages[0], "#ponds li", /meadow.*2 of 6/);
    await shows(pages[0], "#ducks .bot .tally", /^[1-9]/);
    await pages[0].screenshot({ path: join(folder, "game.png") });
    await Promise.all(pages.map((page) => page.close()));
  });
}

async function checkServedSources() {
  await checkMovement(browser, launcher.host, complaints);
  await claim("shared code is served without types, and the server's files aren't served", async () => {
    assert.doesNotMatch(await get(`${url}shared/step.ts`), /: Point/);
    for (const path of ["rooms.ts", "dunlin.toml", "room.d.ts"]) assert.equal((await fetch(url + path)).status, 404, path);
  });
}

async function checkGuide() {
  const { line, migrate } = guideBlocks();
  const files = isOnNode ? gameAfter() : gameAfter("Survive a deployment");
  isRestarting = true;
  for (const [path, code] of Object.entries(files)) writeFileSync(join(project, path), code);
  appendFileSync(join(project, "rooms.ts"), line);
  await eventually(() => assert(startCount() > 1, "the new routes have not restarted the node"));
  await eventually(() => get(`${url}duel.ts`));
  const ann = await open(`${url}duel.html`);
  await shows(ann, "output", "pick a hand");
  const bob = await open(`${url}duel.html`);
  /** Ann wins a round. She repeats her click, which fails until she has rejoined. @param {number} wins so far */
  async function playRound(wins) {
    /** @type {(page: Page, hand: string, text: string) => Promise<void>} */
    const pick = (page, hand, text) => eventually(async () => {
      await press(page, hand);
      await page.locator("output", { hasText: text }).waitFor({ timeout: 5000 });
    });
    await pick(ann, "paper", `one player has picked, your score: ${wins}`);
    await pick(bob, "rock", "paper wins, your score: 0");
    await shows(ann, "output", `paper wins, your score: ${wins + 1}`);
  }
  /** @param {() => unknown} cause */
  async function restart(cause) {
    const before = startCount();
    await cause();
    await eventually(() => assert(startCount() > before, "the node has not restarted"));
  }

  await claim("in the guide's game, two players find each other and play", async () => {
    await shows(bob, "output", "pick a hand");
    await playRound(0);
  });
  await claim("the guide's game survives a reload and a crash", async () => {
    await ann.reload();
    await shows(ann, "output", "your score: 1");
    const [playground] = await Promise.all([open(playgroundUrl()), sleep(SAVE_MS)]);
    await playground.locator('#gate-faults [data-fault="crash"][aria-disabled="false"]').waitFor();
    await restart(() => press(playground, "Crash"));
    await playRound(1);
  });
  await claim("the guide's migration keeps the score", async () => {
    const renamed = files["duel.ts"].replace(/(?<=state\.)wins|wins(?=: new)/g, "scores").replace("maxClients", "version: 2, $&");
    await restart(() => writeFileSync(join(project, "duel.ts"), renamed.replace("  reveal() {", `${migrate}$&`)));
    await playRound(2);
  });
}

async function checkReloads() {
  const [game, playground] = [await open(url), await open(playgroundUrl())];
  await shows(game, "#ducks .you");
  const award = "player.duck.wins = 7; ";
  // Once the edit that awards them is gone, only the same match can show these wins.
  const isSameMatch = async () => {
    await shows(game, '#connection[data-state="live"]');
    await shows(game, "#ducks .you .wins", /[78]/);
  };

  await claim("the playground lists the script's routes", () => shows(playground, "#route-list", "joinExisting"));
  await claim("the playground lets you edit their payloads", async () => {
    await press(playground, "Pond.inputs");
    assert.equal(await playground.getByText("This route takes no payload").count(), 0);
  });
  await claim("an edit reaches the running match", async () => {
    launcher.edit("rooms.ts", TICK, award + TICK);
    await isSameMatch();
  });
  await claim("a broken edit shows its line, and the match continues without a restart", async () => {
    launcher.edit("rooms.ts", award, "const = 1; ");
    const line = lineOf("const = 1");
    await shows(playground, "#events", `rooms.ts:${line}`);
    await eventually(() => assert(launcher.log("dev").includes(`rooms.ts:${line}`), "the terminal lacks the error"));
    await rename(game, "still here");
    await shows(game, "#ducks .you", "still here");
    launcher.edit("rooms.ts", "const = 1; ", "");
    await shows(playground, "#events li:first-child", "Reloaded");
    await isSameMatch();
    assert.equal(startCount(), 1);
  });
  isRestarting = true;
  await claim("a new route restarts the node once, and the match continues", async () => {
    launcher.edit("rooms.ts", "  syncPrivate = ", '  messages = { quack: () => "quack" };\n$&');
    await shows(playground, "#route-list", "quack");
    await rename(game, "back again");
    await shows(game, "#ducks .you", "back again");
    await isSameMatch();
    assert.equal(startCount(), 2);
  });
  await claim("the playground shows an exception with its line, and the client doesn't receive it", async () => {
    const mistake = 'if (name === "fox") throw new Error("no foxes"); ';
    const reloads = await playground.locator("#events li", { hasText: "Reloaded" }).count();
    launcher.edit("rooms.ts", JOIN, mistake + JOIN);
    await playground.locator("#events li", { hasText: "Reloaded" }).nth(reloads).waitFor();
    const fox = await open(url);
    await rename(fox, "fox");
    await shows(playground, "#events", `rooms.ts:${lineOf(mistake)}: Error: no foxes`);
    await shows(fox, "#notice", /internal error$/);
    await fox.close();
  });
  await claim("after Crash, the match continues, and a simulated client is the same user", async () => {
    const client = playground.locator(".client", { hasText: "uid" }).first();
    await client.locator(".select").click();
    const readSession = () => client.locator("code", { hasText: "session" }).innerText();
    const readUser = () => client.locator(".muted", { hasText: "uid" }).innerText();
    const session = await readSession();
    const user = await readUser();
    await playground.locator('#gate-faults [data-fault="crash"][aria-disabled="false"]').click();
    await eventually(async () => assert.notEqual(await readSession(), session));
    assert.equal(await readUser(), user);
    await isSameMatch();
    await rename(game, "survivor");
    await shows(game, "#ducks .you", "survivor");
  });
  await playground.screenshot({ path: join(folder, "playground.png") });
  await (isOnNode ? checkEditsOnNode(game, isSameMatch) : checkEditsOnQuickJs(game, playground, isSameMatch));
}

/** @param {Page} game @param {() => Promise<void>} isSameMatch */
async function checkEditsOnNode(game, isSameMatch) {
  await claim("shared code reloads the page and the rooms, and the inspector follows them", async () => {
    const readTarget = async () => JSON.parse(await get(`http://${inspector}/json/list`))[0].id;
    const target = await eventually(readTarget);
    await Promise.all([game.waitForEvent("load"), launcher.edit("page/shared/step.ts", "SPEED = 240", "SPEED = 300")]);
    await eventually(async () => assert.notEqual(await readTarget(), target));
    await isSameMatch();
  });
}

/** @param {Page} game @param {Page} playground @param {() => Promise<void>} isSameMatch */
async function checkEditsOnQuickJs(game, playground, isSameMatch) {
  await claim("shared code reloads the page once it compiles, and the match continues", async () => {
    launcher.edit("page/shared/step.ts", "SPEED = 240", "SPEED = = 300");
    await shows(playground, "#events", "step.ts:");
    assert.match(await get(`${url}shared/step.ts`), /SPEED = 240/);
    await Promise.all([game.waitForEvent("load"), launcher.edit("page/shared/step.ts", "= =", "=")]);
    assert.match(await get(`${url}shared/step.ts`), /SPEED = 300/);
    await isSameMatch();
  });
  await claim("`fetch` trusts `scripts.authority`", async () => {
    const [cert, key] = ["pem", "key"].map((extension) => readFileSync(join(project, `certs/gate.${extension}`)));
    const server = createServer({ cert, key }, (_, response) => response.end("over TLS"));
    await once(server.listen(0, "127.0.0.1").unref(), "listening");
    const { port } = /** @type {AddressInfo} */ (server.address());
    const call = `fetch("https://localhost:${port}/").then(async (reply) => (player.duck.name = await reply.text())); `;
    launcher.edit("rooms.ts", TICK, call + TICK);
    await shows(game, "#ducks .you", "over TLS");
  });
}

async function checkPlayground() {
  const playground = await open(playgroundUrl());
  const openGame = () => open(url);
  await checkRoutes({ playground, openGame, launcher, folder, isOnNode });
  isRestarting = true;
  await checkRecovery({ playground, openGame, launcher, folder, isOnNode });
}

/** Adapts the project to the launcher's address and to the checks, and returns the command that starts it. */
function prepare() {
  const flags = ["--port=0", `--set=clients.listen=${launcher.address(0, "clients")}`, "--set=admin.listen=off"];
  if (isOnNode) {
    launcher.edit("vite.config.ts", /127\.0\.0\.1/g, launcher.host);
    launcher.edit("package.json", "--inspect", `--inspect=${inspector}`);
    return ["npm", "run", part === "playground" ? "debug" : "dev", "--", ...flags];
  }
  if (part === "playground") {
    execFileSync(dunlin, ["certs"], { cwd: project });
    flags.push("--set=scripts.authority=certs/ca.pem");
  }
  return [launcher.program, "dev", "rooms.ts", ...flags];
}

assert(["new", "playground", "routes"].includes(part), `unknown part ${part}`);
// After a timeout, the launcher would kill only npm, and leave the playground and Vite running.
process.prependListener("exit", () => {
  const leader = Number(launcher.process("dev").child.pid);
  if (isRunning(leader)) process.kill(-leader, "SIGTERM");
});
await launcher.run("dev", prepare(), () => get(url).then(playgroundUrl), { detached: true, killSignal: "SIGINT" });
const browser = await launch();
const checksOfNew = isOnNode ? [checkGame, checkGuide] : [checkGame, checkServedSources, checkGuide];
const checks = part === "new" ? checksOfNew : [part === "routes" ? checkPlayground : checkReloads];
for (const check of checks) await check();
await claim("the pages log no errors", () => assert(complaints.length === 0, complaints.join("; ")));
await browser.close();
await claim("Ctrl-C ends all processes", async () => {
  const leader = Number(launcher.process("dev").child.pid);
  const all = [leader, ...descendantsOf(leader)];
  process.kill(-leader, "SIGINT");
  await eventually(() => assert.deepEqual(all.filter(isRunning), []));
});
await launcher.close();
verdict();
