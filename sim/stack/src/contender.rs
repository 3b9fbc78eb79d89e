//! A user who takes a seat from the matchmaker, waits in the queue, enters the match, and does so again.
//! In an exclusive queue the user declines some matches, and searches again while the last one still runs.

use std::future::ready;
use std::time::Duration;

use dunlin_client::{Client, ConnectError, Reconnect, RequestError, StayEnd};
use dunlin_matchmaking::{Stage, Status};
use fastrand::Rng;
use serde::Deserialize;
use serde::de::IgnoredAny;
use serde_json::json;
use tokio::sync::watch;
use tokio::time::sleep;

use crate::balancer::{Balancer, Uplink};
use crate::observation::{InQueue, Observation};
use crate::plan::ms;
use crate::player::Phase;
use crate::{tokens, trace};

/// Their numbers as users, above those of all players.
pub(crate) const CONTENDERS: std::ops::Range<usize> = 100..104;

#[derive(Deserialize)]
struct View {
    status: Status,
}

/// Plays from the arrival of the players until all have recovered.
pub(crate) async fn run(
    user: usize,
    is_exclusive: bool,
    balancer: Balancer,
    mut rng: Rng,
    mut phase: watch::Receiver<Phase>,
) {
    phase.wait_for(|phase| *phase != Phase::Away).await.ok();
    let is_over = |phase: &Phase| !matches!(phase, Phase::Arrival | Phase::Faults | Phase::Recovery);
    let current = phase.clone();

    while !is_over(&current.borrow()) {
        if let Ok(client) = connect(user, &balancer).await {
            let playing = async { while play(user, is_exclusive, &client, &mut rng, &current).await {} };
            tokio::select! {
                biased;
                () = async { drop(phase.wait_for(is_over).await) } => {}
                () = playing => {}
            }
            client.close().await;
        }
        sleep(ms(&mut rng, 200..1_000)).await;
    }
}

/// Connects a user with a stable network.
pub(crate) async fn connect(user: usize, balancer: &Balancer) -> Result<Client, ConnectError> {
    let uplink = Uplink::new(None, balancer.clone());
    let builder = Client::builder("ws://balancer/")
        .dial_with(move || ready(uplink.dial()))
        .user_with(move || ready(Ok(json!({ "token": tokens::issue(user) }))))
        .connect_timeout(Duration::from_secs(4))
        .request_timeout(Duration::from_secs(30))
        .reconnect(Reconnect::full_jitter(Duration::from_millis(100), Duration::from_secs(1)));
    builder.connect().await
}

/// Stays in the queue once. Returns whether the client can continue.
async fn play(
    user: usize,
    is_exclusive: bool,
    client: &Client,
    rng: &mut Rng,
    phase: &watch::Receiver<Phase>,
) -> bool {
    let report = |seen| trace::observe(Observation::Contender(user, seen));
    let seated = sit(client).await;
    report(InQueue::Seated(seated.map_err(|error| format!("{error:?}"))));
    sleep(ms(rng, 0..1_000)).await;

    report(InQueue::Entering);
    let queue = client.sync::<View>("Ranked.wait", "duel").starts_over();
    let mut queue = if is_exclusive { queue.tied() } else { queue };
    let mut room = None;
    let mut has_come = false;

    while queue.end().is_none() {
        let Ok(View { status }) = queue.changed().await else {
            sleep(Duration::from_millis(100)).await;
            continue;
        };
        let is_new = std::mem::replace(&mut room, status.room.clone()) != status.room;
        let is_found = is_new && status.stage == Stage::Found;
        report(InQueue::Status(status));

        let has_faults = *phase.borrow() == Phase::Faults;
        let stays_away = has_faults && rng.u8(..8) == 0;
        if is_found
            && !stays_away
            && let Some(key) = room.clone()
        {
            if is_exclusive && has_faults && rng.u8(..4) == 0 {
                report(InQueue::Declining(key));
                return true;
            }
            has_come = true;
            report(InQueue::Coming(key.clone()));
            let starts = client.request("Duel.join", &key).await.map_err(|error| format!("{error:?}"));
            report(InQueue::Came { key, starts });
        }
    }

    if let Ok(View { status }) = queue.get() {
        report(InQueue::Status(status));
    }
    if is_exclusive && !has_come {
        // The queue has probably named the running match, and would do so again.
        sleep(Duration::from_secs(2)).await;
    }
    queue.end() == Some(StayEnd::Removed)
}

async fn sit(client: &Client) -> Result<(), RequestError> {
    let key: String = client.request("Park.find", &()).await?;
    client.request::<_, IgnoredAny>("Bench.join", &key).await.map(drop)
}
