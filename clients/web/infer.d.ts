// infer.d.ts: infers a client's `Api` from rooms in TypeScript. It has only types, so use `import type`.
import type { InputBatch } from "./predict.js";

/**
 * The routes and the state of the room classes that a module exports by name:
 * `connect<InferApi<typeof import("../rooms.ts")>>(url)`.
 *
 * A payload has the type that its handler declares, but the handler must still validate it. `Events` lists
 * the payloads of `send` and `broadcast` by event name, because they can't be inferred.
 *
 * The joining routes combine the options that `onAuth`, `onCreate` and `onJoin` declare.
 */
export interface InferApi<Module, Events extends object = Record<string, any>> {
  requests: { [Each in RoutesOf<Classes<Module>> as Each["name"]]: Each["types"] };
  notifies: {};
  pushes: { [Name in keyof Events]: Delivered<Events[Name]> };
  rooms: { [Service in keyof Classes<Module>]: StateOf<Instance<Classes<Module>[Service]>> };
  channels: {};
}

/** What `joinRoom` knows about a room, from its class or an instance of it. */
export type InferRoom<R, Room = R extends new () => infer Made ? Made : R> = 0 extends 1 & R
  ? { state: any; messages: Record<string, { in: any; out: any }>; events: Record<string, any>; data: Record<string, any>; reply: any }
  : {
      state: StateOf<Room>;
      messages: MessagesOf<Room>;
      events: Room extends { events: infer Events } ? { [Name in keyof Events]: Delivered<Events[Name]> } : Record<string, any>;
      data: DataOf<R, Room>;
      /** With `create` and no key, it is the key instead. */
      reply: Result<Hook<Room, "onJoin">>;
    };

/** A room's state as a client receives it. */
export type Received<T> = Shown<T, readonly number[]>;

/** The same in a response or an event, which can have bytes. */
export type Delivered<T> = Shown<T, Uint8Array>;

type Shown<T, Bytes> =
  unknown extends T ? T
  : T extends string | number | boolean | null | undefined ? T
  : T extends bigint ? string
  : T extends ReadonlyMap<unknown, infer Value> ? { readonly [key: string]: Shown<Value, Bytes> }
  : T extends ReadonlySet<infer Item> ? readonly Shown<Item, Bytes>[]
  : T extends Uint8Array ? Bytes
  : T extends ArrayBufferView & ArrayLike<infer Item> ? readonly Shown<Item, Bytes>[]
  : T extends ArrayBuffer ? Bytes
  : T extends { toJSON(): infer Json } ? Shown<Json, Bytes>
  : T extends readonly unknown[] ? ShownList<T, Bytes>
  : Data<T> extends T ? { readonly [Key in keyof T as DataKey<Key, T[Key]>]: Shown<T[Key], Bytes> }
  : NeedsToJson;

/** It lacks the methods and the private or protected members of `T`, which only an instance can have. */
type Data<T> = { [Key in keyof T as Key extends symbol ? Key : DataKey<Key, T[Key]>]: T[Key] };

/** The server rejects an instance whose class has no `toJSON` method. */
export interface NeedsToJson {
  readonly "give this class a toJSON method": never;
}

/** A tuple keeps its length. Mapping an array the same way would never end for a recursive type. */
type ShownList<T extends readonly unknown[], Bytes> =
  number extends T["length"] ? readonly ShownItem<T[number], Bytes>[] : { readonly [Index in keyof T]: ShownItem<T[Index], Bytes> };

type ShownItem<T, Bytes> = Shown<NullIfMissing<T>, Bytes>;

type DataKey<Key, Value> = unknown extends Value ? Key : Value extends Function ? never : Exclude<Key, symbol>;

// Reading a class.

type RoomClass = new () => { sync: object; syncPrivate: object; messages: object };

type Classes<Module> = {
  [Name in keyof Module as Module[Name] extends RoomClass ? Exclude<Name, "default"> : never]: Module[Name];
};

type Instance<Class> = Class extends new () => infer Room ? Room : never;

/** A table's entries. One that the class doesn't set has only the index signature of `Room`. */
type Table<Room, Name extends string> =
  Room extends Record<Name, infer Entries> ? { [Key in keyof Entries as string extends Key ? never : Key]: Entries[Key] } : {};

/** A hook, or one that does nothing if the class has none. `Room` declares them as optional. */
type Hook<Owner, Name extends string> = Owner extends Record<Name, infer Handler> ? Handler : () => void;

/** The type of a handler's parameter, or `Otherwise` if it doesn't declare that many. */
type Parameter<Handler, Index extends "0" | "1", Otherwise = unknown> =
  Handler extends (...values: infer Values) => unknown ? (Index extends keyof Values ? Values[Index] : Otherwise) : never;

type Returned<Handler> = Handler extends (...values: never) => infer Value ? NullIfMissing<Awaited<Value>> : never;

type Result<Handler> = Delivered<Returned<Handler>>;

