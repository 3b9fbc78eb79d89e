//! Dispatch rules, which decide which node handles a service's calls.

use std::sync::Arc;

use dunlin_links::core::Policy;
use dunlin_registry::nodes::NodeRecord;

use super::Mesh;
use crate::service::Call;
use crate::session::Session;

#[derive(Clone)]
pub(crate) enum Dispatch {
    /// By a built-in policy. [`Policy::Hash`] hashes the user ID, or else the session ID.
    Policy(Policy),
    /// By the hash of a key.
    Key(DispatchKey),
    /// By an application callback.
    Choice(DispatchChoice),
}

type DispatchKey = Arc<dyn Fn(&Call) -> Vec<u8> + Send + Sync>;

type DispatchChoice = Arc<dyn Fn(&Call, &[Arc<NodeRecord>]) -> Option<u64> + Send + Sync>;

impl Dispatch {
    /// Whether calls may go to another node even if this one runs the service.
    pub(in crate::cluster) const fn is_for_all_nodes(&self) -> bool {
        matches!(self, Self::Policy(Policy::Hash) | Self::Key(_) | Self::Choice(_))
    }
}

/// Counts a session's live [`KeyedCall`] guards.
#[derive(Default)]
struct KeyedCalls(usize);

/// Guard for a call that runs on the session's gate because a key or a callback selected this node.
pub(in crate::cluster) struct KeyedCall(Session);

impl KeyedCall {
    pub(in crate::cluster) fn begin(session: &Session) -> Self {
        session.with_scratch(KeyedCalls::default, |calls| calls.0 += 1);
        Self(session.clone())
    }
}

impl Drop for KeyedCall {
    fn drop(&mut self) {
        self.0.with_scratch(KeyedCalls::default, |calls| calls.0 -= 1);
    }
}

impl Mesh {
    /// Whether a key or a callback may have routed the current call here. Used when a session joins a group.
    pub(crate) fn is_in_keyed_call(&self, session: &Session) -> bool {
        self.dispatch.values().any(Dispatch::is_for_all_nodes)
            && (session.is_remote()
                || session.with_scratch(KeyedCalls::default, |calls| calls.0 > 0) == Some(true))
    }
}
