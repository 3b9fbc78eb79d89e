//! Keeps an emptied, stale or foreign directory from voting.
//!
//! Raft assumes that a member never forgets what it has acknowledged. So each directory has a random
//! identity, which its group records, and a voter without one asks the others whether it has run before.
//! [`OldCopy`](crate::driver::OldCopy) covers directories that have gone back in time.
//!
//! - `guard/decide.rs`: what a voter with an empty directory does. Pure. `guard/ask.rs` queries the other
//!   voters for it.
//! - `guard/directory.rs`: whether a directory belongs to the configured voter. `guard/address.rs`: whether
//!   two addresses are equal.
//! - `guard/record.rs`: which identities a running voter has to record in its group. Pure.
//!   `guard/recording.rs` records them.
//! - `guard/plan.rs`: starts the voter. `guard/start.rs`: all of these steps, for a voter with its own port.
//! - `guard/rejection.rs`: why a voter must not start.

mod address;
mod ask;
mod decide;
mod directory;
mod plan;
mod record;
mod recording;
mod rejection;
mod start;

use dunlin_files::chain;

pub use self::address::{Compared, compare, host_and_port};
pub use self::ask::{Patience, Peers, Reply, Survey, ask_all, ask_until_decided};
pub use self::decide::{Decision, Joined, Newcomer, decide};
pub use self::directory::{Known, Settings, Verdict, first_members, voters_of};
pub use self::plan::Plan;
pub use self::record::{Next, Recorder};
pub use self::recording::{Recording, draws_group};
pub use self::rejection::Rejection;
pub use self::start::{Prepared, prepare};
use crate::cures::Cures;
use crate::identity::IdentityError;
use crate::image::ImageError;
use crate::log::LogError;
use crate::node::StartError;

/// Why a [`Plan`] could not be made or started.
#[derive(Debug, thiserror::Error)]
pub enum PlanError {
    /// Starting would be unsafe.
    #[error(transparent)]
    Rejected(#[from] Rejection),
    /// The directory's identity file can't be used.
    #[error(transparent)]
    Identity(#[from] IdentityError),
    /// The member's log, snapshot or transport failed.
    #[error(transparent)]
    Start(#[from] StartError),
}

/// Why a guarded member failed to start.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum GuardError {
    /// Starting would be unsafe.
    #[error(transparent)]
    Rejected(#[from] Rejection),
    /// The member was added with another URL than its own.
    #[error(
        "the group has member {id} at {listed}, but this one is at {own}; if that URL is wrong, remove member \
         {id} from the group; then add this one with a new ID"
    )]
    OtherUrl {
        /// ID of the member.
        id: u64,
        /// Its URL according to the group.
        listed: String,
        /// Its configured URL.
        own: String,
    },
    /// The directory's log has another cluster ID.
    #[error("the directory belongs to another cluster or program; use this member's own directory")]
    OtherCluster,
    /// The directory's identity file can't be used.
    #[error(transparent)]
    Identity(#[from] IdentityError),
    /// The member's log, snapshot or transport failed.
    #[error(transparent)]
    Start(#[from] StartError),
    /// The listener can't be used.
    #[error("cannot use the listener")]
    Listener(#[source] std::io::Error),
    /// Loading the state panicked, or the runtime is shutting down.
    #[error("the start was interrupted")]
    Interrupted(#[source] tokio::task::JoinError),
}

impl GuardError {
    /// Describes the problem with its causes, and what an operator can do about it. `id` is the member's.
    #[must_use]
    pub fn explain(&self, id: u64, cures: &Cures) -> String {
        match self {
            Self::Rejected(rejection) => rejection.explain(cures),
            Self::Start(error) if is_damage(error) => {
                format!("{}; the directory is damaged, so {}", chain(error), cures.replace(id))
            }
            error => chain(error),
        }
    }
}

/// Whether stored data is lost, so that neither another attempt nor another version of the program would
/// start.
fn is_damage(error: &StartError) -> bool {
    match error {
        StartError::Log(LogError::Damaged { .. }) | StartError::StateWithoutLog { .. } => true,
        StartError::Snapshot { source, .. } | StartError::State { source, .. } => match source {
            ImageError::Read(error) => error.kind() == std::io::ErrorKind::NotFound,
            ImageError::Version { .. } | ImageError::State { .. } | ImageError::Store { .. } => false,
            ImageError::CutShort { .. }
            | ImageError::RecordTooLong { .. }
            | ImageError::Record { .. }
            | ImageError::Checksum
            | ImageError::StoreBehind { .. }
            | ImageError::Trailing => true,
        },
        _ => false,
    }
}

impl From<PlanError> for GuardError {
    fn from(error: PlanError) -> Self {
        match error {
            PlanError::Rejected(rejection) => Self::Rejected(rejection),
            PlanError::Identity(error) => Self::Identity(error),
            PlanError::Start(error) => Self::Start(error),
        }
    }
}
