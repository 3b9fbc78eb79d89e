// The module `dunlin/testing`: runs a room without a server, on fake time, in Vitest or `node --test`.

/// <reference path="./dunlin.d.ts" />

import type { Delivered, ListedRoom, Received, Room } from "dunlin";

/**
 * Opens a room and runs `onCreate`: `open(() => import("./rooms.ts"), "Match")`.
 *
 * Each awaited step ends by moving the room into fresh modules, as a deployment does. A step rejects with its handler's
 * exception, or with any error that a server would only log, such as a state that can't be saved. An ephemeral room
 * stays in its modules.
 *
 * As on a server, a view changes only in a round, so a part that reads the time doesn't follow `advance` in a quiet
 * room. Shared test suites compare the double with a real server. It doesn't imitate:
 *
 * - a client's `create`, `find` and `list`, the lobby, and the wait in a queue. The method in `onAuth` is `"join"` or
 *   `"watch"`, and that hook doesn't run for `creator`. Call `ratingOf` yourself;
 * - services that the module doesn't export. A step that calls one fails without `call`;
 * - what a recheck does to sessions, subscriptions to channels, and a clock that all rooms share;
 * - what a crash undoes, outages, the store, the expiry of a final state, and the options `idle`, `expires`,
 *   `syncEvery` and `gathers`;
 * - a change of claims, and the new session with which a page returns after its previous one has expired;
 * - limits on size, rate and time, the validation of options, names and reserved keys, and the warning about module
 *   variables;
 * - latency, input buffering, catching up, the part `inputs`, and the late delivery of an edit without a new `version`.
 *
 * `setTimeout`, `fetch` and `Math.random` are real. Packages keep their variables across moves, and so do CommonJS
 * files unless your rooms are CommonJS.
 */
export function open<Module, Service extends ServiceOf<Module>>(
  load: () => Promise<Module>,
  service: Service,
  settings?: Settings<ClassOf<Module, Service>> & Pick<ServerSettings, "channels">,
): Promise<TestRoom<ClassOf<Module, Service>, Service> & { readonly server: TestServer<Module> }>;

/**
 * Starts a server without rooms, as `open` does for its room. `rooms`, `users` and `channels` then work in the test
 * itself, and in the routes that it calls. There they use the latest server, so such tests can't run concurrently.
 */
export function serve<Module>(load: () => Promise<Module>, settings?: ServerSettings): Promise<TestServer<Module>>;

export interface ServerSettings {
  /** The namespaces of the server's channels, such as `["news"]`. Publishing in any other fails with 404. */
  channels?: readonly string[];
  /** The default for all rooms. */
  moves?: boolean;
  /** Responds to the calls of services that the module doesn't export. */
  call?(route: string, body: any, key: string | undefined): unknown;
}

export interface TestServer<Module> {
  /** The users for whom `users.recheck` was called, oldest first. No hook runs for that. */
  readonly rechecked: string[];

  /** Opens a room on this server, and runs `onCreate`. */
  open<Service extends ServiceOf<Module>>(
    service: Service,
    settings?: Settings<ClassOf<Module, Service>>,
  ): Promise<TestRoom<ClassOf<Module, Service>, Service>>;
  /** Returns a room that has opened, as with `rooms.create`. Each room has its own clock. */
  room<Service extends ServiceOf<Module>>(service: Service, key: string): TestRoom<ClassOf<Module, Service>, Service>;
  /** Logs a user in, without joining a room. */
  connect(userId: string): TestUser;
  /** Returns what a channel's subscribers have received, oldest first. */
  published(channel: string): { name: string; data: any }[];
  /** Waits for the requests that nothing has awaited. Each step of a room ends with this. */
  settle(): Promise<void>;
}

export interface TestUser {
  readonly userId: string;
  /** What `users.push` has sent, oldest first. */
  readonly events: { name: string; data: any }[];
  /** Set once `users.kick` has closed the session. */
  readonly kickReason: string | undefined;
  close(): void;
}

