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
    /// Whether the gate reports every login. Older gates report only those of validators, or none.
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

    /// Handles a handshake or push from a gate that doesn't report every login.
    pub(crate) fn handle_older_tag(&mut self, tag: Option<&str>, is_new: bool) -> Verdict {
        let previous = std::mem::take(self);
        let known = if previous.is_by_handler { "" } else { &previous.tag };
        tag.unwrap_or(known).clone_into(&mut self.tag);

        // This gate will never release the calls that are held.
        let has_changed = previous.is_undecided || (is_new && !known.is_empty() && known != self.tag);
        if has_changed { Verdict::Discard } else { Verdict::Keep }
    }

    fn adopt(&mut self, state: LoginState) -> Verdict {
        let is_kept = self.tag.is_empty() || self.tag == state.user_tag;
        self.tag = state.user_tag;
        self.is_by_handler = state.is_by_handler;
        self.is_undecided = false;
        if is_kept { Verdict::Keep } else { Verdict::Discard }
    }
}
