//! Two users who play one bout after another. They abandon some, and may not return after an interruption.

use std::future::pending;
use std::ops::Range;
use std::time::Duration;

use dunlin_client::{Client, State, StayEnd, SyncError, Synced};
use fastrand::Rng;
use serde::Deserialize;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

use crate::application::bout::{Begin, Progress, Score, TICK, report};
use crate::balancer::Balancer;
use crate::bug::Bug;
use crate::contender::connect;
use crate::observation::{InBout, Reopening};
use crate::plan::ms;
use crate::player::Phase;
use crate::trace;

/// Their numbers as users, above those of all contenders.
const FIGHTERS: [usize; 2] = [200, 201];

/// A round for which an empty room closes, so that the store has to wake it. Rooms stay open for a deadline
/// within 30 s.
const LONG_ROUND_MS: Range<u64> = 32_500..34_000;

#[derive(Deserialize)]
struct View {
    progress: Progress,
}

/// When a fighter leaves a bout.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Leaves {
    AtTheEnd,
    WhenInterrupted,
    After(Duration),
}

/// Plays from the arrival of the players until all have recovered.
pub(crate) async fn run(balancer: Balancer, mut rng: Rng, mut phase: watch::Receiver<Phase>) {
    phase.wait_for(|phase| *phase != Phase::Away).await.ok();
    let is_over = |phase: &Phase| !matches!(phase, Phase::Arrival | Phase::Faults | Phase::Recovery);
    let mut count = 0_u32;

    while !is_over(&phase.borrow()) {
        let (one, other) = tokio::join!(connect(FIGHTERS[0], &balancer), connect(FIGHTERS[1], &balancer));
        let one = one.ok();
        let other = other.ok();
        if let (Some(one), Some(other)) = (&one, &other) {
            // Only at the start, because the run has to wait for its end.
            let is_first = count == 0 && *phase.borrow() != Phase::Recovery;
            let long_round = if is_first && rng.bool() { Some(ms(&mut rng, LONG_ROUND_MS)) } else { None };
            let unattended = async {
                if let Some(length) = long_round {
                    start(other, &Begin { key: "bout-0".to_owned(), length, fails_once: false }).await;
                }
                pending::<()>().await;
            };

            let playing = async {
                while !is_closed(one) && !is_closed(other) {
                    // A `begin` that has failed may still open its room, so no key is used twice.
                    count += 1;
                    hold_bout(&format!("bout-{count}"), [one, other], &mut rng).await;
                    sleep(ms(&mut rng, 200..1_000)).await;
                }
            };
            tokio::select! {
                biased;
                () = async { drop(phase.wait_for(is_over).await) } => {}
                () = unattended => {}
                () = playing => {}
            }
        }

        for client in [one, other].into_iter().flatten() {
            client.close().await;
        }
        sleep(ms(&mut rng, 200..1_000)).await;
    }
}

fn is_closed(client: &Client) -> bool {
    matches!(client.state(), State::Closed { .. })
}

/// Returns whether the bout and its deadline are confirmed.
async fn start(client: &Client, begin: &Begin) -> bool {
    let Ok(step) = client.request::<_, u64>("Referee.begin", begin).await else { return false };
    report(&begin.key, InBout::Confirmed { step });
    true
}

async fn hold_bout(key: &str, clients: [&Client; 2], rng: &mut Rng) {
    let is_abandoned = rng.u8(..4) == 0;
    let length = ms(rng, 3_000..10_000);
    let begin = Begin { key: key.to_owned(), length, fails_once: rng.u8(..5) == 0 };
    if !start(clients[0], &begin).await {
        return;
    }
    let mut fighter = |index: usize| {
        let leaves = match rng.u8(..3) {
            _ if is_abandoned => Leaves::After(ms(rng, 100..1_500)),
            0 => Leaves::WhenInterrupted,
            _ => Leaves::AtTheEnd,
        };
        fight(FIGHTERS[index], clients[index], &begin, leaves, length.mul_f64(rng.f64()))
    };
    let one = fighter(0);
    let other = fighter(1);
    tokio::join!(one, other);
}

/// Scores once in the round, and once more when it has a result.
async fn fight(user: usize, client: &Client, begin: &Begin, leaves: Leaves, scores_after: Duration) {
    let key = begin.key.as_str();
    let mut bout: Synced<View> = client.sync("Bout.join", key).tied();
    let scoring = async {
        for pause in [scores_after, begin.length.saturating_sub(scores_after)] {
            sleep(pause).await;
            let score = Score { key: key.to_owned() };
            if let Ok(step) = client.request::<_, u64>("Bout.score", &score).await {
                report(key, InBout::Confirmed { step });
            }
        }
        pending::<()>().await;
    };

    let abandoning = async {
        match leaves {
            Leaves::After(time) => sleep(time).await,
            Leaves::AtTheEnd | Leaves::WhenInterrupted => pending::<()>().await,
        }
    };

    tokio::select! {
        biased;
        () = follow(key, &mut bout, leaves) => {}
        () = scoring => {}
        () = abandoning => {}
    }
    report_end(user, key, &bout);
}

/// Reports each time that the state comes from another room, until the handle ends or the fighter gives up.
async fn follow(key: &str, bout: &mut Synced<View>, leaves: Leaves) {
    let mut latest: Option<(Progress, Duration)> = None;
    while bout.end().is_none() {
        if leaves == Leaves::WhenInterrupted && latest.is_some() && !bout.is_live() {
            return;
        }
        let Ok(Ok(View { progress })) = timeout(TICK / 2, bout.changed()).await else { continue };
        if !bout.is_live() {
            // The undone time is held back, and must not count for a later reopening.
            latest = None;
            continue;
        }

        let undone = bout.take_undone();
        let undone = if Bug::UndoneNotReported.is_planted() { None } else { undone };
        if let Some((before, received_at)) = latest.replace((progress, trace::now()))
            && before.opening != progress.opening
        {
            report(key, InBout::Reopened(Reopening { before, received_at, step: progress.step, undone }));
        }
    }
}

fn report_end(user: usize, key: &str, bout: &Synced<View>) {
    let error = bout.error();
    let details = error.as_ref().and_then(SyncError::server).and_then(|error| error.details.as_ref());
    let is_lost = details.is_some_and(|why| why["reason"] == "no_room" && why["finished"] != true);
    match bout.end() {
        Some(StayEnd::Closed) => {
            report(key, InBout::Closed { user, step: bout.get().ok().map(|view| view.progress.step) });
        }
        Some(StayEnd::Refused | StayEnd::Lost) if is_lost => report(key, InBout::Lost),
        _ => {}
    }
}
