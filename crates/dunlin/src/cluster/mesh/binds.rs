//! Logins for remote sessions: a handler that binds one asks the session's gate to log it in, and waits.

use std::sync::Arc;

use dunlin_cluster_proto::frame::{Altered, Bind, BindResult, BindStatus};
use dunlin_ids::NodeId;
use dunlin_links::Peer;
use dunlin_registry::nodes::features;

use super::gate_link::GateLink;
use crate::session::{BindError, RemoteGate as _, Session, Source};

/// A pending login request. Dropping it before the result arrives withdraws the login.
struct Request<'a> {
    gate: &'a GateLink,
    session: &'a Session,
    /// The session's logouts at the time of the request.
    logouts: u32,
    has_result: bool,
}

impl Drop for Request<'_> {
    fn drop(&mut self) {
        // A logout beats this login wherever it has arrived, but must not end one on the session's next
        // gate.
        if !self.has_result && self.gate.is_home_of(self.session) && self.session.logouts() == self.logouts {
            self.session.update(Source::Local, &mut |replica, version| replica.log_out(version));
            // If the session has moved, the login has an epoch that only the gate knows, so the gate must
            // write a logout of its own.
            let session = self.session.id().get();
            self.gate.send(Altered { session, withdraws_login: true, ..Altered::default() }).ok();
        }
    }
}

impl GateLink {
    /// Whether the gate has a login directory. A gate without a record is assumed to share this node's
    /// settings. Otherwise its sessions would be bound without a login while it can't reach the registry.
    pub(in crate::cluster) fn has_logins(&self) -> bool {
        match self.nodes().get(self.node()) {
            Some(record) => record.can(features::DIRECTORY),
            None => !self.is_bridged && self.app().logins.is_some(),
        }
    }

    /// On a backend: asks the session's gate to log it in. The gate continues in [`handle_bind`].
    pub(in crate::cluster) async fn ask_to_log_in(
        &self,
        session: &Session,
        uid: &Arc<str>,
    ) -> Result<(), BindError> {
        if session.is_bound_to(uid)? {
            return Ok(());
        }

        let epoch = || self.sessions.lock().get(&session.id()).map(|remote| remote.known.epoch());
        let mut pending = self.binds.begin();
        let epoch_at_request = epoch();
        let mut request = Request { gate: self, session, logouts: session.logouts(), has_result: false };

        let bind = Bind { id: pending.id, session: session.id().get(), uid: uid.to_string() };
        self.send(bind).map_err(|_| BindError::Unavailable)?;
        let result = (&mut pending.response).await.map_err(|_| BindError::Unavailable)?;
        request.has_result = true;

        match BindStatus::try_from(result.status).unwrap_or(BindStatus::Unavailable) {
            // A move without the previous gate doesn't wait for this call, so a logout can overtake it.
            BindStatus::Ok if epoch() != epoch_at_request && !session.still_requests(uid) => {
                if session.is_bound_to(uid) == Ok(true) {
                    session.unbind();
                }
                return Err(BindError::Unavailable);
            }
            // The gate sent the user ID before the result, so the session is already bound.
            BindStatus::Ok => session.app().hooks.bound(session),
            BindStatus::Replaced => return Err(BindError::Replaced),
            BindStatus::Closed => return Err(BindError::Closed),
            BindStatus::Unavailable => return Err(BindError::Unavailable),
            BindStatus::AlreadyBound => return Err(BindError::AlreadyBound { uid: result.uid.into() }),
            BindStatus::TooLong => return Err(BindError::TooLong),
        }
        Ok(())
    }
}

/// Logs in a local session on behalf of a handler on another node, and sends back the result.
pub(in crate::cluster) fn handle_bind(session: Option<Session>, peer: &Arc<Peer>, bind: Bind) {
    let peer = peer.clone();
    let generation = peer.generation();
    tokio::spawn(async move {
        let bound = match session {
            // The call that asks has failed with its link, and a later one may have logged out since.
            Some(session) if session.copy_on(peer.node_id()).is_none() => Err(BindError::Unavailable),
            // That can also happen while the login waits for the user's owner.
            Some(session) => tokio::select! {
                biased;
                () = peer.wait_for_end(generation) => Err(BindError::Unavailable),
                bound = session.bind(bind.uid) => bound,
            },
            None => Err(BindError::Closed),
        };

        // If the link has closed, the handler has already received an error.
        peer.send(bind_result(bind.id, bound)).ok();
    });
}

/// Undoes a login whose handler on `node` no longer waits for it.
pub(in crate::cluster) fn withdraw_login(session: &Session, node: NodeId) {
    // The login may still be pending.
    if let Some(logins) = &session.app().logins {
        logins.log_out(session.id());
    }
    session.update(Source::Copy(node), &mut |replica, version| {
        if replica.login.user.0.is_some() {
            replica.log_out(version);
        }
    });
}

fn bind_result(id: u64, bound: Result<(), BindError>) -> BindResult {
    let result = |status: BindStatus| BindResult { id, status: status.into(), ..BindResult::default() };
    match bound {
        Ok(()) => result(BindStatus::Ok),
        Err(BindError::Replaced) => result(BindStatus::Replaced),
        Err(BindError::Closed | BindError::NoClient) => result(BindStatus::Closed),
        Err(BindError::AlreadyBound { uid }) => {
            BindResult { uid: uid.to_string(), ..result(BindStatus::AlreadyBound) }
        }
        Err(BindError::TooLong | BindError::Empty) => result(BindStatus::TooLong),
        Err(BindError::Unavailable | BindError::Rechecked) => result(BindStatus::Unavailable),
    }
}
