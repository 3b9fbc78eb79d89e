//! Remembers which of this gate's sessions have received a push to several groups. Different nodes can hold a
//! session's memberships in those groups, and each of them sends the push.

use std::collections::HashSet;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

use crate::session::{Session, SessionId};

/// How long a receipt is kept at least, which is far longer than a link survives a stall.
const RETENTION: Duration = Duration::from_secs(30);
/// How many receipts are kept at least, if they accumulate faster. Both sets then take about 18 MB.
const RECEIPTS_MAX: usize = 400_000;

#[derive(Default)]
pub(super) struct Receipts(Mutex<Sets>);

/// Pairs of a push's ID and its recipient. `newer` replaces `older` once it is full or old enough.
#[derive(Default)]
struct Sets {
    newer: HashSet<(u64, SessionId)>,
    older: HashSet<(u64, SessionId)>,
    rotated_at: Option<Instant>,
}

impl Receipts {
    /// Records a delivery, and returns whether the session has had this push before.
    #[cold]
    pub(super) fn is_duplicate(&self, push: u64, session: &Session) -> bool {
        if session.alias().is_some() {
            session.app().client_log.repeatable_push();
        }

        // Only the gate sees all copies, and a session that no other node knows has one holder.
        if session.is_remote() || !session.is_on_other_nodes() {
            return false;
        }

        let now = Instant::now();
        let mut sets = self.0.lock();
        if sets.newer.len() >= RECEIPTS_MAX || sets.rotated_at.is_none_or(|at| now >= at + RETENTION) {
            sets.older = std::mem::take(&mut sets.newer);
            sets.rotated_at = Some(now);
        }

        let receipt = (push, session.id());
        sets.older.contains(&receipt) || !sets.newer.insert(receipt)
    }
}
