// admin.mjs: opens the cluster page of the demo in a real browser, changes the cluster on it, and checks what an operator sees.
//
// Usage: node admin.mjs URL [FOLDER]. As check.mjs, whose demo it may follow on.
import { join } from "node:path";
import { launch } from "./chromium.mjs";
import { assert, claim, commandLine, newPage, verdict, WAIT_MS } from "./claims.mjs";

const [url, folder] = commandLine();
const complaints = [];

async function openPage(browser, options, query = "") {
  const page = await newPage(browser, options, url, complaints);
  await page.goto(url + query);
  await page.waitForFunction(() => window.__state);
  return page;
}

/** A page that shows the state of the node after a change, once. */
async function openChanged(browser, options, change) {
  const page = await newPage(browser, options, url, complaints);
  await page.route("**/api/state", async (route) => {
    const answer = await route.fetch();
    await route.fulfill({ response: answer, json: change(await answer.json()) });
  });
  await page.goto(`${url}?static=1`);
  await page.waitForFunction(() => window.__state);
  return page;
}

const text = (page, id) => page.locator(`[data-testid=${id}]`).innerText();
const until = (page, fn, argument) => page.waitForFunction(fn, argument, { timeout: WAIT_MS });

async function ask(page, node, action) {
  await page.locator(`#nodes [data-node="${node}"] [data-action="${action}"]`).click();
  await page.locator("#sure [value=yes]").click();
}

async function checkState(page) {
  await claim("three nodes with a leader, all links, and a quorum", async () => {
    await until(page, () => window.__state.quorum === "ok" && window.__state.nodes.filter(({ state }) => state === "up").length === 3);
    assert((await page.locator("#graph .node").count()) === 3, "not three nodes in the picture");
    const leader = await text(page, "leader");
    assert((await page.locator('#graph [data-role="leader"]').getAttribute("data-node")) === leader, "the crown is not the leader's");
    assert((await page.locator('#links [data-state="up"]').count()) >= 6, "not all links are up");
    return `${leader}, term ${await text(page, "term")}`;
  });
  await claim("rates and latencies of the services are there, each with the name of its metric", async () => {
    await until(page, () => /[1-9]/.test(document.querySelector('[data-metric="dunlin_calls_total"] b').textContent));
    await until(page, () => /[µm]s/.test(document.querySelector('#routes [data-route="Pond.swim"]')?.textContent));
    const unnamed = await page.locator("#routes th.number:not([title]), #nodes th.number:not([title])").count();
    assert(unnamed === 0, `${unnamed} columns of numbers name no metric`);
  });
}

async function checkLead(page) {
  await claim("the leadership is transferred: the crown moves, the term grows, and an event reports it", async () => {
    const [leader, term] = [await text(page, "leader"), Number(await text(page, "term"))];
    const next = ["n1", "n2", "n3"].find((name) => name !== leader);
    await ask(page, next, "lead");
    await until(page, (name) => document.querySelector("#leader").textContent === name, next);
    const after = Number(await text(page, "term"));
    assert(after > term, `the term was ${term} and is ${after}`);
    await page.locator("#events").getByText(`lead: transferring leadership to ${next}`).first().waitFor();
    await page.locator("#events").getByText(`${next} leads in term ${after}`).first().waitFor();
    return `${leader} in term ${term}, then ${next} in term ${after}`;
  });
}

async function checkKeyboard(page) {
  await claim("a button keeps the focus while its table changes, and Escape cancels", async () => {
    const drain = page.locator('#nodes [data-action="drain"]').first();
    const node = await drain.getAttribute("data-about");
    await drain.focus();
    const updated = await page.locator("#updated").textContent();
    await until(page, (before) => document.querySelector("#updated").textContent !== before, updated);
    await until(page, (before) => document.querySelector("#updated").textContent !== before, await page.locator("#updated").textContent());
    const focused = () => page.evaluate(() => document.activeElement.dataset.about);
    assert((await focused()) === node, `the focus is on ${await focused()}`);
    await page.keyboard.press("Enter");
    await page.locator("#sure").waitFor();
    await page.keyboard.press("Escape");
    assert((await focused()) === node, `after the question it is on ${await focused()}`);
  });
}

