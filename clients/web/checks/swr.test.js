// swr.test.js: the guide's recipes with the real SWR and React, in seeded runs.
//
// `SEED=N` replays a run, and `SEEDS=N` searches longer.
import assert from "node:assert/strict";
import { afterEach, test } from "node:test";
import { trackSWR, useChanges } from "@dunlin/client/react";
import { parseHTML } from "linkedom";
import { createElement as h } from "react";
import { example } from "./queries/guide.js";
import { CHANNEL, World, httpError, pick, seeds } from "./queries/world.js";

const { window, document } = parseHTML("<html><body></body></html>");
Object.assign(globalThis, { window, document, location: new URL("app://test/") });
// React's renderer and SWR read these when they are loaded.
globalThis.navigator ??= window.navigator;
const { flushSync } = await import("react-dom");
const { createRoot } = await import("react-dom/client");
const { default: useSWR, SWRConfig, preload, unload: unloadDefaultCache, useSWRConfig } = await import("swr");
const { default: useSWRInfinite } = await import("swr/infinite");

const URLS = ["/api/issues?page=0", "/api/issues?page=1", "/api/issues/3"];
/** What a server has rendered, or an earlier visit has stored. */
const OLD = Object.fromEntries(URLS.map((url) => [url, { items: [] }]));
const storedProvider = () => new Map(URLS.map((url) => [url, { data: OLD[url], _k: url }]));
const useList = example("useSWR(", "{ data: list.data, error: list.error, live }");
const useFeed = example("useSWRInfinite(", "{ feed, data: feed.data, error: feed.error, live }");

/** The recipes for a page that doesn't use `trackSWR`, as the guide of 0.1.6 had them. */
const UNTRACKED = {
  useList({ mutate, url, client, fetchJson }) {
    const { data, error } = useSWR(url, fetchJson, { revalidateIfStale: true });
    const changes = useChanges(client, CHANNEL, () => mutate((key) => String(key).startsWith("/api/issues")));
    return { data, error, live: error ? { state: "loading" } : changes };
  },
  useFeed({ client, fetchJson }) {
    const feed = useSWRInfinite(pageKey, ([, url]) => fetchJson(url), { revalidateAll: true });
    const changes = useChanges(client, CHANNEL, () => feed.mutate());
    return { feed, data: feed.data, live: feed.error ? { state: "loading" } : changes };
  },
};

const pageKey = (page) => ["feed", `/api/issues?page=${page}`];
const preloadPage = (page) => preload(pageKey(page), ([, url]) => world.fetchJson(url)).catch(() => {});

let world, root, config, recipes, shown, isOnline, reconnect;

function View({ name, url }) {
  const { mutate, unload } = useSWRConfig();
  const scope = { useSWR, useSWRInfinite, useChanges, trackSWR, mutate, url, client: world.client, fetchJson: world.fetchJson };
  shown[name] = { url, mutate, unload, ...(name === "feed" ? recipes.useFeed : recipes.useList)(scope) };
  return null;
}

/** Mounts a component or changes its URL. `null` unmounts it. */
function render(name, url) {
  shown[name] = { url };
  if (url === null) delete shown[name];

  const views = Object.entries(shown).map(([key, view]) => h(View, { key, name: key, url: view.url }));
  flushSync(() => root.render(h(SWRConfig, { value: config }, views)));
}

function start(seed, overrides, otherRecipes) {
  recipes = { useList, useFeed, ...otherRecipes };
  world = new World(seed);
  root = createRoot(document.createElement("div"));
  shown = {};
  isOnline = true;
  config = {
    provider: pick([() => new Map(), storedProvider]),
    isOnline: () => isOnline,
    initReconnect: (callback) => void (reconnect = callback),
    dedupingInterval: pick([2000, 600_000]),
    revalidateIfStale: pick([true, false]),
    keepPreviousData: pick([true, false]),
    revalidateOnMount: pick([undefined, false]),
    fallback: pick([{}, OLD]),
    cacheData: pick([undefined, { ...OLD }]),
    ...overrides,
  };
  render("list", URLS[0]);
  render("feed", "/api/issues");
}

