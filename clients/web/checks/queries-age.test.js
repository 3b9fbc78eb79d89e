// queries-age.test.js: data that the page didn't request is fetched again, whatever its timestamps say.
import assert from "node:assert/strict";
import { test } from "node:test";
import { refetchQueries, watchChanges } from "../changes.js";
import {
  ISSUES, ITEM, LIST, LIVE, core, expectCurrentAfter, firstTitle, handle, mount, mounted, queryClient, record, start,
  unmount, watch, world,
} from "./queries/page.js";
import { SOURCES, broadcast, createPersister } from "./queries/sources.js";
import { CHANNEL, httpError, pick, sleep } from "./queries/world.js";

const { QueryClient, QueryObserver } = core;

/** Fails as soon as a mounted query shows the title "old" while the state is live. */
function forbidOldWhileLive() {
  world.observe = () => {
    const titles = Array.from(mounted.keys(), (observer) => firstTitle(observer));
    assert.ok(handle.value.state !== "live" || !titles.includes("old"), "the page is old and says live");
  };
}

for (const [name, source] of Object.entries(SOURCES)) {
  test(`${name} can't replace a mounted query's newer data for good`, async () => {
    start();
    mount(LIST);
    await watch();
    const deliver = source(LIST);
    world.write(0, "new");
    await world.wait(2000);

    // The application's own edit is routine, like an optimistic update.
    if (name !== "setQueryData") forbidOldWhileLive();
    deliver();
    await expectCurrentAfter(2000);
  });

  test(`${name} doesn't make a query live that mounts after a change`, async () => {
    start({ queries: { refetchOnMount: false } });
    await watch();
    const deliver = source(LIST);
    world.write(0, "new");
    await world.wait(2000);

    forbidOldWhileLive();
    deliver();
    await world.wait(100);
    mount(LIST);
    await expectCurrentAfter(1000);
  });

  test(`${name} during a refetch doesn't outlast it`, async () => {
    start();
    mount(LIST);
    await watch();
    const deliver = source(LIST);
    world.latencyOf = () => 3000;
    world.write(0, "older");
    await world.wait(500);

    deliver();
    await world.wait(100);
    world.latencyOf = () => 100;
    world.write(0, "new");
    queryClient.refetchQueries(ISSUES);
    await expectCurrentAfter(5000);
  });

  test(`${name} doesn't bring a deleted item back`, async () => {
    start({ queries: { retry: false } });
    mount(ITEM);
    await watch();
    const deliver = source(ITEM);
    world.write(3, null);
    await world.wait(2000);

    deliver();
    await expectCurrentAfter(2000);
  });
}

test("what a query's persister restores is fetched again, once", async () => {
  start();
  const { persisterFn, store } = createPersister();
  await store(LIST);
  world.write(0, "new");
  await watch();

  forbidOldWhileLive();
  mount(LIST, { persister: persisterFn });
  await expectCurrentAfter(5000);
  assert.deepEqual(world.requests, [LIST]);
});

test("a persister doesn't restore what a 403 has cleared, and the query recovers", async () => {
  start();
  const { persisterFn, store } = createPersister();
  await store(LIST);
  const list = mount(LIST, { persister: persisterFn });
  await watch();
  const titles = record(() => firstTitle(list));
  world.faultOf = () => httpError(403);
  world.write(0, "new");
  await world.wait(30_000);

  list.refetch();
  await world.wait(30_000);
  assert.deepEqual([titles, handle.value.error.status], [["old", undefined], 403]);

  world.faultOf = () => null;
  await expectCurrentAfter(20_000);
});

for (const [name, prepare] of Object.entries({
  "`initialData`": () => ({ initialData: world.read(LIST), initialDataUpdatedAt: Date.now() + 60_000 }),
  "a cached query that has missed a change": () => unmount(mount(LIST)),
})) {
  test(`the state isn't live while the page shows ${name}`, async () => {
    start({ queries: { refetchOnMount: false } });
    await watch();
    const options = prepare();
    world.write(0, "new");
    await world.wait(2000);

    forbidOldWhileLive();
    mount(LIST, options);
    await expectCurrentAfter(1000);
  });
}

test("a page that shows its hydrated query only while live ends up showing it", async () => {
  start();
  await watch();
  SOURCES.hydration(LIST)();
  world.write(0, "new");
  await world.wait(1000);

  const options = { queryFn: ({ signal }) => signal && world.fetchJson(LIST) };
  handle.subscribe(({ state }) => (state === "live" ? mount(LIST, options) : unmount(...mounted.keys())));
  await expectCurrentAfter(2000);
  assert.equal(mounted.size, 1);
  handle.close();
});

test("a hydrated query that was never mounted doesn't fail with the refetchType all", async () => {
  start();
  SOURCES.hydration(LIST)();
  await watch(refetchQueries(queryClient, { ...ISSUES, refetchType: "all" }));
  assert.deepEqual(handle.value, LIVE);
});

test("an edit without a mutation waits for its change, and the state stays live", async () => {
  start();
  const list = mount(LIST);
  await watch();
  const views = record(() => `${firstTitle(list)} ${handle.value.state}`);
  world.requests = [];
  queryClient.setQueryData(["issues", LIST], { items: [{ id: 0, title: "mine" }] });
  world.saveIssue({ id: 0, title: "mine" });

  await expectCurrentAfter(5000);
  assert.deepEqual([views, world.requests], [["old live", "mine live"], [LIST]]);
});

test("a page that rewrites each result doesn't poll its route", async () => {
  start();
  const list = mount(LIST);
  list.subscribe(({ data }) => {
    if (data && !data.isRewritten) queryClient.setQueryData(["issues", LIST], { ...data, isRewritten: true });
  });
  await watch();
  await world.wait(600_000);
  assert.ok(world.requests.length < 20, `${world.requests.length} requests`);

  world.write(0, "new");
  await world.wait(500);
  assert.equal(firstTitle(list), "new");
});

test("tabs that share their caches fetch once for a change, even if no two responses are equal", async (t) => {
  start();
  const queryFn = async () => ({ ...(await world.fetchJson(LIST)), servedAt: Math.random() });
  const tabs = [queryClient, new QueryClient(), new QueryClient()].map((tab) => {
    t.after(broadcast(tab));
    const list = new QueryObserver(tab, { queryKey: ["issues", LIST], queryFn });
    list.subscribe(() => {});
    return { list, changes: watchChanges(world.client, CHANNEL, refetchQueries(tab, ISSUES)) };
  });
  await world.wait(5000);

  world.requests = [];
  world.latencyOf = () => pick([50, 300, 900]);
  world.write(0, "new");
  await world.wait(60_000);
  assert.equal(world.requests.length, tabs.length);
  for (const { list, changes } of tabs) assert.deepEqual([firstTitle(list), changes.value], ["new", LIVE]);
});

test("another tab's slow refetch doesn't replace a newer result", async (t) => {
  start();
  const tab = new QueryClient();
  t.after(broadcast(tab));
  t.after(broadcast(queryClient));
  const queryFn = () => world.fetchJson(LIST).then((page) => sleep(2000).then(() => page));
  new QueryObserver(tab, { queryKey: ["issues", LIST], queryFn }).subscribe(() => {});
  watchChanges(world.client, CHANNEL, refetchQueries(tab, ISSUES));
  const list = mount(LIST);
  await watch();
  await world.wait(5000);

  const titles = record(() => firstTitle(list));
  for (const title of ["first", "second"]) {
    world.write(0, title);
    await world.wait(1000);
  }
  await expectCurrentAfter(5000);
  assert.deepEqual(titles, ["old", "first", "second"]);
});
