//! A client that often changes gates and users. The grid's invariants apply to its events.

use std::future::ready;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use dunlin::SessionId;
use dunlin_client::{Client, Reconnect};
use fastrand::Rng;
use serde_json::{Value, json};
use tokio::sync::watch;
use tokio::time::sleep;

use crate::application::turnstile::{Action, COMMUTER};
use crate::balancer::{Balancer, Loss, Uplink};
use crate::grid::{Event, read_pushes};
use crate::observation::Observation;
use crate::plan::ms;
use crate::player::Phase;
use crate::trace;

pub(crate) fn record(event: Event) {
    trace::observe(Observation::Commuter(event));
}

/// Makes calls during the faults, and stays connected until all clients leave.
pub(crate) async fn run(
    has_logins: bool,
    balancer: Balancer,
    mut rng: Rng,
    mut phase: watch::Receiver<Phase>,
) {
    phase.wait_for(|phase| *phase == Phase::Faults).await.ok();
    let uplink = Uplink::new(None, balancer);
    let dialed = uplink.clone();
    let mut builder = Client::builder("ws://balancer/")
        .dial_with(move || ready(dialed.dial()))
        .user_with(|| ready(Ok(credentials())))
        .connect_timeout(Duration::from_secs(4))
        .reconnect(Reconnect::full_jitter(Duration::from_millis(100), Duration::from_secs(1)));
    let pushes = builder.subscribe_all();
    let client = match builder.connect().await {
        Ok(client) => client,
        Err(error) => return trace::note(format!("commuter: {error}")),
    };

    // The two kinds of pushes have no common order, so a run uses one.
    let push = if has_logins && rng.bool() { Action::PushToUser } else { Action::Broadcast };
    let notices = AtomicUsize::new(0);
    let reading = read_pushes(&client, pushes, |event| {
        notices.fetch_add(usize::from(matches!(event, Event::Notice(_))), Ordering::Relaxed);
        record(event);
    });

    let calling = async {
        let mut number = 1;
        let mut action = Action::LogIn;
        while *phase.borrow() == Phase::Faults {
            let handled = notices.load(Ordering::Relaxed);
            let loss_after = ms(&mut rng, 0..10);
            let loss = async {
                if number % 8 == 0 {
                    sleep(loss_after).await;
                    uplink.lose(Loss { stall: Duration::ZERO, offline: Duration::ZERO, is_half_open: false });
                }
            };

            let (has_succeeded, ()) = tokio::join!(biased; call(&client, number, action), loss);
            if has_succeeded {
                record(Event::Rejoined(handled));
            }
            let is_settled = !action.is_switch() || (has_succeeded && rejoin_groups(&client).await);

            sleep(ms(&mut rng, 0..800)).await;
            let actions = [Action::LogIn, Action::LogIn, Action::LogOut, Action::Share, push, push, push];
            number += 1;
            action = if is_settled { actions[rng.usize(..actions.len())] } else { Action::LogIn };
        }
        phase.wait_for(|phase| *phase == Phase::Away).await.ok();
        client.close().await;
    };
    tokio::join!(biased; reading, calling);
}

fn credentials() -> Value {
    json!({ "is_guest": true, COMMUTER: true })
}

/// Has the validator grant the groups, which a logout has ended. Returns whether that succeeded.
async fn rejoin_groups(client: &Client) -> bool {
    client.request_raw("$login.refresh", json!({ "user": credentials() }).to_string()).await.is_ok()
}

/// Returns whether the call succeeded.
async fn call(client: &Client, call: u64, action: Action) -> bool {
    let is_switch = action.is_switch();
    record(if is_switch { Event::Switching(call) } else { Event::Called(call) });
    let response = client.request("Turnstile.run", &(call, action)).await.map(SessionId::of);
    match response {
        Ok(session) if is_switch => {
            record(Event::Switched { session, call, has_user: action == Action::LogIn });
        }
        Ok(_) => {}
        Err(ref error) => {
            record(Event::CallFailed(call, format!("{error:?}")));
            record(Event::Failed(call));
        }
    }
    response.is_ok()
}
