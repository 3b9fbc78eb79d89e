//! Distributes requests over the members of a cluster, with retries and logins. It does not know keys.
//!
//! Invariant: a request that must not be executed twice is sent again only if it certainly was not executed. A request that may be repeated goes from member to
//! member while there is time, so a member that does not answer blocks no such request.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use dunlin_lock::Mutex;
use dunlin_registry::RegistryError;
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

/// Metadata that makes a member without a leader refuse a request at once.
const REQUIRE_LEADER: &str = "hasleader";

/// Metadata with the token of a user.
const TOKEN: &str = "token";

/// The members, and the user of the requests.
#[derive(Debug)]
pub(crate) struct Cluster {
    members: Box<[Member]>,
    /// Index of the member that answered last.
    current: AtomicUsize,
    user: Option<User>,
    login: Arc<Mutex<Login>>,
}

/// The login of the user. It is valid on all members.
#[derive(Debug, Clone, PartialEq)]
enum Login {
    /// The next request logs in.
    None,
    /// The cluster has no users, and accepts requests without a token.
    NotNeeded,
    /// The token of the last login.
    Token(AsciiMetadataValue),
}

/// Options of a request.
#[derive(Debug, Clone, Copy)]
pub(crate) struct RequestOptions {
    /// How long it may take.
    pub(crate) timeout: Duration,
    /// Whether it may be executed twice, like a read or the renewal of a lease.
    pub(crate) is_repeatable: bool,
    /// Whether it needs a leader.
    pub(crate) needs_leader: bool,
    /// Properties of the request that errors contain.
    pub(crate) summary: RequestSummary,
}

/// Deadlines for one member.
#[derive(Debug, Clone, Copy)]
struct Deadlines {
    login: Instant,
    request: Instant,
}

impl Cluster {
    /// A client for the members at these endpoints, at least one. It does not connect yet.
    pub(crate) fn of(endpoints: &[Endpoint], user: Option<User>, tls: Option<&Connector>) -> Self {
        let members = endpoints.iter().map(|endpoint| Member::new(endpoint, tls)).collect();
        Self { members, current: AtomicUsize::new(0), user, login: Arc::new(Mutex::new(Login::None)) }
    }

    /// Sends a request to one member after another, beginning with the one that answered last.
    pub(crate) async fn ask<T, Fut>(
        &self,
        options: RequestOptions,
        request: impl Fn(Etcd) -> Fut,
    ) -> Result<T, RegistryError>
    where
        Fut: Future<Output = Result<T, Status>>,
    {
        self.ask_with_place(options, request).await.map(|(answer, _)| answer)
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
        let (mut last, mut logins) = (RegistryError::NoLeader, 0);
        let begin = self.current.load(Ordering::Relaxed);
        for turn in begin.. {
            let place = turn % self.members.len();
            let Some(member) = self.members.get(place) else { break };
            let login = deadline.min(Instant::now() + share);
            let until = Deadlines { login, request: if options.is_repeatable { login } else { deadline } };
            match self.ask_member(member, options, until, &request).await {
                Ok(answer) => {
                    self.current.store(place, Ordering::Relaxed);
                    return Ok((answer, place));
                }
                Err(Outcome::Refused(error)) => return Err(error),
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
                    // This member may never answer again.
                    self.skip(place);
                    last = RegistryError::TimedOut;
                    if !options.is_repeatable {
                        break;
                    }
                }
            }
            // After a full round without success the members need a moment.
            let is_around = (turn + 1 - begin).is_multiple_of(self.members.len());
            let pause = if is_around { PAUSE } else { Duration::ZERO };
            if timeout_at(deadline, sleep(pause)).await.is_err() || Instant::now() >= deadline {
                break;
            }
        }
        Err(last)
    }

    /// Sends a request to one member, after a login if necessary.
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
            Ok(Ok(answer)) => {
                member.answered();
                return Ok(answer);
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

    /// Forgets a login that a member rejected, unless another request has logged in meanwhile.
    fn discard(&self, login: &Login) {
        let mut current = self.login.lock();
        if *current == *login {
            *current = Login::None;
        }
    }

    /// Makes the next member the first one for later requests, unless another one already is.
    fn skip(&self, place: usize) {
        let next = (place + 1) % self.members.len().max(1);
        self.current.compare_exchange(place, next, Ordering::Relaxed, Ordering::Relaxed).ok();
    }

    /// Returns the current login, or a new one if a member has rejected the last.
    async fn login(&self, member: &Member) -> Result<Login, Status> {
        let known = self.login.lock().clone();
        let Some(user) = self.user.clone().filter(|_| known == Login::None) else { return Ok(known) };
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
            // An error of the second login must not abandon a first one that is only slow.
            Ok(login) = Box::pin(hedged) => Ok(login),
        }
    }

    /// Logs in once the permit is free. The login outlives the request that started it.
    async fn login_with(&self, member: &Member, user: User, permit: &LoginPermit) -> Result<Login, Status> {
        let (permit, current) = (Arc::clone(permit), Arc::clone(&self.login));
        let ((client, runtime), (mut sender, result)) = (member.connection().clone(), oneshot::channel());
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
        (!failures.is_empty()).then(|| failures.join("; "))
    }

    /// Whether requests use the token of an earlier login.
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

/// The outcome of a request with this status, or without an answer in time. A member that cannot serve is logged.
fn outcome_at(member: &Member, status: Option<&Status>, summary: RequestSummary) -> Outcome {
    let outcome = status.map_or(Outcome::Unknown, |status| outcome(status, summary));
    if matches!(outcome, Outcome::Unknown | Outcome::NotDone(_)) {
        member.failed(status);
    }
    outcome
}

/// The metadata of a request.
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
