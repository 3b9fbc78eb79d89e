// react-rows.d.ts: types for react-rows.js, the React hook for rows.js.
import type { Client } from "./dunlin.js";
import type { RowsValue, SelectRowsOptions, WatchRowsOptions } from "./rows.js";

export interface UsedRows<Row, Response = any> extends RowsValue<Row, Response> {
  /** Loads the rows again. */
  reload(): void;
}

export interface KeyOption {
  /** Any JSON with the values that `load` and `select` depend on, such as `[page, filter]`. */
  key?: unknown;
}

/**
 * Runs `watchRows` while the component is mounted. Another client, channel, `key`, `table`, `lagMs` or `data`
 * starts an empty list; another `load` function does not, so it can be inline. Without a client or a channel,
 * and on the server, the state is `loading`.
 */
export function useRows<Row extends object = any, Response = any>(
  client: Client<any> | null | undefined,
  channel: string | null | undefined,
  options: SelectRowsOptions<Row, Response> & KeyOption,
): UsedRows<Row, Response>;
export function useRows<Row extends object = any>(
  client: Client<any> | null | undefined,
  channel: string | null | undefined,
  options: WatchRowsOptions<Row> & KeyOption,
): UsedRows<Row>;
