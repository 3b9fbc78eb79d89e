// queries-seeded.test.js: `refetchQueries` with the real TanStack Query, in random sequences of everything that a
// page does.
//
// `SEED=N` replays a run, and `SEEDS=N` searches longer.
import assert from "node:assert/strict";
import { test } from "node:test";
import { isDeepStrictEqual } from "node:util";
import { refetchQueries, watchChanges } from "../changes.js";
import {
  ISSUES, ITEM, LIST, assertCurrent, card, cardOptions, compare, core, delayedBy, expectCurrentAfter, handle, mount,
  mountFeed, mounted, open, queryClient, rename, start, stop, trpcError, unmount, viewCard, watch, world,
} from "./queries/page.js";
import { SOURCES, broadcast, createPersister } from "./queries/sources.js";
import { CHANNEL, httpError, pick, seeds, sleep } from "./queries/world.js";

const { QueryClient, QueryObserver, focusManager, onlineManager } = core;

const anyId = () => pick([0, 1, 2, 3]);
const anyUrl = () => pick([LIST, LIST, "/api/issues?page=1", ITEM]);
const anyIssue = () => ({ id: anyId(), title: `mine ${Math.random()}` });
const anyObserver = () => pick([...mounted.keys()]);
const anyError = () => pick([httpError, trpcError])(pick([403, 429, 500]));
const anyFilters = () => pick([ISSUES, { queryKey: ["issues", anyUrl()] }, { queryKey: ["issues", "feed"] }]);

const anySource = () => pick([anyUrl(), anyUrl(), "feed"]);
const anyFeed = () => [...mounted.keys()].find((observer) => observer.fetchNextPage);

/** What the run's persister has stored. */
let persister;
/** The functions that close the run's other tabs. */
const tabs = [];

/** Repeats a step for a while. */
function repeat(step, intervalMs) {
  const timer = setInterval(step, intervalMs);
  setTimeout(() => clearInterval(timer), pick([2000, 15_000]));
}

/** Opens a tab that follows the channel too, and shares its cache with the page. */
function openTab() {
  const tab = new QueryClient();
  const url = anyUrl();
  const changes = watchChanges(world.client, CHANNEL, refetchQueries(tab, ISSUES));
  const observer = new QueryObserver(tab, { queryKey: ["issues", url], queryFn: () => world.fetchJson(url) });
  const cleanups = [broadcast(queryClient), broadcast(tab), observer.subscribe(() => {}), () => changes.close()];
  tabs.push(() => cleanups.forEach((cleanup) => cleanup()));
}

/** Each source reads a route, and delivers the result after any number of changes. */
const DELIVERIES = Object.entries(SOURCES).map(([name, source]) => [
  name,
  () => world.defer(source(anySource()), pick([0, 300, 2000, 8000])),
]);

/** What users, applications and networks do. */
const STEPS = {
  write: () => world.write(anyId()),
  delete: () => world.write(anyId(), null),
  mount: () => mount(anyUrl()),
  mountFeed,
  // TanStack cancels a fetch on unmount only if its function has read the signal.
  mountAbortable: (url = anyUrl()) => mount(url, { queryFn: ({ signal }) => signal && world.fetchJson(url) }),
  mountSeeded: () => mount("/api/issues?page=2", { initialData: { items: [] } }),
  mountStatic: () => mount(anyUrl(), { staleTime: "static" }),
  unmount: () => unmount(anyObserver()),
  toggle: (observer = anyObserver()) => observer?.setOptions({ ...observer.options, enabled: observer.options.enabled === false }),
  loadMore: () => anyFeed()?.fetchNextPage(),
  scroll: (feed = anyFeed(), cancelRefetch = pick([true, false])) => repeat(() => feed?.fetchNextPage({ cancelRefetch }), 500),
  invalidateOften: (filters = anyFilters()) => repeat(() => queryClient.invalidateQueries(filters), 250),
  ...Object.fromEntries(DELIVERIES),
  openTab: () => tabs.length < 2 && openTab(),
  persist: () => persister.store(anyUrl()),
  mountPersisted: () => mount(anyUrl(), { persister: persister.persisterFn }),
  setClock: () => (world.clock.slept += pick([-86_400_000, -5000, 5000, 86_400_000])),
  cancelSilently: () => queryClient.cancelQueries(anyFilters(), { revert: false, silent: true }),
  removeMounted: () => queryClient.removeQueries(anyFilters()),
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
    open(refetchQueries(queryClient, ISSUES));
  },
  watchTwice() {
    const second = watchChanges(world.client, CHANNEL, refetchQueries(queryClient, anyFilters()));
    setTimeout(() => second.close(), 3000);
  },
};

/** Fails if a query shows the same outdated result for longer than `live` allows, however busy the page is. */
function limitStaleness() {
  const outdated = new Map();
  world.observe = () => {
    for (const observer of mounted.keys()) {
      const query = observer.getCurrentQuery();
      const { state } = (observer === card?.observer ? card.handle : handle).value;
      // A deleted item's 404 shows only after TanStack's retries.
      const isExempt = observer.options.enabled === false || query.state.data === undefined || !world.read(query.queryKey[1]);
      if (state !== "live" || isExempt || isDeepStrictEqual(...compare(observer))) outdated.delete(observer);
      else if (outdated.get(observer)?.updatedAt !== query.state.dataUpdatedAt) {
        outdated.set(observer, { updatedAt: query.state.dataUpdatedAt, since: world.clock.now });
      }

      const since = outdated.get(observer)?.since ?? world.clock.now;
      assert.ok(world.clock.now - since < 11_000, `${query.queryKey} has been outdated since ${since}`);
    }
  };
}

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
  persister = createPersister();
  limitStaleness();

  // With all kinds of steps in each run, one would usually repair what another has broken.
  const names = ["write", ...Object.keys(STEPS).filter(() => Math.random() < 0.25)];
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
    } finally {
      for (const close of tabs.splice(0)) close();
    }
    stop();
  }
  assert.ok(all.length === 1 || checkCount > all.length, `only ${checkCount} quiet moments were live`);
});
