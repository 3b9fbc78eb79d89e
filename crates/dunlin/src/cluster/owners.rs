//! Owner lists for logins, rooms and keys. The registry stores them, and the nodes propose changes to them.

use std::sync::{Arc, Weak};
use std::time::Duration;

use dunlin_cluster_proto::Time;
use dunlin_cluster_proto::directory::{Proposer, Raise, View};
use dunlin_cluster_proto::frame::Owners;
use dunlin_ids::NodeId;
use dunlin_registry::nodes::NodeTable;
use dunlin_registry::store::{Compare, Compared, EventKind, KeyRange, KeyValue, Put, Relation, Txn, TxnStep};
use dunlin_registry::{Consistency, Registry, RegistryError, RegistryExt as _, Watch};
use prost::Message as _;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, sleep_until, timeout};

use super::mesh::Mesh;
use super::subsystem::Link;
use crate::context::{Directory, run_timer, unix_ms};
use crate::error::{self, Error};
use crate::session::RemoteGate as _;

/// Delay before retrying a failed watch.
const PAUSE: Duration = Duration::from_millis(200);
/// Timeout for writing a new list. Without a quorum, the current list stays.
const WRITE_TIMEOUT: Duration = Duration::from_secs(2);
/// Maximum random delay before a proposal, so that nodes don't all write at once.
const JITTER_MS: u64 = 200;

/// A directory that is partitioned among a list of owners.
pub(super) trait HasOwners: Directory {
    /// The list's key in the registry.
    const KEY: &'static str;

    /// The nodes that could be owners.
    fn candidates(nodes: &NodeTable) -> Vec<NodeId>;

    fn handle_nodes(&self, nodes: &NodeTable);

    /// Called under the lock when a link goes up or down.
    fn handle_link(state: &mut Self::State, now: Time, link: Link, is_up: bool);

    fn handle_view(&self, view: View);
}

/// Watches the list until the node stops. `first` is the Unix time in milliseconds; see [`Proposer::poll`].
async fn follow<D: HasOwners>(
    registry: Arc<dyn Registry>,
    mut nodes: watch::Receiver<Arc<NodeTable>>,
    directory: Weak<D>,
    first: u64,
) {
    let proposer = Proposer::default();
    let began = Instant::now();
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

/// The owner list as this node last read it.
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
    async fn read(&mut self) -> Result<Watch, RegistryError> {
        let (response, revision) =
            self.registry.range(KeyRange::key(D::KEY), 1, Consistency::Linearizable).await?;
        self.take_entry(response.entries.first());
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
            let proposing = sleep_until(due.unwrap_or(self.began));

            tokio::select! {
                changed = nodes.changed() => {
                    if changed.is_err() {
                        return Ok(());
                    }
                    let table = nodes.borrow_and_update().clone();
                    self.take_nodes(&table);
                }
                event = watch.next() => {
                    let event = event?;
                    let entry = if event.kind == EventKind::Put { Some(&event.entry) } else { None };
                    self.take_entry(entry);
                }
                () = proposing, if due.is_some() => self.propose().await,
            }
        }
    }

    fn take_nodes(&mut self, table: &NodeTable) {
        if let Some(directory) = self.directory.upgrade() {
            directory.handle_nodes(table);
        }
        self.proposer.handle_candidates(self.began.elapsed(), &D::candidates(table), jitter());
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
        // Don't apply the new list here. The watch reports it.
        let writing = write_view::<D>(&self.registry, &view, self.revision);
        if !matches!(timeout(WRITE_TIMEOUT, writing).await, Ok(Ok(()))) {
            tracing::debug!(key = D::KEY, "could not write a list of owners; trying again");
        }
    }
}

/// Reports the open links to a directory that is newer than they are. It must already receive link events.
pub(super) fn report_links<D: HasOwners>(mesh: &Mesh, directory: &D) {
    // Do this under the lock, so that a link that closes meanwhile isn't recorded as up.
    directory.with(|state, now| {
        let mut links: Vec<_> = mesh.links.linked_nodes().into_iter().map(Link::To).collect();
        for gate in mesh.gates.lock().values() {
            if gate.is_linked() {
                links.push(Link::From(gate.node()));
            }
        }

        for link in links {
            D::handle_link(state, now, link, true);
        }
    });
}

/// Starts a directory's background tasks.
pub(super) fn begin_directory<D: HasOwners>(mesh: &Mesh, directory: &Arc<D>) {
    let registry = mesh.links.relayed_registry();
    let nodes = mesh.links.subscribe();
    mesh.spawn_vital(follow(registry, nodes, Arc::downgrade(directory), unix_ms()));
    mesh.spawn_vital(run_timer(Arc::downgrade(directory)));
}

/// Raises the list's number without changing its nodes. Fails on a node that is cut off from the voters.
pub(super) async fn raise_view<D: HasOwners>(
    mesh: &Mesh,
    directory: Option<&D>,
    raise: Raise,
) -> error::Result<()> {
    let failed = || Error::unavailable("cannot raise the fencing tokens in the registry");
    let registry = mesh.links.relayed_registry();
    let raising = async {
        loop {
            // Read again after each write, because another node's write may have won.
            let entry = registry.get(D::KEY, Consistency::Linearizable).await?;
            let view = view_of(entry.as_ref());
            let Some(number) = raise.number(view.number) else { return Ok::<_, RegistryError>(view) };
            let revision = entry.map_or(0, |entry| entry.mod_revision);
            write_view::<D>(&registry, &View { number, ..view }, revision).await?;
        }
    };

    let raised = timeout(WRITE_TIMEOUT, raising).await.map_err(|late| failed().with_cause(late))?;
    let view = raised.map_err(|error| failed().with_cause(error))?;

    // Don't wait for the watch, because the caller requests a token next.
    if let Some(directory) = directory {
        directory.handle_view(view);
    }
    Ok(())
}

/// Writes a list if the stored one is still at `revision`, which is 0 if there is none.
async fn write_view<D: HasOwners>(
    registry: &Arc<dyn Registry>,
    view: &View,
    revision: u64,
) -> Result<(), RegistryError> {
    let nodes = view.nodes.iter().copied().map(u64::from).collect();
    put_if_unchanged(registry, D::KEY, Owners { view: view.number, nodes }.encode_to_vec(), revision).await
}

/// Compare-and-swap: writes a value if its key is still at `revision`, which is 0 for a missing key.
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

pub(super) async fn read_view<D: HasOwners>(registry: &impl Registry) -> Result<View, RegistryError> {
    Ok(view_of(registry.get(D::KEY, Consistency::Linearizable).await?.as_ref()))
}

/// Decodes a stored list. A malformed value counts as an empty list, which is then replaced.
fn view_of(entry: Option<&KeyValue>) -> View {
    let owners = entry.and_then(|entry| Owners::decode(entry.value.clone()).ok()).unwrap_or_default();
    View { number: owners.view, nodes: owners.nodes.into_iter().map(NodeId).collect() }
}

fn jitter() -> Duration {
    Duration::from_millis(fastrand::u64(0..JITTER_MS))
}
