//! Remembers the sessions that ended most recently, so that a late call doesn't revive one.

use std::collections::{HashSet, VecDeque};

use crate::id::GoSessionId;
use crate::limits::ENDED_SESSIONS_MAX;

#[derive(Debug, Default)]
pub(crate) struct EndedSessions {
    sessions: HashSet<GoSessionId>,
    /// The same sessions, the oldest first.
    order: VecDeque<GoSessionId>,
}

impl EndedSessions {
    pub(crate) fn insert(&mut self, session: GoSessionId) {
        if self.sessions.insert(session) {
            self.order.push_back(session);
        }
        if self.order.len() > ENDED_SESSIONS_MAX
            && let Some(oldest) = self.order.pop_front()
        {
            self.sessions.remove(&oldest);
        }
    }

    pub(crate) fn contains(&self, session: GoSessionId) -> bool {
        self.sessions.contains(&session)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_memory_for_ended_sessions_is_bounded() {
        let mut ended = EndedSessions::default();
        for session in 0..2 * i64::try_from(ENDED_SESSIONS_MAX).unwrap() {
            ended.insert(GoSessionId(session));
        }
        assert_eq!((ended.sessions.len(), ended.order.len()), (ENDED_SESSIONS_MAX, ENDED_SESSIONS_MAX));
    }
}
