//! Reaches users on any gate. Pushes, kicks and lookups go to the user's owner, which knows the sessions.

use std::sync::Arc;
use std::time::Duration;

use dunlin_cluster_proto::frame::{self, ToUser, ToUserResult};
use dunlin_cluster_proto::logins::{Located, Place};
use dunlin_ids::NodeId;
use prost::Message as _;
use tokio::time::{Instant, sleep};

use super::UserLogins;
use super::pushes::Outcome;
use crate::cluster::mesh::own::{self, Sent};
use crate::cluster::mesh::{Mesh, convert, forward};
use crate::error::{Error, Result};
use crate::login::LoginDirectory;
use crate::reach::Client;
use crate::service::{Call, CallOrigin, Reply};
use crate::session::{CloseReason, ReachedUser, RemoteGate as _, SessionId, UserAction};

/// Route with which a node asks a user's owner to reach the user's sessions.
pub(super) const REACH_USER: &str = "$users.reach";

/// How long a node keeps trying to reach a user while the owners change.
const REACH_TIMEOUT: Duration = Duration::from_secs(3);

const RETRY_DELAY: Duration = Duration::from_millis(100);

impl UserLogins {
    pub(super) async fn reach_sessions(&self, uid: &str, action: UserAction<'_>) -> Result<ReachedUser> {
        let Some(logins) = &self.directory else {
            return Err(Error::unavailable("the node is stopping"));
        };

        let mut request = ToUser { uid: uid.to_owned(), ..ToUser::default() };
        match action {
            UserAction::Find => {}
            UserAction::Push(content) => request.push = Some(convert::push(content, &[])),
            UserAction::Kick(reason) => request.kick = Some(reason.to_owned()),
        }

        let result = self.reach(logins, &request).await?;
        let missing = match &request.kick {
            Some(reason) => Box::pin(self.kicks.complete_kick(&Client::User(uid.to_owned()), reason)).await,
            None => result.missing,
        };

        Ok(ReachedUser {
            missing,
            sessions: result.sessions.into_iter().map(SessionId::of).collect(),
            rejected: usize::try_from(result.refused).unwrap_or(usize::MAX),
        })
    }

    async fn reach(&self, logins: &LoginDirectory, request: &ToUser) -> Result<ToUserResult> {
        let deadline = Instant::now() + REACH_TIMEOUT;
        let uid: Arc<str> = request.uid.as_str().into();
        loop {
            let result = match logins.locate(&uid) {
                Located::Here(places) => self.reach_all(&uid, &places, request).await?,
                Located::At(node) => ask_owner(&self.mesh, node, request, deadline).await?,
                Located::Nowhere => None,
            };
            if let Some(result) = result {
                return Ok(result);
            }
            if Instant::now() >= deadline {
                return Err(owner_unreachable());
            }
            sleep(RETRY_DELAY).await;
        }
    }

    /// Handles [`REACH_USER`] on the user's owner.
    pub(super) async fn serve(self: Arc<Self>, call: Call) -> Result<Reply> {
        // Only nodes may call this route.
        let (Some(logins), CallOrigin::Server) = (&self.directory, call.origin()) else {
            return Err(Error::unknown_route());
        };

        let request =
            ToUser::decode(call.body().clone()).map_err(|error| Error::bad_request(error.to_string()))?;
        let uid = request.uid.as_str().into();
        let result = match logins.locate(&uid) {
            Located::Here(places) => self.reach_all(&uid, &places, &request).await?,
            Located::At(_) | Located::Nowhere => None,
        };
        Ok(Reply::raw(result.unwrap_or_default().encode_to_vec()))
    }

    /// Kicks or pushes to the user's sessions on the first poll. Returns `None` if the next owner must do
    /// that.
    async fn reach_all(
        &self,
        uid: &Arc<str>,
        places: &[Place],
        request: &ToUser,
    ) -> Result<Option<ToUserResult>> {
        let mut pushes = Vec::new();
        for &place in places {
            if let Some(reason) = &request.kick {
                self.flush(uid, place);
                self.kick(place, CloseReason::Kicked { reason: reason.clone() });
            }
            if let Some(push) = &request.push {
                pushes.push((place.gate, self.push(uid, place, push.clone())));
            }
        }

        // The next owner may only retry if no session can have received the push.
        let mut rejected = 0;
        let mut is_owner = pushes.is_empty();
        let mut missing = Vec::new();
        for (gate, push) in pushes {
            let outcome = push.await?;
            if outcome == Outcome::Unconfirmed {
                // A gate without a record has no clients anymore.
                missing.extend(self.mesh.nodes().get(gate).map(|record| record.name.clone()));
            }
            rejected += u32::from(outcome != Outcome::Queued);
            is_owner |= outcome != Outcome::NotOwner;
        }

        let sessions = places.iter().map(|place| place.session.get()).collect();
        if is_owner {
            Ok(Some(ToUserResult { is_owner, sessions, refused: rejected, missing }))
        } else {
            Ok(None)
        }
    }

    fn kick(&self, Place { gate, session }: Place, reason: CloseReason) {
        if let Some(gate) = self.mesh.gate(gate) {
            gate.request_end(session, &reason);
        } else if let Some(session) = self.session(session)
            && gate == self.mesh.id()
        {
            // The session may already be closed.
            session.end(reason).ok();
        }
    }
}

fn owner_unreachable() -> Error {
    Error::unavailable("cannot reach the node that owns the user's logins")
}

/// Asks the user's owner. Returns `None` if that node is unreachable or no longer the owner.
async fn ask_owner(
    mesh: &Mesh,
    node: NodeId,
    request: &ToUser,
    deadline: Instant,
) -> Result<Option<ToUserResult>> {
    let Some(peer) = mesh.links.peer(node) else { return Ok(None) };
    let call = frame::Call {
        route: REACH_USER.to_owned(),
        body: request.encode_to_vec().into(),
        ..frame::Call::default()
    };

    let reply = match own::send(&peer, call, deadline).await {
        Sent::Responded(Err(error)) if error.code() == Error::TIMEOUT => return Err(owner_unreachable()),
        Sent::Responded(result) => result?,
        Sent::Lost => return Err(forward::lost()),
        Sent::Unreachable => return Ok(None),
    };

    let result = ToUserResult::decode(reply.into_body())
        .map_err(|error| Error::internal("malformed response from a node").with_cause(error))?;
    if result.is_owner { Ok(Some(result)) } else { Ok(None) }
}
