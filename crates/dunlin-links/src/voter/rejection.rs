//! The reasons why a voter must not start, each with a fix for the operator.

use dunlin_rafthost::Cures;
use dunlin_rafthost::guard::Rejection;

/// Why a voter must not start with this configuration and directory. Retrying fails with the same error.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum VoterRejection {
    /// `voters` does not contain the voter.
    #[error(
        "`cluster.voters` does not contain voter {id}; add it there, or set `cluster.voter.join = true` if the group is already running"
    )]
    NotNamed {
        /// The configured ID.
        id: u64,
    },
    /// `voters` lists a different address for the voter's ID.
    #[error(
        "`cluster.voters` has voter {id} at {named}, but this node is at {own}: `cluster.voter.id` is the ID of another voter, or `cluster.advertise` is wrong"
    )]
    NotOwnAddress {
        /// The configured ID.
        id: u64,
        /// The address in `voters`.
        named: String,
        /// The address of this node.
        own: String,
    },
    /// The directory belongs to another voter.
    #[error("the directory belongs to voter {found}, but `cluster.voter.id` is {id}")]
    OtherVoter {
        /// The configured ID.
        id: u64,
        /// The ID in the directory.
        found: u64,
    },
    /// The voter's address has changed.
    #[error(
        "the directory belongs to a voter at {found}, but this node is at {own}; if the voter has moved, start it once with `cluster.voter.moved = true`; to copy a cluster, use `dunlin backup` and `dunlin restore`"
    )]
    OtherAddress {
        /// The address that the other voters know.
        found: String,
        /// The configured address.
        own: String,
    },
    /// `voters` lists enough voters outside the directory's group to form a separate group.
    #[error(
        "the directory belongs to a group without voters {missing:?}, which `cluster.voters` lists; to add \
         voters, start this one with its previous `cluster.voters`, then the others with \
         `cluster.voter.join = true`, or see `dunlin members add`"
    )]
    OtherVoters {
        /// IDs of the voters that are not in the group.
        missing: Vec<u64>,
    },
    /// The members of a new group have different voter lists.
    #[error(
        "`cluster.voters` differs from that of voter {other}; to start a new group, list the same IDs and \
         addresses on every voter"
    )]
    OtherTable {
        /// The ID of a voter with a different list.
        other: u64,
    },
    /// The directory is empty, but the voter was started from another directory before.
    #[error(
        "the directory is empty, but voter {id} was started from another directory before, and what it has acknowledged is missing here; if you are restoring the group, an old voter still runs, so stop it and move its directory aside; otherwise use that directory, or replace the lost voter: run `dunlin members replace {id}`, then start this one again"
    )]
    InUse {
        /// The voter's ID.
        id: u64,
    },
    /// The voter is not a member of the running group.
    #[error(
        "the running group has no voter {id}; set `cluster.voter.join = true` to have it added, or run `dunlin members add {id} URL` first"
    )]
    NotMember {
        /// The configured ID.
        id: u64,
    },
}

impl From<Rejection> for VoterRejection {
    fn from(rejection: Rejection) -> Self {
        match rejection {
            Rejection::OtherVoter { id, found } => Self::OtherVoter { id, found },
            Rejection::OtherAddress { found, own } => Self::OtherAddress { found, own },
            Rejection::OtherVoters { missing } => Self::OtherVoters { missing },
            Rejection::OtherTable { other } => Self::OtherTable { other },
            Rejection::InUse { id } => Self::InUse { id },
            Rejection::NotMember { id } => Self::NotMember { id },
        }
    }
}

/// The commands that repair a voter whose directory turns out to be an old copy.
pub(super) fn cures() -> Cures {
    Cures::default()
        .with_replace(|id| format!("run `dunlin members replace {id}` and start it with an empty directory"))
        .with_restore("stop all voters and run `dunlin restore --from-dir` here")
}
