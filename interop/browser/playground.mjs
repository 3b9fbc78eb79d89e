// playground.mjs: uses the playground in a real browser, with the projects of `dunlin new` and with the application of its Rust tests.
//
// Usage: node playground.mjs FOLDER DUNLIN CHAT_FOLDER CHAT GAME_FOLDER GAME FIXTURE FLASK_FOLDER. Logs and screenshots go to FOLDER. `tsc` and
// `flask` must be in the PATH.
import { deepStrictEqual, doesNotMatch, match, ok, strictEqual } from "node:assert/strict";
import { execFileSync, spawn } from "node:child_process";
import { once } from "node:events";
import { mkdirSync, openSync, writeFileSync } from "node:fs";
import { createServer } from "node:http";
import { join, resolve } from "node:path";
import { createInterface } from "node:readline";
import { fileURLToPath } from "node:url";
import { launch } from "./chromium.mjs";
import { claim, newPage, verdict } from "./claims.mjs";

/** @import { Page } from "playwright-core" */

const [folder, dunlin, chatFolder, chat, gameFolder, game, fixture, flaskFolder] = process.argv.slice(2).map((path) => resolve(path));
const ANY_PORTS = ["--set", "clients.listen=127.0.0.1:0", "--set", "admin.listen=127.0.0.1:0"];
const HTML = '<img src="x" onerror="window.hacked = true"><b>quack</b>';
mkdirSync(folder, { recursive: true });
const browser = await launch();

/**
 * Runs a playground, and checks claims on its page.
 * @param {string} name
 * @param {{ program: string, cwd: string, flags: string[], env?: object }} command
 * @param {(page: Page, clients: string) => Promise<void>} check Gets the page, and the URL for clients.
 */
async function withPlayground(name, { program, cwd, flags, env }, check) {
  const log = openSync(join(folder, `${name}.log`), "w");
  const child = spawn(program, ["dev", "--port", "0", ...flags], { cwd, env: { ...process.env, ...env }, stdio: ["ignore", "pipe", log] });
  const [exit, stop] = [once(child, "exit"), () => child.kill("SIGINT")];
  process.once("exit", stop);
  const urls = [];
  for await (const line of createInterface(/** @type {import("node:stream").Readable} */ (child.stdout))) {
    if (urls.push(...(line.match(/(?<=^ {2}(playground|clients) +)\S+/g) ?? [])) === 2) break;
  }
  child.stdout?.resume();
  ok(urls.length === 2, `the playground of ${name} has not started; see its log in ${folder}`);
  /** @type {string[]} */
  const complaints = [];
  const options = { viewport: { width: 1280, height: 800 }, permissions: ["clipboard-read", "clipboard-write"] };
  const page = await newPage(browser, options, urls[0], complaints);
  await page.goto(urls[0]);
  await page.locator(".client", { hasText: "node-" }).nth(1).waitFor();
  await check(page, urls[1]);
  await claim(`${name}: the console has no error`, () => deepStrictEqual(complaints, []));
  await page.context().close();
  stop();
  await claim(`${name}: Ctrl-C ends the playground`, async () => deepStrictEqual(await exit, [0, null]));
}

/** @type {(page: Page, name: string) => Promise<void>} */
const press = (page, name) => page.getByRole("button", { name, exact: true }).click();

/** @type {(page: Page, name: string) => Promise<void>} */
const select = (page, name) => page.locator(`.client[data-name="${name}"] .select`).click();

/** @type {(page: Page, name: string) => Promise<void>} */
const openArea = (page, name) => page.getByRole("tab", { name }).click();

/**
 * Sends the call of the form, and returns the responses.
 * @param {Page} page
 */
async function send(page) {
  await page.locator("#send").click();
  await page.locator("#results li").first().waitFor();
  return page.locator("#results code").allTextContents();
}

/**
 * Presses the button of a fault, and returns the sentence about it.
 * @param {Page} page
 * @param {string} name
 */
async function cause(page, name) {
  const before = await page.locator("#events .sentence").count();
  await press(page, name);
  await page.locator("#events .sentence").nth(before).waitFor();
  return page.locator("#events .sentence").first().innerText();
}

/** @type {(page: Page, language: string) => Promise<string>} */
async function copied(page, language) {
  await page.evaluate("navigator.clipboard.writeText('')");
  await press(page, language);
  return String(await (await page.waitForFunction(() => navigator.clipboard.readText())).jsonValue());
}

