// react-rows.d.ts: types for react-rows.js, the React hook for rows.js.
import type { Client } from "./dunlin.js";
import type { RowsValue, WatchRowsOptions } from "./rows.js";

export interface UsedRows<Row> extends RowsValue<Row> {
  /** Loads the rows again. */
  reload(): void;
}

/**
 * Runs `watchRows` while the component is mounted. Another client, channel, `table` or `data` starts an empty
 * list; another `load` function does not, so it can be inline. Without a client or a channel, and on the
 * server, the state is `loading`.
 */
export function useRows<Row extends object = any>(
  client: Client<any> | null | undefined,
  channel: string | null | undefined,
  options: WatchRowsOptions<Row>,
): UsedRows<Row>;
