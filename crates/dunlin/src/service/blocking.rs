//! Records which code each thread is running, so that a watchdog can name blocking code while it still
//! blocks.
//!
//! Recording costs an uncontended lock and a copy of the name. It reads no clock and writes no memory that
//! other threads write. The watchdog measures time itself, by seeing the same run in successive checks.

use std::cell::Cell;
use std::future::poll_fn;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Weak};
use std::task::{Poll, ready};

use parking_lot::Mutex;

use super::{BoxFuture, CallFuture, RouteEntry};
use crate::group::ChangeNumber;
use crate::session::SessionId;

thread_local! {
    static OWN: Own = Own::default();
}

/// The kind of code that may block its thread.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) enum Code {
    /// A handler, including its layers and extractors. Named after the route.
    #[default]
    Call,
    /// Named after the service.
    Tick,
    /// Named after the service, or after the kind of hook if it belongs to no service.
    Hook,
}

/// The threads that have run one application's code.
#[derive(Debug, Default)]
pub(crate) struct Threads(Arc<Notes>);

type Notes = Mutex<Vec<Weak<ThreadNote>>>;

/// The code that one thread is running.
#[derive(Debug, Default)]
pub(crate) struct ThreadNote {
    /// The sequence number of the thread's current run, or 0 between runs.
    run: AtomicU64,
    last: Mutex<Last>,
}

/// A thread's current or most recent run.
#[derive(Debug, Default)]
struct Last {
    code: Code,
    name: String,
    /// Identifies the application, because several can share a thread.
    threads: Weak<Notes>,
}

#[derive(Default)]
struct Own {
    note: Arc<ThreadNote>,
    runs: Cell<u64>,
    /// The session whose call is the current or most recent run.
    session: Cell<Option<SessionId>>,
}

/// Guards a run of application code on this thread. A nested run counts as part of the outer one.
pub(crate) struct Run {
    is_outermost: bool,
}

/// A run that the watchdog has observed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct SeenRun {
    /// The thread and the run's sequence number.
    id: (usize, u64),
    pub(crate) code: Code,
    pub(crate) name: String,
}

impl Threads {
    pub(crate) fn begin(&self, code: Code, name: &str) -> Run {
        Run::begin(Some(&self.0), code, name, None)
    }

    /// Returns the runs that are in progress.
    pub(crate) fn runs(&self) -> Vec<SeenRun> {
        let notes: Vec<_> = self.0.lock().iter().filter_map(Weak::upgrade).collect();
        let run_of = |note: &Arc<ThreadNote>| {
            let last = note.last.lock();
            let id = (Arc::as_ptr(note).addr(), note.run.load(Ordering::Relaxed));
            let is_own = id.1 != 0 && last.threads.as_ptr() == Arc::as_ptr(&self.0);
            if is_own { Some(SeenRun { id, code: last.code, name: last.name.clone() }) } else { None }
        };
        notes.iter().filter_map(run_of).collect()
    }
}

impl Run {
    /// Records a hook whose caller has no application handle. It is attributed to the thread's last one.
    pub(crate) fn of_hook(name: &str) -> Self {
        Self::begin(None, Code::Hook, name, None)
    }

    fn begin(threads: Option<&Arc<Notes>>, code: Code, name: &str, caller: Option<SessionId>) -> Self {
        let begin = |Own { note, runs, session }: &Own| {
            if note.is_running() {
                return false;
            }

            let mut last = note.last.lock();
            if let Some(threads) = threads
                && last.threads.as_ptr() != Arc::as_ptr(threads)
            {
                last.threads = add(threads, note);
            }
            last.code = code;
            name.clone_into(&mut last.name);
            session.set(caller);

            runs.set(runs.get() + 1);
            note.run.store(runs.get(), Ordering::Relaxed);
            true
        };

        // The thread-local may already be destroyed if the thread is exiting.
        Self { is_outermost: OWN.try_with(begin).unwrap_or(false) }
    }
}

