//! Journal of recent cluster-wide pushes, which lets a moving session receive each push exactly once. It
//! reads no clock and sends nothing.
//!
//! Such a push reaches a session's two gates at different times, so each sender numbers its pushes. The
//! previous gate delivers until it hands over the session's groups, and then lists the numbers that it has
//! seen. The next gate replays those that aren't listed, and skips the listed ones that arrive later.

#[cfg(test)]
mod tests;

use std::collections::{HashMap, HashSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use dunlin_cluster::frame::{Late, SeenNumbers, SeenPushes};
use tokio::time::Instant;

use super::delivered::{DeliveredIds, ID_SKEW_MAX};
use super::numbers::Numbers;
use super::pushes::{ClusterPush, Recipient};
use crate::context::ms;
use crate::session::SessionId;

/// How long pushes are kept, which is longer than a link survives a stall. A session that lacks an older one
/// receives a gap notice.
const AGE_MAX: Duration = Duration::from_secs(5);
/// How long a gate expects the pushes that a session has already received. By then, their link is lost.
const EXPECTED_TIME: Duration = Duration::from_secs(60);
/// How long a silent sender is remembered. Each process is a new sender.
const SENDER_TIME: Duration = Duration::from_secs(1200);
/// The journal's capacity in bytes.
const LEN_MAX: u64 = 8 << 20;
/// Bytes charged per push on top of its payload, which caps the journal at 8,192 pushes.
const OVERHEAD: u64 = 1 << 10;

#[derive(Default)]
pub(super) struct Journal {
    entries: VecDeque<Entry>,
    /// Total bytes of all pushes ever added.
    end: u64,
    senders: HashMap<u64, Sender>,
    ids: DeliveredIds,
}

struct Entry {
    at: Instant,
    /// Total bytes of all earlier pushes.
    position: u64,
    /// The push's number. A gap notice has that of the first push that it may stand for.
    number: u64,
    push: Arc<ClusterPush>,
}

struct Sender {
    used_at: Instant,
    seen: Numbers,
    /// The arrival and number of its last push that has left the journal.
    evicted: Option<(Instant, u64)>,
    /// Sessions whose previous gates have seen pushes that this one hasn't.
    ahead: HashMap<SessionId, (Instant, Arc<Recipient>, Numbers)>,
}

/// What a session received from its previous gate.
pub(super) struct Received {
    /// When this gate claimed the session.
    claimed_at: Instant,
    /// When the session came to that gate, and the numbers by sender. `None` if that gate sent none.
    numbers: Option<(Instant, HashMap<u64, Numbers>)>,
    ids: HashSet<u64>,
}

impl Received {
    pub(super) fn new(done: &Late, claimed_at: Instant) -> Self {
        let numbers = done.seen.as_ref().map(|seen| {
            let mut senders = HashMap::<u64, Numbers>::new();
            for SeenNumbers { sender, bounds } in &seen.senders {
                senders.entry(*sender).or_default().insert_bounds(bounds);
            }
            // That gate may have forgotten a sender that has been silent for longer.
            let stay = Duration::from_millis(seen.stay_ms).min(SENDER_TIME / 2);
            (claimed_at.checked_sub(stay).unwrap_or(claimed_at), senders)
        });
        Self { claimed_at, numbers, ids: done.delivered.iter().copied().collect() }
    }

    /// Returns `None` if only the push's ID can tell.
    fn has_number(&self, sender: u64, number: u64) -> Option<bool> {
        let (_, senders) = self.numbers.as_ref().filter(|_| sender != 0)?;
        Some(senders.get(&sender).is_some_and(|numbers| numbers.contains(number)))
    }
}

impl Journal {
    fn sender(&mut self, now: Instant, id: u64) -> &mut Sender {
        if !self.senders.contains_key(&id) {
            self.senders.retain(|_, sender| now < sender.used_at + SENDER_TIME);
        }
        let new = || Sender { used_at: now, seen: Numbers::default(), evicted: None, ahead: HashMap::new() };
        self.senders.entry(id).or_insert_with(new)
    }

    /// Adds a push, and returns the sessions that already received it. `is_in_use` means that a session is
    /// moving and may need old pushes.
    pub(super) fn add(
        &mut self,
        now: Instant,
        push: Arc<ClusterPush>,
        is_in_use: bool,
    ) -> HashSet<SessionId> {
        let mut have_it = self.ids.take(push.id);
        let mut number = push.number;
        if push.sender != 0 {
            let Sender { used_at, seen, ahead, .. } = self.sender(now, push.sender);
            *used_at = now;
            if number == 0 {
                number = seen.last().unwrap_or(0).saturating_add(1);
            } else {
                // The pushes before the first one were sent before this node joined.
                seen.insert(seen.last().map_or(0, |_| number)..=number);
                ahead.retain(|id, (at, recipient, numbers)| {
                    have_it.extend((numbers.contains(number) && push.is_for(recipient)).then_some(*id));
                    now < *at + EXPECTED_TIME && !seen.covers(numbers)
                });
            }
        }

        let position = self.end;
        self.end += u64::try_from(push.body.len()).unwrap_or(LEN_MAX) + OVERHEAD;
        self.entries.push_back(Entry { at: now, position, number, push });
        while self.entries.len() > 1
            && let Some(first) = self.entries.front()
            && (self.end - first.position > LEN_MAX || (!is_in_use && now > first.at + AGE_MAX))
        {
            if let Some(sender) = self.senders.get_mut(&first.push.sender).filter(|_| first.push.number != 0)
            {
                sender.evicted = Some((first.at, first.number));
            }
            self.entries.pop_front();
        }
        have_it
    }

    pub(super) const fn end(&self) -> u64 {
        self.end
    }

    /// Lists what a departing session has received, in the fields of the frame that completes its move. It
    /// came here at `came_at`, and was claimed at `claimed_at`.
    pub(super) fn depart(&mut self, recipient: &Recipient, came_at: Instant, claimed_at: Instant) -> Late {
        self.senders.retain(|_, sender| claimed_at < sender.used_at + SENDER_TIME);
        let senders = self.senders.iter_mut().map(|(id, sender)| {
            let ahead = sender.ahead.remove(&recipient.id);
            let mut numbers = ahead.map(|(_, _, ahead)| ahead).unwrap_or_default();
            numbers.insert_bounds(&sender.seen.bounds());
            SeenNumbers { sender: *id, bounds: numbers.bounds() }
        });

        let seen = SeenPushes { senders: senders.collect(), stay_ms: ms(claimed_at - came_at) };
        // The list of IDs goes twice as far back as the next gate looks.
        let recent = self.entries.iter().rev().take_while(|entry| entry.at + 2 * ID_SKEW_MAX >= claimed_at);
        let pushes = recent.map(|entry| &entry.push).filter(|push| push.id != 0 && push.is_for(recipient));
        let ids = pushes.map(|push| push.id);
        let delivered = ids.chain(self.ids.of(recipient.id)).collect();
        Late { seen: Some(Box::new(seen)), delivered, ..Late::default() }
    }

    /// Whether the session lacks a push that can no longer be replayed.
    pub(super) fn has_gap(&self, received: &Received) -> bool {
        let Some((came_at, _)) = received.numbers else { return false };
        // Its previous move has settled the pushes before `came_at`, when that gate may not have been
        // running.
        let is_lacking = |id, (at, number)| at >= came_at && received.has_number(id, number) == Some(false);
        self.senders.iter().any(|(id, sender)| sender.evicted.is_some_and(|push| is_lacking(*id, push)))
    }

    /// Returns the pushes from `position` on that a session hasn't received.
    pub(super) fn missed(
        &self,
        recipient: &Recipient,
        received: &Received,
        position: u64,
    ) -> Vec<Arc<ClusterPush>> {
        let came_at = received.numbers.as_ref().map_or(received.claimed_at, |(came_at, _)| *came_at);
        let is_missed = |&&Entry { at, position, number, ref push }: &&Entry| {
            let is_unseen = match received.has_number(push.sender, number) {
                Some(has_it) => !has_it && at >= recipient.connected_at && at + AGE_MAX >= came_at,
                None => {
                    push.id != 0
                        && at + ID_SKEW_MAX >= received.claimed_at
                        && position + LEN_MAX / 2 >= self.end
                }
            };
            is_unseen && push.is_for(recipient) && !received.ids.contains(&push.id)
        };

        let entries = self.entries.range(self.entries.partition_point(|entry| entry.position < position)..);
        entries.filter(is_missed).map(|entry| entry.push.clone()).collect()
    }

    /// Remembers the pushes that a session has received and that haven't arrived here yet.
    pub(super) fn expect(&mut self, now: Instant, recipient: Recipient, received: Received) {
        let Received { numbers, mut ids, .. } = received;
        for entry in self.entries.iter().rev() {
            if ids.is_empty() {
                break;
            }
            ids.remove(&entry.push.id);
        }

        self.ids.insert(now, recipient.id, ids);
        let recipient = Arc::new(recipient);
        for (id, numbers) in numbers.into_iter().flat_map(|(_, senders)| senders) {
            if !self.senders.get(&id).map_or(numbers.last().is_none(), |sender| sender.seen.covers(&numbers))
            {
                self.sender(now, id).ahead.insert(recipient.id, (now, recipient.clone(), numbers));
            }
        }
    }

    /// Forgets a session that has ended.
    pub(super) fn remove(&mut self, session: SessionId) {
        for sender in self.senders.values_mut() {
            sender.ahead.remove(&session);
        }
    }
}
