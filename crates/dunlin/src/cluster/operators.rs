//! Operator requests: list, move, release and end a node's rooms, and rebalance its load. An operator's tool isn't a
//! node, so these requests use no link.

mod roster;

use std::sync::Arc;
use std::time::Duration;

use dunlin_cluster_proto::frame;
use dunlin_links::{AskError, NodeClient, TlsConfig, TlsError};
use dunlin_registry::Consistency;
use dunlin_registry::store::KeyRange;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use tokio::time::Instant;

pub use self::roster::{RoomMember, RoomRoster};
use super::balance::{Balance, LoadShare};
use super::mesh::{
    Mesh,
    convert::{self, reply},
};
use super::rooms::DistributedRooms;
use crate::error::{Error, Result};
use crate::room::{FailingRoom, Room, UnreadableRoom, UserRoom};
use crate::service::Reply;
use crate::session::Users;

/// Route for all operator requests. The body is a [`Request`].
const ROUTE: &str = "$operator.rooms";
/// Rooms per response, which adds up to a few megabytes.
const PAGE_LEN: usize = 10_000;
/// The part of a request's timeout that is reserved for sending the response.
const RESPONSE_TIME: Duration = Duration::from_millis(500);

#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
enum Request {
    /// Returns the page of rooms that follows `after`, sorted by service and key.
    List { service: Option<String>, after: Option<(String, String)> },
    /// Returns a [`RoomRoster`] if the room is open on the node.
    Roster { service: String, key: String },
    /// Returns a list of [`UserRoom`]s.
    OfUser { uid: String },
    /// Returns a list of [`UnreadableRoom`]s.
    Unreadable,
    /// Returns a list of [`FailingRoom`]s.
    Failing,
    /// Returns whether the room had strikes.
    Release { service: String, key: String },
    /// Returns a [`MovedRooms`].
    Move,
    /// Returns whether the room existed.
    End { service: String, key: String },
    /// Returns a list of [`LoadShare`]s.
    Balance { begins: bool },
    /// Returns whether the node's registry has the key.
    HasKey { key: String },
}

/// A room, as operators see it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct RunningRoom {
    /// The name of the room's service.
    pub service: String,
    /// The room's key.
    pub key: String,
    /// Number of members.
    pub members: usize,
    /// Seconds since the room opened, including its time on other nodes.
    pub age_s: u64,
    /// Whether the room has ended, and only keeps its key and its final state.
    pub is_finished: bool,
}

/// The result of [`Operator::move_rooms`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct MovedRooms {
    /// The number of rooms that moved to other nodes.
    pub moved: usize,
    /// The number of rooms that stayed.
    pub left: usize,
    /// The number of members that didn't follow their rooms in time.
    pub expelled: usize,
}

/// A client that sends operator requests to individual nodes, at their node-to-node URLs. Requires the
/// `cluster` feature, which is on by default.
#[derive(Debug)]
pub struct Operator {
    client: NodeClient,
    timeout: Duration,
}

impl Operator {
    /// Creates a client that waits up to `timeout` for each response. Nodes that use TLS require a
    /// certificate signed by the cluster's certificate authority.
    ///
    /// # Errors
    ///
    /// [`TlsError`] if the certificate can't be used.
    pub fn new(tls: Option<&TlsConfig>, timeout: Duration) -> Result<Self, TlsError> {
        Ok(Self { client: NodeClient::new(tls)?, timeout })
    }

    /// Lists a node's rooms, sorted by service and key. Pass `service` to list only that service's rooms.
    ///
    /// # Errors
    ///
    /// Code 503 if the node doesn't respond.
    ///
    /// # Cancel safety
    ///
    /// Dropping the future has no effect.
    pub async fn rooms(&self, url: &str, service: Option<&str>) -> Result<Vec<RunningRoom>> {
        let (mut rooms, service): (Vec<RunningRoom>, _) = (Vec::new(), service.map(str::to_owned));
        loop {
            let after = rooms.last().map(|room| (room.service.clone(), room.key.clone()));
            let page: Vec<_> = self.ask(url, &Request::List { service: service.clone(), after }).await?;
            let is_last = page.len() < PAGE_LEN;
            rooms.extend(page);
            if is_last {
                return Ok(rooms);
            }
        }
    }

