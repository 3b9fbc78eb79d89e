//! Everything the playground has observed: its clients, the timeline, exchanges with web applications, and
//! the list of faults. No IO.
//!
//! Invariant: every list is bounded, and evicts its oldest entry when full.

use std::collections::{BTreeMap, HashMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use dunlin_wire::ClientSys;
use dunlin_wire::resume::client_of;
use parking_lot::{Mutex, MutexGuard};
use serde::Serialize;
use tokio::time::Instant;

use crate::playground::account::{Account, ClientState};
use crate::playground::event::{Event, Line, cut};
use crate::playground::observed::{Observed, Status};
use crate::playground::report::{Exchange, SessionLine};

pub(crate) type ClientId = u32;
/// A proxy connection's ID. IDs increase over time.
pub(crate) type ConnectionId = u64;

/// The `sys` field in which a simulated client identifies itself during the handshake.
pub(crate) const SIMULATED_FIELD: &str = "playground";

const LINES_MAX: usize = 10_000;
const EXCHANGES_MAX: usize = 50;
const FAULTS_MAX: usize = 50;

/// Maximum number of listed clients. Any others pass through the proxy unobserved.
const CLIENTS_MAX: usize = 250;

/// How long a real client stays listed after it leaves.
const LEFT_MS: u64 = 10_000;
/// How long it stays listed after losing its connection. This outlasts any fault.
const AWAY_MS: u64 = 180_000;

#[derive(Debug, Clone)]
pub(crate) struct SharedWorld(Arc<Mutex<World>>);

#[derive(Debug)]
pub(crate) struct World {
    began: Instant,
    /// The last ID of a client, line, exchange or fault.
    last_id: u32,
    real_count: u32,
    pub(crate) clients: BTreeMap<ClientId, Client>,
    /// Clients by source port, as the nodes see it.
    ports: HashMap<u16, ClientId>,
    pub(crate) lines: VecDeque<Stamped<(String, Line)>>,
    pub(crate) exchanges: VecDeque<Stamped<Exchange>>,
    pub(crate) faults: VecDeque<Stamped<FaultLine>>,
    /// Accounts of the faults in progress.
    accounts: BTreeMap<u32, Account>,
}

#[derive(Debug, Serialize)]
pub(crate) struct Stamped<T> {
    pub(crate) id: u32,
    pub(crate) at_ms: u64,
    pub(crate) value: T,
}

/// A fault, a node's error, or a notice.
#[derive(Debug, PartialEq, Eq, Serialize)]
pub(crate) struct FaultLine {
    /// The heading, such as the fault's description; `None` for a notice.
    action: Option<String>,
    /// `None` while the fault is in progress.
    sentence: Option<String>,
}

#[derive(Debug, Default)]
pub(crate) struct Client {
    pub(crate) name: String,
    /// The library of a real client; `None` for a simulated one.
    pub(crate) library: Option<String>,
    /// The ID that a real client sends in its handshakes.
    identity: Option<u64>,
    pub(crate) connection: ConnectionId,
    port: u16,
    pub(crate) network: Network,
    pub(crate) observed: Observed,
    /// The client's session, and the name of the node that holds it.
    pub(crate) session: Option<(SessionLine, String)>,
}

/// A client's network faults.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Network {
    /// Added in each direction.
    pub(crate) delay: Duration,
    pub(crate) is_lost: bool,
    /// Connections up to this one are reset.
    pub(crate) reset: ConnectionId,
    /// The connection that the proxy has stopped reading.
    pub(crate) stalled: Option<ConnectionId>,
}

impl SharedWorld {
    pub(crate) fn new() -> Self {
        Self(Arc::new(Mutex::new(World {
            began: Instant::now(),
            last_id: 0,
            real_count: 0,
            clients: BTreeMap::new(),
            ports: HashMap::new(),
            lines: VecDeque::new(),
            exchanges: VecDeque::new(),
            faults: VecDeque::new(),
            accounts: BTreeMap::new(),
        })))
    }

