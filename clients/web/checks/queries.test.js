// queries.test.js: `refetchQueries` with the real TanStack Query, in directed cases and in seeded runs.
//
// Observers stand in for the hooks, which only wrap them. `SEED=N` replays a run, and `SEEDS=N` searches longer.
import assert from "node:assert/strict";
import { afterEach, test } from "node:test";
import { refetchQueries, watchChanges } from "../changes.js";
import { example } from "./queries/guide.js";
import { CHANNEL, World, httpError, pick, seeds, sleep } from "./queries/world.js";

// Without a window, TanStack assumes a server, and neither retries nor collects garbage.
globalThis.window = {};
const { InfiniteQueryObserver, MutationObserver, QueryClient, QueryObserver, focusManager, onlineManager } =
  await import("@tanstack/query-core");

const ISSUES = { queryKey: ["issues"] };
const LIST = "/api/issues?page=0";
const ITEM = "/api/issues/3";
const LIVE = { state: "live", error: null };

/** errors.test.js has the real errors of this and other libraries. */
const trpcError = (httpStatus) => Object.assign(new Error(`status ${httpStatus}`), { data: { httpStatus } });

const feedExample = example("useInfiniteQuery(", "feed");
const renameExample = example("useMutation(", "rename");

let world, queryClient, handle, mounted, card;

function start({ seed = 1, queries, ...options } = {}) {
  world = new World(seed, options);
  // Refetches because of age would hide a missed change.
  queryClient = new QueryClient({ defaultOptions: { queries: { staleTime: Infinity, ...queries } } });
  queryClient.mount();
  mounted = new Map();
  card = null;
}

function stop() {
  queryClient.unmount();
  onlineManager.setOnline(true);
  focusManager.setFocused(true);
  world.close();
}

afterEach(stop);

/** Like `useChanges`, this calls a new function each time. */
function watch(refetch = (context) => refetchQueries(queryClient, ISSUES)(context)) {
  handle = watchChanges(world.client, CHANNEL, refetch);
  return world.wait(5000);
}

function show(observer) {
  mounted.set(observer, observer.subscribe(() => {}));
  return observer;
}

function unmount(observer) {
  mounted.get(observer)?.();
  mounted.delete(observer);
}

function mount(url, options) {
  return show(new QueryObserver(queryClient, { queryKey: ["issues", url], queryFn: () => world.fetchJson(url), ...options }));
}

function mountFeed() {
  const useInfiniteQuery = (options) => new InfiniteQueryObserver(queryClient, options);
  return show(feedExample({ useInfiniteQuery, fetchJson: world.fetchJson }));
}

/** Runs the guide's optimistic update of the list, with some of its options replaced. */
function rename(issue, overrides) {
  const useMutation = (options) => new MutationObserver(queryClient, { ...options, ...overrides });
  renameExample({ useMutation, queryClient, url: LIST, saveIssue: world.saveIssue }).mutate(issue).catch(() => {});
}

/** An `onMutate` that awaits something else between its cancellation and its write. */
function delayedBy(ms, { returnsContext = true } = {}) {
  return {
    async onMutate(issue) {
      await queryClient.cancelQueries(ISSUES);
      await sleep(ms);
      queryClient.setQueryData(["issues", LIST], (page) => page && { ...page, items: [issue, ...page.items.slice(1)] });
      return returnsContext ? { previous: undefined } : undefined;
    },
  };
}

const cardOptions = (id, url = `/api/issues/${id}`) => ({ queryKey: ["card", url], queryFn: () => world.fetchJson(url) });

/** Renders a component that shows one issue, and passes only that issue's key to `useChanges`. */
function viewCard(id) {
  const options = cardOptions(id);
  card ??= {
    observer: new QueryObserver(queryClient, options),
    handle: watchChanges(world.client, CHANNEL, (context) => card.refetch(context)),
  };
  card.observer.setOptions(options);
  if (!mounted.has(card.observer)) show(card.observer);

  card.refetch = refetchQueries(queryClient, { queryKey: options.queryKey });
  card.handle.moduleSelect(card.refetch);
}