    /// Lists who is in a room. Returns `None` if the room isn't open on this node.
    ///
    /// # Errors
    ///
    /// Same as [`load`](Self::load).
    ///
    /// # Cancel safety
    ///
    /// Dropping the future has no effect.
    pub async fn roster(&self, url: &str, service: &str, key: &str) -> Result<Option<RoomRoster>> {
        self.ask(url, &Request::Roster { service: service.to_owned(), key: key.to_owned() }).await
    }

    /// Lists a user's rooms on all nodes, like [`Users::rooms`].
    ///
    /// # Errors
    ///
    /// Same as [`load`](Self::load), and code 503 if another node doesn't respond.
    ///
    /// # Cancel safety
    ///
    /// Dropping the future has no effect.
    pub async fn rooms_of_user(&self, url: &str, uid: &str) -> Result<Vec<UserRoom>> {
        self.ask(url, &Request::OfUser { uid: uid.to_owned() }).await
    }

    /// Lists a node's [unreadable rooms](crate::Node::unreadable_rooms).
    ///
    /// # Errors
    ///
    /// Same as [`load`](Self::load).
    ///
    /// # Cancel safety
    ///
    /// Dropping the future has no effect.
    pub async fn unreadable_rooms(&self, url: &str) -> Result<Vec<UnreadableRoom>> {
        self.ask(url, &Request::Unreadable).await
    }

    /// Lists the [failing rooms](crate::Node::failing_rooms) that a node knows of.
    ///
    /// # Errors
    ///
    /// Same as [`load`](Self::load).
    ///
    /// # Cancel safety
    ///
    /// Dropping the future has no effect.
    pub async fn failing_rooms(&self, url: &str) -> Result<Vec<FailingRoom>> {
        self.ask(url, &Request::Failing).await
    }

    /// Releases a parked room on all nodes, like [`Node::release_room`](crate::Node::release_room).
    ///
    /// # Errors
    ///
    /// Same as [`load`](Self::load), and code 503 if the node can't write to its registry.
    ///
    /// # Cancel safety
    ///
    /// The room may still be released if you drop the future early.
    pub async fn release_room(&self, url: &str, service: &str, key: &str) -> Result<bool> {
        self.ask(url, &Request::Release { service: service.to_owned(), key: key.to_owned() }).await
    }

    /// Moves a node's rooms to other nodes. `ephemeral` rooms stay.
    ///
    /// # Errors
    ///
    /// Code 503 if the node doesn't respond.
    ///
    /// # Cancel safety
    ///
    /// Rooms may still move if you drop the future early.
    #[doc(alias = "migrate_rooms")]
    pub async fn move_rooms(&self, url: &str) -> Result<MovedRooms> {
        self.ask(url, &Request::Move).await
    }

    /// Ends a room on a node, like [`Node::end_room`](crate::Node::end_room).
    ///
    /// # Errors
    ///
    /// Code 503 if the node doesn't respond, or its store fails.
    ///
    /// # Cancel safety
    ///
    /// The room may still end if you drop the future early.
    pub async fn end_room(&self, url: &str, service: &str, key: &str) -> Result<bool> {
        self.ask(url, &Request::End { service: service.to_owned(), key: key.to_owned() }).await
    }

    /// Returns a node's count and balancing state for each kind of load.
    ///
    /// # Errors
    ///
    /// Code 503 if the node doesn't respond, and 400 if it doesn't know this request.
    ///
    /// # Cancel safety
    ///
    /// Dropping the future has no effect.
    pub async fn load(&self, url: &str) -> Result<Vec<LoadShare>> {
        self.ask(url, &Request::Balance { begins: false }).await
    }

    /// Makes a node shed the load above its share, as with [`App::balance`](crate::App::balance). This lasts
    /// for two minutes, or until the cluster's nodes change. Returns the node's [`load`](Self::load).
    ///
    /// # Errors
    ///
    /// Same as [`load`](Self::load).
    ///
    /// # Cancel safety
    ///
    /// The node may still start balancing if you drop the future early.
    pub async fn balance(&self, url: &str) -> Result<Vec<LoadShare>> {
        self.ask(url, &Request::Balance { begins: true }).await
    }

    /// Returns whether a node's registry has a key. A key that you have just written tells the node's own
    /// registry from a copy of it.
    ///
    /// # Errors
    ///
    /// Same as [`load`](Self::load), and code 503 if the node can't read its registry.
    ///
    /// # Cancel safety
    ///
    /// Dropping the future has no effect.
    pub async fn has_registry_key(&self, url: &str, key: &str) -> Result<bool> {
        self.ask(url, &Request::HasKey { key: key.to_owned() }).await
    }

