// The `refetch` function for TanStack Query. React creates a new one in each render, so it has no state.
import { Follower } from "./follower.js";
import { OUTDATED_TIMEOUT_MS } from "./query.js";
import { Tracker } from "./tracker.js";

/** @typedef {import("../../changes.js").QueryClientLike<any>} QueryClient */
/** @typedef {import("../../channels.js").ModuleRefetch} ModuleRefetch */

/**
 * @param {QueryClient} queryClient
 * @param {object} filters
 */
export function refetchQueries(queryClient, filters) {
  checkQueryClient(queryClient);

  /** @type {ModuleRefetch} */
  const refetch = ({ mustClear, signal, moduleWatch }) => {
    if (mustClear) return queryClient.resetQueries(filters);

    const tracker = Tracker.of(queryClient);
    if (!tracker) return refetchTogether(queryClient, filters);
    if (moduleWatch?.isOpen) return Follower.of(tracker, moduleWatch).refetch(filters, signal);

    // The application has made up the context, so no handle would close this.
    const follower = new Follower(tracker, null);
    return follower.refetch(filters, signal).finally(() => follower.close());
  };

  refetch.moduleSelect = (watch) => {
    const tracker = Tracker.of(queryClient);
    if (tracker && watch.isOpen) Follower.of(tracker, watch).select(filters);
  };
  return refetch;
}

/**
 * Older versions report mutations differently, so optimistic updates would flicker or stay. A client doesn't
 * state its version, but each of those has a method that the next one has dropped.
 * @param {any} queryClient
 */
function checkQueryClient(queryClient) {
  const needs = "refetchQueries needs a QueryClient of TanStack Query 5";
  if (typeof queryClient?.getQueryCache !== "function") throw new TypeError(`${needs} as its first argument`);
  if (queryClient.getLogger) throw new TypeError(`${needs}, but this one is from TanStack Query 4`);
  if (queryClient.executeMutation) throw new TypeError(`${needs}, but this one is from React Query 3`);
}

/**
 * Serves a `QueryClientLike` whose cache reports no events, such as a mock.
 * @param {QueryClient} queryClient
 * @param {object} filters
 */
async function refetchTogether(queryClient, filters) {
  // A running fetch may predate the change. For such a query, `fetch` returns the existing promise.
  const running = queryClient.getQueryCache().findAll({ ...filters, fetchStatus: "fetching" });
  const timer = setTimeout(() => queryClient.cancelQueries(filters), OUTDATED_TIMEOUT_MS);
  await Promise.allSettled(running.map((query) => query.fetch()));
  clearTimeout(timer);

  return queryClient.invalidateQueries(filters, { throwOnError: true });
}
