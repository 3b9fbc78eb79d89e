// changes.d.ts: types for changes.js, which tells a data-fetching library when to load again.
import type { Client } from "./dunlin.js";

/**
 * A row that was inserted, updated or deleted. `key` has the primary key's columns, with their values as
 * text.
 */
export interface ChangedKey {
  readonly table: string;
  readonly key: Readonly<Record<string, string>>;
}

export interface RefetchContext {
  /** Aborts a load whose result is no longer needed. */
  signal: AbortSignal;
  /** Up to 100 keys that changed since the previous call, or `null` if anything may have. */
  changed: readonly ChangedKey[] | null;
  /**
   * Whether to delete the cached data first, because the user has changed, signed out or lost access. Such a
   * call is immediate, and is neither awaited nor retried.
   */
  mustClear: boolean;
}

/**
 * Starts a new load, without reusing a running one, and returns its promise. The next call waits for that
 * promise. If it rejects or takes 30 seconds, the call is retried with backoff.
 */
export type Refetch = (context: RefetchContext) => unknown;

export interface ChangesOptions {
  /**
   * How far your route can lag behind the database, because of a replica or a cache. Each change is then
   * followed by another load, at least this much later. Default: 0.
   */
  lagMs?: number;
  /**
   * Whether to ask the node every 5 seconds if a trigger feeds the channel; see `warning`. By default, only
   * pages on `*.test` do, and those with a port on a loopback address, `localhost` or `*.localhost`.
   */
  check?: boolean;
  /** Any JSON for the permission check, sent with each subscription. */
  data?: unknown;
}

export interface LiveStatus {
  /**
   * `loading`: the data may be out of date, because a load or the subscription is pending. `live`: it follows
   * the channel, which includes the routine load after a change. `denied`: the user has no access, was
   * removed or has signed out; `client.renewLogin()` tries again. `ended`: the handle or its client is
   * closed, or the subscription failed permanently.
   */
  readonly state: "loading" | "live" | "denied" | "ended";
  /** Why the login, the connection, the subscription or the last load failed; otherwise `null`. */
  readonly error: unknown;
  /** With `check`, what is wrong with the channel's triggers. It is also logged to the console. */
  readonly warning?: string;
}

export interface Changes {
  /** A new object after each change. */
  readonly value: LiveStatus;
  /** Calls `fn` immediately, and with each new value. Returns a function that removes it. */
  subscribe(fn: (value: LiveStatus) => void): () => void;
  /** Ends the subscription, and removes the listeners. */
  close(): void;
}

/**
 * Subscribes to a channel, and calls `refetch` once subscribed, after each gap, and after the application's
 * items. Items share a call, which starts after a random delay of up to 250 ms, at most four times a second.
 */
export function watchChanges(client: Client<any>, channel: string, refetch: Refetch, options?: ChangesOptions): Changes;

/** The part of TanStack Query's `QueryClient` that `refetchQueries` uses. */
export interface QueryClientLike<Filters> {
  getQueryCache(): { findAll(filters?: Filters): { fetch(): Promise<unknown> }[] };
  cancelQueries(filters: any): Promise<void>;
  invalidateQueries(filters: any, options: { throwOnError: boolean }): Promise<void>;
  resetQueries(filters: any): Promise<void>;
}

/**
 * A `refetch` function for TanStack Query 5. It refetches the matching queries that are in use, and marks the
 * others as stale. Unlike `invalidateQueries`, it doesn't miss a change during a query's first fetch.
 */
export function refetchQueries<Filters>(queryClient: QueryClientLike<Filters>, filters: Filters & {}): Refetch;

/**
 * Calls `fn` when cached data may belong to a previous user: the client's `user` function returns a JWT with
 * another `sub`, or starts or stops throwing errors whose `status` is 401 or 403. Without such a JWT, each
 * new session counts. Returns a function that removes `fn`.
 */
export function onUserChange(client: Client<any>, fn: () => void): () => void;
