// changes.d.ts: types for changes.js, which tells a data-fetching library when to load again.
import type { Refetch } from "./channels.js";

export { onUserChange, watchChanges } from "./channels.js";
export type { ChangedKey, Changes, ChangesOptions, LiveStatus, Refetch, RefetchContext } from "./channels.js";

/**
 * The part of TanStack Query's `QueryClient` that `refetchQueries` requires. To track each query, it
 * also uses the events of a real client's caches.
 */
export interface QueryClientLike<Filters> {
  getQueryCache(): { findAll(filters?: Filters): { fetch(): Promise<unknown> }[] };
  cancelQueries(filters: any): Promise<void>;
  invalidateQueries(filters: any, options: { throwOnError: boolean }): Promise<void>;
  resetQueries(filters: any): Promise<void>;
}

/**
 * A `refetch` function for TanStack Query 5, with any framework. It throws a `TypeError` for an older version.
 *
 * It refetches the matching queries that are in use, and marks the others as stale. Unlike `invalidateQueries`,
 * it repeats a fetch that was outdated or canceled, and waits for the mutation behind an optimistic update. It
 * also refetches data that was hydrated, streamed, restored or set, and lets a refetch finish before an infinite
 * list's next page.
 *
 * A stale query is fetched when it mounts again, even with `refetchOnMount: false` or `staleTime: "static"`. An
 * optimistic update is always refetched, even if your route wrote nothing.
 *
 * The data that a page didn't request itself comes from `hydrate` and `HydrationBoundary`, `persistQueryClient` and
 * a query's `persister`, `initialData`, a `setQueryData` that creates a query, or another tab's
 * `broadcastQueryClient`. With the last, tabs that follow the channel each refetch a change once, and ignore each
 * other's refetches.
 *
 * The state becomes `loading` if a change has waited 5 s for its fetch, as when the page is offline, or 10 s for a
 * slow route.
 *
 * Each query has its own pace and retries. But if you wrap the function and await its promise, the next
 * change waits for the slowest query.
 *
 * For several prefixes, use a `predicate` or one `useChanges` each. `useChanges` reads the filters in each render
 * only if you pass the function directly. A wrapper and `watchChanges` reveal them only at a change, so give those a
 * prefix that covers every key that the page can switch to.
 *
 * Your own refetches count too, but `fetchNextPage` and `fetchPreviousPage` don't. Neither does a streamed query, or
 * a fetch that a `persister` may have served from its storage, so such a query is fetched twice at first. It skips
 * disabled queries, and compares no timestamps. A stale query waits:
 *
 * - 250 to 500 ms after a refetch or a cancellation;
 * - three times the duration of an infinite list's refetch, at most 3 s;
 * - 250 to 500 ms after a failure, doubling up to 15 s. With several pages, each 4xx is a failure;
 * - 10 s for a running fetch that can't bring the change, and then cancels it;
 * - 40 s for a running refetch, and then cancels it. Each timeout doubles that;
 * - for a mutation, if the query's data was set in its `onMutate` or within 1 s of its start, until 30 s after the
 *   last such mutation started or settled. An `onMutate` that returns nothing counts as running until then;
 * - 1 s for the change after a successful mutation or your `setQueryData`;
 * - if your page overwrites each result with no change in between, 2 s from the third time, doubling up to 10
 *   minutes.
 *
 * The limits of 10, 40 and 30 s don't apply while TanStack has paused the work, as when the page is offline.
 *
 * It wraps each query's `fetch`, so that a refetch isn't canceled forever. A further page waits until a running or
 * due refetch has finished, failed once or timed out. `refetch` and `invalidateQueries` wait too, but only once a
 * change is 5 s late. `cancelQueries` also cancels the waiting calls. The fetch behind the state `loading` finishes
 * even if you unmount the query, so a page can show its list only while it's `live`. If `isFetching` guards the
 * next page, a click during a refetch does nothing, although the list pauses between refetches to leave time for it.
 *
 * Like lists and the `user` function, it reads an HTTP status from an error, or from its `cause`:
 *
 * - `status`: a `Response`, oRPC and ofetch;
 * - `response.status`: axios, ky and graphql-request;
 * - `statusCode` or `networkError.statusCode`: Hono's `parseResponse` and Apollo;
 * - `data.httpStatus` or `meta.response.status`: tRPC;
 * - in the errors of a GraphQL response, `extensions.http.status`, `extensions.status`, or an `extensions.code` of
 *   `UNAUTHENTICATED`, `UNAUTHORIZED`, `FORBIDDEN` or `NOT_FOUND`. Among several, a 401 or 403 counts, and another
 *   status only if all have it.
 */
export function refetchQueries<Filters>(queryClient: QueryClientLike<Filters>, filters: Filters & {}): Refetch;