/** On a desktop all columns are in view. */
async function checkColumns(page, viewport) {
  const cut = await page.evaluate(() => [...document.querySelectorAll(".scroll")].filter((box) => box.scrollWidth > box.clientWidth).map((box) => box.firstElementChild.id));
  assert(viewport === "phone" || cut.length === 0, `columns out of view: ${cut.join(", ")}`);
}

const VIEWPORTS = [["desktop", { width: 1280, height: 900 }], ["phone", { width: 320, height: 844 }]];

/** A node and its voter are gone, one that is up is not reached, certificates end, and names are as long as they may be and look like HTML. */
function incident(state) {
  const long = (name) => `${name}-<img src=x onerror=alert(1)>`.padEnd(100, "x");
  const [gone] = state.nodes.filter((node) => !node.is_leader).slice(-1);
  const now = Date.now() / 1000;
  const renamed = state.nodes.filter((node) => node !== gone);
  for (const node of renamed) {
    for (const group of node.status.groups) group.name = long(group.name);
    node.status.links = node.status.links.map((link) => ({ ...link, is_up: link.name !== gone.name }));
    node.status.certificates = [
      { use: "clients", path: "/etc/dunlin/clients.pem", expires_at: now + 2 * 86400 },
      { use: "cluster", path: "/etc/dunlin/node.pem", expires_at: now + 80 * 86400 },
    ];
  }
  const [first, second] = renamed;
  second.not_reached_by = [{ name: long(first.name), seconds: 300, cause: "the node did not respond in time" }];
  first.services = [...first.services, long("Service")];
  const voters = state.voters.map((voter) => (voter.name === gone.name ? { ...voter, name: long(gone.name), state: "missing" } : voter));
  return { ...state, nodes: renamed, voters, voters_to_spare: 0 };
}

async function checkIncident(browser) {
  for (const [name, viewport] of VIEWPORTS) {
    await claim(`${name}: a dead voter is named and red, and long names leave everything in view`, async () => {
      const page = await openChanged(browser, { viewport }, incident);
      if (folder) await page.screenshot({ path: join(folder, `admin-${name}-incident.png`), fullPage: true });
      const quorum = await text(page, "quorum");
      assert(quorum.includes("2 of 3 voters up") && quorum.includes("one more failure"), quorum);
      assert((await page.locator('#nodes [data-state="missing"] .state').count()) === 1, "the table has no missing node");
      assert((await page.locator('#graph .node[data-state="missing"]').count()) === 1, "the picture has no missing node");
      const unreached = page.locator("#nodes .state", { hasText: "up, link missing" });
      assert((await unreached.count()) === 1, "the table has no node that is up and not reached");
      assert((await unreached.getAttribute("title")).includes("for 5 min: the node did not respond in time"), "its title has no cause");
      assert((await page.locator("main img").count()) === 0, "a name became HTML");
      const wide = await page.evaluate(() => [...document.querySelectorAll(".tile b")].filter((value) => value.scrollWidth > value.clientWidth).map((value) => value.textContent));
      assert(wide.length === 0, `figures wider than their tiles: ${wide.join(", ")}`);
      const size = await page.evaluate(() => document.documentElement.scrollWidth);
      assert(size <= viewport.width, `the page is ${size} wide`);
      await checkColumns(page, name);
      await page.context().close();
    });
  }
}

/** An application with logins and two services with rooms, of which the first cannot open any. The demo has no logins. */
function withRooms(state) {
  const sample = (name, value, labels) => ({ name, value, labels });
  const metrics = state.nodes.flatMap(({ name: node }, index) => [
    sample("dunlin_directory_entries", 40 + index, { node }),
    sample("dunlin_logins_total", 90, { node, result: "ok" }),
    ...["Arena", "Table".padEnd(80, "x")].flatMap((service, place) => [
      sample("dunlin_rooms", place * (index + 2), { node, service }),
      sample("dunlin_room_members", place * (index + 5), { node, service }),
      sample("dunlin_rooms_opened_total", place * 20, { node, service, result: "ok" }),
      sample("dunlin_rooms_opened_total", 7, { node, service, result: "error" }),
      sample("dunlin_rooms_ended_total", 7 + place * 10, { node, service, reason: "idle" }),
    ]),
  ]);
  const nodes = state.nodes.map((node, index) => ({ ...node, decides_logins: index > 0 }));
  return { ...state, nodes, metrics: [...state.metrics, ...metrics] };
}

