//! A separate queue for connections that are opening or closing, so that established clients are served
//! first. Each costs as much as several messages, and a network failure produces thousands at once.

use std::collections::VecDeque;

use dunlin_wire::Millis;

use super::super::net::Net;
use super::{EVENTS_MAX, EventLoop, PACKET_BUDGET, Turn};

/// Opening or closing connections read per turn. At about 25 us each, they take under a millisecond.
pub(super) const CHURN_MAX: usize = 32;

impl<N: Net> EventLoop<N> {
    pub(super) fn read_churn(&mut self, now: Millis) -> Turn {
        self.budget = PACKET_BUDGET;
        let count = self.churn_queue.len().min(CHURN_MAX);
        for _ in 0..count {
            if self.budget == 0 {
                break;
            }
            let Some(key) = self.churn_queue.pop_front() else { break };
            self.continue_reading(key, now);
        }
        if self.churn_queue.is_empty() && self.churn_queue.capacity() > 4 * EVENTS_MAX {
            self.churn_queue = VecDeque::new();
        }
        if count > 0 { Turn::Done } else { Turn::Idle }
    }
}
