//! This node as a member of a Go master: it registers, sends heartbeats, and is notified of other members.
//!
//! Each time a member registers, a Go master notifies all others, and they add another entry for it; a
//! removal deletes only one entry. A node therefore unregisters before registering, in case its previous
//! process is still registered.
//!
//! A node registers once, and again if the master's address briefly had no listener. A restarted master would
//! accept a heartbeat as a registration, but wouldn't notify other members. The node therefore sends a
//! heartbeat, unregisters, and registers, which leaves one entry for it on every node that the new master
//! knows. A nano 0.5.0 master doesn't support heartbeats, so with one the node registers again after every
//! lost connection.
//!
//! Invariants: a member stays known until the master reports its removal, even while there is no master; a
//! node is never a member of its own list.

use std::collections::BTreeMap;
use std::sync::Arc;

use dunlin_files::chain;
use dunlin_ids::NodeId;
use dunlin_links::bridge::LocalNode;
use dunlin_links::limits::{REDIAL_PAUSE_MIN, STOP_TIMEOUT};
use dunlin_registry::nodes::NodeRecord;
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::time::{MissedTickBehavior, interval, sleep, timeout};
use tonic::Code;

use crate::connection::{CallError, ConnectError, Connection};
use crate::convert;
use crate::limits::{CALL_TIMEOUT, NODES_MAX, REGISTER_PAUSE, REGISTER_TIMEOUT};
use crate::messages::{HeartbeatRequest, MemberInfo, RegisterRequest, UnregisterRequest};

/// A Go master's other members. Empty if there is no Go master.
#[derive(Debug)]
pub(crate) struct Membership {
    node: Arc<LocalNode>,
    me: MemberInfo,
    /// Records of the other members, by address.
    members: Mutex<BTreeMap<String, NodeRecord>>,
    /// The same records for subscribers.
    published: watch::Sender<Arc<Vec<NodeRecord>>>,
    /// Address of the master, once this node is registered.
    master: Mutex<Option<String>>,
}

impl Membership {
    pub(crate) fn new(node: Arc<LocalNode>) -> Self {
        let label = node.record.name.clone();
        let services = node.record.services.clone();
        let me = MemberInfo { label, service_addr: node.addr().to_owned(), services };
        Self {
            node,
            me,
            members: Mutex::default(),
            published: watch::Sender::default(),
            master: Mutex::default(),
        }
    }

    /// Subscribes to the other members' records.
    pub(crate) fn subscribe(&self) -> watch::Receiver<Arc<Vec<NodeRecord>>> {
        self.published.subscribe()
    }

    fn publish(&self, members: &BTreeMap<String, NodeRecord>) {
        self.published.send_replace(Arc::new(members.values().cloned().collect()));
    }

    /// Adds a member, or replaces one whose services changed. Duplicate notifications have no effect.
    pub(crate) fn handle_added(&self, info: &MemberInfo) {
        let mut members = self.members.lock();
        if self.insert(&mut members, info) {
            self.publish(&members);
        }
    }

    pub(crate) fn handle_removed(&self, addr: &str) {
        let mut members = self.members.lock();
        if members.remove(addr).is_some() {
            self.publish(&members);
        }
    }

    /// Adds the members in the response to a registration. A restarted master may not know all of them yet,
    /// so none is removed.
    fn handle_registered(&self, infos: &[MemberInfo]) {
        let mut members = self.members.lock();
        for info in infos {
            self.insert(&mut members, info);
        }
        self.publish(&members);
    }

    fn insert(&self, members: &mut BTreeMap<String, NodeRecord>, info: &MemberInfo) -> bool {
        let addr = info.service_addr.clone();
        if addr.is_empty() || addr == self.me.service_addr {
            return false;
        }
        let known = members.get(&addr);
        if known.is_none() && members.len() >= NODES_MAX {
            tracing::warn!(addr, "ignored a member of the Go master: too many members");
            return false;
        }
        let is_same = known.is_some_and(|known| convert::member_info(known).as_ref() == Some(info));
        if !is_same {
            // A node whose services changed is a new process.
            members.insert(addr, convert::record(NodeId(fastrand::u64(1..)), info, ""));
        }
        !is_same
    }

