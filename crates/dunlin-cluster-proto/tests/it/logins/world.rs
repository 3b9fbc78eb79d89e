//! Simulated nodes with their registry and users. Deterministic for a given seed.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use dunlin_cluster_proto::Time;
use dunlin_cluster_proto::directory::Placement;
use dunlin_cluster_proto::logins::{Directory, Login, LoginId, LoginKey, LoginOptions, Message, Output};
use dunlin_ids::{NodeId, SessionId};
use fastrand::Rng;

use super::checks::{Conditions, Logins, State};
use super::fault::Fault;
use crate::Verdict;
use crate::network::{Network, News};
use crate::registry::{Reader, Registry, Renewal};

const USERS: usize = 5;
/// How long nodes have to find each other.
const START_MS: u64 = 3_000;
/// How long users log in and out while faults happen.
const BUSY_MS: u64 = 20_000;

/// The faults of a simulation.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Trouble {
    /// Nodes join.
    Joins,
    /// Nodes join and crash.
    Crashes,
    /// Nodes join and crash, and some are temporarily partitioned from the others and the registry.
    Splits,
}

/// A node of the cluster.
struct Node {
    directory: Directory,
    reader: Reader,
}

/// The simulated cluster.
pub(crate) struct World {
    rng: Rng,
    now: u64,
    trouble: Trouble,
    fault: Option<Fault>,
    nodes: BTreeMap<NodeId, Node>,
    last_node: NodeId,
    network: Network<Message>,
    /// Nodes that cannot reach the others and the registry.
    apart: BTreeSet<NodeId>,
    registry: Registry,
    logins: Logins,
    /// Each session's latest request, for the fault that accepts a stale response.
    requests: BTreeMap<(NodeId, u64), SessionId>,
    newest_requests: BTreeMap<SessionId, u64>,
}

impl World {
    pub(crate) fn new(seed: u64, trouble: Trouble, fault: Option<Fault>) -> Self {
        let network = Network::new(fault == Some(Fault::OrderLost));
        let mut world = Self {
            rng: Rng::with_seed(seed),
            now: 1_000,
            trouble,
            fault,
            nodes: BTreeMap::new(),
            last_node: NodeId(0),
            network,
            apart: BTreeSet::new(),
            registry: Registry::default(),
            logins: Logins::default(),
            requests: BTreeMap::new(),
            newest_requests: BTreeMap::new(),
        };
        (0..3).for_each(|_| world.start_node());
        world
    }

    /// Runs the simulation to completion. Returns the number of displaced sessions.
    pub(crate) fn run(mut self) -> Verdict<u64> {
        self.advance_by(START_MS, 50, |_| Ok(()))?;
        self.advance_by(BUSY_MS, 40, Self::act)?;
        self.apart.clear();
        // Differences between tables are repaired by the second check.
        let rest_ms = if self.trouble == Trouble::Joins { 8_000 } else { 40_000 };
        self.advance_by(rest_ms, 100, |_| Ok(()))?;
        self.logins.check_rest(&self.known())?;
        for session in self.logins.sessions.keys().copied().collect::<Vec<_>>() {
            self.end(session)?;
        }
        self.advance_by(3_000, 100, |_| Ok(()))?;
        self.logins.check_rest(&self.known())?;
        let repairs: u64 = self.nodes.values().map(|node| node.directory.repairs()).sum();
        if repairs > 0 && self.trouble == Trouble::Joins {
            return Err(format!("{repairs} repairs without a fault"));
        }
        Ok(self.nodes.values().map(|node| node.directory.displaced()).sum())
    }

    fn advance_by(&mut self, ms: u64, step_ms: u64, act: impl Fn(&mut Self) -> Verdict) -> Verdict {
        let end = self.now + ms;
        while self.now < end {
            self.now += self.rng.u64(1..step_ms);
            self.step()?;
            act(self)?;
            self.settle()?;
        }
        Ok(())
    }

    fn time(&self) -> Time {
        Duration::from_millis(self.now)
    }

    /// The sessions that owners have, by session.
    fn known(&self) -> BTreeMap<SessionId, (LoginKey, NodeId)> {
        let sessions = self.nodes.values().flat_map(|node| node.directory.sessions());
        sessions.map(|(key, place)| (place.session, (key.clone(), place.gate))).collect()
    }

    fn has(&self, fault: Fault) -> bool {
        self.fault == Some(fault)
    }

