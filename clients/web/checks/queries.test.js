// queries.test.js: how `refetchQueries` paces, repeats and protects the fetches of the real TanStack Query.
import assert from "node:assert/strict";
import { test } from "node:test";
import { QueryClient as QueryClient4 } from "query-core-4";
import { QueryClient as QueryClient3 } from "react-query-3/lib/core/index.js";
import { refetchQueries } from "../changes.js";
import {
  ISSUES, ITEM, LIST, LIVE, assertCurrent, cardOptions, core, delayedBy, expectCurrentAfter, firstTitle, handle,
  mount, mountFeed, mounted, queryClient, record, rename, start, trpcError, unmount, viewCard, watch, world,
  writeSteadily,
} from "./queries/page.js";
import { httpError, sleep } from "./queries/world.js";

const { onlineManager } = core;

for (const [name, interrupt] of Object.entries({
  "a silent cancellation": () => queryClient.cancelQueries({}, { revert: false, silent: true }),
  "a cancellation": () => queryClient.cancelQueries(),
  "a cancellation that doesn't revert": () => queryClient.cancelQueries({}, { revert: false }),
})) {
  test(`a refetch runs again after ${name}`, async () => {
    await refetchFeed();
    const states = record(() => handle.value.state);
    interrupt();
    await expectCurrentAfter(1000);
    assert.deepEqual(states, ["live"]);
  });
}

for (const [name, fault, latency, state] of [
  ["responds with 404", httpError(404), 100, "live"],
  ["responds with tRPC's 404", trpcError(404), 100, "live"],
  ["responds with 429", httpError(429), 100, "loading"],
  ["responds with 500", httpError(500), 100, "loading"],
  ["throws an error without a status", new Error("not found"), 100, "loading"],
  ["hangs", null, 1e9, "loading"],
]) {
  test(`a query that ${name} slows no other, and the state is ${state}`, async () => {
    start();
    const list = mount(LIST);
    mount(ITEM);
    await watch();
    const states = record(() => handle.value.state);
    world.faultOf = (url) => (url === ITEM ? fault : null);
    world.latencyOf = (url) => (url === ITEM ? latency : 100);

    for (let round = 0; round < 60; round++) {
      world.write(0, `round ${round}`);
      await world.wait(350);
      assert.equal(firstTitle(list), `round ${round}`);
      await world.wait(650);
    }
    assert.deepEqual(states, [...new Set(["live", state])]);

    world.faultOf = () => null;
    world.latencyOf = () => 100;
    await expectCurrentAfter(90_000);
  });
}

test("a 404 whose retry hangs doesn't keep the state live", async () => {
  start();
  mount(ITEM);
  await watch();
  world.write(3, null);
  await world.wait(500);

  world.latencyOf = () => 1e9;
  world.write(3, "restored");
  await world.wait(11_000);
  assert.equal(handle.value.state, "loading");
});

test("a later page's 404 doesn't make the old first page live", async () => {
  start();
  const feed = mountFeed();
  await watch();
  feed.fetchNextPage();
  world.faultOf = (url) => (url === LIST ? null : httpError(404));
  world.write(0);
  await world.wait(10_000);
  assert.deepEqual([handle.value.state, handle.value.error.status], ["loading", 404]);
});

test("steady writes leave an infinite list idle for three quarters of the time", async () => {
  start();
  const feed = mountFeed();
  await watch();
  world.latencyOf = () => 400;
  feed.fetchNextPage();

  let idleCount = 0;
  for (let sample = 0; sample < 320; sample++) {
    await writeSteadily(100);
    if (!feed.getCurrentResult().isFetching) idleCount += 1;
  }
  assert.ok(idleCount >= 230, `idle in ${idleCount} of 320 samples`);
  await expectCurrentAfter(5000);
});

