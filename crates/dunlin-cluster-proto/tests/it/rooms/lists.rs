//! Room lists while rooms change, nodes crash and links break. One second after the last change, each node
//! lists the existing rooms of every node it can reach.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use dunlin_cluster_proto::Time;
use dunlin_cluster_proto::rooms::{ListMessage, ListedRoom, RoomChange, RoomLists, RoomToken, limits};
use dunlin_ids::NodeId;
use fastrand::Rng;

use crate::network::{Network, News, Routed};

const SERVICE: &str = "Table";
/// How long nodes may need to notice that a link is broken, or works again.
const LINK_MS: u64 = 3_000;

impl Routed for ListMessage {
    const IS_BATCHED: bool = true;

    fn is_from_dialer(&self) -> bool {
        matches!(self, Self::List { .. })
    }
}

/// A room on its node.
#[derive(Debug, Clone)]
struct Room {
    token: RoomToken,
    members: u32,
    opened_at: u64,
}

#[derive(Default)]
struct Node {
    lists: RoomLists,
    rooms: BTreeMap<Arc<str>, Room>,
    /// Keys of rooms that have changed since the last tick; `None` while the list is not in use.
    changed: Option<BTreeSet<Arc<str>>>,
    /// The ID of each outbound link, by peer.
    links: BTreeMap<NodeId, u64>,
    /// Nodes that have a link to this one.
    linked: BTreeSet<NodeId>,
    ticks_at: u64,
}

impl Node {
    fn entry(&self, key: &Arc<str>, now: u64) -> RoomChange {
        let room = self.rooms.get(key).map(|room| ListedRoom {
            token: room.token,
            members: room.members,
            members_max: 4,
            age: Duration::from_millis(now - room.opened_at),
            info: format!("{}", room.members).into(),
        });
        (key.clone(), room)
    }
}

struct World {
    rng: Rng,
    now: u64,
    nodes: BTreeMap<NodeId, Node>,
    last_node: u64,
    last_token: u64,
    links: u64,
    network: Network<ListMessage>,
    /// Nodes that are partitioned from the others.
    apart: BTreeSet<NodeId>,
}

impl World {
    fn new(seed: u64) -> Self {
        let mut world = Self {
            rng: Rng::with_seed(seed),
            now: 1_000,
            nodes: BTreeMap::new(),
            last_node: 0,
            last_token: 0,
            links: 0,
            network: Network::new(false),
            apart: BTreeSet::new(),
        };
        (0..4).for_each(|_| world.start_node());
        world
    }

    fn start_node(&mut self) {
        self.last_node += 1;
        self.nodes.insert(NodeId(self.last_node), Node::default());
    }

    fn advance_by(&mut self, ms: u64, mut act: impl FnMut(&mut Self)) {
        let end = self.now + ms;
        while self.now < end {
            self.now = end.min(self.now + self.rng.u64(1..20));
            self.deliver();
            act(self);
            for id in self.nodes.keys().copied().collect::<Vec<_>>() {
                self.tick(id);
            }
        }
    }

    fn deliver(&mut self) {
        let ids: Vec<NodeId> = self.nodes.keys().copied().collect();
        let (nodes, apart) = (&self.nodes, &self.apart);
        let reach = |one: NodeId, other: NodeId| {
            nodes.contains_key(&one)
                && nodes.contains_key(&other)
                && apart.contains(&one) == apart.contains(&other)
        };
        for news in self.network.advance(&ids, self.now, &mut self.rng, reach) {
            let (now, links) = (Time::from_millis(self.now), &mut self.links);
            match news {
                News::Message { to, from, message } => {
                    if let Some(node) = self.nodes.get_mut(&to) {
                        node.lists.handle_message(now, from, message);
                    }
                }
                News::Link { node, owner, is_up } => {
                    *links += 1;
                    if let Some(node) = self.nodes.get_mut(&node) {
                        node.links.remove(&owner);
                        node.links.extend(is_up.then_some((owner, *links)));
                    }
                }
                News::GateLink { node, gate, is_up } => {
                    if let Some(node) = self.nodes.get_mut(&node) {
                        node.linked.remove(&gate);
                        node.linked.extend(is_up.then_some(gate));
                    }
                }
                News::GateLost { .. } => {}
            }
        }
    }

    /// Does what the caller of [`RoomLists`] does every [`limits::LIST_INTERVAL`].
    fn tick(&mut self, id: NodeId) {
        let (now, time) = (self.now, Time::from_millis(self.now));
        let Some(node) = self.nodes.get_mut(&id).filter(|node| node.ticks_at <= now) else { return };
        node.ticks_at = now + u64::try_from(limits::LIST_INTERVAL.as_millis()).unwrap();
        for service in node.lists.services() {
            let changed = node.changed.replace(BTreeSet::new());
            let changed = changed.unwrap_or_else(|| node.rooms.keys().cloned().collect());
            let changes = changed.iter().map(|key| node.entry(key, now)).collect();
            node.lists.handle_rooms(time, &service, changes);
            node.lists.handle_hosts(&service, &node.links);
        }
        if !node.lists.handle_tick(time).is_empty() {
            node.changed = None;
        }
        while let Some((to, message)) = node.lists.poll_message() {
            if message.is_from_dialer() || node.linked.contains(&to) {
                self.network.send((id, to), message, now, &mut self.rng);
            } else {
                node.lists.forget_reader(to);
            }
        }
    }

