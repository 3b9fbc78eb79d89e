// queries.mjs: checks in Chromium that each recipe of docs/live-queries.md keeps a page equal to its route.
//
// Usage: node queries.mjs DUNLIN PROJECT LOGS
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { setTimeout as sleep } from "node:timers/promises";
import { eventually } from "../processes/wait.mjs";
import { withDatabase } from "./board-project.mjs";
import { launch } from "./chromium.mjs";
import { App } from "./queries-app.mjs";

/** @import { Page } from "playwright-core" */
/** @import { Launcher } from "../processes/launcher.mjs" */
/** @import { Pool } from "./board-project.mjs" */
/** @typedef {{ tabs: Tabs, app: App, db: Pool, project: Launcher }} Setup */

/** The end of each page's URL. */
const RECIPES = ["#tanstack", "#swr", "?keepPreviousData#swr", "#rows"];
const FIRST = "status=todo&page=0";
const SECOND = "status=todo&page=1";
const RETITLE = "UPDATE issues SET title = gen_random_uuid()";
/** Longer than the signal's delays, so that it has acted by then. */
const SIGNAL_MS = 1000;

/** One page for each recipe. */
class Tabs {
  /** @param {Page[]} pages @param {App} app */
  constructor(pages, app) {
    this.pages = pages;
    this.app = app;
  }

  /** @param {string} query An empty one unmounts the list. */
  async show(query) {
    for (const page of this.pages) await page.locator("input").fill(query);
  }

  async reload() {
    await Promise.all(this.pages.map((page) => page.reload()));
  }

  /** Makes each client fetch a token, which the app or the node may reject. */
  async renew() {
    for (const page of this.pages) await page.evaluate("client.renewLogin().catch(() => {})");
  }

  /** @param {(shown: any, page: Page) => unknown} check Repeated until it passes, for each page. */
  async expect(check) {
    for (const page of this.pages) {
      try {
        await eventually(async () => check(JSON.parse(await page.locator("output").innerText()), page));
      } catch (cause) {
        throw new Error(`${page.url()} is wrong`, { cause });
      }
    }
  }

  /** @param {{ state: string, code: unknown }} status */
  expectCurrent(status = { state: "live", code: null }) {
    return this.expect(async (shown, page) => {
      const data = await this.app.list(await page.locator("input").inputValue());
      assert.deepEqual(shown, { data, ...status });
    });
  }

  expectEmpty() {
    return this.expect(({ data }) => assert.equal(data, null));
  }
}

