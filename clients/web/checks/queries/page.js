// page.js: a page that uses the real TanStack Query. Observers stand in for the hooks, which only wrap them.
//
// `QUERY_CORE` names the package of another version. Importing this file makes each test end with `stop`.
import assert from "node:assert/strict";
import { afterEach } from "node:test";
import { refetchQueries, watchChanges } from "../../changes.js";
import { example } from "./guide.js";
import { CHANNEL, World, sleep } from "./world.js";

/** @typedef {{ id: number, title: string }} Issue */

// Without a window, TanStack assumes a server, and neither retries nor collects garbage.
Object.assign(globalThis, { window: {} });
export const core = await import(process.env.QUERY_CORE ?? "@tanstack/query-core");
const { InfiniteQueryObserver, MutationObserver, QueryClient, QueryObserver, focusManager, onlineManager } = core;

export const ISSUES = { queryKey: ["issues"] };
export const LIST = "/api/issues?page=0";
export const ITEM = "/api/issues/3";
export const LIVE = { state: "live", error: null };

/** errors.test.js has the real errors of this and other libraries. @param {number} httpStatus */
export const trpcError = (httpStatus) => Object.assign(new Error(`status ${httpStatus}`), { data: { httpStatus } });

const feedExample = example("useInfiniteQuery(", "feed");
const renameExample = example("useMutation(", "rename");

/** @type {World} */
export let world;
/** @type {any} */
export let queryClient;
/** @type {import("../../changes.js").Changes} */
export let handle;
/** The observers, each with the function that unsubscribes it. @type {Map<any, () => void>} */
export let mounted;
/** @type {any} */
export let card;

/** @param {{ seed?: number, queries?: object }} [options] */
export function start({ seed = 1, queries } = {}) {
  world = new World(seed);
  // Refetches because of age would hide a missed change.
  queryClient = new QueryClient({ defaultOptions: { queries: { staleTime: Infinity, ...queries } } });
  queryClient.mount();
  mounted = new Map();
  card = null;
}

export function stop() {
  queryClient.unmount();
  onlineManager.setOnline(true);
  focusManager.setFocused(true);
  world.close();
}

afterEach(stop);

/**
 * Like `useChanges`, this calls a new function each time.
 * @param {import("../../changes.js").Refetch} refetch
 */
export function open(refetch = (context) => refetchQueries(queryClient, ISSUES)(context)) {
  handle = watchChanges(world.client, CHANNEL, refetch);
}

/** Opens the handle, and waits until it's live. @param {import("../../changes.js").Refetch} [refetch] */
export function watch(refetch) {
  open(refetch);
  return world.wait(5000);
}

/** @param {any} observer */
function show(observer) {
  mounted.set(observer, observer.subscribe(() => {}));
  return observer;
}

/** @param {any} observer */
export function unmount(observer) {
  mounted.get(observer)?.();
  mounted.delete(observer);
}

/**
 * @param {string} url
 * @param {object} [options]
 */
export function mount(url, options) {
  return show(new QueryObserver(queryClient, { queryKey: ["issues", url], queryFn: () => world.fetchJson(url), ...options }));
}

export function mountFeed() {
  const useInfiniteQuery = (/** @type {object} */ options) => new InfiniteQueryObserver(queryClient, options);
  return show(feedExample({ useInfiniteQuery, fetchJson: world.fetchJson }));
}

/**
 * Runs the guide's optimistic update of the list, with some of its options replaced.
 * @param {Issue} issue
 * @param {object} [overrides]
 */
export function rename(issue, overrides) {
  const useMutation = (/** @type {object} */ options) => new MutationObserver(queryClient, { ...options, ...overrides });
  renameExample({ useMutation, queryClient, url: LIST, saveIssue: world.saveIssue }).mutate(issue).catch(() => {});
}

/** An `onMutate` that awaits something else between its cancellation and its write. @param {number} ms */
export function delayedBy(ms, { returnsContext = true } = {}) {
  return {
    /** @param {Issue} issue */
    async onMutate(issue) {
      await queryClient.cancelQueries(ISSUES);
      await sleep(ms);
      const update = (/** @type {any} */ page) => page && { ...page, items: [issue, ...page.items.slice(1)] };
      queryClient.setQueryData(["issues", LIST], update);
      return returnsContext ? { previous: undefined } : undefined;
    },
  };
}

/** @param {number} id */
export function cardOptions(id, url = `/api/issues/${id}`) {
  return { queryKey: ["card", url], queryFn: () => world.fetchJson(url) };
}

/** Renders a component that shows one issue, and passes only that issue's key to `useChanges`. @param {number} id */
export function viewCard(id) {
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

/** Returns what an observer shows, and what it should show. @param {any} observer */
export function compare(observer) {
  const { data, error } = observer.getCurrentResult();
  const url = observer.options.queryKey[1];
  if (url === "feed") {
    const pages = /** @type {number[]} */ (data?.pageParams ?? [0]);
    return [data?.pages, pages.map((page) => world.read(`/api/issues?page=${page}`))];
  }
  return world.read(url) ? [data, world.read(url)] : [error ? "deleted" : data, "deleted"];
}

export function assertCurrent() {
  for (const observer of mounted.keys()) {
    const [shown, expected] = compare(observer);
    if (observer.options.enabled !== false) assert.deepEqual(shown, expected);
  }
}

/** @param {number} ms */
export async function expectCurrentAfter(ms) {
  await world.wait(ms);
  assertCurrent();
  assert.deepEqual(handle.value, LIVE);
}

/** Collects the successive values of `read`. @param {() => unknown} read */
export function record(read) {
  const values = [read()];
  world.observe = () => {
    if (read() !== values.at(-1)) values.push(read());
  };
  return values;
}

/** @param {number} ms */
export async function writeSteadily(ms) {
  for (let passed = 0; passed < ms; passed += 100) {
    world.write(1);
    await world.wait(100);
  }
}

/** @param {any} list */
export const firstTitle = (list) => list.getCurrentResult().data?.items[0].title;
