//! A guest who sends numbered inputs to the track, as a predicting client does.

use dunlin::{Confirmation, InputBatch};
use dunlin_client::{Client, Synced};
use serde::Deserialize;
use tokio::sync::watch;
use tokio::time::sleep;

use crate::application::track::STEP;
use crate::balancer::Balancer;
use crate::observation::{Observation, OnTrack};
use crate::player::Phase;
use crate::{trace, visitor};

/// Inputs without a confirmation, at which the runner waits.
const PENDING_MAX: u64 = 7;

#[derive(Deserialize)]
struct View {
    place: (u64, u64),
    inputs: Confirmation,
}

/// Runs from the start of the faults until all have recovered.
pub(crate) async fn run(balancer: Balancer, mut phase: watch::Receiver<Phase>) {
    phase.wait_for(|phase| *phase == Phase::Faults).await.ok();
    // The faults can make the first connection fail, and the checker expects inputs after them.
    let client = loop {
        match visitor::connect(&balancer).await {
            Ok((client, _)) => break client,
            Err(_) => sleep(STEP).await,
        }
    };
    tokio::select! {
        biased;
        _ = phase.wait_for(|phase| !matches!(phase, Phase::Faults | Phase::Recovery)) => {}
        () = steer(&client) => {}
    }
    client.close().await;
}

/// Sends a new input in each step, together with all unconfirmed ones.
async fn steer(client: &Client) {
    let track: Synced<View> = client.sync("Track.enter", "track").tied().starts_over();
    let mut newest = 0;
    loop {
        sleep(STEP).await;
        let Ok(View { place: (count, last), inputs: Confirmation { applied, .. } }) = track.get() else {
            continue;
        };
        trace::observe(Observation::Track(OnTrack { applied, count, last }));
        newest = (newest + 1).clamp(applied + 1, applied + PENDING_MAX);
        if track.is_live() {
            let batch = InputBatch::new(applied + 1, (applied + 1..=newest).collect());
            client.notify("Track.steer", &batch).await.ok();
        }
    }
}