/**
 * Takes screenshots, and checks that the page is not wider than the window.
 * @param {Page} page
 * @param {string} name
 */
async function look(page, name) {
  for (const [width, colorScheme] of /** @type {const} */ ([[390, "light"], [390, "dark"], [1280, "dark"], [1280, "light"]])) {
    await page.setViewportSize({ width, height: 800 });
    await page.emulateMedia({ colorScheme });
    await page.screenshot({ path: join(folder, `${name}-${width}-${colorScheme}.png`), fullPage: true, caret: "initial" });
    ok(await page.evaluate(() => document.documentElement.scrollWidth <= innerWidth), `it is wider than ${width} pixels`);
  }
}

await withPlayground("chat", { program: chat, cwd: chatFolder, flags: ["-c", "dunlin.toml", ...ANY_PORTS] }, async (page, url) => {
  await claim("with only the keyboard, both clients join and bob sees a line of ann, whose HTML stays text", async () => {
    await page.getByLabel("body.room").press("Enter");
    await page.locator("#results li").nth(1).waitFor();
    await page.locator('.client[data-name="ann"] .select').press("Space");
    await page.getByRole("button", { name: "Chat.say", exact: true }).press("Enter");
    await page.getByLabel("body", { exact: true }).fill(HTML);
    await page.keyboard.press("Enter");
    const line = await page.locator('.line[data-client="bob"][data-kind="push"]', { hasText: "onLine" }).locator("code").innerText();
    deepStrictEqual(JSON.parse(line), { from: "ann", text: HTML });
    deepStrictEqual([await page.locator("main img").count(), await page.evaluate("window.hacked")], [0, undefined]);
    await page.getByRole("tab", { name: "Live" }).press("End");
    await page.keyboard.press("ArrowLeft");
    match(await page.locator("#rooms tbody").innerText(), /Chat\s+pond\s+node-1\s+ann, bob/);
    await page.keyboard.press("Home");
  });
  await claim("after Restart both clients have new sessions and are in their room again, as the sentence says", async () => {
    const session = () => page.getByText(/^session \d+$/).innerText();
    const before = await session();
    match(await cause(page, "Restart"), /^ann and bob came back within [\d.]+ s with new sessions.*no request failed/);
    ok((await session()) !== before);
    await page.getByLabel("body", { exact: true }).fill("again");
    await send(page);
    await page.locator('.line[data-client="bob"]', { hasText: "again" }).waitFor();
    await look(page, "live");
  });
  await claim("a copied call compiles as TypeScript and passes, and so does the command", async () => {
    await press(page, "Chat.join");
    await page.locator("#mode").selectOption("request");
    const library = fileURLToPath(new URL("../../clients/web/dunlin.js", import.meta.url));
    const run = (/** @type {string} */ program, /** @type {string[]} */ ...args) => execFileSync(program, args, { cwd: folder, encoding: "utf8" });
    run(chat, "gen", "ts", "--out", "api.ts");
    const call = await copied(page, "TypeScript");
    const head = `import { connect } from "${library}";\nimport type { Api } from "./api.js";\nconst client = await connect<Api>("${url}").ready();`;
    writeFileSync(join(folder, "call.mts"), `${head}\n${call}\nconsole.log(response.join());\nclient.close();\n`);
    run("tsc", "--strict", "--skipLibCheck", "--target", "es2022", "--module", "preserve", "--moduleResolution", "bundler", "call.mts");
    match(run("node", "call.mjs"), /ann,bob/);
    match(run("sh", "-c", `dunlin() { "$0" "$@"; }; ${await copied(page, "dunlin client")}`, dunlin), /"bob"/);
    strictEqual(await copied(page, "C#"), 'var response = await client.Chat.JoinAsync(new Join { Room = "pond", Name = "ann" });');
  });
  await claim("a page of another origin can neither read nor change anything", async () => {
    const site = createServer((_, response) => response.end("another site")).listen(0, "127.0.0.1");
    await once(site, "listening");
    const other = await (await browser.newContext()).newPage();
    await other.goto(`http://localhost:${Object(site.address()).port}/`);
    const attempt = async (/** @type {string} */ api) => {
      const body = JSON.stringify({ action: "add", count: 1 });
      await fetch(`${api}do`, { method: "POST", body, mode: "no-cors" }).catch(() => null);
      const change = fetch(`${api}do`, { method: "POST", body, headers: { "content-type": "application/json", "x-dunlin-change": "1" } });
      return (await Promise.allSettled([fetch(`${api}project`), change])).map(({ status }) => status);
    };
    deepStrictEqual(await other.evaluate(attempt, new URL("api/", page.url()).href), ["rejected", "rejected"]);
    const { clients } = await page.evaluate(() => fetch("api/view?area=rooms").then((response) => response.json()));
    strictEqual(clients.filter((/** @type {{ library: unknown }} */ client) => client.library === null).length, 2);
    await other.context().close();
    site.close();
  });
});