export interface Settings<Class extends RoomClass = typeof Room> {
  /** The payload of `onCreate`. The default is `{}`. */
  options?: Parameter<Hook<InstanceType<Class>, "onCreate">, "0">;
  /** The user who calls `onCreate`, and has yet to `join`. By default, the server calls it. */
  creator?: string;
  /**
   * Opens the room as one of its `queues` does, for these players. A user ID stands for a player with the rating 0.
   * `onMatchStart` runs once all have joined. After 15 s without that, the room ends.
   */
  match?: { mode: string; teams: (string | { userId: string; rating: number })[][] };
  /** The default is `"test"`. */
  key?: string;
  /** With `false`, the room shares the test's modules, and stays in them. Its state is still checked. */
  moves?: boolean;
  /** Responds to the room's calls, in place of other rooms. Throw an `ApiError` to fail the call; any other error also fails the step. */
  call?(route: string, body: any, key: string | undefined): unknown;
  /** Responds to the room's `rooms.list`, in place of the server. */
  listRooms?(service: string): ListedRoom[] | Promise<ListedRoom[]>;
  /** Lets a fake `Date` follow the room's clock. In Vitest, pass `vi.setSystemTime`. */
  setTime?(ms: number): unknown;
  /** The server's `clients.resume_grace`: how long a disconnected client keeps its seat. The default is 60,000. */
  resumeGrace?: number;
}

export interface TestRoom<Class extends RoomClass = typeof Room, Service extends string = string> {
  readonly key: string;
  /** The live state, which a test can also change. A move replaces it, so read it again after each step. */
  readonly state: InstanceType<Class>["state"];
  /** Milliseconds since the room opened. */
  readonly time: number;
  readonly info: any;
  readonly isListed: boolean;
  readonly maxClients: number;
  readonly hasEnded: boolean;
  /** The warnings about the room's fields, hooks, shared objects and callbacks that `dunlin dev` would log. */
  readonly warnings: string[];

  /** Runs `onAuth` and `onJoin` for a new session. They receive `options` with the key as `room`. */
  join(userId: string | undefined, ...rest: JoinArguments<JoinOptions<Class>>): Promise<TestClient<Class>>;
  /** Runs `onAuth` for a new spectator. */
  watch(userId: string | undefined, options?: object, login?: Login): Promise<TestSpectator<Class>>;
  /**
   * Reserves a seat for 15 s, as `find` does. Returns `false` if the user has none yet, and the room is full, locked or
   * not listed.
   */
  reserve(userId: string): Promise<boolean>;
  /** Calls an entry of `serverMessages` or `messages` as the server. */
  call: Request<WithCaller<InstanceType<Class>["serverMessages"]>> & Request<InstanceType<Class>["messages"]>;
  /** Runs the timers and ticks of the next `ms`. The clock stops early if one throws, or if the room ends. */
  advance(ms: number): Promise<void>;
  /** Moves the room into fresh modules. */
  move(): Promise<this>;
  /** Deploys other code, and returns this room with its types. If a rollout would halt, it rejects instead. */
  move<Module>(load: () => Promise<Module>): Promise<TestRoom<ClassOf<Module, Service>, Service>>;
  /**
   * Crashes a server that has a store, just after a save. The room is loaded again, and each member, even a
   * disconnected one, repeats its `join` with a new session. Before that, `onLeave` runs for the old one: with
   * `"replaced"` if the room has kept its user's seat, and with `"closed"` if it has no user, or `rejoin` is 0.
   *
   * Keep using the same `TestClient`s. This rejects if the room doesn't admit one of them again.
   */
  crash(): Promise<void>;
  /** Drops the room, and runs only its `[Symbol.dispose]`. */
  close(): Promise<void>;
}

export interface TestClient<Class extends RoomClass = typeof Room> {
  /** A crash changes it. */
  readonly sessionId: string;
  readonly userId: string | undefined;
  /** The result of `onJoin`. */
  readonly joined: Result<Hook<InstanceType<Class>, "onJoin">>;
  /**
   * The parts of `sync` and `syncPrivate`. As on a server, time alone doesn't update them. A client that is away or
   * has left keeps its last view. If the room ends while it is away, `reconnect` brings the final one.
   */
  readonly view: Parts<InstanceType<Class>["sync"]> & Parts<InstanceType<Class>["syncPrivate"]> & QueueParts<Class>;
  /** The received events, oldest first. */
  readonly events: { name: string; data: any }[];
  readonly isMember: boolean;
  /** Set once `users.kick` has closed the session. */
  readonly kickReason: string | undefined;

