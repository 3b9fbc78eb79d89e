//! A stored room that ends at an awkward moment neither comes back nor forgets a member.

use std::collections::BTreeMap;
use std::time::Duration;

use dunlin::{App, Error, Left, Msg, Result, Room, RoomEnded, State, service};
use serde::{Deserialize, Serialize};
use tokio::time::sleep;

use super::{Shelf, because, rejected, stop};
use crate::support::Journal;

#[derive(Clone, Copy)]
enum Opening {
    Succeeds,
    Fails,
    Closes,
}

#[derive(Default, Serialize, Deserialize)]
struct Heat {}

#[service(room, saved = "1s")]
impl Heat {
    #[after_init]
    async fn prepare(&mut self, room: Room, State(opening): State<Opening>) -> Result<()> {
        match *opening {
            Opening::Succeeds => {}
            Opening::Fails => return Err(Error::unavailable("the database is down")),
            Opening::Closes => room.end(),
        }
        Ok(())
    }

    #[request(enter)]
    async fn enter(&mut self, Msg(_key): Msg<String>) -> Result<()> {
        Ok(())
    }

    #[request(to)]
    async fn look(&mut self, Msg(_key): Msg<String>) -> Result<()> {
        Ok(())
    }

    #[every("20s")]
    async fn finish(&mut self, room: Room) {
        sleep(Duration::from_secs(3)).await;
        room.end();
    }

    #[left]
    async fn left(&mut self, why: Left, State(journal): State<Journal>) {
        journal.note(format!("{why:?}"));
    }
}

fn heats(shelf: &Shelf, journal: &Journal, opening: Opening) -> App {
    let app =
        App::for_tests().rooms_as("Heat", Heat::default, |rooms| rooms.expires(Duration::from_secs(3_600)));
    app.room_store(shelf.clone()).state(journal.clone()).state(opening)
}

#[tokio::test(start_paused = true)]
async fn a_tick_that_is_running_when_its_node_stops_still_ends_the_room() {
    let shelf = Shelf::default();
    let app = heats(&shelf, &Journal::default(), Opening::Succeeds);
    let ann = app.connect().await.unwrap();
    ann.request::<()>("Heat.enter", "pond").await.unwrap();
    sleep(Duration::from_secs(21)).await;
    stop(app).await;
    assert_eq!(ann.expect::<RoomEnded>().await.unwrap().reason, "closed");
    assert!(shelf.lock().rooms.is_empty());
}

#[tokio::test(start_paused = true)]
async fn a_stored_member_leaves_once_even_if_its_room_ends_before_its_first_call() {
    for openings in [&[Opening::Fails, Opening::Succeeds][..], &[Opening::Closes]] {
        let (shelf, journal) = (Shelf::default(), Journal::default());
        let app = heats(&shelf, &journal, Opening::Succeeds);
        let ann = app.connect().await.unwrap();
        ann.request::<()>("Heat.enter", "pond").await.unwrap();
        sleep(Duration::from_secs(2)).await;
        app.local().await.unwrap().abort();
        for &opening in openings {
            let app = heats(&shelf, &journal, opening);
            let looked = app.local().await.unwrap().rooms().call::<()>("Heat.look", "pond").await;
            assert_eq!(looked.is_ok(), matches!(opening, Opening::Succeeds));
            stop(app).await;
        }
        assert_eq!(journal.entries(), ["Closed"]);
    }
}

#[derive(Default, Serialize, Deserialize)]
struct Restarts(u32);

#[service(room, saved = "1s")]
impl Restarts {
    #[request(enter)]
    async fn enter(&mut self, Msg(_key): Msg<String>) -> Result<u32> {
        Ok(self.0)
    }

    #[before_shutdown]
    async fn count(&mut self) {
        self.0 += 1;
    }
}

#[tokio::test(start_paused = true)]
async fn a_change_in_before_shutdown_is_saved_even_if_nothing_else_has_changed() {
    let shelf = Shelf::default();
    for restarts in 0..2 {
        let app = App::for_tests().rooms::<Restarts>().room_store(shelf.clone());
        let ann = app.connect().await.unwrap();
        assert_eq!(ann.request::<u32>("Restarts.enter", "pond").await.unwrap(), restarts);
        drop(ann);
        sleep(Duration::from_secs(3)).await;
        stop(app).await;
    }
}

#[derive(Default, Serialize, Deserialize)]
struct Cellar {}

#[service(room, saved = "1s")]
impl Cellar {
    #[init]
    async fn dig(&mut self) {
        sleep(Duration::from_secs(1)).await;
    }

    #[request(enter)]
    async fn enter(&mut self, Msg(_key): Msg<String>) -> Result<()> {
        Ok(())
    }

    #[request(enter)]
    async fn knock(&mut self, Msg(_key): Msg<String>) -> Result<()> {
        Err(Error::forbidden("not here"))
    }

    #[request(join)]
    async fn visit(&mut self, Msg(_key): Msg<String>) -> Result<()> {
        Ok(())
    }
}

#[tokio::test(start_paused = true)]
async fn a_room_that_opens_late_does_not_deny_one_that_was_saved_meanwhile() {
    let shelf = Shelf::default();
    let cellars = || App::for_tests().rooms::<Cellar>().room_store(shelf.clone());
    let app = cellars();
    app.connect().await.unwrap().request::<()>("Cellar.enter", "pond").await.unwrap();
    stop(app).await;
    let saved = std::mem::take(&mut shelf.lock().rooms);
    assert_eq!(saved.len(), 1);

    let app = cellars();
    let (ann, bob) = (app.connect().await.unwrap(), app.connect().await.unwrap());
    for (stored, error) in [(BTreeMap::new(), because(404, "no_room")), (saved, because(503, "moved"))] {
        // Ann's call opens the room and fails, so Bob's finds it unused.
        let visiting = async {
            sleep(Duration::from_millis(500)).await;
            shelf.lock().rooms = stored;
            rejected(&bob, "Cellar.visit", "pond").await
        };
        let (knocked, visited) = tokio::join!(ann.request::<()>("Cellar.knock", "pond"), visiting);
        assert!(knocked.is_err());
        assert_eq!(visited, error);
    }
    bob.request::<()>("Cellar.visit", "pond").await.unwrap();
}
