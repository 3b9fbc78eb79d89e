// react-rows.js: the React hook for rows.js. react-rows.d.ts describes it.
import { useCallback, useEffect, useRef, useState } from "react";
import { VERSION } from "./dunlin.js";
import { watchRows } from "./rows.js";
import { moduleOriginalOf } from "./sync.js";

// Copied files only work with the dunlin.js of their release. src/build.js writes this check.
if (VERSION !== "0.2.0") {
  throw new Error(`react-rows.js is from dunlin 0.2.0, but dunlin.js is from ${VERSION}: replace all of the client's files with \`dunlin source\``);
}

/** @typedef {import("./rows.js").RowsValue<any>} RowsValue */

/** @type {RowsValue} */
const LOADING = { rows: Object.freeze([]), state: "loading", error: null };

/**
 * @param {import("./dunlin.js").Client<any> | null | undefined} client
 * @param {string | null | undefined} name
 * @param {import("./rows.js").WatchRowsOptions<any> & import("./react-rows.js").KeyOption} options
 */
export function useRows(client, name, options) {
  client = moduleOriginalOf(client);
  const latest = useRef(options);
  const handle = useRef(/** @type {import("./rows.js").Rows<any> | null} */ (null));
  const [shown, show] = useState(/** @type {{ open: unknown, value: RowsValue } | null} */ (null));
  useEffect(() => {
    latest.current = options;
  });
  const open = useCallback(() => {
    if (!client || !name) return null;
    return watchRows(client, name, { ...latest.current, load: (context) => latest.current.load(context) });
  }, [client, name, options.table, options.lagMs, JSON.stringify(options.data), JSON.stringify(options.key)]);
  useEffect(() => {
    const rows = (handle.current = open());
    rows?.subscribe((value) => show({ open, value }));
    return () => rows?.close();
  }, [open]);
  const reload = useCallback(() => handle.current?.reload(), []);
  // The render that switches channels or keys must not show the previous rows.
  return { ...(shown?.open === open ? shown.value : LOADING), reload };
}
