//! The latest pushes that were sent to all nodes, so that a session which moves meanwhile gets each of them once. It reads no clock, and sends nothing.
//!
//! Such a push arrives at the two gates of a session at different times. The previous gate delivers until it gives the session's groups away, and names the
//! pushes that it has seen. The next gate then delivers the others that it has seen, and leaves out those that have yet to arrive.

use std::collections::{HashMap, HashSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use tokio::time::Instant;

use super::pushes::ClusterPush;
use crate::session::SessionId;

/// Difference between the arrivals of a push at two gates that is made up for. Links are faster by three orders of magnitude.
const SKEW_MAX: Duration = Duration::from_secs(1);
/// Bytes of pushes that are kept.
const LEN_MAX: u64 = 8 << 20;
/// What a push counts beside its payload, so that at most 8,192 are kept.
const OVERHEAD: u64 = 1 << 10;

/// The latest pushes for all nodes that this gate has received.
#[derive(Default)]
pub(super) struct Journal {
    entries: VecDeque<Entry>,
    /// Bytes of all pushes so far.
    end: u64,
    /// Pushes that have yet to arrive, with the sessions that got them from their previous gates.
    delivered: HashMap<u64, (Instant, Vec<SessionId>)>,
}

struct Entry {
    at: Instant,
    /// Bytes of all pushes before this one.
    position: u64,
    push: Arc<ClusterPush>,
}

impl Journal {
    /// Adds a push. `is_in_use`: a session is moving, and may need old ones. Returns the sessions that have it already.
    pub(super) fn add(&mut self, now: Instant, push: Arc<ClusterPush>, is_in_use: bool) -> Vec<SessionId> {
        let (id, position) = (push.id, self.end);
        self.end += u64::try_from(push.body.len()).unwrap_or(LEN_MAX) + OVERHEAD;
        self.entries.push_back(Entry { at: now, position, push });
        while self.entries.len() > 1
            && let Some(first) = self.entries.front()
            && (self.end - first.position > LEN_MAX || (!is_in_use && now > first.at + 2 * SKEW_MAX))
        {
            self.entries.pop_front();
        }
        self.delivered.remove(&id).map(|(_, sessions)| sessions).unwrap_or_default()
    }

    /// The position of the next push.
    pub(super) const fn end(&self) -> u64 {
        self.end
    }

    fn since(&self, began: Instant, skew: Duration) -> impl Iterator<Item = &Entry> {
        self.entries.range(self.entries.partition_point(|entry| entry.at + skew < began)..)
    }

    /// IDs of the pushes that a session has got whose move began at `began`, as far back as the next gate may look.
    pub(super) fn seen(
        &self,
        began: Instant,
        id: SessionId,
        is_for: impl Fn(&ClusterPush) -> bool,
    ) -> Vec<u64> {
        let here =
            self.since(began, 2 * SKEW_MAX).filter(|entry| is_for(&entry.push)).map(|entry| entry.push.id);
        let before = self.delivered.iter().filter(|(_, (_, sessions))| sessions.contains(&id));
        here.chain(before.map(|(push, _)| *push)).collect()
    }

    /// The pushes from `position` on that a session may lack whose move began at `began`. It looks half as far back as [`seen`](Self::seen) does.
    pub(super) fn recent(&self, began: Instant, position: u64) -> impl Iterator<Item = &Arc<ClusterPush>> {
        let position = position.max(self.end.saturating_sub(LEN_MAX / 2));
        self.since(began, SKEW_MAX).filter(move |entry| entry.position >= position).map(|entry| &entry.push)
    }

    /// Notes the pushes that a session has got from its previous gate.
    pub(super) fn expect(&mut self, now: Instant, id: SessionId, mut seen: HashSet<u64>) {
        self.delivered.retain(|_, (at, _)| now < *at + 2 * SKEW_MAX);
        for entry in self.entries.iter().rev() {
            if seen.is_empty() {
                break;
            }
            seen.remove(&entry.push.id);
        }
        for push in seen {
            self.delivered.entry(push).or_insert_with(|| (now, Vec::new())).1.push(id);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::pushes::Audience;
    use super::*;

    const ANN: SessionId = SessionId::of(7);

    fn push(id: u64) -> Arc<ClusterPush> {
        Arc::new(ClusterPush { id, ..ClusterPush::raw("onLine", "hi", Audience::Session(ANN)) })
    }

    #[test]
    fn a_push_that_the_previous_gate_has_delivered_is_left_out_once_when_it_arrives() {
        let (mut journal, now) = (Journal::default(), Instant::now());
        journal.add(now, push(1), true);
        journal.expect(now, ANN, [1, 2].into());
        assert_eq!(journal.seen(now, ANN, |_| true), [1, 2], "a further gate learns of both");
        assert_eq!((journal.add(now, push(2), false), journal.add(now, push(3), false)), (vec![ANN], vec![]));
        assert!(journal.delivered.is_empty());
    }

    #[test]
    fn the_next_gate_repeats_no_push_that_the_previous_one_has_forgotten() {
        for pause in [Duration::from_micros(10), Duration::from_millis(10)] {
            let (mut journal, mut now) = (Journal::default(), Instant::now());
            for id in 0..20_000 {
                now += pause;
                journal.add(now, push(id), false);
            }
            let (seen, recent) = (journal.seen(now, ANN, |_| true).len(), journal.recent(now, 0).count());
            assert!(
                recent >= 100 && seen >= 2 * recent - 2 && journal.entries.len() <= 8_192,
                "{seen} {recent}"
            );
        }
    }
}
