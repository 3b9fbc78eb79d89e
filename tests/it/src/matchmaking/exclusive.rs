//! Duels with `CurrentMatch` on nodes without a store: no user is in two, players decline, and leavers are
//! replaced. `examples/queue` tests the same through a crash, with a store.

use std::collections::BTreeSet;

use dunlin::{App, Left, Msg, Result, Room, Rooms, Session, Uid, service};
use dunlin_client::{Client, StayEnd, Synced};
use dunlin_matchmaking::{
    CurrentMatch, Lineup, LineupCall, LineupStart, LineupState, MatchInfo, Player, Queue, QueueModes, Stage,
    Status, Teams, Ticket, add_queue, as_rule, fill_teams,
};
use futures_util::future::join_all;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::matchmaking::support::{NODES, Site, pause};

#[derive(Default, Serialize, Deserialize)]
struct Ranked(Queue<()>);

#[service(room)]
impl Ranked {
    #[request(enter)]
    async fn wait(&mut self, room: Room, Uid(user): Uid, Msg(_mode): Msg<String>) -> Result<()> {
        self.0.add(&room, &user, (), None)
    }

    #[request]
    async fn decline(&mut self, room: Room, rooms: Rooms, Uid(user): Uid) -> Result<()> {
        self.0.decline(&room, &rooms, &user).await;
        Ok(())
    }

    #[left]
    async fn left(&mut self, room: Room, rooms: Rooms, session: Session, why: Left) {
        self.0.handle_left(&room, &rooms, &session, why).await;
    }

