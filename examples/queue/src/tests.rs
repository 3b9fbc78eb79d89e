//! Tests the queue's matching rule with paused time. `tests/matches.rs` plays matches to the end.

mod matches;

use std::time::Duration;

use dunlin::{App, LocalClient, Synced};
use dunlin_matchmaking::{Party, Status};
use serde::Deserialize;
use tokio::time::sleep;

use super::game::Results;
use super::lobby::{Ratings, Wish};

/// Builds a server on which a user's numeric name is also their rating.
fn app() -> App {
    let ratings = (0..1_000_u64).map(|rating| (rating.to_string(), rating)).collect();
    super::app(Ratings(ratings), Results::default())
}

#[derive(Deserialize)]
struct View {
    status: Status,
}

async fn wait(app: &App, ranks: &[u32]) -> Vec<(LocalClient, Synced<View>)> {
    let mut players = Vec::new();
    for &rank in ranks {
        let client = app.connect().await.unwrap();
        client.request::<()>("Users.log_in", rank.to_string()).await.unwrap();
        let queue = client.sync("Ranked.wait", Wish { mode: "ranked".to_owned(), party: None });
        players.push((client, queue));
    }
    players
}

fn rooms(players: &[(LocalClient, Synced<View>)]) -> Vec<Option<String>> {
    players.iter().map(|(_, queue)| queue.get().unwrap().status.room).collect()
}

#[tokio::test(start_paused = true)]
async fn players_of_close_ranks_get_a_match_within_a_second() {
    let app = app();
    let players = wait(&app, &[900, 130, 100, 950, 910, 150, 120, 920, 300]).await;
    sleep(Duration::from_millis(1_200)).await;
    let rooms = rooms(&players);
    let (high, low) = (&rooms[0], &rooms[1]);
    assert!(high.is_some() && low.is_some() && high != low);
    assert!(rooms.iter().eq([high, low, low, high, high, low, low, high, &None]));
    for (index, starts) in [(0, false), (3, false), (4, false), (7, true)] {
        assert_eq!(players[index].0.request::<bool>("Match.join", high).await.unwrap(), starts);
    }
}

#[tokio::test(start_paused = true)]
async fn the_longer_players_wait_the_more_their_ranks_may_differ() {
    let app = app();
    let players = wait(&app, &[0, 50, 100, 150]).await;
    sleep(Duration::from_millis(4_500)).await;
    assert!(rooms(&players).iter().all(Option::is_none));
    sleep(Duration::from_secs(2)).await;
    assert!(rooms(&players).iter().all(Option::is_some));
}

#[tokio::test(start_paused = true)]
async fn a_party_that_fits_no_team_is_rejected() {
    let app = app();
    let players = wait(&app, &[0]).await;
    for (size, fits) in [(2, true), (3, false)] {
        let wish = Wish { mode: "ranked".to_owned(), party: Some(Party::new("ducks", size)) };
        assert_eq!(players[0].0.request::<()>("Ranked.wait", wish).await.is_ok(), fits);
    }
}