for (const [name, scroll] of Object.entries({
  "the guide's guard": (feed) => feed.getCurrentResult().isFetchingNextPage || feed.fetchNextPage(),
  "no guard": (feed) => feed.fetchNextPage(),
  "`cancelRefetch: false`": (feed) => feed.fetchNextPage({ cancelRefetch: false }),
})) {
  test(`an edit appears during endless scrolling with ${name}, and the list keeps growing`, async () => {
    start();
    const feed = mountFeed();
    await watch();
    const states = record(() => handle.value.state);
    const pages = () => feed.getCurrentResult().data.pages;
    const scrolling = setInterval(() => scroll(feed), 500);
    await world.wait(6200);
    assert.equal(pages().length, 13);

    world.write(0, "edited");
    await world.wait(2000);
    assert.equal(pages()[0].items[0].title, "edited");
    await world.wait(1000);
    assert.ok(pages().length >= 15, `${pages().length} pages`);

    clearInterval(scrolling);
    await expectCurrentAfter(1000);
    assert.deepEqual(states, ["live"]);
  });
}

for (const [name, scroll] of Object.entries({
  "awaits each page": async (feed) => {
    while (feed.getCurrentResult().data.pages.length < 100) await feed.fetchNextPage();
  },
  "asks from its listener": (feed) => {
    feed.subscribe(({ isFetching }) => isFetching || feed.fetchNextPage());
    feed.fetchNextPage();
  },
})) {
  test(`a list that ${name}, without a pause, is refetched once for an edit`, async () => {
    start();
    const feed = mountFeed();
    await watch();
    world.requests = [];
    scroll(feed);
    await world.wait(1000);

    world.write(0, "edited");
    await world.wait(4000);
    const { pages } = feed.getCurrentResult().data;
    assert.equal(pages[0].items[0].title, "edited");
    assert.ok(pages.length > 30, `${pages.length} pages`);
    assert.equal(world.requests.filter((url) => url === LIST).length, 1);
  });
}

/** Mounts a list, and returns it once it's refetching. */
async function refetchFeed() {
  start();
  const feed = mountFeed();
  await watch();
  world.write(0);
  while (!queryClient.isFetching()) await world.wait(10);
  return feed;
}

test("a page that waits for a refetch is reported as loading, and is fetched once for all its callers", async () => {
  const feed = await refetchFeed();
  const results = Promise.all([feed.fetchNextPage(), feed.fetchNextPage()]);
  assert.equal(feed.getCurrentResult().isFetchingNextPage, true);

  await expectCurrentAfter(1000);
  assert.deepEqual((await results).map(({ data }) => data.pageParams), [[0, 1], [0, 1]]);
});

test("`cancelQueries` also cancels a waiting page", async () => {
  const feed = await refetchFeed();
  const result = feed.fetchNextPage();
  queryClient.cancelQueries();

  await expectCurrentAfter(1000);
  assert.deepEqual([(await result).data.pageParams, feed.getCurrentResult().data.pageParams], [[0], [0]]);
});

for (const [name, interfere, ms] of [
  ["fails", () => (world.faultOf = (url) => (url === LIST ? httpError(500) : null)), 1000],
  ["hangs", () => (world.latencyOf = (url) => (url === LIST ? 1e9 : 100)), 41_000],
]) {
  test(`a refetch that ${name} doesn't keep a further page from loading`, async () => {
    start();
    const feed = mountFeed();
    await watch();
    interfere();
    world.write(0);
    while (!queryClient.isFetching()) await world.wait(10);

    feed.fetchNextPage();
    await world.wait(ms);
    assert.deepEqual(feed.getCurrentResult().data.pageParams, [0, 1]);
  });
}

test("steady writes and endless scrolling don't starve each other", async () => {
  start();
  const feed = mountFeed();
  await watch();
  const titles = record(() => feed.getCurrentResult().data.pages[0].items[1].title);
  const scrolling = setInterval(() => feed.fetchNextPage(), 500);
  await writeSteadily(20_000);
  clearInterval(scrolling);

  const { length } = feed.getCurrentResult().data.pages;
  assert.ok(length > 20 && titles.length > 5, `${length} pages and ${titles.length} titles`);
  await expectCurrentAfter(10_000);
});

test("invalidations that come faster than the route responds don't starve a change", async () => {
  start();
  const list = mount(LIST);
  await watch();
  world.latencyOf = () => 1000;
  setInterval(() => queryClient.invalidateQueries(ISSUES), 500);
  world.write(0, "new");
  await world.wait(7000);
  assert.equal(firstTitle(list), "new");
});

