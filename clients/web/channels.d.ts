// channels.d.ts: types for channels.js, which subscribes to channels with history and presence.
import type { Api, Client } from "./dunlin.js";
import type { SyncStatus, Synced } from "./sync.js";

export interface SubscribeOptions {
  /** Starts with the items after this position, or with `reset` if the channel doesn't know it. */
  since?: string | null;
  /** How many recent items to start with when there is no `since`, and after each `reset`. */
  last?: number;
  /** Any JSON for the permission check, sent with each subscription. */
  data?: unknown;
  /**
   * With `true`, 401 and 403 do not end the handle. It reports them in `status.error`, and subscribes again
   * after `client.renewLogin()` and with each new session. A removal still ends it.
   */
  retryDenied?: boolean;
}

/** The body of a `$too_large` item, which replaces an item that exceeded the size limit in SQL. */
export interface TooLarge {
  /** The replaced item's event. */
  readonly event: string;
  /** The length of its body in bytes. */
  readonly length: number;
}

export interface Item<Body = any> {
  readonly position: string;
  readonly event: string;
  /** A `Uint8Array` for a binary item. */
  readonly body: Body;
  /** The user who sent it; `undefined` if the application published it. */
  readonly from: string | undefined;
  /**
   * Set for an ephemeral event, which isn't stored in the history and shares the previous item's position.
   */
  readonly isPassing?: true;
}

/** An application item with one of these events. Its `event` determines its body type. */
export type EventItem<Events, E extends keyof Events = keyof Events> = E extends string
  ? Item<Events[E]> & { readonly event: E; readonly from: undefined }
  : never;

/**
 * Any item of a channel. Clients' items have unchecked bodies, so the types apply where `from === undefined`.
 */
export type AnyItem<Events> = string extends keyof Events
  ? Item
  : [keyof Events] extends [never]
    ? Item
    : EventItem<Events> | (Item & { readonly from: string });

/** The notice that the application has erased items. */
export interface Erasure {
  /** The notice's position in the channel. */
  readonly position: string;
  /** The erased items; empty with `all`. */
  readonly positions: readonly string[];
  /** Whether all items before the notice were erased. */
  readonly all: boolean;
}

/** Both parts are `null` in a namespace without presence. */
export interface Presence<Info = any> {
  /** Each user's info, by ID. It's empty above 1,000 users or 200 KiB of info; use `members()` instead. */
  members: Record<string, Info> | null;
  count: number | null;
}

/**
 * A subscription. Between resets, it delivers each item once and in order. `Events` maps the application's
 * events to their bodies. Methods that take a callback return a function that removes it. If a callback
 * throws, the client reports a listener error.
 *
 * A long backlog arrives in pages, and the handle becomes `live` after the last one. When the user changes, it
 * subscribes again without the presence info, and a `history` or `members` call that waits for the subscription reads
 * as the new user. SQL and the server API can publish any event, so keep them to those in `Events`.
 */
export interface Channel<Events = any, Info = any> {
  readonly name: string;
  /** The last delivered item's position, or the channel's when the handle subscribed. Initially `since`. */
  readonly position: string | undefined;
  /**
   * A new object after each change. A handle ends with the reason `removed`, `refused`, `disconnected` or
   * `left`.
   */
  readonly status: SyncStatus;

  /**
   * Items were missed. The `last` items follow, as for a new handle, and may include duplicates. No item can
   * trigger this event.
   */
  on(event: "reset", fn: () => void): () => void;
  /** An item was too large to be delivered. Load its data from your application. */
  on(event: "$too_large", fn: (body: TooLarge, item: Item<TooLarge>) => void): () => void;
  /** Listens for the application's items and ephemeral events with this name. */
  on<E extends Extract<keyof Events, string>>(event: E, fn: (body: Events[E], item: Item<Events[E]>) => void): () => void;

  /**
   * Listens for items and ephemeral events with this name from clients, including this one. Their bodies are
   * untrusted input.
   */
  onClient(event: string, fn: (body: any, item: Item & { from: string }) => void): () => void;

  /** Listens for all items, but not ephemeral events. Clients can use any event name, so check `from`. */
  onItem(fn: (item: AnyItem<Events>) => void): () => void;

  /** Called when items are erased, even ones that this handle never delivered. Delete your copies of them. */
  onErased(fn: (erasure: Erasure) => void): () => void;

  /** Called when fewer than `last` items will follow, because the channel has dropped older ones. */
  onCut(fn: () => void): () => void;

