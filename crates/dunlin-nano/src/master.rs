//! nano's `Master` service. Go nodes register with this node, and each gets a leased record in the registry.
//!
//! Newer Go nodes send heartbeats but nano 0.5.0 doesn't, so this node also probes them. A Go node is removed
//! as soon as nothing listens at its address, or after four heartbeat intervals of silence. If this node
//! crashes, its Go nodes' records stay in the registry for that long. Its next process at the same address
//! adopts them, along with any unregistered Go node that sends a heartbeat.
//!
//! Invariant: a registration neither waits for other Go nodes nor fails because of them; each is notified by
//! its own task.

use std::collections::{BTreeSet, HashMap};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use dunlin_files::chain;
use dunlin_ids::NodeId;
use dunlin_links::bridge::{LocalNode, address, redial_backoff};
use dunlin_links::limits::HELLO_TIMEOUT;
use dunlin_registry::Registry;
use dunlin_registry::nodes::{Announced, NodeRecord, NodeTable};
use parking_lot::Mutex;
use tokio::sync::{Notify, watch};
use tokio::time::{Instant, MissedTickBehavior, interval, sleep, sleep_until, timeout};
use tonic::{Request, Response, Status};

use crate::connection::{CallError, Connection};
use crate::convert;
use crate::generated::master_server::{Master as MasterService, MasterServer};
use crate::limits::{ANNOUNCE_TIMEOUT, MEMBER_LEN_MAX, MEMBERS_LEN_MAX, NODES_MAX, REGISTER_TIMEOUT};
use crate::member_table::{MemberTable, Members, visible_members};
use crate::messages::{
    HeartbeatRequest, HeartbeatResponse, MemberInfo, RegisterRequest, RegisterResponse, UnregisterRequest,
    UnregisterResponse,
};

/// Heartbeat intervals of silence after which a Go node is removed.
const INTERVALS_MAX: u32 = 4;

/// Probes per Go node per heartbeat interval.
const PROBES: u32 = 3;

/// Timeout for notifying Go nodes that this node is leaving.
const LEAVE_TIMEOUT: Duration = Duration::from_millis(500);

/// This node as a master.
#[derive(Debug)]
pub(crate) struct Master {
    node: Arc<LocalNode>,
    registry: OnceLock<RegistryAccess>,
    members: Mutex<MemberTable>,
    /// Records of the registered Go nodes, by address. Locked while a node registers or leaves.
    records: tokio::sync::Mutex<HashMap<String, (NodeId, Announced)>>,
    is_leaving: AtomicBool,
    /// Notified when the visible members change but the node table doesn't.
    changed: Notify,
}

/// The registry, as soon as this node has a record there.
#[derive(Debug)]
struct RegistryAccess {
    registry: Arc<dyn Registry>,
    nodes: watch::Receiver<Arc<NodeTable>>,
}

/// The gRPC service for the node's port.
pub(crate) fn service(master: Arc<Master>) -> MasterServer<impl MasterService> {
    MasterServer::new(Service(master))
        .max_decoding_message_size(MEMBER_LEN_MAX)
        .max_encoding_message_size(MEMBERS_LEN_MAX)
}

struct Service(Arc<Master>);

#[tonic::async_trait]
impl MasterService for Service {
    async fn register(
        &self,
        request: Request<RegisterRequest>,
    ) -> Result<Response<RegisterResponse>, Status> {
        let info = checked(request.into_inner().member_info)?;
        let members = self.run_to_end(|master| async move { master.register(&info).await }).await?;
        Ok(Response::new(RegisterResponse { members }))
    }

    async fn unregister(
        &self,
        request: Request<UnregisterRequest>,
    ) -> Result<Response<UnregisterResponse>, Status> {
        let addr = request.into_inner().service_addr;
        self.run_to_end(|master| async move {
            master.unregister(&addr).await;
            Ok(())
        })
        .await?;
        Ok(Response::new(UnregisterResponse {}))
    }

    async fn heartbeat(
        &self,
        request: Request<HeartbeatRequest>,
    ) -> Result<Response<HeartbeatResponse>, Status> {
        let info = checked(request.into_inner().member_info)?;
        self.run_to_end(|master| async move { master.handle_heartbeat(&info).await }).await?;
        Ok(Response::new(HeartbeatResponse {}))
    }
}