    pub(crate) fn lock(&self) -> MutexGuard<'_, World> {
        self.0.lock()
    }
}

impl Client {
    /// A simulated client always tries to return, but a real one without a connection may be a closed tab.
    fn is_present(&self) -> bool {
        self.library.is_none() || self.observed.status == Status::Connected
    }
}

impl World {
    pub(crate) fn now_ms(&self) -> u64 {
        u64::try_from(self.began.elapsed().as_millis()).unwrap_or(u64::MAX)
    }

    fn stamp<T>(&mut self, value: T) -> Stamped<T> {
        self.last_id = self.last_id.wrapping_add(1);
        Stamped { id: self.last_id, at_ms: self.now_ms(), value }
    }

    pub(crate) fn add_client(&mut self, name: String) -> ClientId {
        let Stamped { id, value, .. } = self.stamp(Client { name, ..Client::default() });
        self.clients.insert(id, value);
        id
    }

    /// Finds or adds the client that has sent a handshake.
    pub(crate) fn identify(&mut self, sys: &ClientSys) -> Option<ClientId> {
        if let Some(id) = sys.other.get(SIMULATED_FIELD) {
            return id.as_u64()?.try_into().ok();
        }

        let identity = client_of(sys).map(|(identity, _)| identity);
        let known = self.clients.iter().find(|(_, client)| identity.is_some() && client.identity == identity);
        if let Some((id, _)) = known {
            return Some(*id);
        }

        self.remove_departed();
        if self.clients.len() >= CLIENTS_MAX {
            return None;
        }

        self.real_count += 1;
        let id = self.add_client(format!("real-{}", self.real_count));
        let library = sys.kind.as_deref().or(sys.platform.as_deref()).unwrap_or("unknown library");
        let client = self.clients.get_mut(&id)?;
        client.identity = identity;
        client.library = Some(cut(library));
        Some(id)
    }

    /// Makes this the client's current connection, whose packets are observed.
    pub(crate) fn attach(&mut self, id: ClientId, connection: ConnectionId, port: u16) {
        self.observe(id, Observed::handle_loss);
        let Some(client) = self.clients.get_mut(&id) else { return };
        client.connection = connection;
        client.port = port;
        self.ports.insert(port, id);
    }

    /// Removes the real clients that have been gone for some time.
    pub(crate) fn remove_departed(&mut self) {
        let now_ms = self.now_ms();
        if !self.accounts.is_empty() {
            return;
        }
        self.clients.retain(|_, Client { library, identity, observed, .. }| {
            let may_return = identity.is_some() && observed.status == Status::Away;
            let is_recent = now_ms - observed.since_ms < if may_return { AWAY_MS } else { LEFT_MS };
            library.is_none() || is_recent || matches!(observed.status, Status::Connected)
        });
    }

    /// Removes a real client, unless it is connected. If it returns, it is listed under a new name.
    pub(crate) fn remove_absent(&mut self, id: ClientId) {
        self.clients.retain(|own, client| *own != id || client.is_present());
    }

    /// Returns the clients that a fault can affect.
    pub(crate) fn present_clients(&self) -> Vec<ClientId> {
        self.clients.iter().filter(|(_, client)| client.is_present()).map(|(id, _)| *id).collect()
    }

    /// Passes an input and the current time to a client's observer, and records the resulting events.
    pub(crate) fn observe(&mut self, id: ClientId, input: impl FnOnce(&mut Observed, u64) -> Vec<Event>) {
        let now_ms = self.now_ms();
        let Some(client) = self.clients.get_mut(&id) else { return };
        let mut events = input(&mut client.observed, now_ms);
        if client.library.is_none() {
            // A simulated client reports its own failures, including requests that it could not send.
            events.retain(|event| !matches!(event, Event::Failed { .. }));
        }
        for event in events {
            self.record(id, event);
        }
    }