function stop() {
  root.unmount();
  // All providers share the preloads.
  unloadDefaultCache({ revalidate: false });
  world.close();
}

afterEach(stop);

function setOnline(value) {
  isOnline = value;
  world.faultOf = () => (isOnline ? null : new TypeError("failed to fetch"));
  if (isOnline) reconnect();
  else world.disconnect();
}

function rename(issue) {
  const options = { optimisticData: { items: [issue] }, populateCache: false, throwOnError: false };
  shown.list?.mutate(URLS[0], world.saveIssue(issue), options).catch(() => {});
}

function assertCurrent({ url, data, feed }) {
  const expected = feed ? Array.from({ length: feed.size }, (_, page) => world.read(`${url}?page=${page}`)) : world.read(url);
  assert.deepEqual(data, expected);
}

const anyId = () => pick([0, 1, 2, 3]);
const STEPS = {
  write: () => world.write(anyId()),
  delete: () => world.write(anyId(), null),
  list: () => render("list", pick([...URLS, null])),
  panel: () => render("panel", pick([...URLS, null])),
  feed: () => render("feed", pick(["/api/issues", null])),
  loadMore: () => shown.feed?.feed.setSize((size) => Math.min(size + 1, 6)),
  preloadPage: () => preloadPage(pick([0, shown.feed?.feed.size ?? 1])),
  setClock: () => (world.clock.slept += pick([-86_400_000, 86_400_000])),
  revalidate: () => shown.list?.mutate(pick(URLS)),
  rename: () => rename({ id: anyId(), title: `mine ${Math.random()}` }),
  faults: (rate = pick([0, 0, 0.3, 1])) => (world.faultOf = () => (Math.random() < rate ? httpError(500) : null)),
  network: () => setOnline(pick([true, true, false])),
  disconnect: () => world.disconnect(),
};

async function checkWhenQuiet() {
  let count;
  do {
    count = world.requests.length;
    while (world.pendingCount > 0) await world.wait(500);
    await world.wait(1000);
  } while (world.requests.length > count);

  for (const view of Object.values(shown)) {
    if (view.live.state === "live") assertCurrent(view);
  }
}

async function runSeed(log, steps) {
  world.latencyOf = () => pick([0, 50, 300, 900]);
  const names = ["write", ...steps.filter(() => Math.random() < 0.5)];
  for (let step = 1; step <= 30; step++) {
    const name = pick(names);
    log.push(`${world.clock.now} ${name}`);
    STEPS[name]();
    await world.wait(pick([0, 50, 200, 600]));
    if (step % 5 === 0) await checkWhenQuiet();
  }

  // SWR's backoff reaches half an hour.
  setOnline(true);
  await world.wait(2_000_000);
  for (const view of Object.values(shown)) {
    if (!world.read(view.url)) continue;
    assert.equal(view.live.state, "live");
    assertCurrent(view);
  }
}

async function runSeeds(count, begin, steps) {
  for (const seed of seeds(count)) {
    const log = [];
    begin(seed);
    try {
      await runSeed(log, steps);
    } catch (cause) {
      throw new Error(`SEED=${seed} failed after: ${log.join(", ")}`, { cause });
    }
    stop();
  }
}

test("whenever the state is live and all is quiet, each mounted hook equals its route", async () => {
  await runSeeds(60, start, Object.keys(STEPS));
});

test("so does a hook without `trackSWR`, as long as it has requested all of its data", async () => {
  const plain = { provider: () => new Map(), revalidateOnMount: undefined, fallback: {}, cacheData: undefined };
  const steps = Object.keys(STEPS).filter((name) => name !== "preloadPage");
  await runSeeds(20, (seed) => start(seed, plain, UNTRACKED), steps);
});

test("steady writes neither starve a further page nor revert an optimistic update", async () => {
  start(1);
  await world.wait(5000);
  world.latencyOf = (url) => (url === "save" ? 3000 : 400);
  shown.feed.feed.setSize(2);
  rename({ id: 0, title: "mine" });

  for (let round = 0; round < 60; round++) {
    world.write(1);
    await world.wait(100);
    assert.equal(shown.list.data.items[0].title, "mine");
  }
  assert.equal(shown.feed.data.length, 2);
});

