//! Orders a switch that spans a crash or a restart. Read first: `abandoned.rs`.
//!
//! A room that reopens runs `#[left]` for the members in its save, with the data of that save. That must not
//! happen once the user has played in another room. So the store lists each user's rooms (`store/seats.rs`),
//! and before the user enters the next one, each listed room gives up its abandoned seat and saves that.
//!
//! Invariants: a room is listed before the user enters it; it stays listed until its save has no seat of the
//! user. Only simultaneous entries of two sessions, or too many live ones, can lose a room from the list.

use std::future::ready;
use std::sync::Arc;

use dunlin_cluster_proto::rooms::{FindMode, RoomKey};
use dunlin_files::chain;
use serde::{Deserialize, Serialize};
use tokio::time::timeout;

use super::abandoned::{GiveUpSeats, repeat_until_done};
use super::{Located, RoomTarget, mounted_of, room_key};
use crate::context::{CallOptions, Cluster};
use crate::error::{Error, Result};
use crate::room::handle::Room;
use crate::room::limits::{ATTEMPTS_MAX, FAILED_OPENING_WAIT, LISTED_SEATS_MAX};
use crate::room::state::rejection;
use crate::room::store::RoomStoreError;
use crate::room::store::seats::SeatList;
use crate::room::store::storage::Storage;
use crate::service::{Call, Reply, RouteKind, RouteSpec, route_fn};

/// The internal route's method name. Its payload is a JSON [`GiveUpIn`], and its response says whether the
/// user still has a seat in the room.
const METHOD: &str = "$give_up_seats";

#[derive(Serialize, Deserialize)]
struct GiveUpIn {
    key: String,
    seats: GiveUpSeats,
}

/// The list of a user who is about to enter the room `next`.
pub(super) struct StoredSeats<'a> {
    seats: &'a GiveUpSeats,
    next: &'a Room,
    storage: &'a Storage,
    list: SeatList,
}

impl<'a> StoredSeats<'a> {
    /// Returns `None` if the service's rooms aren't saved.
    pub(super) async fn load(seats: &'a GiveUpSeats, next: &'a Room) -> Result<Option<Self>> {
        let Some(storage) = next.table().storage() else { return Ok(None) };
        let list = storage.load_seats(next.service(), seats.user()).await.map_err(rejection::not_listed)?;
        Ok(Some(Self { seats, next, storage, list }))
    }

    /// Gives up the user's abandoned seats in the listed rooms, and lists the next room.
    pub(super) async fn replace(mut self) -> Result<()> {
        let service = self.next.service();
        let user = self.seats.user();

        for _ in 0..ATTEMPTS_MAX {
            let rooms = self.next_rooms().await?;
            match self.storage.save_seats(service, user, &self.list, rooms).await {
                Err(RoomStoreError::Superseded) => {}
                saved => return saved.map_err(rejection::not_listed),
            }
            self.list = self.storage.load_seats(service, user).await.map_err(rejection::not_listed)?;
        }
        Err(rejection::not_listed(RoomStoreError::Superseded))
    }

    /// Returns the listed rooms that keep a seat of the user, followed by the next room.
    async fn next_rooms(&self) -> Result<Vec<String>> {
        let app = self.next.app()?;
        let cluster = Cluster::new(Arc::downgrade(&app));

        let mut rooms = Vec::new();
        for key in &self.list.rooms {
            if key == self.next.key() {
                continue;
            }
            if self.seats.spares(key) || repeat_until_done(&app, || self.give_up_in(&cluster, key)).await? {
                rooms.push(key.clone());
            }
        }

        rooms.push(self.next.key().to_owned());
        Ok(rooms.split_off(rooms.len().saturating_sub(LISTED_SEATS_MAX)))
    }

    /// Returns whether a room still has a seat of the user, or `None` if it can't tell yet.
    async fn give_up_in(&self, cluster: &Cluster, key: &str) -> Result<Option<bool>> {
        match Box::pin(self.ask(cluster, key)).await {
            Ok(has_seat) => Ok(Some(has_seat)),
            Err(error) if is_failed_opening(&error) => {
                Box::pin(self.await_failed_room(key, &error)).await?;
                Ok(Some(false))
            }
            // The room has ended, or its host's release of the service has no hook.
            Err(error) if error.code() == Error::NOT_FOUND => Ok(Some(false)),
            // It waits for an operator, which its players must not have to.
            Err(error) if rejection::needs_operator(&error) => {
                self.log_skipped(key, &error);
                Ok(Some(true))
            }
            Err(error) if error.code() == Error::UNAVAILABLE && !error.has_reason(&["not_loaded"]) => {
                Ok(None)
            }
            Err(error) => Err(error),
        }
    }

