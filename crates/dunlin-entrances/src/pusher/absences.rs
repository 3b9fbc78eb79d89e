//! Webhooks about an empty channel or an absent user, which wait for the client to return. It reads no clock.

use std::collections::BTreeMap;
use std::sync::Arc;

use tokio::time::Instant;

/// Absences that wait on a node, per application. Beyond that, the oldest is due at once.
const WAITING_MAX: usize = 50_000;

/// A channel, and a user unless the whole channel is meant.
pub(super) type Subject = Arc<(String, Option<String>)>;

#[derive(Debug, Default)]
pub(super) struct Absences {
    /// In the order of their events, with the times at which they are due.
    waiting: BTreeMap<u64, (Instant, Subject)>,
    numbers: BTreeMap<Subject, u64>,
    count: u64,
}

impl Absences {
    pub(super) fn add(&mut self, due: Instant, subject: Subject) {
        self.count += 1;
        self.numbers.insert(subject.clone(), self.count);
        self.waiting.insert(self.count, (due, subject));
    }

    /// Cancels an absence. Returns whether there was one.
    pub(super) fn cancel(&mut self, subject: &Subject) -> bool {
        self.numbers.remove(subject).and_then(|number| self.waiting.remove(&number)).is_some()
    }

    /// Takes the next absence that is due; without a time, any.
    pub(super) fn poll(&mut self, now: Option<Instant>) -> Option<Subject> {
        let is_full = self.waiting.len() > WAITING_MAX;
        let first = self.waiting.first_entry()?;
        let is_due = is_full || now.is_none_or(|now| first.get().0 <= now);
        let (_, subject) = is_due.then(|| first.remove())?;
        self.numbers.remove(&subject);
        Some(subject)
    }

    /// Takes the absences of one channel, in their order.
    pub(super) fn take(&mut self, channel: &str) -> Vec<Subject> {
        let first: Subject = Arc::new((channel.to_owned(), None));
        let found = self.numbers.range(first..).take_while(|(subject, _)| subject.0 == channel);
        let found: BTreeMap<_, _> = found.map(|(subject, number)| (*number, subject.clone())).collect();
        found.into_values().filter(|subject| self.cancel(subject)).collect()
    }
}
