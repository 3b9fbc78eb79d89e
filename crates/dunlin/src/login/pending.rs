//! Pending logins: calls to `bind` that are waiting for the directory's decision.

use dunlin_cluster_proto::logins::{LoginToken, Outcome};
use tokio::sync::oneshot;

use super::LoginDirectory;
use crate::session::{BindError, SessionId};

/// One waiting `bind` call. Dropping it withdraws the login, unless it is complete or others wait.
pub(super) struct PendingLogin<'a> {
    pub(super) directory: &'a LoginDirectory,
    pub(super) session: SessionId,
    pub(super) outcome: oneshot::Receiver<Outcome>,
}

impl PendingLogin<'_> {
    /// Waits for the outcome, and calls `bind` if the login is accepted. It must run before `self` is
    /// dropped, which would withdraw the login of a session that is still unbound.
    pub(super) async fn finish(
        mut self,
        bind: impl FnOnce(Option<LoginToken>) -> Result<(), BindError>,
    ) -> Result<(), BindError> {
        match (&mut self.outcome).await {
            Ok(Outcome::LoggedIn(token)) => bind(token),
            Ok(Outcome::Replaced) => Err(BindError::Replaced),
            Ok(Outcome::Unavailable) => Err(BindError::Unavailable),
            // The session has closed in the meantime.
            Err(_) => Err(BindError::Closed),
        }
    }
}

impl Drop for PendingLogin<'_> {
    fn drop(&mut self) {
        self.outcome.close();
        self.directory.withdraw(self.session);
    }
}

/// Calls of `bind` that wait for the same login.
#[derive(Debug, Default)]
pub(crate) struct Waiters(Vec<oneshot::Sender<Outcome>>);

impl Waiters {
    pub(super) fn add(&mut self) -> oneshot::Receiver<Outcome> {
        let (waiter, outcome) = oneshot::channel();
        self.0.push(waiter);
        outcome
    }

    pub(super) fn is_any(&self) -> bool {
        self.0.iter().any(|waiter| !waiter.is_closed())
    }

    pub(super) fn notify(self, outcome: Outcome) {
        for waiter in self.0 {
            // The handler may just have been canceled.
            waiter.send(outcome).ok();
        }
    }
}
