//! A crash affects only the sessions for which the node held something.

use std::time::Duration;

use dunlin::{
    App, ClientConfig, ClientSys, Groups, LocalClient, Msg, Result, Session, SessionGap, TestCluster,
};
use serde::de::IgnoredAny;
use tokio::time::timeout;

use super::listener::{Listener, gate, host, wait};
use crate::support::Journal;

/// What a session asks of `Keep.it`, and the gap that a crash causes afterward.
const CASES: [(&[&str], Option<&str>); 13] = [
    (&["nothing"], None),
    (&["shared value"], None),
    (&["push"], None),
    (&["value"], Some("state")),
    (&["counter"], Some("state")),
    (&["group"], Some("state")),
    (&["timer"], Some("state")),
    (&["callback"], Some("state")),
    (&["value", "take"], None),
    (&["group", "leave"], None),
    (&["value", "group", "take"], Some("state")),
    (&["login", "value", "logout"], None),
    (&["short timer", "later push", "pause"], Some("link")),
];

async fn keep(session: Session, groups: Groups, Msg(part): Msg<String>) -> Result<()> {
    match &*part {
        "shared value" => session.share("level", &3).unwrap(),
        "push" => drop(session.push_raw("onWelcome", "{}")),
        "value" => drop(session.set(7_u32)),
        "counter" => drop(session.with_or_insert(|| 0_u64, |count| *count += 1)),
        "group" => groups.group("friends").add(&session)?,
        "timer" => drop(session.timers().after(Duration::from_secs(3_600), || async {})),
        "short timer" => drop(session.timers().after(Duration::from_millis(5), || async {})),
        "callback" => session.on_close(|_, _| {})?,
        "take" => drop(session.take::<u32>()),
        "leave" => groups.group("friends").remove(&session)?,
        "login" => session.bind(session.id().to_string()).await?,
        "logout" => drop(session.unbind()),
        "later push" => drop(tokio::spawn(push_later(session))),
        "later value" => drop(tokio::spawn(set_later(session))),
        "pause" => wait(10).await,
        "slow" => wait(5_000).await,
        _ => {}
    }
    Ok(())
}

async fn push_later(session: Session) {
    wait(200).await;
    session.push_raw("onProgress", "{}").ok();
}

async fn set_later(session: Session) {
    wait(200).await;
    session.set(7_u32);
}

async fn start() -> TestCluster {
    let mut cluster = TestCluster::new();
    cluster.start("keeper", App::for_tests().route("Keep.it", keep)).await.unwrap();
    cluster.start("gate", gate()).await.unwrap();
    cluster.start("next", gate()).await.unwrap();
    cluster
}

async fn connect_plain(cluster: &TestCluster) -> LocalClient {
    let config = ClientConfig { sys: ClientSys::default(), ..ClientConfig::default() };
    cluster.node("gate").connect_with(config).await.unwrap()
}

async fn is_connected(client: &LocalClient) -> bool {
    timeout(Duration::from_millis(10), client.closed()).await.is_err()
}

fn gaps(client: &mut Listener) -> Vec<String> {
    let mut seen = client.seen();
    seen.retain(|event| !event.starts_with("on"));
    seen
}

#[tokio::test(start_paused = true)]
async fn the_crash_of_a_stateless_login_node_disconnects_no_player() {
    let mut cluster = TestCluster::new();
    for name in ["one", "two"] {
        let login = App::for_tests().route("Login.me", move |session: Session| async move {
            session.bind(session.id().to_string()).await?;
            Ok(name)
        });
        cluster.start(name, login).await.unwrap();
    }
    cluster.start("gate", host("gate", &Journal::default())).await.unwrap();

    let mut players = Vec::new();
    let mut logins = Vec::new();
    for _ in 0..20 {
        let player = connect_plain(&cluster).await;
        logins.push(player.request::<String>("Login.me", ()).await.unwrap());
        player.request::<String>("Clock.join", "match").await.unwrap();
        players.push(player);
    }
    assert!(logins.iter().any(|node| node == "one"));

    cluster.kill("one");
    wait(10_000).await;
    for player in &players {
        assert_eq!(player.request::<usize>("Clock.count", ()).await.unwrap(), 20);
    }
}

