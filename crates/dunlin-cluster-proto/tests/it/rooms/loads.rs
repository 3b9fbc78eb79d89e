//! New rooms follow the loads that hosts report.

use std::collections::BTreeSet;
use std::sync::Arc;

use dunlin_cluster_proto::Time;
use dunlin_cluster_proto::directory::{Placement, View};
use dunlin_cluster_proto::rooms::{FindMode, HostOffer, RoomDirectory, RoomKey, RoomOutput};
use dunlin_ids::NodeId;

const BUSY: NodeId = NodeId(1);
const IDLE: NodeId = NodeId(2);

/// Two linked hosts. The busy one owns all keys.
struct Pair {
    busy: RoomDirectory,
    idle: RoomDirectory,
    now: Time,
}

impl Pair {
    fn new() -> Self {
        let services = BTreeSet::from(["Table".into()]);
        let offer = HostOffer { services, takes_new: true, ..HostOffer::default() };
        let hosts = Arc::new([(BUSY, offer.clone()), (IDLE, offer)].into());
        let placement = Arc::new(Placement::new(View { number: 1, nodes: vec![BUSY] }));
        let start = |node, other| {
            let mut directory = RoomDirectory::new(node);
            directory.handle_hosts(Time::ZERO, &hosts);
            directory.handle_view(Time::ZERO, &placement);
            directory.handle_link(Time::ZERO, other, true);
            directory.handle_host_link(Time::ZERO, other, true);
            directory
        };

        let mut pair = Self { busy: start(BUSY, IDLE), idle: start(IDLE, BUSY), now: Time::ZERO };
        pair.settle();
        pair
    }

    fn node(&mut self, id: NodeId) -> &mut RoomDirectory {
        if id == BUSY { &mut self.busy } else { &mut self.idle }
    }

    /// Delivers all messages, and returns their number.
    fn settle(&mut self) -> usize {
        let now = self.now;
        let mut messages = 0;
        while let Some((id, output)) =
            [BUSY, IDLE].into_iter().find_map(|id| Some((id, self.node(id).poll_output()?)))
        {
            match output {
                RoomOutput::Send { to, message } => {
                    messages += 1;
                    self.node(to).handle_message(now, id, message);
                }
                RoomOutput::Open(room) => self.node(id).handle_opened(now, &room, Ok(())),
                _ => {}
            }
        }
        messages
    }

    fn open(&mut self, key: &str, mode: FindMode) {
        self.busy.find(self.now, RoomKey::new("Table", key), mode);
        self.settle();
    }

    /// Lets both hosts measure the same load as before, and returns the number of messages.
    fn pass_second(&mut self) -> usize {
        self.now += Time::from_secs(1);
        self.busy.set_load(self.now, 800);
        self.idle.set_load(self.now, 0);
        self.settle()
    }
}

#[test]
fn rooms_that_leave_their_hosts_load_unchanged_stop_counting_as_average_ones() {
    let mut pair = Pair::new();
    pair.open("heavy", FindMode::Create);
    pair.pass_second();

    for number in 0..1_000 {
        pair.open(&number.to_string(), FindMode::Enter);
        pair.pass_second();
    }

    // Both random picks land on the busy host for a quarter of the rooms.
    let count = pair.busy.hosted_rooms().count();
    assert!((200..300).contains(&count), "the busy host has {count} of 1,000 rooms");
    assert_eq!(pair.idle.hosted_rooms().count(), 1_001 - count);
}

#[test]
fn a_host_reports_nothing_while_its_load_and_its_rooms_stay_the_same() {
    let mut pair = Pair::new();
    for number in 0..10 {
        pair.open(&number.to_string(), FindMode::Enter);
    }

    assert_eq!(pair.pass_second(), 1);
    assert_eq!(pair.pass_second(), 0);
}
