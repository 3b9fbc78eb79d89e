// react-room.js: the React hooks for room.js. react-room.d.ts describes them.
import { useCallback, useEffect, useRef } from "react";
import { VERSION } from "./dunlin.js";
import { moduleOwn, moduleUseHandle } from "./react.js";
import { joinRoom, watchRooms } from "./room.js";
import { moduleOriginalOf } from "./sync.js";

// Copied files only work with the dunlin.js of their release. src/build.js writes this check.
if (VERSION !== "0.2.0") {
  throw new Error(`react-room.js is from dunlin 0.2.0, but dunlin.js is from ${VERSION}: replace all of the client's files with \`dunlin source\``);
}

/**
 * @param {string | null | undefined} service
 * @param {import("./react-room.js").UseOptions<import("./room.js").JoinOptions>} [options]
 */
export function useRoom(service, options = {}) {
  const { create, filter, key, party, queue, spectate, url } = options;
  const client = moduleOriginalOf(options.client);
  const latest = useRef(options);
  useEffect(() => {
    latest.current = options;
  });

  // Replacing the handle gives up the seat, so only the options that choose the room do that.
  const open = useCallback(() => {
    if (!service || client === null) return null;

    const entered = (/** @type {unknown} */ response) => latest.current.entered?.(response);
    const room = joinRoom(service, { ...latest.current, client, entered });
    return moduleOwn(room.client, room);
  }, [service, client, JSON.stringify([create, filter, key, party, queue, spectate, url])]);
  return moduleUseHandle(open);
}

/**
 * @param {string | null | undefined} service
 * @param {import("./react-room.js").UseOptions<import("./room.js").WatchRoomsOptions>} [options]
 */
export function useRooms(service, options = {}) {
  const { data, filter, url, vacant } = options;
  const client = moduleOriginalOf(options.client);

  const open = useCallback(
    () => (service && client !== null ? watchRooms(service, { ...options, client }) : null),
    [service, client, JSON.stringify([data, filter, url, vacant])],
  );
  return moduleUseHandle(open);
}
