//! Where a session's client comes from.
//!
//! Every node that a Go gate's client calls creates a session of its own for it, with its own ID and login.
//! These sessions are *twins*. They share an *alias*, by which named groups recognize the client.
//!
//! Invariant: a closed session doesn't act for its twins, because a restarted gate reuses their alias.

use std::net::{Ipv6Addr, SocketAddr, SocketAddrV4, SocketAddrV6};

use super::Session;
use crate::session::SessionId;

/// A Go gate doesn't report addresses, so an alias takes no additional space.
#[derive(Clone, Copy)]
pub(super) enum Origin {
    Unknown,
    V4(SocketAddrV4),
    /// Without the flow label, which is no part of the client's address, and would enlarge every session.
    V6 {
        ip: Ipv6Addr,
        port: u16,
        scope_id: u32,
    },
    Alias(SessionId),
}

impl Origin {
    pub(super) const fn new(addr: Option<SocketAddr>, alias: Option<SessionId>) -> Self {
        match (addr, alias) {
            (_, Some(alias)) => Self::Alias(alias),
            (Some(SocketAddr::V4(addr)), None) => Self::V4(addr),
            (Some(SocketAddr::V6(addr)), None) => {
                Self::V6 { ip: *addr.ip(), port: addr.port(), scope_id: addr.scope_id() }
            }
            (None, None) => Self::Unknown,
        }
    }

    pub(super) const fn addr(self) -> Option<SocketAddr> {
        match self {
            Self::V4(addr) => Some(SocketAddr::V4(addr)),
            Self::V6 { ip, port, scope_id } => Some(SocketAddr::V6(SocketAddrV6::new(ip, port, 0, scope_id))),
            Self::Unknown | Self::Alias(_) => None,
        }
    }
}

impl Session {
    /// Returns the alias if the client is behind a Go gate.
    pub(crate) fn alias(&self) -> Option<SessionId> {
        match self.0.origin {
            Origin::Alias(alias) => Some(alias),
            Origin::Unknown | Origin::V4(_) | Origin::V6 { .. } => None,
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_origin_returns_its_address() {
        for text in ["203.0.113.7:3250", "[2001:db8::7]:3250", "[fe80::7%3]:3250"] {
            let addr = text.parse().unwrap();
            assert_eq!(Origin::new(Some(addr), None).addr(), Some(addr));
        }
    }
}
