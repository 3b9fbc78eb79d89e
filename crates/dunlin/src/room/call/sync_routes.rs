//! The built-in routes of every service with synchronized parts: `$sync` requests a snapshot, and `$ack`
//! acknowledges pushes. Their payloads are JSON, whatever the serializer.
//!
//! `$sync` is an ordinary mailbox call, so it follows a room that moves. `$ack` bypasses the mailbox and runs
//! no application code.

use dunlin_cluster_proto::rooms::{FindMode, RoomKey};
use dunlin_wire::sync::{ACK_METHOD, AckBody, SYNC_METHOD, SyncBody};
use serde::de::DeserializeOwned;

use super::{Located, RoomTarget, deliver, room_key};
use crate::error::{Error, Result};
use crate::room::actor::job::{Access, Borrowing, RoomCall, Work};
use crate::room::handle::SyncRequest;
use crate::room::handle::membership::{Membership, with_session_rooms};
use crate::room::state::rejection;
use crate::service::{Call, Reply, RouteKind, RouteSpec, route_fn};

/// Returns one service's routes. If `has_many`, a session can be in several rooms, so payloads carry a key.
pub(in crate::room) fn specs(has_many: bool) -> [RouteSpec; 2] {
    let mut sync = RouteSpec::new(SYNC_METHOD, RouteKind::Request, |_| {}, || route_fn(request_snapshot));
    let mut ack = RouteSpec::new(ACK_METHOD, RouteKind::Notify, |_| {}, || route_fn(acknowledge));
    sync.names_room = has_many;
    ack.names_room = has_many;
    ack.is_concurrent = true;
    [sync, ack]
}

/// Returns the key in a `$sync` or `$ack` payload, which the gate uses to pick among the session's rooms.
pub(crate) fn synced_room(call: &Call) -> Option<String> {
    let (_, method) = call.route().rsplit_once('.')?;
    if ![SYNC_METHOD, ACK_METHOD].contains(&method) {
        return None;
    }
    read::<SyncBody>(call).ok()?.room
}

async fn request_snapshot(call: Call) -> Result<Reply> {
    let body = if call.body().is_empty() { None } else { read::<Option<SyncBody>>(&call)? };
    let key = if call.info().names_room { body.and_then(|body| body.room) } else { None };
    let target = match key {
        None => RoomTarget::OfSession,
        Some(key) => match locate(&call, Some(&key)).await?.ok_or_else(rejection::not_in_room)? {
            Located::Here(_) => RoomTarget::To(key),
            Located::At(node) => return Ok(Reply::address(node)),
        },
    };

    let work: Work = Box::new(|_, room, call| {
        let requested = room.request_snapshot(call.session(), SyncRequest::Asked);
        Box::pin(std::future::ready(requested.map(|()| Reply::text("{}"))))
    });
    // Spectators may ask as well.
    deliver(RoomCall::new(call, Access::All, Borrowing::IfQuick, work), target).await
}

async fn acknowledge(call: Call) -> Result<Reply> {
    let AckBody { room, time } = read(&call)?;
    match locate(&call, room.as_deref()).await? {
        Some(Located::Here(room)) => room.acknowledge(call.session(), time),
        Some(Located::At(node)) => return Ok(Reply::address(node)),
        // The session has left since it received the push.
        None => {}
    }
    Ok(Reply::empty())
}

fn read<T: DeserializeOwned>(call: &Call) -> Result<T> {
    let body = dunlin_wire::parse_json(call.body());
    body.map_err(|error| Error::bad_request(format!("invalid payload: {error}")))
}

/// Finds the session's room with this key or, without a key, its only room. Never opens or loads a room.
async fn locate(call: &Call, key: Option<&str>) -> Result<Option<Located>> {
    let session = call.session();
    let service = call.info().service();
    let key = if call.info().names_room { key } else { None };
    match with_session_rooms(session, |rooms| rooms.find(service, key).cloned()).flatten() {
        Some(Membership::Here(room)) => return Ok(Some(Located::Here(room))),
        Some(Membership::Away(room)) => return Ok(Some(Located::At(room.host))),
        None => {}
    }

    // A Go gate ignores the key, and may send the call to the host of any of the session's rooms.
    if !session.is_remote() {
        return Ok(None);
    }
    let (Some(cluster), Some(key)) = (session.app().room_cluster.get(), key) else { return Ok(None) };
    session.app().wait_until_joined().await;

    let key = RoomKey::new(service, room_key(key)?);
    if let Some(node) = cluster.detour(&key, session) {
        return Ok(Some(Located::At(node)));
    }
    match cluster.find_room(key, FindMode::Look).await? {
        Some(host) if host != cluster.node() => Ok(Some(Located::At(host))),
        _ => Ok(None),
    }
}
