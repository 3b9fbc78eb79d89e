// rows.d.ts: types of rows.js, a live list of the rows of a table with the trigger `dunlin.publish_row`.
import type { Client } from "./dunlin.js";

export interface RowsOptions<Row> {
  /** The table's name, with its schema unless that is `public`. Items of other tables are ignored. */
  table: string;
  /**
   * Fetches all rows that belong to the channel, with the trigger's columns and the primary key. It must see
   * every committed change, so bypass caches and replicas. A load that fails or takes 30 seconds is retried
   * with backoff. Only one runs at a time; `signal` aborts one whose result is no longer needed.
   */
  load(context: { signal: AbortSignal }): readonly Row[] | Promise<readonly Row[]>;
  /** Any JSON for the permission check, sent with each subscription. */
  data?: unknown;
}

export interface RowsValue<Row> {
  /** The rows in the order of the last load, followed by newer ones. Unchanged rows keep their identity. */
  readonly rows: readonly Row[];
  /**
   * `loading`: the rows may be out of date, because a load or the subscription is pending. `live`: they follow
   * the table. `denied`: the user has no access or was removed; `client.renewLogin()` tries again. `ended`: the
   * handle or its client is closed, or the subscription failed permanently. In the last two, `rows` is empty.
   */
  readonly state: "loading" | "live" | "denied" | "ended";
  /** Why the subscription or the last load failed; otherwise `null`. */
  readonly error: unknown;
}

export interface Rows<Row> {
  /** A new object after each change. */
  readonly value: RowsValue<Row>;
  /** Calls `fn` at once, and with each new value. Returns a function that removes it. */
  subscribe(fn: (value: RowsValue<Row>) => void): () => void;
  /** Loads the rows again. Calls that coincide share one load. */
  reload(): void;
  /** Ends the subscription, aborts a running load, and removes the listeners. */
  close(): void;
}

/**
 * Subscribes to a channel, loads its rows, and applies each change of the table. It loads again after a bulk
 * change, an oversized row or a reset. It also does so for a change that it cannot match to a row: if `load`
 * omits the primary key, or a key is a number of 2^53 or more, which JavaScript rounds.
 */
export function watchRows<Row extends object = any>(client: Client<any>, channel: string, options: RowsOptions<Row>): Rows<Row>;
