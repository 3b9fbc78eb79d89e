// react.js: hooks of React for the synchronized state of a room. react.d.ts describes them.
import { useCallback, useEffect, useMemo, useRef, useState, useSyncExternalStore } from "react";
import { sync } from "./sync.js";

/** @typedef {import("./sync.js").Synced} Synced */

/** @type {import("./sync.js").SyncStatus} */
const JOINING = { state: "joining", reason: null, error: null };

/**
 * @param {import("./dunlin.js").Client<any> | null | undefined} client
 * @param {string} route
 * @param {unknown} [body]
 * @param {import("./sync.js").SyncOptions} [options]
 */
export function useSync(client, route, body, options = {}) {
  const { room } = options;
  // A new object whenever another room may be meant.
  const call = useMemo(() => ({ client, route, body, room }), [client, route, textOf(body), room]);
  const [opened, setOpened] = useState(/** @type {{ call: object, handle: Synced } | null} */ (null));
  // React runs all cleanups before the next effects, so a handle is closed with the options of its own room.
  const latest = useRef(options);
  useEffect(() => {
    latest.current = options;
  });
  useEffect(() => {
    /** @type {Synced | undefined} */
    let handle;
    let isMounted = true;
    // Strict mode undoes an effect at once and runs it again. The call waits for that, because it may create a room.
    queueMicrotask(() => {
      if (!isMounted || !call.client) return;
      handle = sync(call.client, call.route, call.body, {
        room: call.room,
        entered: (answer) => latest.current.entered?.(answer),
        again: (answer) => latest.current.again?.(answer) ?? [call.route, call.body],
        leave: () => latest.current.leave?.(),
      });
      setOpened({ call, handle });
    });
    return () => {
      isMounted = false;
      handle?.close();
      if (handle) setOpened(null);
    };
  }, [call]);
  return opened?.call === call ? opened.handle : null;
}

/**
 * @param {Synced | null | undefined} handle
 * @param {(value: any) => unknown} [select]
 */
export function useSynced(handle, select) {
  const subscribe = useCallback((/** @type {() => void} */ fn) => handle?.subscribe(fn) ?? ignore, [handle]);
  const rendered = useRef(/** @type {unknown} */ (undefined));
  // React reads the selection several times for one value, and needs the same result each time.
  const read = useMemo(() => {
    /** @type {{ value: unknown, selection: unknown } | null} */
    let last = null;
    return () => {
      const value = handle?.value;
      if (value === undefined || !select) return value;
      if (last === null || last.value !== value) {
        const [before, now] = [last ? last.selection : rendered.current, select(value)];
        last = { value, selection: hasSameEntries(before, now) ? before : now };
      }
      return last.selection;
    };
  }, [handle, select]);
  const selection = useSyncExternalStore(subscribe, read, ignore);
  useEffect(() => {
    rendered.current = selection;
  }, [selection]);
  return selection;
}

/** @param {Synced | null | undefined} handle */
export function useSyncStatus(handle) {
  const subscribe = useCallback((/** @type {() => void} */ fn) => handle?.watchStatus(fn) ?? ignore, [handle]);
  return useSyncExternalStore(subscribe, () => handle?.status ?? JOINING, () => JOINING);
}

function ignore() {
  return undefined;
}

/** @param {unknown} body */
function textOf(body) {
  if (ArrayBuffer.isView(body)) return new Uint8Array(body.buffer, body.byteOffset, body.byteLength).join();
  return body instanceof ArrayBuffer ? new Uint8Array(body).join() : JSON.stringify(body);
}

/**
 * Whether two lists, or two plain objects, have identical entries in the same order.
 * @param {any} one
 * @param {any} other
 */
function hasSameEntries(one, other) {
  if (one === other || !one || !other) return Object.is(one, other);
  const prototype = Object.getPrototypeOf(one);
  if (prototype !== Object.getPrototypeOf(other) || (prototype !== Object.prototype && prototype !== Array.prototype)) return false;
  const [keys, otherKeys] = [Object.keys(one), Object.keys(other)];
  return keys.length === otherKeys.length && keys.every((key, index) => key === otherKeys[index] && Object.is(one[key], other[key]));
}
