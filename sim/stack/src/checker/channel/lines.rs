//! The promises about where a line of the channel comes from: its sender, and the store.

use std::collections::BTreeMap;

use dunlin_client::ChannelPosition;

use crate::checker::ensure;

/// What has to become of a `send`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Expected {
    Success,
    Rejection,
    Any,
}

pub(super) struct Lines {
    is_stored: bool,
    /// The lines of `send`, with their users.
    sent: BTreeMap<u64, (usize, Expected)>,
    /// The position of each line that can have only one: it was stored, or sent.
    positions: BTreeMap<u64, ChannelPosition>,
}

impl Lines {
    pub(super) const fn new(is_stored: bool) -> Self {
        Self { is_stored, sent: BTreeMap::new(), positions: BTreeMap::new() }
    }

    pub(super) fn handle_send(&mut self, line: u64, user: usize, expected: Expected) {
        self.sent.insert(line, (user, expected));
    }

    /// Whether a line may fail in a deployment.
    pub(super) fn may_fail(&self, line: u64) -> bool {
        self.sent.get(&line).is_some_and(|(_, expected)| *expected != Expected::Success)
    }

    pub(super) fn handle_append(&mut self, line: u64, position: ChannelPosition) -> Result<(), String> {
        ensure!(self.positions.insert(line, position).is_none(), "line {line} was stored twice");
        self.handle_position(line, position)
    }

    /// Checks the position of a line in a response or an item.
    pub(super) fn handle_position(&mut self, line: u64, position: ChannelPosition) -> Result<(), String> {
        let is_known = self.positions.get(&line) == Some(&position);
        ensure!(is_known || !self.is_stored, "line {line} at {position} is not in the store");
        if let Some((user, expected)) = self.sent.get(&line) {
            ensure!(*expected != Expected::Rejection, "user {user} has sent line {line} after the removal");
            let first = *self.positions.entry(line).or_insert(position);
            ensure!(first == position, "line {line} was sent once, and is at {first} and at {position}");
        }
        Ok(())
    }

    pub(super) fn check_sender(&self, line: u64, from: Option<usize>) -> Result<(), String> {
        let sender = self.sent.get(&line).map(|(user, _)| *user);
        ensure!(from == sender, "line {line} of {sender:?} has the sender {from:?}");
        Ok(())
    }
}
