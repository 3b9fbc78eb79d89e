//! Counts the members that are following their rooms from one node to this one.

use std::sync::Arc;

use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

/// The counts for one previous host. Clones share them.
#[derive(Debug, Clone, Default)]
pub(crate) struct Followers(Arc<Mutex<FollowerCounts>>);

/// Nodes exchange these counts as JSON.
#[derive(Debug, Clone, Copy, Default, Serialize, Deserialize)]
pub(crate) struct FollowerCounts {
    /// Members that their rooms are still waiting for.
    pub(crate) expected: usize,
    /// Members that didn't follow in time.
    pub(crate) expelled: usize,
}

impl Followers {
    pub(in crate::room) fn change<T>(&self, change: impl FnOnce(&mut FollowerCounts) -> T) -> T {
        change(&mut self.0.lock())
    }

    /// Returns the counts, and resets `expelled`.
    pub(crate) fn take(&self) -> FollowerCounts {
        self.change(|counts| FollowerCounts { expelled: std::mem::take(&mut counts.expelled), ..*counts })
    }
}