async function checkRooms(page, browser) {
  await claim("an application with rooms and without logins has a table only for its rooms", async () => {
    assert((await page.locator('#rooms tr[data-service="Pond"]').filter({ visible: true }).count()) > 0, "the pond is not listed");
    assert(!(await page.locator("#logins").isVisible()), "the table of logins is visible");
  });
  for (const colorScheme of ["light", "dark"]) {
    for (const [name, viewport] of VIEWPORTS) {
      await claim(`${name}, ${colorScheme}: users and rooms are counted, and a service that cannot open rooms is red`, async () => {
        const page = await openChanged(browser, { viewport, colorScheme }, withRooms);
        if (folder) await page.screenshot({ path: join(folder, `admin-${name}-${colorScheme}-rooms.png`), fullPage: true });
        const tile = (metric) => page.locator(`.tile[data-metric="${metric}"]`);
        assert((await tile("dunlin_directory_entries").innerText()).startsWith("123"), "the tile has not all users");
        assert((await tile("dunlin_rooms").getAttribute("class")) === "tile bad", "the tile of rooms is not red");
        const decided = (await page.locator("#logins tbody td:nth-child(3)").allInnerTexts()).join();
        assert(decided === "–,41,42", `the nodes decide on ${decided} users`);
        const failed = page.locator('#rooms tr:has(.state[data-state="failed"])');
        const services = await failed.evaluateAll((rows) => rows.map(({ dataset }) => dataset.service).join());
        assert(services === "Arena,Arena,Arena", `these are red: ${services}`);
        await checkColumns(page, name);
        await page.context().close();
      });
    }
  }
}

/** @param {import("playwright-core").Browser} browser */
async function checkChannels(browser) {
  await claim("channels have their own table and tile, and a node without its database is red", async () => {
    const withChannels = (state) => {
      const metrics = state.nodes.flatMap(({ name: node }, index) => [
        { name: "dunlin_rooms", value: 1000, labels: { node, service: "$channel:chat" } },
        { name: "dunlin_channel_store_up", value: Math.min(index, 1), labels: { node } },
      ]);
      return { ...state, metrics: [...state.metrics, ...metrics] };
    };
    const page = await openChanged(browser, {}, withChannels);
    assert((await page.locator('#namespaces tr[data-namespace="chat"]').count()) === 3, "not each node has a row");
    assert(!(await text(page, "rooms")).includes("chat"), "channels are listed as rooms");
    const tiles = (await page.locator("#tiles").innerText()).replace(/\s+/g, " ");
    assert(tiles.includes("3000 channels"), tiles);
    assert((await page.locator(".tile.bad").innerText()).startsWith("2 / 3"), "the tile of the database is not red");
    await page.locator("#channels").getByText("no open channel").waitFor();
    await page.context().close();
  });
  await claim("a failing channel is shown with its cause, and its items and users are text, read only on request", async () => {
    const markup = "<img src=x><b>&amp;";
    const withFailure = (state) => {
      state.nodes[1].status.channel_failures = [{ channel: `chat:${markup}`, cause: markup, age_s: 3 }];
      const metrics = ["chat", "chatter"].map((name) => ({ name: "dunlin_rooms", value: 1, labels: { node: "n1", service: `$channel:${name}` } }));
      return { ...state, metrics: [...state.metrics, ...metrics] };
    };
    const page = await openChanged(browser, {}, withFailure);
    assert((await text(page, "failing")).includes(`${markup}\tn2`), await text(page, "failing"));
    const states = await page.locator("#namespaces .state").allInnerTexts();
    assert(states.join() === "channels failing,ok", states.join());
    const asked = [];
    await page.route("**/api/channels/*", (route) => {
      const query = new URL(route.request().url()).searchParams;
      asked.push(query.get("name"));
      const items = [{ position: "2-1798223400123456", event: markup, from: markup, body: markup }];
      return route.fulfill({ json: query.has("before") ? { items: [], cut: true } : { items, next: "2-1", members: { [markup]: markup }, count: 1 } });
    });
    await page.locator("#failing button").click();
    await page.locator("#items").getByText(`"${markup}"`).waitFor();
    await page.locator("#users").getByText(`"${markup}"`).waitFor();
    assert((await page.locator("table :is(img, b)").count()) === 0, "a text has become markup");
    await page.locator("#items-next").click();
    await page.getByText("Older items are no longer retained").waitFor();
    assert(asked.length === 3 && asked.every((name) => name === `chat:${markup}`), asked.join());
    await page.context().close();
  });
}

