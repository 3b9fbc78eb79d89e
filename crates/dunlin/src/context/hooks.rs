//! Runs the application's session and group lifecycle hooks, and catches their panics.

use std::panic::{AssertUnwindSafe, catch_unwind};

use super::{Resumed, Stats};
use crate::error::Result;
use crate::group::LocalGroup;
use crate::service::{BoxFuture, Run};
use crate::session::{ClientLoss, CloseReason, Recovery, Session};

type Opened = Box<dyn Fn(&Session) + Send + Sync>;
type Returned = Box<dyn Fn(&Session, &Resumed) + Send + Sync>;
type Lost = Box<dyn Fn(&Session, &str) + Send + Sync>;
type Recover = Box<dyn Fn(Session, ClientLoss) -> BoxFuture<'static, Result<Recovery>> + Send + Sync>;
type Closed = Box<dyn Fn(&Session, &CloseReason) + Send + Sync>;
type Moved = Box<dyn Fn(&Session, dunlin_ids::NodeId) + Send + Sync>;
type GroupChanged = Box<dyn Fn(&LocalGroup) + Send + Sync>;

/// Hooks run on the session's shard, in the order in which they were added.
#[derive(Default)]
pub(crate) struct Hooks {
    pub(crate) on_opened: Vec<Opened>,
    pub(crate) on_bound: Vec<Opened>,
    pub(crate) on_closed: Vec<Closed>,
    pub(crate) on_detached: Vec<Opened>,
    pub(crate) on_resumed: Vec<Returned>,
    pub(crate) on_moved: Vec<Moved>,
    pub(crate) on_lost: Vec<Lost>,
    /// Unlike the others, it runs in a task (`session/losses.rs`).
    pub(crate) on_client_loss: Option<Recover>,
    pub(crate) on_group_changed: Vec<GroupChanged>,
}

impl Hooks {
    pub(crate) fn opened(&self, session: &Session, stats: &Stats) {
        stats.sessions_opened.add(1);
        session.app().open_sessions.insert(session);
        for hook in &self.on_opened {
            contain("on_opened hook", || hook(session));
        }
    }

    pub(crate) fn bound(&self, session: &Session) {
        for hook in &self.on_bound {
            contain("on_bound hook", || hook(session));
        }
    }

    pub(crate) fn detached(&self, session: &Session) {
        for hook in &self.on_detached {
            contain("on_detached hook", || hook(session));
        }
    }

    pub(crate) fn resumed(&self, session: &Session, resumed: &Resumed) {
        for hook in &self.on_resumed {
            contain("on_resumed hook", || hook(session, resumed));
        }
    }

    pub(crate) fn moved(&self, session: &Session, from: dunlin_ids::NodeId) {
        session.app().open_sessions.insert(session);
        for hook in &self.on_moved {
            contain("on_moved hook", || hook(session, from));
        }
    }

    pub(crate) fn group_changed(&self, group: &LocalGroup) {
        for hook in &self.on_group_changed {
            contain("on_group_changed hook", || hook(group));
        }
    }

    /// The node that handled the session's calls to `service` is gone.
    pub(crate) fn lost(&self, session: &Session, service: &str) {
        for hook in &self.on_lost {
            contain("on_lost hook", || hook(session, service));
        }
    }

    pub(crate) fn closed(&self, session: &Session, reason: &CloseReason, stats: &Stats) {
        stats.sessions_closed.add(1);
        for hook in &self.on_closed {
            contain("on_closed hook", || hook(session, reason));
        }
    }
}

/// Runs application code, and catches and logs its panics.
pub(crate) fn contain(what: &'static str, work: impl FnOnce()) {
    let _run = Run::of_hook(what);
    if catch_unwind(AssertUnwindSafe(work)).is_err() {
        tracing::error!(what, "application code panicked");
    }
}

impl std::fmt::Debug for Hooks {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Hooks({}, {}, {})", self.on_opened.len(), self.on_bound.len(), self.on_closed.len())
    }
}
