//! A host that returns after the other nodes have continued without it.

use std::collections::BTreeSet;
use std::sync::Arc;

use dunlin_cluster_proto::Time;
use dunlin_cluster_proto::directory::{Placement, View};
use dunlin_cluster_proto::rooms::{
    HostOffer, Hosted, HostedRoom, RoomDirectory, RoomId, RoomKey, RoomMessage, RoomOutput, RoomToken, Unfit,
};
use dunlin_ids::NodeId;

const OWN: NodeId = NodeId(1);
const TWO: NodeId = NodeId(2);
const THREE: NodeId = NodeId(3);

struct Host(RoomDirectory);

impl Host {
    /// One of three nodes, with a room of view 1.
    fn new() -> Self {
        let mut host = Self(RoomDirectory::new(OWN));
        host.change(1, &[OWN, TWO, THREE]);
        let room = RoomId { key: RoomKey::new("Table", "a"), token: RoomToken::new(1, 1) };
        host.0.handle_message(Time::ZERO, TWO, RoomMessage::Open(room.clone()));
        host.0.handle_opened(Time::ZERO, &room, Ok(()));
        host
    }

    fn list(&mut self, up: &[NodeId], draining: &[NodeId]) {
        let offer = |takes_new| HostOffer {
            services: BTreeSet::from(["Table".into()]),
            takes_new,
            ..HostOffer::default()
        };
        let up = up.iter().map(|node| (*node, offer(true)));
        let hosts = up.chain(draining.iter().map(|node| (*node, offer(false)))).collect();
        self.0.handle_hosts(Time::ZERO, &Arc::new(hosts));
    }

    /// Each node's record was created at the revision of its ID.
    fn records(&mut self, revision: u64, nodes: &[NodeId]) {
        self.0.handle_records(Time::ZERO, revision, nodes.iter().map(|node| (*node, node.0)).collect());
        self.list(nodes, &[]);
    }

    fn view(&mut self, number: u64, nodes: &[NodeId]) {
        self.0.handle_view(Time::ZERO, &Arc::new(Placement::new(View { number, nodes: nodes.to_vec() })));
    }

    fn change(&mut self, number: u64, nodes: &[NodeId]) {
        self.list(nodes, &[]);
        self.view(number, nodes);
    }

    fn report(&mut self, from: NodeId, view: u64) {
        let report = Hosted { view, is_last: true, ..Hosted::default() };
        self.0.handle_message(Time::ZERO, from, RoomMessage::Hosted(report));
    }

    fn ends_its_room(mut self) -> bool {
        std::iter::from_fn(|| self.0.poll_output()).any(|output| matches!(output, RoomOutput::End(_)))
    }
}

#[test]
fn a_room_ends_if_a_host_that_may_have_replaced_it_is_lost_before_its_report() {
    let mut lost_before_return = Host::new();
    lost_before_return.change(2, &[TWO, THREE]);
    lost_before_return.change(3, &[THREE]);
    assert!(lost_before_return.ends_its_room());

    let mut lost_in_unseen_view = Host::new();
    lost_in_unseen_view.change(3, &[THREE]);
    assert!(lost_in_unseen_view.ends_its_room());

    let mut lost_after_return = Host::new();
    lost_after_return.change(2, &[TWO, THREE]);
    lost_after_return.change(3, &[OWN, TWO, THREE]);
    lost_after_return.report(THREE, 3);
    lost_after_return.change(4, &[OWN, THREE]);
    assert!(lost_after_return.ends_its_room());
}

#[test]
fn a_room_outlasts_a_host_that_only_a_restored_registry_has_listed() {
    let other = NodeId(7);
    // That host's record was created either before or after the last state that this node read.
    for (last_read, has_sent, ends) in [(9, false, false), (6, false, true), (9, true, true)] {
        let mut host = Host::new();
        host.records(last_read, &[OWN, TWO, THREE]);
        host.records(8, &[TWO, THREE, other]);
        host.view(2, &[TWO, THREE, other]);
        if has_sent {
            host.report(other, 1);
        }
        host.records(10, &[TWO, THREE]);
        host.view(3, &[TWO, THREE]);
        assert_eq!(host.ends_its_room(), ends, "{last_read} {has_sent}");
    }
}

