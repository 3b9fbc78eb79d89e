//! A member's logic between its Raft core and its I/O, and how its committed entries reach the store.
//!
//! The driver is that of [`dunlin_rafthost`]. `driver/apply.rs` makes the store one of that crate's state
//! machines.

mod apply;

pub use dunlin_rafthost::driver::{
    AppliedChange, ChangeError, Driver, ForwardedChangeError, OldCopy, Proposal, RequestError, RequestId,
    Step, WriteBatch, WriteJob, leads, member_change,
};
pub use dunlin_rafthost::entry::ApplyError;

pub use self::apply::{AppliedEntry, apply_entry};

/// Why a forwarded membership change was not proposed.
#[deprecated(note = "renamed to `ForwardedChangeError`")]
pub type PassedOnError = ForwardedChangeError;
