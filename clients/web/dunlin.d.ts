// dunlin.d.ts: types for dunlin.js, the dunlin client for browsers and Node.

export const VERSION: string;

/** Your application's payload types, for `connect`. The server's `gen ts` command generates them. */
export interface Api {
  /** Request and response bodies, by route. */
  requests: Record<string, { in: any; out: any }>;
  /** Notification bodies, by route. */
  notifies: Record<string, any>;
  /** Push bodies, by route. */
  pushes: Record<string, any>;
}

export type State = "connecting" | "connected" | "dropped" | "closed";

/** The client's own error codes. Server codes are numbers, or strings from pitaya. */
export type ClientErrorCode =
  /** The request's signal was aborted; `cause` is its reason. */
  | "aborted"
  /**
   * The server is shutting down. With `reconnect`, the client reconnects, to another server if there is one.
   */
  | "away"
  /** `close()` was called. */
  | "closed"
  /** No handshake arrived within `connectTimeout`. */
  | "connect_timeout"
  /** The connection ended before the response arrived. `details.reason` is the cause's code. */
  | "dropped"
  /**
   * The login expired. A client with `reconnect` and a `user` function logs in again; others are `kicked`.
   */
  | "expired"
  /** The body cannot be sent as JSON. */
  | "invalid"
  /** The server kicked this client. `details` is the kick's body. */
  | "kicked"
  /** A listener threw an error, which is `cause`. */
  | "listener"
  /** The connection was lost. */
  | "lost"
  /** The client is not connected. */
  | "not_connected"
  /** Too many requests are in flight, or too many bytes are waiting to be sent. */
  | "overflow"
  /** The server violated the protocol. */
  | "protocol"
  /** The server rejected the handshake. `details` is its response. */
  | "refused"
  /** Renewing the login failed. `cause` is the error from the `user` function or the server. */
  | "renewal"
  /** No data arrived for two heartbeat intervals, or a connection check timed out. */
  | "silent"
  /** No response arrived within the timeout. */
  | "timeout"
  /** The route or the body exceeds a limit. */
  | "too_long"
  /**
   * A push has no listener, and its route (`details.route`) is also an event name. Listen to `push:ROUTE`.
   */
  | "undelivered"
  /** The connection could not be opened. */
  | "unreachable";

export class DunlinError extends Error {
  constructor(
    code: ClientErrorCode | number | string,
    message: string,
    options?: { details?: unknown; cause?: unknown },
  );
  readonly name: "DunlinError";
  /** A server code, which is usually a number, or a `ClientErrorCode`. */
  code: ClientErrorCode | number | (string & {});
  details?: any;
  cause?: unknown;
}

/** The part of the WebSocket interface that the client uses. */
export interface SocketLike {
  binaryType: string;
  readonly bufferedAmount?: number;
  onopen: ((event: any) => void) | null;
  onmessage: ((event: any) => void) | null;
  onerror: ((event: any) => void) | null;
  onclose: ((event: any) => void) | null;
  send(data: any): void;
  close(code?: number, reason?: string): void;
}

export interface ReconnectOptions {
  /** Upper bound of the first random delay, in milliseconds. It doubles with each failure. Default 500. */
  minDelay?: number;
  /** Upper bound of any delay, in milliseconds. Default 30,000. */
  maxDelay?: number;
  /** Maximum number of failed attempts in a row. Default: unlimited. */
  attempts?: number;
  /** How long a connection must last to reset the failure count, in milliseconds. Default 5,000. */
  minUptime?: number;
}

