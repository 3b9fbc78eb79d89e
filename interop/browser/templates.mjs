// templates.mjs: opens the pages of `dunlin new --game` and `--http express` in a real browser, each with its single node, and the game
// during a deployment to three nodes.
//
// Usage: node templates.mjs FOLDER GAME:PROGRAM:EDITED:LOGINS CHAT:DUNLIN. GAME and CHAT are the folders of the projects. EDITED is the game's program after
// `points` was renamed in server and page, and LOGINS after step 3 of docs/game.md.
// One line is printed per claim, logs and screenshots go into FOLDER, and the exit code is 0 when every claim holds.
import { execFileSync } from "node:child_process";
import { once } from "node:events";
import { readFileSync, writeFileSync } from "node:fs";
import { connect, createServer } from "node:net";
import { join, resolve } from "node:path";
import { pipeline } from "node:stream";
import { setTimeout as sleep } from "node:timers/promises";
import { PacketReader, decodeMessage } from "../../clients/web/dunlin.js";
import { Replica, readHead } from "../../clients/web/sync.js";
import { Deployment } from "../processes/deployment.mjs";
import { eventually } from "../processes/wait.mjs";
import { launch } from "./chromium.mjs";
import { assert, claim, newPage, verdict } from "./claims.mjs";
import { checkMovement } from "./movement.mjs";
import { checkProbes } from "./probes.mjs";

/** @import { Page } from "playwright-core" */
/** @import { Api, Player } from "../../crates/dunlin-cli/templates/game/page/api.js" */
/** @typedef {Api["rooms"]["Pond"] & { me: Player }} Pond as a member sees it */

const DESKTOP = { viewport: { width: 1280, height: 800 } };
const PHONE = { viewport: { width: 390, height: 844 }, colorScheme: "dark", hasTouch: true };
/** The type of the packets that have messages. */
const DATA = 4;
/** Time in which a page that reloads without need would have done so. */
const QUIET_MS = 1500;

const [folder, ...projects] = process.argv.slice(2);
const [game, chat] = projects.map((project) => {
  const [home, program] = project.split(":");
  return new Deployment(home, program, join(folder, "pages"));
});
const rollout = new Deployment(game.folder, game.program, join(folder, "pages"));
const [edited, withLogins] = projects[0].split(":").slice(2).map((path) => resolve(path));
/** @type {string[]} */
const complaints = [];
/** While a node is away on purpose, a browser complains of connections to it. */
let isBroken = false;
const browser = await launch();

/** @param {Page} page @param {string} name */
const shoot = (page, name) => page.screenshot({ path: join(folder, `${name}.png`) });
/** @param {Page} page @param {string} selector @param {string | RegExp} [hasText] */
const shows = (page, selector, hasText) => page.locator(selector, { hasText }).first().waitFor();

/** @param {Deployment} deployment @param {object} options of the browser's context @returns {Promise<Page>} */
async function open({ pageUrl }, options) {
  const page = await newPage(browser, options, pageUrl, complaints, () => isBroken);
  await page.goto(pageUrl);
  return page;
}

/** @param {Page} page @param {string} selector @param {string} text */
async function submit(page, selector, text) {
  await page.fill(selector, text);
  await page.press(selector, "Enter");
}

/** Stops the single node as Ctrl-C does, and starts it again. @param {Deployment} deployment @param {() => Promise<unknown>} meanwhile */
async function restart(deployment, meanwhile = async () => {}) {
  isBroken = true;
  await deployment.end(0, "SIGINT");
  await meanwhile();
  await deployment.start(0);
}

/** The values that each page of the game has received, decoded from its WebSocket. @type {Map<Page, Replica<Pond>>} */
const ponds = new Map();

