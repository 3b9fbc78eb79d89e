//! The server of the plain clients. A master logs them in and seats them, and a room welcomes them with a
//! push before its entering handler returns.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use dunlin::{
    App, CallOptions, ClientLoss, Cluster, Groups, Json, Msg, Proto, Protobuf, Raw, Recovery, Result, Room,
    Session, Timers, service,
};
use futures_util::future::join_all;
use serde::{Deserialize, Serialize};
use tokio::time::sleep;

use super::Cast;
use super::client::{PlainClient, Role};
use super::dialect::{JsonNote, Note, Topic};
use super::invariants::Event;
use crate::bug::Bug;

/// How long an entering handler runs after its push. A link cell's fault begins within that time.
const LOADING_TIME: Duration = Duration::from_millis(20);

/// The delay of a timer that seats a client.
const TIMER_DELAY: Duration = Duration::from_millis(3);

const RETRY_DELAY: Duration = Duration::from_millis(500);

const GROUP: &str = "plain";

/// Defines a room service. `$payload` extracts a note, and `$event` and `$respond` wrap one.
macro_rules! room {
    ($name:ident, [$($options:tt)*], $payload:ident, $event:path, $respond:ident -> $($response:tt)+) => {
        #[derive(Default, Serialize, Deserialize)]
        struct $name {
            entries: u64,
        }

        #[service(room, idle = "8s", $($options)*)]
        impl $name {
            /// No plain client asks for this part, so none may receive it.
            #[synced]
            fn entries(&self) -> u64 {
                self.entries
            }

            #[request(enter = room)]
            async fn enter(
                &mut self,
                room: Room,
                session: Session,
                $payload(note): $payload<Note>,
            ) -> Result<$($response)+> {
                self.entries += 1;
                room.broadcast(&$event(note.about(Topic::Gossip)))?;
                session.push(&$event(note.about(Topic::Welcome)))?;
                sleep(LOADING_TIME).await;
                Ok($respond(note))
            }

            /// Returns the room in which it runs.
            #[request]
            async fn answer(&mut self, room: Room, $payload(note): $payload<Note>) -> Result<$($response)+> {
                Ok($respond(Note::new(0, note.number, room.key())))
            }

            #[request(internal)]
            async fn call_roll(&mut self, room: Room, $payload(note): $payload<Note>) -> Result<()> {
                room.broadcast(&$event(note.about(Topic::RoomRollCall)))?;
                Ok(())
            }
        }
    };
}

/// Defines a module with all services for one serializer. The other arguments are those of `room!`.
macro_rules! services {
    ($module:ident, $serializer:ident, $payload:ident, $event:path, $respond:ident -> $($response:tt)+) => {
        mod $module {
            use super::*;

            room!(
                Scene,
                [serializer = $serializer, gathers, rejoin = "3s"],
                $payload, $event, $respond -> $($response)+
            );
            room!(Camp, [ephemeral, serializer = $serializer], $payload, $event, $respond -> $($response)+);

            struct Master(Arc<Cast>);

            #[service(serializer = $serializer)]
            impl Master {
                #[request]
                async fn log_in(
                    &self,
                    session: Session,
                    groups: Groups,
                    $payload(note): $payload<Note>,
                ) -> Result<$($response)+> {
                    log_in(client_of(&self.0, &note), &session, &groups).await?;
                    Ok($respond(note))
                }

                #[request]
                async fn seat(
                    &self,
                    session: Session,
                    $payload(note): $payload<Note>,
                ) -> Result<$($response)+> {
                    seat(&self.0, &session, &note).await?;
                    Ok($respond(note))
                }

                /// Like nano's `s.RPC`, this doesn't wait.
                #[request]
                async fn seat_by_task(
                    &self,
                    session: Session,
                    $payload(note): $payload<Note>,
                ) -> Result<$($response)+> {
                    tokio::spawn(seat_and_confirm(self.0.clone(), session, note.clone()));
                    Ok($respond(note))
                }

                #[request]
                async fn seat_by_timer(
                    &self,
                    session: Session,
                    timers: Timers,
                    $payload(note): $payload<Note>,
                ) -> Result<$($response)+> {
                    let seating = seat_and_confirm(self.0.clone(), session, note.clone());
                    timers.after(TIMER_DELAY, || seating)?;
                    Ok($respond(note))
                }

                #[request(internal)]
                async fn call_roll(&self, groups: Groups, $payload(note): $payload<Note>) -> Result<()> {
                    groups.group(GROUP).local().broadcast(&$event(note.about(Topic::GroupRollCall)))?;
                    Ok(())
                }
            }

            pub(super) fn add_to(app: App, cast: &Arc<Cast>) -> App {
                app.service(Master(cast.clone())).rooms::<Scene>().rooms::<Camp>()
            }
        }
    };
}

