//! Renews a client's login, on request and before it expires, with fresh data from
//! [`ClientBuilder::user_with`](crate::ClientBuilder::user_with).

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use dunlin_wire::login::{REFRESH_ROUTE, parse_expiry};
use serde_json::{Value, json};
use tokio::time::{Instant, timeout_at};

use crate::client::{Client, WeakClient};
use crate::client_shared::ClientShared;
use crate::credentials::Credential;
use crate::deadline::{deadline_after, passed};
use crate::error::{BoxError, RequestError};
use crate::limits::{EXPIRY_SKEW, RENEW_AHEAD, RENEW_PAUSE_MIN};
use crate::push::Pushes;
use crate::rejection::{is_stale_token, is_temporary};
use crate::users::USER_CAPS;

/// An error returned by [`Client::renew_login`].
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum RenewError {
    /// The [`ClientBuilder::user_with`](crate::ClientBuilder::user_with) callback failed.
    #[error("failed to obtain the credentials")]
    Credentials(#[source] BoxError),
    /// The request failed, for example because the server rejected the data.
    #[error("failed to renew the login")]
    Request(#[source] RequestError),
}

impl Client {
    /// Renews the login now, for example after the user's rights have changed, and returns the validator's
    /// data. Subscriptions with [`retry_denied`](crate::SubscribeOptions::retry_denied) then subscribe again.
    ///
    /// # Errors
    ///
    /// [`RenewError`] names the step that failed. [`RequestError::UserChanged`] means that the client
    /// continues [as another user](crate#a-change-of-user).
    ///
    /// # Cancel safety
    ///
    /// If the future is dropped, the login may be renewed without a retry of the subscriptions.
    #[doc(alias = "refresh_token")]
    pub async fn renew_login(&self) -> Result<Value, RenewError> {
        let call = pin!(self.fetch_and_renew());
        self.shared().users.guard(call).await.map_err(RenewError::Request)?
    }

    async fn fetch_and_renew(&self) -> Result<Value, RenewError> {
        let source = self.shared().user();
        let user = source.obtain().await.map_err(RenewError::Credentials)?;
        self.renew_login_with(user).await.map_err(RenewError::Request)
    }

    /// Same as [`renew_login`](Self::renew_login), with this data. Once accepted, it replaces the fixed data
    /// of [`ClientBuilder::user`](crate::ClientBuilder::user) for later connections.
    ///
    /// # Errors
    ///
    /// Same as [`Client::request`].
    ///
    /// # Cancel safety
    ///
    /// Same as [`renew_login`](Self::renew_login).
    pub async fn renew_login_with(&self, user: Value) -> Result<Value, RequestError> {
        let request = refresh_body(&user);
        let response: Value = self.request(REFRESH_ROUTE, &request).await?;
        let shared = self.shared();
        if !shared.user().is_obtained() {
            shared.set_user(Credential::Fixed(user));
        }
        shared.channels.retry_denied();
        Ok(response)
    }
}

/// The payload of a renewal.
fn refresh_body(user: &Value) -> Value {
    json!({ "sys": { "caps": USER_CAPS }, "user": user })
}

/// The task that renews logins. It ends with the client.
pub(crate) struct Renewal {
    pub(crate) client: WeakClient,
    pub(crate) shared: Arc<ClientShared>,
    /// Pushes that report the login's remaining lifetime.
    pub(crate) expiries: Pushes,
}

impl Renewal {
    pub(crate) async fn run(mut self) {
        let mut plan: Option<Plan> = None;
        loop {
            tokio::select! {
                biased;
                push = self.expiries.recv() => {
                    let Some(push) = push else { return };
                    let can_renew = self.shared.user().is_obtained() || self.shared.users.renews_by_reconnect();
                    plan = match parse_expiry(&push.payload).map(Duration::from_millis) {
                        Some(left) if can_renew => Plan::new(deadline_after(left), plan),
                        _ => None,
                    };
                }
                () = passed(plan.map(|plan| plan.attempt_at)) => {
                    let Some(Plan { expires_at, .. }) = plan.take() else { continue };
                    if timeout_at(expires_at, self.renew()).await == Ok(true) {
                        plan = Plan::new(expires_at, None);
                    }
                }
            }
        }
    }

    /// Makes one attempt. If it takes effect, the server pushes the new expiry. Returns whether it is worth
    /// trying again.
    async fn renew(&self) -> bool {
        let call = pin!(self.fetch_and_renew());
        self.shared.users.guard(call).await.unwrap_or(false)
    }

    async fn fetch_and_renew(&self) -> bool {
        let source = self.shared.user();
        let user = match source.get().await {
            Ok(user) => user,
            Err(error) => {
                tracing::warn!(error = ?error, "failed to renew the login");
                return true;
            }
        };
        let Some(client) = self.client.upgrade() else { return false };
        let request = refresh_body(&user).to_string();
        let Err(error) = client.request_raw(REFRESH_ROUTE, request).await else { return true };
        tracing::warn!(error = ?error, "failed to renew the login");
        let Some(error) = error.server() else { return true };
        is_stale_token(error.details.as_ref()) || u16::try_from(error.code).is_ok_and(is_temporary)
    }
}

/// The next attempt to renew a login.
#[derive(Clone, Copy)]
struct Plan {
    attempt_at: Instant,
    expires_at: Instant,
}

impl Plan {
    /// Each attempt halves the remaining time, because a token provider may return the old token until
    /// shortly before it expires. Returns `None` if no time is left.
    fn new(expires_at: Instant, pending: Option<Self>) -> Option<Self> {
        let now = Instant::now();
        let left = expires_at.saturating_duration_since(now);
        let mut attempt_at = now + (left / 2).max(left.saturating_sub(RENEW_AHEAD)).max(RENEW_PAUSE_MIN);

        // Each resume repeats the expiry, which must not postpone the attempt.
        if let Some(pending) = pending
            && expires_at < pending.expires_at + EXPIRY_SKEW
        {
            attempt_at = attempt_at.min(pending.attempt_at);
        }
        if attempt_at < expires_at { Some(Self { attempt_at, expires_at }) } else { None }
    }
}