#[tokio::test(start_paused = true)]
async fn a_crash_or_a_lost_link_affects_exactly_the_sessions_that_lose_something() {
    for is_crash in [true, false] {
        let mut cluster = start().await;
        let mut clients = Vec::new();
        for (parts, _) in CASES {
            let reader = Listener::connect(cluster.node("gate")).await;
            let plain = connect_plain(&cluster).await;
            for part in parts {
                reader.request::<IgnoredAny>("Keep.it", part).await.unwrap();
                plain.request::<IgnoredAny>("Keep.it", *part).await.unwrap();
            }
            clients.push((reader, plain));
        }
        wait(500).await;

        if is_crash {
            cluster.kill("keeper");
        } else {
            cluster.cut("keeper", "gate");
        }
        wait(4_000).await;
        for ((parts, gap), (reader, plain)) in CASES.into_iter().zip(&mut clients) {
            assert_eq!(gaps(reader), Vec::from_iter(gap), "{parts:?}");
            assert_eq!(is_connected(plain).await, gap != Some("state"), "{parts:?}");
        }

        cluster.heal();
        wait(4_000).await;
        assert!(clients.iter_mut().all(|(reader, _)| gaps(reader).is_empty()));
    }
}

#[tokio::test(start_paused = true)]
async fn the_gate_knows_of_a_group_as_soon_as_the_client_does() {
    let mut cluster = start().await;
    let client = connect_plain(&cluster).await;
    client.request::<IgnoredAny>("Keep.it", "group").await.unwrap();

    cluster.kill("keeper");
    wait(4_000).await;
    assert!(!is_connected(&client).await);
}

#[tokio::test(start_paused = true)]
async fn a_notification_that_dies_with_its_node_causes_only_its_own_gap() {
    let mut cluster = start().await;
    let reader = cluster.connect("gate").await.unwrap();
    let plain = connect_plain(&cluster).await;
    for client in [&reader, &plain] {
        client.notify("Keep.it", "slow").await.unwrap();
    }
    wait(100).await;

    cluster.kill("keeper");
    assert_eq!(reader.expect::<SessionGap>().await.unwrap().reason, SessionGap::NOTIFICATION);
    wait(4_000).await;
    assert!(reader.try_push().is_none());
    assert!(is_connected(&plain).await);
}

#[tokio::test(start_paused = true)]
async fn the_next_gate_learns_what_a_node_holds_for_a_session() {
    let mut cluster = start().await;
    let mut clients = Vec::new();
    for (parts, _) in CASES {
        let client = Listener::connect(cluster.node("gate")).await;
        for part in parts {
            client.request::<IgnoredAny>("Keep.it", part).await.unwrap();
        }
        clients.push(client);
    }
    wait(500).await;
    for client in &clients {
        client.move_to(Some(cluster.node("next")));
    }
    wait(2_000).await;
    assert_eq!(cluster.node("next").stats().sessions(), 13);

    cluster.kill("keeper");
    wait(4_000).await;
    for ((parts, gap), client) in CASES.into_iter().zip(&mut clients) {
        assert_eq!(gaps(client), Vec::from_iter(gap), "{parts:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn what_a_node_begins_to_hold_while_its_link_is_down_is_reported_on_the_next_link() {
    for (part, gap) in [("later value", "state"), ("later push", "link")] {
        let cluster = start().await;
        let mut reader = Listener::connect(cluster.node("gate")).await;
        let plain = connect_plain(&cluster).await;
        reader.request::<IgnoredAny>("Keep.it", part).await.unwrap();
        plain.request::<IgnoredAny>("Keep.it", part).await.unwrap();

        cluster.cut("keeper", "gate");
        wait(4_000).await;
        cluster.heal();
        wait(4_000).await;
        assert_eq!(gaps(&mut reader), [gap]);
        assert_eq!(is_connected(&plain).await, gap != "state");
    }
}
