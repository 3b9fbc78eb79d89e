//! Call keys stay with their keeper while nodes start, stop and crash.

use std::collections::BTreeMap;
use std::sync::Arc;

use dunlin_cluster_proto::Time;
use dunlin_cluster_proto::directory::Placement;
use dunlin_cluster_proto::keys::{CallKey, KeyDirectory, KeyMessage, KeyOutput};
use dunlin_ids::{NodeId, SessionId};
use fastrand::Rng;

use super::network::{Network, News};
use super::registry::{Reader, Registry, Renewal};
use super::{Verdict, must_find};

/// How long nodes have to find each other.
const START_MS: u64 = 3_000;
/// How long keys are looked up while nodes come and go.
const BUSY_MS: u64 = 20_000;
/// A lookup resolves within this time; see `CLAIM_TIMEOUT`.
const SEARCH_MS: u64 = 2_100;
const KEYS: u64 = 200;

/// An injected fault.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Fault {
    /// Nodes do not report their keys to new owners.
    NotReported,
    /// A node accepts a response from an older view's owner.
    OldResponseTaken,
}

struct Node {
    directory: KeyDirectory,
    reader: Reader,
    view: u64,
    /// When it leaves, if it is stopping.
    ends_at: Option<u64>,
    searches: BTreeMap<u64, (CallKey, u64)>,
}

struct World {
    rng: Rng,
    now: u64,
    has_crashes: bool,
    fault: Option<Fault>,
    nodes: BTreeMap<NodeId, Node>,
    last_node: u64,
    last_session: u64,
    network: Network<KeyMessage>,
    registry: Registry,
    /// Lookups that resolved to the key's keeper, and those that fell back to the hash.
    found: u64,
    unknown: u64,
}

impl World {
    fn new(seed: u64, has_crashes: bool, fault: Option<Fault>) -> Self {
        let mut world = Self {
            rng: Rng::with_seed(seed),
            now: 1_000,
            has_crashes,
            fault,
            nodes: BTreeMap::new(),
            last_node: 0,
            last_session: 0,
            network: Network::new(false),
            registry: Registry::default(),
            found: 0,
            unknown: 0,
        };
        (0..3).for_each(|_| world.start_node());
        world
    }

    fn run(mut self) -> Verdict<(u64, u64)> {
        self.advance_to(1_000 + START_MS, false)?;
        self.advance_to(1_000 + START_MS + BUSY_MS, true)?;
        self.advance_to(1_000 + START_MS + BUSY_MS + 10_000, false)?;
        match self.nodes.values().map(|node| node.searches.len()).sum() {
            0 => Ok((self.found, self.unknown)),
            left => Err(format!("{left} searches have no result")),
        }
    }

    fn advance_to(&mut self, end: u64, is_busy: bool) -> Verdict {
        while self.now < end {
            self.now += self.rng.u64(1..20);
            self.step()?;
            if is_busy {
                self.act();
            }
            self.settle()?;
        }
        Ok(())
    }

    fn start_node(&mut self) {
        self.last_node += 1;
        let id = NodeId(self.last_node);
        let (directory, reader) = (KeyDirectory::new(id), Reader::default());
        self.nodes.insert(id, Node { directory, reader, view: 0, ends_at: None, searches: BTreeMap::new() });
        self.registry.announce(id, self.now);
    }

    fn act(&mut self) {
        let up = self.nodes.iter().filter(|(_, node)| node.ends_at.is_none()).map(|(id, _)| *id);
        let up: Vec<NodeId> = up.collect();
        let Some(node) = self.rng.choice(up.iter().copied()) else { return };
        match self.rng.u32(..1_000) {
            0..4 if up.len() < 6 => self.start_node(),
            4..8 if up.len() > 3 => self.nodes.get_mut(&node).unwrap().ends_at = Some(self.now + 1_500),
            8..10 if up.len() > 3 && self.has_crashes => drop(self.nodes.remove(&node)),
            _ => {
                let key = CallKey::new("Table", &self.rng.u64(..KEYS).to_be_bytes());
                self.find(node, key);
            }
        }
    }

    fn find(&mut self, node: NodeId, key: CallKey) {
        let (now, time) = (self.now, Time::from_millis(self.now));
        if let Some(node) = self.nodes.get_mut(&node).filter(|node| node.ends_at.is_none()) {
            let search = node.directory.find(time, key);
            node.searches.insert(search, (key, now));
        }
    }

    fn step(&mut self) -> Verdict {
        let (now, time) = (self.now, Time::from_millis(self.now));
        let ids: Vec<NodeId> = self.nodes.keys().copied().collect();
        let nodes = &self.nodes;
        let reach = |one: NodeId, other: NodeId| nodes.contains_key(&one) && nodes.contains_key(&other);
        for news in self.network.advance(&ids, now, &mut self.rng, reach) {
            match news {
                News::Message { to, from, message } => {
                    let Some(node) = self.nodes.get_mut(&to) else { continue };
                    let message = changed(self.fault, message, node.view);
                    node.directory.handle_message(time, from, message);
                }
                News::Link { node, owner, is_up } => {
                    let Some(node) = self.nodes.get_mut(&node) else { continue };
                    node.directory.handle_link(time, owner, is_up);
                }
                News::GateLink { node, gate, is_up } => {
                    let Some(node) = self.nodes.get_mut(&node) else { continue };
                    node.directory.handle_keeper_link(time, gate, is_up);
                }
                News::GateLost { .. } => {}
            }
            self.settle()?;
        }
        for id in ids {
            self.run_node(id);
            self.settle()?;
        }
        Ok(())
    }

