//! Remembers which of this gate's sessions have received a push to several groups. Different nodes can hold a
//! session's memberships in those groups, and each of them sends the push. The receipts follow a session to
//! its next gate (`cluster/reach/moves.rs`).
//!
//! Invariant: a gate records a push as it encodes it, and an encoded packet has no ID. So a receipt never
//! drops the copy that it stands for, even if that copy is forwarded.

use std::collections::BTreeMap;
use std::time::Duration;

use dunlin_net::LogLimit;
use parking_lot::Mutex;
use tokio::time::Instant;

use crate::session::{Session, SessionId};

/// How long a receipt is kept at least, which is far longer than a link survives a stall.
const RETENTION: Duration = Duration::from_secs(30);
/// How many receipts are kept at least, if they accumulate faster. Both sets then take about 30 MB.
const RECEIPTS_MAX: u32 = 400_000;
/// How many receipts move with a session. They take 8 KiB, and cover 10 s of 100 pushes per second.
const MOVING_RECEIPTS_MAX: usize = 1_024;

#[derive(Default)]
pub(crate) struct Receipts {
    sets: Mutex<Sets>,
    left_behind: LogLimit<3600>,
}

/// Receipts by recipient and push ID. `newer` replaces `older` once it is full or old enough.
#[derive(Default)]
struct Sets {
    newer: BTreeMap<(SessionId, u64), Receipt>,
    older: BTreeMap<(SessionId, u64), Receipt>,
    /// The position of the next receipt in `newer`.
    next_position: u32,
    rotated_at: Option<Instant>,
    early_drops: LogLimit<3600>,
}

struct Receipt {
    /// Orders a set's receipts by age.
    position: u32,
    /// Whether this gate has delivered the push, and no other gate has reported it since.
    is_own: bool,
}

/// What a gate does with one copy of a push.
pub(crate) enum CopyDecision {
    Deliver,
    Skip,
    /// The session has just left with its receipts, so its next gate decides.
    Forward,
}

/// What a gate has learned from a previous gate's receipts.
#[derive(Default)]
pub(crate) struct Inherited {
    /// The IDs that this gate didn't know.
    pub(crate) added: Vec<u64>,
    /// Whether both gates have delivered the same push.
    pub(crate) has_duplicate: bool,
}

impl Receipts {
    /// Records a delivery, unless the session has had this push before.
    pub(crate) fn record(&self, push: u64, session: &Session) -> CopyDecision {
        // A session that no other node has known has one holder.
        if !session.has_moved() && !session.is_on_other_nodes() {
            return CopyDecision::Deliver;
        }

        // A departure changes the home before it reads the receipts, so it can't miss this one.
        let mut sets = self.sets.lock();
        if session.is_remote() {
            return CopyDecision::Forward;
        }

        sets.rotate_if_due(Instant::now());
        let key = (session.id(), push);
        if sets.find(key).is_some() {
            return CopyDecision::Skip;
        }
        sets.add(key, true);
        CopyDecision::Deliver
    }

    /// Returns the IDs of a session's latest pushes for its next gate, oldest first.
    pub(crate) fn latest(&self, session: SessionId) -> Vec<u64> {
        let mut found = Vec::new();
        let sets = self.sets.lock();
        for (index, set) in [&sets.older, &sets.newer].into_iter().enumerate() {
            let receipts = set.range((session, 0)..=(session, u64::MAX));
            found.extend(receipts.map(|((_, push), receipt)| (index, receipt.position, *push)));
        }
        drop(sets);

        found.sort_unstable();
        let excess = found.len().saturating_sub(MOVING_RECEIPTS_MAX);
        if excess > 0
            && let Some(left_out) = self.left_behind.admit()
        {
            tracing::warn!(
                %session,
                count = excess,
                left_out,
                "a moving session has forgotten its oldest pushes to several groups, so a late copy may \
                 arrive twice"
            );
        }
        found.into_iter().skip(excess).map(|(_, _, push)| push).collect()
    }

    /// Records the pushes that a session's previous gates have delivered.
    pub(crate) fn inherit(&self, session: SessionId, pushes: &[u64]) -> Inherited {
        let mut inherited = Inherited::default();
        if pushes.is_empty() {
            return inherited;
        }

        let mut sets = self.sets.lock();
        sets.rotate_if_due(Instant::now());
        for &push in pushes.iter().take(MOVING_RECEIPTS_MAX) {
            let key = (session, push);
            if let Some(known) = sets.find(key) {
                inherited.has_duplicate |= std::mem::take(&mut known.is_own);
            } else {
                sets.add(key, false);
                inherited.added.push(push);
            }
        }
        inherited
    }
}

impl Sets {
    fn rotate_if_due(&mut self, now: Instant) {
        // This is also the age of the latest receipt in `older`.
        let age = self.rotated_at.map_or(RETENTION, |at| now.saturating_duration_since(at));
        if age < RETENTION && self.next_position < RECEIPTS_MAX {
            return;
        }

        if age < RETENTION
            && !self.older.is_empty()
            && let Some(left_out) = self.early_drops.admit()
        {
            tracing::warn!(
                kept = ?age,
                hint = "add gates, or push to one group that has all recipients",
                left_out,
                "this gate forgets pushes to several groups early, so a late copy may arrive twice"
            );
        }

        self.older = std::mem::take(&mut self.newer);
        self.next_position = 0;
        self.rotated_at = Some(now);
    }

    fn add(&mut self, key: (SessionId, u64), is_own: bool) {
        self.newer.insert(key, Receipt { position: self.next_position, is_own });
        self.next_position += 1;
    }

    fn find(&mut self, key: (SessionId, u64)) -> Option<&mut Receipt> {
        self.newer.get_mut(&key).or_else(|| self.older.get_mut(&key))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::context::lines_of;

    const SESSION: SessionId = SessionId::of(7);

    #[test]
    fn only_receipts_that_are_dropped_early_cause_a_warning() {
        let start = Instant::now();
        let mut sets = Sets::default();
        let mut rotate_when_full = |now| {
            sets.add((SESSION, 1), true);
            sets.next_position = RECEIPTS_MAX;
            lines_of(|| sets.rotate_if_due(now)).len()
        };

        assert_eq!(rotate_when_full(start), 0);
        assert_eq!(rotate_when_full(start + RETENTION), 0);
        assert_eq!(rotate_when_full(start + RETENTION + RETENTION / 2), 1);
    }

    #[test]
    fn a_move_warns_if_it_leaves_receipts_behind() {
        let receipts = Receipts::default();
        let pushes: Vec<u64> = (0..).take(MOVING_RECEIPTS_MAX).collect();
        receipts.inherit(SESSION, &pushes);
        assert_eq!(lines_of(|| assert_eq!(receipts.latest(SESSION), pushes)).len(), 0);

        receipts.inherit(SESSION, &[u64::MAX]);
        let lines = lines_of(|| assert_eq!(receipts.latest(SESSION).first(), Some(&1)));
        assert!(lines[0].contains("may arrive twice") && lines[0].contains("count=1"), "{lines:?}");
    }
}
