//! Reaches users on any gate. Pushes, kicks and lookups go to the user's owner, which knows the sessions.

use std::sync::Arc;
use std::time::Duration;

use dunlin_cluster::frame::{self, ToUser, ToUserResult};
use dunlin_directory::{Located, Place};
use dunlin_ids::NodeId;
use prost::Message as _;
use tokio::time::{Instant, sleep};

use super::UserLogins;
use super::pushes::Outcome;
use crate::cluster::ClusterHost;
use crate::cluster::calls::own::{self, Sent};
use crate::cluster::calls::{convert, forward};
use crate::error::{Error, Result};
use crate::login::LoginDirectory;
use crate::service::codegen::route_fn;
use crate::service::{Call, Reply, RouteEntry, Router};
use crate::session::{CloseReason, ReachedUser, RemoteGate as _, SessionId, UserAction};

/// Route with which a node asks a user's owner to reach the user's sessions.
const REACH_USER: &str = "$users.reach";

/// How long a node keeps trying to reach a user while the owners change.
const TIME_MAX: Duration = Duration::from_secs(3);

const PAUSE: Duration = Duration::from_millis(100);

impl UserLogins {
    pub(super) async fn reach_sessions(
        &self,
        host: &ClusterHost,
        uid: &str,
        action: UserAction<'_>,
    ) -> Result<ReachedUser> {
        let Some(logins) = self.directory() else {
            return Err(Error::unavailable("the node is stopping"));
        };
        let mut request = ToUser { uid: uid.to_owned(), ..ToUser::default() };
        match action {
            UserAction::Find => {}
            UserAction::Push(content) => request.push = Some(convert::push(content, Vec::new())),
            UserAction::Kick(reason) => request.kick = Some(reason.to_owned()),
        }
        let result = reach(host, &logins, &request).await?;
        let missing = match &request.kick {
            Some(reason) => Box::pin(host.kicks.complete_kick(host, uid, reason)).await,
            None => Vec::new(),
        };
        Ok(ReachedUser {
            missing,
            sessions: result.sessions.into_iter().map(SessionId::of).collect(),
            refused: usize::try_from(result.refused).unwrap_or(usize::MAX),
        })
    }
}

async fn reach(host: &ClusterHost, logins: &LoginDirectory, request: &ToUser) -> Result<ToUserResult> {
    let deadline = Instant::now() + TIME_MAX;
    let uid: Arc<str> = request.uid.as_str().into();
    loop {
        let result = match logins.locate(&uid) {
            Located::Here(places) => reach_all(host, &uid, &places, request).await?,
            Located::At(node) => ask_owner(host, node, request, deadline).await?,
            Located::Nowhere => None,
        };
        if let Some(result) = result {
            return Ok(result);
        }
        if Instant::now() >= deadline {
            return Err(Error::unavailable("cannot reach the node that owns the user's logins"));
        }
        sleep(PAUSE).await;
    }
}

/// Asks the user's owner. Returns `None` if that node is unreachable or no longer the owner.
async fn ask_owner(
    host: &ClusterHost,
    node: NodeId,
    request: &ToUser,
    deadline: Instant,
) -> Result<Option<ToUserResult>> {
    let Some(peer) = host.links().and_then(|links| links.peer(node)) else { return Ok(None) };
    let call = frame::Call {
        route: REACH_USER.to_owned(),
        body: request.encode_to_vec().into(),
        ..frame::Call::default()
    };
    let reply = match own::send(&peer, call, deadline).await {
        Sent::Answered(result) => result?,
        Sent::Lost => return Err(forward::lost()),
        Sent::Unreachable => return Ok(None),
    };
    let result = ToUserResult::decode(reply.into_body())
        .map_err(|error| Error::internal("malformed response from a node").with_cause(error))?;
    Ok(Some(result).filter(|result| result.is_owner))
}

pub(super) fn built_in_route(router: &Router, route: &str) -> Option<Arc<RouteEntry>> {
    (route == REACH_USER).then(|| router.built_in_without_layers(REACH_USER, route_fn(serve)))
}

/// Handles [`REACH_USER`] on the user's owner.
async fn serve(call: Call) -> Result<Reply> {
    let app = call.session().app();
    // Only nodes may call this route.
    let (Some(host), Some(logins), SessionId::NONE) = (app.cluster.get(), &app.logins, call.session().id())
    else {
        return Err(Error::unknown_route());
    };
    let request =
        ToUser::decode(call.body().clone()).map_err(|error| Error::bad_request(error.to_string()))?;
    let uid = request.uid.as_str().into();
    let result = match logins.locate(&uid) {
        Located::Here(places) => reach_all(host, &uid, &places, &request).await?,
        Located::At(_) | Located::Nowhere => None,
    };
    Ok(Reply::raw(result.unwrap_or_default().encode_to_vec()))
}

/// Kicks or pushes to the user's sessions on the first poll. Returns `None` if the next owner must do that.
async fn reach_all(
    host: &ClusterHost,
    uid: &Arc<str>,
    places: &[Place],
    request: &ToUser,
) -> Result<Option<ToUserResult>> {
    let mut pushes = Vec::new();
    for &place in places {
        if let Some(reason) = &request.kick {
            host.logins.pushes.flush(host, uid, place);
            kick(host, place, CloseReason::Kicked { reason: reason.clone() });
        }
        pushes.extend(request.push.clone().map(|push| host.logins.pushes.push(host, uid, place, push)));
    }
    let (mut refused, mut is_owner) = (0, pushes.is_empty());
    for push in pushes {
        let outcome = push.await?;
        refused += u32::from(outcome != Outcome::Queued);
        is_owner |= outcome != Outcome::NotOwner;
    }
    let sessions = places.iter().map(|place| place.session.get()).collect();
    Ok(is_owner.then_some(ToUserResult { is_owner, sessions, refused }))
}

fn kick(host: &ClusterHost, Place { gate, session }: Place, reason: CloseReason) {
    if let Some(gate) = host.gate(gate) {
        gate.request_end(session, &reason);
    } else if let Some(session) = host.session(session).filter(|_| gate == host.id()) {
        // The session may already be closed.
        session.end(reason).ok();
    }
}
