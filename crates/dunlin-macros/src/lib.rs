//! The macros of dunlin: `#[service]` on an `impl` block, `#[derive(Event)]` and `#[derive(ApiError)]`.
//!
//! They are used through the crate `dunlin`, and the generated code calls its `service::codegen`. Rules: the
//! user's code stays unchanged; an error points at what has to change and says how; a method with an error
//! gets no generated code, so that one mistake causes one error.

mod api_error;
mod crate_path;
mod event;
mod probe;
mod service;

use proc_macro::TokenStream;

/// Makes an `impl` block a service: its methods handle the calls of clients.
///
/// ```ignore
/// #[service]
/// impl Chat {
///     /// Route `Chat.join`.
///     #[request]
///     async fn join(&self, session: Session, Msg(join): Msg<Join>) -> Result<Joined> { .. }
///
///     /// Route `Chat.say`.
///     #[notify]
///     async fn say(&self, Uid(from): Uid, Msg(say): Msg<Say>) { .. }
/// }
/// ```
///
/// Options of `#[service(..)]`:
///
/// | option | meaning | without it |
/// |---|---|---|
/// | `name = "Room"` | the part of the routes before the last dot | the type's name |
/// | `rename = "PascalCase"` | the case of method names in routes, also `"camelCase"` | as they are |
/// | `serial` | handlers may take `&mut self` and run one at a time | they take `&self` and run concurrently |
/// | `room` | there is a value for each room, given to the application as `App::rooms::<Table>()`; its handlers run one at a time | there is one value |
/// | `mailbox = 1024` | capacity of the mailbox of a serial service or of a room; more calls are refused as overloaded | 1024 |
/// | `serializer = Json` | the serializer of this service | the application's |
/// | `crate = dunlin2` | the path of the crate `dunlin`, if the dependency is renamed or comes from a re-export | `::dunlin` |
/// | `events(Line, Left)` | the events that it pushes, for typed clients | they are not in the API document |
/// | `client` | `ChatClient` calls it from other nodes: `ChatClient::join(&cluster, &join)`, for handlers that take `Msg` or no payload | there is none |
///
/// Options of `#[service(room, ..)]`:
///
/// | option | meaning | without it |
/// |---|---|---|
/// | `members_max = 12` | maximum number of members of a room | 1000 |
/// | `spectators_max = 50` | maximum number of spectators of a room | 1000 |
/// | `idle = "5m"` | time after which a room without members and calls ends | `"30s"` |
/// | `many` | a session may be in several rooms of the service | entering a room leaves the previous one |
/// | `moves` | a room moves to another node when its node stops; its type has `Serialize` and `Deserialize` of serde | it ends |
/// | `gathers` | in a cluster, members' clients move to the room's node | they stay on their gates |
/// | `saved = "10s"` | a room is stored that often, and outlives its node; its type has `Serialize` and `Deserialize` | it ends |
/// | `store_optional` | with `saved`: the room also runs without a store | the start fails |
/// | `rejoin = "10s"` | after a crash, a member with a user keeps its seat that long | it leaves at once |
/// | `lingers = "10m"` | after `Room::end`, the key stays finished that long | the key is free at once |
/// | `version = 2, migrate = Self::migrate` | the version of the type, and the function that converts rooms of earlier ones, see `EarlierRoom` | version 1 |
/// | `writes = 1, downgrade = Self::downgrade` | writes an older version, to allow a rollback | `version` |
/// | `strict` | two rooms with one key never run at the same time, at the price of pauses | after a network split there may be two for a moment |
/// | `unlisted` | new rooms are in no list, see `Room::set_listed` | they are in the list of the service |
/// | `sync_every = "100ms"` | least time between two rounds of the synchronized state; with a tick of this period, a round follows each tick | `"50ms"` |
///
/// Attributes of methods, all of them `async fn`:
///
/// | attribute | meaning |
/// |---|---|
/// | `#[request]` | the method answers: it must return `Result<T>` |
/// | `#[notify]` | the method does not answer: it returns nothing or `Result<()>` |
/// | `(name = "Join")` on either | the part of the route after the last dot |
/// | `(concurrent)` on either | calls of one session may run concurrently |
/// | `(idempotent)` on either | a call whose node is lost before it has answered is repeated once, on another node |
/// | `(internal)` on either | only nodes of the cluster may call it; for clients the route does not exist |
/// | `(errors = JoinError)` on a request | the `ApiError` that it converts to `dunlin::Error`, for typed clients |
/// | `(enter = field)` on either, in rooms | the payload names the room, which is opened if there is none; the session enters it |
/// | `(join = field)`, `(to = field)` | the same for a room that exists; with `to` the session does not enter it |
/// | `(watch = field)` | as `join`, but the session becomes a spectator: it gets state and events, and takes no seat |
/// | `(create)` | a new room with a random key; the session enters it |
/// | `(internal, open)` | the room that another service calls is opened if there is none |
/// | `(admit = Self::check)` on either, in rooms | an async function with extractors runs first, on the room's node but outside of its turn; its value is the handler's last argument |
/// | `(deferred)` on a request, in rooms | the handler returns `Result<Deferred<T>>`, whose future runs after the turn |
/// | `#[left]` | in rooms: runs when a member has left, and takes `Session` and `Left` as well |
/// | `#[every("50ms")]` | runs periodically (`ms`, `s`, `m`, `h`) while the application runs |
/// | `#[every("60Hz")]`, `#[every("16.67ms")]` | a frequency or a fraction; `sync_every` accepts both too |
/// | `#[init]`, `#[after_init]` | run when the application starts, in the order of its services |
/// | `#[before_shutdown]`, `#[shutdown]` | run when it stops, in reverse order |
///
/// Arguments of `#[request]` and `#[notify]` are extractors. Those of the others may be `State<T>`, `Groups`,
/// `Timers`, `Rooms` and `Cluster`, in rooms also `Room`. Methods without an attribute are not changed.
///
/// Methods of a room with `#[synced]` are the parts of its synchronized state. They are plain functions that take `&self`, and
/// return any value with `Serialize`. Members that ask for the state get a snapshot, and then the differences.
///
/// | attribute | method | value |
/// |---|---|---|
/// | `#[synced]` | `fn board(&self) -> &Board` | the same for all members |
/// | `#[synced]` | `fn hand(&self, session: &Session) -> &[Card]` | one for each member |
/// | `#[synced(by = team_of)]` | `fn units(&self, team: &Team) -> Vec<&Unit>` | one for each key, which `fn team_of(&self, session: &Session) -> Team` returns; `Team` has `Eq` and `Hash` |
/// | `(version = self.edits)` on each | | kept while the expression stays the same; it has `Hash`, and may name the method's argument |
#[proc_macro_attribute]
pub fn service(options: TokenStream, block: TokenStream) -> TokenStream {
    service::expand(options.into(), &block.into()).into()
}

/// Makes a type an event, which is pushed to clients under one route.
///
/// `#[event("onLine")]` sets the route. Options after it: `key = EXPRESSION` (a field, or an expression of `self`) for the
/// queue policy that coalesces, `protobuf` for types that derive `prost::Message`, and `crate = dunlin2` for the path of
/// the crate `dunlin`, if the dependency is renamed or comes from a re-export.
#[proc_macro_derive(Event, attributes(event))]
pub fn derive_event(item: TokenStream) -> TokenStream {
    event::expand(item.into()).unwrap_or_else(syn::Error::into_compile_error).into()
}

/// Makes an enum the errors of handlers, with codes and typed details.
///
/// Each variant has `#[code(1001)]`, from 1000. The first paragraph of its documentation is the message for the client, and its fields are the
/// details. `#[api_error(crate = dunlin2)]` on the enum sets the path of the crate `dunlin`.
#[proc_macro_derive(ApiError, attributes(code, api_error))]
pub fn derive_api_error(item: TokenStream) -> TokenStream {
    api_error::expand(item.into()).unwrap_or_else(syn::Error::into_compile_error).into()
}