  /** Calls an entry of `messages`. */
  request: Request<InstanceType<Class>["messages"]>;
  /** Queues an input. Each tick takes one from each client. */
  input(input: InstanceType<Class> extends { onInput: infer Handler } ? Parameter<Handler, "1"> : never): void;
  /**
   * Drops the connection, but keeps the seat. Events wait for `reconnect`. Once you `advance` by a second, `onDrop`
   * runs, and after `resumeGrace`, `onLeave`.
   */
  disconnect(): void;
  /** Resumes the session at once. The promise waits for `onReconnect`. */
  reconnect(): Promise<void>;
  /** Closes the session, which runs `onLeave`. */
  leave(): Promise<void>;
  /** Leaves the room on purpose. In a queue's started match, `onLeave` receives `"left"`, and the user can't return. */
  quit(): Promise<void>;
}

export interface TestSpectator<Class extends RoomClass = typeof Room> extends Pick<TestClient<Class>, "events" | "leave"> {
  readonly view: Parts<InstanceType<Class>["sync"]> & Record<keyof Parts<InstanceType<Class>["syncPrivate"]>, null> & QueueParts<Class>;
}

/** A class that declares its options as `RoomOptions` may have `queues` or not. */
type QueueParts<Class> = Class extends { options: { queues: object } } ? { readonly hasStarted: boolean } : unknown;

export type { Delivered, Received };

type RoomClass = new () => Room;

/** A default export's service has its class's name, which types can't see. */
type ServiceOf<Module> = {
  [Name in keyof Module & string]: Module[Name] extends RoomClass ? (Name extends "default" ? string : Name) : never;
}[keyof Module & string];

type ClassOf<Module, Service> = Extract<Module[(Service extends keyof Module ? Service : "default") & keyof Module], RoomClass>;

/** A hook, or one that does nothing if the class has none. */
type Hook<Owner, Name extends string> = Owner extends Record<Name, infer Handler> ? Handler : () => void;

type Parameter<Handler, Index extends "0" | "1", Otherwise = unknown> =
  Handler extends (...values: infer Values) => unknown ? (Index extends keyof Values ? Values[Index] : Otherwise) : never;

type Returned<Handler> = Handler extends (...values: never) => infer Value ? NullIfMissing<Awaited<Value>> : never;

type Result<Handler> = Delivered<Returned<Handler>>;

type NullIfMissing<Value> = Value extends void ? null : Value;

/** A table that the class doesn't set has only the index signature of `Room`. */
type Parts<Table> = { readonly [Name in keyof Table as string extends Name ? never : Name]: Received<Returned<Table[Name]>> };

type Request<Table> = <Name extends keyof Table & string>(
  name: Name,
  ...data: Payload<Parameter<Table[Name], "1", undefined>>
) => Promise<Result<Table[Name]>>;

/** Gives the entries of `serverMessages` the form of those in `messages`. */
type WithCaller<Table> = {
  [Name in keyof Table as string extends Name ? never : Name]:
    Table[Name] extends (...values: infer Values) => infer Value ? (caller: never, ...values: Values) => Value : never;
};

/** A client sends `{}` for an omitted payload, so a parameter's default value never applies. */
type Payload<Data> = [Data] extends [void] ? [data?: Data] : {} extends Data ? [data?: Data] : [data: Exclude<Data, undefined>];

type JoinOptions<Class extends RoomClass> = Fields<Parameter<Hook<Class, "onAuth">, "1">> &
  Fields<Parameter<Hook<InstanceType<Class>, "onJoin">, "1">>;

type Fields<Declared> = [Extract<Declared, object>] extends [never] ? object : WithoutKey<Extract<Declared, object>>;

type WithoutKey<Options> = { [Name in keyof Options as Exclude<Name, "room">]: Options[Name] };

type Login = { claims?: Record<string, unknown> };

type JoinArguments<Options> = {} extends Options ? [options?: Options, login?: Login] : [options: Options, login?: Login];

export {};
