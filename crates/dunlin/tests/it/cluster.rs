//! Several nodes in one process that work as one server.

mod balance;
pub(crate) mod bare_gate;
mod batching;
mod blocking;
mod closed_copies;
mod draining;
mod exact_values;
mod failed_openings;
mod fitness;
mod forwarding;
mod full;
mod health;
mod hints;
mod internal;
mod joining;
mod keys;
mod large_rooms;
mod liveness;
mod lobby;
mod logins;
mod logs;
mod losses;
mod matches;
mod names;
mod pauses;
mod rollback;
mod room_hosts;
mod room_moves;
mod rooms;
mod sessions;
mod stored_rooms;
mod strict_logins;
mod strict_rooms;
mod users;

use std::sync::{Arc, Mutex};
use std::time::Duration;

use dunlin::{App, Error, Groups, Msg, Raw, RouteOptions, Session, TestCluster};
use serde::{Deserialize, Serialize};
use tokio::time::sleep;

/// Events that a backend has recorded.
#[derive(Default)]
pub(crate) struct Seen {
    /// Notifies by session, in the order in which they were handled.
    pub(crate) lines: Mutex<Vec<(u64, u64)>>,
    /// Sessions that have ended, with the reason.
    pub(crate) ended: Mutex<Vec<(u64, String)>>,
}

#[derive(Serialize, Deserialize, dunlin::Event, Debug, PartialEq, Eq)]
#[event("onLine")]
pub(crate) struct Line {
    pub(crate) text: String,
}

/// A backend whose `Room` service responds with the backend's name.
pub(crate) fn room(name: &'static str, seen: &Arc<Seen>) -> App {
    let (say, join, ended) = (seen.clone(), seen.clone(), seen.clone());
    App::for_tests()
        .state(())
        .route("Room.name", move || async move { Ok(name) })
        .route_with("Room.again", RouteOptions::default().idempotent(), move || async move {
            sleep(Duration::from_secs(2)).await;
            Ok(name)
        })
        .route("Room.echo", |Raw(body): Raw| async move { Ok(Raw(body)) })
        .route("Room.fail", || async move {
            Err::<(), _>(
                Error::new(1001, "the table is full").with_details(serde_json::json!({ "seats": 4 })),
            )
        })
        .route("Room.panic", || async move {
            let none = Vec::<u32>::new();
            Ok(none[0])
        })
        .route("Room.wait", |Msg(ms): Msg<u64>| async move {
            sleep(Duration::from_millis(ms)).await;
            Ok(ms)
        })
        .route("Room.whoami", |session: Session| async move {
            Ok((session.uid().map(|uid| uid.to_string()), session.shared::<u32>("level")))
        })
        .route("Room.login", |session: Session, Msg(uid): Msg<String>| async move {
            session.bind(uid).await?;
            session.share("level", &7_u32).map_err(|_| Error::internal("no"))?;
            Ok(())
        })
        .notify_route("Room.say", move |session: Session, Msg(n): Msg<u64>| {
            let say = say.clone();
            async move {
                // Some handlers wait; the order must still be kept.
                if n % 7 == 0 {
                    sleep(Duration::from_millis(5)).await;
                }
                say.lines.lock().unwrap().push((session.id().get(), n));
            }
        })
        .route("Room.join", move |session: Session, groups: Groups| {
            let join = join.clone();
            async move {
                groups.group("room").add(&session)?;
                session
                    .on_close(move |session, reason| {
                        join.ended.lock().unwrap().push((session.id().get(), reason.to_string()));
                    })
                    .map_err(|_| Error::internal("no"))?;
                Ok(())
            }
        })
        .route("Room.shout", |groups: Groups, Msg(text): Msg<String>| async move {
            let delivery = groups.group("room").push(&Line { text }).await?;
            Ok((delivery.queued, delivery.refused))
        })
        .route("Room.push", |session: Session, Msg(text): Msg<String>| async move {
            session.push(&Line { text })?;
            Ok(())
        })
        .route("Room.kick", |session: Session, Msg(why): Msg<String>| async move {
            session.kick(why).map_err(|_| Error::internal("no"))?;
            Ok(())
        })
        .on_closed(move |session, _| {
            let all = ended.ended.lock().unwrap();
            tracing::debug!(session = %session.id(), count = all.len(), "ended");
        })
}

/// A backend `one`, and gates with these names.
pub(crate) async fn with_gates(gates: &[&str]) -> (TestCluster, Arc<Seen>) {
    let (mut cluster, seen) = (TestCluster::new(), Arc::new(Seen::default()));
    cluster.start("one", room("one", &seen)).await.unwrap();
    for gate in gates {
        let app = App::for_tests().route("Gate.name", || async { Ok("gate") });
        let app = app.configure(|gate| gate.request_timeout = Duration::from_secs(5));
        cluster.start(gate, app).await.unwrap();
    }
    (cluster, seen)
}
