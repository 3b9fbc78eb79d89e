//! Delays webhooks about a vacated channel or departed user, in case the client returns. Reads no clock.

use std::collections::BTreeMap;
use std::sync::Arc;

use tokio::time::Instant;

/// Maximum pending absences per application on a node. Beyond this, the oldest is due immediately.
const WAITING_MAX: usize = 50_000;

/// A channel and a user, or `None` for the whole channel.
pub(super) type Subject = Arc<(String, Option<String>)>;

#[derive(Debug, Default)]
pub(super) struct Absences {
    /// Pending absences and their due times, in event order.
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
        let Some(number) = self.numbers.remove(subject) else { return false };
        self.waiting.remove(&number).is_some()
    }

    /// Takes the next due absence. If `now` is `None`, all are due.
    pub(super) fn poll(&mut self, now: Option<Instant>) -> Option<Subject> {
        let is_full = self.waiting.len() > WAITING_MAX;
        let first = self.waiting.first_entry()?;
        let is_due = is_full || now.is_none_or(|now| first.get().0 <= now);
        if !is_due {
            return None;
        }

        let (_, subject) = first.remove();
        self.numbers.remove(&subject);
        Some(subject)
    }

    /// Takes one channel's absences, in order.
    pub(super) fn take(&mut self, channel: &str) -> Vec<Subject> {
        let first: Subject = Arc::new((channel.to_owned(), None));
        let found = self.numbers.range(first..).take_while(|(subject, _)| subject.0 == channel);
        let found: BTreeMap<_, _> = found.map(|(subject, number)| (*number, subject.clone())).collect();
        found.into_values().filter(|subject| self.cancel(subject)).collect()
    }
}