  /** Calls `fn` immediately, and with each new status. */
  watchStatus(fn: (status: SyncStatus) => void): () => void;

  /** The channel's users. Tracking starts with the first call, and ends with this handle. */
  presence(): Synced<Presence<Info>>;

  /**
   * Replaces this session's info as soon as possible, and again after each resubscription. The client's
   * `error` event reports a rejection.
   */
  setInfo(info: Partial<Info>): void;

  /** Like `setInfo`, but keeps the fields that you omit. `null` removes a field. */
  updateInfo(fields: { [Name in keyof Info]?: Info[Name] | null }): void;

  /**
   * Publishes an item, and resolves with its position. Like `pass`, `history` and `members`, it fails the
   * same way as `client.request` and isn't retried.
   */
  send(event: string, body?: unknown): Promise<string>;

  /** Sends an ephemeral event, which reaches the current subscribers and isn't stored in the history. */
  pass(event: string, body?: unknown): Promise<void>;

  /**
   * Fetches the newest items before a position, or the first ones after it, oldest first and 100 by default.
   * `next` is the cursor for the next page, if there is one. `isCut` is set on the oldest page if the channel
   * has dropped older items. Like `members`, it waits up to 10 seconds for the subscription.
   *
   * Reading forward fails with 409 if the channel doesn't have the position in `after`.
   */
  history(page?: { before?: string; after?: string; limit?: number }): Promise<{ items: AnyItem<Events>[]; next?: string; isCut?: true }>;

  /** Fetches a page of users. If there are more, pass `next` as `after`. */
  members(page?: { after?: string }): Promise<{ members: Record<string, Info>; count: number; next?: string }>;

  /** Ends the handle. Closing the client's last handle for a channel unsubscribes. */
  close(): void;
}

/**
 * The named channel's type: its namespace's generated type, or else one with `Events` and `Info`. A user may
 * not have set their info yet.
 */
export type ChannelNamed<A, Name extends string, Events, Info> = 0 extends 1 & A
  ? Channel<Events, Info>
  : Name extends `${infer Namespace}:${string}`
    ? A extends { channels: Record<Namespace, { events: infer Own; info: infer OwnInfo }> }
      ? Channel<Own, 0 extends 1 & OwnInfo ? any : Partial<OwnInfo>>
      : Channel<Events, Info>
    : Channel<Events, Info>;

/**
 * Subscribes to a channel, such as `chat:pond`, and resubscribes whenever items may be missing. Throws a
 * `TypeError` if the name lacks a namespace or key.
 */
export function subscribe<Events = any, Info = any, A extends Api = any, Name extends string = string>(
  client: Client<A>,
  name: Name,
  options?: SubscribeOptions,
): ChannelNamed<A, Name, Events, Info>;

// Live queries. Import these from changes.js.

/**
 * A row that was inserted, updated or deleted. `key` has the primary key's columns, with their values as
 * text.
 */
export interface ChangedKey {
  readonly table: string;
  readonly key: Readonly<Record<string, string>>;
}

export interface RefetchContext {
  /** Aborts a load whose result is no longer needed. */
  signal: AbortSignal;
  /** Up to 100 keys that changed since the previous call, or `null` if anything may have. */
  changed: readonly ChangedKey[] | null;
  /**
   * Whether to delete the cached data first, because the user has changed, signed out or lost access. Such a
   * call is immediate, and is neither awaited nor retried.
   */
  mustClear: boolean;
  /** @internal */
  moduleWatch?: ModuleWatch;
}

/**
 * Starts a new load, without reusing a running one, and returns its promise. The next call waits for that
 * promise, so steady writes can't starve a slow route. After 10 seconds, the state becomes `loading`. If it rejects
 * or takes 30 seconds, the call is retried with backoff.
 */
export type Refetch = (context: RefetchContext) => unknown;

export interface ChangesOptions {
  /**
   * How far your route can lag behind the database, because of a replica or a cache. Each change is then
   * followed by another load, at least this much later. Default: 0.
   */
  lagMs?: number;
  /**
   * Whether to ask the node every 5 seconds if a trigger feeds the channel; see `warning`. By default, only
   * pages on `*.test` do, and those with a port on a loopback address, `localhost` or `*.localhost`.
   */
  check?: boolean;
  /** Any JSON for the permission check, sent with each subscription. */
  data?: unknown;
}

