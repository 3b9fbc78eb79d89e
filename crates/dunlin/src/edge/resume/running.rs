//! Tracks a resumable session's running calls. A gate that claims the session waits for the ordered ones.

use crate::service::{CallKind, ReplyTo};

/// The calls that are running on this gate, or `None` if there are none.
#[derive(Debug, Default)]
#[expect(clippy::box_collection, reason = "a pointer is smaller, and there are very many sessions")]
pub(crate) struct RunningCalls(Option<Box<Vec<RunningCall>>>);

#[derive(Debug, PartialEq)]
struct RunningCall {
    reply_to: ReplyTo,
    is_concurrent: bool,
}

impl RunningCalls {
    pub(crate) fn begin(&mut self, reply_to: ReplyTo, is_concurrent: bool) {
        self.0.get_or_insert_default().push(RunningCall { reply_to, is_concurrent });
    }

    pub(crate) fn end(&mut self, reply_to: ReplyTo, is_concurrent: bool) {
        let ended = RunningCall { reply_to, is_concurrent };
        let Some(calls) = &mut self.0 else { return };
        if let Some(place) = calls.iter().position(|call| *call == ended) {
            calls.swap_remove(place);
        }
        if calls.is_empty() {
            self.0 = None;
        }
    }

    fn iter(&self) -> impl Iterator<Item = &RunningCall> {
        self.0.iter().flat_map(|calls| calls.iter())
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_none()
    }

    /// Whether a running call blocks later ones.
    pub(crate) fn has_ordered(&self) -> bool {
        self.iter().any(|call| !call.is_concurrent)
    }

    /// Discards the calls' responses after a page reload, because the new page doesn't expect them.
    pub(crate) fn discard_responses(&mut self) {
        for call in self.0.iter_mut().flat_map(|calls| calls.iter_mut()) {
            call.reply_to.kind = CallKind::Notify;
        }
    }

    /// Returns the IDs of the running requests.
    pub(crate) fn requests(&self) -> impl Iterator<Item = u64> {
        let requests = self.iter().filter(|call| call.reply_to.kind == CallKind::Request);
        requests.map(|call| call.reply_to.id)
    }
}
