//! The registry's gRPC client. Fails over to the next member when one doesn't respond.

use std::collections::BTreeSet;
use std::error::Error as _;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::time::Duration;

use dunlin_net::masked_url;
use futures_util::future::{BoxFuture, select_ok};
use hyper_util::client::legacy::connect::HttpConnector;
use hyper_util::rt::TokioIo;
use parking_lot::Mutex;
use tokio::sync::Semaphore;
use tokio::time::{Instant, sleep, timeout_at};
use tonic::transport::{Channel, Endpoint};
use tonic::{Code, Response, Status};
use tower::ServiceExt as _;

use super::COMPACTED_REVISION;
use super::group::{ClientGroup, group_in};
use super::lanes::{Client, Lane, Lanes};
use super::late_flush::LateFlush;
use super::messages::{RangeRequest, RangeResponse, StatusRequest, StatusResponse};
use crate::error::RegistryError;
use crate::limits::{KEEP_ALIVE, REMOTE_PAUSE, REMOTE_WATCHES_MAX, REQUEST_TIMEOUT, TIMEOUT_MAX};
use crate::nodes::{PROTOCOL, ProtocolMismatch};
use crate::numbers::Numbers;
use crate::registry::{Consistency, Registry};
use crate::store::{Answered, Compacted, KeyRange, Operation, RangeAnswer, Revision};
use crate::watch::Watch;

/// Why a client cannot be created.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum RemoteError {
    /// The URL of a member is invalid.
    #[error("invalid registry member URL: {url}")]
    Url {
        /// The URL, with secrets redacted.
        url: String,
        /// The underlying error.
        source: tonic::transport::Error,
    },
    /// The list of members is empty.
    #[error("no registry member is configured")]
    Nobody,
}

/// A registry client. Clones share connections and state.
///
/// Each request goes to one member. If that member has no leader, is overloaded or unreachable, or doesn't
/// respond within its share of the timeout, the client tries the next, until the request times out. Commands
/// carry sequence numbers, so a command that reaches two members is applied only once.
#[derive(Debug, Clone)]
pub struct RemoteRegistry {
    members: Arc<[Lanes]>,
    /// Index into `members` of the last member to respond.
    current: Arc<AtomicUsize>,
    numbers: Arc<Numbers>,
    /// Permits for watches.
    watches: Arc<Semaphore>,
    timeout: Duration,
    group: ClientGroup,
    /// See [`Registry::last_failure`].
    last_failure: Arc<Mutex<Option<String>>>,
}

/// A connection to a member failed.
#[derive(Debug, thiserror::Error)]
#[error("no connection to {url}")]
struct Unconnected {
    url: String,
    source: Box<dyn std::error::Error + Send + Sync>,
}