    #[every("1s")]
    async fn tick(&mut self, room: Room, rooms: Rooms) -> Result<()> {
        let size = 1;
        let rule = as_rule(move |tickets: &[Ticket<()>]| fill_teams(tickets, 2, size));
        self.0.tick_exclusive(&room, &rooms, "Duel.line_up", rule).await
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
struct Duel(Lineup<()>);

#[service(room, members_max = 2)]
impl Duel {
    #[request(internal, open)]
    async fn line_up(&mut self, room: Room, Msg(call): Msg<LineupCall<()>>) -> Result<LineupState> {
        self.0.handle(&room, call)
    }

    #[request(join)]
    async fn join(&mut self, room: Room, rooms: Rooms, Uid(user): Uid, Msg(_key): Msg<String>) -> Result<()> {
        self.0.enter(&room, &rooms, "Ranked.started", &user).map(drop)
    }

    #[request]
    async fn replace(&mut self, room: Room, rooms: Rooms, Msg(users): Msg<(String, String)>) -> Result<()> {
        self.0.replace(&room, &rooms, &users.0, Player::new(users.1, ())).await
    }

    #[request]
    async fn quit(&mut self, room: Room, Uid(user): Uid) -> Result<()> {
        self.0.remove(&room, &user)
    }
}

fn app() -> App {
    let find = |rooms: Rooms, Uid(user): Uid| async move { CurrentMatch::find(&rooms, &user).await };
    App::for_tests().rooms::<Ranked>().rooms::<Duel>().rooms::<CurrentMatch>().route("Lobby.current", find)
}

#[derive(Deserialize)]
struct View {
    status: Status,
}

struct Tab {
    client: Client,
    queue: Synced<View>,
}

impl Tab {
    async fn new(site: &Site, user: &str, mode: &str) -> Self {
        Self::search(site.connect(user).await, mode).await
    }

    async fn search(client: Client, mode: &str) -> Self {
        let mut queue = client.sync("Ranked.wait", mode).tied();
        queue.changed().await.unwrap();
        Self { client, queue }
    }

    fn status(&self) -> Status {
        self.queue.get().unwrap().status
    }

    async fn join(&self) {
        self.client.request::<_, Value>("Duel.join", &self.status().room.unwrap()).await.unwrap();
    }
}

async fn current(site: &Site, user: &str) -> Option<String> {
    let client = site.connect(user).await;
    let current: Option<MatchInfo> = client.request("Lobby.current", &()).await.unwrap();
    client.close().await;
    current.map(|current| current.key)
}

async fn found(site: &Site, users: [&str; 2]) -> (Tab, Tab) {
    let tabs = (Tab::new(site, users[0], "duel").await, Tab::new(site, users[1], "duel").await);
    pause(1.5).await;
    assert_eq!((tabs.0.status().stage, tabs.1.status().stage), (Stage::Found, Stage::Found));
    tabs
}

async fn started(site: &Site, users: [&str; 2]) -> (Tab, Tab, String) {
    let (first, second) = found(site, users).await;
    let key = first.status().room.unwrap();
    first.join().await;
    second.join().await;
    (first, second, key)
}

#[tokio::test(start_paused = true)]
async fn two_users_in_two_queues_at_the_same_moment_get_exactly_one_match() {
    let site = Site::new(app).await;
    let searches = [("ann", "duel"), ("bob", "duel"), ("bob", "race"), ("ann", "race")];
    let tabs = join_all(searches.map(|(user, mode)| Tab::new(&site, user, mode))).await;
    pause(4.5).await;
    let found: Vec<&Tab> = tabs.iter().filter(|tab| tab.status().stage == Stage::Found).collect();
    assert_eq!((found.len(), site.rooms("Duel").len()), (2, 1));
    for tab in found {
        tab.join().await;
    }
    pause(1.5).await;
    assert!(tabs.iter().all(|tab| tab.status().stage == Stage::Started));
    let keys: BTreeSet<_> = tabs.iter().map(|tab| tab.status().room).collect();
    assert_eq!(keys, BTreeSet::from([current(&site, "ann").await]));
}

#[tokio::test(start_paused = true)]
async fn a_user_who_is_taken_in_another_queue_does_not_hold_up_the_others() {
    let site = Site::new(app).await;
    let mut tabs = vec![Tab::new(&site, "ann", "race").await];
    let _duel = found(&site, ["ann", "bob"]).await;
    tabs.extend([Tab::new(&site, "cat", "race").await, Tab::new(&site, "dan", "race").await]);
    pause(2.5).await;
    let stages: Vec<Stage> = tabs.iter().map(|tab| tab.status().stage).collect();
    assert_eq!(stages, [Stage::Waiting, Stage::Found, Stage::Found]);
}

#[tokio::test(start_paused = true)]
#[ignore = "slow: runs in CI"]
async fn the_current_match_survives_idle_minutes_and_a_restart_of_all_nodes_even_for_a_long_name() {
    let (mut site, long) = (Site::new(app).await, "x".repeat(200));
    let (_ann, _other, key) = started(&site, ["ann", &long]).await;
    for name in NODES {
        site.stop(name).await;
        site.start(name).await;
        pause(120.0).await;
    }
    assert_eq!([current(&site, "ann").await, current(&site, &long).await], [Some(key.clone()), Some(key)]);
}

#[tokio::test(start_paused = true)]
async fn a_match_that_ends_or_is_lost_without_notice_locks_no_user_out() {
    for is_crash in [false, true] {
        let mut site = Site::new(app).await;
        let _tabs = started(&site, ["ann", "bob"]).await;
        pause(1.0).await;
        if is_crash {
            site.kill(site.host_of("Duel"));
        } else {
            site.rooms("Duel")[0].end();
        }
        pause(10.0).await;
        assert_eq!(current(&site, "ann").await, None);
        found(&site, ["ann", "bob"]).await;
    }
}

#[tokio::test(start_paused = true)]
#[ignore = "slow: runs in CI"]
async fn no_room_is_left_after_an_abandoned_match() {
    let site = Site::new(app).await;
    let (ann, bob, _) = started(&site, ["ann", "bob"]).await;
    ann.client.close().await;
    bob.client.close().await;
    pause(310.0).await;
    assert_eq!((site.rooms("Duel").len(), site.rooms("$current_match").len()), (0, 0));
}

#[tokio::test(start_paused = true)]
async fn a_decline_frees_the_other_player_at_once_and_the_next_search_is_a_new_one() {
    for is_explicit in [false, true] {
        let site = Site::new(app).await;
        let (ann, Tab { client, queue }) = found(&site, ["ann", "bob"]).await;
        let declined = ann.status().room;
        ann.join().await;
        if is_explicit {
            client.request::<_, Value>("Ranked.decline", &()).await.unwrap();
            assert_eq!(queue.ended().await, StayEnd::Removed);
            assert_eq!(queue.get().unwrap().status.stage, Stage::Missed);
        }
        drop(queue);
        pause(0.2).await;
        assert_eq!((ann.status().stage, site.rooms("Duel").len()), (Stage::Waiting, 0));

        let bob = Tab::search(client, "duel").await;
        let mut fresh = Status::default();
        fresh.entered_at_ms = bob.status().entered_at_ms;
        assert_eq!(bob.status(), fresh);
        assert!(fresh.entered_at_ms > ann.status().entered_at_ms);
        pause(1.5).await;
        assert!(bob.status().room.is_some() && bob.status().room != declined);
    }
}

#[tokio::test(start_paused = true)]
async fn closing_one_of_two_tabs_is_no_decline() {
    let site = Site::new(app).await;
    let (ann, _bob) = found(&site, ["ann", "bob"]).await;
    let Tab { client: _in_menu, queue } = Tab::new(&site, "ann", "duel").await;
    let key = ann.status().room;
    drop(queue);
    pause(3.0).await;
    assert_eq!((ann.status().stage, ann.status().room), (Stage::Found, key));
}

#[tokio::test(start_paused = true)]
async fn a_free_user_replaces_a_leaver_who_is_free_afterwards() {
    let site = Site::new(app).await;
    let (ann, bob, key) = started(&site, ["ann", "bob"]).await;
    let _other = started(&site, ["cat", "dan"]).await;
    for taken in ["ann", "cat"] {
        let error = ann.client.request::<_, Value>("Duel.replace", &("bob", taken)).await.unwrap_err();
        assert!(format!("{error:?}").contains("in_match"), "{error:?}");
    }
    ann.client.request::<_, Value>("Duel.replace", &("bob", "eve")).await.unwrap();
    assert_eq!([current(&site, "bob").await, current(&site, "eve").await], [None, Some(key.clone())]);
    assert!(bob.client.request::<_, Value>("Duel.join", &key).await.is_err());

    let eve = site.connect("eve").await;
    eve.request::<_, Value>("Duel.join", &key).await.unwrap();
    eve.request::<_, Value>("Duel.quit", &()).await.unwrap();
    assert_eq!(current(&site, "eve").await, None);
}

#[tokio::test(start_paused = true)]
async fn a_queue_that_has_lost_its_state_shows_its_open_match_as_found() {
    let site = Site::new(app).await;
    let (ann, bob) = found(&site, ["ann", "bob"]).await;
    let key = ann.status().room;
    ann.join().await;
    site.rooms("Ranked")[0].end();
    pause(0.5).await;
    let (ann, bob) = (Tab::search(ann.client, "duel").await, Tab::search(bob.client, "duel").await);
    pause(1.5).await;
    assert_eq!((bob.status().stage, bob.status().room), (Stage::Found, key));
    bob.join().await;
    pause(0.5).await;
    assert_eq!([ann.status().stage, bob.status().stage], [Stage::Started; 2]);
}

/// Starts a duel of Ann and Bob, and drops their records, as a crash of the records' nodes does.
async fn started_without_records(site: &Site) -> (Tab, Tab, String) {
    let duel = started(site, ["ann", "bob"]).await;
    for record in site.rooms("$current_match") {
        record.end();
    }
    pause(1.0).await;
    assert!(site.rooms("$current_match").is_empty());
    duel
}

#[tokio::test(start_paused = true)]
async fn a_player_whose_record_is_lost_gets_no_second_match() {
    let site = Site::new(app).await;
    let (_ann, _bob, key) = started_without_records(&site).await;

    let ann = Tab::new(&site, "ann", "race").await;
    let cat = Tab::new(&site, "cat", "race").await;
    pause(4.5).await;
    assert_eq!((ann.status().stage, ann.status().room), (Stage::Started, Some(key.clone())));
    assert_eq!((cat.status().stage, site.rooms("Duel").len()), (Stage::Waiting, 1));
    assert_eq!(current(&site, "ann").await, Some(key));
}

#[tokio::test(start_paused = true)]
async fn a_player_whose_record_is_lost_gets_no_second_match_while_another_node_is_out_of_reach() {
    let mut site = Site::new(app).await;
    let (_ann, _bob, key) = started_without_records(&site).await;
    cut_off_another_node(&mut site).await;

    let ann = Tab::new(&site, "ann", "race").await;
    let cat = Tab::new(&site, "cat", "race").await;
    pause(4.5).await;
    assert_eq!((ann.status().stage, ann.status().room), (Stage::Started, Some(key)));
    assert_eq!((cat.status().stage, site.rooms("Duel").len()), (Stage::Waiting, 1));
}

#[tokio::test(start_paused = true)]
async fn only_the_players_of_a_silent_host_wait_for_it() {
    let site = Site::new(app).await;
    let (_ann, _bob, key) = started(&site, ["ann", "bob"]).await;
    let host = site.host_of("Duel");
    let other = NODES.into_iter().find(|name| *name != host).unwrap();
    let users = site.cluster.node(other).users();
    assert_eq!(users.rooms_in("ann", &["Duel"]).await.unwrap()[0].key, key);

    site.cluster.cut(host, other);
    for _ in 0..2 {
        assert_eq!(users.rooms_in("ann", &["Duel"]).await.unwrap_err().code(), 503);
        assert_eq!(users.rooms_in("cat", &["Duel"]).await.unwrap(), []);
        // The link is lost by the next round.
        pause(10.0).await;
    }
}

async fn cut_off_another_node(site: &mut Site) {
    site.cluster.start("far", App::for_tests()).await.unwrap();
    pause(1.0).await;
    for name in NODES {
        site.cluster.cut(name, "far");
    }
}

#[tokio::test(start_paused = true)]
async fn a_node_that_is_out_of_reach_does_not_keep_new_players_from_a_match() {
    let mut site = Site::new(app).await;
    cut_off_another_node(&mut site).await;

    let ann = Tab::new(&site, "ann", "duel").await;
    let bob = Tab::new(&site, "bob", "duel").await;
    pause(4.5).await;
    assert_eq!([ann.status().stage, bob.status().stage], [Stage::Found; 2]);
}

#[derive(Default, Serialize, Deserialize)]
struct Race(Lineup<()>);

#[service(room)]
impl Race {
    #[request(internal, open)]
    async fn line_up(&mut self, room: Room, Msg(call): Msg<LineupCall<()>>) -> Result<LineupState> {
        self.0.handle(&room, call)
    }
}

/// Each mode is named after the service of its matches.
struct TwoGames;

impl QueueModes for TwoGames {
    type Data = ();
    type Caller = Uid;

    fn names(&self) -> Vec<&str> {
        vec!["Duel", "Race"]
    }

    fn party_size_max(&self, _: &str) -> Option<u16> {
        Some(1)
    }

    fn line_up(&self, mode: &str) -> String {
        format!("{mode}.line_up")
    }

    async fn admit(&self, _: &str, _: Uid) -> Result<()> {
        Ok(())
    }

    fn pick<'a>(&self, _: &str, tickets: &'a [Ticket<()>]) -> Option<Teams<'a, ()>> {
        fill_teams(tickets, 1, 1)
    }
}

