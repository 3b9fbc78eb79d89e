//! Tracks whether the members of a moved room have followed it.
//!
//! The next host waits for each member for as long as its gate's link may be silent. To shorten that wait, a
//! node that knows that a member has left reports it ([`ABSENT`]). The previous host polls for the outcome
//! ([`FOLLOWED`]), because it must report expelled members at shutdown or to an operator.

use std::sync::Arc;
use std::time::Duration;

use dunlin_cluster_proto::frame;
use dunlin_ids::NodeId;
use futures_util::future::join_all;
use tokio::time::{Instant, sleep};

use super::DistributedRooms;
use super::body::{call_body, named_room};
use crate::cluster::mesh::own;
use crate::cluster::mesh::{Mesh, convert};
use crate::context::Directory as _;
use crate::error::{Error, Result};
use crate::room::{FollowerCounts, RemoteRoom, Room};
use crate::service::Reply;
use crate::session::SessionId;

/// Route that tells the next host of a room that a member will not follow. Without a session, it ends the
/// room.
pub(super) const ABSENT: &str = "$room.absent";
/// Like [`ABSENT`], for a member that keeps its seat because its user may return with a new session.
pub(super) const CUT_OFF: &str = "$room.cut_off";
/// Route that returns the [`FollowerCounts`] of the rooms that the caller has moved to the node.
pub(super) const FOLLOWED: &str = "$room.followed";

/// Time between polls.
const PAUSE: Duration = Duration::from_millis(50);
/// Minimum response timeout, even past the deadline: one round trip on a busy machine.
const RESPONSE_TIME_MIN: Duration = Duration::from_millis(250);

impl DistributedRooms {
    /// Handles [`FOLLOWED`]. Each expelled member is reported once.
    pub(super) fn respond_to_followed(&self, from: NodeId, call: &frame::Call) -> Result<Reply> {
        if !call.is_from_server() {
            return Err(Error::unknown_route());
        }
        let followers = self.with_node(|state, _| state.followers.get(&from).cloned()).flatten();
        convert::reply(&followers.map(|followers| followers.take()).unwrap_or_default())
    }

    /// Waits until members have followed the rooms that left this node. Returns how many were expelled, or
    /// are still missing at the deadline.
    pub(in crate::cluster) async fn await_followers(&self, deadline: Instant) -> usize {
        let Some(node) = &self.node else { return 0 };
        let hosts = node.with(|state, _| std::mem::take(&mut state.next_hosts));
        let counts = join_all(hosts.into_iter().map(|host| followers_at(&self.mesh, host, deadline))).await;
        let members = counts.into_iter().fold(0, usize::saturating_add);
        if members > 0 {
            let hint = "if the machine stalls, raise the timeouts in `cluster.timing`";
            tracing::warn!(
                members,
                hint,
                "timed out waiting for members to follow their rooms to other nodes"
            );
        }
        members
    }
}

/// Tells the next host of a room not to wait for a session.
pub(super) fn send_absent(mesh: &Mesh, session: SessionId, next: &RemoteRoom) {
    if next.host == mesh.id() {
        if let Some(room) = mesh.router.parts().rooms.room(&next.service, &next.key, next.token) {
            room.handle_absent(session);
        }
        return;
    }

    send_notice(mesh, ABSENT, session, next);
}

/// Sends a notice about a session to the next host of its room, which is another node.
pub(super) fn send_notice(mesh: &Mesh, route: &str, session: SessionId, next: &RemoteRoom) {
    if let Some(peer) = mesh.links.peer(next.host) {
        let route = route.to_owned();
        let body = call_body(next);
        // If this is lost, the room just waits longer, or stays open.
        peer.send(frame::Call { session: session.get(), route, body, ..frame::Call::default() }).ok();
    }
}

/// Tells the next host of a room to end it.
pub(super) fn send_end(mesh: &Mesh, next: &RemoteRoom) {
    send_absent(mesh, SessionId::NONE, next);
}

pub(super) fn handle_absent(mesh: &Mesh, call: &frame::Call) -> Result<Reply> {
    if let Some(room) = room_of(mesh, call)? {
        let session = SessionId::of(call.session);
        if session == SessionId::NONE {
            room.end();
        } else {
            room.handle_absent(session);
        }
    }
    Ok(Reply::empty())
}

pub(super) fn handle_cut_off(mesh: &Mesh, call: &frame::Call) -> Result<Reply> {
    if let Some(room) = room_of(mesh, call)? {
        room.expect_follower(SessionId::of(call.session));
    }
    Ok(Reply::empty())
}

/// Returns the room that a notice names, if it is on this node.
fn room_of(mesh: &Mesh, call: &frame::Call) -> Result<Option<Room>> {
    let room = named_room(&call.body)?;
    Ok(mesh.router.parts().rooms.room(&room.key.service, &room.key.key, room.token))
}

/// Polls one host for missing members. If it has stopped, only its own log shows the outcome.
async fn followers_at(mesh: &Mesh, host: NodeId, deadline: Instant) -> usize {
    let Some(peer) = mesh.links.peer(host) else { return 0 };
    let mut expelled = 0_usize;
    loop {
        let Some(counts) = ask(&peer, deadline).await else { return expelled };
        expelled = expelled.saturating_add(counts.expelled);
        if counts.expected == 0 || Instant::now() + PAUSE >= deadline {
            return expelled.saturating_add(counts.expected);
        }
        sleep(PAUSE).await;
    }
}

async fn ask(peer: &Arc<dunlin_links::Peer>, deadline: Instant) -> Option<FollowerCounts> {
    let deadline = deadline.max(Instant::now() + RESPONSE_TIME_MIN);
    serde_json::from_slice(own::ask(peer, FOLLOWED, Vec::new(), deadline).await?.body()).ok()
}
