//! A registry backed by an etcd cluster.

use std::path::PathBuf;
use std::sync::{Arc, Once};
use std::time::Duration;

use bytes::Bytes;
use dunlin_files::UsedCertificate;
use dunlin_net::masked_url;
use dunlin_registry::limits::{COMMAND_LEN_MAX, TIMEOUT_MAX};
use dunlin_registry::store::{
    Answer, Answered, KeyRange, LeaseGrant, LeaseRevoke, Operation, Put, RangeAnswer, StoreError, Txn,
    TxnStep,
};
use dunlin_registry::{Consistency, Registry, RegistryError, Watch};
use futures_util::future::BoxFuture;
use tonic::transport::Endpoint;
use tonic::{Code, Status};

use crate::client::Etcd;
use crate::cluster::{Cluster, RequestOptions};
use crate::error::EtcdError;
use crate::limits::{PAUSE, RANGE_STEPS, REQUEST_TIMEOUT};
use crate::member::configure;
use crate::messages::{LeaseGrantRequest, LeaseRequest, RangeRequest};
use crate::outcome::RequestSummary;
use crate::store::StoreHeader;
use crate::tls::{Connector, EtcdTls};
use crate::translate::{KeyMapping, revision, signed, ttl_s, unsigned, within};
use crate::user::User;
use crate::watch::EtcdSource;

/// The default key prefix.
pub const PREFIX: &str = "/dunlin/";

/// Checks the URL of a member without connecting to it.
///
/// # Errors
///
/// [`EtcdError::Url`].
pub fn check_url(url: &str) -> Result<(), EtcdError> {
    endpoint(url).map(drop)
}

fn endpoint(url: &str) -> Result<Endpoint, EtcdError> {
    let endpoint = Endpoint::from_shared(url.to_owned());
    endpoint.map(configure).map_err(|source| EtcdError::Url { url: masked_url(url), source })
}

/// A registry backed by an etcd cluster. Clones share the same client.
///
/// Each request goes to one member. If that member has no leader, is overloaded or doesn't respond, the
/// client tries the next, until the request times out. etcd has no sequence numbers for commands, so a
/// command with an unknown outcome is not retried, and immediately fails with [`RegistryError::TimedOut`].
/// All keys live under a prefix, so the cluster can be shared with other applications.
#[derive(Debug, Clone)]
pub struct EtcdRegistry {
    cluster: Arc<Cluster>,
    endpoints: Vec<Endpoint>,
    user: Option<User>,
    tls: Option<Connector>,
    names: KeyMapping,
    timeout: Duration,
    /// Ensures that the warning about extended leases is only logged once.
    extended_lease: Arc<Once>,
}