const GAME_FLAGS = ["-c", "dunlin.toml", "--nodes", "2", "--user", '{"secret":"{client}"}', ...ANY_PORTS];
await withPlayground("game", { program: game, cwd: gameFolder, flags: GAME_FLAGS }, async (page, url) => {
  const part = (/** @type {string} */ name, /** @type {string} */ part) => page.locator(`.side[data-name="${name}"] [data-part="${part}"]`);
  const nests = () => Promise.all(["ann", "bob"].map(async (name) => (await part(name, "me").innerText()).match(/name: "\w+"/)?.[0]));
  await claim("two clients show different private parts, with the traffic of each part", async () => {
    await press(page, "Pond.join");
    await send(page);
    await openArea(page, "State");
    await part("bob", "me").and(page.locator("[data-differs]")).waitFor();
    deepStrictEqual(await nests(), ['name: "ann"', 'name: "bob"']);
    await page.locator("h4", { hasText: /^ducks.*[1-9][\d.]* k?B\/s$/ }).first().waitFor();
  });
  const player = await page.context().newPage();
  await claim("with two nodes, Restart reports no new session, also for the real page of the game", async () => {
    await player.goto(url.replace("ws:", "http:"));
    await page.locator('.side[data-name="real-1"]').waitFor();
    match(await cause(page, "Restart"), /^ann, bob and real-1 resumed their sessions within [\d.]+ s; no request failed\.$/);
    deepStrictEqual(await nests(), ['name: "ann"', 'name: "bob"']);
    await look(page, "state");
  });
  await claim("after a crash of its pond's node, the game's page continues with the same duck", async () => {
    // A duck rests until it is steered, and a new one would be placed at random.
    const place = async () => {
      const { content } = await page.evaluate(() => fetch("api/view?area=state").then((response) => response.json()));
      /** @type {{ key: string, is_live: boolean, value: any }[]} */
      const rooms = content.flatMap((/** @type {{ rooms: unknown[] }} */ client) => client.rooms);
      return rooms.find(({ key, is_live }) => key === "meadow" && is_live)?.value.me.duck.at;
    };
    const before = await place();
    ok(before, "the page of the game has no duck");
    await openArea(page, "Rooms");
    await look(page, "rooms");
    const noticed = player.locator("#notice", { hasText: /the pond went back [\d.]+ s/ }).waitFor();
    const [sentence] = await Promise.all([cause(page, "Crash the node of Pond meadow"), noticed]);
    doesNotMatch(sentence, /did not/);
    deepStrictEqual(await place(), before);
  });
});

