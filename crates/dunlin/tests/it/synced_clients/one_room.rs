//! A handle follows one room, and reports it when that room is lost or has finished.

use std::sync::Arc;
use std::time::Duration;

use dunlin::{Admitted, Node, StayEnd, SyncError, Synced};
use dunlin_client::Client;
use serde_json::json;
use tokio::sync::mpsc;
use tokio::time::sleep;

use super::faults::{Line, keeper, resumable, set};
use super::{View, app, soon};

/// A node without a store, which logs in the clients that name a user.
async fn node() -> Arc<Node> {
    let app = resumable(app()).validate(|session, handshake| async move {
        if let Some(name) = handshake.user.as_str() {
            session.bind(name).await?;
        }
        Ok(Admitted::new())
    });
    app.local().await.unwrap()
}

/// A player who gets a new session with each connection.
async fn player(line: &Line) -> Client {
    line.builder().user(json!("ann")).without_resume().connect().await.unwrap()
}

async fn place_a_bird(client: &Client, pond: &mut Synced<View>) {
    soon(pond.changed()).await.unwrap();
    client.request::<_, ()>("Pond.set", &("dunlin", 3)).await.unwrap();
    soon(pond.wait_for(|pond| pond.own.is_some())).await.unwrap();
}

/// To the client, another node without a store is the same as a restart.
async fn restart(line: &Line) {
    line.route(Some(&node().await));
    line.cut();
}

#[tokio::test(start_paused = true)]
async fn create_returns_to_its_room_after_a_new_session() {
    let line = Line::to(node().await);
    let client = player(&line).await;
    let (sender, mut keys) = mpsc::channel(8);
    let mut pond = client.sync_with::<View, String>("Pond.create", &(), None, move |key| {
        sender.try_send(key.unwrap()).unwrap();
    });
    place_a_bird(&client, &mut pond).await;

    line.cut();
    assert_eq!(soon(pond.changed()).await.unwrap(), View { birds: [("dunlin".into(), 3)].into(), own: None });
    assert_eq!(soon(keys.recv()).await, soon(keys.recv()).await);
    assert!(!pond.take_started_over());
}

#[tokio::test(start_paused = true)]
async fn handle_ends_as_lost_after_a_restart_without_a_store() {
    let line = Line::to(node().await);
    let client = player(&line).await;
    let mut pond = client.sync::<View>("Pond.join", "a");
    place_a_bird(&client, &mut pond).await;

    restart(&line).await;
    assert!(matches!(soon(pond.changed()).await, Err(SyncError::Ended(StayEnd::Lost))));
    assert_eq!(pond.error().unwrap().server().unwrap().code, 404);
    assert_eq!(pond.get().unwrap().birds["dunlin"], 3);
}

#[tokio::test(start_paused = true)]
async fn create_opens_no_second_room_after_a_restart() {
    let line = Line::to(node().await);
    let client = player(&line).await;
    let mut pond = client.sync::<View>("Pond.create", &()).starts_over();
    place_a_bird(&client, &mut pond).await;

    restart(&line).await;
    assert_eq!(soon(pond.ended()).await, StayEnd::Lost);
}

#[tokio::test(start_paused = true)]
async fn handle_that_starts_over_reports_the_new_room_and_no_undone_time() {
    let line = Line::to(node().await);
    let client = player(&line).await;
    let mut pond = client.sync::<View>("Pond.join", "a").starts_over();
    sleep(Duration::from_secs(5)).await;
    place_a_bird(&client, &mut pond).await;

    restart(&line).await;
    assert!(soon(pond.changed()).await.unwrap().birds.is_empty());
    assert!(pond.is_live());
    assert!(pond.take_started_over());
    assert_eq!(pond.take_undone(), None);
}

/// The player is away for this long while the match continues, and returns when its session has expired.
async fn return_after_the_end(absence: Duration) -> Result<View, SyncError> {
    let node = node().await;
    let (keeper, line) = (keeper(&node).await, Line::to(Arc::clone(&node)));
    let client = line.builder().user(json!("ann")).connect().await.unwrap();
    let mut pond = client.sync::<View>("Pond.join", "a");
    place_a_bird(&client, &mut pond).await;

    line.route(None);
    line.cut();
    sleep(absence).await;
    set(&keeper, "dunlin", 9).await;
    keeper.request::<()>("Pond.close", ()).await.unwrap();
    sleep(Duration::from_secs(120)).await;

    line.route(Some(&node));
    assert_eq!(soon(pond.ended()).await, StayEnd::Closed);
    assert!(client.resumed().is_none());
    pond.get()
}

#[tokio::test(start_paused = true)]
async fn late_player_gets_the_result() {
    assert_eq!(return_after_the_end(Duration::from_secs(5)).await.unwrap().birds["dunlin"], 9);
}

#[tokio::test(start_paused = true)]
async fn player_who_has_lost_the_seat_gets_no_stale_result() {
    let result = return_after_the_end(Duration::from_secs(300)).await;
    assert!(matches!(result, Err(SyncError::Ended(StayEnd::Closed))), "{result:?}");
}