services!(json, Json, Msg, JsonNote, JsonNote -> JsonNote);
services!(protobuf, Protobuf, Proto, std::convert::identity, Proto -> Proto<Note>);

pub(super) fn add_to(app: App, cast: &Arc<Cast>, is_backend: bool) -> App {
    // Among equal nodes, the master and its group would otherwise always be on the client's gate.
    let mut app = app.dispatch_with("Master", |call, nodes| {
        let index = (call.session().id().get() as usize).checked_rem(nodes.len())?;
        Some(nodes[index].id)
    });
    if cast.has_hook {
        let cast = cast.clone();
        app = app.on_client_loss(move |session, loss| recover(cast.clone(), session, loss));
    }

    match (is_backend, cast.dialect.is_protobuf) {
        (false, _) => app,
        (true, false) => json::add_to(app, cast),
        (true, true) => protobuf::add_to(app, cast),
    }
}

/// Makes the group on each node broadcast, and each open room that a client may be in.
pub(super) async fn call_roll(cast: Arc<Cast>, cluster: Cluster, number: u64) {
    let body = |key: &str| Raw(cast.dialect.encode(&Note::new(0, number, key)));

    let mut rooms = BTreeSet::new();
    for client in &cast.clients {
        rooms.extend(client.rooms().into_iter().map(|key| (client.route("call_roll"), key)));
    }

    let mut calls = Vec::new();
    for (route, key) in rooms {
        let cluster = cluster.clone();
        let body = body(&key);
        let options = CallOptions::default().key(key.as_str());
        calls.push(async move { cluster.call_with::<Raw>(&route, &body, &options).await });
    }

    // A failure shows as a client that hears nothing.
    join_all(calls).await;
    cluster.call_all::<Raw>("Master.call_roll", &body("")).await.ok();
}

fn client_of<'a>(cast: &'a Cast, note: &Note) -> &'a PlainClient {
    &cast.clients[note.client as usize]
}

async fn log_in(client: &PlainClient, session: &Session, groups: &Groups) -> Result<()> {
    if session.uid().is_none() {
        session.bind(client.uid.clone()).await?;
    }
    if client.role == Role::GroupMember {
        // After a retry, the session may already be a member.
        groups.group(GROUP).add(session).ok();
    }
    Ok(())
}

async fn call(cast: &Cast, session: &Session, route: &str, note: &Note) -> Result<()> {
    session.call::<Raw>(route, &Raw(cast.dialect.encode(note))).await.map(drop)
}

fn push(cast: &Cast, session: &Session, note: Note) {
    // A client that misses this retries its trip.
    if cast.dialect.is_protobuf {
        session.push(&note).ok();
    } else {
        session.push(&JsonNote(note)).ok();
    }
}

async fn seat(cast: &Cast, session: &Session, note: &Note) -> Result<()> {
    if Bug::WelcomeBeforeSeating.is_planted() {
        push(cast, session, note.about(Topic::Welcome));
        sleep(LOADING_TIME).await;
    }
    call(cast, session, &client_of(cast, note).route("enter"), note).await
}

async fn seat_and_confirm(cast: Arc<Cast>, session: Session, note: Note) {
    if seat(&cast, &session, &note).await.is_ok() {
        push(&cast, &session, note.about(Topic::Seated));
    }
}

/// Restores exactly what the loss names. It retries until the gate gives up, and disconnects the client.
async fn recover(cast: Arc<Cast>, session: Session, loss: ClientLoss) -> Result<Recovery> {
    let client = cast.clients.iter().find(|client| session.uid().as_deref() == Some(client.uid.as_str()));
    let Some(client) = client else { return Ok(Recovery::Unhandled) };
    if loss.is_replaced {
        return Ok(Recovery::Unhandled);
    }

    let rooms: Vec<_> = loss.seats.into_iter().map(|seat| seat.room).collect();
    client.record(Event::Recovering { rooms: rooms.clone() });

    let mut calls = Vec::new();
    if loss.has_lost_state && !Bug::GroupNotRestored.is_planted() {
        calls.push(("Master.log_in".to_owned(), String::new()));
    }
    if !Bug::SeatNotRestored.is_planted() {
        calls.extend(rooms.into_iter().map(|room| (client.route("enter"), room)));
    }

    for (route, room) in calls {
        let note = Note::new(client.index, 0, &room);
        while !session.is_closed() && call(&cast, &session, &route, &note).await.is_err() {
            sleep(RETRY_DELAY).await;
        }
    }
    Ok(Recovery::Handled)
}