export interface LiveStatus {
  /**
   * `loading`: the data may be out of date, because a load or the subscription is pending. `live`: it follows
   * the channel, which includes the routine load after a change. `denied`: the user has no access, was
   * removed or has signed out; `client.renewLogin()` tries again. `ended`: the handle or its client is
   * closed, or the subscription failed permanently.
   */
  readonly state: "loading" | "live" | "denied" | "ended";
  /** Why the login, the connection, the subscription or the last load failed; otherwise `null`. */
  readonly error: unknown;
  /** With `check`, what is wrong with the channel's triggers. It is also logged to the console. */
  readonly warning?: string;
}

export interface Changes {
  /** A new object after each change. */
  readonly value: LiveStatus;
  /** Calls `fn` immediately, and with each new value. Returns a function that removes it. */
  subscribe(fn: (value: LiveStatus) => void): () => void;
  /** Ends the subscription, and removes the listeners. */
  close(): void;
}

/**
 * Subscribes to a channel, and calls `refetch` once subscribed, after each gap, and after the application's
 * items. Items share a call, which starts after a random delay of up to 250 ms, at most four times a second.
 */
export function watchChanges(client: Client<any>, channel: string, refetch: Refetch, options?: ChangesOptions): Changes;

/**
 * Calls `fn` when someone has signed in or out, so that cached data belongs to a previous user. Returns a
 * function that removes `fn`.
 *
 * With `skipGuests`, a guest who signs in doesn't count, so that the page can keep their draft.
 *
 * If a route logs the user in, `fn` isn't called for the client's first login, or if a repeated login fails. Use the
 * callbacks of that route's `stay` for those.
 */
export function onUserChange(client: Client<any>, fn: () => void, options?: { skipGuests?: boolean }): () => void;

// The rest is only for changes.js, rows.js and react.js, and can change in any release.

/** @internal */
export interface ModuleWatch {
  /** Whether the handle accepts followers. It closes them when it ends, or the user changes or loses access. */
  isOpen: boolean;
  /** Whether the latest load is routine, so that the state stays `live` during it. */
  isRefresh: boolean;
  readonly followers: Map<object, ModuleFollower>;
  /** Makes the handle read its followers' states. */
  report(): void;
}

/** @internal A function that `refetchQueries` has returned. */
export interface ModuleRefetch extends Refetch {
  /** Makes the handle follow this function's queries, without waiting for a change. */
  moduleSelect?(watch: ModuleWatch): void;
}

/** @internal The result of `watchChanges`. */
export interface ModuleChanges extends Changes {
  /** Announces the function that the next change will call. */
  moduleSelect(refetch: ModuleRefetch): void;
}

/** @internal */
export interface ModuleFollower {
  readonly isBehind: boolean;
  readonly error: unknown;
  /** Returns `true` if `result` is the follower's own promise, which the handle then doesn't wait for. */
  takeOver(result: unknown): boolean;
  close(): void;
}

/** @internal */
export interface SignalConsumer {
  /** Whether to load even if the subscription is slow or has failed. */
  loadsUnsubscribed: boolean;
  /** It must drop its result if the signal is aborted. */
  load(context: { signal: AbortSignal; changed: ChangedKey[] | null }, isRefresh: boolean): unknown;
  /** Receives the application's items. */
  handleItem(item: Item): void;
  /** Items were missed. */
  handleGap(): void;
  /** The user may no longer see the data. */
  discard(cause: "user" | "denied" | "ended"): void;
  report(status: LiveStatus): void;
}

/** @internal */
export class Signal {
  constructor(client: Client<any>, name: string, options: ChangesOptions & { table?: string }, consumer: SignalConsumer);
  readonly isChecked: boolean;
  reload(): void;
  refresh(body?: { table: string; keys?: ChangedKey["key"][] | null }): void;
  scheduleFlush(): void;
  requestFeed(): Promise<any>;
  close(): void;
}

/** @internal */
export class Store<T extends object> {
  constructor(client: Client<any>, value: T, handle: object);
  readonly value: T;
  subscribe(fn: (value: T) => void): () => void;
  update(fields: T): void;
  close(): void;
}

/** @internal */
export interface OwnedHandle {
  readonly status: SyncStatus;
  watchStatus(fn: (status: SyncStatus) => void): () => void;
}

/** @internal */
export class Ownership {
  constructor(client: Client<any>);
  readonly isLost: boolean;
  follow(handle: OwnedHandle): void;
  listen(fn: () => void): () => void;
}

/** @internal */
export const SPREAD_MS: number;
/** @internal */
export function deniedStatusOf(error: unknown): number | null;
