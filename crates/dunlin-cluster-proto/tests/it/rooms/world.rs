//! Simulated nodes with rooms, and the sessions that enter them. Deterministic for a given seed.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use dunlin_cluster_proto::Time;
use dunlin_cluster_proto::directory::Placement;
use dunlin_cluster_proto::rooms::{
    FindMode, Found, HostOffer, Hosts, OpenError, RoomId, RoomKey, RoomMessage, RoomOutput, RoomToken,
};
use dunlin_ids::NodeId;
use fastrand::Rng;

use super::fault::Fault;
use super::nodes::{Node, Phase};
use crate::Verdict;
use crate::network::{Network, News};
use crate::registry::{Registry, Renewal};

const SERVICE: &str = "Table";
/// How long nodes have to find each other.
const START_MS: u64 = 3_000;
/// How long strict rooms run after a renewal of their host's record, and how long the last handler may take
/// then.
const RUN_TIME: Time = Time::from_secs(4);
const HANDLER_MS: u64 = 900;
/// How long sessions enter rooms while faults happen.
const BUSY_MS: u64 = 20_000;
/// A lookup resolves within this time; see `FIND_TIMEOUT`.
const SEARCH_MS: u64 = 9_100;

/// The faults of a simulation.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Trouble {
    /// Nodes start and shut down gracefully.
    Stops,
    /// They also crash.
    Crashes,
    /// Nodes only stall, briefly enough to stay in the registry. Their links break.
    Pauses,
    /// They also crash, stall for a long time, and lose their links.
    Stalls,
    /// The same, with strict rooms. Nodes may reach the registry but not each other, or vice versa.
    Leases,
}

/// A session on its way to a room.
struct Visit {
    key: RoomKey,
    /// The room that the session is looking for, if it exists.
    expected: Option<(NodeId, RoomToken)>,
    since: u64,
}

/// A handler of a strict room.
#[derive(Clone, Copy)]
pub(super) struct Run {
    host: NodeId,
    token: RoomToken,
    until: u64,
}

/// A call to a room, by the time of its arrival.
struct Call {
    at: u64,
    host: NodeId,
    key: RoomKey,
}

/// Simulation counters.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Tally {
    /// Calls that have reached their room.
    pub(crate) calls: u64,
    /// Rooms that have moved to another node.
    pub(crate) moves: u64,
}

/// The simulated cluster.
pub(crate) struct World {
    pub(super) rng: Rng,
    pub(super) now: u64,
    trouble: Trouble,
    is_strict: bool,
    /// The last handler of each strict room.
    pub(super) runs: BTreeMap<RoomKey, Run>,
    pub(super) fault: Option<Fault>,
    nodes: BTreeMap<NodeId, Node>,
    last_node: NodeId,
    network: Network<RoomMessage>,
    registry: Registry,
    /// Nodes that are partitioned from the others.
    apart: BTreeSet<NodeId>,
    /// Nodes that can't reach the registry.
    offline: BTreeSet<NodeId>,
    visits: BTreeMap<(NodeId, u64), Visit>,
    calls: Vec<Call>,
    pub(super) tally: Tally,
    /// The last call number assigned by each key's room.
    pub(super) responses: BTreeMap<RoomKey, u64>,
    /// The token in each move request, by host and request ID.
    claims: BTreeMap<(NodeId, u64), RoomToken>,
    last_key: u64,
    /// Tokens that a fault has changed, with the original ones.
    renamed: BTreeMap<RoomToken, RoomToken>,
}

impl World {
    pub(crate) fn new(seed: u64, trouble: Trouble, fault: Option<Fault>) -> Self {
        let mut world = Self {
            rng: Rng::with_seed(seed),
            now: 1_000,
            trouble: if trouble == Trouble::Leases { Trouble::Stalls } else { trouble },
            is_strict: trouble == Trouble::Leases,
            runs: BTreeMap::new(),
            fault,
            nodes: BTreeMap::new(),
            last_node: NodeId(0),
            network: Network::new(fault == Some(Fault::OrderLost)),
            registry: Registry::default(),
            apart: BTreeSet::new(),
            offline: BTreeSet::new(),
            visits: BTreeMap::new(),
            calls: Vec::new(),
            tally: Tally::default(),
            responses: BTreeMap::new(),
            claims: BTreeMap::new(),
            last_key: 0,
            renamed: BTreeMap::new(),
        };
        (0..3).for_each(|_| world.start_node());
        world
    }