impl EtcdRegistry {
    /// Creates a client for the members at the given `http://host:port` URLs. It connects on the first
    /// request.
    ///
    /// # Errors
    ///
    /// [`EtcdError::Url`] and [`EtcdError::Nobody`].
    ///
    /// # Panics
    ///
    /// Panics if called outside a tokio runtime.
    pub fn new<'a>(urls: impl IntoIterator<Item = &'a str>) -> Result<Self, EtcdError> {
        let endpoints: Vec<Endpoint> = urls.into_iter().map(endpoint).collect::<Result<_, EtcdError>>()?;
        if endpoints.is_empty() {
            return Err(EtcdError::Nobody);
        }
        let names = KeyMapping::under(PREFIX.into()).ok_or(EtcdError::PrefixEmpty)?;
        let cluster = Arc::new(Cluster::of(&endpoints, None, None));
        Ok(Self {
            cluster,
            endpoints,
            user: None,
            tls: None,
            names,
            timeout: REQUEST_TIMEOUT,
            extended_lease: Arc::new(Once::new()),
        })
    }

    /// Sets the timeout of each request. [`Duration::MAX`] means no limit.
    #[must_use]
    pub const fn with_timeout(mut self, timeout: Duration) -> Self {
        self.timeout = if timeout.as_secs() < TIMEOUT_MAX.as_secs() { timeout } else { TIMEOUT_MAX };
        self
    }

    /// Sets the key prefix. Defaults to `/dunlin/`.
    ///
    /// # Errors
    ///
    /// [`EtcdError::PrefixEmpty`].
    pub fn with_prefix(mut self, prefix: impl Into<Bytes>) -> Result<Self, EtcdError> {
        self.names = KeyMapping::under(prefix.into()).ok_or(EtcdError::PrefixEmpty)?;
        Ok(self)
    }

    /// Authenticates as the given etcd user, using new connections. The user needs read and write access to
    /// all keys under the prefix.
    #[must_use]
    pub fn with_user(mut self, name: impl Into<String>, password: impl Into<String>) -> Self {
        self.user = Some(User::new(name.into(), password.into()));
        self.connected_anew()
    }

    /// Like [`with_user`](Self::with_user), but takes the password from a file. The file is read for each
    /// login, so you can change the password without a restart.
    ///
    /// # Errors
    ///
    /// [`EtcdError::File`].
    pub fn with_password_file(
        mut self,
        name: impl Into<String>,
        path: impl Into<PathBuf>,
    ) -> Result<Self, EtcdError> {
        self.user = Some(User::with_file(name.into(), path.into())?);
        Ok(self.connected_anew())
    }

    /// Uses TLS with the certificates in these files for members whose URL starts with `https://`.
    ///
    /// # Errors
    ///
    /// [`EtcdError::File`] and [`EtcdError::Certificates`].
    pub fn with_tls_files(mut self, files: EtcdTls) -> Result<Self, EtcdError> {
        self.tls = Some(Connector::new(files)?);
        Ok(self.connected_anew())
    }

    /// Connects over TLS. All URLs must be `https://host:port`.
    ///
    /// # Errors
    ///
    /// [`EtcdError::Tls`].
    #[cfg(feature = "tls")]
    pub fn with_tls(mut self, config: &tonic::transport::ClientTlsConfig) -> Result<Self, EtcdError> {
        let secure = |endpoint: Endpoint| endpoint.tls_config(config.clone());
        let endpoints = self.endpoints.into_iter().map(secure).collect::<Result<_, _>>();
        self.endpoints = endpoints.map_err(|source| EtcdError::Tls { source })?;
        self.tls = None;
        Ok(self.connected_anew())
    }

    fn connected_anew(mut self) -> Self {
        self.cluster = Arc::new(Cluster::of(&self.endpoints, self.user.clone(), self.tls.as_ref()));
        self
    }

    pub(crate) const fn cluster(&self) -> &Arc<Cluster> {
        &self.cluster
    }

    pub(crate) const fn names(&self) -> &KeyMapping {
        &self.names
    }

    /// Options for a read, which can be retried.
    pub(crate) fn reading(&self, needs_leader: bool) -> RequestOptions {
        RequestOptions {
            timeout: self.timeout,
            is_repeatable: true,
            needs_leader,
            summary: RequestSummary::default(),
        }
    }

    /// Options for a command, which is executed at most once.
    const fn commanding(&self, summary: RequestSummary) -> RequestOptions {
        RequestOptions { timeout: self.timeout, is_repeatable: false, needs_leader: true, summary }
    }

    /// A linearizable read that finds nothing, because no key has an empty name.
    pub(crate) fn empty_read(&self) -> RangeRequest {
        self.names.read(&KeyRange::key(""), 1, false)
    }

    /// Identity and revision of the cluster's current store.
    pub(crate) async fn store(&self) -> Result<StoreHeader, RegistryError> {
        let nothing = self.empty_read();
        let read = |mut member: Etcd| {
            let nothing = nothing.clone();
            async move { member.store(nothing).await }
        };
        self.cluster.ask(self.reading(true), read).await?.header.ok_or(RegistryError::NoAnswer)
    }

    async fn execute_once(&self, operation: Operation) -> Result<Answered, RegistryError> {
        operation.check()?;
        let len = operation.encoded_len();
        if len > COMMAND_LEN_MAX {
            return Err(RegistryError::TooLarge { len, len_max: COMMAND_LEN_MAX });
        }
        match operation {
            Operation::Put(put) => self.put(&put, len).await,
            Operation::Delete(range) => self.delete(&range, len).await,
            Operation::Txn(txn) => self.transact(&txn, len).await,
            Operation::LeaseGrant(grant) => self.grant(grant).await,
            Operation::LeaseRevoke(revoke) => self.revoke(revoke).await,
            Operation::LeaseKeepAlive(lease) => self.keep_alive(lease).await,
        }
    }

    async fn put(&self, put: &Put, len: usize) -> Result<Answered, RegistryError> {
        let request = self.names.put(put);
        let options = self.commanding(RequestSummary { lease: put.lease, len, ..RequestSummary::default() });
        let put = |mut member: Etcd| {
            let request = request.clone();
            async move { member.put(request).await }
        };
        let done = self.cluster.ask(options, put).await?;
        success(revision(done.header), Answer::Put(done.prev_kv.is_some()))
    }

    async fn delete(&self, range: &KeyRange, len: usize) -> Result<Answered, RegistryError> {
        let request = self.names.delete(range);
        let delete = |mut member: Etcd| {
            let request = request.clone();
            async move { member.delete_range(request).await }
        };
        let done = self
            .cluster
            .ask(self.commanding(RequestSummary { len, ..RequestSummary::default() }), delete)
            .await?;
        success(revision(done.header), Answer::Deleted(unsigned(done.deleted)))
    }

    async fn transact(&self, txn: &Txn, len: usize) -> Result<Answered, RegistryError> {
        let request = self.names.txn(txn);
        let operations = txn.compares.len().max(txn.then.len()).max(txn.otherwise.len());
        // etcd doesn't say which lease is unknown, so report the first if there are several.
        let options = self.commanding(RequestSummary { lease: first_lease(txn), operations, len });
        let transact = |mut member: Etcd| {
            let request = request.clone();
            async move { member.txn(request).await }
        };
        let done = self.cluster.ask(options, transact).await?;
        success(revision(done.header), Answer::Txn(self.names.txn_response(txn, done)?))
    }

    async fn grant(&self, grant: LeaseGrant) -> Result<Answered, RegistryError> {
        let LeaseGrant { lease, ttl_ms } = grant;
        let Ok(id) = i64::try_from(lease) else {
            return Err(RegistryError::Refused { reason: "etcd has no such id for a lease".into() });
        };

        let request = LeaseGrantRequest { ttl: ttl_s(ttl_ms), id };
        let options = self.commanding(RequestSummary { lease, ..RequestSummary::default() });
        let grant = |mut member: Etcd| async move { member.lease_grant(request).await };
        let done = self.cluster.ask(options, grant).await?;

        if done.ttl > request.ttl {
            self.extended_lease.call_once(|| {
                tracing::warn!(
                    asked_s = request.ttl,
                    granted_s = done.ttl,
                    "etcd raised a lease's TTL to its minimum, so dead nodes stay listed and keep their \
                     locks for longer; lower etcd's `--election-timeout`"
                );
            });
        }
        success(revision(done.header), Answer::Lease(unsigned(done.id)))
    }

    async fn revoke(&self, revoke: LeaseRevoke) -> Result<Answered, RegistryError> {
        let LeaseRevoke { lease, if_renewed_at } = revoke;
        if if_renewed_at.is_some() {
            let reason = "etcd does not say when a lease was kept alive last".into();
            return Err(RegistryError::Refused { reason });
        }
        let request = LeaseRequest { id: signed(lease) };
        let options = self.commanding(RequestSummary { lease, ..RequestSummary::default() });
        let revoke = |mut member: Etcd| async move { member.lease_revoke(request).await };
        let done = self.cluster.ask(options, revoke).await?;
        success(revision(done.header), Answer::Lease(lease))
    }

    /// Renews a lease. Renewals are idempotent, so the request is retried until it succeeds.
    async fn keep_alive(&self, lease: u64) -> Result<Answered, RegistryError> {
        let request = LeaseRequest { id: signed(lease) };
        let keep = |mut member: Etcd| async move { member.lease_keep_alive(request).await };
        let options = RequestOptions {
            is_repeatable: true,
            ..self.commanding(RequestSummary { lease, ..RequestSummary::default() })
        };
        let mut done = self.cluster.ask(options, keep).await?;
        if done.ttl <= 0 {
            // Renewals bypass etcd's log, so a busy cluster may not see a lease that it has just granted.
            tokio::time::sleep(PAUSE).await;
            done = self.cluster.ask(options, keep).await?;
        }
        if done.ttl <= 0 {
            return Err(StoreError::LeaseUnknown { lease }.into());
        }
        success(revision(done.header), Answer::Lease(lease))
    }

    /// The error for a full store, with its size if a member reports it.
    async fn full(&self) -> StoreError {
        let status = |mut member: Etcd| async move { member.status().await };
        let reported = self.cluster.ask(self.reading(false), status).await.unwrap_or_default();
        let len = |len: i64| usize::try_from(len).unwrap_or_default();
        StoreError::Full { len: len(reported.db_size), len_max: len(reported.db_size_quota) }
    }

    async fn read(
        &self,
        range: &KeyRange,
        limit: u64,
        is_stale: bool,
    ) -> Result<(RangeAnswer, u64), RegistryError> {
        let mut steps = RANGE_STEPS.into_iter().map(|step| step.min(within(limit))).peekable();
        while let Some(limit) = steps.next() {
            let request = self.names.read(range, limit, is_stale);
            let is_last = steps.peek().is_none();
            let read = |mut member: Etcd| {
                let request = request.clone();
                async move {
                    match member.range(request).await {
                        Ok(read) => Ok(Some(read)),
                        Err(status) if is_too_long(&status) && !is_last => Ok(None),
                        Err(status) => Err(status),
                    }
                }
            };

            if let Some(read) = self.cluster.ask(self.reading(!is_stale), read).await? {
                let revision = revision(read.header);
                return Ok((self.names.range_response(read)?, revision));
            }
        }
        Err(RegistryError::NoAnswer)
    }
}

