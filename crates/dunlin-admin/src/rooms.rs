//! Searches rooms on all nodes by key substring, using the same [lists](dunlin::Rooms::list) as lobbies.

use std::collections::BTreeSet;
use std::sync::Arc;

use axum::extract::{Query, State};
use axum::response::Json;
use dunlin::Node;
use dunlin_channels::SERVICE_PREFIX;
use futures_util::future::join_all;
use serde::de::IgnoredAny;
use serde::{Deserialize, Serialize};

use crate::PortState;
use crate::limits::ROOMS_MAX;

/// Parameters of a search.
#[derive(Debug, Deserialize)]
pub(crate) struct RoomQuery {
    /// Substring of the key. An empty string matches everything.
    #[serde(default)]
    key: String,
}

/// A room in the result.
#[derive(Debug, Serialize)]
pub(crate) struct RoomLine {
    service: String,
    key: String,
    /// Members and reserved seats.
    members: usize,
    members_max: usize,
    age_s: u64,
}

/// Returns the first matching rooms of each service, sorted by service and key.
pub(crate) async fn list(
    State(shared): State<Arc<PortState>>,
    Query(query): Query<RoomQuery>,
) -> Json<Vec<RoomLine>> {
    let here = shared.here();
    let Some((_, node)) = here.iter().min_by_key(|(_, node)| node.is_stopping()) else {
        return Json(Vec::new());
    };
    let finding = services(node).into_iter().map(|service| find(node, service, &query.key));
    Json(join_all(finding).await.into_iter().flatten().collect())
}

/// Returns the room services of all nodes, excluding those that back channels.
fn services(node: &Node) -> BTreeSet<String> {
    let routes = node.routes();
    let table = node.cluster().nodes();
    let own =
        routes.iter().filter(|route| route.is_room).filter_map(|route| Some(route.name.rsplit_once('.')?.0));
    let others = table.iter().flat_map(|record| &record.rooms).map(|service| &*service.name);
    own.chain(others).filter(|service| !service.starts_with(SERVICE_PREFIX)).map(str::to_owned).collect()
}

async fn find(node: &Node, service: String, part: &str) -> Vec<RoomLine> {
    let rooms = node.rooms();
    let list = rooms.list::<IgnoredAny>(&service).filter(|room| room.key.contains(part));
    // Lists are unavailable while a node is starting or stopping.
    let page = list.page(None, ROOMS_MAX).await.unwrap_or_default();
    let lines = page.into_iter().map(|room| RoomLine {
        service: service.clone(),
        members: room.members,
        members_max: room.members_max,
        age_s: room.age.as_secs(),
        key: room.key,
    });
    lines.collect()
}