impl Service {
    /// Runs work in its own task, so that it completes even if the caller disconnects.
    async fn run_to_end<T, F>(&self, work: impl FnOnce(Arc<Master>) -> F) -> Result<T, Status>
    where
        T: Send + 'static,
        F: Future<Output = Result<T, Status>> + Send + 'static,
    {
        let done = self.0.node.tasks.spawn(work(self.0.clone())).await;
        done.unwrap_or_else(|_| Err(Status::unavailable("the node is stopping")))
    }
}

fn checked(info: Option<MemberInfo>) -> Result<MemberInfo, Status> {
    match info {
        Some(info) if !info.service_addr.is_empty() => Ok(info),
        _ => Err(Status::invalid_argument("the request has no node address")),
    }
}

impl Master {
    pub(crate) fn new(node: Arc<LocalNode>) -> Arc<Self> {
        let members = Mutex::new(MemberTable::new(node.config.nano_heartbeat * INTERVALS_MAX));
        Arc::new(Self {
            node,
            registry: OnceLock::new(),
            members,
            records: tokio::sync::Mutex::default(),
            is_leaving: AtomicBool::new(false),
            changed: Notify::new(),
        })
    }

    /// Adopts the Go nodes of this node's previous process, then starts accepting registrations.
    pub(crate) fn start(
        self: &Arc<Self>,
        registry: Arc<dyn Registry>,
        nodes: watch::Receiver<Arc<NodeTable>>,
    ) {
        let table = nodes.borrow().clone();
        // Called once.
        self.registry.set(RegistryAccess { registry, nodes }).ok();

        let is_mine =
            |node: &&NodeRecord| convert::is_nano(node) && convert::master_of(node) == Some(self.node.addr());
        let mine: Vec<MemberInfo> = table.iter().filter(is_mine).filter_map(convert::member_info).collect();
        let master = self.clone();
        let adopting = async move {
            for info in mine {
                if let Err(status) = master.handle_heartbeat(&info).await {
                    tracing::warn!(node = info.label, %status, "cannot take over a nano node");
                }
            }
        };
        self.node.tasks.spawn(self.node.stop.clone().run_until_cancelled_owned(adopting));
    }

    fn registry(&self) -> Result<&RegistryAccess, Status> {
        let is_over = self.is_leaving.load(Ordering::Acquire) || self.node.stop.is_cancelled();
        match self.registry.get() {
            Some(registry) if !is_over => Ok(registry),
            _ => Err(Status::unavailable("the node is starting or stopping")),
        }
    }

    fn visible(&self, registry: &RegistryAccess) -> Members {
        visible_members(&registry.nodes.borrow(), &self.node.record, self.is_leaving.load(Ordering::Acquire))
    }

    async fn register(self: &Arc<Self>, info: &MemberInfo) -> Result<Vec<MemberInfo>, Status> {
        let registry = self.registry()?;
        let addr = &info.service_addr;
        let mut records = self.records.lock().await;
        if let Some((_, previous)) = records.remove(addr) {
            // The sessions of the previous process end before those of the new one begin.
            withdraw(addr, previous).await;
        }
        let id = NodeId(fastrand::u64(1..));
        let announced = self.announce(registry, id, info).await?;
        let members = self.members.lock().handle_register(now(), addr, id, &self.visible(registry));
        tracing::info!(node = info.label, addr, "a nano node registered");
        self.keep(&mut records, addr, id, announced);
        Ok(members)
    }

    async fn unregister(&self, addr: &str) {
        let record = self.records.lock().await.remove(addr);
        if let Some((id, announced)) = record {
            self.members.lock().remove(addr, id);
            self.changed.notify_waiters();
            tracing::info!(addr, "a nano node left");
            withdraw(addr, announced).await;
        }
    }

