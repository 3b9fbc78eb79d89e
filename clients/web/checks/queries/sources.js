// sources.js: the ways in which data of unknown age enters the page's cache.
import { broadcastQueryClient } from "@tanstack/query-broadcast-client-experimental";
import { experimental_createQueryPersister, persistQueryClientRestore } from "@tanstack/query-persist-client-core";
import { core, queryClient, world } from "./page.js";
import { sleep } from "./world.js";

const { QueryClient, dehydrate, hydrate } = core;

/** How far the servers' clock is ahead, which makes TanStack prefer their data. */
const AHEAD_MS = 5000;

/** @param {string} url */
const keyOf = (url) => ["issues", url];

/** What the route returns now, in the cache's format. @param {string} url */
function read(url) {
  if (url === "feed") return { pages: [world.read("/api/issues?page=0")], pageParams: [0] };
  return structuredClone(world.read(url)) ?? { id: 3, title: "deleted" };
}

/**
 * Another cache, whose timestamps say that it has just fetched the data.
 * @param {string} url
 * @param {unknown} data
 */
function cacheWith(url, data) {
  const other = new QueryClient({ defaultOptions: { queries: { gcTime: Infinity } } });
  other.setQueryData(keyOf(url), data, { updatedAt: Date.now() + AHEAD_MS });
  return other;
}

/** Creates the per-query persister, with an empty storage. */
export function createPersister() {
  const items = new Map();
  /** @type {any} */
  const storage = {
    getItem: (/** @type {string} */ key) => sleep(10).then(() => items.get(key)),
    setItem: items.set.bind(items),
    removeItem: items.delete.bind(items),
    entries: () => Array.from(items),
  };
  const persister = experimental_createQueryPersister({ storage });
  return {
    /** @type {typeof persister.persisterFn} Older versions of the core pass no client. */
    persisterFn: (queryFn, context, query) => persister.persisterFn(queryFn, { ...context, client: queryClient }, query),
    restore: () => persister.restoreQueries(queryClient),
    /** @param {string} url */
    store: (url, data = read(url)) => persister.persistQueryByKey(keyOf(url), cacheWith(url, data)),
  };
}

/**
 * Connects a cache to those of the other tabs. Returns a function that disconnects it.
 * @param {any} tab
 */
export function broadcast(tab) {
  // The oldest cores keep this field private.
  tab.getQueryCache().subscribe((/** @type {any} */ { query }) => (query.observers ??= []));
  return broadcastQueryClient({ queryClient: tab, options: { type: "simulate" } });
}

/**
 * Each function reads the route now, and returns a function that puts the result into the page's cache.
 * @type {Record<string, (url: string) => () => unknown>}
 */
export const SOURCES = {
  hydration(url, data = read(url)) {
    return () => hydrate(queryClient, dehydrate(cacheWith(url, data)));
  },

  streaming(url, data = read(url)) {
    return () => {
      const server = new QueryClient({ defaultOptions: { queries: { gcTime: Infinity, networkMode: "always" } } });
      server.prefetchQuery({ queryKey: keyOf(url), queryFn: () => sleep(300).then(() => data) });
      const state = dehydrate(server, { shouldDehydrateQuery: () => true });
      for (const query of state.queries) query.dehydratedAt += AHEAD_MS;
      hydrate(queryClient, state);
    };
  },

  persistQueryClient(url, data = read(url)) {
    return () => {
      const stored = { timestamp: Date.now(), buster: "", clientState: dehydrate(cacheWith(url, data)) };
      const persister = { persistClient() {}, restoreClient: () => stored, removeClient() {} };
      return persistQueryClientRestore({ queryClient, persister });
    };
  },

  restoreQueries(url, data = read(url)) {
    return async () => {
      const persister = createPersister();
      await persister.store(url, data);
      await persister.restore();
    };
  },

  broadcastQueryClient(url, data = read(url)) {
    return async () => {
      const tab = new QueryClient({ defaultOptions: { queries: { gcTime: Infinity } } });
      const disconnects = [broadcast(queryClient), broadcast(tab)];
      tab.setQueryData(keyOf(url), data);
      await sleep(50);
      for (const disconnect of disconnects) disconnect();
    };
  },

  setQueryData(url, data = read(url)) {
    return () => queryClient.setQueryData(keyOf(url), data);
  },
};