/** @type {Record<string, (setup: Setup) => Promise<void>>} */
const CLAIMS = {
  async "lists follow their page, filter and total, even from the cache"({ tabs, db }) {
    for (const [index, query] of [SECOND, "status=done&page=0", FIRST, SECOND].entries()) {
      await tabs.show(query);
      await tabs.expectCurrent();
      await db.query("UPDATE issues SET status = 'done' WHERE id = $1", [index + 1]);
      await tabs.expectCurrent();
    }
  },

  async "lists follow a joined table, and a child table without a tenant column"({ tabs, db }) {
    for (const sql of [
      "UPDATE people SET name = 'Anna'",
      "INSERT INTO comments (issue_id, body, author_id) SELECT id, 'New', 'ann' FROM issues",
      "UPDATE comments SET body = 'Edited'",
      "DELETE FROM comments",
    ]) {
      await db.query(sql);
      await tabs.expectCurrent();
    }
  },

  async "a change during a first load isn't missed, even if the user has turned the page"({ tabs, app, db }) {
    for (const [query, meanwhile] of [[`${FIRST}&new=1`, `${FIRST}&new=1`], [`${FIRST}&new=2`, SECOND]]) {
      const held = app.hold();
      await tabs.show(query);
      await eventually(() => assert(held.count >= RECIPES.length));
      await tabs.show(meanwhile);
      await db.query(RETITLE);
      await sleep(SIGNAL_MS);

      held.release();
      await tabs.expectCurrent();
      await tabs.show(query);
      await tabs.expectCurrent();
    }
  },

  async "steady writes don't starve a slow route"({ tabs, app, db }) {
    const writes = setInterval(() => db.query("INSERT INTO issues (org_id, title, author_id) VALUES ('acme', 'More', 'ann')"), 100);
    app.delay = () => sleep(SIGNAL_MS);
    try {
      await tabs.show(`${FIRST}&new=3`);
      for (let round = 0; round < 3; round++) {
        const { total } = await app.list(FIRST);
        await tabs.expect(({ data }) => assert(data.total > total));
      }
    } finally {
      clearInterval(writes);
      app.delay = () => {};
    }
    await tabs.expectCurrent();
  },

  async "lists aren't live while their route fails, and recover without another change"({ tabs, app, db }) {
    app.isFailing = true;
    await db.query(RETITLE);
    await tabs.expect(({ state }) => assert.equal(state, "loading"));

    app.isFailing = false;
    await tabs.expectCurrent();
  },

  async "lists load without a node, and catch up on changes from before their subscription"({ tabs, db, project }) {
    await project.end(0, "SIGTERM");
    await tabs.reload();
    for (const query of [FIRST, SECOND]) {
      await tabs.show(query);
      await tabs.expectCurrent({ state: "loading", code: "unreachable" });
    }

    await db.query(RETITLE);
    await project.start(0);
    await tabs.expectCurrent();
  },

  async "the next user sees nothing from the cache, whether or not the list was mounted"({ tabs, app }) {
    for (const [user, meanwhile] of [["bob", SECOND], ["ann", ""]]) {
      await tabs.show(meanwhile);
      const held = app.hold();
      app.user = user;
      await tabs.renew();
      for (const query of [SECOND, FIRST]) {
        await tabs.show(query);
        await tabs.expectEmpty();
      }

      held.release();
      await tabs.expectCurrent();
    }
  },

  async "a 401 of the token route is reported, and empties the lists until the user is back"({ tabs, app }) {
    app.user = null;
    await tabs.renew();
    await tabs.expect((shown) => assert.deepEqual(shown, { data: null, state: "denied", code: 401 }));

    app.user = "ann";
    await tabs.renew();
    await tabs.expectCurrent();
  },

  async "a removal empties the lists"({ tabs, app, db }) {
    app.hold();
    await db.query("SELECT dunlin.remove('org:acme/*', 'ann')");
    await tabs.expect(({ data, state }) => assert.deepEqual([data, state], [null, "denied"]));
  },
};

function checkGuide() {
  const read = (/** @type {string} */ path) => readFileSync(new URL(path, import.meta.url), "utf8").replace(/^ +/gm, "");
  const blocks = [...read("../../docs/live-queries.md").matchAll(/```js\n(.*?)```/gs)];
  assert(blocks.length > 0, "the guide has no code");
  for (const [, code] of blocks) {
    // The tests in clients/web/checks run these straight from the guide.
    if (/useInfiniteQuery|useMutation|useSWRInfinite|watchPostEffect/.test(code)) continue;
    assert(read("queries.jsx").includes(code), `queries.jsx lacks this code of the guide:\n${code}`);
  }
}

checkGuide();
await withDatabase(process.argv.slice(2), async ({ project, db }) => {
  const site = `http://${project.host}:8000`;
  project.describe = () => ({ config: "dunlin.toml", listeners: ["clients", "admin"], settings: { "clients.origins": site } });
  await project.start(0);

  const app = new App(project.folder, db);
  const browser = await launch();
  /** @type {Error[]} */
  const errors = [];
  try {
    await app.start(project.host);
    const pages = [];
    for (const recipe of RECIPES) {
      const page = await browser.newPage();
      page.on("pageerror", (error) => errors.push(error));
      await page.goto(`${site}/${recipe}`);
      pages.push(page);
    }

    const tabs = new Tabs(pages, app);
    await tabs.expectCurrent();
    for (const [claim, check] of Object.entries(CLAIMS)) {
      await check({ tabs, app, db, project });
      assert.deepEqual(errors, []);
      console.log(`ok: ${claim}`);
    }
  } finally {
    await browser.close();
    app.close();
  }
});