export interface Options {
  /**
   * Uses a release's recommended behavior for the options that you don't set: `reconnect` and `resume` are
   * on, and `gapAlias` is off.
   */
  defaults?: "0.1.4";
  /**
   * Application data for the handshake: a JSON value, or a function that returns one. The client calls the
   * function before each connection, and to renew a login before it expires.
   */
  user?: unknown | (() => unknown | Promise<unknown>);
  /**
   * Your application's API version, such as the generated `API_ID`. The server counts clients by version, and
   * may respond with `$outdated`.
   */
  api?: string;
  /**
   * Whether `gap` listeners receive the `$gap` event as well as pushes to the `gap` route. Default `true`.
   */
  gapAlias?: boolean;
  /**
   * Whether `useChannel` tracks changes to `since`. With `false`, it reads `since` only when it starts a new
   * list. Default `true`.
   */
  trackSince?: boolean;
  /**
   * Whether `each` identifies items by its callbacks' `key` function. With `false`, it ignores `key`. Default
   * `true`.
   */
  keyedEach?: boolean;
  /** WebSocket class, for runtimes without one. Default `globalThis.WebSocket`. */
  WebSocket?: new (url: string) => SocketLike;
  /**
   * Reconnects with randomized backoff when the connection drops, except after a kick or a permanent
   * rejection (see `isTemporary`). Default: off.
   */
  reconnect?: boolean | ReconnectOptions;
  /**
   * Resumes the session after a reconnect, if the gate supports it. Pending requests complete on the next
   * connection, and no push is lost unless the `state` event reports it. Requires `reconnect`. Default: off.
   */
  resume?: boolean;
  /**
   * Moves the session to the node of a room that `gathers` its members. The client probes for that node with
   * a second socket, and switches without an event. Requires `resume`. Default: on.
   */
  gather?: boolean;
  /**
   * Stores the resume token, so that the session survives a page reload. Use `sessionStorage`. If the gate
   * admits the same user, the login, groups and pushes carry over to the new page, with outcome `gap` and
   * reason `reloaded`. Requires `resume`. Default: none, so closing the page ends the session.
   */
  store?: Pick<Storage, "getItem" | "setItem" | "removeItem">;
  /**
   * Adds the client's ID to the URL as this query parameter, such as `client`. A load balancer can use it to
   * route all of a client's connections to the same gate. Requires `resume`.
   */
  stickyParam?: string;
  /** Request timeout in milliseconds. Default 15,000. */
  timeout?: number;
  /** Timeout for opening the socket and completing the handshake, in milliseconds. Default 10,000. */
  connectTimeout?: number;
  /** Maximum number of pending requests. Default 128. */
  maxInFlight?: number;
  /** Maximum number of bytes buffered in the socket. Default 1 MiB. */
  maxBuffered?: number;
  /** Maximum length of an outgoing message, including its route. Default 64 KiB, same as the gate's. */
  sendLimit?: number;
  /** Maximum length of a received packet body. Default 16 MiB - 1. */
  receiveLimit?: number;
  /** A monotonic clock in milliseconds. Default `performance.now`. */
  now?: () => number;
}

export interface RequestOptions {
  timeout?: number;
  signal?: AbortSignal;
  /** Resolves with the response's raw bytes instead of parsed JSON. */
  binary?: boolean;
}

export interface ListenOptions {
  /** Passes the push's raw bytes to the listener instead of parsed JSON. */
  binary?: boolean;
}

type BinaryOptions = {
  binary: true;
  /** With `false`, the listener receives a view of the socket's buffer, and must not modify or keep it. */
  copy?: boolean;
};

export interface StayOptions<Reply = any> {
  /**
   * Use this if the first call must run only once, for example because it creates a room. It receives each
   * response, and returns the route and body for rejoining.
   */
  again?: (response: Reply) => [route: string, body?: unknown];
  /**
   * Called when the server ends the membership: the room was `closed`, or the session was `removed`, or
   * `replaced` by the user's newer session. A call that finds its room finished ends with `closed`.
   */
  ended?: (reason: "closed" | "removed" | "replaced" | (string & {})) => void;
  /**
   * Called whenever the call becomes due, which includes before each attempt. The session may not be a member
   * until the next response.
   */
  entering?: () => void;
  /** Receives the errors that the `error` event reports for this call. `isRetried` marks transient ones. */
  failed?: (error: DunlinError, isRetried: boolean) => void;
  /** With `false`, room events neither trigger the call nor stop it. */
  rooms?: boolean;
  /** With `true`, errors go only to `failed`. */
  silent?: boolean;
}

export interface Resume {
  /**
   * `resumed`: the session continues. `gap`: it continues, but `lost` pushes are missing. `new`: a new
   * session began.
   */
  outcome: "resumed" | "gap" | "new";
  /** Why the session wasn't resumed, or why pushes are missing. */
  reason: string | null;
  /** Number of replayed packets. */
  replayed: number;
  /** Number of lost pushes. */
  lost: number;
  /** Milliseconds without a connection. */
  downtime: number;
}

