//! In a crowded room, a change costs only what it touches.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use dunlin::{App, Msg, Result, Room, Rooms, Session, Uid, service};
use dunlin_client::{Client, Synced};
use dunlin_matchmaking::{
    Lineup, LineupCall, LineupState, Party, Queue, QueueRules, Stage, Status, Teams, Ticket, add_queue,
    as_rule,
};
use futures_util::future::join_all;
use serde::{Deserialize, Serialize};
use serde_json::json;

use crate::matchmaking::support::{NODES, Site, pause};

const CROWD_LEN: usize = 60;

#[derive(Default, Serialize, Deserialize)]
struct Duel(Lineup<()>);

#[service(room)]
impl Duel {
    #[request(internal, open)]
    async fn line_up(&mut self, room: Room, Msg(call): Msg<LineupCall<()>>) -> Result<LineupState> {
        self.0.handle(&room, call)
    }
}

/// Gives each complete party its own match, and a single player one after a minute.
struct PartiesFirst;

impl QueueRules for PartiesFirst {
    type Data = ();
    const MODES: &'static [(&'static str, u16)] = &[("all", 3)];
    const LINE_UP: &'static str = "Duel.line_up";

    async fn load(&self, _: &str, _: &str) -> Result<()> {
        Ok(())
    }

    fn teams<'a>(&self, _: &str, tickets: &'a [Ticket<()>]) -> Option<Teams<'a, ()>> {
        Some(vec![vec![
            tickets.iter().find(|ticket| ticket.players.len() > 1 || ticket.waited.as_secs() >= 60)?,
        ]])
    }
}

#[derive(Deserialize)]
struct Search {
    mode: String,
    party: Option<Party>,
}

/// How many statuses [`Counted`] has computed. Only one test uses it.
static COMPUTED: AtomicUsize = AtomicUsize::new(0);

#[derive(Default, Serialize, Deserialize)]
struct Counted(Queue<()>);

#[service(room, json_fallback)]
impl Counted {
    #[request(enter = mode)]
    async fn wait(&mut self, room: Room, Uid(user): Uid, Msg(search): Msg<Search>) -> Result<()> {
        room.use_manual_sync();
        self.0.add(&room, &user, (), search.party)
    }

    #[every("1s")]
    async fn tick(&mut self, room: Room, rooms: Rooms) -> Result<()> {
        let rule = as_rule(|tickets: &[Ticket<()>]| PartiesFirst.teams("all", tickets));
        self.0.tick(&room, &rooms, "Duel.line_up", rule).await
    }

    #[synced]
    fn status(&self, session: &Session) -> Status {
        COMPUTED.fetch_add(1, Ordering::Relaxed);
        self.0.status(session)
    }
}

fn app() -> App {
    add_queue(App::for_tests().rooms::<Duel>().rooms::<Counted>(), PartiesFirst)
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
    async fn new(site: &Site, route: &str, user: &str, party: Option<Party>) -> Self {
        let client = site.connect(user).await;
        let mut queue = client.sync(route, &json!({ "mode": "all", "party": party })).tied();
        queue.changed().await.unwrap();
        Self { client, queue }
    }

    fn status(&self) -> Status {
        self.queue.get().unwrap().status
    }
}

async fn crowd(site: &Site, route: &str) -> Vec<Player> {
    let player = async |number| Player::new(site, route, &format!("single{number}"), None).await;
    let crowd = join_all((0..CROWD_LEN).map(player)).await;
    pause(3.0).await;
    crowd
}

/// Lets three friends arrive, get a match and miss it. Each of them must see every step.
async fn pass_party(site: &Site, route: &str) {
    let mut friends = Vec::new();
    for (user, missing) in [("ann", 2), ("bob", 1), ("cid", 0)] {
        friends.push(Player::new(site, route, user, Some(Party::new("ducks", 3))).await);
        pause(1.5).await;
        assert!(friends.iter().all(|friend| friend.status().party_missing == missing));
    }
    assert!(friends.iter().all(|friend| friend.status().stage == Stage::Found));

    pause(17.0).await;
    assert!(friends.iter().all(|friend| friend.status().stage == Stage::Missed));
}

#[tokio::test(start_paused = true)]
async fn waiting_players_get_no_push_while_others_come_and_go() {
    let site = Site::new(app).await;
    let crowd = crowd(&site, "Queue.wait").await;
    let last_pushes = || crowd.iter().map(|player| player.queue.time()).collect::<Vec<_>>();
    let before = last_pushes();

    pass_party(&site, "Queue.wait").await;

    assert_eq!(last_pushes(), before);
    let waited = crowd[0].queue.now().unwrap() - Duration::from_millis(crowd[0].status().entered_at_ms);
    assert!((24..=25).contains(&waited.as_secs()), "{waited:?}");
}

#[tokio::test(start_paused = true)]
async fn the_tickets_of_an_idle_queue_age_and_end_with_their_players() {
    let site = Site::new(app).await;
    let ann = Player::new(&site, "Queue.wait", "ann", None).await;
    let bob = Player::new(&site, "Queue.wait", "bob", None).await;
    pause(30.0).await;
    bob.client.close().await;

    pause(29.5).await;
    assert_eq!(ann.status().stage, Stage::Waiting);
    pause(2.0).await;
    assert_eq!((ann.status().stage, site.rooms("Duel").len()), (Stage::Found, 1));
}

#[tokio::test(start_paused = true)]
async fn manual_sync_computes_only_the_marked_members() {
    // Other nodes could relieve the room's host, and a move recomputes all members.
    let mut site = Site::new(app).await;
    for name in &NODES[1..] {
        site.stop(name).await;
    }
    let mut crowd = crowd(&site, "Counted.wait").await;
    let computed = || COMPUTED.swap(0, Ordering::Relaxed);
    computed();

    pause(10.0).await;
    assert_eq!(computed(), 0, "an idle queue");

    crowd.push(Player::new(&site, "Counted.wait", "last", None).await);
    pause(2.0).await;
    assert_eq!(computed(), 1, "an arrival");

    pass_party(&site, "Counted.wait").await;
    assert!(computed() <= 3 * 6, "each friend's own steps");

    site.rooms("Counted")[0].mark_changed();
    pause(0.5).await;
    assert_eq!(computed(), crowd.len());
}