    /// Unregisters this node.
    pub(crate) async fn leave(&self) {
        let Some(master) = self.master.lock().take() else { return };
        let unregistering = async {
            let connection = self.connect(&master).await.ok()?;
            self.unregister(&connection).await.ok()
        };
        if !matches!(timeout(STOP_TIMEOUT, unregistering).await, Ok(Some(()))) {
            tracing::warn!(master, "cannot unregister from the Go master");
        }
    }

    async fn connect(&self, master: &str) -> Result<Connection, ConnectError> {
        Connection::open(&self.node.connector, &self.node.tasks, master).await
    }

    async fn unregister(&self, connection: &Connection) -> Result<(), CallError> {
        let request = UnregisterRequest { service_addr: self.me.service_addr.clone() };
        connection.within(REGISTER_TIMEOUT, connection.master().unregister(request)).await.map(drop)
    }

    async fn register(&self, connection: &Connection) -> Result<(), CallError> {
        let request = RegisterRequest { member_info: Some(self.me.clone()) };
        let registered = connection.within(REGISTER_TIMEOUT, connection.master().register(request)).await?;
        self.handle_registered(&registered.members);
        Ok(())
    }

    async fn send_heartbeat(&self, connection: &Connection) -> Result<(), CallError> {
        let request = HeartbeatRequest { member_info: Some(self.me.clone()) };
        connection.within(CALL_TIMEOUT, connection.master().heartbeat(request)).await.map(drop)
    }
}

/// Whether the master knows this node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum RegistrationState {
    /// The master knows at most a previous process of this node.
    None,
    Current,
    /// This node was registered with the master's previous process.
    Lost,
}

/// Keeps this node registered until it stops.
pub(crate) async fn run(membership: Arc<Membership>, master: String) {
    let stop = membership.node.stop.clone();
    let running = async {
        let mut registration = RegistrationState::None;
        loop {
            let mut pause = REGISTER_PAUSE;
            match membership.connect(&master).await {
                Ok(connection) => {
                    registration = run_connection(&membership, &master, &connection, registration).await;
                    if registration == RegistrationState::Current {
                        // Reconnecting immediately shows whether anything is still listening.
                        pause = REDIAL_PAUSE_MIN;
                    }
                }
                Err(error) => {
                    tracing::warn!(master, error = chain(&error), "cannot connect to the Go master");
                    if error.is_refused() && registration == RegistrationState::Current {
                        registration = RegistrationState::Lost;
                    }
                }
            }
            sleep(pause).await;
        }
    };

    stop.run_until_cancelled(running).await;
}

/// Registers this node if necessary, and sends heartbeats until the connection closes. Returns the final
/// registration state.
async fn run_connection(
    membership: &Membership,
    master: &str,
    connection: &Connection,
    registration: RegistrationState,
) -> RegistrationState {
    if registration != RegistrationState::Current {
        // A master that doesn't know this node or doesn't support heartbeats rejects these two calls, leaving
        // nothing to undo.
        if registration == RegistrationState::Lost {
            membership.send_heartbeat(connection).await.ok();
        }
        membership.unregister(connection).await.ok();
        if let Err(error) = membership.register(connection).await {
            tracing::warn!(master, error = chain(&error), "cannot register with the Go master");
            return registration;
        }
        *membership.master.lock() = Some(master.to_owned());
        tracing::info!(master, members = membership.members.lock().len(), "registered with the Go master");
    }

    let mut heartbeats = interval(membership.node.config.nano_heartbeat);
    heartbeats.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut has_heartbeats = true;
    loop {
        tokio::select! {
            () = connection.closed() => {
                return if has_heartbeats { RegistrationState::Current } else { RegistrationState::Lost };
            }
            _ = heartbeats.tick(), if has_heartbeats => match membership.send_heartbeat(connection).await {
                Err(CallError::Rejected(status)) if status.code() == Code::Unimplemented => has_heartbeats = false,
                Err(error @ CallError::Rejected(_)) => {
                    tracing::warn!(master, error = chain(&error), "the Go master rejected a heartbeat");
                }
                Err(_) => return RegistrationState::Current,
                Ok(()) => {}
            },
        }
    }
}
