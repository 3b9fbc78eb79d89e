//! Two guests of the parlor. One takes the seat with a tied handle, and then releases it or waits for its
//! removal. The other is a spectator.

use std::future::ready;
use std::time::Duration;

use dunlin_client::{Client, ConnectError, Pushes, Reconnect, StayEnd, Synced};
use fastrand::Rng;
use serde::Deserialize;
use serde_json::json;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

use crate::application::parlor::{Parlor, Sit, TURN};
use crate::balancer::{Balancer, Uplink};
use crate::observation::{InParlor, Observation};
use crate::plan::ms;
use crate::player::Phase;
use crate::trace;

/// Timeout for one visit. It is longer than any pause in a deployment.
const PATIENCE: Duration = Duration::from_secs(30);

const KEY: &str = "parlor";

#[derive(Deserialize)]
struct View {
    parlor: Parlor,
}

/// Visits from the start of the faults until all have recovered.
pub(crate) async fn run(balancer: Balancer, mut rng: Rng, mut phase: watch::Receiver<Phase>) {
    phase.wait_for(|phase| *phase == Phase::Faults).await.ok();
    let (Ok((player, mut seated)), Ok((spectator, _))) = (connect(&balancer).await, connect(&balancer).await)
    else {
        return trace::note("parlor: a guest cannot connect".to_owned());
    };

    let visits = async {
        for number in 0..=u64::MAX {
            let visit = timeout(PATIENCE, visit(number, (&player, &mut seated), &spectator, &mut rng)).await;
            let outcome = visit.unwrap_or_else(|_| Err("it has not ended".to_owned()));
            trace::observe(Observation::Parlor(InParlor::Visited(outcome)));
            sleep(ms(&mut rng, 0..2_000)).await;
        }
    };
    tokio::select! {
        biased;
        _ = phase.wait_for(|phase| !matches!(phase, Phase::Faults | Phase::Recovery)) => {}
        () = visits => {}
    }

    player.close().await;
    spectator.close().await;
}

/// Returns a client with its pushes `onSeated`.
pub(crate) async fn connect(balancer: &Balancer) -> Result<(Client, Pushes), ConnectError> {
    let uplink = Uplink::new(None, balancer.clone());
    let mut builder = Client::builder("ws://balancer/")
        .dial_with(move || ready(uplink.dial()))
        .user_with(|| ready(Ok(json!({ "is_guest": true }))))
        .connect_timeout(Duration::from_secs(4))
        .reconnect(Reconnect::full_jitter(Duration::from_millis(100), Duration::from_secs(1)));
    let seated = builder.subscribe("onSeated");
    Ok((builder.connect().await?, seated))
}

async fn visit(
    visit: u64,
    (player, seated): (&Client, &mut Pushes),
    spectator: &Client,
    rng: &mut Rng,
) -> Result<(), String> {
    while seated.try_recv().is_some() {}
    let own: Synced<View> = player.sync("Parlor.sit", &Sit { key: KEY.to_owned(), visit }).tied();
    seated.recv().await.ok_or("the client has closed")?;
    own.get().map_err(|_| "an event has preceded the first state")?;

    let mut seen: Synced<View> = spectator.sync("Parlor.watch", KEY).tied();
    wait_for(&mut seen, Some(visit)).await?;

    for _ in 0..3 {
        // It fails if a pause has used up the turn.
        player.request::<_, ()>("Parlor.play", &()).await.ok();
        sleep(TURN.mul_f64(rng.f64() * 0.9)).await;
    }

    if rng.bool() {
        let end = own.ended().await;
        if end != StayEnd::Removed || !own.get().is_ok_and(|view| view.parlor.is_out) {
            return Err(format!("the handle has ended without its last state: {end}"));
        }
    }
    drop(own);
    wait_for(&mut seen, None).await
}

/// Waits until the spectator sees that the seat is free, or taken in this visit.
async fn wait_for(seen: &mut Synced<View>, seated: Option<u64>) -> Result<(), String> {
    let view = seen.wait_for(|view| view.parlor.seated == seated).await;
    if view.map_err(|error| format!("the spectator has failed: {error:?}"))?.parlor.has_stale_timer {
        trace::observe(Observation::Parlor(InParlor::StaleTimer));
    }
    Ok(())
}