/// Returns the session whose call this thread is running. A stored [`Group`](crate::Group) can't know it.
pub(crate) fn running_session() -> Option<SessionId> {
    let session = OWN.try_with(|own| if own.note.is_running() { own.session.get() } else { None });
    session.ok().flatten().filter(|session| *session != SessionId::NONE)
}

/// Attributes the current run to a session's call, unless it already belongs to one.
pub(crate) fn attribute_run(session: SessionId) {
    OWN.try_with(|own| own.session.set(own.session.get().or(Some(session)))).ok();
}

#[cold]
fn add(threads: &Arc<Notes>, note: &Arc<ThreadNote>) -> Weak<Notes> {
    let mut notes = threads.lock();
    notes.retain(|known| known.strong_count() > 0 && known.as_ptr() != Arc::as_ptr(note));
    notes.push(Arc::downgrade(note));
    Arc::downgrade(threads)
}

impl Drop for Run {
    fn drop(&mut self) {
        if self.is_outermost {
            OWN.try_with(|own| own.note.run.store(0, Ordering::Relaxed)).ok();
        }
    }
}

impl ThreadNote {
    pub(crate) fn own() -> Arc<Self> {
        OWN.with(|own| own.note.clone())
    }

    /// Whether the thread is running application code.
    pub(crate) fn is_running(&self) -> bool {
        self.run.load(Ordering::Relaxed) != 0
    }
}

impl RouteEntry {
    #[inline]
    pub(super) fn begin_run(&self, session: SessionId) -> Run {
        Run::begin(Some(&self.parts.threads.0), Code::Call, self.name(), Some(session))
    }

    /// Whether a session's response must wait until other nodes know of a change to its groups.
    #[inline]
    pub(super) fn awaits_groups(&self, session: SessionId) -> bool {
        self.parts.groups().pending().delays(session) && !self.is_forwarded
    }

    /// Records each poll of a call, and delays its response for the session's groups. A forwarded call runs
    /// no handler here, and so needs neither. `since` is the last change to a group before the call began.
    pub(super) fn watched(
        self: Arc<Self>,
        session: SessionId,
        since: ChangeNumber,
        mut call: CallFuture,
    ) -> CallFuture {
        if self.is_forwarded {
            return call;
        }

        let mut has_returned = false;
        Box::pin(poll_fn(move |context| {
            let _run = self.begin_run(session);
            loop {
                let result = ready!(call.as_mut().poll(context));
                if std::mem::replace(&mut has_returned, true) || !self.awaits_groups(session) {
                    return Poll::Ready(result);
                }
                call = self.parts.groups().pending().delay_or_fail(session, since, result);
            }
        }))
    }

    /// Attributes each poll of `work` to this route and session.
    pub(super) fn watched_work<'a, T: 'a>(
        self: Arc<Self>,
        session: SessionId,
        mut work: BoxFuture<'a, T>,
    ) -> BoxFuture<'a, T> {
        Box::pin(poll_fn(move |context| {
            let _run = self.begin_run(session);
            work.as_mut().poll(context)
        }))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn names(threads: &Threads) -> Vec<String> {
        threads.runs().into_iter().map(|run| run.name).collect()
    }

    #[test]
    fn a_run_is_seen_only_by_its_application_and_only_while_it_lasts() {
        let (one, other) = (Threads::default(), Threads::default());
        drop(other.begin(Code::Call, "Other.call"));
        let run = one.begin(Code::Call, "One.call");
        drop(Run::of_hook("within"));
        assert_eq!((names(&one), names(&other)), (vec!["One.call".to_owned()], vec![]));
        drop(run);
        assert_eq!(one.runs(), []);
    }

    #[test]
    fn two_calls_of_one_route_are_two_runs() {
        let threads = Threads::default();
        let seen = || (threads.begin(Code::Call, "One.call"), threads.runs()).1;
        assert_ne!(seen(), seen());
    }
}