    fn start_node(&mut self) {
        self.last_node.0 += 1;
        let directory = Directory::new(self.last_node);
        let node = Node { directory, reader: Reader::default() };
        self.nodes.insert(self.last_node, node);
        self.registry.announce(self.last_node, self.now);
    }

    /// Advances the time, and delivers what is due.
    fn step(&mut self) -> Verdict {
        let nodes: Vec<NodeId> = self.nodes.keys().copied().collect();
        let (alive, apart) = (&self.nodes, &self.apart);
        let reach = |one: NodeId, other: NodeId| {
            alive.contains_key(&one)
                && alive.contains_key(&other)
                && apart.contains(&one) == apart.contains(&other)
        };
        let news = self.network.advance(&nodes, self.now, &mut self.rng, reach);
        for news in news {
            self.take_news(news);
            self.settle()?;
        }
        for node in nodes {
            self.look(node);
            let now = self.time();
            let directory = &mut self.node(node).directory;
            if directory.next_timeout().is_some_and(|at| at <= now) {
                directory.handle_timeout(now);
            }
            self.settle()?;
        }
        let is_over = |state| matches!(state, State::Ending(at) if at <= self.now);
        let over = self.logins.sessions.iter().filter(|(_, session)| is_over(session.state));
        for session in over.map(|(session, _)| *session).collect::<Vec<_>>() {
            self.end(session)?;
        }
        self.settle()
    }

    fn node(&mut self, node: NodeId) -> &mut Node {
        self.nodes.get_mut(&node).unwrap()
    }

    fn take_news(&mut self, news: News<Message>) {
        let now = self.time();
        match news {
            News::Message { to, from, message } => {
                let message = self.changed(to, message);
                self.with(to, |node| node.handle_message(now, from, message));
            }
            News::Link { node, owner, is_up } => self.with(node, |node| node.handle_link(now, owner, is_up)),
            News::GateLink { node, gate, is_up } => {
                self.with(node, |node| node.handle_gate_link(now, gate, is_up));
            }
            News::GateLost { .. } if self.has(Fault::DeadGateKept) => {}
            News::GateLost { node, gate } => self.with(node, |node| node.handle_gate_lost(now, gate)),
        }
    }

    /// Calls a node if it is running.
    fn with(&mut self, node: NodeId, tell: impl FnOnce(&mut Directory)) {
        if let Some(node) = self.nodes.get_mut(&node) {
            tell(&mut node.directory);
        }
    }

    /// Applies the injected fault, which may alter the message.
    fn changed(&self, to: NodeId, message: Message) -> Message {
        match message {
            Message::Logout(id) | Message::Displaced(id) if self.has(Fault::LogoutByUser) => {
                let owner = self.nodes.get(&to).map(|node| &node.directory);
                let mut sessions = owner.into_iter().flat_map(Directory::sessions);
                let holder = sessions.find(|(key, _)| **key == id.key).map(|(_, place)| place.session);
                Message::Logout(LoginId { session: holder.unwrap_or(id.session), ..id })
            }
            Message::LoginResult(mut result) if self.has(Fault::OldResponseTaken) => {
                let session = self.requests.get(&(to, result.id));
                result.id = session
                    .and_then(|session| self.newest_requests.get(session))
                    .copied()
                    .unwrap_or(result.id);
                Message::LoginResult(result)
            }
            Message::Report(mut report) if self.has(Fault::NotReported) => {
                report.entries.clear();
                Message::Report(report)
            }
            message => message,
        }
    }

    /// Lets a node read the registry from time to time.
    fn look(&mut self, id: NodeId) {
        if self.apart.contains(&id) {
            return;
        }
        let now = self.time();
        let skips = self.trouble == Trouble::Splits && self.rng.u8(..) < 30;
        let Some(node) = self.nodes.get_mut(&id) else { return };
        let renewal = Renewal { node: id, is_up: true, skips };
        let Some(look) = self.registry.look(renewal, &mut node.reader, self.now, &mut self.rng) else {
            return;
        };
        node.directory.handle_gates(now, &look.records.into_keys().collect());
        if let Some(view) = look.view {
            node.directory.handle_view(now, &Arc::new(Placement::new(view)));
        }
    }