    fn run_node(&mut self, id: NodeId) {
        let (now, time) = (self.now, Time::from_millis(self.now));
        let Some(node) = self.nodes.get_mut(&id) else { return };
        if node.ends_at.is_some_and(|at| at <= now) {
            self.registry.remove(id);
            self.nodes.remove(&id);
            return;
        }
        // A node that starts reads the newest view.
        let renewal = Renewal { node: id, is_up: node.ends_at.is_none(), skips: node.view == 0 };
        if let Some(look) = self.registry.look(renewal, &mut node.reader, now, &mut self.rng) {
            let nodes = look.records.into_iter().map(|(id, record)| (id, record.is_up));
            node.directory.handle_nodes(time, nodes.collect());
            if let Some(view) = look.view {
                node.view = view.number;
                node.directory.handle_view(time, &Arc::new(Placement::new(view)));
            }
        }
        if node.directory.next_timeout().is_some_and(|at| at <= time) {
            node.directory.handle_timeout(time);
        }
    }

    fn settle(&mut self) -> Verdict {
        for id in self.nodes.keys().copied().collect::<Vec<_>>() {
            while let Some(output) = self.nodes.get_mut(&id).and_then(|node| node.directory.poll_output()) {
                match output {
                    KeyOutput::Send { to, message } => {
                        self.network.send((id, to), message, self.now, &mut self.rng);
                    }
                    KeyOutput::Found { search, node } => self.take_found(id, search, node)?,
                }
            }
        }
        Ok(())
    }

    fn take_found(&mut self, id: NodeId, search: u64, found: Option<NodeId>) -> Verdict {
        let node = self.nodes.get_mut(&id).unwrap();
        let (key, since) = node.searches.remove(&search).ok_or("a search has two results")?;
        if self.now - since > SEARCH_MS {
            return Err(format!("a search took {} ms", self.now - since));
        }
        match found {
            Some(keeper) if keeper == id => {
                self.last_session += 1;
                let session = SessionId::of(self.last_session);
                if !node.directory.hold(Time::from_millis(self.now), key, session) {
                    return Err(format!("node {id} does not keep {key:?}, which it has found here"));
                }
                self.found += 1;
                let mut others =
                    self.nodes.iter().filter(|(other, node)| **other != id && node.ends_at.is_none());
                match others.find(|(_, node)| node.directory.keys().any(|kept| kept == key)) {
                    Some((other, _)) => Err(format!("node {id} and node {other} keep {key:?}")),
                    None => Ok(()),
                }
            }
            // A caller asks the other node, too.
            Some(keeper) => {
                self.find(keeper, key);
                Ok(())
            }
            None => {
                self.unknown += 1;
                Ok(())
            }
        }
    }
}

/// A message as it arrives at a node with this view.
fn changed(fault: Option<Fault>, mut message: KeyMessage, own_view: u64) -> KeyMessage {
    match (&mut message, fault) {
        (KeyMessage::Kept(report), Some(Fault::NotReported)) => report.keys.clear(),
        (KeyMessage::Claimed { view, .. }, Some(Fault::OldResponseTaken)) => *view = own_view,
        _ => {}
    }
    message
}

#[test]
fn a_short_run_with_crashes_leaves_each_key_one_node() {
    let (found, _) = World::new(0, true, None).run().unwrap();
    assert!(found > 500, "{found} found");
}

#[test]
#[ignore = "slow: runs in CI"]
fn while_nodes_start_and_stop_each_key_has_one_node_and_every_search_finds_it() {
    for seed in 0..10 {
        let (found, unknown) =
            World::new(seed, false, None).run().unwrap_or_else(|wrong| panic!("seed {seed}: {wrong}"));
        assert!(found > 500 && unknown == 0, "seed {seed}: {found} found, {unknown} not");
    }
}

#[test]
#[ignore = "slow: runs in CI"]
fn after_crashes_no_two_nodes_keep_the_same_key() {
    for seed in 0..10 {
        let (found, _) =
            World::new(seed, true, None).run().unwrap_or_else(|wrong| panic!("seed {seed}: {wrong}"));
        assert!(found > 500, "seed {seed}: {found} found");
    }
}

#[test]
#[ignore = "slow: runs in CI"]
fn each_injected_fault_of_keys_is_found() {
    for fault in [Fault::NotReported, Fault::OldResponseTaken] {
        must_find(fault, |seed| World::new(seed, false, Some(fault)).run().is_err());
    }
}
