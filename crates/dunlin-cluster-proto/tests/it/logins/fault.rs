//! Bugs seen in other single-login systems. They are injected into the simulated nodes and links to keep them
//! out of the shipped code.

use super::world::Trouble;

/// An injected fault.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Fault {
    /// Ending an old session removes the new session's login, because both have the same user.
    LogoutByUser,
    /// A session that ends while its login is in flight stays in the table.
    LogoutLost,
    /// A logout overtakes the login of its session.
    OrderLost,
    /// The sessions of a dead gate stay in the table.
    DeadGateKept,
    /// A gate accepts a stale response from an older view's owner.
    OldResponseTaken,
    /// A gate reports the end of a session before its handlers are done.
    EndedEarly,
    /// The request to end a displaced session is lost.
    DisplaceLost,
    /// Gates do not report their sessions to new owners.
    NotReported,
}

impl Fault {
    pub(crate) const ALL: [Self; 8] = [
        Self::LogoutByUser,
        Self::LogoutLost,
        Self::OrderLost,
        Self::DeadGateKept,
        Self::OldResponseTaken,
        Self::EndedEarly,
        Self::DisplaceLost,
        Self::NotReported,
    ];

    /// The network faults to simulate when looking for this bug.
    pub(crate) const fn trouble(self) -> Trouble {
        match self {
            Self::DeadGateKept => Trouble::Crashes,
            _ => Trouble::Joins,
        }
    }
}
