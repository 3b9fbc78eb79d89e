//! Events: typed pushes to clients. Each event type has its own route.

mod gap;

use std::borrow::Cow;

pub use self::gap::SessionGap;
use crate::serializer::{SerializeError, SerializerKind};

/// A typed push to clients.
///
/// Derive it to tie the type to its route, so that you can't push it under the wrong one:
///
/// ```
/// use dunlin::Event;
/// use serde::Serialize;
///
/// #[derive(Serialize, Event)]
/// #[event("onLine")]
/// struct Line {
///     from: String,
///     text: String,
/// }
///
/// /// If several positions of one player are queued for a slow client, only the newest is sent.
/// #[derive(Serialize, Event)]
/// #[event("onMove", key = self.player)]
/// struct Move {
///     player: u32,
///     x: f32,
///     y: f32,
/// }
///
/// assert_eq!(Line::ROUTE, "onLine");
/// assert!(Move { player: 7, x: 0.0, y: 1.0 }.coalesce_key().is_some());
/// ```
///
/// For a type that derives `prost::Message`, use `#[event("onLine", protobuf)]`. This requires the `protobuf`
/// feature, which is enabled by default.
#[diagnostic::on_unimplemented(
    message = "`{Self}` is not an event",
    label = "not an event",
    note = "derive it: `#[derive(serde::Serialize, dunlin::Event)] #[event(\"onLine\")]`"
)]
pub trait Event {
    /// The route on which clients receive the event.
    const ROUTE: &'static str;

    /// Whether the payload is binary even if the application's serializer writes JSON. Otherwise a gate may
    /// escape some of its characters for nano and pomelo clients. Deriving with `protobuf` sets it.
    const IS_BINARY: bool = false;

    /// Returns the route of this event. Override it only if the route is chosen at run time.
    fn push_route(&self) -> Cow<'static, str> {
        Cow::Borrowed(Self::ROUTE)
    }

    /// Appends the event's payload to `out`.
    ///
    /// # Errors
    ///
    /// Returns [`SerializeError`] if the serializer can't encode the event.
    fn encode(&self, serializer: &SerializerKind, out: &mut Vec<u8>) -> Result<(), SerializeError>;

    /// Returns the key for [`WhenFull::Coalesce`](crate::WhenFull::Coalesce), under which an event replaces a
    /// queued one with the same route and key. An event with `None` replaces nothing.
    fn coalesce_key(&self) -> Option<u64> {
        None
    }
}