    /// Opens, changes or ends a room. Some keys have rooms on several nodes, as after a network partition.
    fn change_room(&mut self) {
        let place = self.rng.usize(..self.nodes.len());
        let node = self.nodes.values_mut().nth(place).unwrap();
        let key: Arc<str> = self.rng.u8(..40).to_string().into();
        match node.rooms.get_mut(&key) {
            Some(room) if self.rng.bool() => room.members = self.rng.u32(..4),
            Some(_) => drop(node.rooms.remove(&key)),
            None => {
                self.last_token += 1;
                let token = RoomToken::new(1, self.last_token);
                node.rooms.insert(key.clone(), Room { token, members: 0, opened_at: self.now });
            }
        }
        if let Some(changed) = &mut node.changed {
            changed.insert(key);
        }
    }

    /// Checks that each node lists the rooms of every reachable node, preferring the newer room for a shared
    /// key.
    fn check(&mut self) {
        let time = Time::from_millis(self.now);
        for id in self.nodes.keys().copied().collect::<Vec<_>>() {
            let mut expected: BTreeMap<&Arc<str>, &Room> = BTreeMap::new();
            let reached =
                self.nodes.iter().filter(|(other, _)| self.apart.contains(other) == self.apart.contains(&id));
            for (key, room) in reached.flat_map(|(_, node)| &node.rooms) {
                let latest = expected.entry(key).or_insert(room);
                *latest = if room.token > latest.token { room } else { latest };
            }
            let expected: Vec<_> =
                expected.into_iter().map(|(key, room)| (key.clone(), room.clone())).collect();
            let list = self.nodes.get_mut(&id).unwrap().lists.read(time, SERVICE).expect("a whole list");
            let listed: Vec<_> = list.after(time, "").map(|(key, room)| (key.clone(), room)).collect();
            assert_eq!(listed.len(), expected.len(), "on node {id}: {listed:?} instead of {expected:?}");
            for ((key, listed), (expected_key, room)) in listed.iter().zip(&expected) {
                assert_eq!((key, listed.token, listed.members), (expected_key, room.token, room.members));
                let age = Duration::from_millis(self.now - room.opened_at);
                assert!(age - listed.age < Duration::from_millis(100), "{age:?}: {listed:?}");
            }
        }
    }
}

#[test]
#[ignore = "slow: runs in CI"]
fn a_second_after_any_change_death_or_split_each_list_equals_the_rooms_that_exist() {
    let mut changes = 0;
    for seed in 0..40 {
        let mut world = World::new(seed);
        for _ in 0..12 {
            let busy_ms = world.rng.u64(1..3_000);
            world.advance_by(busy_ms, |world| {
                if world.rng.u8(..) < 100 {
                    world.change_room();
                    changes += 1;
                }
                for node in world.nodes.values_mut().filter(|_| world.rng.u8(..) < 10) {
                    // A node's first read creates its list.
                    node.lists.read(Time::from_millis(world.now), SERVICE);
                }
            });
            match world.rng.u8(..10) {
                0..3 => {
                    let ids: Vec<NodeId> = world.nodes.keys().copied().collect();
                    world.apart = ids.into_iter().filter(|_| world.rng.bool()).collect();
                }
                3..5 => {
                    let gone = *world.nodes.keys().next().unwrap();
                    world.nodes.remove(&gone);
                    world.start_node();
                }
                _ => {}
            }
            world.advance_by(LINK_MS, |world| {
                if world.rng.u8(..) < 100 {
                    world.change_room();
                }
            });
            for node in world.nodes.values_mut() {
                node.lists.read(Time::from_millis(world.now), SERVICE);
            }
            world.advance_by(1_000, |_| {});
            world.check();
        }
    }
    assert!(changes > 10_000, "only {changes} changes");
}

#[test]
fn a_list_that_is_not_read_for_a_minute_ends_on_all_nodes() {
    let mut world = World::new(0);
    world.advance_by(LINK_MS, |_| {});
    world.nodes.get_mut(&NodeId(1)).unwrap().lists.read(Time::from_millis(world.now), SERVICE);
    world.advance_by(1_000, |_| {});
    assert!(world.nodes.values().all(|node| node.lists.services().len() == 1));
    world.advance_by(60_000, |_| {});
    assert!(world.nodes.values().all(|node| node.lists.services().is_empty()));
}

#[test]
fn a_long_list_arrives_in_pieces() {
    let (mut host, mut reader) = (RoomLists::default(), RoomLists::default());
    let room = |number: u64| ListedRoom {
        token: RoomToken::new(1, number),
        members: 1,
        members_max: 4,
        age: Duration::ZERO,
        info: "i".repeat(1_024).into(),
    };
    let rooms: Vec<RoomChange> =
        (0..10_000).map(|number| (format!("{number:05}").into(), Some(room(number)))).collect();
    assert!(reader.read(Time::ZERO, SERVICE).is_none());
    reader.handle_rooms(Time::ZERO, SERVICE, Vec::new());
    reader.handle_hosts(SERVICE, &BTreeMap::from([(NodeId(1), 1)]));
    let (_, list) = reader.poll_message().unwrap();
    host.handle_message(Time::ZERO, NodeId(2), list);
    host.handle_rooms(Time::ZERO, SERVICE, rooms);
    let mut pieces = 0;
    while reader.read(Time::ZERO, SERVICE).is_none() {
        host.handle_tick(Time::ZERO);
        let (_, piece) = host.poll_message().unwrap();
        reader.handle_message(Time::ZERO, NodeId(1), piece);
        pieces += 1;
    }
    assert_eq!((pieces, host.poll_message()), (6, None));
    let list = reader.read(Time::ZERO, SERVICE).unwrap();
    assert_eq!((list.after(Time::ZERO, "").count(), list.after(Time::ZERO, "09998").count()), (10_000, 1));
}
