//! Where a session's client comes from.
//!
//! Every node that a Go gate's client calls creates a session of its own for it, with its own ID and login.
//! These sessions are *twins*. They share an *alias*, by which named groups recognize the client.
//!
//! Invariant: a closed session doesn't act for its twins, because a restarted gate reuses their alias.

use std::net::SocketAddr;

use super::Session;
use crate::session::SessionId;

/// A Go gate doesn't report addresses, so an alias takes no additional space.
#[derive(Clone, Copy)]
pub(super) enum Origin {
    Unknown,
    Addr(SocketAddr),
    Alias(SessionId),
}

impl Origin {
    pub(super) const fn new(addr: Option<SocketAddr>, alias: Option<SessionId>) -> Self {
        match (addr, alias) {
            (_, Some(alias)) => Self::Alias(alias),
            (Some(addr), None) => Self::Addr(addr),
            (None, None) => Self::Unknown,
        }
    }

    pub(super) const fn addr(self) -> Option<SocketAddr> {
        match self {
            Self::Addr(addr) => Some(addr),
            Self::Unknown | Self::Alias(_) => None,
        }
    }
}

impl Session {
    /// Returns the alias if the client is behind a Go gate.
    pub(crate) fn alias(&self) -> Option<SessionId> {
        match self.0.origin {
            Origin::Alias(alias) => Some(alias),
            Origin::Unknown | Origin::Addr(_) => None,
        }
    }

    /// Returns the alias, unless the session has closed.
    pub(crate) fn open_alias(&self) -> Option<SessionId> {
        self.alias().filter(|_| !self.is_closed())
    }

    /// Returns the ID by which a push skips this client on all nodes.
    #[doc(hidden)] // Hidden because it differs from the ID only behind a Go gate.
    #[must_use]
    pub fn shared_id(&self) -> SessionId {
        self.open_alias().unwrap_or_else(|| self.id())
    }

    /// Whether this session keeps a membership from twins that are guests, so that the group lists its user.
    pub(crate) fn outranks_guests(&self) -> bool {
        self.alias().is_some() && self.bound_uid().is_some()
    }
}
