//! Players queue for two-on-two matches.

use std::collections::BTreeSet;
use std::time::Duration;

use dunlin::{App, Msg, Result, Room, Rooms, Session, Uid, service};
use dunlin_client::{Client, StayEnd, Synced};
use dunlin_matchmaking::{
    Lineup, LineupCall, LineupStart, LineupState, Matchmaker, Party, Queue, Stage, Status, Teams, Ticket,
    fill_teams,
};
use futures_util::future::join_all;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::matchmaking::support::{NODES, Site, pause};
use crate::variants::Variant;

#[derive(Deserialize, schemars::JsonSchema)]
struct Wish {
    mode: String,
    party: Option<Party>,
}

#[derive(Default, Serialize, Deserialize)]
struct Ranked(Queue<()>);

fn rule(tickets: &[Ticket<()>]) -> Option<Teams<'_, ()>> {
    fill_teams(tickets, 2, 2)
}

#[service(room, json_fallback)]
impl Ranked {
    #[request(enter = mode)]
    async fn wait(&mut self, room: Room, Uid(user): Uid, Msg(wish): Msg<Wish>) -> Result<()> {
        self.0.add(&room, &user, (), wish.party)
    }

    #[every("1s")]
    async fn tick(&mut self, room: Room, rooms: Rooms) -> Result<()> {
        self.0.tick(&room, &rooms, "Match.line_up", rule).await
    }

    #[request(internal)]
    async fn started(&mut self, room: Room, Msg(start): Msg<LineupStart>) -> Result<()> {
        self.0.handle(&room, &start);
        Ok(())
    }

    #[synced]
    fn status(&self, session: &Session) -> Status {
        self.0.status(session)
    }
}

#[derive(Default, Serialize, Deserialize)]
struct Match(Lineup<()>);

#[service(room, json_fallback, members_max = 4)]
impl Match {
    #[request(internal, open)]
    async fn line_up(&mut self, room: Room, Msg(call): Msg<LineupCall<()>>) -> Result<LineupState> {
        self.0.handle(&room, call)
    }

    /// Returns whether the match starts, and the team of the player.
    #[request(join)]
    async fn join(
        &mut self,
        room: Room,
        rooms: Rooms,
        Uid(user): Uid,
        Msg(_key): Msg<String>,
    ) -> Result<(bool, usize)> {
        Ok((self.0.enter(&room, &rooms, "Ranked.started", &user)?, self.0.team_of(&user).unwrap()))
    }

    #[request]
    async fn surrender(&mut self, room: Room) -> Result<()> {
        room.end();
        Ok(())
    }
}

fn app() -> App {
    App::for_tests().rooms::<Ranked>().rooms::<Match>()
}

#[derive(Deserialize)]
struct View {
    status: Status,
}

struct Player {
    client: Client,
    queue: Synced<View>,
}

impl Player {
    async fn new(site: &Site, user: &str, party: Option<Party>) -> Self {
        let client = site.connect(user).await;
        let mut queue =
            client.sync("Ranked.wait", &json!({ "mode": "duel", "party": party })).tied().starts_over();
        queue.changed().await.unwrap();
        Self { client, queue }
    }

    fn status(&self) -> Status {
        self.queue.get().unwrap().status
    }

    fn waited(&self) -> Duration {
        self.queue.now().unwrap() - Duration::from_millis(self.status().entered_at_ms)
    }

    async fn join(&self) -> (bool, usize) {
        self.client.request("Match.join", &self.status().room.unwrap()).await.unwrap()
    }
}

async fn players(site: &Site, numbers: std::ops::Range<usize>) -> Vec<Player> {
    join_all(numbers.map(async |number| Player::new(site, &format!("player{number}"), None).await)).await
}

fn stages(players: &[Player]) -> Vec<Stage> {
    players.iter().map(|player| player.status().stage).collect()
}

#[test]
fn typed_clients_get_all_types_of_a_queue_and_no_internal_route() {
    let document = app().rooms::<Matchmaker>().api_document().unwrap();
    assert!(document.untyped.is_empty(), "{:?}", document.untyped);
    let text = document.json.to_string();
    let has = ["QueueStatus", "QueueStage", "Party", "line_up", "matchmaker"].map(|name| text.contains(name));
    assert_eq!(has, [true, true, true, false, false]);
}

