//! A claim's environment: two registry handles, a key prefix, and request shorthands.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use tokio::time::Instant;

use super::violation::{Done, Violation, same, soon};
use crate::registry::{Consistency, Registry, RegistryExt as _};
use crate::store::{
    Answer, Answered, Event, EventKind, KeyRange, KeyValue, Operation, Put, TxnOperation, TxnStep,
};
use crate::watch::Watch;

/// A claim's environment: two handles to the same registry, and a unique key prefix.
#[derive(Debug, Clone)]
pub struct Place {
    pub(super) one: Arc<dyn Registry>,
    pub(super) other: Arc<dyn Registry>,
    prefix: String,
}

impl Place {
    /// Creates the environment for one claim.
    #[must_use]
    pub fn new(one: Arc<dyn Registry>, other: Arc<dyn Registry>) -> Self {
        // Random, since the store may contain keys from a previous run.
        Self { one, other, prefix: format!("conformance/{:016x}/", fastrand::u64(..)) }
    }

    /// Returns a key under this claim's prefix.
    pub(super) fn key(&self, name: &str) -> Bytes {
        format!("{}{name}", self.prefix).into()
    }

    /// The range covering all of this claim's keys.
    pub(super) fn all(&self) -> KeyRange {
        KeyRange::prefix(self.prefix.clone())
    }

    /// The name of a key without the prefix.
    pub(super) fn name(&self, key: &[u8]) -> String {
        let name = key.strip_prefix(self.prefix.as_bytes()).unwrap_or(key);
        String::from_utf8_lossy(name).into_owned()
    }

    pub(super) fn put_of(&self, name: &str, value: &str, lease: u64) -> Put {
        Put { key: self.key(name), value: value.to_owned().into(), lease }
    }

    pub(super) fn put_step(&self, name: &str, value: &str) -> TxnOperation {
        TxnStep::Put(self.put_of(name, value, 0)).into()
    }

    /// Puts a key. Returns its revision.
    pub(super) async fn put(&self, name: &str, value: &str) -> Result<u64, Violation> {
        self.put_leased(name, value, 0).await
    }

    pub(super) async fn put_leased(&self, name: &str, value: &str, lease: u64) -> Result<u64, Violation> {
        self.one.put(self.key(name), value.to_owned(), lease).await.done("a put")
    }

    /// Executes a command that must succeed.
    pub(super) async fn execute(&self, operation: Operation) -> Result<Answered, Violation> {
        self.one.execute(operation).await.done("a command")
    }

    /// Grants a lease.
    pub(super) async fn lease(&self, ttl: Duration) -> Result<u64, Violation> {
        self.one.grant_lease(ttl).await.done("the grant of a lease")
    }

    /// Puts a key under a new lease. Returns the lease, the time just before it was requested, and the put's
    /// revision.
    pub(super) async fn put_briefly(
        &self,
        name: &str,
        ttl: Duration,
    ) -> Result<(u64, Instant, u64), Violation> {
        loop {
            let begin = Instant::now();
            let lease = self.lease(ttl).await?;
            let put = self.one.put(self.key(name), "", lease).await;
            // On a busy machine the lease may expire before the put.
            if put.is_ok() || begin.elapsed() < ttl {
                return Ok((lease, begin, put.done("a put")?));
            }
        }
    }

    /// Reads a key, linearizably.
    pub(super) async fn get(&self, name: &str) -> Result<Option<KeyValue>, Violation> {
        self.one.get(self.key(name), Consistency::Linearizable).await.done("a read")
    }

    /// Reads a key that must exist.
    pub(super) async fn must_get(&self, name: &str) -> Result<KeyValue, Violation> {
        self.get(name).await?.ok_or(Violation::DoesNotHold { what: "a key that was put exists" })
    }

    /// Checks that exactly these keys exist under the claim's prefix.
    pub(super) async fn must_have(&self, what: &'static str, names: &[&str]) -> Result<(), Violation> {
        let (response, _) =
            self.other.range(self.all(), 0, Consistency::Linearizable).await.done("a read of a range")?;
        let seen: Vec<String> = response.entries.iter().map(|entry| self.name(&entry.key)).collect();
        same(what, seen, names.iter().map(|&name| name.to_owned()).collect())
    }

    /// Watches all of the claim's keys through the other handle.
    pub(super) async fn watch(&self, from_revision: u64) -> Result<Watch, Violation> {
        self.other.watch(self.all(), from_revision).await.done("the beginning of a watch")
    }

    /// Returns the kind, key name and revision of the watch's next event.
    pub(super) async fn next(&self, watch: &mut Watch) -> Result<(EventKind, String, u64), Violation> {
        let event = next(watch).await?;
        Ok((event.kind, self.name(&event.entry.key), event.revision()))
    }
}

/// The next event of a watch, which must arrive soon.
pub(super) async fn next(watch: &mut Watch) -> Result<Event, Violation> {
    soon("an event of a watch", watch.next()).await?.done("a watch")
}

/// Extracts the results of a transaction's steps.
pub(super) fn responses(steps: Vec<Answered>) -> Vec<Option<Answer>> {
    steps.into_iter().map(|step| step.answer).collect()
}