test("a slow refetch keeps the state live for at most 10 seconds", async () => {
  start();
  mount(LIST);
  await watch();
  world.latencyOf = () => 20_000;
  world.write(0);
  await world.wait(10_500);
  assert.equal(handle.value.state, "loading");
  await expectCurrentAfter(10_000);
});

test("any other function's slow refresh also ends the state live after 10 seconds", async () => {
  start();
  await watch(() => world.fetchJson(LIST));
  world.latencyOf = () => 20_000;
  world.write(0);
  await world.wait(9000);
  assert.deepEqual(handle.value, LIVE);
  await world.wait(1500);
  assert.equal(handle.value.state, "loading");
  await expectCurrentAfter(10_000);
});

test("a join's reloads, which name no keys, share a refetch", async () => {
  start();
  mount(LIST);
  await watch();
  world.requests = [];
  for (let count = 0; count < 200; count++) world.write(0, `project ${count}`, { table: "issues", keys: null });
  await expectCurrentAfter(5000);
  assert.deepEqual(world.requests, [LIST]);
});

test("a mounted query stays current after the cache is cleared", async () => {
  start();
  mount(LIST);
  await watch();
  queryClient.clear();
  world.write(0);
  await expectCurrentAfter(1000);
});

for (const [name, update] of Object.entries({
  "the guide's optimistic update": (issue) => rename(issue),
  "an update just before its mutation": (issue) => {
    queryClient.setQueryData(["issues", LIST], { items: [issue] });
    rename(issue, { onMutate: undefined });
  },
  "an update 1.3 s into `onMutate`": (issue) => rename(issue, delayedBy(1300)),
  "an update after the clock was set back": (issue) => {
    rename(issue, delayedBy(100));
    world.clock.slept -= 3_600_000;
  },
  "an update after the clock was set forward": (row) => {
    setTimeout(() => queryClient.setQueryData(["issues", LIST], { items: [row] }), 100);
    rename(row, { onMutate: undefined });
    world.clock.slept += 3_600_000;
  },
  "a late update without a context": (issue) => rename(issue, delayedBy(1300, { returnsContext: false })),
  "an update that waits offline for a minute": async (issue) => {
    onlineManager.setOnline(false);
    rename(issue);
    await writeSteadily(60_000);
    onlineManager.setOnline(true);
  },
})) {
  test(`${name} doesn't flicker during steady writes`, async () => {
    start();
    const list = mount(LIST);
    await watch();
    const titles = record(() => firstTitle(list));
    world.latencyOf = (url) => (url === "save" ? 3000 : 100);

    await update({ id: 0, title: "mine" });
    await writeSteadily(5000);
    await expectCurrentAfter(2000);
    assert.deepEqual(titles, ["old", "mine"]);
  });
}

test("a refetch that began before an optimistic update doesn't revert it", async () => {
  start();
  const list = mount(LIST);
  await watch();
  const titles = record(() => firstTitle(list));
  world.latencyOf = (url) => (url === "save" ? 3000 : 1000);

  rename({ id: 0, title: "mine" }, delayedBy(700));
  world.write(1);
  await expectCurrentAfter(8000);
  assert.deepEqual(titles, ["old", "mine"]);
});

test("an optimistic update ends if its route succeeds without a write", async () => {
  start();
  mount(LIST);
  await watch();
  rename({ id: 0, title: "mine" }, { mutationFn: () => sleep(100) });
  await expectCurrentAfter(1500);
});

test("a cached query that a wrapper's key has left catches up on return", async () => {
  start();
  let url = ITEM;
  const first = mount(url);
  await watch((context) => refetchQueries(queryClient, { queryKey: ["issues", url] })(context));

  unmount(first);
  url = LIST;
  world.write(3);
  await world.wait(1000);

  url = ITEM;
  mount(url);
  await expectCurrentAfter(100);
});

