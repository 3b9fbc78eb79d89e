//! A strict room in transit: neither host runs it until its owner has decided.

use std::collections::BTreeSet;
use std::sync::Arc;

use dunlin_cluster_proto::Time;
use dunlin_cluster_proto::directory::{Placement, View};
use dunlin_cluster_proto::rooms::{
    Find, FindMode, Found, HostOffer, Hosted, RoomDirectory, RoomId, RoomKey, RoomMessage, RoomOutput,
    RoomToken,
};
use dunlin_ids::NodeId;

const HOST: NodeId = NodeId(1);
const OWNER: NodeId = NodeId(2);
const NEXT: NodeId = NodeId(3);

/// Returns the ID of the host's last request to the owner, and whether the room resumes after a move.
fn outputs(host: &mut RoomDirectory) -> (Option<(u64, FindMode)>, bool) {
    let (mut request, mut is_kept) = (None, false);
    while let Some(output) = host.poll_output() {
        match output {
            RoomOutput::Send { to: OWNER, message: RoomMessage::Find(Find { id, mode, .. }) } => {
                request = Some((id, mode));
            }
            RoomOutput::Kept(_) => is_kept = true,
            _ => {}
        }
    }
    (request, is_kept)
}

#[test]
fn a_strict_room_whose_move_is_undecided_waits_for_its_owner() {
    let at = Time::from_secs;
    let services = BTreeSet::from(["Account".into()]);
    let offer = HostOffer { strict: services.clone(), services, takes_new: true };
    let room = RoomId { key: RoomKey::new("Account", "ann"), token: RoomToken::new(1, 1) };
    let mut host = RoomDirectory::new(HOST);
    host.handle_hosts(at(0), &Arc::new([HOST, OWNER, NEXT].map(|node| (node, offer.clone())).into()));
    host.handle_view(at(0), &Arc::new(Placement::new(View { number: 1, nodes: vec![OWNER] })));
    [OWNER, NEXT].into_iter().for_each(|node| host.handle_link(at(0), node, true));
    host.handle_renewed(at(0), at(60), 1);
    host.handle_message(at(0), OWNER, RoomMessage::Open(room.clone()));
    host.handle_opened(at(0), &room, Ok(()));
    assert_eq!(host.runs_until(at(1), &room), Some(at(60)));

    host.move_room(at(1), room.clone(), None);
    let Some((id, FindMode::Move { .. })) = outputs(&mut host).0 else {
        panic!("the owner selects the next host")
    };
    let found = Found::At { host: NEXT, token: RoomToken::new(1, 2) };
    host.handle_message(at(1), OWNER, RoomMessage::Found { id, found });
    outputs(&mut host);
    host.handle_stopped(at(1), &room, Some(b"{}".as_slice().into()));
    // The next host may have the room, but neither it nor the owner can be asked.
    [OWNER, NEXT].into_iter().for_each(|node| host.handle_link(at(1), node, false));
    outputs(&mut host);
    host.handle_timeout(at(11));
    assert!(outputs(&mut host).1, "the host stops waiting");
    assert_eq!(host.runs_until(at(11), &room), None);

    host.handle_link(at(12), OWNER, true);
    let Some((id, FindMode::Confirm(_))) = outputs(&mut host).0 else { panic!("the owner is asked again") };
    let found = Found::At { host: HOST, token: room.token };
    host.handle_message(at(12), OWNER, RoomMessage::Found { id, found });
    assert_eq!(host.poll_output(), Some(RoomOutput::Confirmed(room.clone())));
    assert_eq!(host.runs_until(at(12), &room), Some(at(60)));
}

#[test]
fn a_report_for_a_later_view_lets_no_strict_room_open_before_the_owner_has_that_view() {
    let at = Time::from_secs;
    let services = BTreeSet::from(["Account".into()]);
    let offer = HostOffer { strict: services.clone(), services, takes_new: true };
    let view = |number| Arc::new(Placement::new(View { number, nodes: vec![OWNER] }));
    let opens = |owner: &mut RoomDirectory| {
        let outputs: Vec<_> = std::iter::from_fn(|| owner.poll_output()).collect();
        let is_open = |output: &RoomOutput| {
            matches!(output, RoomOutput::Open(_) | RoomOutput::Send { message: RoomMessage::Open(_), .. })
        };
        outputs.iter().any(is_open)
    };
    let mut owner = RoomDirectory::new(OWNER);
    owner.handle_hosts(at(0), &Arc::new([HOST, OWNER].map(|node| (node, offer.clone())).into()));
    owner.handle_view(at(0), &view(1));
    owner.handle_renewed(at(0), at(60), 1);
    // The report for view 1 was lost with an earlier link.
    owner.handle_host_link(at(0), HOST, true);
    owner.handle_message(
        at(0),
        HOST,
        RoomMessage::Hosted(Hosted { view: 2, is_last: true, ..Hosted::default() }),
    );
    owner.find(at(0), RoomKey::new("Account", "ann"), FindMode::Enter);
    assert!(!opens(&mut owner));
    owner.handle_view(at(1), &view(2));
    assert!(opens(&mut owner));
}
