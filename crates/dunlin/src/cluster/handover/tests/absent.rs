//! Clients that are offline while their gates stop.

use super::*;

/// A delay keeps the port open for a while, whatever the sessions do. Without one, a stop's duration shows
/// whether they hold it up.
fn undelayed_gate() -> App {
    gate().configure(|gate| gate.stop_delay = None)
}

/// Lets the gate notice that the client's connection is gone.
async fn go_offline(player: &mut Player, other: &Node) {
    player.pipe = other.pipe();
    sleep(Duration::from_millis(100)).await;
}

#[tokio::test(start_paused = true)]
async fn an_absent_client_keeps_its_session_and_pushes_through_two_deployments_without_delaying_them() {
    for (is_noticed, stop_ms_max) in [(true, 1_000), (false, 3_000)] {
        let (mut cluster, kept) = two_gates_of(undelayed_gate).await;
        let mut player = Player::connect(cluster.node("one")).await;
        player.request("Keep.me", "hi").await;
        let session = kept.lock().unwrap().clone().unwrap();
        if is_noticed {
            go_offline(&mut player, cluster.node("two")).await;
        }
        for (old, new) in [("one", "three"), ("two", "four"), ("three", "five")] {
            session.push_raw("onNote", old).unwrap();
            let begin = Instant::now();
            let stopped = cluster.node(old).stop().await;
            assert!(stopped.is_clean, "{stopped}");
            assert!(begin.elapsed() < Duration::from_millis(stop_ms_max), "{old}: {:?}", begin.elapsed());
            cluster.stop(old).await;
            cluster.start(new, undelayed_gate()).await.unwrap();
            sleep(Duration::from_secs(15)).await;
        }
        player.resume_at(cluster.node("five")).await;
        for expected in ["one", "two", "three"] {
            assert_eq!(player.push().await, expected);
        }
        assert_eq!(player.request("Keep.me", "back").await, "back");
    }
}

#[tokio::test(start_paused = true)]
async fn a_call_that_fails_on_the_next_gate_before_its_client_returns_is_still_an_error() {
    let shop = |name: &'static str| {
        let wait = async |Raw(body): Raw| {
            sleep(Duration::from_secs(5)).await;
            Ok(Raw(body))
        };
        let buy = move || async move { Err::<(), _>(crate::Error::forbidden(format!("sold out at {name}"))) };
        undelayed_gate().route("Shop.wait", wait).route("Shop.buy", buy)
    };
    let mut cluster = TestCluster::new();
    cluster.start("one", shop("one")).await.unwrap();
    cluster.start("two", shop("two")).await.unwrap();
    let mut player = Player::connect(cluster.node("one")).await;
    player.ask("Shop.wait", "done");
    player.ask("Shop.buy", "null");
    player.flush().await;
    sleep(Duration::from_millis(100)).await;

    go_offline(&mut player, cluster.node("two")).await;
    cluster.node("one").stop().await;
    sleep(Duration::from_secs(1)).await;

    player.resume_at(cluster.node("two")).await;
    assert_eq!(player.response().await, "done");
    match player.event().await {
        ClientEvent::Response { result: Err(error), .. } => {
            let body = String::from_utf8(error.payload).unwrap();
            assert!(body.contains("sold out at two"), "{body}");
        }
        other => panic!("{other:?}"),
    }
}

#[tokio::test(start_paused = true)]
async fn a_session_that_has_moved_without_its_client_ends_with_its_first_grace_period() {
    let (cluster, kept) = two_gates().await;
    let mut player = Player::connect(cluster.node("one")).await;
    player.request("Keep.me", "hi").await;
    let session = kept.lock().unwrap().clone().unwrap();
    go_offline(&mut player, cluster.node("two")).await;
    let left = Instant::now();
    sleep(Duration::from_secs(30)).await;
    assert!(cluster.node("one").stop().await.is_clean);
    tokio::time::sleep_until(left + Duration::from_secs(59)).await;
    assert!(!session.is_closed() && session.is_detached());
    sleep(Duration::from_secs(2)).await;
    assert!(session.is_closed());
}

#[tokio::test(start_paused = true)]
async fn a_client_that_returns_at_any_moment_of_the_offer_gets_its_session() {
    for delay_ms in (0..1_000).step_by(50) {
        let (mut cluster, _) = two_gates().await;
        cluster.start("three", gate()).await.unwrap();
        let mut player = Player::connect(cluster.node("one")).await;
        player.request("Keep.me", "hi").await;
        go_offline(&mut player, cluster.node("two")).await;
        let one = cluster.node("one").clone();
        let stopping = tokio::spawn(async move { one.stop().await });
        sleep(Duration::from_millis(delay_ms)).await;
        loop {
            match player.return_to(cluster.node("two")).await {
                ClientEvent::Rejected { code: 503, .. } => sleep(Duration::from_millis(20)).await,
                ClientEvent::Resumed { .. } => break,
                other => panic!("after {delay_ms} ms: {other:?}"),
            }
        }
        assert!(stopping.await.unwrap().is_clean);
        assert_eq!(player.request("Keep.me", "back").await, "back");
    }
}