#[tokio::test(start_paused = true)]
async fn two_hundred_players_get_fifty_matches_and_leave_the_queue_with_their_keys() {
    let site = Site::new(app).await;
    let players = players(&site, 0..200).await;
    pause(2.5).await;
    let starts = join_all(players.iter().map(Player::join)).await;
    assert_eq!(starts.iter().filter(|(starts, _)| *starts).count(), 50);
    pause(1.5).await;
    assert_eq!(stages(&players), [Stage::Started; 200]);
    assert!(players.iter().all(|player| player.queue.end() == Some(StayEnd::Removed)));
    let keys: BTreeSet<String> = players.iter().map(|player| player.status().room.unwrap()).collect();
    assert_eq!((keys.len(), site.rooms("Match").len()), (50, 50));
}

#[tokio::test(start_paused = true)]
async fn a_party_waits_for_all_friends_and_is_one_team() {
    for variant in Variant::ALL {
        let site = Site::with_variant(app, variant).await;
        let party = || Some(Party::new("ducks", 2));
        let ann = Player::new(&site, "ann", party()).await;
        let mut singles = players(&site, 0..1).await;
        pause(1.0).await;
        singles.extend(players(&site, 1..2).await);
        pause(1.0).await;
        singles.extend(players(&site, 2..3).await);
        pause(3.0).await;
        assert_eq!(stages(&singles), [Stage::Waiting; 3]);

        let zoe = Player::new(&site, "zoe", party()).await;
        let wish = json!({ "mode": "duel", "party": party() });
        let rejected = singles[2].client.request::<_, Value>("Ranked.wait", &wish).await.unwrap_err();
        assert!(format!("{rejected:?}").contains("party_complete"), "{rejected:?}");
        pause(1.5).await;
        assert_eq!(stages(&singles), [Stage::Found, Stage::Found, Stage::Waiting]);
        let teams = [ann.join().await, zoe.join().await, singles[0].join().await, singles[1].join().await];
        assert_eq!(teams, [(false, 0), (false, 0), (false, 1), (true, 1)]);
    }
}

#[tokio::test(start_paused = true)]
async fn when_a_player_does_not_come_the_others_wait_again_ahead_of_later_ones() {
    for variant in Variant::ALL {
        let site = Site::with_variant(app, variant).await;
        let first = players(&site, 0..4).await;
        pause(1.5).await;
        let key = first[0].status().room.unwrap();
        join_all(first[..3].iter().map(Player::join)).await;
        let later = players(&site, 4..7).await;
        assert!(later[0].client.request::<_, Value>("Match.join", &key).await.is_err());
        pause(13.0).await;
        assert_eq!(stages(&first), [Stage::Found; 4]);

        pause(3.0).await;
        assert_eq!(stages(&first), [Stage::Found, Stage::Found, Stage::Found, Stage::Missed]);
        assert_eq!(first[3].queue.end(), Some(StayEnd::Removed));
        assert!(first[0].status().waited_secs >= 16 && first[0].status().room != Some(key.clone()));
        assert_eq!(stages(&later).iter().filter(|stage| **stage == Stage::Found).count(), 1);
        assert!(site.rooms("Match").iter().all(|room| room.key() != key));
    }
}

#[tokio::test(start_paused = true)]
async fn a_player_who_leaves_gets_no_match_and_cancels_a_found_one_early() {
    let site = Site::new(app).await;
    let mut waiting = players(&site, 0..3).await;
    let Player { client: _in_menu, queue } = waiting.pop().unwrap();
    drop(queue);
    waiting.extend(players(&site, 3..4).await);
    pause(3.0).await;
    assert_eq!(stages(&waiting), [Stage::Waiting; 3]);

    let last = Player::new(&site, "last", None).await;
    pause(1.5).await;
    assert_eq!(stages(&waiting), [Stage::Found; 3]);
    last.client.close().await;
    pause(6.5).await;
    assert_eq!(stages(&waiting), [Stage::Waiting; 3]);
    assert!(waiting.iter().all(|player| player.waited().as_secs() >= 10));
}

#[tokio::test(start_paused = true)]
async fn a_user_with_a_new_session_keeps_the_waiting_time_unless_it_comes_late() {
    let site = Site::new(app).await;
    let mut ann = Player::new(&site, "ann", None).await;
    for (away, is_kept) in [(2.0, true), (7.0, false)] {
        pause(20.0).await;
        ann.client.close().await;
        pause(away).await;
        ann = Player::new(&site, "ann", None).await;
        assert_eq!(ann.status().waited_secs > 20, is_kept);
    }
}

