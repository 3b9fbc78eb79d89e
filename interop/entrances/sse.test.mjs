// Real readers of Server-Sent Events behind nginx, with the settings of the guide.
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { after, before, test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { DefaultChatTransport, readUIMessageStream } from "ai";
import { EventSource } from "eventsource";
import { fetch as continuingFetch } from "../../clients/web/sse.js";
import { launch } from "../browser/chromium.mjs";
import { NODES } from "../processes/deployment.mjs";
import { startPostgres, stopPostgres } from "../processes/postgres.mjs";
import { eventually } from "../processes/wait.mjs";
import { assertNumbers, blocksOf, createCluster, range, serve } from "./cluster.mjs";
import { RECIPES, buildGoReader, pythonReader, startReader } from "./sse-recipes.mjs";

const SETTINGS = `${blocksOf("sse.md", "toml").join("\n")}
[channels.news]
allow = "anyone"
history = 10000

[channels.inbox]
allow = "owner"
history = 1000
stored = true

[clients.login]
url = "http://127.0.0.1:8000/login"
secret_file = "dunlin.secret"
headers = ["cookie"]

[store]
postgres_url = "postgres://dunlin:hunter2@127.0.0.1/dunlin?sslmode=disable"
`;

// The recipes have relative URLs, so nginx also serves the application.
const APPLICATION = "location ~ ^/(recipes|orders|node_modules)/ { proxy_pass http://$server_addr:8000; }\n";
const cluster = createCluster("sse", SETTINGS, blocksOf("sse.md", "nginx")[0] + APPLICATION);
/** The origins of the balancer and of the application. */
const [gate, site] = [3250, 8000].map((port) => `http://${cluster.host}:${port}`);
const urlOf = (channel) => `${gate}/events?channel=${channel}`;
const strictUrlOf = (channel) => `${urlOf(channel)}&since=start&strict=true`;
let browser, key, goReader;
/** Returns the `{ count, position, query }` with which the application renders a recipe. */
let orderFor;
let isLoginDown = false;
/** Each of these tokens logs in once, for two seconds. */
const unusedTokens = new Set();

/** Each page has `isOpen`, and in `got` the numbers of its items. Those of htmx and Turbo are what they have inserted. */
const INSERTED = `<div id="last" hx-sse:connect="${urlOf("news:all")}"></div>
  <script>
    const take = ({ addedNodes }) => addedNodes.forEach((node) => got.push(parseInt((node.querySelector?.("template")?.content ?? node).textContent)));
    new MutationObserver((changes) => changes.forEach(take)).observe(last, { childList: true });
    last.addEventListener("$open", () => (isOpen = true));
  </script>`;
const PAGES = {
  "/source": `<script>
    const source = new EventSource("${urlOf("")}" + location.hash.slice(1), { withCredentials: true });
    source.addEventListener("$open", () => (isOpen = true));
    source.addEventListener("$reset", () => got.push("reset"));
    source.onmessage = ({ data }) => got.push(Number(data.replace(/\\D/g, "")));
  </script>`,
  "/htmx": `<meta name="htmx-config" content='{"mode": "cors", "defaultSettleDelay": 0}'>
    <script src="/node_modules/htmx.org/dist/htmx.js"></script><script src="/node_modules/htmx.org/dist/ext/hx-sse.js"></script>${INSERTED}`,
  "/turbo": `<script src="/node_modules/@hotwired/turbo/dist/turbo.es2017-umd.js"></script>${INSERTED}
    <turbo-stream-source id="turbo" src="${urlOf("news:all")}"></turbo-stream-source>
    <script>turbo.streamSource.addEventListener("$open", () => (isOpen = true));</script>`,
};

async function answer({ url, headers }, body) {
  if (url.startsWith("/recipes/") || url === "/orders/7") {
    const name = (url === "/orders/7" ? headers.referer : url).split("/").pop();
    const { count, position, query = "channel=orders:7" } = orderFor(name);
    const fragment = RECIPES[name].html.replace("channel=orders:7", query).replace("POSITION", await position).replace("ITEMS", range(count).map((number) => `<li>${number}</li>`).join(""));
    return url === "/orders/7" ? fragment : `<!doctype html>${RECIPES[name].scripts}${fragment}`;
  }
  if (url.endsWith("/chat/completions")) return [303, { location: strictUrlOf(url.split("/")[1]) }];
  const [token] = (url === "/login" && /expiring-\w+/.exec(body)) || [];
  if (token) return unusedTokens.delete(token) ? { uid: token, expires_in: 2 } : [401];
  if (url === "/login") return isLoginDown ? [503] : body.includes("user=ann") ? { uid: "ann" } : {};
  if (url.startsWith("/chat")) return [303, { location: `${urlOf("answers:1")}&since=start` }];
  return url in PAGES ? `<!doctype html><script>var got = [], isOpen = false; document.cookie = "user=ann";</script>${PAGES[url]}` : [404];
}

async function open(path) {
  const page = await browser.newPage();
  await page.goto(site + path);
  await page.waitForFunction("isOpen");
  return () => page.evaluate("got");
}

/** A reader of the package `eventsource`. `pauses` has the milliseconds from each end of a stream to the next one. */
async function read(channel, options) {
  const [source, got, pauses] = [new EventSource(urlOf(channel), options), [], []];
  let endedAt;
  source.onmessage = ({ data }) => got.push(Number(data.replace(/\D/g, "")));
  source.addEventListener("$reset", () => got.push("reset"));
  source.onerror = () => (endedAt ??= performance.now());
  source.addEventListener("$open", () => (pauses.push(performance.now() - endedAt), (endedAt = undefined)));
  await eventually(() => assert(pauses.splice(0).length > 0));
  return { got, pauses, source };
}

/** Publishes through any node until all items are acknowledged, and returns the position of the last one. */
async function publish(channel, items, firstId = 0) {
  const commands = items.map((item, index) => ({ publish: { channel, event: "message", id: `${firstId + index}`, ...item } }));
  let results;
  await eventually(async () => {
    const url = `http://${cluster.address(NODES[Math.floor(Math.random() * 3)], "api")}/v1/batch`;
    const headers = { authorization: `Bearer ${key}`, "content-type": "application/json" };
    const answer = await (await fetch(url, { method: "POST", headers, body: JSON.stringify({ commands }) })).json();
    assert(answer.results?.every((result) => !result.error), JSON.stringify(answer));
    ({ results } = answer);
  });
  return results.at(-1).position;
}

/** Publishes `count` items, of which the last tenth waits until something has happened. */
async function publishDuring(happening, channel, count, bodyOf) {
  for (let first = 0; first < count; first += count / 100) {
    await Promise.race([happening, first < count * 0.9 ? sleep(50) : happening]);
    await publish(channel, range(count / 100).map((index) => ({ body: bodyOf(first + index) })), first);
  }
}

before(async () => {
  key = execFileSync(cluster.program, ["key", "test", "--may", "publish", "--file", "api-keys.toml"], { cwd: cluster.folder, encoding: "utf8" }).trim();
  await Promise.all([serve(cluster.host, answer), startPostgres(cluster)]);
  [browser, goReader] = await Promise.all([launch(), buildGoReader(cluster.folder), cluster.startCluster("nginx")]);
});

after(() => Promise.all([browser?.close(), cluster.close()]));

test("a reader that has had no item gets those of its absence", async (t) => {
  let letReturn;
  const mayReturn = new Promise((resolve) => (letReturn = resolve));
  const quiet = await read("news:quiet", { fetch: async (url, init) => (init.headers["Last-Event-ID"] && (await mayReturn), fetch(url, init)) });
  const idle = await Promise.all(range(100).map((number) => read(`orders:${number}`)));
  t.after(() => [quiet, ...idle].forEach(({ source }) => source.close()));
  await cluster.restart(NODES, () => sleep(500));
  await publish("news:quiet", range(3).map((body) => ({ body })));
  letReturn();
  await eventually(() => assertNumbers(quiet.got, 3, "it"));
  await eventually(() => assert(idle.every(({ got, pauses }) => got.length === 0 && pauses.length > 0)));
  const pauses = idle.flatMap(({ pauses }) => pauses).sort((a, b) => a - b);
  t.diagnostic(`${pauses.length} pauses of other readers: median ${pauses[pauses.length >> 1].toFixed()} ms, p99 ${pauses[Math.floor(pauses.length * 0.99)].toFixed()} ms`);
});

test("the guide's recipes for htmx and Turbo reload after a reset or an oversized item, and stop at the end", async (t) => {
  const order = { count: 0, position: "" };
  // The position is a promise, because a page can reload for an item before its publish has returned.
  const send = (...items) => (order.position = publish("orders:7", items.map((item) => ({ id: undefined, ...item }))));
  // The pages share the guide's channel. htmx puts the first element of an item into its list, and Turbo the second.
  const bodyOf = (number) => `<li>${number}</li><turbo-stream action="append" target="items"><template><li>${number}</li></template></turbo-stream>`;
  const add = (count) => send(...range(count).map(() => ({ body: bodyOf(order.count++) })));
  await add(1);
  // Each first page is older than the channel's history.
  const stale = Object.fromEntries(Object.keys(RECIPES).map((name) => [name, [{ ...order }]]));
  await add(101);
  orderFor = (name) => stale[name].pop() ?? order;
  const tabs = await Promise.all(Object.keys(RECIPES).map(async (name) => {
    const tab = { name, page: await browser.newPage(), streams: 0 };
    t.after(() => tab.page.close());
    tab.page.on("request", (request) => (tab.streams += request.url().includes("/events?")));
    await tab.page.goto(`${gate}/recipes/${name}`, { waitUntil: "commit" });
    return tab;
  }));
  const assertShown = (requests) => eventually(async () => {
    for (const { name, page, streams } of tabs) {
      assertNumbers((await page.locator("ul > li").allTextContents()).map(Number), order.count, name);
      assert.equal(streams, requests, `streams of ${name}`);
    }
  });
  await assertShown(2);
  await add(2);
  await assertShown(2);
  order.count++;
  await send({ event: "$too_large", body: {} });
  await assertShown(3);
  await add(2);
  await send({ event: "$end", body: null });
  await assertShown(3);
  // A page that has not closed its stream reconnects within this time.
  await sleep(2000);
  await assertShown(3);
});

test("the guide's recipes for htmx and Turbo reload when their token has expired", async (t) => {
  const position = await publish("orders:tokens", [{ body: "" }]);
  const rendered = new Set();
  // Only the first rendering has a token that expires, and only later ones have an item.
  orderFor = (name) => {
    if (rendered.has(name)) return { count: 1, position, query: "channel=orders:tokens" };
    rendered.add(name);
    unusedTokens.add(`expiring-${name}`);
    return { count: 0, position, query: `channel=orders:tokens&token=expiring-${name}` };
  };
  await Promise.all(Object.keys(RECIPES).map(async (name) => {
    const page = await browser.newPage();
    t.after(() => page.close());
    await page.goto(`${gate}/recipes/${name}`, { waitUntil: "commit" });
    await page.locator("ul > li").waitFor();
  }));
  assert.equal(unusedTokens.size, 0);
});

test("readers in Python and Go never take a deployment or a reset for the end of a response", async (t) => {
  const chunks = range(4).map((number) => ({ body: { choices: [{ delta: { content: `${number}` } }] } }));
  const start = (channel) => [
    startReader(t, pythonReader("openai"), `${site}/${channel}`),
    startReader(t, pythonReader("connect_sse"), strictUrlOf(channel)),
    startReader(t, [goReader], strictUrlOf(channel)),
  ];
  // This namespace keeps 100 items.
  await publish("orders:long", range(101).map(() => chunks[0]));
  const [reset, [openai, ...resuming]] = ["orders:long", "answers:2"].map(start);
  for (const { got, failure } of reset) assert.deepEqual([/missed channel items/.test(await failure), got], [true, []]);
  await publish("answers:2", chunks.slice(0, 2));
  for (const { got } of [openai, ...resuming]) await eventually(() => assertNumbers(got, 2, "a reader"));
  await cluster.restart(NODES);
  await publish("answers:2", [...chunks.slice(2), { event: "$end", body: null }], 2);
  const late = startReader(t, pythonReader("openai"), `${site}/answers:2`);
  assert.match(await openai.failure, /APIConnectionError/);
  for (const { got, failure } of [...resuming, late]) assert.deepEqual([await failure, got], [null, range(4)]);
});

test("while all nodes are replaced", { concurrency: true }, async (t) => {
  const [reader, ...pages] = await Promise.all([read("news:all"), ...["/source#news:all", "/htmx", "/turbo"].map(open)]);
  t.after(() => reader.source.close());
  const deployment = sleep(1000).then(() => cluster.restart(NODES, () => sleep(500)));

  const readers = t.test("Chromium, eventsource, htmx and Turbo get 10,000 items once and in order", async () => {
    await publishDuring(deployment, "news:all", 10_000, (number) => `<turbo-stream action="update" target="last"><template>${number}</template></turbo-stream>`);
    for (const [index, got] of [...pages, () => reader.got].entries()) {
      await eventually(async () => assertNumbers(await got(), 10_000, `reader ${index}`), 120_000);
    }
  });

  const chat = t.test("the AI SDK shows a response of 15,000 pieces, also after a reload", async () => {
    const word = (number) => number.toString(36) + (number % 99 ? " " : "ö\n\n");
    const transport = () => new DefaultChatTransport({ api: `${site}/chat`, fetch: continuingFetch });
    const show = async (stream) => {
      let shown;
      for await (const message of readUIMessageStream({ stream: await stream, terminateOnError: true })) shown = message.parts[0];
      return shown;
    };
    await publish("answers:1", [{ body: { type: "start" } }, { body: { type: "text-start", id: "0" } }], -2);
    const first = show(transport().sendMessages({ chatId: "1", messages: [], trigger: "submit-message" }));
    const reloaded = sleep(3000).then(() => show(transport().reconnectToStream({ chatId: "1" })));
    await publishDuring(deployment, "answers:1", 15_000, (number) => ({ type: "text-delta", id: "0", delta: word(number) }));
    await publish("answers:1", [{ body: { type: "text-end", id: "0" } }, { body: { type: "finish" } }, { event: "$end", body: null }], 15_000);
    for (const { text, state } of await Promise.all([first, reloaded])) assert(state === "done" && text === range(15_000).map(word).join(""));
  });
  await Promise.all([readers, chat]);
});

test("with PostgreSQL a page gets the rest after nodes were killed, and after failures of all parts", async () => {
  const got = await open("/source#inbox:ann");
  assert.equal((await fetch(urlOf("inbox:ann"))).status, 401);
  const faults = async () => {
    // The balancer has no node, and then the nodes have neither a login nor a database.
    await Promise.all(NODES.map((number) => cluster.end(number, "SIGKILL")));
    await sleep(2000);
    isLoginDown = true;
    await cluster.start(...NODES);
    await sleep(2000);
    await stopPostgres(cluster);
    isLoginDown = false;
    await sleep(2000);
    await startPostgres(cluster);
  };
  await publishDuring(sleep(500).then(faults), "inbox:ann", 100, (number) => number);
  await eventually(async () => assertNumbers(await got(), 100, "the page"));
});
