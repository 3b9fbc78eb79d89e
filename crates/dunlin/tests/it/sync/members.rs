//! A membership from its first state to its last: entries, removals, ties to handles, and spectators.

use std::collections::BTreeMap;
use std::time::Duration;

use dunlin::service::RateLimit;
use dunlin::{App, Event, Left, LocalClient, Msg, Result, Room, Session, SessionId, service};
use dunlin_client::StayEnd;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::resumable;
use super::viewer::{Viewer, pause};
use crate::rooms::{because, rejection};

#[derive(Default, Serialize, Deserialize)]
struct Duel {
    /// The rank of each member.
    ranks: BTreeMap<SessionId, u32>,
    left: Vec<String>,
}

#[derive(Serialize, Event)]
#[event("onAll")]
struct All;

#[derive(Serialize, Event)]
#[event("onOwn")]
struct Own;

#[derive(Serialize, Event)]
#[event("onLate")]
struct Late;

#[service(room, members_max = 2, spectators_max = 1)]
impl Duel {
    /// The key says what happens to the session that enters.
    #[request(enter)]
    async fn join(&mut self, room: Room, session: Session, Msg(key): Msg<String>) -> Result<()> {
        self.ranks.insert(session.id(), 1);
        match &*key {
            "deal" | "end" | "remove" | "kick" => {
                room.broadcast_after_sync(&All)?;
                room.multicast_after_sync(&Own, |other| *other == session)?;
            }
            _ => {}
        }
        match &*key {
            "end" => room.end(),
            "remove" => assert!(room.remove_after_sync(&session)),
            "kick" => assert!(room.remove(&session)),
            "expel" => assert!(room.remove_at_once(&session)),
            _ => {}
        }
        Ok(())
    }

    #[request(watch)]
    async fn watch(&mut self, Msg(_key): Msg<String>) -> Result<()> {
        Ok(())
    }

    #[request]
    async fn lose(&mut self, room: Room, session: Session) -> Result<()> {
        room.broadcast_after_sync(&All)?;
        room.remove_after_sync(&session);
        self.ranks.insert(session.id(), 7);
        room.push_after_sync(&session, &Own)?;
        room.broadcast_after_sync(&Late)?;
        Ok(())
    }

    #[request]
    async fn quit(&mut self, room: Room, session: Session) -> Result<()> {
        room.broadcast_after_sync(&All)?;
        room.remove(&session);
        self.ranks.insert(session.id(), 7);
        room.broadcast_after_sync(&Late)?;
        Ok(())
    }

    #[request]
    async fn reveal(&mut self, room: Room, Msg(ends): Msg<bool>) -> Result<()> {
        for spectator in room.spectators() {
            room.remove(&spectator);
            room.push_after_sync(&spectator, &Own)?;
        }

        self.left.push("secret".to_owned());
        if ends {
            room.end();
        }
        Ok(())
    }

    #[request]
    async fn cheat(&mut self, room: Room, session: Session) -> Result<()> {
        room.remove_at_once(&session);
        self.ranks.insert(session.id(), 7);
        Ok(())
    }

    #[request]
    async fn count(&mut self, room: Room) -> Result<(usize, usize)> {
        Ok((room.count(), room.spectators().len()))
    }

    #[left]
    async fn forget(&mut self, session: Session, why: Left) {
        self.ranks.remove(&session.id());
        self.left.push(format!("{why:?}"));
    }

    #[synced]
    fn rank(&self, session: &Session) -> Option<u32> {
        self.ranks.get(&session.id()).copied()
    }

    #[synced]
    fn left(&self) -> &[String] {
        &self.left
    }
}

fn duels() -> App {
    resumable(App::for_tests().rooms::<Duel>())
}

/// Enters as a client with `sync` does, and returns the routes of the pushes without asking for the state.
async fn pushes_of_entry(client: LocalClient, key: &str) -> Vec<String> {
    client.notify("$member.follow", ()).await.unwrap();
    client.request::<()>("Duel.join", key).await.unwrap();
    pause(200).await;
    std::iter::from_fn(|| client.try_push()).map(|push| push.route).collect()
}

async fn assert_first_state_comes_first(connect: impl AsyncFn() -> LocalClient) {
    assert_eq!(pushes_of_entry(connect().await, "deal").await, ["$room.opened", "$patch", "onAll", "onOwn"]);
    for (key, notice, end) in
        [("end", "$room.ended", StayEnd::Closed), ("remove", "$room.left", StayEnd::Removed)]
    {
        assert_eq!(
            pushes_of_entry(connect().await, key).await,
            ["$room.opened", "$patch", "onAll", "onOwn", notice]
        );
        let client = connect().await;
        let duel = client.sync::<Value>("Duel.join", key);
        assert_eq!((duel.ended().await, &duel.get().unwrap()["rank"]), (end, &json!(1)), "{key}");
    }
}