#[tokio::test(start_paused = true)]
async fn waiting_times_and_found_matches_survive_a_restart_of_all_nodes() {
    let mut site = Site::new(app).await;
    let mut waiting = players(&site, 0..2).await;
    pause(10.0).await;
    for (round, name) in NODES.into_iter().enumerate() {
        // Two parties get a match, which is half full while the node stops.
        let friend = async |number: usize| {
            let party = Party::new(format!("{round}-{}", number / 2), 2);
            Player::new(&site, &format!("friend{round}-{number}"), Some(party)).await
        };
        let found = join_all((0..4).map(friend)).await;
        pause(1.5).await;
        join_all(found[..2].iter().map(Player::join)).await;
        site.stop(name).await;
        assert_eq!((found[2].join().await.0, found[3].join().await.0), (false, true));
        site.start(name).await;
        pause(2.0).await;
        assert_eq!(stages(&found), [Stage::Started; 4]);
    }
    assert!(waiting.iter().all(|player| player.waited().as_secs() >= 20));
    waiting.extend(players(&site, 2..4).await);
    pause(1.5).await;
    assert_eq!(stages(&waiting), [Stage::Found; 4]);
}

#[tokio::test(start_paused = true)]
async fn players_get_another_match_after_a_crash_of_its_node_or_that_of_the_queue() {
    for service in ["Match", "Ranked"] {
        let mut site = Site::new(app).await;
        let players = players(&site, 0..4).await;
        pause(1.5).await;
        let lost = players[0].status().room;
        site.kill(site.host_of(service));
        pause(14.0).await;
        let has_other_match = |player: &Player| player.status().room.is_some_and(|key| Some(key) != lost);
        assert!(players.iter().all(has_other_match), "{service}: {:?}", stages(&players));
        assert!(join_all(players.iter().map(Player::join)).await.iter().any(|(starts, _)| *starts));
    }
}

#[tokio::test(start_paused = true)]
async fn a_party_shows_how_many_it_lacks_and_replaces_a_friend_who_cancels_at_once() {
    let site = Site::new(app).await;
    let party = || Some(Party::new("ducks", 2));
    let ann = Player::new(&site, "ann", party()).await;
    assert_eq!(ann.status().party_missing, 1);
    let Player { client: _in_menu, queue } = Player::new(&site, "bob", party()).await;
    pause(1.5).await;
    assert_eq!(ann.status().party_missing, 0);
    drop(queue);
    pause(1.5).await;
    assert_eq!(ann.status().party_missing, 1);
    assert_eq!(Player::new(&site, "cat", party()).await.status().party_missing, 0);
}

#[tokio::test(start_paused = true)]
async fn a_match_that_ends_before_the_next_tick_is_not_played_again() {
    let site = Site::new(app).await;
    let players = players(&site, 0..4).await;
    pause(1.5).await;
    join_all(players.iter().map(Player::join)).await;
    players[0].client.request::<_, Value>("Match.surrender", &()).await.unwrap();
    pause(5.0).await;
    assert_eq!(stages(&players), [Stage::Started; 4]);
    assert!(players.iter().all(|player| player.queue.end() == Some(StayEnd::Removed)));
}

#[tokio::test(start_paused = true)]
async fn without_its_queue_a_match_can_start_and_otherwise_ends_by_itself() {
    for (count, matches) in [(4, 1), (3, 0)] {
        let site = Site::new(app).await;
        let players = players(&site, 0..4).await;
        pause(1.5).await;
        site.rooms("Ranked")[0].end();
        join_all(players[..count].iter().map(Player::join)).await;
        pause(21.0).await;
        assert_eq!(site.rooms("Match").len(), matches);
    }
}

#[tokio::test(start_paused = true)]
async fn a_player_who_reloads_enters_the_running_match_with_its_key() {
    let site = Site::new(app).await;
    let players = players(&site, 0..4).await;
    pause(1.5).await;
    let (key, team) = (players[0].status().room.unwrap(), players[0].join().await.1);
    join_all(players[1..].iter().map(Player::join)).await;
    players[0].client.close().await;
    pause(30.0).await;
    let again: (bool, usize) = site.connect("player0").await.request("Match.join", &key).await.unwrap();
    assert_eq!(again, (false, team));
}
