//! The nodes that have answered recent calls to rooms, so that the next call need not ask the owner.
//!
//! A hint may be wrong: the node then answers with the address of the room. It must not lead to a room that a
//! later one has superseded. That takes a change of the nodes, or more than [`HINT_TIME`] after one.

use std::collections::HashMap;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use dunlin_ids::NodeId;
use tokio::time::Instant;

/// Less than the 6 s for which a new owner waits for the rooms of a host before it opens them again.
const HINT_TIME: Duration = Duration::from_secs(5);

/// Hints of one period, of about 100 bytes each. Calls to further rooms ask their owners.
const HINTS_MAX: usize = 65_536;

/// The hints of this node. All end together, so that none needs a timer.
#[derive(Default)]
pub(in crate::cluster) struct Hints(Mutex<Option<Period>>);

struct Period {
    /// Revision of the table of nodes.
    revision: u64,
    began: Instant,
    /// By service and key.
    hosts: HashMap<Vec<u8>, NodeId>,
}

/// The place for the hint of one room, in one period.
pub(super) struct Hint<'a> {
    hints: &'a Hints,
    room: Vec<u8>,
    period: (u64, Instant),
    pub(super) host: Option<NodeId>,
}

impl Hints {
    fn lock(&self) -> MutexGuard<'_, Option<Period>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The hint for a room. `revision` is that of the table of nodes.
    pub(super) fn get(&self, revision: u64, service: &str, key: &[u8]) -> Hint<'_> {
        let (room, now) = ([service.as_bytes(), key].join(&b'/'), Instant::now());
        let mut period = self.lock();
        let ended = period.take_if(|period| period.revision != revision || now >= period.began + HINT_TIME);
        let current = period.get_or_insert_with(|| Period { revision, began: now, hosts: HashMap::new() });
        let host = current.hosts.get(&room).copied();
        let hint = Hint { hints: self, room, period: (revision, current.began), host };
        drop((period, ended));
        hint
    }
}

impl Hint<'_> {
    /// Notes the other node that has answered, if any. The note is dropped if its period has ended.
    pub(super) fn set(self, host: Option<NodeId>) {
        if host == self.host {
            return;
        }
        let mut period = self.hints.lock();
        let is_same = |period: &&mut Period| (period.revision, period.began) == self.period;
        let Some(period) = period.as_mut().filter(is_same) else { return };
        match host.filter(|_| period.hosts.len() < HINTS_MAX) {
            Some(host) => period.hosts.insert(self.room, host),
            None => period.hosts.remove(&self.room),
        };
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::advance;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_hint_ends_with_its_period_or_a_change_of_the_nodes_even_if_its_call_ends_later() {
        let (hints, host) = (Hints::default(), Some(NodeId(7)));
        let hint = |revision| hints.get(revision, "Table", b"pond");
        hint(1).set(host);
        advance(HINT_TIME / 2).await;
        assert_eq!((hint(1).host, hints.get(1, "Table", b"lake").host), (host, None));
        advance(HINT_TIME / 2).await;
        let slow_call = hint(1);
        assert_eq!(slow_call.host, None);
        hint(1).set(host);
        assert_eq!(hint(2).host, None);
        slow_call.set(host);
        assert_eq!(hint(2).host, None);
    }
}
