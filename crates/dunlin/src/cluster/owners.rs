//! The lists of the nodes that own logins, rooms and keys. They are in the registry, and each of these nodes proposes changes to its list.

use std::sync::{Arc, Weak};
use std::time::Duration;

use dunlin_cluster::frame::Owners;
use dunlin_directory::{Proposer, Raise, Time, View};
use dunlin_ids::NodeId;
use dunlin_registry::nodes::NodeTable;
use dunlin_registry::store::{
    Compare, Compared, Event, EventKind, KeyRange, KeyValue, Put, Relation, Txn, TxnStep,
};
use dunlin_registry::{Consistency, Registry, RegistryError, RegistryExt as _, Watch};
use prost::Message as _;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, sleep_until, timeout};

use super::ClusterHost;
use crate::context::{Directory, run_timer, unix_ms};
use crate::error::{self, Error};
use crate::session::RemoteGate as _;

/// Time between the end of a watch and the next attempt.
const PAUSE: Duration = Duration::from_millis(200);
/// Time limit for writing a new list. Without a quorum the current one stays.
const WRITE_TIMEOUT: Duration = Duration::from_secs(2);
/// Longest random delay before a proposal, so that nodes do not write at the same time.
const JITTER_MS: u64 = 200;

/// A directory with a list of owners.
pub(super) trait HasOwners: Directory {
    /// Key of the list in the registry.
    const KEY: &'static str;

    /// The nodes that could be owners.
    fn candidates(nodes: &NodeTable) -> Vec<NodeId>;

    /// Takes the nodes of the cluster.
    fn handle_nodes(&self, nodes: &NodeTable);

    /// Called under the lock when a link from this node to another one goes up or down.
    fn handle_link(state: &mut Self::State, now: Time, peer: NodeId, is_up: bool);

    /// The same for a link from another node to this one.
    fn handle_gate_link(state: &mut Self::State, now: Time, gate: NodeId, is_up: bool);

    /// Takes the list.
    fn handle_view(&self, view: View);
}

/// Follows the list until the node stops. `first` is the Unix time in milliseconds, see [`Proposer::poll`].
async fn follow<D: HasOwners>(
    registry: Arc<dyn Registry>,
    mut nodes: watch::Receiver<Arc<NodeTable>>,
    directory: Weak<D>,
    first: u64,
) {
    let (proposer, began) = (Proposer::default(), Instant::now());
    let mut list = List { registry, directory, proposer, began, revision: 0, first };
    loop {
        let table = nodes.borrow_and_update().clone();
        list.take_nodes(&table);
        match list.read().await {
            Ok(mut watch) => {
                let Err(error) = list.follow(&mut watch, &mut nodes).await else { return };
                tracing::debug!(key = D::KEY, %error, "lost the watch on a list of owners");
            }
            Err(error) => tracing::debug!(key = D::KEY, %error, "could not read a list of owners"),
        }
        sleep(PAUSE).await;
    }
}

/// The list as this node has read it last.
struct List<D> {
    registry: Arc<dyn Registry>,
    directory: Weak<D>,
    proposer: Proposer,
    began: Instant,
    /// Revision of the list in the registry; 0 if there is none.
    revision: u64,
    first: u64,
}

impl<D: HasOwners> List<D> {
    /// Reads the list, and starts a watch on it.
    async fn read(&mut self) -> Result<Watch, RegistryError> {
        let (answer, revision) =
            self.registry.range(KeyRange::key(D::KEY), 1, Consistency::Linearizable).await?;
        self.take_entry(answer.entries.first());
        self.registry.watch(KeyRange::key(D::KEY), revision + 1).await
    }

    /// Handles changes of the list and of the nodes until the watch fails. Returns `Ok` when the node stops.
    async fn follow(
        &mut self,
        watch: &mut Watch,
        nodes: &mut watch::Receiver<Arc<NodeTable>>,
    ) -> Result<(), RegistryError> {
        loop {
            let due = self.proposer.next_timeout().map(|at| self.began + at);
            let proposing = async {
                match due {
                    Some(at) => sleep_until(at).await,
                    None => std::future::pending().await,
                }
            };
            tokio::select! {
                changed = nodes.changed() => {
                    if changed.is_err() {
                        return Ok(());
                    }
                    let table = nodes.borrow_and_update().clone();
                    self.take_nodes(&table);
                }
                event = watch.next() => self.take_event(&event?),
                () = proposing => self.propose().await,
            }
        }
    }

    fn take_nodes(&mut self, table: &NodeTable) {
        if let Some(directory) = self.directory.upgrade() {
            directory.handle_nodes(table);
        }
        self.proposer.handle_candidates(self.began.elapsed(), &D::candidates(table), jitter());
    }

    fn take_event(&mut self, event: &Event) {
        self.take_entry(Some(&event.entry).filter(|_| event.kind == EventKind::Put));
    }

