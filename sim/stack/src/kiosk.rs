//! A shared client: one user after another logs in on its session, reads a private channel, and logs out.
//!
//! It uses the routes of channels directly and never unsubscribes, so only the server can end a subscription.

use std::future::ready;
use std::time::Duration;

use dunlin_client::{Client, Reconnect, State};
use fastrand::Rng;
use serde::Serialize;
use serde::de::IgnoredAny;
use serde_json::json;
use tokio::sync::watch;
use tokio::time::sleep;

use crate::application::desk::Letter;
use crate::application::secrets::{LOGGED_IN, LOGGED_OUT, secret};
use crate::balancer::{Balancer, Uplink};
use crate::observation::{AtKiosk, Observation};
use crate::plan::ms;
use crate::player::Phase;
use crate::{diary, trace};

/// Has users from the start of the faults until all have recovered.
pub(crate) async fn run(balancer: Balancer, mut rng: Rng, mut phase: watch::Receiver<Phase>) {
    phase.wait_for(|phase| *phase == Phase::Faults).await.ok();
    let uplink = Uplink::new(None, balancer);
    let builder = Client::builder("ws://balancer/")
        .dial_with(move || ready(uplink.dial()))
        .user_with(|| ready(Ok(json!({ "is_guest": true }))))
        .connect_timeout(Duration::from_secs(4))
        .reconnect(Reconnect::full_jitter(Duration::from_millis(100), Duration::from_secs(1)));
    let client = match builder.connect().await {
        Ok(client) => client,
        Err(error) => return trace::note(format!("kiosk: {error}")),
    };
    tokio::select! {
        biased;
        _ = phase.wait_for(|phase| !matches!(phase, Phase::Faults | Phase::Recovery)) => {}
        () = serve(&client, &mut rng) => {}
    }
    client.close().await;
}

async fn serve(client: &Client, rng: &mut Rng) {
    // The last user who has subscribed, with the session. Only a banned user comes twice.
    let mut subscriber: Option<(String, Option<u64>)> = None;
    // The last user whose removal from their diary has succeeded.
    let mut banned: Option<String> = None;

    for number in 0..=u64::MAX {
        let letter = |to: &str, owner| Letter { to: to.to_owned(), text: secret(owner, number) };
        let next = if subscriber.is_none() || rng.bool() { Some(format!("guest{number}")) } else { None };
        if call(client, "Desk.change", &next).await {
            // An earlier session, whose connection may still be open, has not logged out.
            if let Some((uid, of)) = subscriber.take()
                && of == session(client)
            {
                call(client, "Desk.post", &letter(&uid, LOGGED_OUT)).await;
                let has_history = call(client, "$channel:inbox.history", &json!({ "key": uid })).await;
                trace::observe(Observation::Kiosk(AtKiosk::LoggedOut { has_history }));
            }

            if let Some(uid) = next
                && call(client, "$channel:inbox.subscribe", &json!({ "key": uid })).await
            {
                subscriber = Some((uid.clone(), session(client)));
                call(client, "Desk.post", &letter(&uid, LOGGED_IN)).await;
                if number % 3 == 0 {
                    diary::run(client, &uid).await;
                    if call(client, "Desk.ban", &uid).await {
                        banned = Some(uid);
                    }
                }
            }
        }

        if subscriber.is_none()
            && let Some(uid) = &banned
        {
            return_after_ban(client, uid).await;
        }
        sleep(ms(rng, 0..3_000)).await;
    }
}

/// Tries to read the diary with a new login, on whichever node has the channel by now.
async fn return_after_ban(client: &Client, uid: &str) {
    if call(client, "Desk.change", &uid).await {
        let is_admitted = call(client, "$channel:diary.subscribe", &json!({ "key": uid })).await;
        trace::observe(Observation::Kiosk(AtKiosk::ReturnedAfterBan { is_admitted }));
    }
}

/// Number of the client's session, while it is connected.
fn session(client: &Client) -> Option<u64> {
    if let State::Connected { connection } = client.state() { Some(connection) } else { None }
}

/// Returns whether the call has succeeded.
async fn call(client: &Client, route: &str, payload: &(impl Serialize + Sync)) -> bool {
    let response = client.request::<_, IgnoredAny>(route, payload).await.map(drop);
    trace::note(format!("kiosk: {route} {}: {response:?}", json!(payload)));
    response.is_ok()
}
