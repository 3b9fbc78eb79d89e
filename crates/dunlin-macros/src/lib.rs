//! dunlin's macros: `#[service]` on an `impl` block, `#[derive(Event)]` and `#[derive(ApiError)]`.
//!
//! Use them through the `dunlin` crate, whose `service::codegen` module the generated code calls. Invariants:
//! the user's code stays unchanged; a compile error points at what to change and says how; no code is
//! generated for an invalid method, so one mistake causes one error.

mod api_error;
mod crate_path;
mod event;
mod probe;
mod service;

use proc_macro::TokenStream;

/// Turns an `impl` block into a service whose methods handle client calls.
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
/// # Service options
///
/// | option | meaning | default |
/// |---|---|---|
/// | `name = "Room"` | the service name: the part of each route before the last dot | the type's name |
/// | `rename = "PascalCase"` | converts method names in routes to this case, or to `"camelCase"` | unchanged |
/// | `serial` | handlers can take `&mut self` and run one at a time | they take `&self` and run concurrently |
/// | `room` | one instance per room, whose handlers run one at a time. Register it with `App::rooms::<Table>()` | a single instance |
/// | `mailbox = 1024` | how many calls can wait for a serial service or a room. Further calls are rejected as overloaded | 1024 |
/// | `serializer = Json` | this service's serializer | the application's |
/// | `json_fallback` | under protobuf, routes with serde types use JSON | they fail at startup, unless they're `internal` |
/// | `crate = dunlin2` | the path to the `dunlin` crate, if you renamed or re-exported it | `::dunlin` |
/// | `events(Line, Left)` | declares the events that the service pushes, for typed clients | none in the API document |
/// | `client` | generates a typed client for calls from other nodes: `ChatClient::join(&cluster, &join)`. The trait `ChatClientExt` adds the handlers that take `Proto` or `Raw` | no client |
///
/// # Room options
///
/// | option | meaning | default |
/// |---|---|---|
/// | `members_max = 12` | the member limit per room | 1000 |
/// | `spectators_max = 50` | the spectator limit per room | 1000 |
/// | `idle = "5m"` | a room ends after this long without members or calls | `"30s"` |
/// | `many` | a session can be in several of the service's rooms | entering a room leaves the previous one |
/// | `ephemeral` | a room needn't survive, and ends with its host | a room moves and is saved, which requires serde's `Serialize` and `Deserialize` |
/// | `in_memory` | a room moves, but is never saved | it is saved every 2 s, if there is a store |
/// | `gathers` | in a cluster, members reconnect to the room's host | they stay on their gates |
/// | `saved = "10s"` | a room outlives its last member in the store, and is saved at this interval | its record is deleted when it ends |
/// | `rejoin = "10s"` | logged-in members keep their seats this long after a crash | 30 s, or off with `ephemeral` and `in_memory` |
/// | `lingers = "10m"` | the key stays finished this long after `Room::end` | its final state lasts 10 minutes, and the key reopens once all members know |
/// | `version = 2, migrate = Self::migrate` | the type's version, and the function that converts rooms from older versions. See `EarlierRoom` | version 1 |
/// | `writes = 1, downgrade = Self::downgrade` | writes an older version to allow a rollback | `version` |
/// | `strict` | two instances of a room never run at once, at the cost of pauses | two may briefly run after a network partition |
/// | `sync_every = "100ms"` | the minimum time between sync rounds. If a tick has this period, a round follows each tick | `"50ms"` |
///
/// # Method attributes
///
/// These methods must be `async fn`. An option in parentheses applies to both `#[request]` and `#[notify]`,
/// unless noted.
///
/// | attribute | meaning |
/// |---|---|
/// | `#[request]` | handles a request. It must return `Result<T>`, which becomes the response |
/// | `#[notify]` | handles a notification. It returns nothing or `Result<()>` |
/// | `(name = "Join")` | the method name: the part of the route after the last dot |
/// | `(concurrent)` | a session's calls to this route can run concurrently |
/// | `(idempotent)` | if the node is lost before it responds, the call is retried once on another node |
/// | `(internal)` | only cluster nodes can call the route. To clients, it doesn't exist |
/// | `(errors = JoinError)` | requests only: declares the `ApiError` that the handler converts to `dunlin::Error`, for typed clients |
/// | `(enter = field)` | in rooms: the session enters the room whose key is in this string or integer field of the payload, which is opened if needed |
/// | `(join = field)`, `(to = field)` | the same, but the room must exist. With `to`, the session doesn't enter it |
/// | `(watch = field)` | like `join`, but the session becomes a spectator: it receives state and events, and takes no seat |
/// | `(create)` | the session enters a new room with a random key |
/// | `(internal, open)` | another service names the room, which is opened if needed |
/// | `(admit = Self::check)` | in rooms: first runs this async function on the room's host, without blocking the room. It takes extractors, and its value becomes the handler's last argument |
/// | `(deferred)` | requests in rooms only: the handler returns `Result<Deferred<T>>`, whose future then runs without blocking the room |
/// | `#[left]` | in rooms: runs after a member leaves. It can also take `Session`, `Left`, `Uid` and `Option<Uid>` |
/// | `#[dropped]` | in rooms: runs once a player has been without a connection for a second, and still has its seat. It can also take `Session`, `Uid` and `Option<Uid>` |
/// | `#[reconnected]` | the same when that player is back, with the same session or another |
/// | `#[every("50ms")]` | runs periodically while the application is running. Units: `ms`, `s`, `m`, `h` |
/// | `#[every("60Hz")]`, `#[every("16.67ms")]` | the same with a frequency or a fraction. `sync_every` accepts both too |
/// | `#[init]`, `#[after_init]` | run at startup, in the order in which services were registered |
/// | `#[before_shutdown]`, `#[shutdown]` | run at shutdown, in reverse order |
///
/// Handlers take extractors as arguments. Hooks and ticks can take `State<T>`, `Groups`, `Timers`, `Users`,
/// `Rooms`, `Cluster` and, in rooms, `Room`. Methods without an attribute are left unchanged.
///
/// # Synchronized state
///
/// Each `#[synced]` method defines one part of a room's state. It is a non-async method that takes `&self`
/// and returns any `Serialize` value. Members that request the state receive a snapshot, followed by patches.
///
/// | attribute | method | value |
/// |---|---|---|
/// | `#[synced]` | `fn board(&self) -> &Board` | the same for all members |
/// | `#[synced]` | `fn ends_at(&self, room: &Room) -> Option<u64>` | the same for all members, such as `room.due_time("turn")` |
/// | `#[synced]` | `fn hand(&self, session: &Session) -> &[Card]` | one per member |
/// | `#[synced(by = team_of)]` | `fn units(&self, team: &Team) -> Vec<&Unit>` | one per key returned by `fn team_of(&self, session: &Session) -> Team`. `Team` must implement `Eq` and `Hash` |
/// | `(version = self.edits)` | any of the above | cached until the expression changes. It must implement `Hash`, and can use the method's argument |
///
/// In a list's patch, a removal takes a byte and an insertion only its item, even while the other items
/// change. An item that moves past others is sent again, so sorting can resend the list. A `HashSet` is sent
/// in a stable order.
#[proc_macro_attribute]
pub fn service(options: TokenStream, block: TokenStream) -> TokenStream {
    service::expand(options.into(), &block.into()).into()
}

/// Derives `Event`, so that you can push the type to clients. `#[event("onLine")]` sets its route, and
/// accepts these options:
///
/// - `key = EXPRESSION`: the key for the coalescing queue policy, as a field or an expression using `self`.
/// - `protobuf`: for types that derive `prost::Message`.
/// - `crate = dunlin2`: the path to the `dunlin` crate, if you renamed or re-exported it.
#[proc_macro_derive(Event, attributes(event))]
pub fn derive_event(item: TokenStream) -> TokenStream {
    event::expand(item.into()).unwrap_or_else(syn::Error::into_compile_error).into()
}

/// Derives `ApiError` for an enum of handler errors with codes and typed details.
///
/// Give each variant a code of 1000 or above, such as `#[code(1001)]`. The first paragraph of its doc comment
/// becomes the client's error message, and its fields become the details. If you renamed or re-exported the
/// `dunlin` crate, put `#[api_error(crate = dunlin2)]` on the enum.
#[proc_macro_derive(ApiError, attributes(code, api_error))]
pub fn derive_api_error(item: TokenStream) -> TokenStream {
    api_error::expand(item.into()).unwrap_or_else(syn::Error::into_compile_error).into()
}
