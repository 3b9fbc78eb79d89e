// room.d.ts: types for room.js, which gives a page its room in one call. The server's rooms must be in TypeScript.
import type { Client, Options } from "./dunlin.js";
import type { InferRoom, ListedRoom } from "./infer.js";
import type { SyncOptions, SyncStatus, Synced } from "./sync.js";

export interface ConnectionOptions {
  /** The server's URL. Default: `/ws` on the page's host. */
  url?: string | URL;
  /**
   * The options of `connect`. By default, `store` is `sessionStorage`, and `user` logs in the tab's guest, which a
   * cookie login ignores. A page's calls with the same URL share one client, so only the first call's options count.
   * Outside a page, each call has its own client and guest, which end with its handle.
   */
  connection?: Options;
  /** Uses this client, instead of `url` and `connection`. */
  client?: Client<any>;
}

/** Without `key`, `create` or `queue`, the call returns to the user's seat, takes a free one, or opens a room. */
export interface JoinOptions<Data = Record<string, any>, Reply = any>
  extends ConnectionOptions, Pick<SyncOptions<Reply>, "entered" | "inPlace" | "startsOver"> {
  /** Joins this room, for example from an invitation. If there is none, the handle ends with 404 `no_room`. */
  key?: string;
  /** Opens a private room with a random key. With `key`, opens that room unless it exists. */
  create?: boolean;
  /** Watches the room with this `key`, without a seat. Requests fail with 403. The class needs `maxSpectators`. */
  spectate?: boolean;
  /** Considers only rooms whose info has these fields. A new room's `onCreate` receives it. */
  filter?: Record<string, unknown>;
  /** Waits in this entry of the class's `queues`. The handle becomes live once its match has started. */
  queue?: string;
  /** With `queue`, waits for the friends who pass the same key, until the first of them calls `startSearch`. */
  party?: string;
  /** The options that `onAuth` and `onJoin` receive, and `onCreate` if `create` opens the room. */
  data?: Data;
  /**
   * After this many milliseconds of joining, the handle ends with the reason `timeout`. The time in a queue or a
   * party doesn't count. Default 60,000.
   */
  timeout?: number;
}

export interface QueueStatus {
  /** `party`: the search hasn't begun. `found`: the match waits for its other players, and may still be canceled. */
  readonly stage: "party" | "waiting" | "found";
  /** The party's users, with the leader first. Empty without a party. */
  readonly friends: readonly string[];
  readonly waitedSecs: number;
}

/** While the state is `joining`, `error` says what delays it, such as 529 `node_full` or a failed connection. */
export interface RoomStatus extends SyncStatus {
  /** Present while the handle is joining through a queue. */
  readonly queue?: QueueStatus;
}

export interface CallOptions {
  /** Limits the wait for the room and the request together. By default, each gets 15 s. */
  timeout?: number;
  signal?: AbortSignal;
}

type Messages<R> = InferRoom<R>["messages"];

/** The payload may be omitted if the handler takes none, or accepts `{}`. */
type WithPayload<Payload, Rest extends unknown[] = []> =
  undefined extends Payload ? [payload?: Payload, ...rest: Partial<Rest>]
  : {} extends Payload ? [payload?: Payload, ...rest: Partial<Rest>]
  : [payload: Payload, ...rest: Rest];

/** One room, as this player sees it. `R` is the room's class, or an instance of it. */
export interface JoinedRoom<R = any> extends Synced<InferRoom<R>["state"]> {
  readonly status: RoomStatus;
  /** Friends can join with it. `undefined` until the room is found or created. */
  readonly key: string | undefined;
  /** The connection, for channels, other services and logins. */
  readonly client: Client<any>;

  /** Resolves once the handle is live. If it ends first, rejects with the status's error, or with `not_connected`. */
  ready(): Promise<this>;

  /** Calls `fn` immediately, and after each change of the value or the status. */
  subscribe(fn: (value: InferRoom<R>["state"] | undefined, status: RoomStatus) => void): () => void;

  watchStatus(fn: (status: RoomStatus) => void): () => void;

  /**
   * Calls an entry of the room's `messages`, and resolves with its result. Calls wait until the handle is live, and
   * are sent in order. None runs twice: after `not_connected` it hasn't run, and after `dropped`, `timeout` or 503
   * it may have. At most 1,024 calls can wait.
   */
  request<Name extends keyof Messages<R> & string>(
    name: Name,
    ...rest: WithPayload<Messages<R>[Name]["in"], [options?: CallOptions]>
  ): Promise<Messages<R>[Name]["out"]>;

  /** Like `request`, but without a response. If it can't be sent within 15 s, it is discarded. */
  notify<Name extends keyof Messages<R> & string>(name: Name, ...rest: WithPayload<Messages<R>[Name]["in"]>): void;

  /**
   * Listens to an event of this room's `broadcast` or `client.send`, and returns a function that stops it. To type
   * the events, give the class a field such as `declare events: { over: { winner: string } }`.
   */
  on<Name extends keyof InferRoom<R>["events"] & string>(name: Name, fn: (data: InferRoom<R>["events"][Name]) => void): () => void;

  /** In a party, starts the search for all friends. Only the leader can. */
  startSearch(): void;

  /**
   * Gives up the seat or the search, and ends the handle with the reason `left`. Resolves once `onLeave` has run, or
   * the server can't be reached. You needn't wait before the next `joinRoom`. If another handle follows the same
   * room, the player stays.
   */
  leave(): Promise<void>;

  /** Same as `leave`. */
  close(): void;
}

/**
 * Connects, and enters a room of the class that the server exports as `service`. The handle returns to that room after
 * a lost connection, a crash or a deployment. A client is in one room of a class, so a handle for another room ends
 * this one with the reason `switched`.
 *
 * Pass the class as the type: `joinRoom<Duel>("Duel")`. With `typeof Duel`, `data` is also checked against `onAuth`.
 */
export function joinRoom<R = any>(service: string, options?: JoinOptions<InferRoom<R>["data"], InferRoom<R>["reply"]>): JoinedRoom<R>;

export interface WatchRoomsOptions extends ConnectionOptions {
  /** Lists only rooms whose info has these fields. */
  filter?: Record<string, unknown>;
  /** Lists only rooms with a free seat. */
  vacant?: boolean;
  /** The options that `onAuth` receives. */
  data?: Record<string, unknown>;
}

/** Up to 100 rooms, by key. */
export type RoomList<Info = any> = Synced<{ readonly rooms: { readonly [key: string]: ListedRoom<Info> } }>;

/**
 * Follows the listed rooms of a class with the option `publicList`. A client can have 8 lists of each class. The
 * handle never gives up, and `status.error` says what delays it.
 */
export function watchRooms<Info = any>(service: string, options?: WatchRoomsOptions): RoomList<Info>;