    fn take_entry(&mut self, entry: Option<&KeyValue>) {
        self.revision = entry.map_or(0, |entry| entry.mod_revision);
        let view = view_of(entry);
        self.proposer.handle_registered(self.began.elapsed(), &view, jitter());
        if let Some(directory) = self.directory.upgrade() {
            directory.handle_view(view);
        }
    }

    /// Writes a new list, unless another node has changed it since it was read.
    async fn propose(&mut self) {
        let Some(view) = self.proposer.poll(self.began.elapsed(), self.first) else { return };
        // The watch reports the written list.
        let writing = write_view::<D>(&self.registry, &view, self.revision);
        if !matches!(timeout(WRITE_TIMEOUT, writing).await, Ok(Ok(()))) {
            tracing::debug!(key = D::KEY, "could not write a list of owners; trying again");
        }
    }
}

/// Lets a directory work together with those of the other nodes, until this node stops. It has to get the events of links already.
pub(super) fn begin_directory<D: HasOwners>(host: &ClusterHost, directory: &Arc<D>) {
    let Some(links) = host.links() else { return };
    // Under the lock, so that a link which ends meanwhile is not recorded as up.
    directory.with(|state, now| {
        links.linked_nodes().into_iter().for_each(|peer| D::handle_link(state, now, peer, true));
        let gates =
            host.gates().values().filter(|gate| gate.is_linked()).map(|gate| gate.node()).collect::<Vec<_>>();
        gates.into_iter().for_each(|gate| D::handle_gate_link(state, now, gate, true));
    });
    host.spawn_vital(follow(
        links.relayed_registry(),
        links.subscribe(),
        Arc::downgrade(directory),
        unix_ms(),
    ));
    host.spawn_vital(run_timer(Arc::downgrade(directory)));
}

/// Gives the list a greater number, with the same nodes. A node that is cut off from the voters cannot do that.
pub(super) async fn raise_view<D: HasOwners>(
    host: &ClusterHost,
    directory: Option<&D>,
    raise: Raise,
) -> error::Result<()> {
    let failed = || Error::unavailable("cannot raise the tokens in the registry");
    let registry = host.links().ok_or_else(failed)?.relayed_registry();
    let raising = async {
        loop {
            let entry = registry.get(D::KEY, Consistency::Linearizable).await?;
            let view = view_of(entry.as_ref());
            let Some(number) = raise.number(view.number) else { return Ok::<_, RegistryError>(view) };
            let revision = entry.map_or(0, |entry| entry.mod_revision);
            write_view::<D>(&registry, &View { number, ..view }, revision).await?;
        }
    };
    let raised = timeout(WRITE_TIMEOUT, raising).await.map_err(|late| failed().with_cause(late))?;
    let view = raised.map_err(|error| failed().with_cause(error))?;
    // Before the watch reports it, because the caller asks for a token next.
    if let Some(directory) = directory {
        directory.handle_view(view);
    }
    Ok(())
}

/// Writes a list, unless the one in the registry has another revision; 0 if there is none.
async fn write_view<D: HasOwners>(
    registry: &Arc<dyn Registry>,
    view: &View,
    revision: u64,
) -> Result<(), RegistryError> {
    let nodes = view.nodes.iter().copied().map(u64::from).collect();
    put_if_unchanged(registry, D::KEY, Owners { view: view.number, nodes }.encode_to_vec(), revision).await
}

/// Writes a value, unless its key has another revision than this one; 0 for a key that does not exist.
pub(super) async fn put_if_unchanged(
    registry: &Arc<dyn Registry>,
    key: &'static str,
    value: Vec<u8>,
    revision: u64,
) -> Result<(), RegistryError> {
    let compared = if revision == 0 { Compared::CreateRevision(0) } else { Compared::ModRevision(revision) };
    let compare = Compare { key: key.into(), relation: Relation::Equal.into(), compared: Some(compared) };
    let put = TxnStep::Put(Put { key: key.into(), value: value.into(), lease: 0 });
    let txn = Txn { compares: vec![compare], then: vec![put.into()], otherwise: Vec::new() };
    registry.txn(txn).await.map(drop)
}

/// Reads the current list.
pub(super) async fn read_view<D: HasOwners>(registry: &impl Registry) -> Result<View, RegistryError> {
    Ok(view_of(registry.get(D::KEY, Consistency::Linearizable).await?.as_ref()))
}

/// The list in the registry. A malformed value counts as an empty list, which is then replaced.
fn view_of(entry: Option<&KeyValue>) -> View {
    let owners = entry.and_then(|entry| Owners::decode(entry.value.clone()).ok()).unwrap_or_default();
    View { number: owners.view, nodes: owners.nodes.into_iter().map(NodeId).collect() }
}

fn jitter() -> Duration {
    Duration::from_millis(fastrand::u64(0..JITTER_MS))
}
