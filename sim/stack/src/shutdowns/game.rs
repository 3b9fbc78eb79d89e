//! The application of a shutdown cell, and its clients: players, and readers of many channels.

use std::collections::BTreeSet;
use std::future::ready;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use dunlin::{App, Event, Msg, Result, Session, service};
use dunlin_channels::{ChannelRules, Channels, WithChannels as _};
use dunlin_client::{Client, Received, Reconnect, SubscribeOptions, Subscription};
use futures_util::future::join_all;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tokio::time::sleep;

use crate::balancer::Uplink;
use crate::trace;

pub(super) const STOP_TIMEOUT: Duration = Duration::from_secs(20);
const MOVE_INTERVAL: Duration = Duration::from_millis(300);
/// Once a node has rooms of this size, it moves few at once, so each round trip between slow nodes counts.
const LARGE_ITEM_LEN: usize = 16 << 10;

#[derive(Default, Serialize, Deserialize)]
struct Match {
    moves: u32,
}

#[service(room)]
impl Match {
    #[request(enter)]
    async fn play(&mut self, Msg(_key): Msg<String>) -> Result<u32> {
        self.moves += 1;
        Ok(self.moves)
    }
}

#[derive(Serialize, Event)]
#[event("onPost")]
struct Post(String);

/// Where a client is connected.
#[derive(Serialize, Deserialize)]
struct Place {
    gate: String,
    session: u64,
}

pub(super) fn app(name: &'static str) -> App {
    let place =
        move |session: Session| ready(Ok(Place { gate: name.to_owned(), session: session.id().get() }));
    App::new()
        .configure(|gate| gate.stop_timeout = STOP_TIMEOUT)
        .channels("feed", ChannelRules::anyone().history(1, Duration::from_secs(3_600)))
        .route("Gate.place", place)
        .rooms::<Match>()
}

fn backlog_channel(number: usize) -> String {
    format!("feed:{number}")
}

/// Opens the backlog's channels, each with one item. Every twentieth is large.
pub(super) async fn fill(channels: Channels, count: usize) {
    let publish = async |number: usize| {
        let len = if number.is_multiple_of(20) { LARGE_ITEM_LEN } else { 1 };
        channels.publish(&backlog_channel(number), &Post("x".repeat(len))).await
    };

    for first in (0..count).step_by(100) {
        for published in join_all((first..count.min(first + 100)).map(publish)).await {
            published.expect("the nodes are healthy");
        }
    }
}

/// What one client has observed.
#[derive(Debug, Default)]
pub(super) struct Experience {
    /// When it sent its last acknowledged move.
    pub(super) played_at: Option<Duration>,
    pub(super) gate: String,
    pub(super) sessions: BTreeSet<u64>,
    /// The first move that failed, or that found another state than the previous one had left.
    pub(super) fault: Option<String>,
    /// How often one of its channels had lost its history.
    pub(super) resets: usize,
}

#[derive(Clone)]
pub(super) struct User {
    pub(super) number: usize,
    pub(super) uplink: Uplink,
    pub(super) experience: Arc<Mutex<Experience>>,
}

impl User {
    /// Plays its own match until the cell ends. It also reads its own channel, and these of the backlog.
    pub(super) async fn play(self, backlog: Range<usize>) {
        let client = self.connect().await;
        for name in backlog.map(backlog_channel).chain([format!("feed:user-{}", self.number)]) {
            let subscription = client.channel(&name, SubscribeOptions::new());
            subscription.ready().await.expect("the nodes are healthy");
            tokio::spawn(self.clone().count_resets(subscription));
        }

        for number in 1.. {
            if let Err(fault) = self.make_move(&client, number).await {
                trace::note(format!("user {}: {fault}", self.number));
                self.experience.lock().fault = Some(fault);
                return;
            }
            sleep(MOVE_INTERVAL).await;
        }
    }

    async fn connect(&self) -> Client {
        let uplink = self.uplink.clone();
        let builder = Client::builder("ws://balancer/")
            .dial_with(move || ready(uplink.dial()))
            .reconnect(Reconnect::full_jitter(Duration::from_millis(100), Duration::from_secs(2)));
        builder.connect().await.expect("the nodes are healthy")
    }

    async fn count_resets(self, mut subscription: Subscription) {
        while let Ok(received) = subscription.next().await {
            self.experience.lock().resets += usize::from(matches!(received, Received::Reset));
        }
    }

    async fn make_move(&self, client: &Client, number: u32) -> Result<(), String> {
        let sent_at = trace::now();
        let played = client.request::<_, u32>("Match.play", &format!("match-{}", self.number)).await;
        if played.as_ref().ok() != Some(&number) {
            return Err(format!("move {number} returned {played:?}"));
        }

        let place = client.request::<_, Place>("Gate.place", &()).await;
        let Place { gate, session } =
            place.map_err(|error| format!("a call to the gate failed: {error:?}"))?;
        let mut experience = self.experience.lock();
        experience.played_at = Some(sent_at);
        experience.gate = gate;
        experience.sessions.insert(session);
        Ok(())
    }
}
