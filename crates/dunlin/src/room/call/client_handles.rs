//! The gate's built-in routes for a client's state handles (capability `member/1`). One announces that the
//! client follows the state of the room that its next call enters. The other reports that the client has
//! closed a handle to which a membership was tied, or waits to leave a room. See `docs/protocol/state.md`.
//!
//! Both are ordered calls, so they stay in sequence with the session's entering calls. They bypass layers,
//! because clients don't retry them.

use std::sync::Arc;

use dunlin_wire::member::{FOLLOW_NEXT_ROUTE, RELEASE_ROUTE, ReleaseBody};

use super::leaving::{Keys, Requester, Vacate};
use crate::error::{Error, Result};
use crate::room::handle::membership::with_session_rooms;
use crate::room::state::Left;
use crate::service::{Call, CallKind, CallOrigin, Reply, RouteEntry, Router, route_fn};
use crate::session::Session;

/// Marks a session from its announcement until the call that the announcement refers to.
struct FollowsNext;

pub(crate) fn built_in_route(router: &Router, name: &str) -> Option<Arc<RouteEntry>> {
    match name {
        FOLLOW_NEXT_ROUTE => Some(router.built_in_without_layers(name, route_fn(follow_next))),
        RELEASE_ROUTE => Some(router.built_in_without_layers(name, route_fn(release))),
        _ => None,
    }
}

async fn follow_next(call: Call) -> Result<Reply> {
    call.session().with_scratch(|| FollowsNext, |_| ());
    Ok(Reply::empty())
}

async fn release(call: Call) -> Result<Reply> {
    let body = dunlin_wire::parse_json(call.body());
    let ReleaseBody { service, room, .. } =
        body.map_err(|error| Error::bad_request(format!("invalid payload: {error}")))?;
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

impl Session {
    /// Takes the pending announcement for a call to `entry`. Acknowledgements and calls to built-in rooms
    /// don't take it, because they can overtake the entering call.
    pub(crate) fn take_announcement(&self, entry: &RouteEntry) -> bool {
        !entry.is_concurrent()
            && !entry.name().starts_with('$')
            && self.take_scratch::<FollowsNext>().is_some()
    }
}

impl Call {
    /// Transfers the session's announcement to this call, which carries it to the room's host. Per-room calls
    /// start out of order, so they have already taken theirs in the queue.
    pub(crate) fn take_announcement(&mut self, may_enter: bool) {
        if may_enter && self.origin() != CallOrigin::Handler && self.entry().room_order.is_none() {
            self.is_followed |= self.session().take_announcement(self.entry());
        }
    }
}
