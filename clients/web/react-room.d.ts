// react-room.d.ts: types for react-room.js, the React hooks for room.js. Read their handles with `useSynced` and
// `useSyncStatus` of react.js.
import type { Client } from "./dunlin.js";
import type { InferRoom } from "./infer.js";
import type { JoinOptions, JoinedRoom, RoomList, WatchRoomsOptions } from "./room.js";

/** With `client: null`, a hook waits for a client. */
export type UseOptions<Options> = Omit<Options, "client"> & { client?: Client<any> | null };

/**
 * Calls `joinRoom` on mount, and leaves the room on unmount. In strict mode, it joins only once. Returns `null` until
 * the handle is open, on the server, and without a service.
 *
 * Changing an option that chooses the room or the server replaces the handle. The others, such as `data`, are read
 * when it opens.
 */
export function useRoom<R = any>(
  service: string | null | undefined,
  options?: UseOptions<JoinOptions<InferRoom<R>["data"], InferRoom<R>["reply"]>>,
): JoinedRoom<R> | null;

/** Runs `watchRooms` while the component is mounted. Returns `null` in the same cases as `useRoom`. */
export function useRooms<Info = any>(service: string | null | undefined, options?: UseOptions<WatchRoomsOptions>): RoomList<Info> | null;