impl Registry for EtcdRegistry {
    fn execute(&self, operation: Operation) -> BoxFuture<'_, Result<Answered, RegistryError>> {
        Box::pin(async move {
            match self.execute_once(operation).await {
                Err(RegistryError::Store(StoreError::Full { .. })) => Err(self.full().await.into()),
                done => done,
            }
        })
    }

    fn range(
        &self,
        range: KeyRange,
        limit: u64,
        consistency: Consistency,
    ) -> BoxFuture<'_, Result<(RangeAnswer, u64), RegistryError>> {
        Box::pin(async move { self.read(&range, limit, consistency == Consistency::Stale).await })
    }

    fn watch(&self, range: KeyRange, from_revision: u64) -> BoxFuture<'_, Result<Watch, RegistryError>> {
        Box::pin(EtcdSource::watch(self.clone(), range, from_revision))
    }

    fn outage_cause(&self) -> Option<String> {
        self.cluster.failures()
    }

    fn certificates(&self) -> Vec<UsedCertificate> {
        self.tls.as_ref().map(Connector::certificates).unwrap_or_default()
    }
}

/// Builds a command's result. Every valid response has a revision.
fn success(revision: u64, response: Answer) -> Result<Answered, RegistryError> {
    if revision == 0 {
        return Err(RegistryError::NoAnswer);
    }
    Ok(Answered { revision, answer: Some(response) })
}

/// Whether a response was too large. No other error uses this code for reads at the current revision.
fn is_too_long(status: &Status) -> bool {
    status.code() == Code::OutOfRange
}

/// The first lease used by a put in the transaction, or 0 if there is none.
fn first_lease(txn: &Txn) -> u64 {
    let operations = txn.then.iter().chain(&txn.otherwise);
    let mut leases = operations.filter_map(|operation| match &operation.step {
        Some(TxnStep::Put(put)) if put.lease != 0 => Some(put.lease),
        _ => None,
    });
    leases.next().unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use tokio::time::Instant;

    use super::*;

    #[tokio::test]
    async fn a_registry_with_the_longest_timeout_can_compute_its_deadlines() {
        let registry = EtcdRegistry::new(["http://127.0.0.1:2379"]).unwrap().with_timeout(Duration::MAX);
        assert!(Instant::now().checked_add(registry.timeout).is_some());
    }
}
