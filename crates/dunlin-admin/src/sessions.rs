//! Searches sessions on all gates by user ID substring.

use std::fmt::Write as _;
use std::sync::Arc;

use axum::extract::{Query, State};
use axum::response::Json;
use dunlin::Session;
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use serde::{Deserialize, Serialize};

use crate::PortState;
use crate::limits::SESSIONS_MAX;
use crate::others::NodeResponse;
use crate::state::elsewhere;

/// Parameters of a search.
#[derive(Debug, Deserialize)]
pub(crate) struct SessionQuery {
    /// Substring of the user ID. An empty string matches everything.
    #[serde(default)]
    uid: String,
    /// Pagination cursor: only user IDs after this one are returned.
    after: Option<String>,
    /// Whether to search only this process.
    #[serde(default)]
    here: bool,
}

/// A session in the result.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct SessionLine {
    node: String,
    id: String,
    uid: Option<String>,
    addr: Option<String>,
    transport: String,
    age_s: u64,
}

/// Returns the first matching sessions, sorted by user ID.
pub(crate) async fn list(
    State(shared): State<Arc<PortState>>,
    Query(query): Query<SessionQuery>,
) -> Json<Vec<SessionLine>> {
    let here = shared.here();
    let found = |(name, node): &(Arc<str>, Arc<dunlin::Node>)| {
        let sessions = node.sessions().find(&query.uid, query.after.as_deref(), SESSIONS_MAX);
        sessions.iter().map(|session| line(name, session)).collect::<Vec<_>>()
    };
    let mut lines: Vec<SessionLine> = here.iter().flat_map(found).collect();

    if !query.here {
        for (_, response) in shared.others.request::<Vec<SessionLine>>(elsewhere(&here), &path(&query)).await
        {
            if let NodeResponse::Received(there) = response {
                lines.extend(there);
            }
        }
    }

    lines.sort_by(|a, b| a.uid.cmp(&b.uid).then_with(|| a.id.cmp(&b.id)));
    lines.truncate(SESSIONS_MAX);
    Json(lines)
}

/// Builds the path that runs this search on another node, with percent-encoded parameters.
fn path(query: &SessionQuery) -> String {
    let mut path = "/admin/api/sessions?here=true".to_owned();
    for (name, value) in [("uid", Some(&query.uid)), ("after", query.after.as_ref())] {
        let Some(value) = value else { continue };
        // Writing to a string does not fail.
        write!(path, "&{name}={}", utf8_percent_encode(value, NON_ALPHANUMERIC)).ok();
    }
    path
}

fn line(node: &str, session: &Session) -> SessionLine {
    SessionLine {
        node: node.to_owned(),
        id: session.id().to_string(),
        uid: session.uid().map(|uid| uid.to_string()),
        addr: session.remote_addr().map(|addr| addr.to_string()),
        transport: format!("{:?}", session.transport()).to_lowercase(),
        age_s: session.age().as_secs(),
    }
}