    async fn handle_heartbeat(self: &Arc<Self>, info: &MemberInfo) -> Result<(), Status> {
        let addr = &info.service_addr;
        if self.members.lock().handle_alive(now(), addr) {
            return Ok(());
        }

        let registry = self.registry()?;
        let mut records = self.records.lock().await;
        // Another call may have taken the node over while this one waited for the lock.
        if self.members.lock().handle_alive(now(), addr) {
            return Ok(());
        }

        let known = records_at(&registry.nodes.borrow(), addr).next().map(|node| node.id);
        let id = NodeId(known.unwrap_or_else(|| fastrand::u64(1..)));
        let announced = self.announce(registry, id, info).await?;

        // Until the table has this record, it shows the previous master, to which this one would yield.
        let is_own = |node: &NodeRecord| convert::master_of(node) == Some(self.node.addr());
        let mut nodes = registry.nodes.clone();
        timeout(ANNOUNCE_TIMEOUT, nodes.wait_for(|nodes| nodes.get(id).is_some_and(is_own))).await.ok();

        self.members.lock().handle_adopted(now(), addr, id, &self.visible(registry));
        tracing::info!(node = info.label, addr, "took over a nano node that had registered before");
        self.keep(&mut records, addr, id, announced);
        Ok(())
    }

    async fn announce(
        &self,
        registry: &RegistryAccess,
        id: NodeId,
        info: &MemberInfo,
    ) -> Result<Announced, Status> {
        if self.members.lock().len() >= NODES_MAX {
            return Err(Status::resource_exhausted("too many nano nodes"));
        }
        let addr = Some(&*info.service_addr);
        let is_dunlin = |node: &NodeRecord| !convert::is_nano(node) && address(node) == addr;
        if addr == Some(self.node.addr()) || registry.nodes.borrow().iter().any(is_dunlin) {
            return Err(Status::already_exists("the address belongs to a dunlin node"));
        }

        let record = convert::record(id, info, self.node.addr());
        let ttl = self.node.config.nano_heartbeat * INTERVALS_MAX;
        let announcing = Announced::announce(registry.registry.clone(), record, ttl);
        match timeout(ANNOUNCE_TIMEOUT, announcing).await {
            Ok(Ok(announced)) => Ok(announced),
            Ok(Err(error)) => {
                tracing::warn!(addr, error = chain(&error), "cannot store a nano node's registry record");
                Err(Status::unavailable("the registry rejected the node's record"))
            }
            Err(_) => Err(Status::unavailable("the registry request timed out")),
        }
    }

    /// Keeps a registered node in the table, with a task that watches and notifies it.
    fn keep(
        self: &Arc<Self>,
        records: &mut HashMap<String, (NodeId, Announced)>,
        addr: &str,
        id: NodeId,
        announced: Announced,
    ) {
        records.insert(addr.to_owned(), (id, announced));
        let ids = |registry: &RegistryAccess| {
            records_at(&registry.nodes.borrow(), addr).map(NodeRecord::node_id).collect()
        };
        let previous_records = self.registry.get().map(ids).unwrap_or_default();
        let member = Member { addr: addr.to_owned(), id, previous_records };
        let running = run(self.clone(), member);
        self.node.tasks.spawn(self.node.stop.clone().run_until_cancelled_owned(running));
    }

    /// Notifies all registered nodes that this node is leaving. Their records stay until they expire, because
    /// its next process may adopt them.
    pub(crate) async fn leave(&self) {
        self.is_leaving.store(true, Ordering::Release);
        self.changed.notify_waiters();
        let Some(registry) = self.registry.get() else { return };
        let notifying = async {
            while !self.are_notified(&self.visible(registry)) {
                sleep(LEAVE_TIMEOUT / 20).await;
            }
        };
        // A node that isn't notified in time will find that nothing is listening here.
        timeout(LEAVE_TIMEOUT, notifying).await.ok();
    }

    fn are_notified(&self, visible: &Members) -> bool {
        let members = self.members.lock();
        members.iter().all(|(addr, id)| members.next_change(addr, id, visible).is_none())
    }
}

fn now() -> std::time::Instant {
    Instant::now().into_std()
}

async fn withdraw(addr: &str, announced: Announced) {
    if !matches!(timeout(REGISTER_TIMEOUT, announced.withdraw()).await, Ok(Ok(()))) {
        tracing::warn!(addr, "cannot remove a nano node's registry record; it will expire with its lease");
    }
}

/// The records of Go nodes at an address.
fn records_at<'a>(table: &'a NodeTable, addr: &'a str) -> impl Iterator<Item = &'a NodeRecord> {
    table.iter().filter(move |node| convert::is_nano(node) && address(node) == Some(addr))
}

/// A Go node that has registered here.
struct Member {
    addr: String,
    id: NodeId,
    /// Records with its address from before its registration.
    previous_records: BTreeSet<NodeId>,
}

