//! A client either misses nothing or is notified before the next push.

use std::time::Duration;

use dunlin::{App, CloseReason, Error, Groups, Msg, Session, TestCluster, Timing};
use serde::de::IgnoredAny;

use super::listener::{Listener, Number, Pond, gate, host, wait, with_logins};
use crate::support::Journal;

/// A backend that keeps a value, a group, a timer or a callback of a session, or nothing.
fn keeper(journal: &Journal) -> App {
    let journal = journal.clone();
    App::for_tests().route("Keep.it", move |session: Session, groups: Groups, Msg(part): Msg<String>| {
        let journal = journal.clone();
        async move {
            match &*part {
                "value" => drop(session.set(7_u32)),
                "group" => groups.group("friends").add(&session)?,
                "timer" => drop(session.timers().after(Duration::from_secs(3_600), || async {})),
                "callback" => session
                    .on_close(move |_, reason| journal.note(format!("{reason:?}")))
                    .map_err(|_| Error::internal("closed"))?,
                _ => {}
            }
            Ok(())
        }
    })
}

#[tokio::test(start_paused = true)]
async fn members_miss_nothing_when_a_link_is_reset_or_stalls_and_returns() {
    for are_equal in [false, true] {
        let pond = Pond::start(are_equal).await;
        let (cluster, host, gate) = (&pond.cluster, pond.host, pond.gates[0]);
        let mut member = pond.member().await;
        for stall_ms in [0, 400, 400, 2_300] {
            cluster.cut(host, gate);
            wait(stall_ms).await;
            cluster.reset(host, gate);
            cluster.heal_between(host, gate);
            wait(2_000).await;
            member.has_missed_nothing().await;
        }
        assert_eq!((member.request("Clock.count", ()).await, pond.left()), (Some(1), 0));
    }
}

#[tokio::test(start_paused = true)]
async fn pushes_to_groups_and_users_and_kicks_arrive_after_a_reset() {
    let mut cluster = TestCluster::new();
    cluster.start("backend", with_logins(keeper(&Journal::default()))).await.unwrap();
    cluster.start("gate", gate().logins(dunlin::Logins::newest_wins())).await.unwrap();
    wait(2_000).await;
    let client = cluster.connect("gate").await.unwrap();
    client.request::<()>("Login.me", "ann").await.unwrap();
    client.request::<()>("Keep.it", "group").await.unwrap();
    let backend = cluster.node("backend");
    cluster.cut("backend", "gate");
    backend.groups().group("friends").broadcast(&Number { number: 1 }).unwrap();
    let users = backend.users();
    // The push returns only when the gate has confirmed it.
    let (pushed, ()) = tokio::join!(biased; users.push("ann", &Number { number: 2 }), async {
        assert_eq!(users.kick("ann", "enough").await.unwrap_err().code(), Error::UNAVAILABLE);
        wait(100).await;
        cluster.reset("backend", "gate");
        cluster.heal();
    });
    assert_eq!(pushed.unwrap().queued, 1);
    for number in [1, 2] {
        assert_eq!(client.expect::<Number>().await.unwrap().number, number);
    }
    assert_eq!(client.closed().await, dunlin::LocalEnd::Kicked { reason: "enough".to_owned() });
}

#[tokio::test(start_paused = true)]
async fn clients_of_a_paused_gate_are_notified_that_a_backend_has_forgotten_them() {
    let (mut cluster, journal, lost) = (TestCluster::new(), Journal::default(), Journal::default());
    cluster.start("rooms", host("rooms", &journal)).await.unwrap();
    cluster.start("keeper", keeper(&journal)).await.unwrap();
    // The timers of a paused process do not fire before it continues.
    let paused = Timing { silence_max: Duration::from_secs(60), ..Timing::default() };
    let (mut cluster, hook) = (cluster.timing(paused), lost.clone());
    cluster.start("gate", gate().on_lost(move |_, service| hook.note(service))).await.unwrap();
    let (mut member, mut away) =
        (Listener::connect(cluster.node("gate")).await, Listener::connect(cluster.node("gate")).await);
    member.join("pond").await;
    away.request::<IgnoredAny>("Keep.it", "value").await.unwrap();
    wait(500).await;
    away.move_to(None);
    cluster.cut("gate", "rooms");
    cluster.cut("gate", "keeper");
    wait(4_000).await;
    assert_eq!(journal.entries(), ["left"]);
    cluster.heal();
    wait(1_000).await;
    assert_eq!(member.seen(), ["numbers", "$room.lost", "state"]);
    assert_eq!(lost.entries(), ["Keep"]);
    member.join("pond").await;
    away.prefer(Some(cluster.node("gate")));
    wait(15_000).await;
    member.has_missed_nothing().await;
    assert_eq!(away.seen(), ["state"], "the notice has waited for the client");
}

