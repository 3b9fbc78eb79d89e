// react.d.ts: types for react.js, the React hooks for synchronized state, channels and live queries.
import type { ChangesOptions, LiveStatus, Refetch } from "./channels.js";
import type { AnyItem, Channel, ChannelNamed, Erasure, EventItem, Item, Presence, SubscribeOptions, TooLarge } from "./channels.js";
import type { Api, Client, EnteringRoute, RoomState, WithBody } from "./dunlin.js";
import type { SyncOptions, Synced } from "./sync.js";

/**
 * Calls `sync` on mount, and closes the handle on unmount. In strict mode, it enters only once. Changing the
 * client, route, `room`, `tied` or the body's content replaces the handle. Returns `null` until the handle is
 * open, or if there is no client.
 */
export function useSync<T = any, A extends Api = any, R extends EnteringRoute<A> = EnteringRoute<A>>(
  client: Client<A> | null | undefined,
  route: R,
  ...rest: WithBody<A, A["requests"][R]["in"], [options?: SyncOptions<A["requests"][R]["out"]>]>
): Synced<RoomState<A, R, T>> | null;

/**
 * Returns a handle's value or a selection of it; `undefined` before the first snapshot. The component
 * rerenders when the result changes. A new array or plain object with the same entries, such as the result of
 * `Object.keys`, doesn't count as a change. It's also `undefined` instead of a previous user's value, for
 * `usePresence` and `useSync`.
 */
export function useSynced<T>(handle: Synced<T> | null | undefined): T | undefined;
export function useSynced<T, S>(handle: Synced<T> | null | undefined, select: (value: T) => S): S | undefined;

/** Returns a handle's status, or `joining` if there is no handle. */
export function useSyncStatus<H extends Synced | Channel = Synced>(handle: H | null | undefined): H["status"];

/**
 * Whether the server has reported the client's API version as unsupported, even if `$outdated` fired before
 * the component mounted.
 */
export function useOutdated<A extends Api = any>(client: Client<A> | null | undefined): boolean;

/**
 * Runs `watchChanges` while the component is mounted. It calls the latest render's `refetch`, which can
 * therefore be inline. Without a client or a channel, and on the server, the state is `loading`.
 */
export function useChanges(
  client: Client<any> | null | undefined,
  channel: string | null | undefined,
  refetch: Refetch,
  options?: UseChangesOptions,
): LiveStatus;

export interface UseChangesOptions extends ChangesOptions {
  /**
   * Any JSON that names the data, such as its URL. For a new key, the state is `loading` until `refetch` has
   * run again. `refetchQueries` needs none, because it notices new queries by itself.
   */
  key?: unknown;
  /**
   * The result of a `useSWR` or `useSWRInfinite` with `use: [trackSWR]`. The state is `loading` while that hook
   * has an error, and until `refetch` has replaced data that the hook didn't request itself.
   */
  swr?: { error?: unknown };
}

/**
 * A middleware for SWR that lets the `swr` option of `useChanges` know where the hook's data came from. Data from the
 * cache, `preload`, a `fallback`, `cacheData` or a stored provider is then fetched again.
 */
export function trackSWR(
  useSWRNext: (key: any, fetcher: any, config: any) => any,
): (key: any, fetcher: any, config: any) => any;

export interface UseChannelOptions<I = Item> extends Omit<SubscribeOptions, "retryDenied"> {
  /**
   * How many recent items to keep in `items`. Default: all with `since`, and otherwise the greater of 100 and
   * `last`. With 0, items don't cause renders.
   */
  keep?: number;
  /** Receives each item once. */
  onItem?: (item: I) => void;
  /** Called when items were missed or may be redelivered. */
  onReset?: () => void;
  /**
   * Called when an item with one of the `events` was too large to be delivered. Without this callback the
   * hook calls `onReset`, and keeps `items`. Without `events`, the notice is an item with the event
   * `$too_large`.
   */
  onTooLarge?: (notice: TooLarge) => void;
  /** Called when items are erased. The hook removes them from `items`; delete any other copies yourself. */
  onErased?: (erasure: Erasure) => void;
}

export interface UsedChannel<C, I> {
  /** `null` until the handle is open, or if there is no client or name. */
  channel: C | null;
  /** The items after the current `since`, oldest first. A reset empties it. */
  items: readonly I[];
  /**
   * Whether items are missing before `items`, because of `keep` or because the history has fewer than `last`.
   */
  isCut: boolean;
  /** Resubscribes at the last position, for example after a removal or rejection. */
  retry: () => void;
}

export interface EventsOption<E = string> {
  /**
   * Limits `items` and `onItem` to the application's items with these events, and gives their bodies exact
   * types.
   */
  events: readonly E[];
}

/** The named channel's event bodies. */
type EventsNamed<A, Name extends string, Events> = ChannelNamed<A, Name, Events, any> extends Channel<infer Own, any> ? Own : Events;

/**
 * Calls `subscribe` on mount, and closes the handle on unmount. In strict mode, it subscribes only once.
 *
 * - After `Activity` has hidden the component, or when the content of `data` changes, a new handle continues
 *   at the last position.
 * - After `client.renewLogin()`, a hook that was denied or removed resubscribes.
 * - `items` is empty while it would show a previous user's items.
 * - Advancing `since` removes the items up to it.
 * - Changing the name starts a new list. So does changing the client, `last` or `events`, or moving `since`
 *   back, and these call `onReset`.
 */
export function useChannel<
  Events = any,
  Info = any,
  A extends Api = any,
  Name extends string = string,
  E extends keyof EventsNamed<A, Name, Events> & string = keyof EventsNamed<A, Name, Events> & string,
>(
  client: Client<A> | null | undefined,
  name: Name | null | undefined,
  options: UseChannelOptions<EventItem<EventsNamed<A, Name, Events>, E>> & EventsOption<E>,
): UsedChannel<ChannelNamed<A, Name, Events, Info>, EventItem<EventsNamed<A, Name, Events>, E>>;
export function useChannel<Events = any, Info = any, A extends Api = any, Name extends string = string>(
  client: Client<A> | null | undefined,
  name: Name | null | undefined,
  options?: UseChannelOptions<AnyItem<EventsNamed<A, Name, Events>>>,
): UsedChannel<ChannelNamed<A, Name, Events, Info>, AnyItem<EventsNamed<A, Name, Events>>>;

/** Returns a channel's presence, for `useSynced`. Initially `null`. */
export function usePresence<Info>(channel: Channel<any, Info> | null | undefined): Synced<Presence<Info>> | null;

// For react-room.js.

/** Keeps the result of `open` while the component is mounted, and closes it afterward. */
export function moduleUseHandle<T extends { close(): void }>(open: () => T | null | undefined): T | null;

/** Makes `useSynced` hide a handle's value once it is a previous user's. */
export function moduleOwn<T extends Synced>(client: Client<any>, handle: T): T;
