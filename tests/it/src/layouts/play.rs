//! Sends a program's calls, and records what its players and the application's records show.

use std::collections::BTreeMap;
use std::time::Duration;

use dunlin::{CallError, LocalClient, LocalEnd, Push};
use futures_util::FutureExt as _;
use futures_util::future::{join_all, maybe_done};
use serde_json::Value;
use tokio::task::unconstrained;
use tokio::time::{sleep, timeout};

use super::program::{Args, Burst, Call, PLAYERS, Program};
use super::services::VIOLATION;
use super::site::Site;

/// On one node, a call and its hooks end within this time.
const CALL_TIME: Duration = Duration::from_millis(300);
/// After a burst, all pushes and leave hooks end within this time. A gap notice waits for a second.
const SETTLE_TIME: Duration = Duration::from_millis(2500);
const SEATING_TIMEOUT: Duration = Duration::from_secs(30);

/// Different nodes send these events, so a player may receive them in any order.
const UNORDERED_EVENTS: [&str; 4] = ["onBroadcast", "onWhisper", "onScene", "onCave"];

/// One burst's results, as lines of text.
pub(super) type Transcript = Vec<String>;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Pace {
    /// Each call and all its effects end before the next one is sent.
    Awaiting,
    /// The client waits only for the push of a scene into which a task seats it.
    Streaming,
}

pub(super) async fn play(site: &Site, program: &Program, pace: Pace) -> Vec<Transcript> {
    let mut clients = Vec::new();
    for player in 0..PLAYERS.len() {
        clients.push(site.connect(player).await);
    }

    let mut transcripts = Vec::new();
    for burst in &program.bursts {
        let mut pushes: [Vec<Push>; PLAYERS.len()] = Default::default();
        let mut transcript = send(&clients[burst.player], burst, pace, &mut pushes[burst.player]).await;
        sleep(SETTLE_TIME).await;

        transcript.extend(site.records.take());
        for (player, (client, mut pushes)) in clients.iter_mut().zip(pushes).enumerate() {
            pushes.extend(std::iter::from_fn(|| client.try_push()));
            transcript.extend(describe_pushes(PLAYERS[player], &pushes));

            let Some(end) = unconstrained(client.closed()).now_or_never() else { continue };
            transcript.push(match end {
                LocalEnd::Kicked { reason } => format!("{} was kicked: {reason}", PLAYERS[player]),
                _ => format!("{VIOLATION}: {} was disconnected", PLAYERS[player]),
            });
            *client = site.connect(player).await;
        }
        transcripts.push(transcript);
    }
    transcripts
}

/// Returns the responses once all calls have run. `pushes` receives those that the client has read so far.
async fn send(client: &LocalClient, burst: &Burst, pace: Pace, pushes: &mut Vec<Push>) -> Transcript {
    let mut responses = Vec::new();
    for call in &burst.calls {
        // The first poll queues the call. Tokio's budget could put that off, and reorder the calls.
        let mut response = Box::pin(maybe_done(unconstrained(response_to(client, call))));
        response.as_mut().now_or_never();

        if call.method == "portal" {
            response.as_mut().await;
        }
        let has_failed = matches!(response.as_mut().output_mut(), Some(Some(line)) if line.contains("error"));
        if call.seats_later() && !has_failed {
            wait_for_scene(client, call, pushes).await;
        }
        if pace == Pace::Awaiting {
            response.as_mut().await;
            sleep(CALL_TIME).await;
        }
        responses.push(response);
    }

    // The burst may end with notifications, which this request follows.
    client.request::<Value>("North.who", Args::default()).await.ok();
    join_all(responses.iter_mut().map(|response| response.as_mut())).await;
    responses.iter_mut().filter_map(|response| response.as_mut().take_output().unwrap()).collect()
}

async fn response_to(client: &LocalClient, call: &Call) -> Option<String> {
    let route = call.route();
    let result = if call.is_notification {
        Err(client.notify(&route, &call.args).await.err()?)
    } else {
        client.request::<Value>(&route, &call.args).await
    };

    let response = match result {
        // A nano client receives an error as a response.
        Ok(error) if error.get("code").is_some() => format!("error {}", error["code"]),
        Ok(value) => value.to_string(),
        Err(CallError::Server { code, .. }) => format!("error {code}"),
        Err(error) => format!("{VIOLATION}: {error}"),
    };
    Some(format!("{} {route}: {response}", call.args.id))
}

/// If the push doesn't arrive, the transcript shows that.
async fn wait_for_scene(client: &LocalClient, call: &Call, pushes: &mut Vec<Push>) {
    let start = format!("\"{} enter ", call.args.id);
    while let Ok(Some(push)) = timeout(SEATING_TIMEOUT, client.next_push()).await {
        let is_welcome = push.body.starts_with(start.as_bytes());
        pushes.push(push);
        if is_welcome {
            return;
        }
    }
}

fn describe_pushes(player: &str, pushes: &[Push]) -> Vec<String> {
    let mut by_event: BTreeMap<&str, Vec<Value>> = BTreeMap::new();
    for push in pushes {
        let event = if push.route == "$session.gap" { "gap" } else { &push.route };
        if !event.starts_with('$') {
            by_event.entry(event).or_default().push(serde_json::from_slice(&push.body).unwrap());
        }
    }

    let mut lines = Vec::new();
    for (event, mut bodies) in by_event {
        if UNORDERED_EVENTS.contains(&event) {
            bodies.sort_by_key(Value::as_u64);
        }
        // One notice covers all notifications that have failed within a second.
        if event == "gap" {
            bodies.dedup();
        }
        lines.push(format!("{player} received {event}: {}", Value::from(bodies)));
    }
    lines
}