export interface ClientEvents {
  state: {
    state: State;
    previous: State;
    reason: DunlinError | null;
    retryIn: number | null;
    /** Result of resuming the session, after a reconnect with `resume`. */
    resume?: Resume;
  };
  /** The connection was lost. `retryIn` is `null` if the client does not reconnect. */
  drop: { reason: string; error: DunlinError; retryIn: number | null };
  /** The client reconnected with a new session, so it has to rejoin its rooms. */
  reconnect: { attempts: number; downtime: number };
  /** The session continues, but pushes may be missing. Each `stay` makes its call again. */
  $gap: { reason: string | null };
  /** The old name of `$gap`. `gapAlias: false` turns it off. */
  gap: { reason: string | null };
  /**
   * The server doesn't support the client's `api` version; `current` is the server's. The client stays
   * connected. After a reconnect, the event fires again only if a server has supported the client in between
   * and the new server has yet another version.
   */
  $outdated: { current: string };
  /**
   * The user is leaving the page, and the session is kept for the next one. You can still send notifications.
   */
  $pagehide: undefined;
  /** The same without a `store`, so the session is about to end. */
  $unload: undefined;
  /** `renewLogin` has succeeded. Automatic renewals do not emit it. */
  $renewed: undefined;
  /** The server kicked this client, which is closed permanently. */
  kick: { reason: string; [key: string]: unknown };
  /**
   * A connection attempt, `stay` or a renewal failed, a push was malformed or undeliverable, or a listener
   * threw an error.
   */
  error: DunlinError;
}

export interface Handshake {
  code: 200;
  sys?: { heartbeat?: number; dict?: Record<string, number>; [key: string]: unknown };
  user?: any;
}

type Key<T> = Extract<keyof T, string>;

/** An event's value. `gap` can also be a push route, so its listener may expect either type. */
type EventValue<A extends Api, E extends keyof ClientEvents> = ClientEvents[E] &
  (E extends "gap" & keyof A["pushes"] ? A["pushes"][E] : unknown);

/** Whether `A` is from `gen ts`. `any` is not. */
type IsGenerated<A> = 0 extends 1 & A ? false : A extends { rooms: object; channels: object } ? true : false;

/**
 * The arguments after a route, starting with the body. Generated types require the body, unless the route
 * takes none or accepts the default, `{}`.
 */
export type WithBody<A, Body, Rest extends unknown[] = []> = [IsGenerated<A>, undefined extends Body ? true : {} extends Body ? true : false] extends [true, false]
  ? [body: Body | Uint8Array | ArrayBuffer, ...rest: Rest]
  : [body?: Body | Uint8Array | ArrayBuffer, ...rest: Partial<Rest>];

/** The requests whose type has these fields. Without generated types, all requests. */
type RequestsWith<A extends Api, Fields> =
  IsGenerated<A> extends true ? { [R in Key<A["requests"]>]: A["requests"][R] extends Fields ? R : never }[Key<A["requests"]>] : Key<A["requests"]>;

/** The requests that enter a room. */
export type EnteringRoute<A extends Api> = Key<A["requests"]> & RequestsWith<A, { room: { enters: true } }>;

/** The requests that `stay` accepts: all except room requests that don't enter the room. */
type StayRoute<A extends Api> = Key<A["requests"]> & RequestsWith<A, { in: unknown; room?: { enters: true } }>;

/** An optional `any` can be called, and a variable of this type still accepts a plain function. */
type StopStay = { (): void; repeat?: any };

/** The state of the room that a request enters. Without generated types, `Otherwise`. */
export type RoomState<A extends Api, R extends Key<A["requests"]>, Otherwise> =
  IsGenerated<A> extends false
    ? Otherwise
    : [A, A["requests"][R]] extends [{ rooms: infer Rooms }, { room: { service: infer Service } }]
      ? Rooms[Service & keyof Rooms]
      : never;

