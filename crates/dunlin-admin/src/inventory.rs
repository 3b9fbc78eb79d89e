//! Complete lists of this process's rooms, by node, for `dunlin rooms` on a server without a cluster port.
//! The page's lists are capped instead. Read next: `operator.rs`, the client side.

use std::collections::BTreeMap;
use std::sync::Arc;

use axum::extract::{Query, State};
use axum::http::StatusCode;
use axum::response::Json;
use dunlin::{FailingRoom, Node, UnreadableRoom};
use serde::Deserialize;
use tokio::task::spawn_blocking;

use crate::PortState;
use crate::rooms::RoomLine;

/// Each node's rooms, by the node's name.
pub type RoomsByNode<T> = BTreeMap<String, Vec<T>>;

/// Parameters of the list of open rooms.
#[derive(Debug, Deserialize)]
pub(crate) struct ServiceQuery {
    /// Without it, all services are listed, including those of channels.
    service: Option<String>,
}

pub(crate) async fn open(
    State(shared): State<Arc<PortState>>,
    Query(ServiceQuery { service }): Query<ServiceQuery>,
) -> Result<Json<RoomsByNode<RoomLine>>, (StatusCode, String)> {
    let here = shared.here();
    // A node can have a million rooms, counting its channels.
    let listing = spawn_blocking(move || {
        here.iter().map(|(name, node)| (name.to_string(), open_on(name, node, service.as_deref()))).collect()
    });

    let failed = |error| (StatusCode::INTERNAL_SERVER_ERROR, format!("cannot list the rooms: {error}"));
    listing.await.map(Json).map_err(failed)
}

fn open_on(host: &str, node: &Node, service: Option<&str>) -> Vec<RoomLine> {
    let rooms = node.open_rooms_of(|name| service.is_none_or(|service| name == service));
    rooms.iter().map(|room| RoomLine::of(host, room)).collect()
}

pub(crate) async fn failing(State(shared): State<Arc<PortState>>) -> Json<RoomsByNode<FailingRoom>> {
    Json(shared.here().iter().map(|(name, node)| (name.to_string(), node.failing_rooms())).collect())
}

pub(crate) async fn unreadable(State(shared): State<Arc<PortState>>) -> Json<RoomsByNode<UnreadableRoom>> {
    let mut rooms = RoomsByNode::new();
    for (name, node) in shared.here() {
        rooms.insert(name.to_string(), node.unreadable_rooms().await);
    }
    Json(rooms)
}