/** @param {object} options of the browser's context @param {string} [link] @param {string} [name] */
async function openGame(options, link = game.pageUrl, name) {
  /** @type {Page} */
  const page = await newPage(browser, options, link, complaints, () => isBroken);
  const pond = new Replica();
  ponds.set(page, pond);
  page.on("websocket", (socket) => {
    const packets = new PacketReader(undefined, 255);
    socket.on("framereceived", ({ payload }) => {
      const messages = packets.read(Buffer.from(payload)).filter(({ type }) => type === DATA).map(({ body }) => decodeMessage(body));
      for (const { route, body } of messages) if (route === "$patch" && readHead(body).service !== "Lobby") pond.apply(body);
    });
  });
  if (name) await page.addInitScript((value) => sessionStorage.setItem("name", value), name);
  await page.goto(link);
  return page;
}

/** @param {Page} page */
function pondOf(page) {
  const value = ponds.get(page)?.value;
  if (!value) throw new Error("the page has received no pond");
  return value;
}

/** Moves the mouse to a point of the pond, or touches it on a phone, where the pond is turned. @param {Page} page @param {readonly number[]} point */
async function steer(page, [x, y]) {
  const { x: left, y: top, width, height } = (await page.locator("canvas").boundingBox()) ?? { x: 0, y: 0, width: 0, height: 0 };
  if (width > height) await page.mouse.move(left + (x / 800) * width, top + (y / 600) * height);
  else await page.touchscreen.tap(left + (y / 600) * width, top + (x / 800) * height);
}

/** Checks that the room applies the page's input, and that the page shows its points. @param {Page} page @param {readonly number[]} point */
async function play(page, point) {
  await steer(page, point);
  const isApplied = () => pondOf(page).me.goal.every((value, axis) => Math.abs(value - point[axis]) < 4);
  await eventually(() => assert(isApplied(), `the duck does not swim to ${point}`));
  await shows(page, "#ducks .you .tally", /^\d+$/);
}

/** Leads ducklings to the nest until the page shows another number of points. @param {Page} page */
async function score(page) {
  const points = () => page.innerText("#ducks .you .tally");
  const before = await points();
  await eventually(async () => {
    const { ducklings, me } = pondOf(page);
    const away = (/** @type {{ at: readonly number[] }} */ { at }) => Math.hypot(at[0] - me.duck.at[0], at[1] - me.duck.at[1]);
    const all = Object.values(ducklings).sort((a, b) => away(a) - away(b));
    await steer(page, all.some(({ mother }) => mother === idOf(page)) ? me.nest : all[0].at);
    const now = await points();
    assert(now !== before && Number(now) > 0, `the page shows "${now}" points`);
  });
}

/** The ID of a page's duck. @param {Page} page */
function idOf(page) {
  const { ducks, me } = pondOf(page);
  return Object.keys(ducks).find((id) => ducks[id].name === me.duck.name);
}

await Promise.all([game.start(0), chat.start(0), chat.startApplication(), rollout.start(1, 2, 3)]);
// All voters found the cluster. The third returns later, with the edited program.
await rollout.end(3, "SIGTERM");
const ann = await openGame(DESKTOP);

await claim("a visitor plays at once, against bots, with the pointer", async () => {
  await shows(ann, "#connection", "connected");
  await shows(ann, "#ducks .bot", "Pip");
  await score(ann);
});

await claim("the arrow keys steer", async () => {
  await play(ann, [400, 300]);
  await ann.keyboard.down("ArrowLeft");
  await eventually(() => assert(pondOf(ann).me.goal[0] === 30, "the duck does not swim to the left edge"));
  await ann.keyboard.up("ArrowLeft");
});

const bob = await openGame(PHONE, await ann.inputValue("#link"));

await claim("the link leads a phone to the same pond, where it plays by touch", async () => {
  await submit(ann, "#name", "ann");
  await submit(bob, "#name", "<i>bob</i>");
  await shows(ann, "#ducks .name", "<i>bob</i>");
  await shows(bob, "#ducks .name", "ann");
  await shows(bob, "#ponds li", /meadow.*2 of 6/);
  await bob.evaluate(() => scrollTo(0, 0));
  await play(bob, [600, 200]);
  await Promise.all([shoot(ann, "game-desktop"), shoot(bob, "game-phone")]);
  assert(await bob.evaluate(() => document.documentElement.scrollWidth <= innerWidth), "the page scrolls sideways");
});