test("a mutation and its later change cause one refetch", async () => {
  start();
  mount(LIST);
  await watch();
  world.requests = [];
  rename({ id: 0, title: "mine" }, { mutationFn: () => sleep(100) });
  await world.wait(200);

  world.write(0, "mine");
  await expectCurrentAfter(5000);
  assert.deepEqual(world.requests, [LIST]);
});

test("a narrow key refetches the cached queries that missed a change, and no others", async () => {
  start();
  await watch();
  for (const id of [1, 2, 3]) {
    viewCard(id);
    await world.wait(1000);
  }
  queryClient.prefetchQuery(cardOptions(4));
  world.write(2);
  world.write(4);
  await world.wait(1000);

  world.requests = [];
  for (const id of [2, 4, 5, 3, 2]) {
    viewCard(id);
    await expectCurrentAfter(100);
  }
  assert.deepEqual(world.requests, ["/api/issues/2", "/api/issues/4", "/api/issues/5"]);
});

test("a mutation delays no other query, and its late response doesn't replace a newer change", async () => {
  start();
  mount(ITEM);
  await watch();
  world.latencyOf = (url) => (url === "saved" ? 3000 : 100);
  rename({ id: 3, title: "mine" }, { onSuccess: (issue) => queryClient.setQueryData(["issues", ITEM], issue) });
  await world.wait(1000);

  world.write(3, "theirs");
  await expectCurrentAfter(1000);
  await expectCurrentAfter(2000);
});

test("a rollback that restores another failed update is corrected", async () => {
  start();
  mount(LIST);
  await watch();
  world.faultOf = (url) => (url === "save" ? httpError(500) : null);
  rename({ id: 0, title: "first" });
  await world.wait(50);

  rename({ id: 1, title: "second" });
  await expectCurrentAfter(1000);
});

test("a hung mutation delays its query for 30 seconds, during which the state says so", async () => {
  start();
  mount(LIST);
  await watch();
  rename({ id: 0, title: "mine" }, { mutationFn: () => new Promise(() => {}) });
  world.write(1);
  await world.wait(6000);
  assert.equal(handle.value.state, "loading");
  await expectCurrentAfter(25_000);
});

test("a list that takes longer than the timeout still arrives", async () => {
  start();
  mount(LIST);
  await watch();
  world.latencyOf = () => 50_000;
  world.write(0);
  await expectCurrentAfter(95_000);
});

test("a reopened query catches up despite `refetchOnMount: false`, and isn't fetched while closed", async () => {
  start({ queries: { refetchOnMount: false } });
  unmount(mount(LIST));
  await watch();
  world.write(0);
  await world.wait(5000);
  assert.equal(world.requests.length, 1);

  mount(LIST);
  await expectCurrentAfter(100);
});

for (const [refetchType, urls] of [["all", [LIST, ITEM]], ["active", [LIST]], ["inactive", [ITEM]], ["none", []]]) {
  test(`the refetchType ${refetchType} fetches [${urls}]`, async () => {
    start();
    mount(LIST);
    unmount(mount(ITEM));
    mount("/api/issues/4", { enabled: false });
    mount("/api/issues/5", { queryKey: ["other"] });
    await world.wait(1000);

    world.requests = [];
    await watch(refetchQueries(queryClient, { ...ISSUES, refetchType }));
    assert.deepEqual([world.requests, handle.value], [urls, LIVE]);
  });
}

test("the state isn't live before a fetch from after the subscription or a gap", async () => {
  start();
  mount(LIST);
  world.write(0);
  world.observe = () => handle.value.state === "live" && assertCurrent();
  await watch();

  world.disconnect();
  world.write(0);
  await expectCurrentAfter(5000);
});

for (const [name, adapt] of [["its context", (context) => context], ["a context of its own", () => ({ mustClear: false })]]) {
  test(`a wrapper that passes ${name} can await the data or the failure`, async () => {
    start({ queries: { retry: false } });
    const list = mount(LIST);
    const outcomes = [];
    await watch((context) => refetchQueries(queryClient, ISSUES)(adapt(context)).then(
      () => outcomes.push(firstTitle(list)),
      (error) => outcomes.push(error.status),
    ));

    world.write(0, "new");
    await world.wait(2000);
    world.faultOf = () => httpError(500);
    world.write(0);
    await world.wait(2000);
    assert.deepEqual(outcomes, ["old", "new", 500]);
  });
}