#[tokio::test(start_paused = true)]
async fn a_link_that_stays_away_ends_the_membership_at_both_ends() {
    for are_equal in [false, true] {
        let pond = Pond::start(are_equal).await;
        let mut member = pond.member().await;
        pond.cluster.cut(pond.host, pond.gates[0]);
        wait(4_000).await;
        assert_eq!(member.seen(), ["numbers", "$room.lost", "state"]);
        pond.cluster.heal();
        wait(3_000).await;
        assert_eq!((member.seen(), pond.left()), (vec![], 1));
        member.join("pond").await;
        wait(300).await;
        member.has_missed_nothing().await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_user_is_notified_when_the_link_to_the_owner_is_lost_and_when_it_is_back() {
    let mut cluster = TestCluster::new();
    cluster.start("owner", with_logins(App::for_tests())).await.unwrap();
    let validated = gate().logins(dunlin::Logins::newest_wins()).on_opened(|session| {
        let session = session.clone();
        tokio::spawn(async move { session.bind("ann").await.unwrap() });
    });
    cluster.start("gate", validated).await.unwrap();
    wait(2_000).await;
    let mut user = Listener::connect(cluster.node("gate")).await;
    wait(500).await;
    cluster.cut("owner", "gate");
    wait(4_000).await;
    assert_eq!(user.seen(), ["link"]);
    cluster.heal();
    wait(4_000).await;
    assert_eq!(user.seen(), ["link"]);
}

#[tokio::test(start_paused = true)]
async fn pushes_that_a_full_link_rejects_cause_a_notice_and_the_session_stays_a_member() {
    let (mut cluster, journal) = (TestCluster::new(), Journal::default());
    cluster.start("rooms", with_logins(host("rooms", &journal))).await.unwrap();
    cluster.start("gate", gate()).await.unwrap();
    let (mut member, flooded) =
        (Listener::connect(cluster.node("gate")).await, Listener::connect(cluster.node("gate")).await);
    flooded.request::<IgnoredAny>("Login.me", "ann").await.unwrap();
    member.join("pond").await;
    flooded.join("pond").await;
    wait(500).await;
    cluster.cut_one_way("rooms", "gate");
    let healing = async {
        wait(500).await;
        cluster.heal();
    };
    tokio::join!(member.request::<IgnoredAny>("Clock.flood", ()), healing);
    wait(2_000).await;
    assert_eq!(member.seen(), ["numbers", "$room.lost", "link", "numbers"]);
    assert!(member.request::<usize>("Clock.count", ()).await.is_some());
}

#[tokio::test(start_paused = true)]
async fn a_backend_that_stops_notifies_exactly_the_sessions_that_lose_something() {
    let (mut cluster, journal) = (TestCluster::new(), Journal::default());
    cluster.start("keeper", keeper(&journal)).await.unwrap();
    cluster.start("gate", gate()).await.unwrap();
    let mut clients = Vec::new();
    for part in ["value", "group", "timer", "callback", "nothing"] {
        let client = Listener::connect(cluster.node("gate")).await;
        client.request::<IgnoredAny>("Keep.it", part).await.unwrap();
        clients.push((part, client));
    }
    cluster.stop("keeper").await;
    wait(10_000).await;
    for (part, mut client) in clients {
        assert_eq!(client.seen(), Vec::from_iter((part != "nothing").then_some("state")), "{part}");
    }
    assert_eq!(journal.entries(), [format!("{:?}", CloseReason::BackendStopped)]);
}

#[tokio::test(start_paused = true)]
async fn members_that_only_listen_follow_their_room_after_their_gate_was_replaced() {
    let mut pond = Pond::start(false).await;
    let mut member = pond.member().await;
    member.prefer(Some(pond.cluster.node("c")));
    pond.cluster.stop("b").await;
    pond.cluster.start("d", host("d", &pond.journal)).await.unwrap();
    pond.cluster.stop("a").await;
    wait(5_000).await;
    member.has_missed_nothing().await;
    assert_eq!(pond.left(), 0);
}

#[tokio::test(start_paused = true)]
async fn a_member_follows_its_room_while_another_call_of_it_runs_on_the_next_host() {
    let mut pond = Pond::start(false).await;
    let mut member = pond.member().await;
    let next = host("d", &pond.journal).route("Slow.work", || async {
        wait(5_000).await;
        Ok(7)
    });
    pond.cluster.start("d", next).await.unwrap();
    let stopping = async {
        wait(100).await;
        pond.cluster.stop("a").await;
    };
    let (response, ()) = tokio::join!(member.request::<u32>("Slow.work", ()), stopping);
    assert_eq!(response, Some(7));
    member.has_missed_nothing().await;
    assert_eq!(pond.left(), 0);
}

#[tokio::test(start_paused = true)]
async fn a_rolling_restart_of_equal_nodes_causes_no_notice() {
    let Pond { mut cluster, journal, .. } = Pond::start(true).await;
    let mut members = Vec::new();
    for name in ["a", "b", "c", "a", "b", "c"] {
        let member = Listener::connect(cluster.node(name)).await;
        member.join("pond").await;
        for topic in ["one", "two", "three", "four"] {
            assert_eq!(member.request("Topic.join", topic).await, Some(true));
        }
        members.push(member);
    }
    for (name, next) in [("a", "b"), ("b", "c"), ("c", "a"), ("a", "c")] {
        for member in &members {
            member.prefer(Some(cluster.node(next)));
        }
        cluster.stop(name).await;
        cluster.start(name, host(name, &journal)).await.unwrap();
        wait(6_000).await;
    }
    for member in &mut members {
        member.has_missed_nothing().await;
    }
    assert_eq!(journal.entries().len(), 1, "only the client that has opened the room has left");
}

#[tokio::test(start_paused = true)]
async fn members_leave_a_host_that_has_lost_only_its_registration() {
    let pond = Pond::start(true).await;
    let mut member = pond.member().await;
    pond.cluster.cut_registry(pond.host);
    // Its lease, the time to register again, and the end of its links.
    wait(5_000 + 8_000 + 3_000 + 2_000).await;
    assert_eq!(member.seen(), ["numbers", "$room.lost", "state"]);
    assert_ne!(member.join("pond").await, pond.host);
    wait(300).await;
    member.has_missed_nothing().await;
}

#[tokio::test(start_paused = true)]
async fn members_lose_nothing_when_the_record_of_their_host_expires_for_a_moment() {
    let pond = Pond::start(false).await;
    let mut member = pond.member().await;
    assert_eq!(member.request("Clock.count", ()).await, Some(1));
    pond.cluster.expire(pond.host).await.unwrap();
    for _ in 0..100 {
        wait(50).await;
        assert_eq!(member.request("Clock.count", ()).await, Some(1));
    }
    member.has_missed_nothing().await;
}

#[tokio::test(start_paused = true)]
async fn a_session_that_changes_its_gate_misses_nothing_when_a_link_is_reset_at_that_moment() {
    for (are_equal, pair) in [false, true].into_iter().flat_map(|are_equal| [(are_equal, 0), (are_equal, 1)])
    {
        let pond = Pond::start(are_equal).await;
        let (cluster, [old, new]) = (&pond.cluster, pond.gates);
        let mut member = pond.member().await;
        let gate = [old, new][pair];
        cluster.cut(pond.host, gate);
        member.move_to(Some(cluster.node(new)));
        wait(1_400).await;
        assert_eq!(cluster.node(new).stats().sessions(), 1);
        cluster.reset(pond.host, gate);
        cluster.heal();
        wait(6_000).await;
        member.has_missed_nothing().await;
        assert_eq!((member.request("Clock.count", ()).await, pond.left()), (Some(1), 0));
    }
}

#[tokio::test(start_paused = true)]
async fn a_session_that_changes_its_gate_is_notified_of_pushes_that_were_lost_on_the_old_way() {
    for are_equal in [false, true] {
        let pond = Pond::start(are_equal).await;
        let (cluster, [old, new]) = (&pond.cluster, pond.gates);
        let mut member = pond.member().await;
        cluster.cut(pond.host, old);
        wait(300).await;
        member.move_to(Some(cluster.node(new)));
        wait(8_000).await;
        assert_eq!(member.seen(), ["numbers", "$room.lost", "link", "numbers"]);
        assert_eq!(pond.left(), 0);
    }
}

#[tokio::test(start_paused = true)]
async fn a_session_that_changes_its_gate_is_notified_of_a_host_that_dies_at_that_moment() {
    for delay_ms in [0, 500, 900] {
        let mut pond = Pond::start(false).await;
        let mut member = pond.member().await;
        pond.cluster.kill(pond.host);
        wait(delay_ms).await;
        member.move_to(Some(pond.cluster.node(pond.gates[1])));
        wait(5_000).await;
        // Each of the two gates may report the loss of its own link.
        let mut seen = member.seen();
        seen.retain(|event| *event != "link");
        seen.dedup();
        assert_eq!(seen, ["numbers", "$room.lost", "state"], "{delay_ms}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_session_leaves_its_previous_room_although_the_link_to_that_host_is_reset() {
    let pond = Pond::start(true).await;
    let (cluster, gate) = (&pond.cluster, pond.gates[0]);
    let (member, scout) = (pond.member().await, Listener::connect(cluster.node(gate)).await);
    let mut local = None;
    for number in 0..40 {
        let (key, opener) = (format!("lake-{number}"), Listener::connect(cluster.node(gate)).await);
        if local.is_none() && opener.join(&key).await == gate {
            scout.join(&key).await;
            local = Some(key);
        }
    }
    cluster.cut(pond.host, gate);
    let reset = async {
        wait(100).await;
        cluster.reset(pond.host, gate);
        cluster.heal();
    };
    let lake = local.unwrap();
    tokio::join!(member.join(&lake), reset);
    wait(1_000).await;
    let guest = Listener::connect(cluster.node(gate)).await;
    guest.join("pond").await;
    assert_eq!(guest.request("Clock.count", ()).await, Some(1));
}

#[tokio::test(start_paused = true)]
async fn a_session_gets_no_more_broadcasts_of_a_host_that_its_new_gate_does_not_reach() {
    let pond = Pond::start(false).await;
    let mut member = pond.member().await;
    pond.cluster.cut(pond.host, pond.gates[1]);
    wait(4_000).await;
    member.move_to(Some(pond.cluster.node(pond.gates[1])));
    wait(1_000).await;
    assert_eq!(member.seen().last().unwrap(), "state");
    wait(1_000).await;
    assert_eq!((member.seen(), pond.left()), (vec![], 1));
}

#[tokio::test(start_paused = true)]
async fn a_gate_that_stops_finishes_the_call_of_a_session_that_has_left_it_before() {
    let mut pond = Pond::start(false).await;
    let slow = App::for_tests().route("Slow.work", || async {
        wait(3_000).await;
        Ok(7)
    });
    pond.cluster.start("d", slow).await.unwrap();
    let mut member = pond.member().await;
    let stopping = async {
        wait(100).await;
        member.move_to(Some(pond.cluster.node("c")));
        wait(500).await;
        pond.cluster.stop("b").await;
    };
    let (response, ()) = tokio::join!(member.request::<u32>("Slow.work", ()), stopping);
    assert_eq!(response, Some(7));
    wait(5_000).await;
    member.has_missed_nothing().await;
}