#[tokio::test(start_paused = true)]
async fn the_first_state_precedes_the_events_of_the_entry_and_an_end_in_the_entering_handler() {
    let app = duels();
    assert_first_state_comes_first(async || app.connect().await.unwrap()).await;
}

#[tokio::test(start_paused = true)]
async fn a_removal_after_sync_sends_the_last_state_and_the_events_up_to_it_before_the_notice() {
    let app = duels();
    let node = app.local().await.unwrap();
    let (ann, bob) = (Viewer::enter(&node, "Duel", "pond").await, Viewer::enter(&node, "Duel", "pond").await);
    ann.act("lose", ()).await;
    assert_eq!(ann.take_kinds(), ["patch", "onAll", "onOwn", "$room.left"]);
    assert_eq!(ann.value(), json!({ "rank": 7, "left": [] }));
    assert_eq!(bob.take_kinds(), ["patch", "onAll", "onLate"]);
}

#[tokio::test(start_paused = true)]
async fn a_removed_member_gets_the_events_up_to_its_removal_but_no_later_state() {
    let app = duels();
    let node = app.local().await.unwrap();
    let ann = Viewer::enter(&node, "Duel", "pond").await;
    ann.act("quit", ()).await;
    assert_eq!(ann.take_kinds(), ["onAll", "$room.left"]);
    assert_eq!(ann.value()["rank"], 1);

    assert_eq!(
        pushes_of_entry(app.connect().await.unwrap(), "kick").await,
        ["$room.opened", "onAll", "onOwn", "$room.left"]
    );
}

