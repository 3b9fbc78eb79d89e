//! The gate's built-in routes for a client's stays and state handles. Two make an [`Announcement`] about the
//! next call: that it belongs to a stay, and that the client follows the state of the room that it enters.
//! The third reports that the client has closed a handle to which a membership was tied, or waits to leave a
//! room. See `docs/protocol/state.md`.
//!
//! All are ordered calls, so they stay in sequence with the session's entering calls. They bypass layers,
//! because clients don't retry them.

use std::sync::Arc;

use dunlin_wire::member::{FOLLOW_NEXT_ROUTE, RELEASE_ROUTE, ReleaseBody, STAY_ROUTE, StayBody};
use serde::de::DeserializeOwned;

use super::leaving::{Keys, Requester, Vacate};
use crate::error::{Error, Result};
use crate::room::handle::membership::with_session_rooms;
use crate::room::limits::{KEY_LEN_MAX, STAY_BODY_LEN_MAX};
use crate::room::state::Left;
use crate::room::state::ticket::Ticket;
use crate::service::{Announcement, Call, CallKind, CallOrigin, Reply, RouteEntry, Router, route_fn};
use crate::session::Session;

pub(crate) fn built_in_route(router: &Router, name: &str) -> Option<Arc<RouteEntry>> {
    match name {
        STAY_ROUTE => Some(router.built_in_without_layers(name, route_fn(announce_stay))),
        FOLLOW_NEXT_ROUTE => Some(router.built_in_without_layers(name, route_fn(follow_next))),
        RELEASE_ROUTE => Some(router.built_in_without_layers(name, route_fn(release))),
        _ => None,
    }
}

async fn announce_stay(call: Call) -> Result<Reply> {
    if call.body().len() > STAY_BODY_LEN_MAX {
        return Err(Error::bad_request(format!("the payload is over {STAY_BODY_LEN_MAX} bytes")));
    }

    let stay: StayBody = payload_of(&call)?;
    let is_valid =
        |text| Ticket::parse(text).is_some_and(|ticket| (1..=KEY_LEN_MAX).contains(&ticket.key.len()));
    if !stay.ticket.as_deref().is_none_or(is_valid) {
        return Err(Error::bad_request("the ticket is invalid"));
    }

    call.session().with_scratch(Announcement::default, |announcement| announcement.stay = Some(stay));
    Ok(Reply::empty())
}

async fn follow_next(call: Call) -> Result<Reply> {
    call.session().with_scratch(Announcement::default, |announcement| announcement.is_followed = true);
    Ok(Reply::empty())
}

async fn release(call: Call) -> Result<Reply> {
    let ReleaseBody { service, room, .. } = payload_of(&call)?;
    // This call doesn't wait for one that is ordered per room.
    call.session().revoke_released(&service, room.as_deref());

    let vacate = Vacate::new(&service, room.map_or(Keys::All, Keys::Only), Requester::Client)?;
    if call.kind() == CallKind::Request {
        vacate.run(call.session(), None).await?;
        return Ok(Reply::empty());
    }

    // No one waits for a notification, so the hooks don't delay the session's next call.
    let memberships =
        with_session_rooms(call.session(), |rooms| rooms.leave_where(|membership| vacate.names(membership)));
    for membership in memberships.iter().flatten() {
        membership.leave_because(call.session(), Left::Released);
    }
    Ok(Reply::empty())
}

fn payload_of<T: DeserializeOwned>(call: &Call) -> Result<T> {
    dunlin_wire::parse_json(call.body())
        .map_err(|error| Error::bad_request(format!("invalid payload: {error}")))
}

impl Session {
    /// Takes the pending announcement for a call to `entry`. Acknowledgements and calls to built-in rooms
    /// don't take it, because they can overtake the entering call.
    pub(crate) fn take_announcement(&self, entry: &RouteEntry) -> Option<Box<Announcement>> {
        if entry.is_concurrent() || entry.name().starts_with('$') {
            return None;
        }

        // A stay's own call leaves its announcement behind if it doesn't reach a room.
        let mut announcement = self.take_scratch::<Announcement>()?;
        announcement.stay.take_if(|stay| *stay.route != **entry.name());
        if announcement.is_followed || announcement.stay.is_some() {
            Some(Box::new(announcement))
        } else {
            None
        }
    }
}

impl Call {
    /// Transfers the session's announcement to this call, which carries it to the room's host. Per-room calls
    /// start out of order, so they have already taken theirs in the queue.
    pub(crate) fn take_announcement(&mut self, may_enter: bool) {
        if may_enter
            && self.origin() != CallOrigin::Handler
            && self.entry().room_order.is_none()
            && let Some(announcement) = self.session().take_announcement(self.entry())
        {
            self.announcement = Some(announcement);
        }
    }

    /// Whether the client follows the state of the room that this call enters.
    pub(crate) fn is_followed(&self) -> bool {
        self.announcement.as_deref().is_some_and(|announcement| announcement.is_followed)
    }

    pub(crate) fn stay(&self) -> Option<&StayBody> {
        self.announcement.as_deref()?.stay.as_ref()
    }
}