/** @param {import("playwright-core").Page} page */
async function checkKeys(page) {
  await claim("rooms are listed by key before the routes, and found by a part of it", async () => {
    const first = page.locator("#keys [data-room]").first();
    const key = await first.getAttribute("data-room");
    assert((await first.boundingBox()).y < (await page.locator("#routes").boundingBox()).y, "the routes are first");
    await page.locator("#key").fill("no such & key");
    await page.locator("#keys").getByText("no room has a matching key").waitFor();
    await page.locator("#key").fill(key.slice(1));
    await first.waitFor();
    return key;
  });
}

/** @param {import("playwright-core").Browser} browser */
async function checkSlow(browser) {
  await claim("nodes that miss a poll are slow, and nothing is red", async () => {
    const late = { silence: "the node did not respond in time", report_age_ms: 2000 };
    const slow = (state) => ({ ...state, nodes: state.nodes.map((node, index) => (index ? { ...node, ...late } : node)) });
    const page = await openChanged(browser, {}, slow);
    assert((await page.locator("#nodes .state", { hasText: "up, slow" }).count()) === 2, "the table has not two slow nodes");
    assert((await text(page, "quorum")) === "quorum", await text(page, "quorum"));
    const red = await page.locator(".tile.bad").allInnerTexts();
    assert(red.length === 0, `red tiles: ${red.join(", ")}`);
    await page.context().close();
  });
}

/** @param {import("playwright-core").Browser} browser */
async function checkFull(browser) {
  await claim("a full node is marked with its CPU and memory", async () => {
    const utilizations = [
      { total: 0.86, cpu: 0.86, memory: 0.2, is_full: true },
      { total: 0.4, cpu: 0.1, memory: 0.4, is_full: false },
      { total: 0.2, cpu: 0.2, memory: 0.1, is_full: false },
    ];
    const withUtilization = (node, index) => ({ ...node, status: { ...node.status, utilization: utilizations[index] } });
    const [name, viewport] = VIEWPORTS[0];
    const busy = (state) => ({ ...state, nodes: state.nodes.map(withUtilization) });
    const page = await openChanged(browser, { viewport }, busy);
    if (folder) await page.screenshot({ path: join(folder, "admin-full.png"), fullPage: true });

    const cause = await page.locator("#nodes .state", { hasText: "up, full" }).getAttribute("title");
    assert(cause === "CPU 86%, memory 20%", cause);
    const used = (await page.locator("#nodes td:nth-child(4)").allInnerTexts()).join();
    assert(used === "86%,40%,20%", used);
    assert((await page.locator(".tile.bad").innerText()).startsWith("86%"), "the tile of the busiest node is not red");
    await checkColumns(page, name);
    await page.context().close();
  });
}

async function checkLooks(browser) {
  for (const colorScheme of ["light", "dark"]) {
    for (const [name, viewport] of VIEWPORTS) {
      await claim(`${name}, ${colorScheme}: nothing overflows`, async () => {
        const page = await openPage(browser, { viewport, colorScheme }, "?static=1");
        const width = await page.evaluate(() => document.documentElement.scrollWidth);
        if (folder) await page.screenshot({ path: join(folder, `admin-${name}-${colorScheme}.png`), fullPage: true });
        await page.context().close();
        assert(width <= viewport.width, `the page is ${width} wide`);
      });
    }
  }
}

const browser = await launch();
try {
  const page = await openPage(browser, { viewport: { width: 1280, height: 900 } });
  await checkState(page);
  await checkLooks(browser);
  await checkRooms(page, browser);
  await checkChannels(browser);
  await checkKeys(page);
  await checkSlow(browser);
  await checkFull(browser);
  await checkIncident(browser);
  await checkKeyboard(page);
  await checkLead(page);
  await claim("the console stayed silent and nothing came from elsewhere", () => {
    assert(complaints.length === 0, complaints.slice(0, 3).join(" | "));
  });
} catch (error) {
  await claim("the check runs to its end", () => Promise.reject(error));
} finally {
  await browser.close();
}
verdict();
