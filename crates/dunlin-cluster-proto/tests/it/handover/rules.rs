//! Rules that the simulation reaches rarely or never: rooms, calls to a gate, old and stopped nodes.

use dunlin_cluster_proto::Time;
use dunlin_cluster_proto::handover::event::Announcement::{Hold, Release};
use dunlin_cluster_proto::handover::event::{CopyEffect, Damage, Effect, Event, Facts, Origin, Output, Step};
use dunlin_cluster_proto::handover::{ClaimDecision, KnownGate, Residence};
use dunlin_ids::NodeId;

const FIRST: NodeId = NodeId(1);
const PREVIOUS: NodeId = NodeId(2);
const OWN: NodeId = NodeId(3);
const NEXT: NodeId = NodeId(4);
const BACKEND: NodeId = NodeId(7);
const UNCONFIRMING: NodeId = NodeId(8);
const STOPPED: NodeId = NodeId(9);

struct Cluster {
    are_rooms_held: bool,
}

impl Facts for Cluster {
    fn own(&self) -> NodeId {
        OWN
    }

    fn copies(&self) -> Vec<NodeId> {
        vec![BACKEND]
    }

    fn are_rooms_held(&self) -> bool {
        self.are_rooms_held
    }

    fn is_registered(&self, node: NodeId) -> bool {
        node != STOPPED
    }

    fn may_push(&self, _node: NodeId) -> bool {
        true
    }

    fn confirms(&self, node: NodeId) -> bool {
        node != UNCONFIRMING
    }

    fn has_stopped(&self, node: NodeId) -> bool {
        node == STOPPED
    }

    fn is_linked(&self, node: NodeId) -> bool {
        node != STOPPED
    }

    fn is_lost(&self, node: NodeId) -> bool {
        node == STOPPED
    }
}

fn handle(session: &mut Residence, event: Event) -> Output {
    session.handle(Time::ZERO, event, &Cluster { are_rooms_held: false })
}

fn arriving(previous: NodeId, detour: Option<NodeId>) -> Residence {
    Residence::arriving(
        3,
        previous,
        Origin { copies: vec![BACKEND], detour, has_lost_copy: false, last_stay: None },
    )
}

#[test]
fn rooms_stay_while_they_are_held_and_the_gate_relays_until_the_last_confirmation() {
    let mut session = Residence::default();
    session.handle_claim(Time::ZERO, NEXT);
    assert_eq!(handle(&mut session, Event::Installed(NEXT, 2)).effects, [Effect::Leave(NEXT)]);
    assert_eq!(handle(&mut session, Event::RoomsReleased), Output::default());
    assert_eq!(session.handle(Time::ZERO, Event::Idle, &Cluster { are_rooms_held: true }), Output::default());
    assert_eq!(handle(&mut session, Event::RoomsReleased).steps[0], Step::SendRooms(NEXT));
    assert!(session.is_departing());
    assert_eq!(
        handle(&mut session, Event::Confirmed(BACKEND, 2)).steps,
        [Step::Confirm { node: BACKEND, through: NEXT, epoch: 2 }]
    );
    assert!(!session.is_departing());
}

#[test]
fn no_confirmation_is_expected_from_a_stopped_node_or_through_one_that_sends_none() {
    let cases = [
        (PREVIOUS, vec![(BACKEND, Hold), (UNCONFIRMING, Release)]),
        (UNCONFIRMING, vec![(BACKEND, Release)]),
    ];
    for (previous, expected) in cases {
        let mut session = arriving(previous, None);
        drop(handle(&mut session, Event::Done(previous, vec![OWN, UNCONFIRMING, STOPPED])));
        assert_eq!(handle(&mut session, Event::Arrived).steps.pop(), Some(Step::Announce(expected)));
    }
}

#[test]
fn a_call_of_the_previous_gate_begins_a_detour_that_keeps_the_session_here() {
    let mut session = arriving(PREVIOUS, None);
    assert_eq!(handle(&mut session, Event::Called(FIRST)), Output::default());
    assert_eq!(handle(&mut session, Event::Called(PREVIOUS)).steps, [Step::Detour(PREVIOUS)]);
    assert_eq!(session.handle_claim(Time::ZERO, NEXT), ClaimDecision::Busy);
}

#[test]
fn an_overtaken_announcement_is_confirmed_once_and_the_old_way() {
    let (mut session, event) = (arriving(PREVIOUS, Some(FIRST)), Event::Overtaken(PREVIOUS, 2, Hold));
    let confirm = Step::Confirm { node: OWN, through: FIRST, epoch: 2 };
    assert_eq!(
        handle(&mut session, event.clone()).steps,
        [Step::HoldPushes, Step::Detour(PREVIOUS), confirm]
    );
    assert_eq!(handle(&mut session, event), Output::default());
}

#[test]
fn the_previous_gate_learns_of_a_lost_node_that_does_not_know_of_the_move() {
    let output = handle(&mut arriving(PREVIOUS, None), Event::Damaged(BACKEND, Damage::Copies));
    assert_eq!(output.effects, [Effect::SendUnreached { node: BACKEND, to: PREVIOUS }]);
}

#[test]
fn the_next_gate_ends_a_hold_whose_gate_is_lost() {
    let mut known = KnownGate::new(FIRST);
    assert!(known.follow(PREVIOUS, 2, Hold).contains(&CopyEffect::HoldPushes));
    assert_eq!(known.follow(NEXT, 3, Release), [CopyEffect::ChangeGate, CopyEffect::ReleasePushes]);
}
