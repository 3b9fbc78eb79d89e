//! Events: typed pushes to clients, each type with its own route.

mod gap;

pub use self::gap::SessionGap;
use crate::serializer::{SerializeError, SerializerKind};

/// A value that is pushed to clients under a route of its own.
///
/// It is derived, so that a push cannot have a wrong route:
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
/// /// Of several positions of one player that wait for a slow client, only the newest is sent.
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
/// `#[event("onLine", protobuf)]` is for types that derive `prost::Message`. It needs the feature `protobuf`, which is on by default.
#[diagnostic::on_unimplemented(
    message = "`{Self}` is not an event",
    label = "not an event",
    note = "derive it: `#[derive(serde::Serialize, dunlin::Event)] #[event(\"onLine\")]`"
)]
pub trait Event {
    /// Route under which clients receive the event.
    const ROUTE: &'static str;

    /// Appends the event's payload to `out`.
    ///
    /// # Errors
    ///
    /// [`SerializeError`] when the serializer cannot write it.
    fn encode(&self, serializer: &SerializerKind, out: &mut Vec<u8>) -> Result<(), SerializeError>;

    /// With the queue policy that coalesces by key, an event replaces one with the same route and key that is
    /// still queued for its client. `None` replaces nothing.
    fn coalesce_key(&self) -> Option<u64> {
        None
    }
}
