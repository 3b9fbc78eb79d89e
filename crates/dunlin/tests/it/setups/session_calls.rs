//! Handlers call routes as their sessions.

use std::time::Duration;

use dunlin::RoomLeft;
use dunlin::service::RateLimit;
use tokio::time::{Instant, sleep};

use super::game::log_in;
use super::{Player, Setup, Topology};

#[tokio::test(start_paused = true)]
async fn one_request_opens_a_desk_on_any_node_and_seats_its_caller() {
    for setup in Setup::all() {
        let site = setup.start(&|app| app).await;
        let mut ann = Player::connect(&site).await;
        let bob = Player::connect(&site).await;
        assert_eq!(ann.request("Desk.open", "000000").await, Err(404));

        // After the first desk, the calling handler is the lobby's and the previous desk's in turn.
        for (code, caller) in (100_000..100_008).zip(["Lobby.relay", "Desk.relay"].into_iter().cycle()) {
            assert_eq!(ann.request(caller, &format!("Desk.open {code}")).await, Ok(code.to_string()));
            assert_eq!(ann.request("Desk.say", "own").await, Ok(format!("{code} 1")));
            assert_eq!(ann.request("Lobby.relay", "Desk.say relayed").await, Ok(format!("{code} 1")));
            assert_eq!(ann.received().await, ["own", "relayed"]);

            if code > 100_000 {
                assert_eq!(bob.request("Desk.say", "").await, Ok(format!("{} 1", code - 1)), "ann has left");
            }
            bob.request("Desk.join", &code.to_string()).await.unwrap();
        }
    }
}

#[tokio::test(start_paused = true)]
async fn the_called_handler_logs_in_pushes_and_joins_groups() {
    for setup in Setup::all() {
        let limit = RateLimit::per_session(4, Duration::from_secs(3_600));
        let site = setup.start(&|app| app.layer(limit.clone())).await;
        let mut ann = Player::connect(&site).await;

        for call in ["Login.as ann", "Lobby.push session", "Lobby.greet group"] {
            ann.request("Lobby.relay", call).await.unwrap();
        }
        assert_eq!(ann.request("Lobby.relay", "Lobby.relay Lobby.who").await.unwrap(), "Handler ann");
        assert_eq!(ann.received().await, ["session", "group"]);
        assert_eq!(ann.request("Lobby.who", "").await, Err(429), "only the client's calls have counted");
    }
}

#[tokio::test(start_paused = true)]
async fn mistakes_fail_at_once_and_leave_the_session_usable() {
    for setup in Setup::all() {
        let site = setup.start(&|app| app).await;
        let ann = Player::connect(&site).await;
        ann.request("Lobby.relay", "Desk.open 123456").await.unwrap();
        let began = Instant::now();

        assert_eq!(ann.request("Lobby.relay", "Lobby.fail").await, Err(1001));
        assert_eq!(ann.request("Lobby.relay", "Lobby.nope").await, Err(404));
        assert_eq!(ann.request("Lobby.relay", "Desk.$reserve").await, Err(404));
        assert_eq!(ann.request("Lobby.recurse", "").await, Err(529));
        assert_eq!(ann.request("Desk.relay", "Desk.say").await, Err(500), "the room would wait for itself");
        assert_eq!(ann.request("Desk.relay", "Desk.open 123456").await, Err(500), "even by its key");
        assert_eq!(ann.request("Lobby.as_server", "Lobby.relay Lobby.who").await, Err(500));

        assert_eq!(ann.request("Lobby.relay", "Desk.say").await.unwrap(), "123456 1");
        assert!(began.elapsed() < Duration::from_secs(1));
    }
}

