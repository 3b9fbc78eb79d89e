//! Lets a gate wait for the notifications that a room on another node has posted. Read first:
//! `room/call/posted.rs`.

use dunlin_cluster_proto::rooms::{RoomId, RoomKey};
use dunlin_links::SendError;
use dunlin_registry::nodes::features::POSTS_PREFIX;
use tokio::time::sleep;

use super::DistributedRooms;
use super::body::{call_body, named_room};
use super::calls::reached_by;
use crate::error::Result;
use crate::room::{RemoteRoom, SETTLE_RETRY_PAUSE, SETTLE_ROUTE};
use crate::service::{Call, CallKind, CallOrigin, Reply, route_fn};
use crate::session::Session;

impl DistributedRooms {
    pub(super) fn host_may_post(&self, room: &RemoteRoom) -> bool {
        let host = self.mesh.links.peer(room.host);
        host.is_some_and(|host| host.record().can(&[POSTS_PREFIX, &room.service].concat()))
    }

    /// Waits for the host's response. If the link is lost instead, so is the session's seat. The caller must
    /// set a deadline.
    pub(super) async fn request_settling(&self, session: &Session, room: &RemoteRoom) {
        let Some(peer) = reached_by(&self.mesh, session, room.host) else { return };
        let entry = self.mesh.router.built_in(SETTLE_ROUTE, route_fn(settle));
        let call = Call::new(CallOrigin::Client, session.clone(), entry, CallKind::Request, call_body(room));

        // If the room has just moved there, this must not overtake `$room.follow`.
        self.next_addresses.wait_for_step(session.id());
        let mut sent = self.mesh.send(&call, &peer);
        while matches!(sent, Ok(Err(SendError::Overloaded))) {
            sleep(SETTLE_RETRY_PAUSE).await;
            sent = self.mesh.send(&call, &peer);
        }
        if let Ok(Ok(pending_response)) = sent {
            pending_response.await.ok();
        }
    }
}

/// Handles [`SETTLE_ROUTE`] on the room's host.
pub(super) async fn settle(call: Call) -> Result<Reply> {
    let RoomId { key: RoomKey { service, key, .. }, token } = named_room(call.body())?;
    // A room that is gone has completed its posted work.
    if let Some(room) = call.entry().parts().rooms.room(&service, &key, token) {
        room.await_posted().await;
    }
    Ok(Reply::empty())
}
