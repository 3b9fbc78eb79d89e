//! The IDs and deadlines of in-flight requests.

use std::collections::{BTreeMap, BTreeSet};

use crate::limits::REQUEST_ID_MAX;
use crate::time::Millis;

/// In-flight requests, indexed by ID and by deadline.
#[derive(Debug, Default)]
pub(super) struct InFlight {
    deadlines: BTreeMap<u64, Millis>,
    by_deadline: BTreeSet<(Millis, u64)>,
    last_id: u64,
}

impl InFlight {
    pub(super) fn len(&self) -> usize {
        debug_assert_eq!(self.deadlines.len(), self.by_deadline.len(), "each request has one deadline");
        self.deadlines.len()
    }

    /// Returns the next request ID. IDs increase by one, skip those in flight, and wrap to 1 after
    /// [`REQUEST_ID_MAX`].
    pub(super) fn next_id(&self) -> u64 {
        let mut id = self.last_id;
        // Terminates: fewer requests are in flight than there are IDs.
        loop {
            id = if id >= REQUEST_ID_MAX { 1 } else { id + 1 };
            if !self.deadlines.contains_key(&id) {
                return id;
            }
        }
    }

    pub(super) fn insert(&mut self, id: u64, deadline: Millis) {
        self.last_id = id;
        self.deadlines.insert(id, deadline);
        self.by_deadline.insert((deadline, id));
    }

    /// Removes a request. Returns `false` if it is unknown.
    pub(super) fn remove(&mut self, id: u64) -> bool {
        match self.deadlines.remove(&id) {
            Some(deadline) => self.by_deadline.remove(&(deadline, id)),
            None => false,
        }
    }

    /// Whether a request is still pending: not completed, canceled or past its deadline.
    pub(super) fn is_awaited(&self, id: u64, now: Millis) -> bool {
        self.deadlines.get(&id).is_some_and(|deadline| *deadline > now)
    }

    pub(super) fn first_deadline(&self) -> Option<Millis> {
        self.by_deadline.first().map(|(deadline, _)| *deadline)
    }

    /// Removes and returns a request whose deadline has passed.
    pub(super) fn pop_due(&mut self, now: Millis) -> Option<u64> {
        let &(deadline, id) = self.by_deadline.first()?;
        if deadline > now {
            return None;
        }
        self.remove(id);
        Some(id)
    }

    /// Removes all requests and returns their IDs.
    pub(super) fn drain(&mut self) -> Vec<u64> {
        self.by_deadline.clear();
        std::mem::take(&mut self.deadlines).into_keys().collect()
    }
}
