// rows.d.ts: types for rows.js, a live list of rows from a table that `dunlin.watch_table` watches.
import type { Client } from "./dunlin.js";

/**
 * A row that was inserted, updated or deleted. `key` has the primary key's columns, with their values as
 * text.
 */
export interface ChangedKey {
  readonly table: string;
  readonly key: Readonly<Record<string, string>>;
}

export interface LoadContext {
  /** Aborts a load whose result is no longer needed. */
  signal: AbortSignal;
  /** The current list. */
  rows?: readonly any[];
  /**
   * Up to 100 keys that changed since `rows` was loaded, or `null` if anything may have. For a long list,
   * `load` can fetch only those rows, and return them merged with `rows`.
   */
  changed?: readonly ChangedKey[] | null;
}

export interface WatchRowsOptions<Row> {
  /**
   * Ignores the channel's other tables, and applies this table's whole rows, if it publishes any, without a
   * load. Include the schema unless that is `public`. Without it, or if no trigger publishes this name (as
   * after a rename), every table's changes cause a load.
   */
  table?: string;
  /**
   * Returns the whole list. It must see every committed change, so bypass caches and replicas. A load that
   * fails or takes 30 seconds is retried with backoff. Only one runs at a time.
   */
  load(context: LoadContext): readonly Row[] | Promise<readonly Row[]>;
  /**
   * Whether to ask the node every 5 seconds if a trigger feeds this list; see `warning`. By default, only
   * pages on `*.test` do, and those with a port on a loopback address, `localhost` or `*.localhost`.
   */
  check?: boolean;
  /**
   * Whether a whole row causes a load, instead of entering the list, if its fields differ from those that
   * `load` returns. By default, it does if the client has `defaults`.
   */
  compareFields?: boolean;
  /** Any JSON for the permission check, sent with each subscription. */
  data?: unknown;
}

/** Same as `WatchRowsOptions`, but programs can both omit `table` and read it as a `string`. */
export interface RowsOptions<Row> extends WatchRowsOptions<Row> {
  table?: any;
}

export interface RowsValue<Row> {
  /**
   * The last load's rows, followed by newer whole rows. Between loads, unchanged rows keep their identity.
   */
  readonly rows: readonly Row[];
  /**
   * `loading`: the rows may be out of date, because a load or the subscription is pending. `live`: they
   * follow the table, which includes the routine load after a change. `denied`: the user has no access or was
   * removed; `client.renewLogin()` tries again. `ended`: the handle or its client is closed, or the
   * subscription failed permanently. In the last two, `rows` is empty.
   */
  readonly state: "loading" | "live" | "denied" | "ended";
  /** Why the subscription or the last load failed; otherwise `null`. */
  readonly error: unknown;
  /**
   * With `check`, why no trigger can update this list, or which fields make its whole rows cause loads. It is
   * also logged to the console.
   */
  readonly warning?: string;
}

export interface Rows<Row> {
  /** A new object after each change. */
  readonly value: RowsValue<Row>;
  /** Calls `fn` immediately, and with each new value. Returns a function that removes it. */
  subscribe(fn: (value: RowsValue<Row>) => void): () => void;
  /** Loads the rows again. Calls that coincide share one load. */
  reload(): void;
  /** Ends the subscription, aborts a running load, and removes the listeners. */
  close(): void;
}

/**
 * Subscribes to a channel, and calls `load` at first and after changes. Changes share a load, which starts
 * after a random delay of up to 250 ms, at most four times a second. A whole row needs no load, unless its
 * key cannot be compared exactly or `compareFields` finds a difference.
 */
export function watchRows<Row extends object = any>(client: Client<any>, channel: string, options: WatchRowsOptions<Row>): Rows<Row>;
