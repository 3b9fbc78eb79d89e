//! `sync` in the Rust client and the test client, with real rooms.

mod faults;
mod one_room;

use std::collections::BTreeMap;
use std::time::Duration;

use dunlin::{App, Error, Event, Msg, Result, Room, Session, SessionId, StayEnd, SyncError, Synced, service};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use tokio::time::{sleep, timeout};

/// Longer than any recovery.
const PATIENCE: Duration = Duration::from_secs(60);

/// Longer than the repair of a lost push.
const QUIET: Duration = Duration::from_secs(10);

type Birds = BTreeMap<String, u32>;

#[derive(Default, Serialize, Deserialize)]
struct Pond {
    birds: Birds,
    /// The bird that each member has set last.
    own: BTreeMap<SessionId, String>,
}

/// A member's view of a pond.
#[derive(Debug, PartialEq, Deserialize)]
struct View {
    birds: Birds,
    own: Option<String>,
}

#[derive(Serialize, Event)]
#[event("onSplash")]
struct Splash(String);

#[service(room)]
impl Pond {
    #[synced]
    const fn birds(&self) -> &Birds {
        &self.birds
    }

    #[synced]
    fn own(&self, session: &Session) -> Option<&String> {
        self.own.get(&session.id())
    }

    #[request(enter)]
    async fn join(&mut self, Msg(key): Msg<String>) -> Result<String> {
        if key == "private" { Err(Error::new(403, "members only")) } else { Ok(key) }
    }

    #[request(create)]
    async fn create(&mut self, room: Room) -> Result<String> {
        Ok(room.key().to_owned())
    }

    #[request(to)]
    async fn look(&mut self, Msg(_key): Msg<String>) -> Result<()> {
        Ok(())
    }

    #[request]
    async fn set(&mut self, session: Session, Msg((bird, place)): Msg<(String, u32)>) -> Result<()> {
        self.birds.insert(bird.clone(), place);
        self.own.insert(session.id(), bird);
        Ok(())
    }

    #[request]
    async fn splash(&mut self, room: Room, Msg(len): Msg<usize>) -> Result<()> {
        room.broadcast(&Splash("~".repeat(len)))?;
        Ok(())
    }

    #[request]
    async fn close(&mut self, room: Room) -> Result<()> {
        room.end();
        Ok(())
    }
}

/// A service with `many`.
#[derive(Default)]
struct Topic {
    posts: u32,
}

#[service(room, ephemeral, many)]
impl Topic {
    #[synced]
    const fn posts(&self) -> u32 {
        self.posts
    }

    #[request(enter)]
    async fn join(&mut self, Msg(_key): Msg<String>) -> Result<()> {
        Ok(())
    }

    #[request(to)]
    async fn post(&mut self, Msg(_key): Msg<String>) -> Result<()> {
        self.posts += 1;
        Ok(())
    }
}

/// A service without parts.
#[derive(Default)]
struct Hall;

#[service(room, ephemeral)]
impl Hall {
    #[request(enter)]
    async fn join(&mut self, Msg(_key): Msg<String>) -> Result<()> {
        Ok(())
    }
}

fn app() -> App {
    App::for_tests().rooms::<Pond>().rooms::<Topic>().rooms::<Hall>()
}

async fn soon<T>(future: impl Future<Output = T>) -> T {
    timeout(PATIENCE, future).await.expect("in time")
}

async fn assert_no_change(pond: &mut Synced<View>) {
    let change = timeout(QUIET, pond.changed()).await;
    assert!(change.is_err(), "{change:?}");
    assert!(pond.is_live());
}

#[tokio::test(start_paused = true)]
async fn each_member_has_the_shared_part_and_its_own() {
    let app = app();
    let (ann, bob) = (app.connect().await.unwrap(), app.connect().await.unwrap());
    let (mut anns, mut bobs) = (ann.sync::<View>("Pond.join", "a"), bob.sync::<Value>("Pond.join", "a"));
    assert!(matches!(anns.get(), Err(SyncError::NoValue)) && !anns.is_live() && anns.time().is_none());
    assert_eq!(soon(anns.changed()).await.unwrap(), View { birds: Birds::new(), own: None });
    let snapshot_time = anns.time().unwrap();

    ann.request::<()>("Pond.set", ("dunlin", 3)).await.unwrap();
    assert_eq!(soon(anns.changed()).await.unwrap().own.as_deref(), Some("dunlin"));
    assert!(anns.time().unwrap() > snapshot_time);
    let seen = soon(bobs.wait_for(|pond| pond["birds"]["dunlin"] == 3)).await.unwrap();
    assert_eq!(seen, json!({ "birds": { "dunlin": 3 }, "own": null }));
    assert_no_change(&mut anns).await;
}

