//! Changes of membership, and broadcasts, that other nodes have yet to confirm. A session's responses wait
//! for them, so a client that learns of a join or a leave can rely on it from any node.
//!
//! A single server never has any, so its calls only read two counters.
//!
//! Invariant: a change that stays unconfirmed fails only calls of the session whose call has made it.

use std::collections::BTreeMap;
use std::collections::btree_map::Range;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::task::{Context, Poll, Waker};

use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::time::sleep;

use crate::context::AppContext;
use crate::error::{Error, Result};
use crate::service::BoxFuture;
use crate::session::SessionId;

#[derive(Default)]
pub(crate) struct PendingChanges {
    /// The number of changes, for every call to read without the lock.
    count: AtomicUsize,
    last_number: AtomicU64,
    by_session: Mutex<Entries>,
}

type Entries = BTreeMap<(SessionId, ChangeNumber), Entry>;

/// Orders the changes, so that a call can tell its own from earlier ones.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct ChangeNumber(u64);

/// A node that may have kept a removed member hasn't responded.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Unconfirmed;

pub(crate) type Confirmation = Result<(), Unconfirmed>;

/// The sessions whose responses wait for a change.
#[derive(Clone, Copy)]
pub(crate) struct Parties {
    /// The session whose call has made it, or may have.
    pub(crate) author: SessionId,
    pub(crate) member: SessionId,
    /// Whether it is certain that the author's call has made it, and not a tick, a task or another node.
    pub(crate) is_from_call: bool,
}

#[derive(Clone)]
struct Entry {
    /// The channel closes when the change has ended.
    confirmation: watch::Receiver<Confirmation>,
    /// Whether the change is this session's own.
    is_from_call: bool,
}

impl PendingChanges {
    /// Completes a change in the background, and makes the parties' responses wait for it. The change must
    /// have a deadline.
    pub(crate) fn track(app: &AppContext, parties: Parties, mut change: BoxFuture<'static, Confirmation>) {
        let Some(runtime) = app.runtime() else { return };
        let _context = runtime.enter();
        match change.as_mut().poll(&mut Context::from_waker(Waker::noop())) {
            Poll::Ready(Ok(())) => return,
            Poll::Ready(failure) => change = Box::pin(std::future::ready(failure)),
            Poll::Pending => {}
        }

        let (completion, confirmation) = watch::channel(Ok(()));
        let groups = app.groups.clone();
        let number = groups.pending().insert(parties, confirmation);
        let call_timeout = app.gate.request_timeout;
        runtime.spawn(async move {
            let confirmation = change.await;
            completion.send_modify(|value| *value = confirmation);
            drop(completion);

            // The author's handler may still be running.
            if confirmation.is_err() {
                sleep(call_timeout).await;
            }
            groups.pending().remove(parties, number);
        });
    }

    fn insert(&self, parties: Parties, confirmation: watch::Receiver<Confirmation>) -> ChangeNumber {
        let number = ChangeNumber(self.last_number.fetch_add(1, Ordering::Relaxed) + 1);
        let of_member = Entry { confirmation: confirmation.clone(), is_from_call: false };
        let of_author = Entry { confirmation, is_from_call: parties.is_from_call };

        // If the member is also the author, the second entry replaces the first.
        let mut by_session = self.by_session.lock();
        by_session.insert((parties.member, number), of_member);
        by_session.insert((parties.author, number), of_author);
        self.count.fetch_add(1, Ordering::Release);
        number
    }

    fn remove(&self, parties: Parties, number: ChangeNumber) {
        let mut by_session = self.by_session.lock();
        by_session.remove(&(parties.member, number));
        by_session.remove(&(parties.author, number));
        self.count.fetch_sub(1, Ordering::Release);
    }

    /// Returns the latest change's number. A call reads it before its handler runs.
    #[inline]
    pub(crate) fn last_number(&self) -> ChangeNumber {
        ChangeNumber(self.last_number.load(Ordering::Relaxed))
    }

    /// Whether a session's next response has to wait.
    #[inline]
    pub(crate) fn delays(&self, session: SessionId) -> bool {
        self.count.load(Ordering::Acquire) > 0 && self.has_session(session)
    }

    #[cold]
    fn has_session(&self, session: SessionId) -> bool {
        entries_of(&self.by_session.lock(), session).next().is_some()
    }

    /// Returns `output` once the changes that are now pending for these sessions have ended.
    pub(crate) fn delay<T: Send + 'static>(
        &self,
        sessions: &[SessionId],
        output: T,
    ) -> BoxFuture<'static, T> {
        self.confirm(sessions, |_, _| false, move |_| output)
    }

    /// Delays a call's result like [`delay`](Self::delay), and fails it if a change that the session's calls
    /// have made after `since` stays unconfirmed.
    pub(crate) fn delay_or_fail<T: Send + 'static>(
        &self,
        session: SessionId,
        since: ChangeNumber,
        result: Result<T>,
    ) -> BoxFuture<'static, Result<T>> {
        let is_own = |number, entry: &Entry| number > since && entry.is_from_call;
        self.confirm(&[session], is_own, move |confirmation| {
            let output = result?;
            confirmation.map(|()| output).map_err(|Unconfirmed| {
                Error::unavailable("cannot remove a member from the group: a node did not respond")
            })
        })
    }

    /// Waits like [`delay`](Self::delay), and returns whether all changes after `since` are confirmed.
    #[cfg(feature = "cluster")]
    pub(crate) fn confirm_since(
        &self,
        sessions: &[SessionId],
        since: ChangeNumber,
    ) -> BoxFuture<'static, Confirmation> {
        self.confirm(sessions, |number, _| number > since, |confirmation| confirmation)
    }

    /// Waits for the sessions' changes, and passes the outcome of those that `counts` selects to `finish`.
    fn confirm<T>(
        &self,
        sessions: &[SessionId],
        counts: impl Fn(ChangeNumber, &Entry) -> bool,
        finish: impl FnOnce(Confirmation) -> T + Send + 'static,
    ) -> BoxFuture<'static, T> {
        let by_session = self.by_session.lock();
        let entries = sessions.iter().flat_map(|session| entries_of(&by_session, *session));
        let changes: Vec<_> = entries
            .map(|((_, number), entry)| (entry.confirmation.clone(), counts(*number, entry)))
            .collect();

        Box::pin(async move {
            let mut sum = Ok(());
            for (mut confirmation, is_counted) in changes {
                // This fails only if the runtime has dropped the change.
                confirmation.changed().await.ok();
                if is_counted {
                    sum = sum.and(*confirmation.borrow());
                }
            }
            finish(sum)
        })
    }
}

fn entries_of(entries: &Entries, session: SessionId) -> Range<'_, (SessionId, ChangeNumber), Entry> {
    entries.range((session, ChangeNumber(0))..=(session, ChangeNumber(u64::MAX)))
}