await claim("a player without a page is shown as away, and returns to the same duck", async () => {
  const before = idOf(ann);
  await ann.goto("about:blank");
  await shows(bob, "#ducks .away", "ann");
  await ann.goBack();
  await shows(ann, "#ducks .you", "ann");
  await ann.reload();
  await shows(ann, "#ducks .you", "ann");
  assert(idOf(ann) === before && (await ann.locator("#ducks li").count()) === 4, "the player has another duck");
});

await claim("the lobby shows a new pond, and leads there", async () => {
  await bob.click("#new-pond");
  await ann.locator("#ducks li", { hasText: "bob" }).waitFor({ state: "detached" });
  await shows(ann, "#ponds li", /meadow.*1 of 6/);
  await ann.click('#ponds a[aria-current="false"]');
  await shows(ann, "#ducks .name", "bob");
  await bob.close();
});

await claim("the game shows why it rejects a name", async () => {
  await ann.evaluate(() => document.querySelector("#rename")?.setAttribute("novalidate", ""));
  await submit(ann, "#name", " ");
  await shows(ann, "#notice", "a name has 1 to 16 characters");
  await submit(ann, "#name", "ann");
  await shows(ann, "#connection", "connected");
});

await claim("a tab with a copy of another tab's storage plays a duck of its own", async () => {
  // A duplicated tab gets such a copy, too.
  const [copy] = await Promise.all([ann.waitForEvent("popup"), ann.evaluate(() => void window.open(location.href))]);
  await shows(copy, "#ducks .you", "ann");
  await shows(ann, "#ducks li:not(.you)", "ann");
  await shows(ann, "#connection", "connected");
  await copy.close();
});

await checkMovement(browser, game.host, complaints);

await claim("after Ctrl-C and a new start the page plays on, without a reload", async () => {
  const loadedAt = await ann.evaluate(() => performance.timeOrigin);
  await restart(game, () => shows(ann, "#connection", "reconnecting").then(() => shoot(ann, "game-offline-desktop")));
  await shows(ann, "#connection", "connected");
  await play(ann, [200, 400]);
  assert((await ann.evaluate(() => performance.timeOrigin)) === loadedAt, "the page has reloaded");
});

await claim("after an edit that renames a field, the page reloads by itself and plays on", async () => {
  game.program = edited;
  await Promise.all([ann.waitForEvent("load"), restart(game)]);
  await shows(ann, "#connection", "connected");
  assert(!("points" in pondOf(ann).me.duck), "the edited program has the same fields");
  await play(ann, [500, 150]);
  await ann.close();
});

await claim("with the guide's logins, a second device takes over the duck, and the first shows why", async () => {
  game.program = withLogins;
  await restart(game);
  const [first, rival] = [await openGame(DESKTOP, game.pageUrl, "ann"), await openGame(DESKTOP, game.pageUrl, "bob")];
  await shows(rival, "#ducks li:not(.bot)", "ann");
  await play(first, [300, 300]);
  const phone = await openGame(PHONE, game.pageUrl, "ann");
  await shows(first, "#notice", "You are not in this pond");
  await shows(phone, "#ducks .you", "ann");
  assert(idOf(phone) === "ann" && (await phone.locator("#ducks li").count()) === 4, "ann has two ducks");
  await Promise.all([first, rival, phone].map((page) => page.close()));
});

await checkProbes(browser, `http://${rollout.host}:3251/`);

