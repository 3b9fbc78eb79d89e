//! Searches open channels on all nodes by name substring. Room lists omit channels, so each process scans its
//! own. Also lists a node's failing channels for its report.

use std::cmp::Reverse;
use std::sync::Arc;

use axum::extract::{Query, State};
use axum::http::StatusCode;
use axum::response::Json;
use dunlin::Node;
use dunlin_channels::{ChannelFailure, Channels, SERVICE_PREFIX};
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use serde::{Deserialize, Serialize};
use tokio::task::spawn_blocking;

use crate::PortState;
use crate::limits::ROOMS_MAX;
use crate::others::NodeResponse;
use crate::state::elsewhere;

/// Parameters of a search.
#[derive(Debug, Deserialize)]
pub(crate) struct ChannelQuery {
    /// Substring of the name. An empty string matches everything.
    #[serde(default)]
    name: String,
    /// Whether to search only this process.
    #[serde(default)]
    here: bool,
}

/// A channel in the result.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct ChannelLine {
    channel: String,
    node: String,
    subscriptions: usize,
    age_s: u64,
}

/// A channel that recently failed on a node.
#[derive(Debug, Serialize)]
pub(crate) struct FailureLine {
    channel: String,
    cause: String,
    age_s: u64,
}

/// The failing channels of a node.
pub(crate) fn failures(node: &Node) -> Vec<FailureLine> {
    let line =
        |ChannelFailure { channel, cause, age, .. }| FailureLine { channel, cause, age_s: age.as_secs() };
    let failures = node.extract::<Channels>().map(|channels| channels.failures());
    failures.unwrap_or_default().into_iter().map(line).collect()
}

/// Returns the exact match first, followed by the matching channels with the most subscriptions.
pub(crate) async fn list(
    State(shared): State<Arc<PortState>>,
    Query(query): Query<ChannelQuery>,
) -> Result<Json<Vec<ChannelLine>>, (StatusCode, String)> {
    let here = shared.here();
    let part = query.name.clone();
    let others = if query.here { Vec::new() } else { elsewhere(&here) };

    // A node can have a million channels.
    let own = spawn_blocking(move || here.iter().flat_map(|(name, node)| find(name, node, &part)).collect());
    let path =
        format!("/admin/api/channels?here=true&name={}", utf8_percent_encode(&query.name, NON_ALPHANUMERIC));
    let responses = shared.others.request::<Vec<ChannelLine>>(others, &path).await;

    let failed = |error| (StatusCode::INTERNAL_SERVER_ERROR, format!("cannot search the channels: {error}"));
    let mut lines: Vec<ChannelLine> = own.await.map_err(failed)?;
    for (_, response) in responses {
        if let NodeResponse::Received(there) = response {
            lines.extend(there);
        }
    }
    keep_first(&mut lines, &query.name);
    Ok(Json(lines))
}

fn find(node_name: &str, node: &Node, part: &str) -> Vec<ChannelLine> {
    let mut lines = Vec::new();
    for room in node.open_rooms_of(|service| service.starts_with(SERVICE_PREFIX)) {
        let Some(namespace) = room.service().strip_prefix(SERVICE_PREFIX) else { continue };
        let channel = [namespace, room.key()].join(":");
        if channel.contains(part) {
            let subscriptions = room.count();
            let age_s = room.age().as_secs();
            lines.push(ChannelLine { channel, node: node_name.to_owned(), subscriptions, age_s });
        }
        if lines.len() == 4 * ROOMS_MAX {
            keep_first(&mut lines, part);
        }
    }
    lines
}

fn keep_first(lines: &mut Vec<ChannelLine>, name: &str) {
    let rank = |line: &ChannelLine| (line.channel != name, Reverse(line.subscriptions));
    lines.sort_unstable_by(|a, b| rank(a).cmp(&rank(b)).then_with(|| a.channel.cmp(&b.channel)));
    lines.truncate(ROOMS_MAX);
}
