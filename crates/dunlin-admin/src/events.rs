//! A ring buffer of recent events.

use std::collections::VecDeque;
use std::time::{SystemTime, UNIX_EPOCH};

use parking_lot::Mutex;
use serde::Serialize;

use crate::limits::{EVENT_TEXT_LEN_MAX, EVENTS_MAX};

/// The subject of an event.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
#[non_exhaustive]
pub enum EventKind {
    /// A node joined, left, or changed its state.
    Node,
    /// The leader changed.
    Leader,
    /// A link between nodes was established or lost.
    Link,
    /// Clients were disconnected or rejected.
    Clients,
    /// Handlers panicked or timed out, a room was parked, or the rooms' process was replaced.
    Handlers,
    /// An action was requested through the admin port.
    Action,
}

/// An event shown on the cluster page.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct Event {
    /// Subject of the event.
    pub kind: EventKind,
    /// A one-sentence description.
    pub text: String,
}

impl Event {
    /// Creates an event. The text is truncated to 512 bytes.
    #[must_use]
    pub fn new(kind: EventKind, text: impl Into<String>) -> Self {
        let mut text = text.into();
        if text.len() > EVENT_TEXT_LEN_MAX {
            let between = |at: &usize| text.is_char_boundary(*at);
            text.truncate((0..=EVENT_TEXT_LEN_MAX).rev().find(between).unwrap_or_default());
            text.push('…');
        }
        Self { kind, text }
    }
}

/// An event with its sequence number and timestamp.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub(crate) struct NumberedEvent {
    pub(crate) number: u64,
    pub(crate) at_ms: u64,
    #[serde(flatten)]
    pub(crate) event: Event,
}

/// The most recent events.
#[derive(Debug, Default)]
pub(crate) struct EventLog(Mutex<Ring>);

#[derive(Debug, Default)]
struct Ring {
    last: u64,
    events: VecDeque<NumberedEvent>,
}

impl EventLog {
    /// Adds an event, evicting the oldest one if the buffer is full.
    pub(crate) fn note(&self, event: Event) {
        let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        let mut ring = self.0.lock();
        if ring.events.len() == EVENTS_MAX {
            ring.events.pop_front();
        }
        ring.last += 1;
        let at_ms = u64::try_from(now.as_millis()).unwrap_or(u64::MAX);
        let number = ring.last;
        ring.events.push_back(NumberedEvent { number, at_ms, event });
    }

    /// Returns all events, oldest first.
    pub(crate) fn all(&self) -> Vec<NumberedEvent> {
        self.0.lock().events.iter().cloned().collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_last_events_are_kept_with_ascending_numbers() {
        let log = EventLog::default();
        for number in 0..EVENTS_MAX + 5 {
            log.note(Event::new(EventKind::Node, format!("{number}")));
        }
        let all = log.all();
        assert_eq!(all.len(), EVENTS_MAX);
        assert_eq!((all[0].number, &*all[0].event.text), (6, "5"));
        assert!(all.is_sorted_by_key(|noted| noted.number));
    }

    #[test]
    fn a_long_text_is_cut_between_characters() {
        let event = Event::new(EventKind::Action, "é".repeat(EVENT_TEXT_LEN_MAX));
        assert!(event.text.len() <= EVENT_TEXT_LEN_MAX + '…'.len_utf8());
        assert!(event.text.ends_with("é…"));
    }
}
