// typescript-playground.mjs: uses the playground with a project of `dunlin new --typescript` or `--node`, as a newcomer would. typescript.mjs
// starts the project, and runs these checks in order.
import assert from "node:assert/strict";
import { join } from "node:path";
import { eventually } from "../processes/wait.mjs";
import { claim } from "./claims.mjs";

/**
 * @import { Page } from "playwright-core"
 * @import { Launcher } from "../processes/launcher.mjs"
 * @typedef {{ playground: Page, openGame: () => Promise<Page>, launcher: Launcher, folder: string, isOnNode: boolean }} Project
 */

/** @param {Page} page @param {string} selector @param {string | RegExp} [hasText] */
const shows = (page, selector, hasText) => page.locator(selector, { hasText }).first().waitFor();
/** @param {Page} page @param {string} name */
const press = (page, name) => page.getByRole("button", { name, exact: true }).click();
/** @param {Page} page @param {string} name */
const openArea = (page, name) => page.getByRole("tab", { name }).click();
/** @param {string} client @param {string} name */
const part = (client, name) => `.side[data-name="${client}"] [data-part="${name}"]`;

/** Sends the form as the selected clients, none of which may be rejected. @param {Page} page */
async function send(page) {
  const [response] = await Promise.all([page.waitForResponse("**/api/do"), page.click("#send")]);
  /** @type {{ is_error: boolean }[]} */
  const outcomes = await response.json();
  assert(outcomes.length > 0 && outcomes.every(({ is_error }) => !is_error), `${await page.inputValue("#route")}: ${JSON.stringify(outcomes)}`);
}

/** Presses a fault's button, and returns its summary. @param {Page} page @param {string} fault */
async function cause(page, fault) {
  const button = page.locator(`section [data-fault="${fault}"]:not([aria-disabled="true"], #room-list *)`);
  const [response] = await Promise.all([page.waitForResponse("**/api/do"), button.click()]);
  return page.locator(`#events [data-key="${await response.json()}"] .sentence`).innerText();
}

/** Takes screenshots on the narrowest phone, where nothing may overflow. @param {Page} page @param {string} path without its extension */
async function lookNarrow(page, path) {
  const viewport = page.viewportSize() ?? assert.fail("no viewport");
  await page.setViewportSize({ width: 320, height: 700 });
  for (const colorScheme of /** @type {const} */ (["dark", "light"])) {
    await page.emulateMedia({ colorScheme });
    await page.screenshot({ path: `${path}-${colorScheme}.png`, fullPage: true });
  }
  const width = await page.evaluate(() => document.documentElement.scrollWidth);
  await page.setViewportSize(viewport);
  assert(width <= 320, `${path} is ${width} px wide`);
}

/** @param {Project} project */
export async function checkRoutes({ playground, openGame, launcher, folder }) {
  await claim("the playground opens on the route that enters a pond, and Send shows each client's state", async () => {
    await shows(playground, '#route-list [aria-pressed="true"][aria-label="Pond.join"]');
    await eventually(async () => assert.equal(await playground.locator(".client", { hasText: "uid" }).count(), 2));
    assert.equal(await playground.inputValue("#mode"), "sync");
    await send(playground);
    await openArea(playground, "State");
    for (const name of ["ann", "bob"]) await shows(playground, part(name, "me"), `name: "${name}"`);
  });
  await claim("every route accepts its example", async () => {
    const routes = ["Pond.inputs", "Pond.joinExisting", "Pond.find", "Pond.create", "Pond.join", "Lobby.create", "Lobby.find", "Lobby.join", "Lobby.joinExisting"];
    assert.equal(await playground.locator("#route-list button").count(), routes.length);
    for (const route of routes) {
      await press(playground, route);
      await send(playground);
    }
  });
  await claim("an event is flagged until its room declares it", async () => {
    await openArea(playground, "Live");
    await playground.fill("#filter", "splash");
    const newest = playground.locator(".line").first();
    launcher.edit("rooms.ts", "const egg = ", 'this.broadcast("splash", 1); $&');
    await newest.filter({ hasText: "not declared" }).waitFor();
    launcher.edit("rooms.ts", "declare events: {}", "declare events: { splash: number }");
    await newest.filter({ hasNotText: "not declared" }).waitFor();
    await playground.fill("#filter", "");
  });

  const game = await openGame();
  await claim("the game's page shows an edited goal and an added bot", async () => {
    await shows(game, "#goal", "First to 30");
    launcher.edit("rooms.ts", /"Waddle"\];(\s+const POINTS_TO_WIN) = 30/, '"Waddle", "Quill"];$1 = 45');
    await shows(game, "#goal", "First to 45");
    await shows(game, "#ducks .bot", "Quill");
    assert.equal(await game.locator('#ducks progress:not([max="45"])').count(), 0);
  });
  await claim("the game and each view of the playground fit a narrow phone", async () => {
    await lookNarrow(game, join(folder, "game"));
    for (const area of ["Live", "Rooms", "State"]) {
      await openArea(playground, area);
      await lookNarrow(playground, join(folder, area.toLowerCase()));
    }
  });
  await checkClosedTab(playground, game);
}

