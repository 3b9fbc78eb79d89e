//! Matches pushes that have no number by their IDs, so that a moving session receives each once.

use std::collections::{HashMap, HashSet};
use std::time::Duration;

use tokio::time::Instant;

use crate::session::SessionId;

/// A push without a number is matched only if it reaches two gates within this time.
pub(super) const ID_SKEW_MAX: Duration = Duration::from_secs(1);

/// The IDs of pushes that haven't arrived yet, with the sessions that received them from their previous
/// gates.
#[derive(Default)]
pub(super) struct DeliveredIds(HashMap<u64, (Instant, Vec<SessionId>)>);

impl DeliveredIds {
    pub(super) fn insert(&mut self, now: Instant, session: SessionId, ids: HashSet<u64>) {
        self.0.retain(|_, (at, _)| now < *at + 2 * ID_SKEW_MAX);
        for id in ids {
            let (_, sessions) = self.0.entry(id).or_insert_with(|| (now, Vec::new()));
            sessions.push(session);
        }
    }

    /// Returns the sessions that have already received the push with this ID.
    pub(super) fn take(&mut self, id: u64) -> HashSet<SessionId> {
        self.0.remove(&id).into_iter().flat_map(|(_, sessions)| sessions).collect()
    }

    pub(super) fn of(&self, session: SessionId) -> impl Iterator<Item = u64> {
        self.0.iter().filter(move |(_, (_, sessions))| sessions.contains(&session)).map(|(id, _)| *id)
    }
}
