//! A running member of the registry's Raft group: the node of [`dunlin_rafthost`], with a [`Store`].
//!
//! - `node/observer.rs`: watches, lease expiry and metrics.
//! - `node/restore.rs`: writes a new group's first directory.

use dunlin_rafthost::Cures;
use dunlin_rafthost::guard::{self, GuardError, Settings};
use dunlin_rafthost::node::{Begin, NodeConfig, StartError, State};
use dunlin_rafthttp::{Builder, Transport};
use tokio::net::TcpListener;
use tokio::sync::watch;

use crate::local::LocalRegistry;
use crate::store::Store;

mod observer;
mod restore;

pub(crate) use self::observer::StoreObserver;
pub use self::restore::{Restore, RestoreError, Restored};

/// A running member. Dropping it stops it without waiting.
#[derive(Debug)]
pub struct Node(dunlin_rafthost::Node<Store>);

impl Node {
    /// Starts a member that accepts peer connections on `listener`, unless its directory could lose the
    /// group's writes. `set_up` configures the transport for TLS or plaintext.
    ///
    /// With an empty directory, it first waits for the other members, and asks whether it has run before. So
    /// start the founders of a group concurrently. Members that run etcd can't tell, and provide no such
    /// protection.
    ///
    /// # Errors
    ///
    /// [`GuardError`]. That includes a directory that is emptied, outdated, or another member's.
    ///
    /// # Cancel safety
    ///
    /// Dropping the future stops the member, but not before its store has loaded.
    pub async fn open(
        config: &NodeConfig,
        begin: &Begin,
        listener: TcpListener,
        set_up: impl Fn(Builder) -> Builder + Send + 'static,
    ) -> Result<Self, GuardError> {
        let settings = Settings { is_lenient: true, moves_if_alone: true, ..Settings::new(config, begin) };
        let prepared = guard::prepare(config.clone(), &settings, listener, set_up, |_| ()).await?;
        prepared.start(Cures::default()).await.map(Self)
    }

    /// Starts a member at once, without asking the others whether it has run before. If it has, and its
    /// directory was emptied since, the group can lose acknowledged writes, so programs call [`open`](Self::open).
    ///
    /// It accepts peer connections on `listener`. Without a listener, the caller serves the member's
    /// [`transport`](Self::transport) on a port shared with other services. `set_up` configures the transport
    /// for TLS or plaintext.
    ///
    /// # Errors
    ///
    /// [`StartError`]. The disk is unchanged, except that an incomplete write at the end of the log may have
    /// been truncated.
    #[doc(hidden)] // Hidden because only tests and benchmarks can afford to lose writes.
    pub fn start_unguarded(
        config: &NodeConfig,
        begin: &Begin,
        listener: impl Into<Option<TcpListener>>,
        set_up: impl FnOnce(Builder) -> Builder,
    ) -> Result<Self, StartError> {
        dunlin_rafthost::Node::start(config, begin, listener, set_up, Cures::default()).map(Self)
    }

    /// Returns a handle to this member's registry.
    #[must_use]
    pub fn registry(&self) -> LocalRegistry {
        LocalRegistry::new(self.0.handle())
    }

    /// The Raft transport, for its statistics and for cutting off peers in tests.
    #[must_use]
    pub const fn transport(&self) -> &Transport {
        self.0.transport()
    }

    /// Subscribes to the member's state.
    #[must_use]
    pub fn state(&self) -> watch::Receiver<State> {
        self.0.state()
    }

    /// Stops the member. It can be started again from its directory. A leader first transfers leadership, so
    /// that the group does not have to wait for an election timeout.
    ///
    /// # Cancel safety
    ///
    /// Dropping the future does not undo what has already stopped.
    pub async fn stop(&self) {
        self.0.stop().await;
    }

    /// If this member is the leader, transfers leadership to another voter and waits up to
    /// [`HAND_OVER_TIMEOUT`](crate::limits::HAND_OVER_TIMEOUT) for it to take over.
    ///
    /// # Cancel safety
    ///
    /// Dropping the future doesn't cancel the transfer.
    pub async fn hand_over(&self) {
        self.0.hand_over().await;
    }

    /// Stops the member without waiting for its tasks.
    pub fn abort(&self) {
        self.0.abort();
    }
}

impl From<dunlin_rafthost::Node<Store>> for Node {
    fn from(node: dunlin_rafthost::Node<Store>) -> Self {
        Self(node)
    }
}
