//! Deployments and scale-outs of a model cluster, with a crowd that takes every room that it may.

use super::*;

const INTERVAL: Duration = Duration::from_secs(2);
/// The rooms that fill a node. It is a power of two, so that all fills are exact.
const CAPACITY: usize = 16;

struct Node {
    id: NodeId,
    rooms: usize,
    is_stopping: bool,
    surge: Surge,
}

struct Cluster {
    now: Instant,
    nodes: Vec<Node>,
    started: usize,
    are_versions_mixed: bool,
}

impl Cluster {
    /// Settled nodes with these numbers of rooms.
    fn of(counts: &[usize]) -> Self {
        let mut cluster =
            Self { now: Instant::now(), nodes: Vec::new(), started: 0, are_versions_mixed: false };
        for _ in counts {
            cluster.start();
        }
        for _ in 0..=LAGGING_ROUNDS {
            cluster.quotas();
        }
        for (node, &rooms) in cluster.nodes.iter_mut().zip(counts) {
            node.rooms = rooms;
        }
        cluster
    }

    fn start(&mut self) {
        self.started += 1;
        let id = NodeId(self.started.try_into().unwrap());
        self.nodes.push(Node { id, rooms: 0, is_stopping: false, surge: Surge::new() });
    }

    /// Stops the oldest node, whose rooms take a round to leave.
    fn stop(&mut self) {
        self.nodes[0].is_stopping = true;
        self.run(INTERVAL);
        for _ in 0..self.nodes.remove(0).rooms {
            self.nodes.iter_mut().min_by_key(|node| node.rooms).unwrap().rooms += 1;
        }
    }

    fn round(&self, own: NodeId) -> Round {
        let host = |node: &Node| Host {
            node: node.id,
            rooms: node.rooms,
            space: Some(Space {
                fill: node.rooms as f64 / CAPACITY as f64,
                is_extra: node.surge.is_extra(),
                usual_size: node.surge.usual_size(),
            }),
            is_stopping: node.is_stopping,
        };
        let hosts = self.nodes.iter().map(host).collect();
        Round { own, hosts, is_joining: false, are_versions_mixed: self.are_versions_mixed }
    }

    /// Runs a round on each node.
    fn quotas(&mut self) -> Vec<Option<usize>> {
        let rounds: Vec<_> = self.nodes.iter().map(|node| self.round(node.id)).collect();
        let now = self.now;
        self.now += INTERVAL;
        self.nodes.iter_mut().zip(&rounds).map(|(node, round)| node.surge.handle_round(now, round)).collect()
    }

    fn run(&mut self, time: Duration) {
        let end = self.now + time;
        while self.now < end {
            let quotas = self.quotas();
            for (node, quota) in self.nodes.iter_mut().zip(quotas).filter(|(node, _)| !node.is_stopping) {
                node.rooms += CAPACITY.saturating_sub(node.rooms).min(quota.unwrap_or(usize::MAX));
            }
        }
    }

    fn rooms(&self) -> usize {
        self.nodes.iter().map(|node| node.rooms).sum()
    }
}

#[test]
fn a_deployment_under_a_crowd_fills_the_lasting_nodes_and_no_more() {
    for (size, batch) in [(1, 1), (2, 1), (2, 2), (4, 2), (9, 1), (9, 3)] {
        for rooms in [12, 15, CAPACITY] {
            let mut cluster = Cluster::of(&vec![rooms; size]);
            for _ in 0..size / batch {
                for _ in 0..batch {
                    cluster.start();
                }
                for _ in 0..batch {
                    cluster.run(3 * INTERVAL);
                    cluster.stop();
                }
                cluster.run(INTERVAL);
            }
            assert_eq!(
                cluster.rooms(),
                size * CAPACITY,
                "{size} nodes with {rooms} rooms, {batch} at a time"
            );
        }
    }
}

#[test]
fn a_node_that_sheds_rooms_to_an_extra_one_admits_none_in_their_place() {
    let mut cluster = Cluster::of(&[CAPACITY; 2]);
    cluster.start();
    cluster.nodes[1].rooms -= 5;
    cluster.nodes[2].rooms += 5;

    assert_eq!(cluster.quotas(), [Some(0); 3]);
}

#[test]
fn an_added_node_takes_new_rooms_once_no_other_has_stopped_for_a_while() {
    for (are_versions_mixed, time) in [(false, EXTRA_TIME), (true, RELEASE_TIME)] {
        let mut cluster = Cluster { are_versions_mixed, ..Cluster::of(&[CAPACITY; 2]) };
        cluster.start();
        cluster.run(time);
        assert_eq!(cluster.rooms(), 2 * CAPACITY);

        cluster.run(INTERVAL);
        assert_eq!(cluster.rooms(), 3 * CAPACITY);
    }
}

#[test]
fn nodes_that_keep_arriving_do_not_prolong_each_others_wait() {
    let mut cluster = Cluster::of(&[CAPACITY]);
    for _ in 0..4 {
        cluster.start();
        cluster.run(EXTRA_TIME * 2 / 3);
    }
    assert_eq!(cluster.rooms(), 4 * CAPACITY);
}

#[test]
fn a_restarted_node_takes_new_rooms_at_once_unless_the_cluster_has_shrunk_for_good() {
    for (downtime, lasting) in [(INTERVAL, 2), (VACANCY_TIME + INTERVAL, 1)] {
        let mut cluster = Cluster::of(&[CAPACITY / 2; 2]);
        cluster.nodes.remove(0);
        cluster.run(downtime);

        // Only one of them takes the lost node's place.
        cluster.start();
        cluster.start();
        cluster.run(3 * INTERVAL);
        assert_eq!(cluster.rooms(), lasting * CAPACITY, "after {downtime:?}");
    }
}

#[test]
fn an_operator_ends_the_wait() {
    let mut cluster = Cluster::of(&[CAPACITY; 2]);
    cluster.start();
    cluster.run(INTERVAL);

    cluster.nodes[2].surge.handle_request();
    cluster.run(INTERVAL);
    assert_eq!(cluster.rooms(), 3 * CAPACITY);
}

#[test]
fn a_cluster_that_is_starting_or_has_much_space_has_no_quota() {
    for counts in [[0, 0], [1, 2], [11, 11]] {
        let mut cluster = Cluster::of(&counts);
        cluster.start();
        assert_eq!(cluster.quotas(), [None; 3], "{counts:?}");
        assert_eq!(cluster.nodes[2].surge.is_extra(), counts != [0, 0]);
    }
}

#[test]
fn rooms_that_their_receiver_has_not_measured_yet_still_count() {
    let mut cluster = Cluster::of(&[CAPACITY; 2]);
    cluster.start();
    cluster.stop();

    let mut round = cluster.round(cluster.nodes[1].id);
    round.hosts[1].space = Some(Space { fill: 0.1, is_extra: true, usual_size: 0 });
    assert_eq!(cluster.nodes[1].surge.handle_round(cluster.now, &round), Some(0));
    assert!(!cluster.nodes[1].surge.is_extra());
}

#[test]
fn neither_a_silent_node_nor_a_slow_start_ends_the_wait() {
    let mut cluster = Cluster::of(&[CAPACITY]);
    cluster.start();
    let mut round = Round { is_joining: true, ..cluster.round(cluster.nodes[1].id) };
    round.hosts[0] = Host { rooms: 0, space: None, ..round.hosts[0] };

    let surge = &mut cluster.nodes[1].surge;
    for now in [cluster.now, cluster.now + RELEASE_TIME] {
        surge.handle_round(now, &round);
    }
    assert!(surge.is_extra());
}
