//! Distributes requests across a cluster's members, handling retries and logins. Knows nothing about keys.
//!
//! Invariant: a non-idempotent request is only retried if it definitely wasn't executed. An idempotent
//! request is tried on each member in turn until it times out, so an unresponsive member can't block it.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use dunlin_registry::RegistryError;
use parking_lot::Mutex;
use tokio::sync::oneshot;
use tokio::time::{Instant, sleep, timeout, timeout_at};
use tonic::Status;
use tonic::metadata::{AsciiMetadataValue, MetadataMap};
use tonic::transport::Endpoint;

use crate::client::Etcd;
use crate::limits::{LOGIN_HEDGE_DELAY, LOGIN_TIMEOUT, LOGINS_MAX, PAUSE};
use crate::member::{LoginPermit, Member};
use crate::outcome::{Outcome, RequestSummary, is_without_users, outcome};
use crate::tls::Connector;
use crate::user::User;

mod health;

/// Metadata key that makes a leaderless member reject a request immediately.
const REQUIRE_LEADER: &str = "hasleader";

/// Metadata key for the auth token.
const TOKEN: &str = "token";

/// The cluster's members, and the user to authenticate as.
#[derive(Debug)]
pub(crate) struct Cluster {
    members: Box<[Member]>,
    /// Index of the last member to respond.
    current: AtomicUsize,
    user: Option<User>,
    login: Arc<Mutex<Login>>,
}

/// The user's login, which is valid on all members.
#[derive(Debug, Clone, PartialEq)]
enum Login {
    /// The next request logs in.
    None,
    /// The cluster has no users, and accepts requests without a token.
    NotNeeded,
    /// The token of the last login.
    Token(AsciiMetadataValue),
}

/// Per-request options.
#[derive(Debug, Clone, Copy)]
pub(crate) struct RequestOptions {
    /// The request timeout.
    pub(crate) timeout: Duration,
    /// Whether it is safe to execute twice, like a read or a lease renewal.
    pub(crate) is_repeatable: bool,
    /// Whether it needs a leader.
    pub(crate) needs_leader: bool,
    /// Request details to include in errors.
    pub(crate) summary: RequestSummary,
}

/// Deadlines for one member.
#[derive(Debug, Clone, Copy)]
struct Deadlines {
    login: Instant,
    request: Instant,
}

impl Cluster {
    /// Creates a client for one or more endpoints, without connecting yet.
    pub(crate) fn of(endpoints: &[Endpoint], user: Option<User>, tls: Option<&Connector>) -> Self {
        let members = endpoints.iter().map(|endpoint| Member::new(endpoint, tls)).collect();
        Self { members, current: AtomicUsize::new(0), user, login: Arc::new(Mutex::new(Login::None)) }
    }

    /// Tries a request on each member in turn, starting with the last one to respond.
    pub(crate) async fn ask<T, Fut>(
        &self,
        options: RequestOptions,
        request: impl Fn(Etcd) -> Fut,
    ) -> Result<T, RegistryError>
    where
        Fut: Future<Output = Result<T, Status>>,
    {
        self.ask_with_place(options, request).await.map(|(response, _)| response)
    }

    /// Same as [`Self::ask`], and also returns the index of the member that responded.
    pub(crate) async fn ask_with_place<T, Fut>(
        &self,
        options: RequestOptions,
        request: impl Fn(Etcd) -> Fut,
    ) -> Result<(T, usize), RegistryError>
    where
        Fut: Future<Output = Result<T, Status>>,
    {
        let deadline = Instant::now() + options.timeout;
        let share = options.timeout / u32::try_from(self.members.len()).unwrap_or(1).max(1);
        let mut last = RegistryError::NoLeader;
        let mut logins = 0;
        let begin = self.current.load(Ordering::Relaxed);

        for turn in begin.. {
            let place = turn % self.members.len();
            let Some(member) = self.members.get(place) else { break };
            let login = deadline.min(Instant::now() + share);
            let until = Deadlines { login, request: if options.is_repeatable { login } else { deadline } };
            match self.ask_member(member, options, until, &request).await {
                Ok(response) => {
                    self.current.store(place, Ordering::Relaxed);
                    return Ok((response, place));
                }
                Err(Outcome::Rejected(error)) => return Err(error),
                Err(Outcome::Unauthenticated(error)) => {
                    logins += 1;
                    if self.user.is_none() || logins == LOGINS_MAX {
                        return Err(error);
                    }
                    last = error;
                }
                Err(Outcome::NotDone(error)) => {
                    self.skip(place);
                    last = error;
                }
                Err(Outcome::Unknown) => {
                    // This member may never respond again.
                    self.skip(place);
                    last = RegistryError::TimedOut;
                    if !options.is_repeatable {
                        break;
                    }
                }
            }

            // Back off after a full round of failures.
            let is_around = (turn + 1 - begin).is_multiple_of(self.members.len());
            let pause = if is_around { PAUSE } else { Duration::ZERO };
            if timeout_at(deadline, sleep(pause)).await.is_err() || Instant::now() >= deadline {
                break;
            }
        }
        Err(last)
    }