/** @param {Page} playground @param {Page} game */
async function checkClosedTab(playground, game) {
  await claim("a closed tab's state is marked, and no fault waits for it", async () => {
    const side = playground.locator('.side[data-name^="real"]');
    await side.first().waitFor();
    await game.close();
    await side.getByText("out of date").first().waitFor();
    assert.equal(await side.locator("[data-differs]").count(), 0);
    assert.match(await cause(playground, "drop"), /^ann and bob resumed their sessions within [\d.]+ s; no request failed\.$/);
  });
  await claim("a client that has lost its network can be removed", async () => {
    // A closed tab's row also disappears by itself, which would hide a button without effect.
    await eventually(async () => assert.equal(await playground.locator('.client[data-name^="real"]').count(), 0));
    const url = await playground.locator("#url").innerText();
    const { connect } = await import("../../clients/web/dunlin.js");
    /** @type {WebSocket[]} */
    const sockets = [];
    class Socket extends WebSocket {
      /** @param {string} address */
      constructor(address) {
        super(address);
        sockets.push(this);
      }
    }
    const client = connect(url, { WebSocket: Socket, reconnect: { minDelay: 600_000, maxDelay: 600_000 } });
    const row = playground.locator('.client[data-name^="real"]');
    await row.getByText("uid").waitFor();
    sockets[0].close(4000);
    await row.getByRole("button", { name: /^Remove/ }).click();
    await row.waitFor({ state: "detached" });
    client.close();
  });
}

/** @param {Project} project */
export async function checkRecovery({ playground, openGame, launcher, isOnNode }) {
  const isPlaying = async () => {
    await shows(playground, "#nodes", /sessions/);
    await playground.locator('.side[data-name="ann"] h3', { hasText: /Pond/, hasNotText: "out of date" }).waitFor();
  };

  await claim("a frozen node is shown as paused, and its clients continue", async () => {
    const [sentence] = await Promise.all([cause(playground, "pause"), shows(playground, "#nodes", "paused")]);
    assert.doesNotMatch(sentence, /not come back|did not return/);
    await isPlaying();
  });
  await claim("after a crash, the clients return to their pond", async () => {
    assert.match(await cause(playground, "crash"), /^ann and bob came back within/);
    await isPlaying();
  });
  await claim("a node that can't start is shown as down, and starts once its file is fixed", async () => {
    launcher.edit("rooms.ts", "const REACH = ", "const REACH = = ");
    await shows(playground, "#events", "Cannot reload");
    assert.match(await cause(playground, "restart"), /cannot start node-1: .*it starts again when you save a fix/);
    await shows(playground, "#nodes", "down");
    await shows(playground, '.side[data-name="ann"]', "out of date");
    assert.match(launcher.log("dev"), /it starts again when you save a fix/);

    launcher.edit("rooms.ts", "= = ", "= ");
    await isPlaying();
  });

  // Vite reloads its pages itself.
  if (isOnNode) return;
  await claim("a page whose script has a syntax error shows it, and reloads after the fix", async () => {
    const game = await openGame();
    await shows(game, "#ducks .you");
    // The error is expected, so it is no complaint.
    game.removeAllListeners("pageerror");
    await Promise.all([game.waitForEvent("pageerror"), launcher.edit("page/game.js", "const SEATS = ", "const SEATS = = ")]);
    assert.equal(await game.locator("#ducks li").count(), 0);
    await shows(game, "dunlin-error", /game\.js:\d+: .*SyntaxError/);
    launcher.edit("page/game.js", "= = ", "= ");
    await shows(game, "#ducks .you");
    // The first version is back. A count of its reloads would delay the next one.
    assert.deepEqual(await game.evaluate(() => Object.keys(sessionStorage).filter((key) => key.startsWith("reloads of"))), []);
  });
}