function assertCurrent() {
  for (const observer of mounted.keys()) {
    const { data, error } = observer.getCurrentResult();
    const { enabled, queryKey: [, url] } = observer.options;
    if (enabled === false) continue;

    if (url === "feed") assert.deepEqual(data?.pages, (data?.pageParams ?? [0]).map((page) => world.read(`/api/issues?page=${page}`)));
    else if (world.read(url)) assert.deepEqual(data, world.read(url));
    else assert.ok(error, `${url} is deleted`);
  }
}

async function expectCurrentAfter(ms) {
  await world.wait(ms);
  assertCurrent();
  assert.deepEqual(handle.value, LIVE);
}

/** Collects the successive values of `read`. */
function record(read) {
  const values = [read()];
  world.observe = () => {
    if (read() !== values.at(-1)) values.push(read());
  };
  return values;
}

async function writeSteadily(ms) {
  for (let passed = 0; passed < ms; passed += 100) {
    world.write(1);
    await world.wait(100);
  }
}

const firstTitle = (list) => list.getCurrentResult().data?.items[0].title;

for (const [name, interrupt] of Object.entries({
  "another page": (feed) => feed.fetchNextPage(),
  "a cancellation": () => queryClient.cancelQueries(),
  "a cancellation that doesn't revert": () => queryClient.cancelQueries({}, { revert: false }),
})) {
  test(`a refetch runs again after ${name}`, async () => {
    start();
    const feed = mountFeed();
    await watch();
    const states = record(() => handle.value.state);
    world.write(0);
    while (!queryClient.isFetching()) await world.wait(10);

    interrupt(feed);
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

test("each further page arrives during steady writes, and a list that can't catch up isn't live", async () => {
  start();
  const feed = mountFeed();
  await watch();
  world.latencyOf = () => 400;

  for (let count = 2; count < 18; count++) {
    feed.fetchNextPage();
    await writeSteadily(500);
    assert.equal(feed.getCurrentResult().data.pages.length, count);
  }
  assert.equal(handle.value.state, "loading");
  await expectCurrentAfter(20_000);
});

for (const [name, update] of Object.entries({
  "the guide's optimistic update": (issue) => rename(issue),
  "an update just before its mutation": (issue) => {
    queryClient.setQueryData(["issues", LIST], { items: [issue] });
    rename(issue, { onMutate: undefined });
  },
  "an update 1.3 s into `onMutate`": (issue) => rename(issue, delayedBy(1300)),
  "such an update without a context": (issue) => rename(issue, delayedBy(1300, { returnsContext: false })),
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

const anyId = () => pick([0, 1, 2, 3]);
const anyUrl = () => pick([LIST, LIST, "/api/issues?page=1", ITEM]);
const anyIssue = () => ({ id: anyId(), title: `mine ${Math.random()}` });
const anyObserver = () => pick([...mounted.keys()]);
const anyError = () => pick([httpError, trpcError])(pick([403, 429, 500]));
const anyFilters = () => pick([ISSUES, { queryKey: ["issues", anyUrl()] }, { queryKey: ["issues", "feed"] }]);

/** What users, applications and networks do. */
const STEPS = {
  write: () => world.write(anyId()),
  delete: () => world.write(anyId(), null),
  mount: () => mount(anyUrl()),
  mountFeed,
  // TanStack cancels a fetch on unmount only if its function has read the signal.
  mountAbortable: (url = anyUrl()) => mount(url, { queryFn: ({ signal }) => signal && world.fetchJson(url) }),
  mountSeeded: () => mount("/api/issues?page=2", { initialData: { items: [] } }),
  unmount: () => unmount(anyObserver()),
  toggle: (observer = anyObserver()) => observer?.setOptions({ ...observer.options, enabled: observer.options.enabled === false }),
  loadMore: () => [...mounted.keys()].find((observer) => observer.fetchNextPage)?.fetchNextPage(),
  refetch: () => anyObserver()?.refetch({ cancelRefetch: pick([true, false]) }),
  prefetch: (url = anyUrl()) => queryClient.prefetchQuery({ queryKey: ["issues", url], queryFn: () => world.fetchJson(url) }),
  cancel: () => queryClient.cancelQueries(anyFilters(), { revert: pick([true, true, false]) }),
  invalidate: () => queryClient.invalidateQueries(anyFilters()),
  reset: () => queryClient.resetQueries(anyFilters()),
  remove: () => queryClient.removeQueries({ predicate: (query) => query.getObserversCount() === 0 }),
  rename: () => rename(anyIssue()),
  renameAndInvalidate: () => rename(anyIssue(), { onSettled: () => queryClient.invalidateQueries(ISSUES) }),
  renameAndStore: () => rename(anyIssue(), { onSuccess: (issue) => queryClient.setQueryData(["issues", `/api/issues/${issue.id}`], issue) }),
  renameWithoutWrite: () => rename(anyIssue(), { mutationFn: () => sleep(pick([0, 300, 2000])) }),
  renameSlowly: () => rename(anyIssue(), delayedBy(pick([300, 1500]), { returnsContext: pick([true, false]) })),
  viewCard: () => viewCard(anyId()),
  prefetchCard: () => queryClient.prefetchQuery(cardOptions(anyId())),
  network: () => onlineManager.setOnline(pick([true, true, false])),
  focus: () => focusManager.setFocused(pick([true, true, false])),
  faults: (rate = pick([0, 0, 0.3, 1])) => (world.faultOf = () => (Math.random() < rate ? anyError() : null)),
  disconnect: () => world.disconnect(),
  rewatch() {
    handle.close();
    handle = watchChanges(world.client, CHANNEL, refetchQueries(queryClient, ISSUES));
  },
  watchTwice() {
    const second = watchChanges(world.client, CHANNEL, refetchQueries(queryClient, anyFilters()));
    setTimeout(() => second.close(), 3000);
  },
};

/** Checks the queries if the state is live after six seconds without a request. Returns whether it did. */
async function checkIfQuiet() {
  await world.wait(pick([0, 3000, 10_000]));
  const count = world.requests.length;
  const wasBusy = world.pendingCount > 0 || queryClient.isMutating() > 0;
  await world.wait(6000);
  const isLive = [handle, card?.handle ?? handle].every(({ value }) => value.state === "live");
  if (wasBusy || world.requests.length > count || !isLive) return false;

  assertCurrent();
  return true;
}

async function runSeed(seed, log) {
  start({ seed });
  queryClient.setDefaultOptions({
    queries: {
      staleTime: pick([Infinity, Infinity, 0]),
      retry: pick([0, 3]),
      refetchOnMount: pick([true, false]),
      gcTime: pick([2000, 300_000]),
    },
  });
  world.latencyOf = () => (Math.random() < 0.01 ? 60_000 : pick([0, 50, 300, 900]));
  mount(LIST);
  mountFeed();
  await watch();

  // With all kinds of steps in each run, one would usually repair what another has broken.
  const names = ["write", ...Object.keys(STEPS).filter(() => Math.random() < 0.35)];
  let checkCount = 0;
  for (let step = 1; step <= 40; step++) {
    const name = pick(names);
    log.push(`${world.clock.now} ${name}`);
    STEPS[name]();
    if (Math.random() < 0.8) await world.wait(pick([0, 50, 200, 600]));
    if (step % 5 === 0 && (await checkIfQuiet())) checkCount += 1;
  }

  world.faultOf = () => null;
  world.latencyOf = () => 100;
  onlineManager.setOnline(true);
  focusManager.setFocused(true);
  await expectCurrentAfter(180_000);

  world.requests = [];
  await world.wait(3_600_000);
  assert.deepEqual(world.requests, [], "a quiet page fetches nothing");
  return checkCount;
}

test("whenever the state is live and all is quiet, each mounted query equals its route", async () => {
  const all = seeds(200);
  let checkCount = 0;
  for (const seed of all) {
    const log = [];
    try {
      checkCount += await runSeed(seed, log);
    } catch (cause) {
      throw new Error(`SEED=${seed} failed after: ${log.join(", ")}`, { cause });
    }
    stop();
  }
  assert.ok(all.length === 1 || checkCount > all.length, `only ${checkCount} quiet moments were live`);
});
