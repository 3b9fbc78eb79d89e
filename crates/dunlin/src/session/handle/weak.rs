//! A reference to a session that doesn't keep it alive.

use std::sync::{Arc, Weak};

use super::{Inner, Session};

pub(in crate::session) struct WeakSession(Weak<Inner>);

impl WeakSession {
    pub(in crate::session) fn of(session: &Session) -> Self {
        Self(Arc::downgrade(&session.0))
    }

    pub(in crate::session) fn upgrade(&self) -> Option<Session> {
        self.0.upgrade().map(|inner| Session(inner, None))
    }

    /// Whether this refers to the same copy, rather than just the same session ID.
    pub(in crate::session) fn is_same(&self, session: &Session) -> bool {
        self.0.as_ptr() == Arc::as_ptr(&session.0)
    }
}
