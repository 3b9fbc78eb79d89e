//! Decides which requests get a *receipt*: the `$room.called` push, from which a client learns after a crash
//! whether the loaded save contains its requests. Times are milliseconds on the room's clock.
//!
//! A session's requests between two saves are kept or lost together, so only the first needs a receipt.
//! Invariant: a receipt's time is later than that of every save that lacks its request.

use std::collections::BTreeMap;

/// The earliest time for each subscribed session's next receipt, or `None` if it has one for the next save.
#[derive(Debug, Default)]
pub(in crate::room) struct Receipts(BTreeMap<u64, Option<u64>>);

impl Receipts {
    /// A session has requested a snapshot, so it may be new or have missed its last receipt.
    pub(in crate::room) fn handle_subscribed(&mut self, now: u64, session: u64) {
        self.0.entry(session).or_default().get_or_insert_with(|| now.saturating_add(1));
    }

    pub(in crate::room) fn handle_left(&mut self, session: u64) {
        self.0.remove(&session);
    }

    /// The room was serialized at `time`. It doesn't matter whether that save succeeds.
    pub(in crate::room) fn handle_packed(&mut self, time: u64) {
        for earliest in self.0.values_mut() {
            *earliest = Some(time.saturating_add(1));
        }
    }

    /// Returns the time of a successful request's receipt, if it needs one.
    pub(in crate::room) fn handle_request(&mut self, now: u64, session: u64) -> Option<u64> {
        Some(self.0.get_mut(&session)?.take()?.max(now))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_subscriber_gets_one_receipt_per_save_which_is_later_than_that_save() {
        let mut receipts = Receipts::default();
        receipts.handle_subscribed(0, 7);
        assert_eq!([8, 7, 7].map(|session| receipts.handle_request(20, session)), [None, Some(20), None]);
        receipts.handle_packed(20);
        assert_eq!(receipts.handle_request(20, 7), Some(21));
        receipts.handle_packed(30);
        receipts.handle_left(7);
        assert_eq!(receipts.handle_request(40, 7), None);
    }
}
