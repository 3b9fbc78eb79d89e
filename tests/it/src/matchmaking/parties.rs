//! Friends gather in a party's room.

use dunlin::App;
use dunlin_client::{Client, Synced};
use dunlin_matchmaking::{PartyRoom, PartyStatus};
use serde::Deserialize;
use serde_json::Value;

use crate::matchmaking::support::{Site, pause};

fn app() -> App {
    App::for_tests().rooms_with(|| PartyRoom::new(2))
}

#[derive(Deserialize)]
struct View {
    party: PartyStatus,
}

struct Friend {
    client: Client,
    room: Synced<View>,
}

impl Friend {
    async fn new(site: &Site, user: &str) -> Self {
        let client = site.connect(user).await;
        let mut room = client.sync("PartyRoom.enter", "ducks").tied();
        room.changed().await.unwrap();
        Self { client, room }
    }

    /// Returns whether the call has succeeded.
    async fn call(&self, route: &str, body: &str) -> bool {
        self.client.request::<_, Value>(route, body).await.is_ok()
    }

    async fn status(&self) -> PartyStatus {
        pause(0.2).await;
        self.room.get().unwrap().party
    }
}

#[tokio::test(start_paused = true)]
async fn only_the_leader_starts_a_search_and_a_late_stop_does_not_end_the_next_one() {
    let site = Site::new(app).await;
    let (ann, bob) = (Friend::new(&site, "ann").await, Friend::new(&site, "bob").await);
    assert!(site.connect("cat").await.request::<_, Value>("PartyRoom.enter", "ducks").await.is_err());
    assert!(!bob.call("PartyRoom.start", "duel").await);
    assert!(ann.call("PartyRoom.start", "duel").await);
    let first = bob.status().await.search.unwrap();
    assert_eq!((first.mode.as_str(), first.party.size), ("duel", 2));

    assert!(bob.call("PartyRoom.stop", &first.party.id).await);
    assert_eq!(ann.status().await.search, None);
    assert!(ann.call("PartyRoom.start", "duel").await && bob.call("PartyRoom.stop", &first.party.id).await);
    assert!(ann.status().await.search.is_some());
}

#[tokio::test(start_paused = true)]
async fn a_leader_who_reloads_keeps_the_search_and_one_who_stays_away_ends_it() {
    let site = Site::new(app).await;
    let (ann, bob) = (Friend::new(&site, "ann").await, Friend::new(&site, "bob").await);
    assert!(ann.call("PartyRoom.start", "duel").await);
    let before = bob.status().await;
    ann.client.close().await;
    pause(3.0).await;
    let ann = Friend::new(&site, "ann").await;
    pause(20.0).await;
    assert_eq!(ann.status().await, before);

    ann.client.close().await;
    pause(10.5).await;
    let PartyStatus { users, search, .. } = bob.status().await;
    assert_eq!((users, search), (vec!["bob".to_owned()], None));
}