await withPlayground("fixture", { program: fixture, cwd: folder, flags: ANY_PORTS }, async (page) => {
  const order = async () => JSON.parse((await send(page))[0]);
  await claim("the form of each kind of type produces a body that the handler accepts", async () => {
    await select(page, "ann");
    await press(page, "Lab.order");
    deepStrictEqual((await order()).payment, { kind: "cash" });
    for (const field of ["note", "count", "next"]) await page.getByLabel(`Include body.${field}`, { exact: true }).check();
    for (const field of ["stops", "stops", "prices", "by_number"]) await press(page, `Add to body.${field}`);
    await press(page, "Remove body.stops.0");
    const typed = { note: "ring", count: "255", "to.street": "Reed Lane", "stops.1.at.1": "2.5", "prices.0.0": "tea", "pair.0": "-3" };
    for (const [path, text] of Object.entries(typed)) await page.getByLabel(`body.${path}`, { exact: true }).fill(text);
    const choose = (/** @type {string} */ path, /** @type {string} */ variant) => page.getByLabel(`Variant of body.${path}`, { exact: true }).selectOption(variant);
    await choose("size", "Large");
    const address = { street: "street", at: [1, 1] };
    const variants = /** @type {const} */ ([["card", "Jump", { number: 1 }, 1], ["invoice", "Move", address, { x: 1, y: 1 }]]);
    for (const [kind, step, payment, fields] of variants) {
      await choose("payment", kind);
      await choose("step", step);
      const { next, ...read } = await order();
      const lists = { stops: [{ ...address, at: [1, 2.5] }], prices: { tea: 1 }, by_number: { 1: false }, pair: [-3, "pair"] };
      const chosen = { size: "Large", payment: { kind, ...payment }, step: { [step]: fields } };
      deepStrictEqual(read, { note: "ring", count: 255, to: { ...address, street: "Reed Lane" }, ...lists, ...chosen });
      strictEqual(next.size, "Small");
    }
    const before = await order();
    await press(page, "JSON");
    await press(page, "Form");
    deepStrictEqual(await order(), before);
    await look(page, "form");
  });
  await claim("with 50 clients and 100 pushes a second each, the time line stays bounded and the page still filters and breaks", async () => {
    await press(page, "Add with data…");
    await page.getByLabel("Number", { exact: true }).fill("48");
    await page.keyboard.press("Enter");
    await page.locator(".client", { hasText: "node-1" }).nth(49).waitFor();
    await press(page, "All");
    await press(page, "Lab.push");
    await page.getByLabel("body.per_second").fill("100");
    strictEqual((await send(page)).length, 50);
    await page.locator(".line", { hasText: "not declared" }).nth(199).waitFor();
    const began = Date.now();
    await page.getByLabel("Filter").fill("jo5");
    await page.locator('.line[data-client="jo5"]').first().waitFor();
    const took = Date.now() - began;
    strictEqual(await page.locator('.line:not([data-client="jo5"])').count(), 0);
    await page.getByLabel("Filter").fill("");
    match(await cause(page, "Drop"), /^50 clients resumed their sessions/);
    ok((await page.locator(".line").count()) <= 200);
    return `the filter took ${took} ms`;
  });
});

/** @param {Page} page */
async function joinFlask(page) {
  await page.getByLabel("Route", { exact: true }).fill("Chat.join");
  await page.getByLabel("Body in JSON").fill('{"room": "pond", "name": "{client}"}');
  await page.locator("#mode").selectOption("stay");
  // The client repeats the call until the application has started.
  return send(page);
}

const flask = { program: dunlin, cwd: flaskFolder, flags: ["-c", "dunlin.toml"] };
await withPlayground("flask", flask, async (page) => {
  await claim("the command of the settings starts Flask, and clients chat in its channel", async () => {
    deepStrictEqual((await joinFlask(page)).map((response) => JSON.parse(response).room), ["pond", "pond"]);
    await openArea(page, "Channels");
    await press(page, "Subscribe");
    await page.locator('.side[data-name="bob"] .users', { hasText: "annbob" }).waitFor();
    await select(page, "ann");
    await page.getByLabel("Route", { exact: true }).fill("Chat.say");
    await page.getByLabel("Body in JSON").fill('"quack"');
    await page.locator("#mode").selectOption("request");
    await send(page);
    await press(page, "Publish as the server");
    for (const event of ["quack", "onNews"]) await page.locator('.side[data-name="bob"] li', { hasText: event }).waitFor();
    await press(page, "History");
    match(await page.locator("#channel-results code").innerText(), /quack.*onNews/);
    strictEqual(await page.locator("#events .sentence").count(), 0, "the page has a notice");
    await look(page, "channels");
  });
  await claim("the application reaches the API of the node through the port of the settings", async () => {
    await page.getByLabel("Route", { exact: true }).fill("Chat.whisper");
    await page.getByLabel("Body in JSON").fill('{"to": "bob", "text": "psst"}');
    await send(page);
    await openArea(page, "HTTP");
    match(await page.locator(".exchange").first().innerText(), /^200\s+POST http:\S+\/chat\/whisper.*psst/s);
    await openArea(page, "Live");
    await page.locator('.line[data-client="bob"]', { hasText: "psst" }).waitFor();
  });
});

await withPlayground("secret", { ...flask, env: { DUNLIN_SECRET: `whsec_${"A".repeat(32)}` } }, async (page) => {
  await claim("the page explains a wrong secret", async () => {
    match((await joinFlask(page))[0], /401/);
    await openArea(page, "HTTP");
    match(await page.locator(".exchange", { hasText: "401" }).first().innerText(), /Client got\s+error 401 invalid signature.*another secret/s);
    await look(page, "http");
  });
});

await browser.close();
verdict();
