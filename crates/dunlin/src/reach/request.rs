//! Runs a request on this node and the others, and merges their responses.

use bytes::Bytes;
use dunlin_ids::NodeId;
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::Reached;
use super::change::{Attributes, Kick};
use super::kick_others::{KickLower, ListRanks, RaiseRank};
use super::list::{GroupCounts, GroupList, GroupMembers, Online, SessionList};
use super::members::{CloseGroup, HasMember, Membership, Removal};
use crate::context::AppContext;
use crate::error::{Error, Result};
use crate::service::BoxFuture;
use crate::session::SessionId;

/// A request that each node executes for its own clients.
pub(crate) trait Request: Serialize + DeserializeOwned + Sync {
    /// Identifies the request between nodes.
    const KIND: &'static str;

    /// One node's result, or the merged results of several.
    type Response: Serialize + DeserializeOwned + Send;

    /// Executes the request on this node.
    fn run(&self, app: &AppContext) -> Self::Response;

    /// Returns the sessions whose pending changes of membership the result waits for.
    fn changed_sessions(&self, _app: &AppContext) -> Vec<SessionId> {
        Vec::new()
    }

    /// Merges in another node's result.
    fn merge(&self, sum: &mut Self::Response, other: Self::Response);
}

/// Selects the other nodes that receive a request.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Scope<'a> {
    /// Those that can have sessions or their copies.
    All,
    /// Those that serve clients.
    Gates,
    /// Those that have members in this group.
    Holders(&'a str),
    Nodes(&'a [NodeId]),
}

/// This node's result for another node's request.
pub(crate) struct Served {
    pub(crate) response: Bytes,
    /// See [`Request::changed_sessions`].
    pub(crate) changed: Vec<SessionId>,
}

/// Runs a request on this node and those in `scope`.
pub(crate) fn ask_all<'a, R: Request>(
    app: &'a AppContext,
    scope: Scope<'a>,
    request: &'a R,
) -> BoxFuture<'a, Result<Reached<R::Response>>> {
    Box::pin(async move {
        wait_for_cluster(app).await?;
        let mut sum = request.run(app);
        if app.cluster.get().is_none() {
            return Ok(Reached::everywhere(sum));
        }

        let asking = ask_others(app, scope, request);
        let changing = app.groups.pending().delay(&request.changed_sessions(app), ());
        let (Reached { response: others, missing }, ()) = futures_util::future::join(asking, changing).await;

        for other in others {
            request.merge(&mut sum, decode(&other)?);
        }
        Ok(Reached { response: sum, missing })
    })
}

/// Sends a request to the other nodes before it returns. The future waits for their responses.
pub(crate) fn ask_others<R: Request>(
    app: &AppContext,
    scope: Scope<'_>,
    request: &R,
) -> BoxFuture<'static, Reached<Vec<Bytes>>> {
    match app.cluster.get() {
        Some(cluster) => cluster.ask(scope, R::KIND, encode(request)),
        None => Box::pin(std::future::ready(Reached::everywhere(Vec::new()))),
    }
}

/// Keeps a node that is still entering its cluster from taking itself for the only one.
pub(crate) async fn wait_for_cluster(app: &AppContext) -> Result<()> {
    if !app.knows_all_nodes() {
        // This returns at once while the services start, because the join waits for them.
        app.wait_until_joined().await;
    }
    if app.knows_all_nodes() {
        return Ok(());
    }
    Err(Error::unavailable("cannot reach other nodes' clients: this node hasn't joined its cluster"))
}

/// Runs another node's request.
pub(crate) fn serve(app: &AppContext, kind: &str, body: &[u8]) -> Result<Served> {
    let run = match kind {
        Attributes::KIND => serve_as::<Attributes>,
        CloseGroup::KIND => serve_as::<CloseGroup>,
        GroupCounts::KIND => serve_as::<GroupCounts>,
        GroupList::KIND => serve_as::<GroupList>,
        GroupMembers::KIND => serve_as::<GroupMembers>,
        HasMember::KIND => serve_as::<HasMember>,
        Kick::KIND => serve_as::<Kick>,
        KickLower::KIND => serve_as::<KickLower>,
        ListRanks::KIND => serve_as::<ListRanks>,
        Membership::KIND => serve_as::<Membership>,
        Online::KIND => serve_as::<Online>,
        RaiseRank::KIND => serve_as::<RaiseRank>,
        Removal::KIND => serve_as::<Removal>,
        SessionList::KIND => serve_as::<SessionList>,
        _ => return Err(Error::unknown_route()),
    };
    run(app, body)
}

/// Same as [`serve`], for a request whose kind is known.
pub(crate) fn serve_as<R: Request>(app: &AppContext, body: &[u8]) -> Result<Served> {
    let request: R = decode(body)?;
    let response = encode(&request.run(app));
    Ok(Served { response, changed: request.changed_sessions(app) })
}

fn encode(value: &impl Serialize) -> Bytes {
    serde_json::to_vec(value).expect("requests and their results are JSON values").into()
}

fn decode<T: DeserializeOwned>(body: &[u8]) -> Result<T> {
    let malformed = |error| Error::internal("malformed message from a node").with_cause(error);
    serde_json::from_slice(body).map_err(malformed)
}