for (const [name, overrides] of Object.entries({
  "`preload`": { provider: undefined },
  "a fallback": { fallback: OLD },
  "`cacheData`": { cacheData: OLD },
  "both a fallback and `cacheData`": { fallback: OLD, cacheData: { ...OLD } },
  "a stored provider": { provider: storedProvider },
})) {
  test(`the state isn't live while a new URL shows the data of ${name}`, async () => {
    start(1, { provider: () => new Map(), fallback: {}, cacheData: undefined, keepPreviousData: false, ...overrides });
    await world.wait(5000);
    // It works only with the default cache.
    if (!config.provider) preload(URLS[1], world.fetchJson);
    world.write(2);
    await world.wait(5000);

    world.observe = () => shown.list.live.state === "live" && assertCurrent(shown.list);
    render("list", URLS[1]);
    await world.wait(5000);
    assert.equal(shown.list.live.state, "live");
  });
}

test("the state isn't live while an infinite list shows a preloaded page", async () => {
  start(1, { fallback: {}, cacheData: undefined });
  await world.wait(5000);
  preloadPage(1);
  world.write(2);
  await world.wait(5000);

  world.observe = () => shown.feed.live.state === "live" && shown.feed.data.length === 2 && assertCurrent(shown.feed);
  shown.feed.feed.setSize(2);
  await world.wait(5000);
  assert.equal(shown.feed.live.state, "live");
  assertCurrent(shown.feed);
});

test("a hook without its own `useChanges` also replaces `cacheData`", async () => {
  const overrides = { provider: () => new Map(), fallback: OLD, cacheData: { ...OLD }, revalidateIfStale: false };
  start(1, overrides, { useList: (scope) => useList({ ...scope, useChanges() {} }) });
  await world.wait(5000);
  assertCurrent(shown.list);
});

test("a hook's own responses cost no further request, and reach its `onSuccess`", async () => {
  const keys = [];
  start(1, { fallback: {}, cacheData: undefined, onSuccess: (data, key) => keys.push(key) });
  await world.wait(5000);

  [world.requests.length, keys.length] = [0, 0];
  world.observe = () => assert.deepEqual([shown.list.live.state, shown.feed.live.state], ["live", "live"]);
  world.write(0);
  await world.wait(5000);
  assert.deepEqual(world.requests, [URLS[0], URLS[0]]);
  assert.equal(keys.length, 2);
});

test("a later middleware that transforms responses doesn't cause endless requests", async () => {
  const copying = (useNext) => (key, fetcher, options) => useNext(key, async (url) => ({ ...(await fetcher(url)) }), options);
  const useCopyingSWR = (key, fetcher, { use }) => useSWR(key, fetcher, { use: [...use, copying] });
  start(1, {}, { useList: (scope) => useList({ ...scope, useSWR: useCopyingSWR }) });
  await world.wait(10_000);

  world.requests = [];
  await world.wait(60_000);
  assert.deepEqual(world.requests, []);
  assert.equal(shown.list.live.state, "live");
  assertCurrent(shown.list);
});

test("the `swr` option rejects a hook that lacks `trackSWR`", () => {
  start(1);
  assert.throws(() => useChanges(world.client, CHANNEL, () => {}, { swr: {} }), /needs a hook with `use: \[trackSWR\]`/);
});

test("a deleted item doesn't slow the list", async () => {
  start(1);
  render("panel", URLS[2]);
  await world.wait(5000);
  world.write(3, null);

  for (let round = 0; round < 20; round++) {
    world.write(0);
    await world.wait(1000);
    assertCurrent(shown.list);
  }
});

test("`unload` clears an unmounted infinite list, which a key filter misses", async () => {
  start(1);
  await world.wait(5000);
  const { mutate, unload } = shown.list;

  for (const [clear, isKept] of [[() => mutate(() => true, undefined), true], [unload, false]]) {
    render("feed", null);
    clear();
    render("feed", "/api/issues");
    assert.equal(shown.feed.data !== undefined, isKept);
    await world.wait(5000);
  }
});
