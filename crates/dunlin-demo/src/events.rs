//! The list of events under the buttons, and the actions in progress.

use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;

use dunlin::Error;
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::Instant;

use crate::messages::EventLine;

/// Maximum number of events in the list.
const SHOWN_MAX: usize = 8;

/// A button's action. Only one of each kind can be in progress.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Action {
    KillLeader,
    CutLink,
    Drain,
    SlowClient,
}

impl Action {
    /// Name of the button on the page.
    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::KillLeader => "kill-leader",
            Self::CutLink => "cut-link",
            Self::Drain => "drain",
            Self::SlowClient => "slow-client",
        }
    }
}

/// The list and the actions. Clones share them.
#[derive(Debug, Clone)]
pub(crate) struct Events {
    began: Instant,
    inner: Arc<Mutex<Inner>>,
    /// Notified for each new event.
    news: Arc<Notify>,
}

#[derive(Debug, Default)]
struct Inner {
    last: VecDeque<EventLine>,
    count: u64,
    under_way: BTreeSet<Action>,
}

impl Events {
    pub(crate) fn new(began: Instant) -> Self {
        Self { began, inner: Arc::default(), news: Arc::default() }
    }

    /// Adds an event that has just happened, and returns its text.
    pub(crate) fn add(&self, text: impl Into<String>) -> String {
        let text = text.into();
        let at_ms = self.now_ms();
        tracing::info!(text, "demo event");
        let mut inner = self.inner.lock();
        inner.count += 1;
        let number = inner.count;
        inner.last.push_back(EventLine { number, at_ms, text: text.clone() });
        if inner.last.len() > SHOWN_MAX {
            inner.last.pop_front();
        }
        drop(inner);
        self.news.notify_one();
        text
    }

    /// Waits for the next event.
    pub(crate) async fn next(&self) {
        self.news.notified().await;
    }

    /// Begins an action, which is in progress until the returned value is dropped.
    ///
    /// # Errors
    ///
    /// Code 409 if one of its kind is in progress.
    pub(crate) fn begin(&self, action: Action) -> Result<UnderWay, Error> {
        if !self.inner.lock().under_way.insert(action) {
            return Err(Error::conflict("already in progress; wait until it is done"));
        }
        Ok(UnderWay { action, events: self.clone() })
    }

    /// Names of the actions in progress.
    pub(crate) fn under_way(&self) -> Vec<String> {
        self.inner.lock().under_way.iter().map(|action| action.name().to_owned()).collect()
    }

    /// Returns the recent events, oldest first.
    pub(crate) fn last(&self) -> Vec<EventLine> {
        self.inner.lock().last.iter().cloned().collect()
    }

    /// Milliseconds since the demo started.
    pub(crate) fn now_ms(&self) -> u64 {
        u64::try_from(self.began.elapsed().as_millis()).unwrap_or(u64::MAX)
    }
}

/// An action that is in progress until this is dropped.
#[derive(Debug)]
pub(crate) struct UnderWay {
    action: Action,
    events: Events,
}

impl Drop for UnderWay {
    fn drop(&mut self) {
        self.events.inner.lock().under_way.remove(&self.action);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_one_action_of_a_kind_can_be_in_progress() {
        let events = Events::new(Instant::now());
        let first = events.begin(Action::Drain).unwrap();
        assert_eq!(events.begin(Action::Drain).unwrap_err().code(), Error::CONFLICT);
        let other = events.begin(Action::CutLink).unwrap();
        assert_eq!(events.under_way(), ["cut-link", "drain"]);
        drop((first, other));
        assert!(events.begin(Action::Drain).is_ok());
    }

    #[test]
    fn the_list_keeps_the_last_events() {
        let events = Events::new(Instant::now());
        for number in 1..=SHOWN_MAX + 2 {
            events.add(number.to_string());
        }
        let last = events.last();
        assert_eq!(
            last.iter().map(|event| &*event.text).collect::<Vec<_>>(),
            ["3", "4", "5", "6", "7", "8", "9", "10"]
        );
        assert_eq!(last.last().unwrap().number, 10);
    }
}
