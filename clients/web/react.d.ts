// react.d.ts: types of react.js, hooks of React for the synchronized state of a room, and for channels.
import type { Channel, ChannelNamed, Item, Presence, SubscribeOptions } from "./channels.js";
import type { Api, Client, EnteringRoute, RoomState, WithBody } from "./dunlin.js";
import type { SyncOptions, SyncStatus, Synced } from "./sync.js";

/**
 * Calls `sync` when the component is mounted, and closes the handle when it is unmounted. In strict mode it enters once.
 * Another client, route, `room`, `tied` or content of the body replaces the handle. Returns `null` until the handle is open, and without a client.
 */
export function useSync<T = any, A extends Api = any, R extends EnteringRoute<A> = EnteringRoute<A>>(
  client: Client<A> | null | undefined,
  route: R,
  ...rest: WithBody<A, A["requests"][R]["in"], [options?: SyncOptions<A["requests"][R]["out"]>]>
): Synced<RoomState<A, R, T>> | null;

/**
 * The value of a handle or a selection of it; `undefined` before the first snapshot. The component renders when the result changes.
 * A new list or plain object with the same entries, such as that of `Object.keys`, is no change.
 */
export function useSynced<T>(handle: Synced<T> | null | undefined): T | undefined;
export function useSynced<T, S>(handle: Synced<T> | null | undefined, select: (value: T) => S): S | undefined;

/** The status of a handle; `joining` without one. */
export function useSyncStatus(handle: Synced | Channel | null | undefined): SyncStatus;

/** Whether the server does not serve the client's version of the API, also if the event `$outdated` came before the component was mounted. */
export function useOutdated<A extends Api = any>(client: Client<A> | null | undefined): boolean;

export interface UseChannelOptions extends SubscribeOptions {
  /** Number of the newest items in `items`: 100 by default, or `last` if that is more. With 0 no item causes a render. */
  keep?: number;
  /** Gets each item. */
  onItem?: (item: Item) => void;
  /** Called when items are missing. */
  onReset?: () => void;
}

/**
 * Calls `subscribe` when the component is mounted, and closes the handle when it is unmounted. In strict mode it subscribes once.
 * Another client, name, `last` or content of `data` replaces the handle; `since` is read only then. `channel` is `null` until the handle is open.
 * `items` has the newest items of the application and of clients, oldest first, and is emptied by a `reset`.
 */
export function useChannel<Events = any, Info = any, A extends Api = any, Name extends string = string>(
  client: Client<A> | null | undefined,
  name: Name,
  options?: UseChannelOptions,
): { channel: ChannelNamed<A, Name, Events, Info> | null; items: readonly Item[] };

/** The presence of a channel, for `useSynced`; `null` at first. */
export function usePresence<Info>(channel: Channel<any, Info> | null | undefined): Synced<Presence<Info>> | null;