#[test]
fn an_owner_keeps_the_rooms_of_a_host_that_a_restored_registry_lacks_for_a_while() {
    for (revision, kept) in [(2, 1), (10, 0)] {
        let mut owner = Host(RoomDirectory::new(OWN));
        owner.records(9, &[OWN, THREE]);
        owner.view(1, &[OWN]);
        let room = RoomId { key: RoomKey::new("Table", "a"), token: RoomToken::new(1, 1) };
        let rooms = vec![HostedRoom { room, is_ended: false }];
        let report = Hosted { view: 1, rooms, is_last: true, ..Hosted::default() };
        owner.0.handle_message(Time::ZERO, THREE, RoomMessage::Hosted(report));
        owner.records(revision, &[OWN]);
        assert_eq!(owner.0.owned_rooms().count(), kept);
        owner.0.handle_timeout(owner.0.next_timeout().unwrap_or_default());
        assert_eq!(owner.0.owned_rooms().count(), 0);
    }
}

#[test]
fn a_saved_room_continues_without_that_report() {
    let mut host = Host::new();
    host.0.add_saved_service("Table");
    host.change(2, &[TWO, THREE]);
    host.change(3, &[THREE]);
    assert!(!host.ends_its_room());
}

#[test]
fn a_saved_room_ends_without_that_report_unless_it_was_in_its_store_before_the_absence() {
    for is_saved_in_time in [true, false] {
        let mut host = Host::new();
        let room = RoomId { key: RoomKey::new("Table", "a"), token: RoomToken::new(1, 1) };
        host.0.add_saved_service("Table");
        host.0.handle_unstored(&room);
        if is_saved_in_time {
            assert!(host.0.handle_stored(&room));
        }
        host.change(2, &[TWO, THREE]);
        assert!(!host.0.handle_stored(&room));
        host.change(3, &[THREE]);
        assert_eq!(host.ends_its_room(), !is_saved_in_time);
    }
}

#[test]
fn a_room_continues_if_the_lost_host_has_reported_since_the_return() {
    let mut host = Host::new();
    host.change(2, &[TWO, THREE]);
    host.change(3, &[OWN, TWO, THREE]);
    host.report(TWO, 3);
    host.change(4, &[OWN, THREE]);
    assert!(!host.ends_its_room());
}

#[test]
fn a_room_continues_if_all_nodes_were_away_and_return_one_by_one() {
    let mut host = Host::new();
    host.list(&[], &[]);
    host.change(2, &[TWO]);
    host.change(3, &[OWN, TWO]);
    assert!(!host.ends_its_room());
}

#[test]
fn the_rooms_of_a_draining_node_continue_when_another_node_is_lost() {
    let mut host = Host::new();
    host.list(&[TWO, THREE], &[OWN]);
    host.view(2, &[TWO, THREE]);
    host.list(&[THREE], &[OWN]);
    host.view(3, &[THREE]);
    assert!(!host.ends_its_room());
}

#[test]
fn the_rooms_of_an_unfit_node_outlive_other_nodes_if_it_could_report_them_to_all_owners() {
    for (linked, ends) in [(&[TWO, THREE][..], false), (&[THREE], true)] {
        let (mut host, mut unfit) = (Host::new(), Unfit::default());
        linked.iter().for_each(|node| host.0.handle_link(Time::ZERO, *node, true));
        unfit.cut_off.insert(OWN);
        host.0.handle_unfit(Time::ZERO, unfit);
        host.view(2, &[TWO, THREE]);
        host.list(&[OWN, THREE], &[]);
        host.view(3, &[THREE]);
        host.0.handle_unfit(Time::ZERO, Unfit::default());
        host.change(4, &[OWN, THREE]);
        assert_eq!(host.ends_its_room(), ends);
    }
}
