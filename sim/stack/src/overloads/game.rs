//! The application of an overload cell, and its players, who keep moving and check what the room remembers.

use std::collections::{BTreeMap, BTreeSet};
use std::future::ready;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use dunlin::{App, Logins, Msg, Result, Session, State, Uid, service};
use dunlin_client::{Client, Reconnect, ServerError, Synced};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use tokio::time::sleep;

use crate::balancer::Uplink;
use crate::{tokens, trace};

const TOKEN_LIFETIME: Duration = Duration::from_secs(30);
const MOVE_INTERVAL: Duration = Duration::from_millis(700);

/// How long a room currently takes to start, on any node.
#[derive(Clone, Default)]
pub(super) struct StartTime(pub(super) Arc<Mutex<Duration>>);

/// The number of matches that run on one node.
#[derive(Clone, Default)]
pub(super) struct MatchCount(Arc<AtomicUsize>);

/// Counts a match until it is dropped.
struct Counted(MatchCount);

impl MatchCount {
    pub(super) fn get(&self) -> usize {
        self.0.load(Ordering::Relaxed)
    }

    fn add(&self) -> Counted {
        self.0.fetch_add(1, Ordering::Relaxed);
        Counted(self.clone())
    }
}

impl Drop for Counted {
    fn drop(&mut self) {
        self.0.0.fetch_sub(1, Ordering::Relaxed);
    }
}

#[derive(Default, Serialize, Deserialize)]
struct Match {
    /// The numbers of each user's moves.
    moves: BTreeMap<String, BTreeSet<u32>>,
    #[serde(skip)]
    counted: Option<Counted>,
}

#[derive(Serialize, Deserialize)]
struct Move {
    number: u32,
    /// The player's last acknowledged move.
    previous: Option<u32>,
}

#[derive(Debug, Serialize, Deserialize)]
struct Played {
    session: u64,
    has_previous: bool,
}

#[service(room, rejoin = "120s")]
impl Match {
    #[after_init]
    async fn start(&mut self, State(time): State<StartTime>, State(count): State<MatchCount>) -> Result<()> {
        let time = *time.0.lock();
        sleep(time).await;
        self.counted = Some(count.add());
        Ok(())
    }

    /// Only rooms with ticks open at a limited pace. The scene decides what the ticks cost.
    #[every("10s")]
    async fn tick(&mut self) {}

    #[request(enter)]
    async fn join(&mut self, Msg(_key): Msg<String>) -> Result<()> {
        Ok(())
    }

    #[request]
    async fn play(&mut self, session: Session, Uid(user): Uid, Msg(next): Msg<Move>) -> Result<Played> {
        let moves = self.moves.entry(user.to_string()).or_default();
        let has_previous = next.previous.is_none_or(|previous| moves.contains(&previous));
        moves.insert(next.number);
        Ok(Played { session: session.id().get(), has_previous })
    }

    #[synced]
    fn players(&self) -> usize {
        self.moves.len()
    }
}

pub(super) fn app(start_time: StartTime, count: MatchCount) -> App {
    App::new()
        .state(start_time)
        .state(count)
        .validate(tokens::auth().validator())
        .logins(Logins::newest_wins())
        .rooms::<Match>()
}

/// What one player has observed.
#[derive(Debug, Default)]
pub(super) struct Experience {
    /// When it sent its last acknowledged move.
    pub(super) played_at: Option<Duration>,
    pub(super) sessions: BTreeSet<u64>,
    /// How often the room had forgotten an acknowledged move.
    pub(super) losses: usize,
    /// How often the client has reported undone calls.
    pub(super) notices: usize,
    /// Whether the client currently reports that all nodes are full.
    pub(super) is_waiting: bool,
}

#[derive(Clone)]
pub(super) struct Player {
    pub(super) user: usize,
    pub(super) uplink: Uplink,
    pub(super) experience: Arc<Mutex<Experience>>,
}

impl Player {
    /// Plays until the cell ends. Recovery is left to the client.
    pub(super) async fn play(self) {
        let client = self.connect().await;
        let room: Synced<Value> =
            client.sync("Match.join", &format!("match-{}", self.user / 2)).starts_over();

        let mut previous = None;
        for number in 0..=u32::MAX {
            sleep(MOVE_INTERVAL).await;
            self.read_status(&room);
            if room.is_live() && self.make_move(&client, Move { number, previous }).await {
                previous = Some(number);
            }
        }
    }

    async fn connect(&self) -> Client {
        let Self { user, uplink, .. } = self.clone();
        let builder = Client::builder("ws://balancer/")
            .dial_with(move || ready(uplink.dial()))
            .user_with(move || ready(Ok(json!({ "token": tokens::issue_for(user, TOKEN_LIFETIME) }))))
            .reconnect(Reconnect::full_jitter(Duration::from_millis(100), Duration::from_secs(2)));
        builder.connect().await.expect("even a full gate accepts clients")
    }

    fn read_status(&self, room: &Synced<Value>) {
        let mut experience = self.experience.lock();
        experience.is_waiting =
            room.error().is_some_and(|error| error.server().is_some_and(ServerError::is_node_full));
        let has_undone_calls = room.take_undone_calls();
        if room.take_started_over() || has_undone_calls {
            trace::note(format!("user {} learns that a move was undone", self.user));
            experience.notices += 1;
        }
    }

    /// Returns whether the room acknowledged the move.
    async fn make_move(&self, client: &Client, next: Move) -> bool {
        let sent_at = trace::now();
        let result = client.request::<_, Played>("Match.play", &next).await;
        trace::note(format!("user {} plays move {}: {result:?}", self.user, next.number));
        let Ok(played) = result else { return false };

        let mut experience = self.experience.lock();
        experience.played_at = Some(sent_at);
        experience.sessions.insert(played.session);
        experience.losses += usize::from(!played.has_previous);
        true
    }
}
