//! [`Announcement`]: what a client has said about its next call to a room. `room/call/client_handles.rs`
//! receives it, and the call carries it to the room's host.

use dunlin_wire::member::StayBody;

#[derive(Debug, Clone, Default)]
pub(crate) struct Announcement {
    /// Whether the client follows the state of the room that the call enters.
    pub(crate) is_followed: bool,
    /// Set if the call belongs to one of the client's stays.
    pub(crate) stay: Option<StayBody>,
}
