//! Tracks who the gate says that the client is, without I/O. See "User tags" in `docs/protocol/handshake.md`.
//!
//! Invariant: only a tag changes the user. A new session or another token doesn't.

use dunlin_wire::login::{LoginState, Renewal};

/// What a tag means for the calls that the client hasn't sent yet.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Verdict {
    /// The user is the same, or was a guest.
    Keep,
    /// A handler logged in the previous session, and has yet to log in this one.
    Hold,
    /// The session belongs to another user or to a guest.
    Discard,
}

/// The client's latest login.
#[derive(Debug, Default)]
pub(crate) struct Login {
    /// Empty for a guest, and while the user is unknown.
    tag: String,
    is_by_handler: bool,
    serial: u64,
    /// Whether the server reports logins. nano, pomelo and pitaya servers don't.
    pub(crate) is_reported: bool,
    /// Set from [`Verdict::Hold`] until the next tag.
    pub(crate) is_undecided: bool,
    /// Whether the credentials are in the connection's headers.
    pub(crate) renews_by_reconnect: bool,
}

impl Login {
    /// Whether another user's login in this session makes the gate end it.
    pub(crate) const fn is_by_handler(&self) -> bool {
        self.is_by_handler && !self.is_undecided
    }

    pub(crate) fn handle_handshake(&mut self, state: LoginState, is_new: bool) -> Verdict {
        self.is_reported = true;
        self.serial = state.serial;
        self.renews_by_reconnect = matches!(state.renewal, Some(Renewal::Reconnect));

        if state.user_tag.is_empty() && self.is_by_handler && (is_new || self.is_undecided) {
            self.is_undecided = true;
            return if is_new { Verdict::Hold } else { Verdict::Keep };
        }
        self.adopt(state)
    }

    pub(crate) fn handle_push(&mut self, state: LoginState) -> Verdict {
        // A resume replays pushes that its handshake has already covered.
        if state.serial <= self.serial {
            return Verdict::Keep;
        }
        self.serial = state.serial;
        self.adopt(state)
    }

    /// Handles the handshake of a server that doesn't report logins, where the client counts as a guest.
    pub(crate) fn handle_handshake_without_state(&mut self) -> Verdict {
        let previous = std::mem::take(self);
        if previous.tag.is_empty() { Verdict::Keep } else { Verdict::Discard }
    }

    fn adopt(&mut self, state: LoginState) -> Verdict {
        let is_kept = self.tag.is_empty() || self.tag == state.user_tag;
        self.tag = state.user_tag;
        self.is_by_handler = state.is_by_handler;
        self.is_undecided = false;
        if is_kept { Verdict::Keep } else { Verdict::Discard }
    }
}