#[tokio::test(start_paused = true)]
async fn a_stop_is_unclean_if_no_gate_takes_a_session_that_could_move() {
    let mut cluster = TestCluster::new();
    cluster.start("one", gate().configure(|gate| gate.stop_timeout = Duration::from_secs(3))).await.unwrap();
    cluster.start("two", gate()).await.unwrap();
    let mut player = Player::connect(cluster.node("one")).await;
    go_offline(&mut player, cluster.node("two")).await;
    cluster.cut("one", "two");
    assert_eq!(cluster.node("one").stop().await.to_string(), "sessions not moved: 1");
}

#[tokio::test(start_paused = true)]
async fn the_last_gate_ends_absent_sessions_at_once_and_cleanly() {
    let mut cluster = TestCluster::new();
    cluster.start("one", undelayed_gate()).await.unwrap();
    drop(Player::connect(cluster.node("one")).await);
    sleep(Duration::from_millis(100)).await;
    let begin = Instant::now();
    assert!(cluster.node("one").stop().await.is_clean);
    assert!(begin.elapsed() < Duration::from_secs(1));
}

#[tokio::test(start_paused = true)]
async fn a_gap_for_state_that_cannot_move_makes_a_stop_unclean() {
    let (mut cluster, kept) = (TestCluster::new(), Arc::default());
    cluster.start("backend", backend(&kept)).await.unwrap();
    cluster.start("one", gate()).await.unwrap();
    let mut player = Player::connect(cluster.node("one")).await;
    player.request("Keep.me", "hi").await;
    kept.lock().unwrap().as_ref().unwrap().set(7_u32);
    assert_eq!(cluster.node("backend").stop().await.to_string(), "gaps caused: 1");
}

#[tokio::test(start_paused = true)]
async fn a_client_that_vanishes_in_the_middle_of_a_resume_can_return_with_either_token() {
    for has_response in [false, true] {
        let (cluster, kept) = two_gates_of(undelayed_gate).await;
        let mut player = Player::connect(cluster.node("one")).await;
        player.request("Keep.me", "hi").await;
        player.begin_return(cluster.node("one").pipe(), b"").await;
        sleep(Duration::from_millis(100)).await;
        if has_response {
            player.read_only().await;
        }
        go_offline(&mut player, cluster.node("two")).await;
        kept.lock().unwrap().as_ref().unwrap().push_raw("onNote", "missed").unwrap();
        let begin = Instant::now();
        assert!(cluster.node("one").stop().await.is_clean);
        assert!(begin.elapsed() < Duration::from_secs(1), "{:?}", begin.elapsed());
        player.resume_at(cluster.node("two")).await;
        assert_eq!(player.push().await, "missed");
    }
}

#[tokio::test(start_paused = true)]
async fn a_gate_stops_waiting_for_its_clients_when_the_last_other_gate_stops_too() {
    let mut cluster = TestCluster::new();
    for name in ["one", "two"] {
        cluster.start(name, gate()).await.unwrap();
    }
    let _silent = Player::connect(cluster.node("one")).await;
    let (one, begin) = (cluster.node("one").clone(), Instant::now());
    let stopping = tokio::spawn(async move { one.stop().await });
    sleep(Duration::from_millis(700)).await;
    cluster.node("two").stop().await;
    assert_eq!(stopping.await.unwrap().to_string(), "nothing was lost");
    assert!(begin.elapsed() < Duration::from_secs(5), "{:?}", begin.elapsed());
}

#[tokio::test(start_paused = true)]
async fn an_offered_session_avoids_a_gate_whose_values_would_tie_it_down() {
    // The offer goes to a random gate.
    for _ in 0..10 {
        let (mut cluster, kept) = (TestCluster::new(), Arc::default());
        let both = backend(&kept).configure(|gate| gate.resume = Some(Resume::default()));
        cluster.start("both", both).await.unwrap();
        for name in ["one", "two"] {
            cluster.start(name, gate()).await.unwrap();
        }
        let mut player = Player::connect(cluster.node("one")).await;
        player.request("Keep.me", "hi").await;
        kept.lock().unwrap().as_ref().unwrap().set(7_u32);
        go_offline(&mut player, cluster.node("two")).await;
        assert!(cluster.node("one").stop().await.is_clean);
        player.resume_at(cluster.node("two")).await;
        assert_eq!(player.request("Keep.me", "back").await, "back");
    }
}