/**
 * Options for the types of all modules. Set them once in a program:
 * `declare module "@dunlin/client" { interface TypeOptions { defaults: "0.1.4" } }`.
 *
 * - `defaults`: `"0.1.4"` turns on each `exact…` option that you don't set to `false`.
 * - `exactCallbacks`: `EachCallbacks` declares `key?: undefined`.
 * - `exactChannels`: an item's `event` selects the type of its body, and `isCut` and `retry` of `useChannel`
 *   have exact types.
 * - `exactRenewal`: `renewLogin` has its exact type, and a mock of `Client` needs it.
 * - `partialHandles`: your own implementation of `Client`, `Synced` or `Channel`, such as a mock, can omit
 *   the members of `…Extras`.
 */
export interface TypeOptions {}

/** Whether one of the `exact…` type options is on, by its own value or else by `defaults`. */
export type IsExact<Name extends string> =
  TypeOptions extends Record<Name, infer Value> ? Value : TypeOptions extends { defaults: "0.1.4" } ? true : false;

/** Members that the type option `partialHandles` makes optional. */
export type Extras<Members> = TypeOptions extends { partialHandles: true } ? Partial<Members> : Members;

interface ClientExtras {
  /**
   * Whether the last handshake reported the `api` version as unsupported. It's updated before the `state`
   * event fires.
   */
  readonly isOutdated: boolean;

  /** Whether the gate has the `member/1` capability. Used by sync.js. */
  readonly takesMemberCalls: boolean;

  /**
   * Ties the session's membership in a service, or in one room with `many`, to a handle. Call the returned
   * function once to release the tie. The session leaves when all ties are released, or when a reloaded page
   * doesn't tie it again within 3 s. `sync` uses this for its `tied` option.
   */
  tie(service: string, room?: string): () => void;
}

interface Renewal {
  /**
   * Renews the login now, for example after the user's rights have changed, and resolves with the validator's
   * data. Denied `useChannel` hooks and subscriptions with `retryDenied` then subscribe again. It fails like
   * `request`. `user` defaults to the option `user`. Once accepted, it replaces a fixed value of that option.
   */
  renewLogin(user?: unknown): Promise<any>;
}

/** An optional `any` can be called, and a mock of the client can omit it. */
type DefaultRenewal = IsExact<"exactRenewal"> extends true ? Extras<Renewal> : { [Name in keyof Renewal]?: any };

export interface Client<A extends Api = Api> extends Extras<ClientExtras>, DefaultRenewal {}

export class Client<A extends Api = Api> {
  constructor(url: string | URL, options?: Options);
  readonly state: State;
  /** The error that caused the "dropped" or "closed" state; otherwise `null`. */
  readonly reason: DunlinError | null;
  /** The last round-trip time in milliseconds, `null` before the first measurement. */
  readonly rtt: number | null;
  /** The server's last handshake. */
  readonly handshake: Handshake | null;

  /** Resolves when connected. Rejects with a `DunlinError` when the client is closed. */
  ready(): Promise<this>;

  /**
   * Sends a request, and resolves with the response. It rejects only with a `DunlinError`. While a client
   * with `reconnect` is moving off a restarting server, requests wait for the new connection.
   */
  request<R extends Key<A["requests"]>>(
    route: R,
    body: A["requests"][R]["in"] | Uint8Array | ArrayBuffer,
    options: RequestOptions & { binary: true },
  ): Promise<Uint8Array>;
  request<R extends Key<A["requests"]>>(
    route: R,
    ...rest: WithBody<A, A["requests"][R]["in"], [options?: RequestOptions]>
  ): Promise<A["requests"][R]["out"]>;

  /**
   * Sends a notification. With `resume`, it's queued for the next connection, like a request. Returns `false`
   * if it was neither sent nor queued, because the client is disconnected or the send buffer is full. Throws
   * a `DunlinError` if the message can't be encoded ("too_long", "invalid").
   */
  notify<R extends Key<A["notifies"]> | Key<A["requests"]>>(
    route: R,
    ...rest: WithBody<A, R extends keyof A["notifies"] ? A["notifies"][R] : A["requests"][R]["in"]>
  ): boolean;

