//! Reaches users on any gate. Pushes, kicks and lookups go to the user's owner, which knows the sessions.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use dunlin_cluster::frame::{self, Push, ToUser, ToUserResult};
use dunlin_directory::{Located, Place};
use dunlin_ids::NodeId;
use prost::Message as _;
use tokio::time::{Instant, sleep};

use super::UserLogins;
use crate::cluster::ClusterHost;
use crate::cluster::calls::own::{self, Sent};
use crate::cluster::calls::{convert, forward};
use crate::context::AppContext;
use crate::error::{Error, Result};
use crate::group::deliver;
use crate::login::LoginDirectory;
use crate::service::Reply;
use crate::session::{CloseReason, Outgoing, ReachedUser, RemoteGate as _, Session, SessionId, UserAction};

/// Route with which a node asks a user's owner to reach the user's sessions.
pub(in crate::cluster) const REACH_USER: &str = "$users.reach";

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
        let (Some(app), Some(logins)) = (host.app.upgrade(), self.directory()) else {
            return Err(Error::unavailable("the node is stopping"));
        };
        let mut request = ToUser { uid: uid.to_owned(), ..ToUser::default() };
        match action {
            UserAction::Find => {}
            UserAction::Push(content) => request.push = Some(convert::push(content, Vec::new())),
            UserAction::Kick(reason) => request.kick = Some(reason.to_owned()),
        }
        let result = reach(host, &app, &logins, &request).await?;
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

async fn reach(
    host: &ClusterHost,
    app: &Arc<AppContext>,
    logins: &LoginDirectory,
    request: &ToUser,
) -> Result<ToUserResult> {
    let deadline = Instant::now() + TIME_MAX;
    let uid: Arc<str> = request.uid.as_str().into();
    loop {
        match logins.locate(&uid) {
            Located::Here(places) => return reach_all(host, app, &places, request),
            Located::At(node) => {
                if let Some(result) = ask_owner(host, node, request, deadline).await? {
                    return Ok(result);
                }
            }
            Located::Nowhere => {}
        }
        if Instant::now() >= deadline {
            return Err(Error::unavailable("no node that decides on the user's logins can be reached"));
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
        .map_err(|error| Error::internal("malformed answer of a node").with_cause(error))?;
    Ok(Some(result).filter(|result| result.is_owner))
}

/// Handles [`REACH_USER`] on the user's owner.
pub(in crate::cluster) fn answer_reach(
    host: &ClusterHost,
    logins: &LoginDirectory,
    body: Bytes,
) -> Result<Reply> {
    let app = host.app.upgrade().ok_or_else(|| Error::unavailable("the node is stopping"))?;
    let request = ToUser::decode(body).map_err(|error| Error::bad_request(error.to_string()))?;
    // A parting node can no longer push to clients, so the caller has to wait for the next owner.
    let can_serve = request.push.is_none() || !host.is_parting();
    let result = match logins.locate(&request.uid.as_str().into()) {
        Located::Here(places) if can_serve => reach_all(host, &app, &places, &request)?,
        Located::Here(_) | Located::At(_) | Located::Nowhere => ToUserResult::default(),
    };
    Ok(Reply::raw(result.encode_to_vec()))
}

fn reach_all(
    host: &ClusterHost,
    app: &AppContext,
    places: &[Place],
    request: &ToUser,
) -> Result<ToUserResult> {
    let mut by_gate: BTreeMap<NodeId, Vec<SessionId>> = BTreeMap::new();
    for Place { gate, session } in places {
        by_gate.entry(*gate).or_default().push(*session);
    }
    let mut refused = 0;
    for (gate, sessions) in by_gate {
        refused += if gate == host.id() {
            let sessions: Vec<Session> = sessions.iter().filter_map(|id| host.session(*id)).collect();
            reach_here(app, &sessions, request)?
        } else {
            reach_gate(host, gate, &sessions, request)
        };
    }
    let sessions = places.iter().map(|place| place.session.get()).collect();
    Ok(ToUserResult { is_owner: true, sessions, refused: u32::try_from(refused).unwrap_or(u32::MAX) })
}

/// Kicks or pushes to another gate's sessions. Returns how many missed the push.
fn reach_gate(host: &ClusterHost, gate: NodeId, sessions: &[SessionId], request: &ToUser) -> usize {
    let Some(gate) = host.gate(gate) else { return sessions.len() };
    if let Some(reason) = &request.kick {
        let reason = CloseReason::Kicked { reason: reason.clone() };
        for session in sessions {
            gate.request_end(*session, &reason);
        }
    }
    let Some(push) = &request.push else { return 0 };
    let ids = sessions.iter().map(|session| session.get()).collect();
    let sent = gate.send(Push { sessions: ids, ..push.clone() });
    if sent.is_ok() { 0 } else { sessions.len() }
}

/// Kicks or pushes to local sessions. Returns how many rejected the push.
fn reach_here(app: &AppContext, sessions: &[Session], request: &ToUser) -> Result<usize> {
    if let Some(reason) = &request.kick {
        for session in sessions {
            // The session may already be closed.
            session.end(CloseReason::Kicked { reason: reason.clone() }).ok();
        }
    }
    let Some(push) = &request.push else { return Ok(0) };
    let mut outgoing = Outgoing::new(app, convert::content(push));
    Ok(deliver(app, sessions, &mut outgoing, |_| true)?.refused)
}