    /// Waits until a room that has failed to open has saved the user's leave. Such a room runs its members'
    /// hooks as it ends. Skipping it without that proof would let a later hook overwrite newer data.
    async fn await_failed_room(&self, key: &str, error: &Error) -> Result<()> {
        let app = self.next.app()?;
        let room = RoomKey::new(self.next.service().clone(), key);
        let leaving = repeat_until_done(&app, || self.check_save(&room));
        if let Ok(left) = timeout(FAILED_OPENING_WAIT, leaving).await {
            return left;
        }

        if let Some(left_out) = self.next.table().blocking_seats.admit() {
            let service = &**self.next.service();
            let user = self.seats.user();
            let hint = "fix the room's opening hook; a custom store must also implement `stored_token`";
            tracing::error!(
                service,
                key,
                user,
                error = chain(error),
                hint,
                left_out,
                "a user cannot enter a room because their previous one fails to open"
            );
        }
        Err(rejection::previous_room())
    }

    /// Returns `None` while the room's save may have a seat of the user.
    async fn check_save(&self, room: &RoomKey) -> Result<Option<()>> {
        let has_seat = self.storage.may_have_seat(room, self.seats.user()).await;
        Ok(if has_seat.map_err(rejection::not_listed)? { None } else { Some(()) })
    }

    fn log_skipped(&self, key: &str, error: &Error) {
        let Some(left_out) = self.next.table().skipped_seats.admit() else { return };
        let service = &**self.next.service();
        let user = self.seats.user();
        let hint =
            "if the room opens again, its leave hook runs with older data; `dunlin rooms end` skips it";
        tracing::warn!(
            service,
            key,
            user,
            error = chain(error),
            hint,
            left_out,
            "a user has moved on from a parked or unreadable room"
        );
    }

    async fn ask(&self, cluster: &Cluster, key: &str) -> Result<bool> {
        // The call would load the room, so first look whether that is necessary.
        let room = RoomKey::new(self.next.service().clone(), key);
        if !self.is_open(&room).await?
            && !self.storage.may_have_seat(&room, self.seats.user()).await.map_err(rejection::not_listed)?
        {
            return Ok(false);
        }

        let route = format!("{}.{METHOD}", room.service);
        let request = GiveUpIn { key: key.to_owned(), seats: self.seats.clone() };
        let body = serde_json::to_vec(&request).expect("the request has only strings and a boolean");
        let response = cluster.call_raw(&route, body, &CallOptions::default()).await?;
        dunlin_wire::parse_json(&response).map_err(malformed)
    }

    /// While the key's owner is unreachable, the room counts as closed, so that only its players wait for it.
    async fn is_open(&self, room: &RoomKey) -> Result<bool> {
        let is_here = self.next.table().lock().by_key.contains_key(&*room.key);
        match self.next.cluster() {
            Some(cluster) if !is_here && cluster.reaches_owner(room) => {
                Ok(cluster.find_room(room.clone(), FindMode::Look).await?.is_some())
            }
            _ => Ok(is_here),
        }
    }
}

/// Whether the error comes from the room's opening hooks, and isn't transient. The route runs no other code
/// of the application that could fail it.
fn is_failed_opening(error: &Error) -> bool {
    match error.code() {
        Error::NOT_FOUND => error.is_from_application() && !error.has_reason(&["no_room"]),
        Error::RATE_LIMITED | Error::CLOSED | Error::UNAVAILABLE | Error::TIMEOUT | Error::OVERLOADED => {
            false
        }
        _ => true,
    }
}

pub(in crate::room) fn route() -> RouteSpec {
    let mut spec = RouteSpec::new(METHOD, RouteKind::Request, |_| {}, || route_fn(handle_give_up));
    spec.is_internal = true;
    spec.names_room = true;
    spec
}

/// Runs outside the room, so a busy room delays only the users whose hook or save is still to come.
async fn handle_give_up(call: Call) -> Result<Reply> {
    let GiveUpIn { key, seats } = dunlin_wire::parse_json(call.body()).map_err(malformed)?;
    let target = RoomTarget::To(room_key(&key)?);
    let room = match mounted_of(call.entry())?.find(&target, call.session()).await? {
        Located::Here(room) => room,
        Located::At(node) => return Ok(Reply::address(node)),
    };

    // A room that is loading or arriving has its members by the time it takes a job.
    if !room.is_active() && !room.is_lingering() {
        room.mailbox().ask(None, |_| Box::pin(ready(())))?.await?;
    }
    let app = call.session().app();
    seats.complete(app).await?;

    let has_seat = seats.has_seat_in(app, &room);
    let is_saved = has_seat || !room.is_unsaved() || room.save().await;
    // A room that has moved or ended meanwhile has forgotten its seats, whether or not they live on.
    if !is_saved || (room.is_ending() && !room.is_lingering()) {
        return Err(Error::unavailable("the user's previous room has not saved the leave yet"));
    }
    Ok(Reply::raw(has_seat.to_string()))
}

fn malformed(cause: impl Into<Box<dyn std::error::Error + Send + Sync>>) -> Error {
    Error::internal("malformed message from a node").with_cause(cause)
}