impl Member {
    /// Whether it has registered with another dunlin node since. `addr` is the address of this node.
    fn has_other_master(&self, table: &NodeTable, addr: &str) -> bool {
        records_at(table, &self.addr).any(|node| match self.id == node.id {
            true => convert::master_of(node).is_some_and(|master| master != addr),
            false => !self.previous_records.contains(&node.node_id()),
        })
    }
}

/// Watches and notifies a member until it is gone, and then removes it.
async fn run(master: Arc<Master>, member: Member) {
    run_connections(&master, &member).await;
    let addr = &member.addr;
    let id = member.id;
    let record = {
        let mut records = master.records.lock().await;
        master.members.lock().remove(addr, id);
        let is_current = records.get(addr).is_some_and(|(current, _)| *current == id);
        if is_current { records.remove(addr) } else { None }
    };
    if let Some((_, announced)) = record {
        withdraw(addr, announced).await;
    }
}

/// Keeps reconnecting to a member until it is gone.
async fn run_connections(master: &Master, member: &Member) {
    let node = &master.node;
    let addr = &*member.addr;
    let mut backoff = redial_backoff();
    let mut rejected_since: Option<Instant> = None;

    loop {
        let Some(expires_at) = master.members.lock().expires_at(addr, member.id) else { return };
        let has_other_master =
            |registry: &RegistryAccess| member.has_other_master(&registry.nodes.borrow(), node.addr());
        if master.registry.get().is_some_and(has_other_master) {
            return tracing::info!(addr, "a nano node registered with another master");
        }
        if expires_at <= now() {
            return tracing::warn!(addr, "removed a nano node that stopped responding");
        }

        match Connection::open(&node.connector, &node.tasks, addr).await {
            Ok(connection) => {
                rejected_since = None;
                if run_connection(master, member, &connection).await {
                    backoff.reset();
                }
            }
            Err(error) if error.is_refused() => {
                let since = *rejected_since.get_or_insert_with(Instant::now);
                if since.elapsed() >= node.config.timing.comeback {
                    return tracing::warn!(addr, "removed a nano node: no process listens at its address");
                }
            }
            Err(error) => {
                rejected_since = None;
                tracing::debug!(addr, error = chain(&error), "cannot connect to a nano node");
            }
        }

        sleep(backoff.pause(fastrand::f64())).await;
    }
}

/// Watches and notifies a member on one connection, until it ends or the member is gone. Returns `false` if a
/// notification has failed.
async fn run_connection(master: &Master, member: &Member, connection: &Connection) -> bool {
    let addr = &*member.addr;
    let id = member.id;
    let Some(registry) = master.registry.get() else { return false };
    let mut nodes = registry.nodes.clone();
    let mut probes = interval(master.node.config.nano_heartbeat / PROBES);
    probes.set_missed_tick_behavior(MissedTickBehavior::Delay);

    loop {
        // Enabled before the members are compared, so that no change is missed.
        let changed = master.changed.notified();
        tokio::pin!(changed);
        changed.as_mut().enable();
        if member.has_other_master(&nodes.borrow_and_update(), master.node.addr()) {
            return true;
        }
        let Some(expires_at) = master.members.lock().expires_at(addr, id) else { return true };
        if expires_at <= now() {
            return true;
        }

        let change = master.members.lock().next_change(addr, id, &master.visible(registry));
        if let Some(change) = change {
            let notified = connection.notify(change.clone()).await;
            master.members.lock().handle_notified(addr, id, &change, notified.is_ok());
            if let Err(error) = notified {
                tracing::warn!(addr, error = chain(&error), "cannot notify a nano node of a change");
                return false;
            }
            master.members.lock().handle_alive(now(), addr);
            continue;
        }

        tokio::select! {
            () = connection.closed() => return true,
            () = &mut changed => {}
            changed = nodes.changed() => if changed.is_err() {
                return true;
            },
            () = sleep_until(Instant::from_std(expires_at)) => return true,
            _ = probes.tick() => match connection.probe(HELLO_TIMEOUT).await {
                Ok(()) => drop(master.members.lock().handle_alive(now(), addr)),
                Err(CallError::TimedOut) => {}
                Err(_) => return true,
            },
        }
    }
}
