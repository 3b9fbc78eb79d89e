//! Searches open rooms on all nodes by key substring. Most aren't listed, so each process scans its own.

use std::collections::BTreeMap;
use std::sync::Arc;

use axum::extract::{Query, State};
use axum::http::StatusCode;
use axum::response::Json;
use dunlin::{Node, Room};
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use serde::{Deserialize, Serialize};
use tokio::task::spawn_blocking;

use crate::PortState;
use crate::limits::ROOMS_MAX;
use crate::others::NodeResponse;
use crate::state::elsewhere;

/// Parameters of a search.
#[derive(Debug, Deserialize)]
pub(crate) struct RoomQuery {
    /// Substring of the key. An empty string matches everything.
    #[serde(default)]
    key: String,
    /// Whether to search only this process.
    #[serde(default)]
    here: bool,
}

/// A room in the result.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct RoomLine {
    service: String,
    key: String,
    /// The name of the host.
    node: String,
    members: usize,
    members_max: usize,
    age_s: u64,
    is_finished: bool,
}

impl RoomLine {
    pub(crate) fn of(node: &str, room: &Room) -> Self {
        Self {
            service: room.service().to_string(),
            key: room.key().to_owned(),
            node: node.to_owned(),
            members: room.count(),
            members_max: room.members_max(),
            age_s: room.age().as_secs(),
            is_finished: room.is_finished(),
        }
    }
}

/// Returns the first matching rooms of each service, sorted by service and key.
pub(crate) async fn list(
    State(shared): State<Arc<PortState>>,
    Query(query): Query<RoomQuery>,
) -> Result<Json<Vec<RoomLine>>, (StatusCode, String)> {
    let here = shared.here();
    let part = query.key.clone();
    let others = if query.here { Vec::new() } else { elsewhere(&here) };
    // A node can have a million rooms, counting its channels.
    let own = spawn_blocking(move || first_of(here.iter().flat_map(|(name, node)| find(name, node, &part))));

    let path =
        format!("/admin/api/rooms?here=true&key={}", utf8_percent_encode(&query.key, NON_ALPHANUMERIC));
    let responses = shared.others.request::<Vec<RoomLine>>(others, &path).await;
    let failed = |error| (StatusCode::INTERNAL_SERVER_ERROR, format!("cannot search the rooms: {error}"));
    let mut lines = own.await.map_err(failed)?;
    for (_, response) in responses {
        if let NodeResponse::Received(there) = response {
            lines.extend(there);
        }
    }
    Ok(Json(first_of(lines)))
}

/// Omits dunlin's own services, such as those of channels.
fn find(name: &str, node: &Node, part: &str) -> Vec<RoomLine> {
    let mut rooms = node.open_rooms_of(|service| !service.starts_with('$'));
    rooms.retain(|room| room.key().contains(part));
    rooms.iter().map(|room| RoomLine::of(name, room)).collect()
}

fn first_of(lines: impl IntoIterator<Item = RoomLine>) -> Vec<RoomLine> {
    let mut services = BTreeMap::<String, BTreeMap<String, RoomLine>>::new();
    for line in lines {
        let rooms = services.entry(line.service.clone()).or_default();
        rooms.insert(line.key.clone(), line);
        if rooms.len() > ROOMS_MAX {
            rooms.pop_last();
        }
    }
    services.into_values().flat_map(BTreeMap::into_values).collect()
}