    /// Runs the simulation to completion.
    pub(crate) fn run(mut self) -> Verdict<Tally> {
        self.advance_by(START_MS, 50, |_| Ok(()))?;
        self.advance_by(BUSY_MS, 30, Self::act)?;
        self.apart.clear();
        self.offline.clear();
        // Rooms that are in use stay. After a stall many messages wait on the links.
        let rest_ms = if matches!(self.trouble, Trouble::Pauses | Trouble::Stalls) { 40_000 } else { 13_000 };
        self.advance_by(rest_ms, 60, |world| {
            for room in world.nodes.values_mut().flat_map(|node| node.rooms.values_mut()) {
                if let Phase::Stays(until) = &mut room.phase {
                    *until = (*until).max(world.now + 1_000);
                }
            }
            Ok(())
        })?;
        self.check_rest()?;
        // A call that has found its room ending opens another one, which may take 7 s.
        self.advance_by(25_000, 60, |_| Ok(()))?;
        self.check_rest()?;
        match self.nodes.values().map(|node| node.rooms.len()).sum::<usize>() + self.visits.len() {
            0 => Ok(self.tally),
            left => Err(format!("{left} rooms and searches are left")),
        }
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

    fn start_node(&mut self) {
        self.last_node.0 += 1;
        self.nodes.insert(self.last_node, Node::new(self.last_node));
        self.registry.announce(self.last_node, self.now);
    }

    /// Whether there may be two rooms with one key for a moment.
    pub(super) fn has_stalls(&self) -> bool {
        self.trouble == Trouble::Stalls
    }

    pub(super) fn time(&self) -> Time {
        Time::from_millis(self.now)
    }

    /// Advances the time, and delivers what is due.
    fn step(&mut self) -> Verdict {
        let ids: Vec<NodeId> = self.nodes.keys().copied().collect();
        let (nodes, apart, now) = (&self.nodes, &self.apart, self.now);
        let responses = |id: NodeId| nodes.get(&id).is_some_and(|node| node.responds(now));
        let reach = |one: NodeId, other: NodeId| {
            responses(one) && responses(other) && apart.contains(&one) == apart.contains(&other)
        };
        for news in self.network.advance(&ids, now, &mut self.rng, reach) {
            let (News::Message { to: node, .. }
            | News::Link { node, .. }
            | News::GateLink { node, .. }
            | News::GateLost { node, .. }) = news;
            if let Some(node) = self.nodes.get_mut(&node) {
                node.inbox.push_back(news);
            }
        }
        for id in ids {
            self.run_node(id)?;
        }
        self.deliver_calls()
    }

    /// Runs a node's pending work, unless it is stalled.
    fn run_node(&mut self, id: NodeId) -> Verdict {
        let (now, time) = (self.now, self.time());
        let node = self.node(id);
        if node.is_stalled(now) {
            return Ok(());
        }
        let news = std::mem::take(&mut node.inbox);
        for news in news {
            self.take_news(news);
            self.settle()?;
        }
        self.look(id);
        let Some(node) = self.nodes.get_mut(&id) else { return Ok(()) };
        if node.directory.next_timeout().is_some_and(|at| at <= time) {
            node.directory.handle_timeout(time);
        }
        let rooms = node.advance(now, &mut self.rng);
        let is_over = rooms == 0 && node.stops_at.is_some_and(|at| at + 500 <= now);
        self.settle()?;
        if is_over {
            self.registry.remove(id);
            self.remove_node(id);
        }
        Ok(())
    }

    pub(super) fn node(&mut self, node: NodeId) -> &mut Node {
        self.nodes.get_mut(&node).unwrap()
    }

    fn remove_node(&mut self, id: NodeId) {
        self.nodes.remove(&id);
        self.apart.remove(&id);
        self.offline.remove(&id);
        self.visits.retain(|(node, _), _| *node != id);
    }

    fn take_news(&mut self, news: News<RoomMessage>) {
        let (time, has_fault) = (self.time(), self.fault == Some(Fault::LinkIsLife));
        match news {
            News::Message { to, from, message } => {
                if let Some(message) = self.changed((from, to), message) {
                    self.node(to).directory.handle_message(time, from, message);
                }
            }
            News::Link { node, owner, is_up } => self.node(node).directory.handle_link(time, owner, is_up),
            News::GateLink { node, gate, is_up } => {
                if has_fault && !is_up {
                    let others =
                        self.nodes.keys().filter(|id| **id != gate).map(|id| (*id, offer(true, false)));
                    let others: Hosts = others.collect();
                    self.node(node).directory.handle_host_link(time, gate, false);
                    self.node(node).directory.handle_hosts(time, &Arc::new(others));
                }
                self.node(node).directory.handle_host_link(time, gate, is_up);
            }
            News::GateLost { .. } => {}
        }
    }

    /// Applies the injected fault, which may alter or drop the message.
    fn changed(&mut self, (from, to): (NodeId, NodeId), message: RoomMessage) -> Option<RoomMessage> {
        match message {
            RoomMessage::Open(room) if self.fault == Some(Fault::ViewUnchecked) => {
                // Make the token appear to be from the host's own view.
                let token = RoomToken::new(1 << 40, self.now << 20 | u64::from(self.rng.u16(..)));
                self.renamed.insert(token, room.token);
                Some(RoomMessage::Open(RoomId { token, ..room }))
            }
            RoomMessage::Opened { room, result } => {
                let token = self.renamed.get(&room.token).copied().unwrap_or(room.token);
                Some(RoomMessage::Opened { room: RoomId { token, ..room }, result })
            }
            RoomMessage::Hosted(mut hosted) => {
                match self.fault {
                    Some(Fault::NotReported) if hosted.is_last => hosted.rooms.clear(),
                    Some(Fault::EndLost) => hosted.rooms.retain(|room| !room.is_ended),
                    Some(Fault::ViewUnchecked) => {
                        for room in &mut hosted.rooms {
                            if let Some(token) = self.renamed.get(&room.room.token) {
                                room.room.token = *token;
                            }
                        }
                    }
                    _ => {}
                }
                Some(RoomMessage::Hosted(hosted))
            }
            RoomMessage::Find(find) => {
                if let FindMode::Keep(token) | FindMode::Take(token) = find.mode {
                    self.claims.insert((from, find.id), token);
                }
                Some(RoomMessage::Find(find))
            }
            RoomMessage::Found { id, found } => {
                let claim = self.claims.remove(&(to, id)).filter(|_| self.fault == Some(Fault::TakenTwice));
                let found = claim.map_or(found, |token| Found::At { host: to, token });
                Some(RoomMessage::Found { id, found })
            }
            RoomMessage::Shut(_) if self.fault == Some(Fault::ShutLost) => None,
            RoomMessage::Shut(room) => {
                let rooms = self.nodes.get(&to).into_iter().flat_map(|node| node.directory.hosted_rooms());
                let mut rooms = rooms.filter(|other| self.renamed.get(&other.token) == Some(&room.token));
                Some(RoomMessage::Shut(rooms.next().unwrap_or(room)))
            }
            message => Some(message),
        }
    }

    /// Lets a node read the registry from time to time.
    fn look(&mut self, id: NodeId) {
        if self.offline.contains(&id) {
            return;
        }
        let time = self.time();
        let skips = self.trouble == Trouble::Stalls && self.rng.u8(..) < 30;
        let Some(node) = self.nodes.get_mut(&id) else { return };
        let renewal = Renewal { node: id, is_up: node.stops_at.is_none(), skips };
        let Some(look) = self.registry.look(renewal, &mut node.reader, self.now, &mut self.rng) else {
            return;
        };
        let is_strict = self.is_strict;
        let hosts = look.records.into_iter().map(|(id, record)| (id, offer(record.is_up, is_strict)));
        node.directory.handle_hosts(time, &Arc::new(hosts.collect()));
        if let Some(view) = look.view {
            node.directory.handle_view(time, &Arc::new(Placement::new(view)));
        }
        let view = if node.directory.is_cut_off(time) { self.registry.view() } else { 0 };
        node.directory.handle_renewed(time, time + RUN_TIME, view);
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

    fn take_output(&mut self, id: NodeId, output: RoomOutput) -> Verdict {
        let (now, time) = (self.now, self.time());
        match output {
            RoomOutput::Send { to, message } => {
                self.network.send((id, to), message, now, &mut self.rng);
                Ok(())
            }
            RoomOutput::Open(room) if self.node(id).stops_at.is_some_and(|at| at <= now) => {
                self.node(id).directory.handle_opened(time, &room, Err(OpenError::Rejected));
                Ok(())
            }
            RoomOutput::Open(room) => {
                let is_slow = self.rng.u8(..) < 5;
                let ready_at = now + self.rng.u64(0..if is_slow { 7_000 } else { 100 });
                self.node(id).open(&room, ready_at)
            }
            RoomOutput::End(room) => {
                let at = now + self.rng.u64(0..300);
                let room_here = self.node(id).rooms.get(&room.key);
                let is_used = room_here.is_some_and(|room| room.is_used && room.phase != Phase::Stopped);
                self.node(id).end(&room, at);
                if is_used && !self.has_stalls() {
                    return Err(format!("{room:?} was in use, and ends for another one"));
                }
                Ok(())
            }
            RoomOutput::Found { search, found } => self.take_found((id, search), &found),
            RoomOutput::Confirmed(_) => Ok(()),
            output => self.take_move(id, output),
        }
    }

    fn take_found(&mut self, search: (NodeId, u64), found: &Found) -> Verdict {
        let Some(visit) = self.visits.remove(&search) else { return Ok(()) };
        let (now, taken) = (self.now, self.now - visit.since);
        if taken > SEARCH_MS && !self.node(search.0).is_away(now) {
            return Err(format!("a search took {taken} ms"));
        }
        if let Found::At { host, token: _ } = found {
            let at = self.now + self.rng.u64(1..30);
            self.calls.push(Call { at, host: *host, key: visit.key });
        } else if let Some((host, token)) = visit.expected {
            let is_away = !self.apart.is_empty()
                || !self.offline.is_empty()
                || self.nodes.values().any(|node| node.is_away(self.now));
            let room = self.nodes.get(&host).and_then(|node| node.rooms.get(&visit.key));
            let is_there =
                room.is_some_and(|room| room.token == token && matches!(room.phase, Phase::Stays(_)));
            if is_there && !is_away {
                return Err(format!("{:?} on node {host} was not found: {found:?}", visit.key));
            }
        }
        Ok(())
    }

    /// Delivers calls to rooms. A host without the room searches for it.
    fn deliver_calls(&mut self) -> Verdict {
        let now = self.now;
        let (due, later) =
            std::mem::take(&mut self.calls).into_iter().partition(|call: &Call| call.at <= now);
        self.calls = later;
        for Call { host, key, .. } in due {
            let Some(node) = self.nodes.get(&host).filter(|node| !node.is_stalled(now)) else { continue };
            if let Some(room) = node.rooms.get(&key).filter(|room| matches!(room.phase, Phase::Stays(_)))
                && self.is_strict
                && !self.may_run(host, &key, room.token)?
            {
                continue;
            }
            let Some(node) = self.nodes.get_mut(&host) else { continue };
            match node.rooms.get_mut(&key).map(|room| (&mut room.phase, &mut room.is_used, room.token)) {
                Some((Phase::Stays(until), is_used, token)) => {
                    *until = now + self.rng.u64(200..4_000);
                    *is_used = true;
                    let room = RoomId { key: key.clone(), token };
                    node.directory.handle_called(&room);
                    self.count_call(host, &room)?;
                    self.check_alone(host, &key)?;
                }
                Some((Phase::Stopped, _, token)) if self.fault == Some(Fault::ReleasedEarly) => {
                    self.count_call(host, &RoomId { key, token })?;
                }
                Some(_) => self.calls.push(Call { at: now + 20, host, key }),
                None => self.find(host, key, FindMode::Enter, None),
            }
        }
        Ok(())
    }

    /// Whether a strict room may start a handler. If so, no other room with its key runs one.
    fn may_run(&mut self, host: NodeId, key: &RoomKey, token: RoomToken) -> Verdict<bool> {
        let (now, time, id) = (self.now, self.time(), RoomId { key: key.clone(), token });
        let lease = self.node(host).directory.runs_until(time, &id);
        let lease = lease.or_else(|| (self.fault == Some(Fault::LeaseUnchecked)).then_some(time));
        let Some(lease) = lease else { return Ok(false) };
        let end = u64::try_from(lease.as_millis()).unwrap() + HANDLER_MS;
        let until = end.min(now + self.rng.u64(0..3_000));
        // A room ends after its handler.
        let runs = |run: &Run| {
            let node = self.nodes.get(&run.host).filter(|node| !node.is_stalled(now));
            let room = node.and_then(|node| node.rooms.get(key));
            run.until > now && room.is_some_and(|room| room.token == run.token)
        };
        match self.runs.get(key).filter(|run| runs(run)).copied() {
            Some(run) if run.token != token => {
                Err(format!("{id:?} runs on node {host}, and until {} on node {}", run.until, run.host))
            }
            run => {
                let until = until.max(run.map_or(0, |run| run.until));
                self.runs.insert(key.clone(), Run { host, token, until });
                Ok(true)
            }
        }
    }

    /// No other node has a room with this key that was used. After a stall there may be two for a moment.
    fn check_alone(&self, host: NodeId, key: &RoomKey) -> Verdict {
        let others = self.nodes.iter().filter(|(id, _)| **id != host && !self.has_stalls());
        let mut rooms = others.filter_map(|(id, node)| Some((id, node.rooms.get(key)?)));
        match rooms.find(|(_, room)| room.is_used && room.phase != Phase::Stopped) {
            Some((id, room)) => Err(format!("{key:?} is used on node {host}, and on node {id}: {room:?}")),
            None => Ok(()),
        }
    }

    /// Each key has at most one room, and owners know exactly these rooms.
    fn check_rest(&self) -> Verdict {
        let hosted = self.nodes.iter().flat_map(|(id, node)| {
            let rooms = node.rooms.iter().filter(|(_, room)| room.phase != Phase::Stopped);
            rooms.map(|(key, room)| (RoomId { key: key.clone(), token: room.token }, *id))
        });
        let real = |id: RoomId| RoomId {
            token: self.renamed.get(&id.token).copied().unwrap_or(id.token),
            key: id.key,
        };
        let hosted: BTreeSet<_> = hosted.map(|(id, host)| (real(id), host)).collect();
        let keys: BTreeSet<_> = hosted.iter().map(|(id, _)| &id.key).collect();
        if keys.len() < hosted.len() {
            return Err(format!("two rooms have the same key: {hosted:?}"));
        }
        let owned = self.nodes.values().flat_map(|node| node.directory.owned_rooms());
        let owned: BTreeSet<_> = owned.collect();
        // Rooms that have ended in the last moments are not known yet.
        let is_recent = |(id, host): &(RoomId, NodeId)| {
            let room = self.nodes.get(host).and_then(|node| node.rooms.get(&id.key));
            room.is_some_and(|room| !matches!(room.phase, Phase::Stays(_)))
        };
        match owned.symmetric_difference(&hosted).find(|room| !is_recent(room)) {
            Some(room) => Err(format!(
                "{room:?} is known to {}",
                if owned.contains(room) { "owners only" } else { "its host only" }
            )),
            None => self.check_leases(&hosted),
        }
    }

    /// Checks that every strict room runs once the faults have stopped.
    fn check_leases(&self, hosted: &BTreeSet<(RoomId, NodeId)>) -> Verdict {
        let runs = |(id, host): &(RoomId, NodeId)| {
            let node = self.nodes.get(host);
            node.is_some_and(|node| node.directory.runs_until(self.time(), id).is_some())
        };
        match hosted.iter().find(|room| self.is_strict && !runs(room)) {
            Some(room) => Err(format!("{room:?} does not run")),
            None => Ok(()),
        }
    }

    fn find(&mut self, node: NodeId, key: RoomKey, mode: FindMode, expected: Option<(NodeId, RoomToken)>) {
        let (time, since) = (self.time(), self.now);
        let search = self.node(node).directory.find(time, key.clone(), mode);
        self.visits.insert((node, search), Visit { key, expected, since });
    }

    /// Sessions enter rooms, and nodes start, stop, crash and stall.
    fn act(&mut self) -> Verdict {
        let ids: Vec<NodeId> = self.nodes.keys().copied().collect();
        if ids.is_empty() {
            self.start_node();
            return Ok(());
        }
        let any = ids[self.rng.usize(..ids.len())];
        if self.rng.u8(..) < 60 {
            // Several nodes enter the same room at once.
            self.last_key += u64::from(self.rng.u8(..) < 100);
            let number = self.last_key.saturating_sub(self.rng.u64(0..3));
            for id in &ids {
                self.find(*id, RoomKey::new(SERVICE, number.to_string()), FindMode::Enter, None);
            }
        }
        self.look_for_room(any);
        self.settle()?;
        let now = self.now;
        match (self.trouble, self.rng.u16(..1_000)) {
            (Trouble::Pauses, 0..18) => {
                let ms = self.rng.u64(100..3_000);
                self.stall(any, ms);
            }
            (_, 0..5) if ids.len() < 6 => self.start_node(),
            (_, 5..9) if ids.len() > 2 => self.node(any).stops_at = Some(now + 5_000),
            (Trouble::Crashes | Trouble::Stalls, 9..12) if ids.len() > 2 => self.remove_node(any),
            (Trouble::Stalls, 12..18) => {
                let ms = self.rng.u64(100..12_000);
                self.stall(any, ms);
            }
            (Trouble::Stalls, 18..24) => {
                self.apart = ids.iter().copied().filter(|_| self.rng.u8(..) < 80).collect();
                self.offline = self.apart.clone();
                if self.is_strict && self.rng.bool() {
                    self.offline = ids.into_iter().filter(|_| self.rng.u8(..) < 80).collect();
                }
                self.nodes.values_mut().for_each(|node| node.set_away(now));
            }
            (Trouble::Stalls, 24..40) if !self.apart.is_empty() || !self.offline.is_empty() => {
                self.apart.clear();
                self.offline.clear();
                self.nodes.values_mut().for_each(|node| node.set_away(now));
            }
            _ => {}
        }
        Ok(())
    }

    fn stall(&mut self, id: NodeId, ms: u64) {
        let now = self.now;
        self.node(id).stall(now, ms);
        // A process that was suspended may finish its handlers. The tokens protect stores from them.
        self.runs.retain(|_, run| run.host != id);
    }

    /// A session looks for a room that exists.
    fn look_for_room(&mut self, from: NodeId) {
        let rooms = self.nodes.iter().flat_map(|(id, node)| node.rooms.iter().map(|room| (*id, room)));
        let used: Vec<_> = rooms.filter(|(_, (_, room))| room.is_used).collect();
        if used.is_empty() || self.rng.u8(..) > 30 {
            return;
        }
        let (host, (key, room)) = used[self.rng.usize(..used.len())];
        let (key, expected) = (key.clone(), Some((host, room.token)));
        self.find(from, key, FindMode::Look, expected);
    }
}

fn offer(takes_new: bool, is_strict: bool) -> HostOffer {
    let services = BTreeSet::from([SERVICE.into()]);
    let strict = if is_strict { services.clone() } else { BTreeSet::new() };
    HostOffer { services, strict, takes_new }
}
