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
 * Each query has its own pace and retries. But if you wrap the function and await its promise, the next
 * change waits for the slowest query.
 */
export function refetchQueries<Filters>(queryClient: QueryClientLike<Filters>, filters: Filters & {}): Refetch;