    /// Handles the outputs of all nodes.
    fn settle(&mut self) -> Verdict {
        for id in self.nodes.keys().copied().collect::<Vec<_>>() {
            while let Some(output) = self.node(id).directory.poll_output() {
                self.take_output(id, output)?;
            }
        }
        Ok(())
    }

    fn take_output(&mut self, node: NodeId, output: Output) -> Verdict {
        let has_one_view =
            self.now > self.registry.view_changed_at + 1_000 && self.trouble != Trouble::Splits;
        match output {
            Output::Send { to, message } => self.send(node, to, message),
            Output::Finished { session, outcome } => {
                let is_calm = self.trouble == Trouble::Joins;
                self.logins.finish(session, outcome, self.now, Conditions { is_calm, has_one_view })?;
            }
            Output::Renewed { session, token } => self.logins.take_token(session, token, has_one_view)?,
            Output::End { session } => {
                let is_slow = self.trouble != Trouble::Joins && self.rng.u8(..) < 20;
                let ends_at = self.now + self.rng.u64(0..if is_slow { 5_000 } else { 500 });
                self.logins.displace(session, ends_at)?;
                if self.has(Fault::EndedEarly) {
                    let now = self.time();
                    self.node(node).directory.log_out(now, session);
                }
            }
        }
        Ok(())
    }

    fn send(&mut self, from: NodeId, to: NodeId, message: Message) {
        if let Message::Login(request) = &message {
            self.requests.insert((from, request.id), request.login.session);
            self.newest_requests.insert(request.login.session, request.id);
        }
        let is_lost = match &message {
            Message::Displace(_) => self.has(Fault::DisplaceLost),
            Message::Logout(id) => {
                let session = self.logins.sessions.get(&id.session);
                self.has(Fault::LogoutLost)
                    && session.is_some_and(|session| session.state == State::LoggingIn)
            }
            _ => false,
        };
        if !is_lost {
            self.network.send((from, to), message, self.now, &mut self.rng);
        }
    }

    /// Ends a session.
    fn end(&mut self, session: SessionId) -> Verdict {
        let now = self.time();
        let Some(gate) = self.logins.sessions.get_mut(&session).map(|session| {
            session.is_over = true;
            session.gate
        }) else {
            return Ok(());
        };
        self.node(gate).directory.log_out(now, session);
        // The messages about its end are sent while the session is still known.
        while let Some(output) = self.node(gate).directory.poll_output() {
            self.take_output(gate, output)?;
        }
        self.logins.sessions.remove(&session);
        Ok(())
    }

    /// Users log in and out, and nodes start and crash.
    fn act(&mut self) -> Verdict {
        let nodes: Vec<NodeId> = self.nodes.keys().copied().collect();
        let gate = nodes[self.rng.usize(..nodes.len())];
        if self.rng.u8(..) < 50 {
            self.log_in(gate);
        }
        let sessions: Vec<SessionId> = self.logins.sessions.keys().copied().collect();
        if self.rng.u8(..) < 25 && !sessions.is_empty() {
            let session = sessions[self.rng.usize(..sessions.len())];
            self.end(session)?;
        }
        self.settle()?;
        match (self.trouble, self.rng.u16(..1_000)) {
            (_, 0..4) if nodes.len() < 6 => self.start_node(),
            (Trouble::Crashes | Trouble::Splits, 4..7) if nodes.len() > 1 => self.crash(gate),
            (Trouble::Splits, 7..12) => {
                self.apart = nodes.into_iter().filter(|_| self.rng.u8(..) < 80).collect();
            }
            (Trouble::Splits, 12..20) => self.apart.clear(),
            _ => {}
        }
        Ok(())
    }

    fn log_in(&mut self, gate: NodeId) {
        let now = self.time();
        let key = LoginKey::new(format!("user-{}", self.rng.usize(..USERS)), "");
        // Each login is a new client's first connection. A client without an ID is delayed if it displaces
        // others too often.
        let client = if self.rng.u8(..) < 10 { 0 } else { self.rng.u64(1..) };
        let session = self.logins.begin(gate, &key, client != 0, self.now);
        let login = Login { key, session, client, connection: 1 };
        let options = LoginOptions { waits_for_displaced: true, is_strict: false };
        self.node(gate).directory.log_in(now, login, options);
    }

    fn crash(&mut self, node: NodeId) {
        self.nodes.remove(&node);
        self.apart.remove(&node);
        self.logins.sessions.retain(|_, session| session.gate != node);
    }
}
