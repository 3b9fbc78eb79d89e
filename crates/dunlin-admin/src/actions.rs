//! Admin actions. Each is logged and recorded as an event, even if it is rejected.

use std::sync::Arc;
use std::time::Duration;

use axum::extract::{Path, Query, State};
use axum::http::StatusCode;
use axum::response::Json;
use dunlin::{Node, NodeRecord, NodeRole, NodeTable};
use dunlin_registry::RegistryError;
use dunlin_registry::nodes::{KnownStops, ask_to_stop, ask_to_stop_after, mark_stopping, named};
use serde::{Deserialize, Serialize};
use tokio::time::timeout;

use crate::drain::DrainCost;
use crate::events::{Event, EventKind};
use crate::limits::OTHER_TIMEOUT;
use crate::others::NodeResponse;
use crate::reports::Reports;
use crate::state::voter_lines;
use crate::voters::group_of;
use crate::{LABEL, PortState};

/// Timeout for registry requests.
const ASK_TIMEOUT: Duration = Duration::from_secs(5);

/// Parameters of an action.
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct ActionArgs {
    /// Name or ID of a node.
    node: String,
    /// User ID of a session.
    uid: String,
    /// Reason that the client receives.
    reason: String,
    /// New log level.
    level: String,
    /// Service and key of a room.
    service: String,
    key: String,
    /// Whether to drain a node even if that loses the quorum.
    force: bool,
}

/// An action's human-readable result.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Done {
    pub(crate) said: String,
}

/// The status and reason for a rejected action.
type Rejection = (StatusCode, String);

/// Runs an action.
pub(crate) async fn act(
    State(shared): State<Arc<PortState>>,
    Path(action): Path<String>,
    Json(args): Json<ActionArgs>,
) -> (StatusCode, Json<Done>) {
    let done = match &*action {
        "drain" => drain(&shared, &args).await,
        "lead" => lead(&shared, &args),
        "kick" => kick(&shared, &args).await,
        "release" | "end" => change_room(&shared, &action, &args).await,
        "log" => log(&shared, &args),
        _ => Err((StatusCode::NOT_FOUND, format!("unknown action `{action}`"))),
    };

    let (status, message) = match done {
        Ok(message) => (StatusCode::OK, message),
        Err((status, why)) => (status, format!("refused: {why}")),
    };
    tracing::info!(target: "dunlin::audit", action, status = status.as_u16(), said = message, "action at the admin port");
    shared.events.note(Event::new(EventKind::Action, format!("{action}: {message}")));
    (status, Json(Done { said: message }))
}

/// Says what a drain would cost, and changes nothing.
pub(crate) async fn preview_drain(
    State(shared): State<Arc<PortState>>,
    Query(args): Query<ActionArgs>,
) -> Result<Json<DrainCost>, Rejection> {
    if single_server(&shared, &args.node).is_some() {
        return Ok(Json(DrainCost::of_single_server()));
    }
    let (node, record) = find(&shared, &args.node)?;
    let (cost, _) = drain_cost(&shared, &node, &record, OTHER_TIMEOUT).await;
    Ok(Json(cost))
}

/// Returns the cost of draining the node with this record, as a `local` node of its cluster sees it. Also
/// returns the stop requests that it includes, if the registry responds within `read_timeout`.
async fn drain_cost(
    shared: &PortState,
    local: &Node,
    record: &NodeRecord,
    read_timeout: Duration,
) -> (DrainCost, Option<KnownStops>) {
    let Reports { statuses, dead, .. } = Reports::collect(shared).await;
    let mut table = NodeTable::clone(&local.cluster().nodes());
    let voters = group_of(&voter_lines(shared, &statuses, &table, &dead));

    // The records lag behind deaths and behind drains that have just begun.
    table.retain(|other| !dead.contains(&other.node_id()));
    for (_, node) in shared.here() {
        if let Some(own) = node.record()
            && node.is_stopping()
        {
            table.set_draining(own.node_id());
        }
    }

    let known = match local.registry() {
        Some(registry) => {
            timeout(read_timeout, mark_stopping(&registry, &mut table)).await.ok().and_then(Result::ok)
        }
        None => None,
    };
    (DrainCost::of(record, &table, &voters), known)
}

