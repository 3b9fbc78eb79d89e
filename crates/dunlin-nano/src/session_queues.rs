//! Queues calls to a Go node, in order within a session and concurrently across sessions.
//!
//! Invariants: each session has at most one call in flight; sessions take turns in the order they became
//! ready.

use std::collections::{HashMap, VecDeque};

use crate::convert::UnaryCall;
use crate::id::GoSessionId;

/// The queues of all sessions that have calls for one Go node.
#[derive(Debug, Default)]
pub(crate) struct SessionQueues {
    by_session: HashMap<GoSessionId, SessionQueue>,
    /// Sessions with a queued call and none in flight, in turn order.
    ready: VecDeque<GoSessionId>,
    queued: usize,
    running: usize,
}

#[derive(Debug, Default)]
struct SessionQueue {
    calls: VecDeque<UnaryCall>,
    is_running: bool,
}

impl SessionQueues {
    /// Appends a call to its session's queue.
    pub(crate) fn push(&mut self, call: UnaryCall) {
        let session = call.session();
        let queue = self.by_session.entry(session).or_default();
        if queue.calls.is_empty() && !queue.is_running {
            self.ready.push_back(session);
        }
        queue.calls.push_back(call);
        self.queued += 1;
    }

    /// Takes the next call to run; `None` when each queued call waits for a running one.
    pub(crate) fn pop(&mut self) -> Option<UnaryCall> {
        let session = self.ready.pop_front()?;
        let queue = self.by_session.get_mut(&session)?;
        let call = queue.calls.pop_front()?;
        queue.is_running = true;
        self.queued -= 1;
        self.running += 1;
        Some(call)
    }

    /// Completes a session's in-flight call.
    pub(crate) fn handle_done(&mut self, session: GoSessionId) {
        let Some(queue) = self.by_session.get_mut(&session) else { return };
        if !queue.is_running {
            return;
        }
        queue.is_running = false;
        self.running -= 1;
        if queue.calls.is_empty() {
            self.by_session.remove(&session);
        } else {
            self.ready.push_back(session);
        }
    }

    /// Handles the connection closing, which ends all in-flight calls.
    pub(crate) fn handle_disconnect(&mut self) {
        let running = self.by_session.iter().filter(|(_, queue)| queue.is_running);
        let running: Vec<GoSessionId> = running.map(|(session, _)| *session).collect();
        running.into_iter().for_each(|session| self.handle_done(session));
    }

    /// Number of queued calls, without the running ones.
    pub(crate) const fn queued(&self) -> usize {
        self.queued
    }

    /// Number of running calls.
    pub(crate) const fn running(&self) -> usize {
        self.running
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::messages::ResponseMessage;

    fn call(session_id: i64, id: u64) -> UnaryCall {
        UnaryCall::Response(ResponseMessage { session_id, id, ..ResponseMessage::default() })
    }

    fn id(call: &UnaryCall) -> u64 {
        match call {
            UnaryCall::Response(response) => response.id,
            _ => 0,
        }
    }

    #[test]
    fn a_session_with_a_running_call_does_not_delay_other_sessions() {
        let mut queues = SessionQueues::default();
        [(1, 1), (1, 2), (2, 3)].into_iter().for_each(|(session, n)| queues.push(call(session, n)));
        let popped = [queues.pop(), queues.pop(), queues.pop()];
        assert_eq!(popped.map(|call| call.map(|call| id(&call))), [Some(1), Some(3), None]);
        queues.handle_done(GoSessionId(1));
        assert_eq!(queues.pop().map(|call| id(&call)), Some(2));
    }

    #[test]
    fn calls_that_are_queued_at_a_disconnect_run_on_the_next_connection() {
        let mut queues = SessionQueues::default();
        [(1, 1), (1, 2)].into_iter().for_each(|(session, n)| queues.push(call(session, n)));
        queues.pop().unwrap();
        queues.handle_disconnect();
        assert_eq!(queues.pop().map(|call| id(&call)), Some(2));
        queues.handle_done(GoSessionId(1));
        assert!(queues.by_session.is_empty() && queues.ready.is_empty());
    }

    proptest! {
        #[test]
        fn every_session_keeps_its_order_and_has_at_most_one_running_call(
            steps in proptest::collection::vec((0_u8..3, 0_i64..4), 0..200),
        ) {
            let mut queues = SessionQueues::default();
            let (mut next, mut last, mut running) = (1, HashMap::new(), Vec::new());
            let mut queued = 0;
            for (step, session) in steps {
                match step {
                    0 => {
                        queues.push(call(session, next));
                        (next, queued) = (next + 1, queued + 1);
                    }
                    1 => {
                        if let Some(call) = queues.pop() {
                            queued -= 1;
                            prop_assert!(!running.contains(&call.session()));
                            running.push(call.session());
                            let before = last.insert(call.session(), id(&call)).unwrap_or(0);
                            prop_assert!(before < id(&call));
                        }
                    }
                    _ => {
                        running.retain(|busy| *busy != GoSessionId(session));
                        queues.handle_done(GoSessionId(session));
                    }
                }
                prop_assert_eq!((queues.queued(), queues.running()), (queued, running.len()));
            }
        }
    }
}
