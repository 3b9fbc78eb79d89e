//! [`Parts`]: the node's copy of a room's synchronized parts, which each reply of `js/node/sync/parts.js`
//! updates.
//!
//! Invariant: the process edits only a value that it has sent and that is here. A request lists all others as
//! missing, and after a lost reply that is every part.

use std::mem::take;
use std::time::Duration;

use dunlin::SessionId;
use dunlin_wire::sync::{Encoded, SerializeError};
use foldhash::{HashMap, HashSet};
use tokio::time::Instant;

use crate::embedder::Slot;
use crate::node::cells::Cells;
use crate::node::limits::ROUND_LEAD;
use crate::node::tenant::Reply;

/// The member of a private part, and the part's index.
type Key = (Option<SessionId>, usize);

#[derive(Default)]
pub(super) struct Parts {
    pub(super) shared_count: usize,
    pub(super) count: usize,
    values: HashMap<Key, Result<Encoded, SerializeError>>,
    /// The values that a lost reply may have edited. They are still served until they are fetched again.
    doubted: HashSet<Key>,
    /// Whether the last request's reply has arrived.
    has_last_reply: bool,
    /// Whether the last job was a handler that has brought the values, and no round has used them.
    pub(super) are_fresh: bool,
    /// The room's count of outside changes before that handler.
    pub(super) outside_changes: u64,
    /// Whether a round has run since the last tick.
    pub(super) are_wanted: bool,
    /// The minimum time between two rounds, unless they follow the ticks.
    pub(super) round_gap: Option<Duration>,
    /// When the next round can run. `None` if no round has run since a request brought the values.
    next_round: Option<Instant>,
}

/// The parts that a job fetches.
pub(super) struct Request {
    /// The sessions whose private parts it fetches.
    viewers: Vec<SessionId>,
    /// The `Request` of `js/node/sync/parts.js`.
    pub(super) json: String,
}

impl Parts {
    pub(super) fn handle_round(&mut self) {
        self.are_wanted = true;
        self.next_round = self.round_gap.and_then(|gap| Instant::now().checked_add(gap));
    }

    /// Whether a round would follow a change at once. It is true only once between two rounds.
    pub(super) fn take_due_round(&mut self) -> bool {
        self.next_round.take_if(|round| *round <= Instant::now() + ROUND_LEAD).is_some()
    }

    /// Records that the last request's job has failed before it changed the process's copies.
    pub(super) const fn cancel_request(&mut self) {
        self.has_last_reply = true;
    }

    /// Until [`update`](Self::update), the request's reply counts as lost.
    pub(super) fn request(&mut self, viewers: Vec<SessionId>, slots: &[Slot], audits: u64) -> Request {
        if !take(&mut self.has_last_reply) {
            // The lost reply may have had other viewers, so their values are in doubt too.
            self.doubted = self.values.keys().copied().collect();
        }
        let missing: Vec<_> = keys(self.shared_count, self.count, &viewers)
            .enumerate()
            .filter(|(_, key)| self.doubted.contains(key) || !self.values.get(key).is_some_and(Result::is_ok))
            .map(|(position, _)| position)
            .collect();

        Request { viewers, json: format!(r#"{{"slots":{slots:?},"missing":{missing:?},"audits":{audits}}}"#) }
    }

    /// Applies a reply. Returns `false` if an edit has failed, so that its part must be fetched again. An
    /// edit can exceed a limit that the whole value stays within.
    pub(super) fn update(&mut self, request: &Request, reply: &Reply) -> bool {
        let cells = match reply {
            Ok(bytes) => Cells::new(bytes),
            Err(thrown) => Err(SerializeError::Custom(thrown.to_string())),
        };
        self.has_last_reply = true;

        let mut is_complete = true;
        for (position, key) in keys(self.shared_count, self.count, &request.viewers).enumerate() {
            let previous = self.values.get(&key).and_then(|value| value.as_ref().ok());
            let value =
                cells.as_ref().map_err(Clone::clone).and_then(|cells| cells.encode(position, previous));
            if value.is_err() && cells.as_ref().is_ok_and(|cells| cells.is_edit(position)) {
                is_complete = false;
            }
            self.values.insert(key, value);
            self.doubted.remove(&key);
        }
        is_complete
    }

    pub(super) fn get(&self, member: Option<SessionId>, index: usize) -> Result<Encoded, SerializeError> {
        let value = self.values.get(&(member, index)).cloned();
        value.unwrap_or_else(|| Err(SerializeError::Custom("the Node process did not return it".to_owned())))
    }

    pub(super) fn forget(&mut self, member: SessionId) {
        for index in self.shared_count..self.count {
            self.values.remove(&(Some(member), index));
            self.doubted.remove(&(Some(member), index));
        }
    }
}

/// The parts in the order of a reply: the shared ones, then each viewer's private ones.
fn keys(shared_count: usize, count: usize, viewers: &[SessionId]) -> impl Iterator<Item = Key> {
    let shared = (0..shared_count).map(|index| (None, index));
    let private = viewers.iter().flat_map(move |id| (shared_count..count).map(|index| (Some(*id), index)));
    shared.chain(private)
}