impl RemoteRegistry {
    /// Creates a client for the members at the given `http://host:port` URLs. Connections are opened lazily.
    ///
    /// # Errors
    ///
    /// [`RemoteError::Url`] and [`RemoteError::Nobody`].
    pub fn new<'a>(urls: impl IntoIterator<Item = &'a str>) -> Result<Self, RemoteError> {
        let endpoint = |url: &str| {
            let endpoint = Endpoint::from_shared(url.to_owned())
                .map_err(|source| RemoteError::Url { url: masked_url(url), source })?;
            // A watch may be idle for a long time, and must notice a member that disappeared without closing
            // the connection.
            let endpoint = endpoint.http2_keep_alive_interval(KEEP_ALIVE).keep_alive_timeout(KEEP_ALIVE);
            Ok(endpoint.connect_timeout(REMOTE_PAUSE * 5))
        };

        let channel = |endpoint: Endpoint| {
            move |lane: Lane| {
                let mut connector = HttpConnector::new();
                connector.set_nodelay(true);
                let url = masked_url(endpoint.uri().to_string().trim_end_matches('/'));
                let connector = connector
                    .map_response(|io| TokioIo::new(LateFlush::new(io.into_inner())))
                    .map_err(move |error| Unconnected { url, source: error.into() });
                lane.set_up(endpoint.clone()).connect_with_connector_lazy(connector)
            }
        };

        let endpoints = urls.into_iter().map(endpoint).collect::<Result<Vec<_>, RemoteError>>()?;
        Self::over_lanes(endpoints.into_iter().map(channel), Arc::default())
    }

    /// Creates a client from one channel per member, for TLS or other custom transports. With a single
    /// connection per member, a large number of watches delays lease renewals. Use
    /// [`over_lanes`](Self::over_lanes) to avoid that.
    ///
    /// # Errors
    ///
    /// [`RemoteError::Nobody`].
    pub fn over(channels: impl IntoIterator<Item = Channel>) -> Result<Self, RemoteError> {
        Self::over_lanes(channels.into_iter().map(|channel| move |_| channel.clone()), Arc::default())
    }

    /// Like [`over`](Self::over), but takes one function per member that opens a channel for each [`Lane`].
    /// `group` shares the group identity with the caller: its numeric value, or 0 while it is unknown.
    ///
    /// # Errors
    ///
    /// [`RemoteError::Nobody`].
    pub fn over_lanes<F: Fn(Lane) -> Channel>(
        members: impl IntoIterator<Item = F>,
        group: Arc<AtomicU64>,
    ) -> Result<Self, RemoteError> {
        let group = ClientGroup(group);
        let members: Arc<[_]> = members.into_iter().map(|open| Lanes::new(open, &group)).collect();
        if members.is_empty() {
            return Err(RemoteError::Nobody);
        }
        let watches = Arc::new(Semaphore::new(REMOTE_WATCHES_MAX));
        let current = Arc::default();
        let numbers = Arc::default();
        let last_failure = Arc::default();
        Ok(Self { members, current, numbers, watches, timeout: REQUEST_TIMEOUT, group, last_failure })
    }

    /// Sets the timeout of each request. [`Duration::MAX`] means no limit.
    #[must_use]
    pub const fn with_timeout(mut self, timeout: Duration) -> Self {
        self.timeout = if timeout.as_secs() < TIMEOUT_MAX.as_secs() { timeout } else { TIMEOUT_MAX };
        self
    }

    /// Fetches a member's status.
    ///
    /// # Errors
    ///
    /// [`RegistryError`].
    ///
    /// # Cancel safety
    ///
    /// Dropping the future cancels the request.
    pub async fn status(&self) -> Result<StatusResponse, RegistryError> {
        let status = |mut member: Client| async move { member.status(StatusRequest::default()).await };
        self.ask(Lane::Requests, status).await
    }

    /// Like [`status`](Self::status), but for a voter that is starting up. Voters still waiting for their
    /// peers also respond.
    ///
    /// # Errors
    ///
    /// [`RegistryError`].
    ///
    /// # Cancel safety
    ///
    /// Dropping the future cancels the request.
    pub async fn status_for_voter(&self) -> Result<StatusResponse, RegistryError> {
        let request = StatusRequest { is_from_voter: true };
        self.ask(Lane::Requests, |mut member: Client| async move { member.status(request).await }).await
    }

    /// Asks all members once, and compares the first response with this release's cluster protocol. Returns
    /// `None` if no member responds.
    ///
    /// # Cancel safety
    ///
    /// Dropping the future cancels the requests.
    pub async fn protocol_mismatch(&self) -> Option<ProtocolMismatch> {
        let ask = |member: &Lanes| {
            let mut member = member.get(Lane::Requests);
            Box::pin(async move { member.status(StatusRequest { is_from_voter: true }).await })
        };
        let asking: Vec<_> = self.members.iter().map(ask).collect();
        let (response, _) = timeout_at(Instant::now() + self.timeout, select_ok(asking)).await.ok()?.ok()?;

        let StatusResponse { id, protocol, .. } = response.into_inner();
        if protocol == PROTOCOL {
            return None;
        }
        Some(ProtocolMismatch { node: format!("voter {id}"), protocol })
    }

    pub(super) const fn group(&self) -> &ClientGroup {
        &self.group
    }

    pub(super) const fn watches(&self) -> &Arc<Semaphore> {
        &self.watches
    }

    /// Index of the member that responded last.
    pub(super) fn current(&self) -> usize {
        self.current.load(Ordering::Relaxed)
    }

    fn range_request(&self) -> RangeRequest {
        RangeRequest { timeout_ms: self.timeout_ms(), ..RangeRequest::default() }
    }

    async fn read(&self, request: &RangeRequest) -> Result<RangeResponse, RegistryError> {
        let read = |mut member: Client| {
            let request = request.clone();
            async move { member.range(request).await }
        };
        self.ask(Lane::Requests, read).await
    }

    /// Number of configured members.
    pub(super) fn voters(&self) -> usize {
        self.members.len()
    }

    /// The request timeout.
    pub(super) const fn timeout(&self) -> Duration {
        self.timeout
    }

    pub(super) fn timeout_ms(&self) -> u64 {
        u64::try_from(self.timeout.as_millis()).unwrap_or(u64::MAX)
    }

    /// Makes later requests start with the next member, if they would otherwise start with the one at
    /// `place`.
    pub(super) fn skip_member(&self, place: usize) {
        let next = (place + 1) % self.members.len();
        self.current.compare_exchange(place, next, Ordering::Relaxed, Ordering::Relaxed).ok();
    }

    /// Tries a request on each member in turn, starting with the last one to respond. Each gets an equal
    /// share of the timeout, so a hung member can't cost the caller the lease it is renewing.
    pub(super) async fn ask<T, Fut>(
        &self,
        lane: Lane,
        request: impl Fn(Client) -> Fut,
    ) -> Result<T, RegistryError>
    where
        Fut: Future<Output = Result<Response<T>, Status>>,
    {
        let members = u32::try_from(self.members.len()).unwrap_or(u32::MAX);
        self.ask_each(lane, self.timeout / members, request).await
    }

    /// Like [`ask`](Self::ask), but with an explicit per-member timeout.
    pub(super) async fn ask_each<T, Fut>(
        &self,
        lane: Lane,
        share: Duration,
        request: impl Fn(Client) -> Fut,
    ) -> Result<T, RegistryError>
    where
        Fut: Future<Output = Result<Response<T>, Status>>,
    {
        let deadline = Instant::now() + self.timeout;
        let mut others = BTreeSet::new();
        let mut has_reason = false;
        let begin = self.current.load(Ordering::Relaxed);

        for turn in begin.. {
            let place = turn % self.members.len();
            let Some(member) = self.members.get(place).map(|member| member.get(lane)) else { break };
            match timeout_at(deadline.min(Instant::now() + share), request(member)).await {
                Ok(Ok(response)) => {
                    self.current.store(place, Ordering::Relaxed);
                    return Ok(response.into_inner());
                }
                Ok(Err(status)) if group_in(status.metadata()).is_some() => {
                    others.insert(place);
                    // A single member may be misconfigured, so trust the group that the majority reports.
                    let has_changed = others.len() > self.members.len() / 2;
                    if has_changed && let Some(group) = group_in(status.metadata()) {
                        self.group.change(group);
                    }
                    self.note_failure(reason(&status));
                    has_reason = true;
                }
                Ok(Err(status)) if is_transient(status.code()) => {
                    self.note_failure(reason(&status));
                    has_reason = true;
                }
                Ok(Err(status)) => return Err(rejection(&status)),
                Err(_) => {
                    // The last member may have had almost no time to respond, so an earlier reason is more
                    // useful.
                    if !has_reason {
                        self.note_failure(format!("no response within {share:?}"));
                    }
                    // Later requests should not wait for it again.
                    self.skip_member(place);
                    if Instant::now() >= deadline {
                        break;
                    }
                }
            }

            // Give the members time to recover after each round.
            let is_around = (turn + 1 - begin).is_multiple_of(self.members.len());
            if is_around && timeout_at(deadline, sleep(REMOTE_PAUSE)).await.is_err() {
                break;
            }
        }

        tracing::debug!(reason = self.last_failure(), "registry request timed out");
        Err(RegistryError::TimedOut)
    }

    /// Records why a member failed. This happens immediately, since the caller may drop the request before it
    /// times out.
    fn note_failure(&self, reason: String) {
        *self.last_failure.lock() = Some(reason);
    }
}