test("overlapping filters add up, and a predicate that throws for a new query stops nothing", async () => {
  start();
  mount(LIST);
  await world.wait(1000);
  const all = [ISSUES, { predicate: (query) => query.state.data.items, refetchType: "none" }];
  await watch((context) => Promise.all(all.map((filters) => refetchQueries(queryClient, filters)(context))));
  mount(ITEM);
  await world.wait(1000);

  world.write(0);
  await expectCurrentAfter(350);
});

test("a fetch that outlives its handle leaves the query stale", async () => {
  start();
  await watch();
  world.latencyOf = () => 2000;
  const list = mount(LIST);
  world.write(0);
  await world.wait(1000);

  handle.close();
  await world.wait(2000);
  assert.equal(list.getCurrentResult().isStale, true);
});

test("a route's 403 has the login checked once, even while another query fails", async (t) => {
  start();
  mount(ITEM);
  mount(LIST);
  await watch();
  world.client.moduleCheckLogin = t.mock.fn();
  world.faultOf = (url) => httpError(url === LIST ? 403 : 500);
  await writeSteadily(60_000);
  assert.equal(world.client.moduleCheckLogin.mock.callCount(), 1);
});

test("a mock with only the declared methods is invalidated", async (t) => {
  start();
  const invalidateQueries = t.mock.fn(async () => {});
  await watch(refetchQueries({ getQueryCache: () => ({ findAll: () => [] }), invalidateQueries }, ISSUES));
  assert.deepEqual([invalidateQueries.mock.callCount(), handle.value], [1, LIVE]);
});

test("a page that shows its query only while live backs off from a failing route", async () => {
  start({ queries: { retry: false } });
  await watch();
  world.faultOf = () => httpError(500);
  handle.subscribe(({ state }) => (state === "live" ? mount(LIST) : unmount(...mounted.keys())));
  await world.wait(60_000);
  assert.ok(world.requests.length < 15, `${world.requests.length} requests`);
});

for (const [name, end] of [["closing", () => handle.close()], ["a removal", () => world.push("$channel.removed")]]) {
  test(`${name} ends the retries and their timers`, async () => {
    start({ queries: { retry: false, gcTime: Infinity } });
    mount(LIST);
    await watch();
    const idleTimers = world.clock.timerCount;
    world.faultOf = () => httpError(500);
    await writeSteadily(20_000);

    end();
    await world.wait(200);
    assert.ok(world.clock.timerCount <= idleTimers);
  });
}

test("a 403 of the route clears its query", async () => {
  start();
  const list = mount(LIST, { placeholderData: (previous) => previous });
  await watch();
  const titles = record(() => firstTitle(list));
  const error = trpcError(403);
  world.faultOf = () => error;
  world.write(0);
  await world.wait(30_000);
  assert.deepEqual([titles, handle.value.error], [["old", undefined], error]);

  world.faultOf = () => null;
  await expectCurrentAfter(20_000);
});

test("a new query's initial data is fetched again", async () => {
  start();
  const initialData = world.read(LIST);
  world.write(0, "new");
  await watch();

  mount(ITEM);
  mount(LIST, { initialData });
  await world.wait(5000);
  assert.deepEqual(world.requests, [ITEM, LIST]);
});

test("a static query under the channel's prefix is refetched too", async () => {
  start();
  mount(LIST, { staleTime: "static" });
  await watch();
  world.write(0);
  await expectCurrentAfter(1000);
});

test("older versions are rejected by name, and so is anything but a client", () => {
  start();
  assert.throws(() => refetchQueries(new QueryClient3(), ISSUES), /needs .* TanStack Query 5, but .* React Query 3$/);
  assert.throws(() => refetchQueries(new QueryClient4(), ISSUES), /needs .* TanStack Query 5, but .* TanStack Query 4$/);
  assert.throws(() => refetchQueries(undefined, ISSUES), /needs a QueryClient of TanStack Query 5 as its first argument/);
});
