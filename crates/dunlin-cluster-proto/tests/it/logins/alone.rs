//! A single node, which is the owner of all users.

use std::collections::BTreeSet;
use std::sync::Arc;

use dunlin_cluster_proto::Time;
use dunlin_cluster_proto::directory::{Placement, View};
use dunlin_cluster_proto::logins::{Directory, Login, LoginKey, LoginOptions, Outcome, Output};
use dunlin_ids::{NodeId, SessionId};

const NODE: NodeId = NodeId(1);
const OPTIONS: LoginOptions = LoginOptions { waits_for_displaced: true, is_strict: false };

fn alone() -> Directory {
    let mut directory = Directory::new(NODE);
    directory.handle_gates(Time::ZERO, &BTreeSet::from([NODE]));
    directory.handle_view(Time::ZERO, &Arc::new(Placement::new(View { number: 1, nodes: vec![NODE] })));
    directory
}

#[test]
#[ignore = "slow: runs in CI"]
fn a_hundred_thousand_logins_and_logouts_leave_no_entry() {
    let mut directory = alone();
    for number in 1..=100_000_u64 {
        let now = Time::from_millis(number);
        let key = LoginKey::new(format!("user-{}", number % 997), "");
        let login = Login { key, session: SessionId::of(number), client: number, connection: 1 };
        directory.log_in(now, login, OPTIONS);
        if number > 500 {
            directory.log_out(now, SessionId::of(number - 500));
        }
        while let Some(output) = directory.poll_output() {
            assert!(
                matches!(output, Output::Finished { outcome: Outcome::LoggedIn(Some(_)), .. }),
                "{output:?}"
            );
        }
        if directory.next_timeout().is_some_and(|at| at <= now) {
            directory.handle_timeout(now);
        }
    }
    assert_eq!(directory.session_count(), 500);
    (99_501..=100_000).for_each(|number| directory.log_out(Time::from_secs(100), SessionId::of(number)));
    assert_eq!(directory.poll_output(), None);
    assert_eq!((directory.sessions().count(), directory.session_count(), directory.repairs()), (0, 0, 0));
    assert_eq!(directory.next_timeout(), None);
}

#[test]
fn a_session_that_moves_does_not_displace_a_later_login() {
    let mut directory = alone();
    let login = |number| Login {
        key: LoginKey::new("ada", ""),
        session: SessionId::of(number),
        client: number,
        connection: 1,
    };
    let log_in = |directory: &mut Directory, number| {
        directory.log_in(Time::from_secs(number), login(number), OPTIONS);
        match directory.poll_output() {
            Some(Output::Finished { outcome: Outcome::LoggedIn(Some(token)), .. }) => token,
            other => panic!("{other:?}"),
        }
    };
    let token = log_in(&mut directory, 1);
    directory.forget(SessionId::of(1));
    log_in(&mut directory, 2);

    directory.take_over(Time::from_secs(3), login(1), OPTIONS, token);

    assert_eq!(directory.poll_output(), Some(Output::End { session: SessionId::of(1) }));
    assert_eq!(directory.poll_output(), None);
    assert!(directory.sessions().map(|(_, place)| place.session).eq([SessionId::of(2)]));
}
