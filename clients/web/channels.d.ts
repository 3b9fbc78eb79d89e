// channels.d.ts: types of channels.js, subscriptions to channels with history and presence.
import type { Api, Client, Extras, IsExact } from "./dunlin.js";
import type { SyncStatus, Synced } from "./sync.js";

export interface SubscribeOptions {
  /** A position: the handle begins with the items after it, or with `reset` if the channel does not know it. */
  since?: string | null;
  /** Number of the newest items with which the handle begins without `since`, and after each `reset`. */
  last?: number;
  /** Any JSON for the permission check, sent with each subscription. */
  data?: unknown;
  /**
   * With `true`, 401 and 403 do not end the handle. It reports them in `status.error`, and subscribes again after
   * `client.renewLogin()` and with each new session.
   */
  retryDenied?: boolean;
}

/** The body of the item `$too_large`, which replaces an item that exceeded the size limit in SQL. */
export interface TooLarge {
  /** The event of the replaced item. */
  readonly event: string;
  /** The length of its body in bytes. */
  readonly length: number;
}

export interface Item<Body = any> {
  readonly position: string;
  readonly event: string;
  /** A `Uint8Array` if the item has bytes. */
  readonly body: Body;
  /** The user whose client has sent it; `undefined` for an item of the application. */
  readonly from: string | undefined;
  /** Set for a passing event, which is in no history and has the position of the item before it. */
  readonly isPassing?: true;
}

/** An item of the application with one of these events. Its `event` selects the type of its body. */
export type EventItem<Events, E extends keyof Events = keyof Events> = E extends string
  ? Item<Events[E]> & { readonly event: E; readonly from: undefined }
  : never;

/** Any item of a channel. By default it is `Item`, because SQL and the server API can publish events that `Events` does not list. */
export type AnyItem<Events> = IsExact<"exactChannels"> extends true ? ExactItem<Events> : Item;

/** `AnyItem` with the type option `exactChannels`. Clients' items have unchecked bodies, so the types apply where `from === undefined`. */
type ExactItem<Events> = string extends keyof Events
  ? Item
  : [keyof Events] extends [never]
    ? Item
    : EventItem<Events> | (Item & { readonly from: string });

/** The notice that the application has erased items. */
export interface Erasure {
  /** The place of the notice in the channel. */
  readonly position: string;
  /** The erased items; empty with `all`. */
  readonly positions: readonly string[];
  /** Whether all items before the notice were erased. */
  readonly all: boolean;
}

/** Both parts are `null` in a namespace without presence. */
export interface Presence<Info = any> {
  /** The info of each user, by ID. It is empty above 1,000 users or 200 KiB of infos; use `members()` then. */
  members: Record<string, Info> | null;
  count: number | null;
}

interface ChannelExtras<Info> {
  /** Items were erased, perhaps ones that this handle has not delivered. Delete the copies of them. */
  onErased(fn: (erasure: Erasure) => void): () => void;

  /** Fewer than the `last` items follow, because the channel has dropped earlier ones. */
  onCut(fn: () => void): () => void;

  /** As `setInfo`, but keeps the fields that are not named. `null` removes a field. */
  updateInfo(fields: { [Name in keyof Info]?: Info[Name] | null }): void;

  /** Sends a passing event: it reaches the present subscribers, and enters no history. */
  pass(event: string, body?: unknown): Promise<void>;
}

/**
 * A subscription. Between two `reset`s it delivers each item once and in order. `Events` has the bodies of the application's events.
 * The methods that take callbacks return a function that removes them. An error of a callback is reported like that of a listener of the client.
 */
export interface Channel<Events = any, Info = any> extends Extras<ChannelExtras<Info>> {
  readonly name: string;
  /** Position of the last delivered item, or of the channel when the handle subscribed; at first `since`. */
  readonly position: string | undefined;
  /** A new object after each change. A handle ends with the reason `removed`, `refused`, `disconnected` or `left`. */
  readonly status: SyncStatus;

  /** Items are missing. The `last` items follow, as for a new handle, and may include delivered ones. No item can cause this event. */
  on(event: "reset", fn: () => void): () => void;
  /** An item was too large to be delivered. Load its data from your application. */
  on(event: "$too_large", fn: (body: TooLarge, item: Item<TooLarge>) => void): () => void;
  /** Items and passing events of the application with this name. */
  on<E extends Extract<keyof Events, string>>(event: E, fn: (body: Events[E], item: Item<Events[E]>) => void): () => void;

  /** Items and passing events with this name that clients have sent, also this one. Their bodies are unchecked input. */
  onClient(event: string, fn: (body: any, item: Item & { from: string }) => void): () => void;

  /** All items, and no passing events. Clients choose their events freely, so check `from`. */
  onItem(fn: (item: AnyItem<Events>) => void): () => void;

  /** Calls `fn` at once, and with each new status. */
  watchStatus(fn: (status: SyncStatus) => void): () => void;

  /** The users in the channel, from the first call on. The value ends with this handle. */
  presence(): Synced<Presence<Info>>;

  /** Replaces this session's info as soon as possible, and again after each new subscription. The client's event `error` reports a refusal. */
  setInfo(info: Partial<Info>): void;

  /** Publishes an item, and resolves with its position. Like `pass`, `history` and `members` it fails as `client.request` does, and is not repeated. */
  send(event: string, body?: unknown): Promise<string>;

  /**
   * The newest items before a position, or the first ones after it; oldest first, 100 by default. `next` is
   * that position for the next page, if there is one. `isCut` is set on the oldest page if the channel has
   * dropped earlier items. Like `members` it waits up to 10 seconds for the subscription.
   */
  history(page?: { before?: string; after?: string; limit?: number }): Promise<{ items: AnyItem<Events>[]; next?: string; isCut?: true }>;

  /** A page of users. `next` is `after` for the next page, if there is one. */
  members(page?: { after?: string }): Promise<{ members: Record<string, Info>; count: number; next?: string }>;

  /** Ends the handle. The client's last handle of a channel unsubscribes. */
  close(): void;
}

/** The type of the channel with this name: that of its namespace in generated types, or else one with `Events` and `Info`. A user may not have set its info yet. */
export type ChannelNamed<A, Name extends string, Events, Info> = 0 extends 1 & A
  ? Channel<Events, Info>
  : Name extends `${infer Namespace}:${string}`
    ? A extends { channels: Record<Namespace, { events: infer Own; info: infer OwnInfo }> }
      ? Channel<Own, 0 extends 1 & OwnInfo ? any : Partial<OwnInfo>>
      : Channel<Events, Info>
    : Channel<Events, Info>;

/** Subscribes to a channel, such as `chat:pond`, and again whenever items may be missing. Throws a `TypeError` for a name without namespace or key. */
export function subscribe<Events = any, Info = any, A extends Api = any, Name extends string = string>(
  client: Client<A>,
  name: Name,
  options?: SubscribeOptions,
): ChannelNamed<A, Name, Events, Info>;