/// Describes in one line why a member didn't respond, omitting text duplicated in library errors.
fn reason(status: &Status) -> String {
    let sources = std::iter::successors(status.source(), |error| (*error).source());
    let mut parts = vec![status.message().to_owned()];
    for text in sources.map(ToString::to_string).filter(|text| text != "transport error") {
        if parts.iter().all(|part| !part.contains(&text)) {
            parts.push(text);
        }
    }
    parts.join(": ")
}

/// Whether another member, or the same one later, may accept the request.
pub(super) const fn is_transient(code: Code) -> bool {
    matches!(
        code,
        Code::Unavailable
            | Code::ResourceExhausted
            | Code::DeadlineExceeded
            | Code::Cancelled
            | Code::Unknown
    )
}

/// Converts a status that any other member would return as well.
pub(super) fn rejection(status: &Status) -> RegistryError {
    let compacted =
        status.metadata().get(COMPACTED_REVISION).and_then(|value| value.to_str().ok()?.parse().ok());
    match compacted {
        Some(compacted) => RegistryError::Compacted(Compacted { compacted }),
        None => RegistryError::Refused { reason: status.message().to_owned() },
    }
}

impl Registry for RemoteRegistry {
    fn execute(&self, operation: Operation) -> BoxFuture<'_, Result<Answered, RegistryError>> {
        Box::pin(self.numbers.execute(self, operation))
    }

    fn range(
        &self,
        range: KeyRange,
        limit: u64,
        consistency: Consistency,
    ) -> BoxFuture<'_, Result<(RangeAnswer, u64), RegistryError>> {
        let is_stale = consistency == Consistency::Stale;
        let request = RangeRequest { range, limit, is_stale, ..self.range_request() };
        Box::pin(async move {
            let read = self.read(&request).await?;
            Ok((RangeAnswer { entries: read.entries, has_more: read.has_more }, read.revision))
        })
    }

    fn newest(
        &self,
        range: KeyRange,
        created_max: Revision,
        limit: u64,
    ) -> BoxFuture<'_, Result<(RangeAnswer, u64), RegistryError>> {
        let request = RangeRequest { range, created_max, newest_max: limit, ..self.range_request() };
        Box::pin(async move {
            let read = self.read(&request).await?;
            Ok((RangeAnswer { entries: read.entries, has_more: read.has_more }, read.revision))
        })
    }

    fn watch(&self, range: KeyRange, from_revision: Revision) -> BoxFuture<'_, Result<Watch, RegistryError>> {
        Box::pin(self.begin_watch(range, from_revision))
    }

    fn last_failure(&self) -> Option<String> {
        self.last_failure.lock().clone()
    }
}