/// Returns this process's node with that name, if it isn't part of a cluster.
fn single_server(shared: &PortState, name: &str) -> Option<Arc<Node>> {
    let mut here = shared.here().into_iter();
    here.find(|(own, node)| node.record().is_none() && **own == *name).map(|(_, node)| node)
}

/// Drains a node, unless that loses the quorum and isn't forced.
async fn drain(shared: &PortState, args: &ActionArgs) -> Result<String, Rejection> {
    if let Some(node) = single_server(shared, &args.node) {
        node.ask_to_stop();
        return Ok(format!("{} drains", args.node));
    }

    let (node, record) = find(shared, &args.node)?;
    let is_it = |node: &Arc<Node>| node.record().is_some_and(|own| own.id == record.id);
    let local = shared.here().into_iter().map(|(_, node)| node).find(is_it);

    // A node of this process needs the registry only to protect the quorum.
    let may_lose_quorum = !args.force && record.roles().any(|role| role == NodeRole::Voter);
    let asked = if may_lose_quorum {
        ask_voter_to_stop(shared, &node, &record).await
    } else if local.is_none() {
        let registry = node.registry().ok_or_else(|| unavailable("this node is not part of a cluster"))?;
        in_time(ask_to_stop(&registry, record.id)).await
    } else {
        Ok(())
    };

    match (local, asked) {
        // A node must be able to drain itself while the registry is down.
        (Some(local), Ok(()) | Err((StatusCode::SERVICE_UNAVAILABLE, _))) => {
            local.ask_to_stop();
            Ok(format!("{} drains", record.name))
        }
        (None, Ok(())) => Ok(format!("asked {} to drain", record.name)),
        (_, Err(rejection)) => Err(rejection),
    }
}

/// Fails with 409 if the drain loses the quorum, and with 503 if the registry is unavailable.
async fn ask_voter_to_stop(shared: &PortState, local: &Node, record: &NodeRecord) -> Result<(), Rejection> {
    // Each further round means that another voter's drain has come first.
    loop {
        let (cost, known) = drain_cost(shared, local, record, ASK_TIMEOUT).await;
        if let Some(objection) = cost.objection {
            let message = format!("{objection} To drain {} anyway, set `force`.", record.name);
            return Err((StatusCode::CONFLICT, message));
        }

        let (Some(registry), Some(known)) = (local.registry(), known) else {
            return Err(unavailable("cannot read the stop requests from the registry"));
        };
        if in_time(ask_to_stop_after(&registry, record, known)).await? {
            return Ok(());
        }
    }
}

async fn in_time<T>(request: impl Future<Output = Result<T, RegistryError>>) -> Result<T, Rejection> {
    match timeout(ASK_TIMEOUT, request).await {
        Ok(result) => result.map_err(|error| unavailable(&error.to_string())),
        Err(_) => Err(unavailable("the registry request timed out")),
    }
}

/// Transfers leadership to a node's voter.
fn lead(shared: &PortState, args: &ActionArgs) -> Result<String, Rejection> {
    let (node, record) = find(shared, &args.node)?;
    let voter =
        shared.here().iter().filter_map(|(_, node)| node.voter()).find(is_leading).or_else(|| node.voter());
    let voter =
        voter.ok_or_else(|| unavailable("no voter in this process; use the admin port of a voter"))?;
    let member =
        voter.members().into_iter().find(|member| member.urls.iter().any(|url| record.urls.contains(url)));
    let member = member.ok_or_else(|| unavailable(&format!("{} is not a voter", record.name)))?;
    voter.transfer_leadership(member.id).map_err(|error| unavailable(&error.to_string()))?;
    Ok(format!("transferring leadership to {}", record.name))
}