    pub(crate) fn record(&mut self, id: ClientId, event: Event) {
        for account in self.accounts.values_mut() {
            account.record(id, &event);
        }
        if let Some(line) = self.clients.get(&id).map(|client| client.name.clone()).zip(event.into_line()) {
            let line = self.stamp(line);
            push(&mut self.lines, line, LINES_MAX);
        }
    }

    pub(crate) fn handle_sessions(&mut self, node: &str, sessions: &[SessionLine]) {
        for client in self.clients.values_mut() {
            if let Some(session) = sessions.iter().find(|session| session.port == Some(client.port)) {
                client.session = Some((session.clone(), node.to_owned()));
            }
        }
    }

    pub(crate) fn handle_closed_session(&mut self, port: u16, reason: String) {
        if let Some(id) = self.ports.get(&port) {
            self.record(*id, Event::SessionEnded(reason));
        }
    }

    pub(crate) fn add_exchange(&mut self, exchange: Exchange) {
        let exchange = self.stamp(exchange);
        push(&mut self.exchanges, exchange, EXCHANGES_MAX);
    }

    pub(crate) fn add_notice(&mut self, text: String) {
        let notice = self.stamp(FaultLine { action: None, sentence: Some(text) });
        push(&mut self.faults, notice, FAULTS_MAX);
    }

    /// Lists only an error's latest occurrence, so that a failing tick doesn't evict all other entries.
    pub(crate) fn add_error(&mut self, text: String) {
        let error = self.stamp(FaultLine { action: Some("Error".to_owned()), sentence: Some(text) });
        self.faults.retain(|listed| listed.value != error.value);
        push(&mut self.faults, error, FAULTS_MAX);
    }

    /// Lists a fault and starts tracking its effects on the given clients, except closed ones. Returns its
    /// ID.
    pub(crate) fn begin_fault(&mut self, action: String, clients: &[ClientId]) -> u32 {
        let fault = self.stamp(FaultLine { action: Some(action), sentence: None });
        let is_open =
            |id: &ClientId| self.client_state(*id).is_some_and(|it| !matches!(it.status, Status::Closed(_)));
        let id = fault.id;
        let account = Account::new(clients.iter().copied().filter(is_open));
        self.accounts.insert(id, account);
        push(&mut self.faults, fault, FAULTS_MAX);
        id
    }

    /// Whether every client affected by a fault has recovered or closed.
    pub(crate) fn is_settled(&self, fault: u32) -> bool {
        let clients = self.accounts.get(&fault).into_iter().flat_map(Account::clients);
        clients.filter_map(|id| self.client_state(id)).all(|client_state| client_state.is_settled())
    }

    pub(crate) fn end_fault(&mut self, fault: u32, remark: Option<String>) {
        let Some(account) = self.accounts.remove(&fault) else { return };
        let sentence = account.sentence(|id| self.client_state(id), remark);
        // Later faults must not wait for the rooms and channels that a client has given up.
        for (_, Client { observed, .. }) in
            self.clients.iter_mut().filter(|(id, _)| account.clients().any(|own| own == **id))
        {
            if observed.status == Status::Connected && self.accounts.is_empty() {
                observed.replicas.forget_stale();
                observed.subscriptions.forget_stale();
            }
        }
        if let Some(line) = self.faults.iter_mut().find(|line| line.id == fault) {
            line.value.sentence = Some(sentence);
        }
    }

    fn client_state(&self, id: ClientId) -> Option<ClientState<'_>> {
        let Client { name, library, identity, observed, .. } = self.clients.get(&id)?;
        let stale = observed.replicas.stale() + observed.subscriptions.stale();
        Some(ClientState {
            name,
            status: &observed.status,
            has_identity: library.is_none() || identity.is_some(),
            stale,
        })
    }
}

fn push<T>(list: &mut VecDeque<T>, entry: T, len_max: usize) {
    if list.len() == len_max {
        list.pop_front();
    }
    list.push_back(entry);
}
