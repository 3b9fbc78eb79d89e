//! A node's list of recent channel failures, for operators.

use std::collections::VecDeque;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

use crate::limits::{FAILURE_TIME, FAILURES_MAX};

/// A channel's most recent failure, as listed by [`Channels::failures`](crate::Channels::failures).
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct ChannelFailure {
    /// The channel's name.
    pub channel: String,
    /// The error, with its causes.
    pub cause: String,
    /// The time since the failure.
    pub age: Duration,
}

/// Channel name, cause and time, most recent first.
#[derive(Default)]
pub(crate) struct Failures(Mutex<VecDeque<(String, String, Instant)>>);

impl Failures {
    pub(crate) fn add(&self, channel: &str, cause: String) {
        let mut failures = self.0.lock();
        failures.retain(|(name, ..)| name != channel);
        failures.truncate(FAILURES_MAX - 1);
        failures.push_front((channel.to_owned(), cause, Instant::now()));
    }

    pub(crate) fn list(&self) -> Vec<ChannelFailure> {
        let failures = self.0.lock().clone().into_iter();
        let failures =
            failures.map(|(channel, cause, at)| ChannelFailure { channel, cause, age: at.elapsed() });
        failures.take_while(|failure| failure.age < FAILURE_TIME).collect()
    }
}
