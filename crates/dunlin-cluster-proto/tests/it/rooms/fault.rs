//! Bugs seen in other room or actor systems. They are injected into the simulated nodes and links to keep
//! them out of the shipped code.

use super::world::Trouble;

/// An injected fault.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Fault {
    /// A host opens a room for an older view's owner.
    ViewUnchecked,
    /// Hosts do not report their rooms to new owners.
    NotReported,
    /// An owner mistakes a broken link for a dead host.
    LinkIsLife,
    /// The end of a room is not reported.
    EndLost,
    /// The request to end the older of two rooms is lost.
    ShutLost,
    /// Messages overtake each other.
    OrderLost,
    /// Both hosts may resume a moving room.
    TakenTwice,
    /// A room handles calls after its state was sent to the next host.
    NotStopped,
    /// A host runs a moving room's queued calls before the move resolves.
    ReleasedEarly,
    /// A host does not check its lease before it runs a strict room.
    LeaseUnchecked,
}

impl Fault {
    pub(crate) const ALL: [Self; 10] = [
        Self::ViewUnchecked,
        Self::NotReported,
        Self::LinkIsLife,
        Self::EndLost,
        Self::ShutLost,
        Self::OrderLost,
        Self::TakenTwice,
        Self::NotStopped,
        Self::ReleasedEarly,
        Self::LeaseUnchecked,
    ];

    /// The failures to simulate when looking for this bug.
    pub(crate) const fn trouble(self) -> Trouble {
        match self {
            Self::LinkIsLife => Trouble::Pauses,
            Self::ShutLost => Trouble::Stalls,
            Self::LeaseUnchecked => Trouble::Leases,
            _ => Trouble::Stops,
        }
    }
}