    async fn ask<T: DeserializeOwned>(&self, url: &str, request: &Request) -> Result<T> {
        let malformed = |error| Error::internal("malformed response from the node").with_cause(error);
        let call = frame::Call {
            route: ROUTE.to_owned(),
            body: serde_json::to_vec(request).map_err(malformed)?.into(),
            timeout_ms: u32::try_from(self.timeout.as_millis()).unwrap_or(u32::MAX),
            ..frame::Call::default()
        };
        let unavailable = |error: AskError| Error::unavailable(error.to_string()).with_cause(error);
        let reply = convert::result(self.client.ask(url, call).await.map_err(unavailable)?)?;
        serde_json::from_slice(reply.body()).map_err(malformed)
    }
}

pub(super) async fn respond(
    mesh: &Arc<Mesh>,
    rooms: &DistributedRooms,
    balance: &Balance,
    call: frame::Call,
) -> Result<Reply> {
    if call.route != ROUTE {
        return Err(Error::unknown_route());
    }
    let request = serde_json::from_slice(&call.body);
    let request = request.map_err(|error| Error::bad_request(error.to_string()))?;

    let rooms_here = || mesh.router.parts().rooms.rooms();
    let node = mesh.clone();
    let stopping = || Error::unavailable("the node is stopping");
    match request {
        Request::List { service, after } => reply(&list(rooms_here(), service.as_deref(), after.as_ref())),
        Request::Roster { service, key } => {
            let open = mesh.router.parts().rooms.rooms_of(&|name: &str| name == service);
            reply(&RoomRoster::find(&open, &key, &mesh.links.nodes()))
        }
        Request::OfUser { uid } => {
            let users = Users::new(mesh.app.clone());
            let listing = async move { users.rooms(&uid).await };
            reply(&mesh.on_app_runtime(listing).await.ok_or_else(stopping)??)
        }
        Request::Unreadable => {
            let listing = async move { node.router.parts().rooms.unreadable().await };
            reply(&mesh.on_app_runtime(listing).await.ok_or_else(stopping)?)
        }
        Request::Failing => reply(&mesh.router.parts().rooms.failing()),
        Request::Release { service, key } => reply(&mesh.router.parts().rooms.release(&service, &key).await?),
        Request::Move => {
            tracing::info!("moving this node's rooms to other nodes at an operator's request");
            let time_max = Duration::from_millis(call.timeout_ms.into()).saturating_sub(RESPONSE_TIME);
            let count = rooms_here().len();
            let deadline = Instant::now() + time_max;
            let moved = rooms.move_rooms_away(time_max).await;
            let expelled = rooms.await_followers(deadline).await;
            reply(&MovedRooms { moved, left: count.saturating_sub(moved), expelled })
        }
        Request::End { service, key } => {
            let ending = async move { node.router.parts().rooms.end(&service, &key).await };
            reply(&mesh.on_app_runtime(ending).await.ok_or_else(stopping)??)
        }
        Request::Balance { begins } => {
            if begins {
                tracing::info!("rebalancing at an operator's request");
                balance.request();
            }
            reply(&balance.load_shares())
        }
        Request::HasKey { key } => {
            let registry = mesh.links.relayed_registry();
            let found = registry.range(KeyRange::key(key), 1, Consistency::Linearizable).await;
            let (found, _) =
                found.map_err(|error| Error::unavailable("cannot read the registry").with_cause(error))?;
            reply(&!found.entries.is_empty())
        }
    }
}

fn list(mut rooms: Vec<Room>, service: Option<&str>, after: Option<&(String, String)>) -> Vec<RunningRoom> {
    let place = |room: &Room| (room.service().to_string(), room.key().to_owned());
    rooms.retain(|room| {
        let is_meant = service.is_none_or(|service| **room.service() == *service);
        is_meant && after.is_none_or(|after| place(room) > *after)
    });
    rooms.sort_by_cached_key(place);
    let running = |room: &Room| RunningRoom {
        service: room.service().to_string(),
        key: room.key().to_owned(),
        members: room.count(),
        age_s: room.age().as_secs(),
        is_finished: room.is_finished(),
    };
    rooms.iter().take(PAGE_LEN).map(running).collect()
}
