//! [`Lookups`]: lets concurrent calls share a query for whether a room is stored.
//!
//! Invariants: each key has one query at a time; a call learns that its room is missing only from a query
//! that began after the call, because clients treat that as final.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use dunlin_cluster_proto::rooms::RoomKey;
use parking_lot::Mutex;

use super::RoomStoreError;

pub(in crate::room) type IsStored = Result<bool, Arc<RoomStoreError>>;

#[derive(Default)]
pub(super) struct Lookups {
    by_key: Mutex<BTreeMap<RoomKey, Line>>,
    next_ticket: AtomicU64,
}

/// The calls that are looking up one key.
#[derive(Default)]
struct Line {
    len: usize,
    /// Locked during a query.
    latest: Arc<tokio::sync::Mutex<Option<Finding>>>,
}

struct Finding {
    is_stored: IsStored,
    /// The first ticket that needs a newer query.
    stale_from: u64,
}

/// A call's place in a line. The last one to be dropped removes the line.
struct Place<'a> {
    lookups: &'a Lookups,
    key: &'a RoomKey,
    ticket: u64,
    latest: Arc<tokio::sync::Mutex<Option<Finding>>>,
}

impl Lookups {
    /// Awaits `query`, unless another call's query provides the result.
    pub(super) async fn share(
        &self,
        key: &RoomKey,
        query: impl Future<Output = Result<bool, RoomStoreError>>,
    ) -> IsStored {
        let place = self.line_up(key);
        let mut latest = place.latest.lock().await;
        if let Some(finding) = &*latest
            && place.ticket < finding.stale_from
        {
            return finding.is_stored.clone();
        }

        let ticket_at_start = self.next_ticket.load(Ordering::SeqCst);
        let is_stored = query.await.map_err(Arc::new);
        let stale_from = match is_stored {
            Ok(false) => ticket_at_start,
            Ok(true) | Err(_) => self.next_ticket.load(Ordering::SeqCst),
        };

        *latest = Some(Finding { is_stored: is_stored.clone(), stale_from });
        is_stored
    }

    fn line_up<'a>(&'a self, key: &'a RoomKey) -> Place<'a> {
        let ticket = self.next_ticket.fetch_add(1, Ordering::SeqCst);
        let mut by_key = self.by_key.lock();
        let line = by_key.entry(key.clone()).or_default();
        line.len += 1;
        Place { lookups: self, key, ticket, latest: line.latest.clone() }
    }
}

impl Drop for Place<'_> {
    fn drop(&mut self) {
        let mut by_key = self.lookups.by_key.lock();
        let line = by_key.get_mut(self.key).expect("a line outlives its places");
        line.len -= 1;
        if line.len == 0 {
            by_key.remove(self.key);
        }
    }
}
