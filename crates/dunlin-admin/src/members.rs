//! Leads from a room to its host and members, and from a user to their rooms.

use std::collections::BTreeMap;
use std::sync::Arc;

use axum::extract::{Query, State};
use axum::http::StatusCode;
use axum::response::Json;
use dunlin::internal::RoomRoster;
use dunlin::{Node, UserRoom};
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use serde::Deserialize;
use tokio::task::spawn_blocking;

use crate::PortState;
use crate::http::NO_NODE;
use crate::others::NodeResponse;
use crate::state::elsewhere;

/// A room's roster, by the name of its host. It is empty if the room isn't open, and may have two entries
/// while the room moves.
pub type RosterByHost = BTreeMap<String, RoomRoster>;

/// Names a room.
#[derive(Debug, Deserialize)]
pub(crate) struct RosterQuery {
    service: String,
    key: String,
    /// Whether to search only this process.
    #[serde(default)]
    here: bool,
}

/// Names a user.
#[derive(Debug, Deserialize)]
pub(crate) struct UserQuery {
    uid: String,
}

/// Returns a room's roster. Fails if the room may be on a node that hasn't responded.
pub(crate) async fn of_room(
    State(shared): State<Arc<PortState>>,
    Query(query): Query<RosterQuery>,
) -> Result<Json<RosterByHost>, (StatusCode, String)> {
    let here = shared.here();
    let others = if query.here { Vec::new() } else { elsewhere(&here) };
    let path = format!("/admin/api/rooms/{}&here=true", roster_path(&query.service, &query.key));

    // A service can have a million rooms.
    let finding = spawn_blocking(move || find(&here, &query.service, &query.key));
    let failed = |error| (StatusCode::INTERNAL_SERVER_ERROR, format!("cannot find the room: {error}"));
    let mut rosters = finding.await.map_err(failed)?;
    if !rosters.is_empty() {
        return Ok(Json(rosters));
    }

    let mut silence = None;
    for (_, response) in shared.others.request::<RosterByHost>(others, &path).await {
        match response {
            NodeResponse::Received(there) => rosters.extend(there),
            NodeResponse::Failed(why) => silence = Some(why),
        }
    }
    match silence {
        Some(why) if rosters.is_empty() => {
            Err((StatusCode::SERVICE_UNAVAILABLE, format!("cannot search one node for the room: {why}")))
        }
        _ => Ok(Json(rosters)),
    }
}

/// Returns the path of a room's roster under `/admin/api/rooms/`.
pub(crate) fn roster_path(service: &str, key: &str) -> String {
    let service = utf8_percent_encode(service, NON_ALPHANUMERIC);
    let key = utf8_percent_encode(key, NON_ALPHANUMERIC);
    format!("members?service={service}&key={key}")
}

fn find(here: &[(Arc<str>, Arc<Node>)], service: &str, key: &str) -> RosterByHost {
    let mut rosters = RosterByHost::new();
    for (name, node) in here {
        let rooms = node.open_rooms_of(|other| other == service);
        if let Some(roster) = RoomRoster::find(&rooms, key, &node.cluster().nodes()) {
            rosters.insert(name.to_string(), roster);
        }
    }
    rosters
}

/// Returns a user's rooms on all nodes.
pub(crate) async fn of_user(
    State(shared): State<Arc<PortState>>,
    Query(UserQuery { uid }): Query<UserQuery>,
) -> Result<Json<Vec<UserRoom>>, (StatusCode, String)> {
    let unavailable = |why: &str| (StatusCode::SERVICE_UNAVAILABLE, why.to_owned());
    let users = shared.here().first().map(|(_, node)| node.users()).ok_or_else(|| unavailable(NO_NODE))?;
    let rooms = users.rooms(&uid).await.map_err(|error| unavailable(error.message()))?;
    Ok(Json(rooms))
}
