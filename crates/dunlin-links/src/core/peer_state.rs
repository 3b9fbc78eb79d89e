//! A node's view of a peer: its link state and its registry status.

/// The state of a link, which spans any number of connections.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) enum LinkState {
    /// There has been no link, or the host was notified of its loss.
    #[default]
    Lost,
    /// The link accepts frames, and the host is being notified.
    Beginning,
    Up,
    /// The connection has ended. Frames wait for the next one, for up to `comeback`.
    Interrupted,
    /// The link has ended, and its loss is not reported yet.
    Ended,
}

/// The state of a peer.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) struct PeerState {
    pub(crate) link: LinkState,
    /// The node has left the registry.
    pub(crate) is_gone: bool,
    /// The node shut down gracefully, and the host hasn't been notified yet.
    pub(crate) is_stop_unreported: bool,
    /// Its record has the state `Up`.
    pub(crate) is_serving: bool,
    /// The number of connections so far.
    pub(crate) connections: u64,
    /// The number of links so far.
    pub(crate) generation: u64,
}

impl PeerState {
    pub(crate) const fn has_link(self) -> bool {
        matches!(self.link, LinkState::Beginning | LinkState::Up | LinkState::Interrupted)
    }

    pub(crate) const fn takes_calls(self) -> bool {
        matches!(self.link, LinkState::Up | LinkState::Interrupted) && !self.is_gone && self.is_serving
    }
}
