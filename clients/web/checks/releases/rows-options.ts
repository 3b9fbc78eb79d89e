// rows-options.ts: `table` was required in 0.1.3 and optional in 0.1.4, and programs of both compile.
import { connect } from "@dunlin/client";
import { type RowsOptions, watchRows } from "@dunlin/client/rows";

type Row = { id: number };

export const tableOf = (options: RowsOptions<Row>): string => options.table;

const withoutTable: RowsOptions<Row> = { load: () => [] };
export const rows: readonly Row[] = watchRows(connect("/"), "org:a", withoutTable).value.rows;

// @ts-expect-error A call still checks the name.
watchRows(connect("/"), "org:a", { table: 1, load: () => [] });