#[tokio::test(start_paused = true)]
async fn a_player_whose_record_is_lost_gets_no_match_of_another_game() {
    let games = || add_queue(App::for_tests().rooms::<Ranked>().rooms::<Duel>().rooms::<Race>(), TwoGames);
    let site = Site::new(games).await;
    let (_ann, _bob, key) = started_without_records(&site).await;

    let client = site.connect("ann").await;
    let search: Synced<View> = client.sync("Queue.wait", &json!({ "mode": "Race" })).tied();
    pause(4.5).await;
    let status = search.get().unwrap().status;
    assert_eq!((status.stage, status.room), (Stage::Started, Some(key)));
}

/// Otherwise a queue would take the player for free, and open a match for them on each tick.
#[tokio::test(start_paused = true)]
async fn a_record_that_cannot_reach_its_players_host_fails_lookups_until_it_can() {
    let mut site = Site::new(|| App::for_tests().rooms::<Ranked>().rooms::<CurrentMatch>()).await;
    site.cluster.start("far", App::for_tests().rooms::<Duel>()).await.unwrap();
    pause(1.0).await;
    let (_ann, _bob, key) = started_without_records(&site).await;

    site.cluster.node("a").rooms().room("ann").call::<Value>("$current_match.list_seats", &()).await.unwrap();
    let host = site.host_of("$current_match");
    let rooms = site.cluster.node(host).rooms();
    site.cluster.cut(host, "far");

    let claim = json!({ "user": "ann", "route": "Duel.line_up", "key": "second" });
    let request = json!({ "claim": claim, "other_routes": [] });
    let taken = rooms.room("ann").call::<bool>("$current_match.take", &request).await;
    assert_eq!(taken.unwrap_err().code(), 503);
    assert_eq!(CurrentMatch::find(&rooms, "ann").await.unwrap_err().code(), 503);

    site.cluster.heal();
    pause(5.0).await;
    assert_eq!(CurrentMatch::find(&rooms, "ann").await.unwrap().unwrap().key, key);
}
