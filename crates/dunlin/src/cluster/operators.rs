//! Requests of operators to a node: they list, move and end its rooms, and even out its load. A tool of an operator is not a node, so it has no link.

use std::time::Duration;

use dunlin_cluster::{AskError, NodeClient, TlsConfig, TlsError, frame};
use futures_util::FutureExt as _;
use futures_util::future::BoxFuture;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use tokio::time::Instant;

use super::calls::convert;
use super::{ClusterHost, LoadShare};
use crate::error::{Error, Result};
use crate::room::Room;
use crate::service::Reply;

/// Route of the requests, whose body is a [`Request`].
const ROUTE: &str = "$operator.rooms";
/// Rooms in one answer: a few megabytes.
const PAGE_LEN: usize = 10_000;
/// Part of the time limit of a request that is left for its answer.
const ANSWER_TIME: Duration = Duration::from_millis(500);

/// A request of an operator.
#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
enum Request {
    /// The answer has the first rooms, sorted by service and key, after this one.
    List { service: Option<String>, after: Option<(String, String)> },
    /// The answer is a [`MovedRooms`].
    Move,
    /// The answer is whether there was such a room.
    End { service: String, key: String },
    /// The answer is a list of [`LoadShare`]s.
    Balance { begins: bool },
}

/// A room, as operators see it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct RunningRoom {
    /// Name of its service.
    pub service: String,
    /// Its key.
    pub key: String,
    /// Number of members.
    pub members: usize,
    /// Time since it was opened, on any node, in seconds.
    pub age_s: u64,
}

/// The result of [`Operator::move_rooms`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct MovedRooms {
    /// Rooms that have moved to other nodes.
    pub moved: usize,
    /// Rooms that have not moved.
    pub left: usize,
    /// Members that have not followed their rooms in time. Nodes of earlier versions do not count them.
    #[serde(default)]
    pub expelled: usize,
}

/// Sends requests of an operator to single nodes, at their URLs for other nodes. Only with the feature `cluster`, which is on by default.
#[derive(Debug)]
pub struct Operator {
    client: NodeClient,
    timeout: Duration,
}

impl Operator {
    /// Creates a client with a time limit for each answer. Nodes with TLS require a certificate of the cluster's authority.
    ///
    /// # Errors
    ///
    /// [`TlsError`] if the certificate cannot be used.
    pub fn new(tls: Option<&TlsConfig>, timeout: Duration) -> Result<Self, TlsError> {
        Ok(Self { client: NodeClient::new(tls)?, timeout })
    }

    /// The rooms of a node, or those of one service, sorted by service and key.
    ///
    /// # Errors
    ///
    /// Code 503 if the node does not answer.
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

    /// Moves the rooms of a node to other nodes. Rooms of services without `moves` stay.
    ///
    /// # Errors
    ///
    /// Code 503 if the node does not answer.
    ///
    /// # Cancel safety
    ///
    /// If the future is dropped early, rooms may still move.
    pub async fn move_rooms(&self, url: &str) -> Result<MovedRooms> {
        self.ask(url, &Request::Move).await
    }

    /// Ends a room of a node, like [`Room::end`]. `false`: the node does not have it.
    ///
    /// # Errors
    ///
    /// Code 503 if the node does not answer.
    ///
    /// # Cancel safety
    ///
    /// If the future is dropped early, the room may still end.
    pub async fn end_room(&self, url: &str, service: &str, key: &str) -> Result<bool> {
        self.ask(url, &Request::End { service: service.to_owned(), key: key.to_owned() }).await
    }

    /// What a node has of each kind of load, and what it does about that.
    ///
    /// # Errors
    ///
    /// Code 503 if the node does not answer, and 400 if it has an earlier version.
    ///
    /// # Cancel safety
    ///
    /// Dropping the future has no effect.
    pub async fn load(&self, url: &str) -> Result<Vec<LoadShare>> {
        self.ask(url, &Request::Balance { begins: false }).await
    }

    /// Lets a node give away what it has above its share, as with [`App::balance`](crate::App::balance): from now
    /// on, for two minutes or until the nodes change. Returns its [`load`](Self::load).
    ///
    /// # Errors
    ///
    /// As for [`load`](Self::load).
    ///
    /// # Cancel safety
    ///
    /// If the future is dropped early, the node may still begin.
    pub async fn balance(&self, url: &str) -> Result<Vec<LoadShare>> {
        self.ask(url, &Request::Balance { begins: true }).await
    }

    async fn ask<T: DeserializeOwned>(&self, url: &str, request: &Request) -> Result<T> {
        let malformed = |error| Error::internal("malformed answer of the node").with_cause(error);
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

/// Answers a request of an operator.
pub(super) async fn answer_operator(host: &ClusterHost, call: frame::Call) -> Result<Reply> {
    if call.route != ROUTE {
        return Err(Error::unknown_route());
    }
    let request = serde_json::from_slice(&call.body);
    let request = request.map_err(|error| Error::bad_request(error.to_string()))?;
    match request {
        Request::List { service, after } => {
            reply(&list(rooms_here(host)?, service.as_deref(), after.as_ref()))
        }
        Request::Move => {
            tracing::info!("an operator moves the rooms of this node to others");
            let time_max = Duration::from_millis(call.timeout_ms.into()).saturating_sub(ANSWER_TIME);
            let (count, deadline) = (rooms_here(host)?.len(), Instant::now() + time_max);
            let moved = host.rooms.move_rooms_away(host, time_max).await;
            let expelled = host.rooms.await_followers(host, deadline).await;
            reply(&MovedRooms { moved, left: count.saturating_sub(moved), expelled })
        }
        Request::End { service, key } => {
            let mut rooms = rooms_here(host)?.into_iter();
            let room = rooms.find(|room| **room.service() == *service && room.key() == key);
            if let Some(room) = &room {
                tracing::info!(service, key, "an operator ends a room");
                room.end();
            }
            reply(&room.is_some())
        }
        Request::Balance { begins } => {
            if begins {
                tracing::info!("an operator lets this node even out its load");
                host.balance.request();
            }
            reply(&host.balance.load_shares(host))
        }
    }
}

fn rooms_here(host: &ClusterHost) -> Result<Vec<Room>> {
    let app = host.app.upgrade().ok_or_else(|| Error::unavailable("the node is stopping"))?;
    Ok(app.own_routes()?.parts().rooms.rooms())
}

pub(super) fn reply(value: &impl Serialize) -> Result<Reply> {
    let body = serde_json::to_vec(value);
    body.map(Reply::raw).map_err(|error| Error::internal("internal error").with_cause(error))
}

/// One page of rooms.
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
    };
    rooms.iter().take(PAGE_LEN).map(running).collect()
}

/// The answer to a request that has come without a link.
pub(super) fn answer(host: &ClusterHost, call: frame::Call) -> BoxFuture<'static, frame::Outcome> {
    let cluster = host.app.upgrade().and_then(|app| app.cluster.get().cloned());
    async move {
        convert::outcome(match cluster {
            Some(cluster) => answer_operator(&cluster, call).await,
            None => Err(Error::unavailable("the node is stopping")),
        })
    }
    .boxed()
}