#[tokio::test(start_paused = true)]
#[ignore = "slow: runs in CI"]
async fn a_handler_finds_and_enters_desks_while_its_session_moves() {
    for setup in Setup::clusters() {
        let site = setup.start(&|app| app).await;
        let mut ann = Player::connect(&site).await;
        // Among equal nodes, the handler runs on `b`, so the session moves both to and from its node.
        let gates = [site.cluster.node("b"), site.cluster.node("a")];

        for code in 100_000..100_006 {
            let open = format!("Desk.open {code}");
            let (opened, ()) =
                tokio::join!(ann.request("Lobby.relay_late", &open), ann.move_to(gates[code % 2]));
            assert_eq!(opened, Ok(code.to_string()));

            for gate in [gates[(code + 1) % 2], gates[code % 2]] {
                let (response, ()) =
                    tokio::join!(ann.request("Lobby.relay_late", "Desk.say hi"), ann.move_to(gate));
                assert_eq!(response, Ok(format!("{code} 1")));
                assert_eq!(ann.received().await, ["hi"]);
            }
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_call_that_stalls_on_its_way_to_the_gate_does_not_run_as_the_next_user() {
    for setup in Setup::all().filter(|setup| setup.topology == Topology::SeparateGates) {
        let site = setup.start(&|app| app.route("Gate.log_in", log_in)).await;
        let player = Player::connect(&site).await;
        player.request("Gate.log_in", "ann").await.unwrap();

        let switch = async {
            sleep(Duration::from_millis(400)).await;
            site.cluster.cut("a", "c");
            site.cluster.cut("a", "d");
            player.request("Gate.log_in", "bob").await.unwrap();
            sleep(Duration::from_millis(200)).await;
            site.cluster.heal();
        };
        let (who, ()) = tokio::join!(player.request("Lobby.relay_concurrently", "Lobby.who"), switch);
        assert_eq!(who, Err(409));
    }
}

#[tokio::test(start_paused = true)]
async fn a_handler_that_outlasts_its_user_does_not_call_as_the_next_one() {
    for setup in Setup::all() {
        let site = setup.start(&|app| app.route("Gate.log_in", log_in)).await;
        let player = Player::connect(&site).await;

        let calls = [
            ("Lobby.relay_concurrently", "Lobby.who"),
            ("Lobby.relay_in_task", "Lobby.who"),
            ("Lobby.relay_in_task", "Desk.say"),
            ("Lobby.switch_user", "cat"),
        ];
        for (route, text) in calls {
            assert_eq!(request_across_login(&player, route, text, 100).await, Err(409), "{route} {text}");
        }

        // This login comes while the desk's handler is waiting.
        let in_room = request_across_login(&player, "Lobby.relay_in_task", "Desk.relay_late Lobby.who", 700);
        assert_eq!(in_room.await, Err(409));

        player.request("Lobby.relay", "Desk.open 123456").await.unwrap();
        for route in ["Lobby.relay_in_task", "Desk.relay_as_member"] {
            assert_eq!(player.request(route, "Lobby.who").await.unwrap(), "Handler bob");
        }
    }
}

/// Makes a request as ann, who has a desk, and logs in as bob after a delay.
async fn request_across_login(
    player: &Player,
    route: &str,
    text: &str,
    delay_ms: u64,
) -> Result<String, u32> {
    player.request("Gate.log_in", "ann").await.unwrap();
    player.request("Lobby.relay", "Desk.open 123456").await.unwrap();
    let switch = async {
        sleep(Duration::from_millis(delay_ms)).await;
        player.request("Gate.log_in", "bob").await.unwrap();
    };
    tokio::join!(player.request(route, text), switch).0
}

#[tokio::test(start_paused = true)]
async fn a_handler_calls_as_the_user_that_it_has_logged_in() {
    for setup in Setup::all() {
        let site = setup.start(&|app| app).await;
        let player = Player::connect(&site).await;

        for (name, who) in [("ann", "Handler ann"), ("bob", "Handler bob"), ("", "Handler guest")] {
            assert_eq!(player.request("Lobby.switch_user", name).await.unwrap(), who);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_client_learns_once_that_a_handler_changed_its_desk_even_if_its_request_fails() {
    for setup in Setup::all() {
        let site = setup.start(&|app| app).await;
        let mut ann = Player::connect(&site).await;
        for _ in 0..2 {
            ann.request("Lobby.relay", "Desk.open 0").await.unwrap();
        }
        assert!(departures(&mut ann).await.is_empty());

        for code in 1..=8 {
            ann.request("Lobby.relay", &format!("Desk.open {code}")).await.unwrap();
            assert_eq!(departures(&mut ann).await, [format!("{} changed", code - 1)]);
        }

        assert_eq!(ann.request("Lobby.relay_near_timeout", "Desk.open_slowly 9").await, Err(504));
        assert_eq!(departures(&mut ann).await, ["8 changed"]);
    }
}

/// Waits for pushes in flight. Returns the room and reason of each `$room.left`.
async fn departures(player: &mut Player) -> Vec<String> {
    sleep(Duration::from_secs(2)).await;
    std::iter::from_fn(|| player.pushes.try_recv())
        .filter(|push| &*push.route == "$room.left")
        .map(|push| serde_json::from_slice::<RoomLeft>(&push.payload).unwrap())
        .map(|left| format!("{} {}", left.room, left.reason))
        .collect()
}