#[tokio::test(start_paused = true)]
async fn value_stays_current_while_the_program_reads_neither_it_nor_its_pushes() {
    let app = app();
    let ann = app.connect().await.unwrap();
    let mut pond = ann.sync::<View>("Pond.join", "a");
    soon(pond.changed()).await.unwrap();
    // For much longer than a room waits for an acknowledgement.
    for place in 0..100 {
        ann.request::<()>("Pond.set", ("dunlin", place)).await.unwrap();
        sleep(Duration::from_millis(60)).await;
        assert_eq!(pond.get().unwrap().birds["dunlin"], place);
    }
    drop(pond);
    ann.request::<()>("Pond.set", ("knot", 1)).await.unwrap();
    sleep(QUIET).await;
    while let Some(push) = ann.try_push() {
        assert_ne!(push.route, "$patch");
    }
}

#[tokio::test(start_paused = true)]
async fn rooms_of_a_service_with_many_have_their_own_values() {
    let app = app();
    let ann = app.connect().await.unwrap();
    let mut topics = ["a", "b"].map(|key| ann.sync_room::<Value>("Topic.join", key, key));
    for topic in &mut topics {
        soon(topic.changed()).await.unwrap();
    }
    for key in ["a", "b", "b"] {
        ann.request::<()>("Topic.post", key).await.unwrap();
        sleep(Duration::from_secs(2)).await;
    }
    assert_eq!(topics.map(|topic| topic.get().unwrap()), [json!({ "posts": 1 }), json!({ "posts": 2 })]);
}

#[tokio::test(start_paused = true)]
async fn rejection_ends_the_synchronization_with_its_route_and_code() {
    let app = app();
    let member = app.connect().await.unwrap();
    member.request::<String>("Pond.join", "a").await.unwrap();
    for (route, key, failed, code) in [
        ("Pond.join", "private", "Pond.join", 403),
        ("Hall.join", "a", "Hall.$sync", 404),
        ("Pond.look", "a", "Pond.$sync", 409),
    ] {
        let ann = app.connect().await.unwrap();
        let mut room = ann.sync::<Value>(route, key);
        let error = soon(room.changed()).await.unwrap_err();
        assert_eq!(error.to_string(), format!("request {failed} failed"));
        assert_eq!((error.server().unwrap().code, room.end()), (code, Some(StayEnd::Refused)));
    }
}

#[tokio::test(start_paused = true)]
async fn end_follows_the_last_value_and_keeps_it() {
    let app = app();
    let ann = app.connect().await.unwrap();
    let mut pond = ann.sync::<View>("Pond.join", "a");
    soon(pond.changed()).await.unwrap();
    ann.request::<()>("Pond.set", ("dunlin", 3)).await.unwrap();
    sleep(Duration::from_secs(1)).await;
    ann.request::<()>("Pond.close", ()).await.unwrap();
    assert_eq!(soon(pond.ended()).await, StayEnd::Closed);
    assert_eq!(pond.changed().await.unwrap().birds["dunlin"], 3);
    assert!(matches!(pond.changed().await, Err(SyncError::Ended(StayEnd::Closed))));
    assert!(pond.get().is_ok() && !pond.is_live());

    let mut other = ann.sync::<Vec<u8>>("Pond.join", "b");
    assert!(matches!(soon(other.changed()).await, Err(SyncError::Deserialize(_))));
    drop(ann);
    assert_eq!(soon(other.ended()).await, StayEnd::ClientClosed);
}

#[tokio::test(start_paused = true)]
async fn another_room_of_the_service_ends_the_earlier_handles_and_the_same_room_does_not() {
    let app = app();
    let ann = app.connect().await.unwrap();
    let mut handles = ["a", "a"].map(|key| ann.sync::<View>("Pond.join", key));
    soon(handles[1].changed()).await.unwrap();
    ann.request::<()>("Pond.set", ("dunlin", 3)).await.unwrap();
    for pond in &mut handles {
        soon(pond.wait_for(|pond| !pond.birds.is_empty())).await.unwrap();
    }
    assert!(soon(ann.sync::<View>("Pond.join", "b").changed()).await.unwrap().birds.is_empty());
    for pond in handles {
        assert_eq!((pond.end(), pond.get().unwrap().birds.len()), (Some(StayEnd::Switched), 1));
    }
}
