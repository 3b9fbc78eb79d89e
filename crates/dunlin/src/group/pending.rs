//! Changes of membership that other nodes have yet to confirm. A session's responses wait for them, so a
//! client that learns of a join or a leave can rely on it from any node.
//!
//! A single server never has any, so its calls only read a counter.

use std::collections::HashMap;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::task::{Context, Waker};

use dunlin_lock::Mutex;
use tokio::sync::watch;

use crate::context::AppContext;
use crate::service::BoxFuture;
use crate::session::SessionId;

#[derive(Default)]
pub(crate) struct PendingChanges {
    /// The number of changes, for every call to read without the lock.
    count: AtomicUsize,
    /// Each channel closes when its change is complete.
    by_session: Mutex<HashMap<SessionId, Vec<watch::Receiver<()>>>>,
}

impl PendingChanges {
    /// Completes a change in the background, and makes these sessions' responses wait for it. The change
    /// must have a deadline.
    pub(super) fn track(app: &AppContext, sessions: Vec<SessionId>, mut change: BoxFuture<'static, ()>) {
        let Some(runtime) = app.runtime() else { return };
        let _context = runtime.enter();
        if change.as_mut().poll(&mut Context::from_waker(Waker::noop())).is_ready() {
            return;
        }

        let (completion, completed) = watch::channel(());
        let groups = app.groups.clone();
        groups.pending().insert(&sessions, &completed);
        runtime.spawn(async move {
            change.await;
            groups.pending().remove(&sessions, &completed);
            drop(completion);
        });
    }

    fn insert(&self, sessions: &[SessionId], change: &watch::Receiver<()>) {
        let mut by_session = self.by_session.lock();
        for session in sessions {
            by_session.entry(*session).or_default().push(change.clone());
        }
        self.count.fetch_add(1, Ordering::Release);
    }

    fn remove(&self, sessions: &[SessionId], change: &watch::Receiver<()>) {
        let mut by_session = self.by_session.lock();
        for session in sessions {
            let Some(changes) = by_session.get_mut(session) else { continue };
            changes.retain(|other| !other.same_channel(change));
            if changes.is_empty() {
                by_session.remove(session);
            }
        }
        self.count.fetch_sub(1, Ordering::Release);
    }

    /// Whether a session's next response has to wait.
    #[inline]
    pub(crate) fn delays(&self, session: SessionId) -> bool {
        self.count.load(Ordering::Acquire) > 0 && self.has_session(session)
    }

    #[cold]
    fn has_session(&self, session: SessionId) -> bool {
        self.by_session.lock().contains_key(&session)
    }

    /// Returns `output` once the changes that are now pending for these sessions are complete.
    pub(crate) fn delay<T: Send + 'static>(
        &self,
        sessions: &[SessionId],
        output: T,
    ) -> BoxFuture<'static, T> {
        let by_session = self.by_session.lock();
        let changes: Vec<_> =
            sessions.iter().filter_map(|id| by_session.get(id)).flatten().cloned().collect();
        Box::pin(async move {
            for mut change in changes {
                // Nothing is ever sent, so this ends when the channel closes.
                change.changed().await.ok();
            }
            output
        })
    }
}
