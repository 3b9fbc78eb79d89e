//! [`Handler`]: the calls that a room makes to its script.

use dunlin::Session;

/// An entry of `Handler` in `js/runner.js`, with its arguments other than the payload.
#[derive(Clone, Copy)]
pub(crate) enum Handler<'a> {
    Auth {
        session: &'a Session,
        route: &'a str,
    },
    /// `caller` is `None` if a client's `find` opens the room.
    Create {
        caller: Option<&'a Session>,
    },
    /// `auth` is the packed result of `onAuth`, or empty.
    Join {
        session: &'a Session,
        auth: &'a str,
    },
    Leave {
        session: &'a Session,
        why: &'a str,
    },
    /// `index` is the position in the class's `messages`, followed by its `serverMessages`.
    Message {
        session: &'a Session,
        index: usize,
    },
    Timer {
        name: &'a str,
    },
    Tick,
    Dispose,
    /// Runs `onLeave` if the session's failed join may have left it in the state.
    FailedJoin {
        session: &'a Session,
        why: &'a str,
    },
    Dropped {
        session: &'a Session,
    },
    Reconnected {
        session: &'a Session,
    },
    MatchStart,
}

impl Handler<'_> {
    pub(crate) const fn has_result(self) -> bool {
        matches!(self, Self::Auth { .. } | Self::Join { .. } | Self::Message { .. })
    }
}