// Nodes 1 and 2 have the first game, and node 3 gets the edited one. The check chooses the node of each connection and of each download.
let [gate, loads, downloads] = [1, 0, 0];
/** The node for a download. @type {(isByScript: boolean) => number} */
let nodeOf = () => 1;
const inTurn = () => 1 + (downloads++ % 3);
/** The connections with a WebSocket. @type {import("node:net").Socket[]} */
const sockets = [];
const balancer = createServer({ noDelay: true }, (socket) => {
  socket.on("error", () => {}).once("data", (head) => {
    const isUpgrade = head.includes("Upgrade: websocket");
    if (isUpgrade) sockets.push(socket);
    const node = connect({ host: rollout.host, port: 3250 + (isUpgrade ? gate : nodeOf(head.includes("Sec-Fetch-Dest: empty"))), noDelay: true });
    node.write(head);
    pipeline(socket, node, socket, () => {});
  });
});
await once(balancer.listen(3250, rollout.host), "listening");
const eve = await openGame(DESKTOP, rollout.pageUrl);
await shows(eve, "#connection", "connected");
await play(eve, [100, 100]);
const seatOf = () => String([idOf(eve), pondOf(eve).me.goal]);
const seat = seatOf();
eve.on("load", () => (loads += 1));

/** Breaks the page's connection, so that it continues at another node. @param {number} node */
function changeTo(node) {
  gate = node;
  for (const socket of sockets.splice(0)) socket.destroy();
}

/** Checks that the page has the same duck, and has been loaded this often since the deployment began. @param {number} count */
async function hasSeatAfterLoads(count) {
  await shows(eve, "#ducks .you");
  assert(loads === count, `the page was loaded ${loads} times`);
  assert(seatOf() === seat, `the duck ${seat} has become ${seatOf()}`);
}

/** Changes to a node with another version while all nodes serve the files in turn, and gives the page time to reload. @param {number} node */
async function meet(node) {
  nodeOf = inTurn;
  await Promise.all([eve.waitForRequest("**/game.js"), changeTo(node)]);
  await sleep(QUIET_MS);
}

await claim("an old page on a new node does not reload while old and new nodes serve its files in turn", async () => {
  rollout.program = edited;
  await rollout.start(3);
  await meet(3);
  await hasSeatAfterLoads(0);
});

await claim("the page reloads with its duck while old nodes still run, and waits after a reload that has fetched the old page", async () => {
  nodeOf = (isByScript) => (isByScript ? 3 : 1);
  await eve.waitForEvent("load");
  nodeOf = () => 3;
  const [first] = await Promise.all([eve.evaluate(() => performance.timeOrigin), eve.waitForEvent("load")]);
  const pause = (await eve.evaluate(() => performance.timeOrigin)) - first;
  assert(pause > 3000, `the second reload came after ${pause} ms`);
  await hasSeatAfterLoads(2);
});

await claim("a new page that meets an old node does not reload", async () => {
  await meet(1);
  await hasSeatAfterLoads(2);
});

await claim("after the deployment the page shows the renamed field of the same duck, and the gauge has its version", async () => {
  nodeOf = () => 3;
  changeTo(3);
  await rollout.end(1, "SIGTERM");
  await rollout.start(1);
  await rollout.end(2, "SIGTERM");
  await shows(eve, "#ducks .you .tally", /^\d+$/);
  await hasSeatAfterLoads(2);
  const version = execFileSync(edited, ["gen", "id"], { encoding: "utf8" }).trim();
  await eventually(async () => {
    const metrics = await (await fetch(`http://${rollout.host}:7073/metrics`)).text();
    const counted = metrics.split("\n").filter((line) => line.startsWith("dunlin_clients{") && !line.endsWith(" 0"));
    assert(String(counted) === `dunlin_clients{node="node-3",api="${version}"} 1`, `node 3 has ${counted}`);
  });
});
await eve.close();
balancer.close();
await rollout.close();
isBroken = false;

const [cid, dan] = [await open(chat, DESKTOP), await open(chat, PHONE)];
/** @param {Page} page @param {string} text */
const say = (page, text) => submit(page, "#say input", text);

/** @param {Page} page @param {string} from @param {string} text */
const showsLine = (page, from, text) => page.locator("#lines .line", { has: page.locator("b", { hasText: from }), hasText: text }).waitFor();
/** @param {Page} page @param {string[]} names */
const showsUsers = (page, names) => eventually(async () => {
  const shown = await page.locator("#users span").allInnerTexts();
  assert(String(shown) === String(names), `the page lists ${shown}`);
});

