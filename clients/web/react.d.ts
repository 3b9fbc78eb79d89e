// react.d.ts: types of react.js, hooks of React for the synchronized state of a room, and for channels.
import type { AnyItem, Channel, ChannelNamed, Erasure, EventItem, Item, Presence, SubscribeOptions, TooLarge } from "./channels.js";
import type { Api, Client, EnteringRoute, IsExact, RoomState, WithBody } from "./dunlin.js";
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

export interface UseChannelOptions<I = Item> extends Omit<SubscribeOptions, "retryDenied"> {
  /**
   * Number of the newest items in `items`. By default all with `since`, and otherwise 100, or `last` if that is
   * more. With 0 no item causes a render.
   */
  keep?: number;
  /** Gets each item once. */
  onItem?: (item: I) => void;
  /** Called when items are missing, or may come again. */
  onReset?: () => void;
  /**
   * Called when an item with one of the `events` was too large to be delivered. Without this callback the hook calls
   * `onReset`, and keeps `items`. Without `events`, the notice is an item with the event `$too_large`.
   */
  onTooLarge?: (notice: TooLarge) => void;
  /** Called when items were erased. They are gone from `items`; other copies are up to the page. */
  onErased?: (erasure: Erasure) => void;
}

interface UsedChannelExtras {
  /** Whether items are missing before `items`, because of `keep` or because the history has fewer than `last`. */
  isCut: boolean;

  /** Subscribes again at the last position, as after a removal or a refusal. */
  retry: () => void;
}

/** An optional `any` can be read and called, and a mock of the result can omit it. */
type DefaultExtras = IsExact<"exactChannels"> extends true ? UsedChannelExtras : { [Name in keyof UsedChannelExtras]?: any };

export interface UsedChannel<C, I> extends DefaultExtras {
  /** `null` until the handle is open, and without a client or a name. */
  channel: C | null;
  /** The items after the current `since`, oldest first. A reset empties it. */
  items: readonly I[];
}

export interface EventsOption<E = string> {
  /** Limits `items` and `onItem` to the application's items with these events, and gives their bodies exact types. */
  events: readonly E[];
}

/** The result with `events`. `E` is `any` when TypeScript checks a mock of the whole hook, which need not know that option. */
type UsedWithEvents<C, I, E> = unknown extends E ? UsedChannel<C, any> : UsedChannel<C, I> & UsedChannelExtras;

/** The bodies of the events of the channel with this name. */
type EventsNamed<A, Name extends string, Events> = ChannelNamed<A, Name, Events, any> extends Channel<infer Own, any> ? Own : Events;

/**
 * Calls `subscribe` when the component is mounted, and closes the handle when it is unmounted. In strict mode it subscribes once.
 * After `Activity` has hidden the component, and with another content of `data`, a new handle continues at the last position.
 * After `client.renewLogin()`, a hook that was denied or removed subscribes again.
 * A later `since` removes the items up to it. Another name begins anew; so do another client, `last`, `events` or an earlier `since`, with `onReset`.
 * With the client's option `trackSince: false`, `since` is read only when the list begins anew, which other `data` causes, too.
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
): UsedWithEvents<ChannelNamed<A, Name, Events, Info>, EventItem<EventsNamed<A, Name, Events>, E>, E>;
export function useChannel<Events = any, Info = any, A extends Api = any, Name extends string = string>(
  client: Client<A> | null | undefined,
  name: Name | null | undefined,
  options?: UseChannelOptions<AnyItem<EventsNamed<A, Name, Events>>>,
): UsedChannel<ChannelNamed<A, Name, Events, Info>, AnyItem<EventsNamed<A, Name, Events>>>;

/** The presence of a channel, for `useSynced`; `null` at first. */
export function usePresence<Info>(channel: Channel<any, Info> | null | undefined): Synced<Presence<Info>> | null;