fn is_leading(voter: &dunlin_registry::LocalRegistry) -> bool {
    voter.state().leader == voter.member_id()
}

/// Disconnects a user's sessions, on one node or on all nodes in this process.
async fn kick(shared: &PortState, args: &ActionArgs) -> Result<String, Rejection> {
    let here = shared.here();
    if let Some(message) = forward(shared, "kick", args).await? {
        return Ok(message);
    }

    let asked = here.iter().filter(|(name, _)| args.node.is_empty() || **name == *args.node);
    let sessions: Vec<_> = asked.flat_map(|(_, node)| node.sessions().of_uid(&args.uid)).collect();
    let kicked = sessions.iter().filter(|session| session.kick(args.reason.clone()).is_ok()).count();
    match kicked {
        0 => Err((StatusCode::NOT_FOUND, format!("`{}` has no session here", args.uid))),
        count => Ok(format!("`{}` was disconnected ({count})", args.uid)),
    }
}

/// Releases or ends a room. The node must have the room's service.
async fn change_room(shared: &PortState, action: &str, args: &ActionArgs) -> Result<String, Rejection> {
    if let Some(message) = forward(shared, action, args).await? {
        return Ok(message);
    }

    let ActionArgs { service, key, .. } = args;
    for (_, node) in shared.here().iter().filter(|(name, _)| args.node.is_empty() || **name == *args.node) {
        let (result, done) = match action {
            "release" => (node.release_room(service, key).await, "released"),
            _ => (node.end_room(service, key).await, "ended"),
        };
        if result.map_err(|error| unavailable(error.message()))? {
            return Ok(format!("{done} the room `{key}` of {service}"));
        }
    }
    Err((StatusCode::NOT_FOUND, format!("{service} has no such room `{key}` here")))
}

/// Passes an action on if its node is in another process, and returns that one's result.
async fn forward(shared: &PortState, action: &str, args: &ActionArgs) -> Result<Option<String>, Rejection> {
    if args.node.is_empty() || shared.here().iter().any(|(name, _)| **name == *args.node) {
        return Ok(None);
    }

    let (_, record) = find(shared, &args.node)?;
    let url = record.labels.get(LABEL).ok_or_else(|| unavailable("the node has no admin port"))?;
    match shared.others.request_action::<Done>(url, action, args).await {
        NodeResponse::Received(done) => Ok(Some(done.said)),
        NodeResponse::Failed(why) => Err(unavailable(why)),
    }
}

/// Changes the log level.
fn log(shared: &PortState, args: &ActionArgs) -> Result<String, Rejection> {
    let set = shared
        .set_log_level
        .as_ref()
        .ok_or_else(|| unavailable("this process cannot change its log level"))?;
    set(&args.level).map_err(|why| (StatusCode::BAD_REQUEST, why))?;
    Ok(format!("log level is `{}`", args.level))
}

/// Finds a node by name or ID. Returns its record, and a node of this process in the same cluster.
fn find(shared: &PortState, name: &str) -> Result<(Arc<Node>, NodeRecord), Rejection> {
    for (_, node) in shared.here() {
        let table = node.cluster().nodes();
        let named = named(table.iter(), name);
        match &named[..] {
            [] => {}
            [record] => return Ok((node, (*record).clone())),
            several => {
                let ids: Vec<String> = several.iter().map(|record| record.node_id().to_string()).collect();
                let ids = ids.join(", ");
                return Err((
                    StatusCode::CONFLICT,
                    format!("several nodes have the name `{name}`; use an ID: {ids}"),
                ));
            }
        }
    }
    Err((StatusCode::NOT_FOUND, format!("there is no node `{name}`")))
}

fn unavailable(why: &str) -> Rejection {
    (StatusCode::SERVICE_UNAVAILABLE, why.to_owned())
}
