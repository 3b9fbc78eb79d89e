//! Rooms, timers, pushes and moves in every setup, with and without a login layer and protobuf.

use std::time::Duration;

use prost::Message as _;
use tokio::time::sleep;

use super::game::Note;
use super::{Player, Setup, Site, Topology};
use crate::variants::Variant;

fn with_variants(setups: impl Iterator<Item = Setup>) -> impl Iterator<Item = (Setup, Variant)> {
    setups.flat_map(|setup| Variant::ALL.map(|variant| (setup, variant)))
}

async fn seated(site: &Site, code: &str) -> Player {
    let player = Player::connect(site).await;
    player.request("Lobby.relay", &format!("Desk.open {code}")).await.unwrap();
    player
}

#[tokio::test(start_paused = true)]
#[ignore = "slow: runs in CI"]
async fn rooms_reserve_seats_and_run_their_timers() {
    for (setup, variant) in with_variants(Setup::all()) {
        let site = setup.start(&|app| variant.apply(app)).await;
        site.gate.rooms().reserve("Desk", "123456", &["bob"], Duration::from_secs(5)).await.unwrap();
        let mut ann = Player::connect(&site).await;
        ann.request("Desk.join", "123456").await.unwrap();

        ann.request("Desk.remind", "").await.unwrap();
        assert_eq!(ann.received().await, ["later", "timer", "deadline"]);
    }
}

#[tokio::test(start_paused = true)]
#[ignore = "slow: runs in CI"]
async fn pushes_reach_sessions_groups_rooms_and_users() {
    for (setup, variant) in with_variants(Setup::all()) {
        let site = setup.start(&|app| variant.apply(app).logins(dunlin::Logins::newest_wins())).await;
        let mut ann = Player::connect(&site).await;
        ann.request("Login.as", "ann").await.unwrap();
        ann.request("Lobby.relay", "Desk.open 123456").await.unwrap();

        ann.request("Lobby.push", "session").await.unwrap();
        ann.request("Lobby.greet", "group").await.unwrap();
        site.gate.rooms().room("123456").call::<()>("Desk.ring", "room").await.unwrap();
        site.gate.users().push("ann", &Note::of("user").0).await.unwrap();
        assert_eq!(ann.received().await, ["session", "group", "room", "user"]);
    }
}

#[tokio::test(start_paused = true)]
#[ignore = "slow: runs in CI"]
async fn a_player_keeps_the_desk_and_its_timers_while_the_desk_and_the_session_move() {
    for (setup, variant) in with_variants(Setup::clusters()) {
        let mut site = setup.start(&|app| variant.apply(app)).await;
        let mut code = 100_000;
        let mut ann = loop {
            let player = seated(&site, &code.to_string()).await;
            if !site.cluster.node("c").open_rooms().is_empty() {
                break player;
            }
            code += 1;
        };

        ann.request("Desk.remind", "").await.unwrap();
        site.cluster.stop("c").await;
        ann.move_to(site.cluster.node("b")).await;
        assert_eq!(ann.received().await, ["later", "timer", "deadline"]);
        assert_eq!(ann.request("Desk.say", "").await, Ok(format!("{code} 1")));
    }
}

#[tokio::test(start_paused = true)]
#[ignore = "slow: runs in CI"]
async fn full_nodes_serve_their_desks_and_make_a_new_one_wait() {
    for (setup, variant) in with_variants(Setup::all()) {
        let site = setup.start(&|app| variant.apply(app)).await;
        let hosts = match setup.topology {
            Topology::OneNode => vec![&site.gate],
            Topology::EqualNodes => ["a", "b", "c"].map(|name| site.cluster.node(name)).into(),
            Topology::SeparateGates => ["c", "d"].map(|name| site.cluster.node(name)).into(),
        };
        let mut ann = seated(&site, "123456").await;
        for host in &hosts {
            host.simulate_utilization(0.9, 0.0);
        }

        let bob = Player::connect(&site).await;
        bob.request("Desk.join", "123456").await.unwrap();
        ann.request("Desk.remind", "").await.unwrap();
        assert_eq!(ann.received().await, ["later", "timer", "deadline"]);

        let mut has_waited = false;
        let open = || bob.client.request_raw("Lobby.relay", Note::of("Desk.open 654321").0.encode_to_vec());
        let opening = bob.client.retry_while_full(Duration::from_secs(60), open, |_, _| has_waited = true);
        let relief = async {
            sleep(Duration::from_secs(5)).await;
            hosts[0].simulate_utilization(0.0, 0.0);
        };
        let (opened, ()) = tokio::join!(opening, relief);
        assert_eq!(bob.read(&opened.unwrap()), "654321");
        assert!(has_waited);
    }
}
