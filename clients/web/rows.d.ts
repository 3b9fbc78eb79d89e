// rows.d.ts: types for rows.js, a live list of rows from a table that `dunlin.watch_table` watches.
import type { ChangedKey, ChangesOptions, LiveStatus } from "./channels.js";
import type { Client } from "./dunlin.js";

export type { ChangedKey };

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

export interface WatchRowsOptions<Row> extends ChangesOptions {
  /**
   * Ignores the channel's other tables, and applies this table's whole rows, if it publishes any, without a
   * load. Include the schema unless that is `public`. Without it, or if no trigger publishes this name (as
   * after a rename), every table's changes cause a load.
   */
  table?: string;
  /**
   * Returns the whole list. If it reads from a cache or a replica, set `lagMs`. A load that
   * fails or takes 30 seconds is retried with backoff. Only one runs at a time.
   */
  load(context: LoadContext): readonly Row[] | Promise<readonly Row[]>;
}

/** The options for a route that returns more than rows, such as `{ items, total }`. */
export interface SelectRowsOptions<Row, Response> extends Omit<WatchRowsOptions<Row>, "load"> {
  load(context: LoadContext): Response | Promise<Response>;
  /** Picks the rows. Each change then causes a load, even a whole row. */
  select(response: Response): readonly Row[];
}

export interface RowsValue<Row, Response = any> extends LiveStatus {
  /**
   * The last load's rows, followed by newer whole rows. Between loads, unchanged rows keep their identity.
   * It's empty in the states `denied` and `ended`. A list that has ended because of a failure still loads its
   * rows.
   */
  readonly rows: readonly Row[];
  /** With `select`, what the last load returned. */
  readonly response?: Response;
}

export interface Rows<Row, Response = any> {
  /** A new object after each change. */
  readonly value: RowsValue<Row, Response>;
  /** Calls `fn` immediately, and with each new value. Returns a function that removes it. */
  subscribe(fn: (value: RowsValue<Row, Response>) => void): () => void;
  /** Loads the rows again. Calls that coincide share one load. */
  reload(): void;
  /** Ends the subscription, aborts a running load, and removes the listeners. */
  close(): void;
}

/**
 * Subscribes to a channel, and calls `load` at first and after changes. Changes share a load, which starts
 * after a random delay of up to 250 ms, at most four times a second. A whole row needs no load, unless its
 * key cannot be compared exactly, its fields differ from those that `load` returns, one of its numbers may have
 * been rounded, or the list is empty. The list loads even without a node.
 *
 * It first loads within 300 ms, and again once subscribed, so it can't miss a change. If `load` throws an error whose
 * status is 401 or 403, the list drops its rows.
 */
export function watchRows<Row extends object = any, Response = any>(
  client: Client<any>,
  channel: string,
  options: SelectRowsOptions<Row, Response>,
): Rows<Row, Response>;
export function watchRows<Row extends object = any>(client: Client<any>, channel: string, options: WatchRowsOptions<Row>): Rows<Row>;
