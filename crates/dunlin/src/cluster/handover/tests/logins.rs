//! Moves and logouts that a node with a copy of the session has missed.

use std::time::Duration;

use dunlin_wire::ClientEvent;
use tokio::time::sleep;

use super::gate;
use super::player::Player;
use crate::app::{App, TestCluster};
use crate::service::Raw;
use crate::session::Session;
use crate::{Error, Result};

/// `Desk.change` logs the user out. With the payload `USER ROLE`, it logs the next one in.
fn desk() -> App {
    let change = |session: Session, Raw(next): Raw| async move {
        session.unbind();
        let (uid, role) = str::from_utf8(&next).unwrap().split_once(' ').unwrap_or_default();
        session.share("role", &role)?;
        if !uid.is_empty() {
            session.bind(uid).await?;
        }
        Ok::<_, Error>(Raw(next))
    };
    gate().route("Desk.change", change).route("Desk.wait", |Raw(body): Raw| async {
        sleep(Duration::from_millis(700)).await;
        Ok(Raw(body))
    })
}

async fn whoami(session: Session) -> Result<Raw> {
    let role: Option<String> = session.shared("role");
    let login = format!("{} {}", session.uid().as_deref().unwrap_or_default(), role.unwrap_or_default());
    Ok(Raw(login.trim().to_owned().into()))
}

/// Ann is an administrator on the gate `one`, and `back` has a copy of her session.
async fn ann_is_logged_in() -> (TestCluster, Player) {
    let mut cluster = TestCluster::new();
    cluster.start("back", gate().route("Who.am", whoami)).await.unwrap();
    cluster.start("one", desk()).await.unwrap();
    cluster.start("two", desk()).await.unwrap();
    let mut player = Player::connect(cluster.node("one")).await;
    player.request("Desk.change", "ann admin").await;
    assert_eq!(player.request("Who.am", "").await, "ann admin");
    (cluster, player)
}

/// The response to the first call that succeeds. It skips other responses, and the notices of gaps.
async fn retry(player: &mut Player, route: &str, payload: &str) -> String {
    let mut asked = player.ask(route, payload);
    for _ in 0..100 {
        match player.event().await {
            ClientEvent::Response { id, result: Ok(body) } if id == asked => {
                return String::from_utf8(body).unwrap();
            }
            ClientEvent::Response { id, .. } if id == asked => {
                sleep(Duration::from_millis(50)).await;
                asked = player.ask(route, payload);
            }
            _ => {}
        }
    }
    panic!("no call of {route} succeeds");
}

/// Moves Ann's session to the gate `two` and changes its login there, while `back` is cut off from that gate.
/// Returns the login that `back` has afterwards, if the session stays or `moves_on` to it.
async fn login_after_missed_move(next: &str, cut_after_ms: u64, moves_on: bool) -> String {
    let (cluster, mut player) = ann_is_logged_in().await;
    cluster.cut("two", "back");
    player.resume_at(cluster.node("two")).await;
    // `back` keeps the first gate's copy if that gate is cut off just before it would end the copy.
    let cutting = async {
        sleep(Duration::from_millis(cut_after_ms)).await;
        cluster.cut("one", "back");
    };
    let changing = async {
        retry(&mut player, "Desk.change", next).await;
        cluster.heal_between("two", "back");
        if moves_on {
            player.ask("Desk.wait", "");
            player.flush().await;
            sleep(Duration::from_millis(10)).await;
            let mut event = player.return_to(cluster.node("back")).await;
            while matches!(event, ClientEvent::Push { .. }) {
                event = player.event().await;
            }
            assert!(matches!(event, ClientEvent::Resumed { .. }), "{event:?}");
        }
        retry(&mut player, "Who.am", "").await
    };
    tokio::join!(cutting, changing).1
}

#[tokio::test(start_paused = true)]
#[ignore = "slow: runs in CI"]
async fn a_call_never_runs_as_the_earlier_user_on_a_backend_that_has_missed_the_move() {
    for next in ["", "bob guest", "ann guest"] {
        for cut_after_ms in (0..4_000).step_by(250) {
            assert_eq!(login_after_missed_move(next, cut_after_ms, false).await, next, "{cut_after_ms} ms");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_logout_holds_when_the_session_moves_to_a_node_that_has_missed_it() {
    for cut_after_ms in (0..4_000).step_by(250) {
        assert_eq!(login_after_missed_move("", cut_after_ms, true).await, "", "{cut_after_ms} ms");
    }
}
