//! The rule by which the calls to a service find their node.

use std::sync::Arc;

use dunlin_cluster::core::Policy;
use dunlin_registry::nodes::NodeRecord;

use crate::cluster::ClusterHost;
use crate::service::Call;
use crate::session::Session;

/// How calls to a service find their node.
#[derive(Clone)]
pub(crate) enum Dispatch {
    /// By a policy. [`Policy::Hash`] hashes the uid, or else the id of the session.
    Policy(Policy),
    /// By the hash of a key.
    Key(DispatchKey),
    /// By a function of the application.
    Choice(DispatchChoice),
}

type DispatchKey = Arc<dyn Fn(&Call) -> Vec<u8> + Send + Sync>;

type DispatchChoice = Arc<dyn Fn(&Call, &[Arc<NodeRecord>]) -> Option<u64> + Send + Sync>;

impl Dispatch {
    /// Whether calls may go to another node although this one has the service.
    pub(in crate::cluster) const fn is_for_all_nodes(&self) -> bool {
        matches!(self, Self::Policy(Policy::Hash) | Self::Key(_) | Self::Choice(_))
    }
}

/// Number of the [`KeyedCall`] values of a session.
#[derive(Default)]
struct KeyedCalls(usize);

/// A call that runs on the session's gate because its key or a function has selected this node.
pub(super) struct KeyedCall(Session);

impl KeyedCall {
    pub(super) fn begin(session: &Session) -> Self {
        session.with_scratch(KeyedCalls::default, |calls| calls.0 += 1);
        Self(session.clone())
    }
}

impl Drop for KeyedCall {
    fn drop(&mut self) {
        self.0.with_scratch(KeyedCalls::default, |calls| calls.0 -= 1);
    }
}

impl ClusterHost {
    /// Whether the call that adds a session to a group may be on this node because a key or a function has selected it.
    pub(crate) fn is_in_keyed_call(&self, session: &Session) -> bool {
        self.dispatch.values().any(Dispatch::is_for_all_nodes)
            && (session.is_remote()
                || session.with_scratch(KeyedCalls::default, |calls| calls.0 > 0) == Some(true))
    }
}
