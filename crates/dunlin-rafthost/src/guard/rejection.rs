//! The reasons why a voter must not start.

use std::fmt;

use crate::cures::Cures;

/// Why a voter must not start with this configuration and directory. Retrying fails with the same error.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Rejection {
    /// The directory belongs to another voter.
    OtherVoter {
        /// The configured ID.
        id: u64,
        /// The ID in the directory.
        found: u64,
    },
    /// The voter's address has changed.
    OtherAddress {
        /// The address that the other voters know.
        found: String,
        /// The configured address.
        own: String,
    },
    /// The configuration lists enough voters outside the directory's group to form a separate group.
    OtherVoters {
        /// IDs of the voters that are not in the group.
        missing: Vec<u64>,
    },
    /// The members of a new group have different voter lists.
    OtherTable {
        /// The ID of a voter with a different list.
        other: u64,
    },
    /// The directory is empty, but the voter was started from another directory before.
    InUse {
        /// The voter's ID.
        id: u64,
    },
    /// The voter is not a member of the running group.
    NotMember {
        /// The configured ID.
        id: u64,
    },
}

impl Rejection {
    /// Describes the problem, and what an operator can do about it.
    #[must_use]
    pub fn explain(&self, cures: &Cures) -> String {
        match self {
            Self::OtherVoter { id, found } => {
                format!(
                    "the directory belongs to member {found}, but this is member {id}; give each member its own"
                )
            }
            Self::OtherAddress { found, own } => format!(
                "the directory belongs to a member at {found}, but this one is at {own}; use this member's own \
                 directory, or the address in this one"
            ),
            Self::OtherVoters { missing } => format!(
                "the directory belongs to a group without the founders {missing:?}; use this member's own \
                 directory, or list the founders that its group began with"
            ),
            Self::OtherTable { other } => format!(
                "the list of founders differs from that of member {other}; to start a new group, give every \
                 founder the same IDs and URLs"
            ),
            Self::InUse { id } => format!(
                "the directory is empty, but member {id} was started from another directory before, and what \
                 it has acknowledged is missing here; if you are restoring the group, an old member still runs, \
                 so stop it and move its directory aside; otherwise use that directory, or {}",
                cures.replace(*id)
            ),
            Self::NotMember { id } => format!(
                "the running group has no member {id}; add it first, with a new ID if this one was removed"
            ),
        }
    }
}

impl fmt::Display for Rejection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.explain(&Cures::default()))
    }
}

impl std::error::Error for Rejection {}