type NullIfMissing<Value> = Value extends void ? null : Value;

// The state.

type StateOf<Room> = Parts<Table<Room, "sync"> & Table<Room, "syncPrivate">> &
  (Room extends { onMatchStart: unknown } ? { readonly hasStarted: boolean } : {}) &
  (Room extends { onInput: unknown } ? { readonly inputs: { readonly applied: number; readonly period_ms: number } } : {});

type Parts<Entries> = { readonly [Name in keyof Entries]: Received<Returned<Entries[Name]>> };

// The routes.

/** A union with one member for each route. */
type RoutesOf<All> = { [Service in keyof All & string]: Named<Service, Methods<Service, All[Service]>> }[keyof All & string];

type Named<Service extends string, All> = {
  [Method in keyof All & (string | number)]: { name: `${Service}.${Method}`; types: All[Method] };
}[keyof All & (string | number)];

type Methods<Service, Class, Room = Instance<Class>> = Entrances<Service, Class, Room> &
  Messages<Service, Table<Room, "messages">> &
  ("list" extends keyof Table<Room, "messages"> ? {} : List<Class>) &
  ("watch" extends keyof Table<Room, "messages"> ? {} : Watch<Service, Class>) &
  (Room extends { onInput: infer Handler } ? { inputs: RoomRoute<Service, Inputs<Parameter<Handler, "1">>, null> } : {});

type MessagesOf<Room> = Messages<string, Table<Room, "messages">> &
  (Room extends { onInput: infer Handler } ? { inputs: Route<Inputs<Parameter<Handler, "1">>, null> } : {});

/** The options of all hooks but the key. An instance doesn't have `onAuth`, so it accepts other fields too. */
type DataOf<
  R,
  Room,
  Join = AuthOptions<R> & Options<Parameter<Hook<Room, "onJoin">, "1">>,
  Create = Options<Parameter<Hook<Room, "onCreate">, "0">>,
> = Omit<Fields<unknown extends Create ? Join : Join & Partial<Create>>, "room"> & (R extends new () => unknown ? {} : Record<string, unknown>);

type Route<In, Out> = { in: In; out: Out; errors: {} };

type RoomRoute<Service, In, Out, Enters = false> = Route<In, Out> & { room: { service: Service; enters: Enters } };

type Messages<Service, Entries> = {
  [Name in keyof Entries]: RoomRoute<Service, Payload<Parameter<Entries[Name], "1", NoPayload>>, Result<Entries[Name]>>;
};

/** A client sends `{}` for an omitted payload, so a parameter's default value never applies. */
type Payload<Declared> = {} extends Declared ? Declared : [Declared] extends [void] ? NoPayload : Exclude<Declared, undefined>;

type NoPayload = Record<string, never> | null | undefined;

type Inputs<Input> = Omit<InputBatch<Input>, "seen"> & { seen?: number[] };

/** All hooks of an entering call receive the same payload. */
type Entrances<
  Service,
  Class,
  Room,
  Join = AuthOptions<Class> & Options<Parameter<Hook<Room, "onJoin">, "1">>,
  Create = Options<Parameter<Hook<Room, "onCreate">, "0">>,
  Joined = Result<Hook<Room, "onJoin">>,
> = {
  // `onCreate` runs only if the room is new, so its options are optional here.
  join: RoomRoute<Service, WithKey<unknown extends Create ? Join : Join & Partial<Create>>, Joined, true>;
  joinExisting: RoomRoute<Service, WithKey<Join>, Joined, true>;
  create: RoomRoute<Service, Join & Create, string, true>;
  find: Route<WithAuth<Class, { filter?: object }>, string>;
};

/** With `options: RoomOptions`, any class may have a public list. `satisfies RoomOptions` tells exactly. */
type List<Class> = "publicList" extends keyof Table<Class, "options">
  ? { list: Route<WithAuth<Class, { after?: string }>, readonly ListedRoom[]> }
  : {};

type Watch<Service, Class> = "maxSpectators" extends keyof Table<Class, "options">
  ? { watch: RoomRoute<Service, WithKey<AuthOptions<Class>>, null, true> }
  : {};

export type ListedRoom<Info = any> = Readonly<{ key: string; clients: number; maxClients: number; info: Info }>;

type AuthOptions<Class> = Options<Parameter<Hook<Class, "onAuth">, "1">>;

/** A route's own fields beside those of `onAuth`, or `null` if that hook accepts it. */
type WithAuth<Class, Own> = (Own & Fields<AuthOptions<Class>>) | (AuthOptions<Class> & null);

/** `any` would erase what the other hooks declare. */
type Options<Declared> = unknown extends Declared ? unknown : Declared;

type Fields<Declared> = unknown extends Declared ? Record<string, any> : Declared;

/** A bare key is enough unless a hook requires an option. */
type WithKey<Declared> = ({ room: string } & Fields<Declared>) | ({} extends Declared ? string : Extract<Declared, string>);

export {};
