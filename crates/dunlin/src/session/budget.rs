//! Applies a send queue's limits to pushes that are buffered before they are encoded for it.
//!
//! Invariant: once a budget rejects a push, it rejects all later ones, so the buffer has at most one gap.

use super::PushContent;
use crate::context::AppContext;

/// What one buffer has used.
#[derive(Default)]
pub(super) struct PushBudget {
    count: usize,
    bytes: usize,
    /// Whether it holds a large push. As in a send queue, the first one doesn't count against the bytes.
    has_large: bool,
}

impl PushBudget {
    /// Counts a push, or returns `false` if the buffer is full.
    pub(super) fn admit(&mut self, content: &PushContent<'_>, app: &AppContext) -> bool {
        let limits = &app.gate.send_queue;
        if self.bytes >= limits.bytes_max as usize || self.count >= limits.packets_max as usize {
            return false;
        }

        self.count += 1;
        if !self.has_large && limits.is_large(content.size()) {
            self.has_large = true;
        } else {
            self.bytes += content.size();
        }
        true
    }
}
