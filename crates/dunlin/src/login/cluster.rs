//! The interface from logins to the cluster, which `cluster/logins.rs` implements, and raising login tokens.

use dunlin_cluster_proto::directory::Raise;
use dunlin_cluster_proto::logins::{LoginToken, Message};
use dunlin_ids::NodeId;

use crate::context::unix_ms;
use crate::error::{Error, Result};
use crate::service::BoxFuture;
use crate::session::{ReachedUser, UserAction, Users};

pub(crate) trait LoginCluster: Send + Sync {
    fn send_login(&self, to: NodeId, message: Message);

    /// Applies an action to a user's sessions on all gates.
    fn reach_user<'a>(&'a self, uid: &'a str, action: UserAction<'a>) -> BoxFuture<'a, Result<ReachedUser>>;

    fn raise_tokens(&self, raise: Raise) -> BoxFuture<'_, Result<()>>;
}

impl Users {
    /// Makes the tokens of all future logins greater than `stored`. Existing sessions keep their tokens, so a
    /// replaced session is still rejected.
    ///
    /// Call this if your database has a greater token than a session that has just logged in, and then have
    /// the client log in again.
    ///
    /// # Errors
    ///
    /// Code 503 if the registry can't be written, or code 500 if no greater token exists.
    ///
    /// # Cancel safety
    ///
    /// If the future is dropped early, the tokens may still be raised.
    pub async fn raise_tokens(&self, stored: LoginToken) -> Result<()> {
        let app = self.app().ok_or_else(|| Error::unavailable("the node has stopped"))?;
        let raise = Raise::above(stored.view(), unix_ms()).ok_or_else(Error::token_too_great)?;
        let Some(logins) = &app.logins else { return Ok(()) };
        if let Some(cluster) = logins.cluster() {
            return cluster.raise_tokens(raise).await;
        }

        if let Some(view) = raise.number(logins.stats().view) {
            logins.begin_alone(view);
        }
        Ok(())
    }
}
