//! Removes a session from a remote room when it enters another room, or releases this one.

use std::collections::{BTreeMap, HashSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use dunlin_cluster_proto::frame::Push;
use dunlin_cluster_proto::rooms::{RoomId, RoomKey};
use dunlin_links::SendError;
use dunlin_registry::nodes::features;
use parking_lot::Mutex;
use prost::Message;

use super::DistributedRooms;
use super::body::{call_body, named_room};
use super::calls::reached_by;
use super::{entries, instances};
use crate::cluster::mesh::convert;
use crate::cluster::mesh::forward::overloaded;
use crate::error::Result;
use crate::room::{Left, Membership, RemoteRoom, rejection, with_session_rooms};
use crate::service::codegen::route_fn;
use crate::service::{Call, CallKind, CallOrigin, Reply, RoomOrder};
use crate::session::{Session, SessionId};

/// Route with which a gate removes a session from a room. As a call, it's ordered with the session's others.
pub(super) const LEAVE: &str = "$room.leave";

/// Returns the feature flag that announces that members stay in this service's rooms after a logout.
pub(crate) fn logout_feature(service: &str) -> String {
    [features::LOGOUT_PREFIX, service].concat()
}

/// Extra fields after the room in the body of [`LEAVE`].
#[derive(Clone, Copy, PartialEq, Eq, Message)]
struct Cause {
    #[prost(bool, tag = "15")]
    is_released: bool,
    /// Whether the response waits for `#[left]`.
    #[prost(bool, tag = "14")]
    is_awaited: bool,
    /// The number of the entry that this ends (`entries.rs`). Without one, the session leaves in any case.
    #[prost(uint64, optional, tag = "13")]
    entry: Option<u64>,
}

/// Pending [`LEAVE`] calls.
#[derive(Default, Clone)]
pub(in crate::cluster) struct Leaves {
    outstanding: Arc<Mutex<Outstanding>>,
    /// Whether `Outstanding::orders` is in use. Without it, pushes don't take the lock.
    has_orders: Arc<AtomicBool>,
}

#[derive(Default)]
struct Outstanding {
    last_number: u64,
    by_number: BTreeMap<u64, (SessionId, RemoteRoom)>,
    /// How the pushes of these rooms name them, once for each service. Pushes read it outside the lock.
    orders: Arc<[Arc<RoomOrder>]>,
}

impl Leaves {
    fn remove(&self, number: u64) {
        let mut outstanding = self.outstanding.lock();
        outstanding.by_number.remove(&number);
        if outstanding.by_number.is_empty() {
            outstanding.orders = Arc::default();
            self.has_orders.store(false, Ordering::Release);
        }
    }

    /// Removes the receivers that have left the push's room, which the room's host doesn't know yet.
    /// Such a session may belong to another page by now.
    pub(in crate::cluster) fn exclude_leavers(&self, push: &Push, receivers: &mut Vec<Session>) {
        if !self.has_orders.load(Ordering::Acquire) {
            return;
        }
        let orders = self.outstanding.lock().orders.clone();
        let Some((service, key)) = RoomOrder::room_of_push(orders.iter(), &push.route, &push.body) else {
            return;
        };

        let leaver = |(session, room): &(SessionId, RemoteRoom)| {
            if *room.key == *key && *room.service == *service { Some(*session) } else { None }
        };
        let leavers: HashSet<_> = self.outstanding.lock().by_number.values().filter_map(leaver).collect();
        let is_back = |session: &Session| {
            with_session_rooms(session, |rooms| rooms.find(service, Some(&key)).is_some()) == Some(true)
        };
        receivers.retain(|session| !leavers.contains(&session.id()) || is_back(session));
    }
}

impl DistributedRooms {
    /// Removes a local session from a remote room.
    pub(super) fn send_leave(&self, session: &Session, room: &RemoteRoom, why: Left) {
        // An ongoing move waits for the response. Once it is announced, the host rejects this gate's calls.
        let pin = if session.is_remote() { Some(self.pin_rooms(session)) } else { None };
        // Leave this to the session's gate. This node only hosted the room before it moved.
        if self.takes_address(session) {
            return;
        }
        // A lost node closes its copy of the session anyway.
        let Some(peer) = reached_by(&self.mesh, session, room.host) else { return };

        let order = self.orders.get(&self.mesh, &room.service);
        let number = {
            let mut outstanding = self.leaves.outstanding.lock();
            if let Some(order) = order
                && !outstanding.orders.contains(&order)
            {
                outstanding.orders = outstanding.orders.iter().cloned().chain([order]).collect();
                self.leaves.has_orders.store(true, Ordering::Release);
            }
            outstanding.last_number += 1;
            let number = outstanding.last_number;
            outstanding.by_number.insert(number, (session.id(), room.clone()));
            number
        };

        let entry = entries::number_in(session, &room.id());
        let call = self.leave_call(
            session,
            room,
            CallOrigin::Client,
            Cause { is_released: why == Left::Released, is_awaited: false, entry },
        );
        instances::begin_leave(session, room.id());
        let sent = self.mesh.send(&call, &peer);

        let leaves = self.leaves.clone();
        let session = session.clone();
        let room = room.id();
        let waiting = async move {
            if let Ok(Ok(pending_response)) = sent
                && pending_response.await.is_ok_and(|outcome| convert::result(outcome).is_ok())
            {
                instances::confirm_leave(&session, &room);
            }
            leaves.remove(number);
            drop(pin);
        };
        // The caller's thread may have no runtime. Only a node that has stopped rejects the task.
        self.mesh.router.parts().tasks.spawn(waiting).ok();
    }

    /// Removes a local session from a remote room, and waits for `#[left]`.
    pub(super) async fn request_leave(
        &self,
        session: &Session,
        room: &RemoteRoom,
        why: Left,
        origin: CallOrigin,
    ) -> Result<()> {
        // This must not overtake `$room.follow`. If the room has moved here, the session now has its handle.
        self.next_addresses.wait_for_step(session.id());
        if room.host == self.mesh.id() {
            return Ok(());
        }

        let peer = reached_by(&self.mesh, session, room.host).ok_or_else(rejection::lost)?;
        let cause = Cause { is_released: why == Left::Released, is_awaited: true, entry: None };
        instances::begin_leave(session, room.id());
        let pending_response = match self.mesh.send(&self.leave_call(session, room, origin, cause), &peer)? {
            Ok(pending_response) => pending_response,
            Err(SendError::Unreachable) => return Err(rejection::lost()),
            Err(_) => return Err(overloaded()),
        };

        let outcome = pending_response.await.map_err(|_| rejection::lost())?;
        convert::result(outcome)?;
        instances::confirm_leave(session, &room.id());
        Ok(())
    }

    fn leave_call(&self, session: &Session, room: &RemoteRoom, origin: CallOrigin, cause: Cause) -> Call {
        let entry = self.mesh.router.built_in(LEAVE, route_fn(leave));
        let kind = if cause.is_awaited { CallKind::Request } else { CallKind::Notify };
        let body = [&*call_body(room), &*cause.encode_to_vec()].concat().into();
        Call::new(origin, session.clone(), entry, kind, body)
    }
}

pub(super) async fn leave(call: Call) -> Result<Reply> {
    let id = named_room(call.body())?;
    let RoomId { key: RoomKey { service, key, .. }, token } = id.clone();
    let cause = Cause::decode(call.body().clone()).unwrap_or_default();
    let why = if cause.is_released { Left::Released } else { Left::Changed };

    if cause.is_awaited {
        // A room that is gone has run its hooks, or has sent the gate its new address.
        if let Some(room) = call.entry().parts().rooms.room(&service, &key, token) {
            room.leave_and_wait(call.session(), why).await?;
        }
        return Ok(Reply::empty());
    }

    // A later entry has no number until its handler returns, and would find its session gone.
    if cause.entry.is_some()
        && let Some(room) = call.entry().parts().rooms.room(&service, &key, token)
    {
        room.wait_for_reentry(call.session()).await;
    }

    let latest = entries::number_in(call.session(), &id);
    if cause.entry.zip(latest).is_some_and(|(ended, latest)| ended != latest) {
        return Ok(Reply::empty());
    }

    let is_meant = |membership: &Membership| match membership {
        Membership::Here(room) => *room.service() == service && *room.key() == *key && room.token() == token,
        Membership::Away(_) => false,
    };
    let left = with_session_rooms(call.session(), |rooms| rooms.leave_where(is_meant));
    for membership in left.iter().flatten() {
        membership.leave_because(call.session(), why);
    }
    Ok(Reply::empty())
}