  /**
   * Makes a call that enters a room or subscribes to something. The client makes it again when a new session
   * starts, when pushes may be missing, and when the room is lost or stops with its node. `entered` receives
   * each response. Transient errors are retried with backoff. The `error` event reports permanent errors, and
   * transient ones that persist.
   *
   * Returns a function that stops this without leaving the room. Its `repeat` method makes the call again.
   */
  stay<R extends StayRoute<A>, Stop extends StopStay = StopStay>(
    route: R,
    body: A["requests"][R]["in"] | Uint8Array | ArrayBuffer,
    entered: (response: A["requests"][R]["out"]) => void,
    // `Stop` is inferred from the result's destination, which may require `repeat`.
  ): Stop;
  /** Same as above, with options. */
  stay<R extends StayRoute<A>>(
    route: R,
    body: A["requests"][R]["in"] | Uint8Array | ArrayBuffer,
    entered: (response: A["requests"][R]["out"]) => void,
    options?: StayOptions<A["requests"][R]["out"]>,
  ): { (): void; repeat(): void };

  /** Measures the round-trip time and resolves with it in milliseconds. */
  ping(options?: { timeout?: number; signal?: AbortSignal }): Promise<number>;

  /**
   * Checks the connection, and replaces it if the server doesn't respond within `timeout` milliseconds
   * (default 5,000). Resolves with `true` if it responds. A "dropped" client reconnects immediately. In a
   * browser, this runs automatically when the network returns or the page becomes visible.
   */
  check(options?: { timeout?: number }): Promise<boolean>;

  /**
   * Adds a listener for a client event or a route's pushes, and returns a function that removes it.
   * `push:ROUTE` works for any route, and is required if the route shares its name with an event.
   */
  on<E extends keyof ClientEvents>(event: E, fn: (value: EventValue<A, E>) => void): () => void;
  on(route: Key<A["pushes"]>, fn: (body: Uint8Array) => void, options: BinaryOptions): () => void;
  on(route: `push:${Key<A["pushes"]>}`, fn: (body: Uint8Array) => void, options: BinaryOptions): () => void;
  on<R extends Key<A["pushes"]> & `push:${string}`>(route: R, fn: (body: A["pushes"][R]) => void, options?: ListenOptions): () => void;
  on<R extends Key<A["pushes"]>>(
    route: R | `push:${R}`,
    fn: (body: A["pushes"][R]) => void,
    options?: ListenOptions,
  ): () => void;

  /**
   * Calls `fn`, and reports anything it throws as a listener error. Used by add-on modules such as sync.js.
   */
  callListener(fn: () => void): void;

  /** The options that sync.js and react.js read. */
  readonly moduleOptions?: Pick<Options, "trackSince" | "keyedEach">;

  /** Closes the client permanently. Pending requests are rejected with the code "closed". */
  close(): void;
}

/** Creates a client, which connects in the background. A relative URL is resolved against the page's. */
export function connect<A extends Api = Api>(url: string | URL, options?: Options): Client<A>;

/** Whether a handshake that was rejected with this code may succeed later. */
export function isTemporary(code: number): boolean;

// The codec, for tests and tools.

export interface Packet {
  /** 1 handshake, 2 ack, 3 heartbeat, 4 data, 5 kick. */
  type: number;
  body: Uint8Array;
}

export interface Message {
  /** 0 request, 1 notify, 2 response, 3 push. */
  type: number;
  /** `null` in notifications and pushes. */
  id: number | null;
  /** `null` in a response. */
  route: string | null;
  flags: number;
  body: Uint8Array;
}

export class Dictionary {
  constructor(entries?: Record<string, number> | null);
  readonly codes: Map<string, number>;
  readonly routes: Map<number, string>;
}

export class PacketReader {
  constructor(limit?: number, typeMax?: number);
  /** Returns the packets that these bytes complete. Throws a `DunlinError`. */
  read(bytes: Uint8Array): Packet[];
}

export function encodePacket(type: number, body?: Uint8Array): Uint8Array;
export function encodeMessage(
  message: { type: number; id?: number | null; route?: string | null; body?: Uint8Array },
  dictionary?: Dictionary | null,
): Uint8Array;
export function decodeMessage(bytes: Uint8Array, dictionary?: Dictionary | null): Message;
export function backoffDelay(
  failures: number,
  options: { minDelay: number; maxDelay: number },
  random?: () => number,
): number;
