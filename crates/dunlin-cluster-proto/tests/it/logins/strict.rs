//! A new owner of strict logins, and a gate that cannot send it a report.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use dunlin_cluster_proto::Time;
use dunlin_cluster_proto::directory::{Placement, View};
use dunlin_cluster_proto::logins::{Directory, Login, LoginKey, LoginOptions, Outcome, Output};
use dunlin_ids::{NodeId, SessionId};

const OWNER: NodeId = NodeId(1);
const GATE: NodeId = NodeId(2);

fn set_view(directory: &mut Directory, number: u64, owner: NodeId) {
    directory.handle_view(Time::ZERO, &Arc::new(Placement::new(View { number, nodes: vec![owner] })));
}

/// A node that has taken over all users in view 2, while the gate has published `view`.
fn new_owner(view: u64) -> Directory {
    let mut directory = Directory::strict(OWNER);
    directory.handle_renewed(Time::ZERO, Time::from_secs(60), 0);
    directory.handle_gates(Time::ZERO, &BTreeSet::from([OWNER, GATE]));
    set_view(&mut directory, 1, GATE);
    set_view(&mut directory, 2, OWNER);
    directory.handle_published_views(Time::ZERO, BTreeMap::from([(GATE, view)]));
    directory
}

fn log_in(mut directory: Directory) -> Outcome {
    let login = Login { key: LoginKey::new("ada", ""), session: SessionId::of(1), client: 1, connection: 1 };
    directory.log_in(Time::ZERO, login, LoginOptions { waits_for_displaced: true, is_strict: true });
    loop {
        match directory.poll_output() {
            Some(Output::Finished { outcome, .. }) => return outcome,
            Some(_) => {}
            None => directory.handle_timeout(directory.next_timeout().unwrap()),
        }
    }
}

#[test]
fn no_token_is_issued_while_a_gate_may_still_use_the_previous_owner() {
    assert_eq!(log_in(new_owner(0)), Outcome::Unavailable);
    assert_eq!(log_in(new_owner(1)), Outcome::Unavailable);
    assert!(matches!(log_in(new_owner(2)), Outcome::LoggedIn(Some(_))));
}

#[test]
fn a_gate_with_a_link_has_to_report_even_if_it_has_published_its_view() {
    let mut directory = new_owner(2);
    directory.handle_gate_link(Time::ZERO, GATE, true);
    assert_eq!(log_in(directory), Outcome::Unavailable);
}

#[test]
fn a_published_view_counts_as_long_as_the_owner_keeps_the_user() {
    let mut directory = new_owner(2);
    set_view(&mut directory, 3, OWNER);
    assert!(matches!(log_in(directory), Outcome::LoggedIn(Some(_))));

    let mut directory = new_owner(2);
    set_view(&mut directory, 3, GATE);
    set_view(&mut directory, 4, OWNER);
    assert_eq!(log_in(directory), Outcome::Unavailable);
}