    /// Sends a request to one member, logging in first if necessary.
    async fn ask_member<T, Fut>(
        &self,
        member: &Member,
        options: RequestOptions,
        until: Deadlines,
        request: impl Fn(Etcd) -> Fut,
    ) -> Result<T, Outcome>
    where
        Fut: Future<Output = Result<T, Status>>,
    {
        let login = match timeout_at(until.login, self.login(member)).await {
            Ok(Ok(login)) => login,
            failed => {
                let status = failed.ok().and_then(Result::err);
                return Err(match outcome_at(member, status.as_ref(), RequestSummary::default()) {
                    // The request itself was not sent.
                    Outcome::Unknown => Outcome::NotDone(RegistryError::TimedOut),
                    outcome => outcome,
                });
            }
        };

        let client = member.client().with_metadata(metadata(options.needs_leader, &login));
        let status = match timeout_at(until.request, request(client)).await {
            Ok(Ok(response)) => {
                member.handle_response();
                return Ok(response);
            }
            Ok(Err(status)) => Some(status),
            Err(_) => None,
        };

        let outcome = outcome_at(member, status.as_ref(), options.summary);
        if matches!(outcome, Outcome::Unauthenticated(_)) {
            self.discard(&login);
        }
        Err(outcome)
    }

    /// Discards a login that a member rejected, unless another request has logged in since.
    fn discard(&self, login: &Login) {
        let mut current = self.login.lock();
        if *current == *login {
            *current = Login::None;
        }
    }

    /// Makes later requests start with the next member, unless they have already moved on from this one.
    fn skip(&self, place: usize) {
        let next = (place + 1) % self.members.len().max(1);
        self.current.compare_exchange(place, next, Ordering::Relaxed, Ordering::Relaxed).ok();
    }

    /// Returns the current login, or a new one if a member has rejected the last.
    async fn login(&self, member: &Member) -> Result<Login, Status> {
        let known = self.login.lock().clone();
        let user = match &self.user {
            Some(user) if known == Login::None => user.clone(),
            _ => return Ok(known),
        };

        // etcd hashes the password slowly, and keeps hashing after the caller has given up. If each request
        // and each retry logged in, a busy member would fall further and further behind. So a member gets one
        // login at a time, and a second one only if the first stalls.
        let [first, second] = &member.login_permits;
        let hedged = async {
            sleep(LOGIN_HEDGE_DELAY).await;
            self.login_with(member, user.clone(), second).await
        };
        tokio::select! {
            biased;
            login = self.login_with(member, user.clone(), first) => login,
            // A failed second login must not cancel a first one that is merely slow.
            Ok(login) = Box::pin(hedged) => Ok(login),
        }
    }

    /// Logs in once the permit is free. The login outlives the request that started it.
    async fn login_with(&self, member: &Member, user: User, permit: &LoginPermit) -> Result<Login, Status> {
        let permit = Arc::clone(permit);
        let current = Arc::clone(&self.login);
        let (client, runtime) = member.connection().clone();
        let (mut sender, result) = oneshot::channel();

        let logging_in = async move {
            // Another login may have succeeded while this one waited for the permit.
            let mut login = current.lock().clone();
            if login == Login::None {
                login = authenticate(client, &user).await?;
                *current.lock() = login.clone();
            }
            Ok(login)
        };

        // The caller's runtime may be blocked, and lease renewals need the permit too.
        runtime.spawn(async move {
            let _permit = tokio::select! {
                biased;
                () = sender.closed() => return,
                permit = permit.lock_owned() => permit,
            };
            sender.send(timeout(LOGIN_TIMEOUT, logging_in).await).ok();
        });

        let ended = result.await.ok().and_then(Result::ok);
        ended.unwrap_or_else(|| Err(Status::unavailable("the login timed out")))
    }

    /// Lists the unavailable members, each with its cause.
    pub(crate) fn failures(&self) -> Option<String> {
        let failures: Vec<String> = self.members.iter().filter_map(Member::failure).collect();
        if failures.is_empty() { None } else { Some(failures.join("; ")) }
    }

    /// Whether requests use a token from a previous login.
    pub(crate) fn has_token(&self) -> bool {
        matches!(*self.login.lock(), Login::Token(_))
    }

    /// Makes the next request log in.
    pub(crate) fn forget_token(&self) {
        *self.login.lock() = Login::None;
    }
}

async fn authenticate(mut client: Etcd, user: &User) -> Result<Login, Status> {
    match client.authenticate(user.login().await).await {
        Ok(response) => {
            let mut token: AsciiMetadataValue =
                response.token.parse().map_err(|_| Status::unavailable("malformed token"))?;
            token.set_sensitive(true);
            Ok(Login::Token(token))
        }
        Err(status) if is_without_users(&status) => {
            tracing::warn!(?user, "etcd has authentication disabled; ignoring the configured user");
            Ok(Login::NotNeeded)
        }
        Err(status) => Err(status),
    }
}

/// Classifies a request that failed with `status` or timed out. Logs the member if it is unavailable.
fn outcome_at(member: &Member, status: Option<&Status>, summary: RequestSummary) -> Outcome {
    let outcome = status.map_or(Outcome::Unknown, |status| outcome(status, summary));
    if matches!(outcome, Outcome::Unknown | Outcome::NotDone(_)) {
        member.failed(status);
    }
    outcome
}

/// Builds a request's metadata.
fn metadata(needs_leader: bool, login: &Login) -> MetadataMap {
    let mut metadata = MetadataMap::new();
    if needs_leader {
        metadata.insert(REQUIRE_LEADER, AsciiMetadataValue::from_static("true"));
    }
    if let Login::Token(token) = login {
        metadata.insert(TOKEN, token.clone());
    }
    metadata
}