await claim("a newcomer sees the earlier lines and who is online, and markup stays text", async () => {
  await submit(cid, "[name=name]", "<i>cid</i>");
  await shows(cid, "#room", "pond");
  await say(cid, "<b>first</b>");
  await showsLine(cid, "<i>cid</i>", "<b>first</b>");
  await submit(dan, "[name=name]", "dan");
  await showsLine(dan, "<i>cid</i>", "<b>first</b>");
  for (const page of [cid, dan]) await showsUsers(page, ["<i>cid</i>", "dan"]);
});

await claim("a reloaded page returns to its room, with each line once", async () => {
  await dan.reload();
  await say(cid, "hello");
  await showsLine(dan, "cid", "hello");
  await showsUsers(dan, ["<i>cid</i>", "dan"]);
  assert((await dan.locator("#lines li").count()) === 2, `the page shows ${await dan.innerText("#lines")}`);
  await Promise.all([shoot(cid, "chat-desktop"), shoot(dan, "chat-phone")]);
  assert(await dan.evaluate(() => document.documentElement.scrollWidth <= innerWidth), "the page scrolls sideways");
});

await claim("a member who joins another room leaves the first, and gets no lines of it", async () => {
  await submit(dan, "[name=room]", "lake");
  await showsUsers(dan, ["dan"]);
  await showsUsers(cid, ["<i>cid</i>"]);
  await say(cid, "only for the pond");
  await showsLine(cid, "cid", "only for the pond");
  await say(dan, "alone");
  await showsLine(dan, "dan", "alone");
  assert((await dan.locator("#lines li").count()) === 1, `the page shows ${await dan.innerText("#lines")}`);
});

await claim("a whisper reaches a player in another room", async () => {
  await say(cid, "@dan psst");
  await showsLine(dan, "cid</i> whispers", "psst");
  await showsLine(cid, "to dan", "psst");
});

await claim("the chat reports a line that is sent while the application is down", async () => {
  await chat.end("application", "SIGKILL");
  await say(cid, "anyone?");
  await shows(cid, "#lines .failure", '"anyone?" may be lost');
  await chat.startApplication();
});

await claim("the chat reports lost lines, and joins again after a restart", async () => {
  await restart(chat, async () => {
    await shows(dan, "#connection", "reconnecting");
    await say(dan, "too early");
    await shows(dan, "#lines .failure", '"too early" may be lost');
  });
  await shows(dan, "#lines .note", "Lines may be missing here");
  await shows(dan, "#connection", "connected");
  await say(dan, "again");
  await showsLine(dan, "dan", "again");
  await showsUsers(dan, ["dan"]);
  await shoot(dan, "chat-restarted-phone");
});

await claim("after a deployment with another version the chat reloads by itself, and returns to its room", async () => {
  /** @param {string} file */
  const raiseVersion = (file) => {
    const path = join(chat.folder, file);
    writeFileSync(path, readFileSync(path, "utf8").replace(/"[0-9a-f]{8}"/, '"2"'));
  };
  ["page/chat.js", "dunlin.toml"].forEach(raiseVersion);
  await Promise.all([dan.waitForEvent("load"), restart(chat)]);
  await shows(dan, "#room", "lake");
  await showsUsers(dan, ["dan"]);
});

await claim("a user who signs out leaves the room, and the tab's next user chats under their own name", async () => {
  await Promise.all([dan.waitForEvent("load"), dan.click("#sign-out")]);
  await dan.fill("[name=room]", "lake");
  await submit(dan, "[name=name]", "fay");
  await showsUsers(dan, ["fay"]);
  await say(dan, "my turn");
  await showsLine(dan, "fay", "my turn");
});

await claim("the pages log no errors", () => assert(complaints.length === 0, complaints.join("; ")));
await browser.close();
await Promise.all([game.close(), chat.close()]);
verdict();