#[tokio::test(start_paused = true)]
async fn a_removed_spectator_does_not_see_what_the_handler_reveals_next() {
    for ends in [false, true] {
        let app = duels();
        let node = app.local().await.unwrap();
        let ann = Viewer::enter(&node, "Duel", "pond").await;
        let cid = app.connect().await.unwrap();
        let mut seen = cid.sync::<Value>("Duel.watch", "pond");
        seen.changed().await.unwrap();

        ann.act("reveal", ends).await;
        assert_eq!(ann.value()["left"], json!(["secret"]), "ends: {ends}");
        assert_eq!(seen.ended().await, StayEnd::Removed, "ends: {ends}");
        assert_eq!(seen.get().unwrap()["left"], json!([]), "ends: {ends}");
        assert_eq!(cid.try_push().unwrap().route, "onOwn", "ends: {ends}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_member_that_is_removed_at_once_gets_nothing_that_changes_afterwards() {
    let by_option =
        resumable(App::for_tests().rooms_as("Duel", Duel::default, |rooms| rooms.removes_at_once()));
    for (app, method) in [(duels(), "cheat"), (by_option, "quit")] {
        let node = app.local().await.unwrap();
        let ann = Viewer::enter(&node, "Duel", "pond").await;
        ann.act(method, ()).await;
        assert_eq!(ann.take_kinds(), ["$room.left"], "{method}");
        assert_eq!(ann.value()["rank"], 1, "{method}");
        assert_eq!(
            pushes_of_entry(app.connect().await.unwrap(), "expel").await,
            ["$room.opened", "$room.left"]
        );
    }
}

#[tokio::test(start_paused = true)]
async fn a_second_handle_gets_its_snapshot_in_the_next_round() {
    let app = duels();
    let ann = app.connect().await.unwrap();
    let mut first = ann.sync::<Value>("Duel.join", "pond");
    first.changed().await.unwrap();
    let second = ann.sync::<Value>("Duel.join", "pond");
    pause(60).await;
    assert!(first.is_live() && second.is_live());
}

async fn assert_tie_ends_membership(ann: LocalClient, bob: LocalClient) {
    let (tied, seen) =
        (ann.sync::<Value>("Duel.join", "pond").tied(), bob.sync::<Value>("Duel.join", "pond"));
    pause(200).await;
    drop(tied);
    pause(200).await;
    assert_eq!(seen.get().unwrap()["left"], json!(["Released"]));
    drop(seen);
    pause(200).await;
    assert_eq!(bob.request::<(usize, usize)>("Duel.count", ()).await.unwrap(), (1, 0), "it was not tied");
}

#[tokio::test(start_paused = true)]
async fn a_tied_handle_ends_its_membership_past_the_layers() {
    let app = duels().layer(RateLimit::per_session(3, Duration::from_secs(3_600)));
    let (ann, bob) = (app.connect().await.unwrap(), app.connect().await.unwrap());
    for _ in 0..2 {
        ann.request::<()>("Duel.count", ()).await.unwrap_err();
    }
    assert_tie_ends_membership(ann, bob).await;
}

#[tokio::test(start_paused = true)]
async fn a_tied_handle_that_is_dropped_in_a_long_outage_leaves_when_the_session_resumes() {
    let app = duels();
    let node = app.local().await.unwrap();
    let (ann, bob) = (Viewer::connect(&node, "Duel").await, Viewer::enter(&node, "Duel", "pond").await);
    let tied = ann.client.sync::<Value>("Duel.join", "pond").tied();
    pause(200).await;
    ann.redial(None);
    pause(100).await;
    drop(tied);
    pause(18_000).await;
    assert_eq!(bob.value()["left"], json!([]));
    ann.redial(Some(&node));
    pause(500).await;
    assert_eq!(bob.value()["left"], json!(["Released"]));
}

#[tokio::test(start_paused = true)]
async fn a_spectator_follows_a_full_room_without_a_seat_until_it_takes_one() {
    let app = duels();
    let node = app.local().await.unwrap();
    let (cid, dan) = (app.connect().await.unwrap(), app.connect().await.unwrap());
    assert_eq!(
        rejection(&cid.request::<()>("Duel.watch", "pond").await.unwrap_err()),
        because(404, "no_room")
    );
    let (ann, bob) = (Viewer::enter(&node, "Duel", "pond").await, Viewer::enter(&node, "Duel", "pond").await);
    let mut seen = cid.sync::<Value>("Duel.watch", "pond");
    assert_eq!(seen.changed().await.unwrap(), json!({ "rank": null, "left": [] }));
    assert_eq!(bob.call("count", ()).await, json!([2, 1]));
    assert_eq!(
        rejection(&cid.request::<()>("Duel.lose", ()).await.unwrap_err()),
        because(409, "not_in_room")
    );
    assert_eq!(rejection(&cid.request::<()>("Duel.join", "pond").await.unwrap_err()), because(409, "full"));
    assert_eq!(rejection(&dan.request::<()>("Duel.watch", "pond").await.unwrap_err()), because(409, "full"));
    ann.act("lose", ()).await;
    assert_eq!(cid.try_push().unwrap().route, "onAll");
    cid.request::<()>("Duel.join", "pond").await.unwrap();
    dan.request::<()>("Duel.watch", "pond").await.unwrap();
    assert_eq!(bob.call("count", ()).await, json!([2, 1]));
    dan.close().await;
    pause(200).await;
    assert_eq!(
        seen.get().unwrap(),
        json!({ "rank": 1, "left": ["Removed"] }),
        "no hook has run for a spectator"
    );
    assert_eq!(bob.call("count", ()).await, json!([2, 0]));
}

#[cfg(feature = "cluster")]
mod in_a_cluster {
    use dunlin::TestCluster;

    use super::*;

    async fn host_and_gate() -> TestCluster {
        let mut cluster = TestCluster::new();
        cluster.start("host", duels()).await.unwrap();
        cluster.start("gate", resumable(App::for_tests())).await.unwrap();
        cluster
    }

    #[tokio::test(start_paused = true)]
    async fn first_states_and_ties_hold_through_another_gate() {
        let cluster = host_and_gate().await;
        let connect = async || cluster.connect("gate").await.unwrap();
        assert_first_state_comes_first(connect).await;
        assert_tie_ends_membership(connect().await, connect().await).await;
    }

    #[tokio::test(start_paused = true)]
    async fn a_spectator_follows_its_room_to_another_node_and_stays_a_spectator() {
        let mut cluster = host_and_gate().await;
        let ann = Viewer::enter(cluster.node("gate"), "Duel", "pond").await;
        let cid = cluster.connect("gate").await.unwrap();
        let seen = cid.sync::<Value>("Duel.watch", "pond");
        cluster.start("next", duels()).await.unwrap();
        pause(200).await;
        cluster.stop("host").await;
        assert_eq!(ann.call("count", ()).await, json!([1, 1]));
        ann.act("lose", ()).await;
        assert_eq!((seen.is_live(), &seen.get().unwrap()["left"]), (true, &json!(["Removed"])));
        let routes: Vec<_> = std::iter::from_fn(|| cid.try_push()).map(|push| push.route).collect();
        assert_eq!(routes, ["onAll", "onLate"]);
    }
}
