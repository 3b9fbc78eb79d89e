//! Registries with one injected fault each, which the conformance claims must detect. This shows that every
//! family of claims can fail.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};

use dunlin_registry::conformance::{self, CLAIMS};
use dunlin_registry::limits::VALUE_LEN_MAX;
use dunlin_registry::store::{
    Answer, Answered, Event, EventKind, KeyRange, KeyValue, Operation, RangeAnswer, StoreError, Txn,
    TxnAnswer, TxnOperation, TxnStep,
};
use dunlin_registry::{Consistency, MemoryRegistry, Registry, RegistryError, Watch, WatchSource};
use futures_util::future::BoxFuture;

/// An injected fault.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Fault {
    RepeatsPuts,
    LosesPuts,
    IgnoresLimits,
    HidesTruncation,
    ReversesRanges,
    ReadsStaleEntries,
    TearsTransactions,
    SwapsBranches,
    AcceptsUnknownComparisons,
    AcceptsUnknownLeases,
    ExtendsLeases,
    KeepsKeysOfEndedLeases,
    IgnoresKeepAlive,
    LosesEvents,
    RepeatsEvents,
    SkipsFirstEvents,
    IgnoresWatchRange,
    HidesDeletes,
    WaitsForUnreachedRevisions,
    EndsLongBacklogs,
    ShowsDeletedEntries,
    BlocksWithManyWatches,
    RejectsWithOtherErrors,
}

use Fault::*;

/// The faults, each with a family of claims that must detect it.
const FAULTS: [(Fault, &str); 23] = [
    (RepeatsPuts, "keys/"),
    (LosesPuts, "many/"),
    (IgnoresLimits, "ranges/"),
    (HidesTruncation, "ranges/"),
    (ReversesRanges, "ranges/"),
    (ReadsStaleEntries, "keys/"),
    (TearsTransactions, "txns/"),
    (SwapsBranches, "txns/"),
    (AcceptsUnknownComparisons, "txns/"),
    (AcceptsUnknownLeases, "leases/"),
    (ExtendsLeases, "leases/"),
    (KeepsKeysOfEndedLeases, "leases/"),
    (IgnoresKeepAlive, "leases/"),
    (LosesEvents, "watches/"),
    (RepeatsEvents, "watches/"),
    (SkipsFirstEvents, "watches/"),
    (IgnoresWatchRange, "watches/"),
    (HidesDeletes, "watches/"),
    (WaitsForUnreachedRevisions, "watches/a watch from a revision of the future"),
    (EndsLongBacklogs, "watches/a slow watch"),
    (ShowsDeletedEntries, "locks/a client whose lease ends"),
    (BlocksWithManyWatches, "many/commands do not wait"),
    (RejectsWithOtherErrors, "refusals/"),
];

#[derive(Debug, Clone)]
struct FaultyRegistry {
    fault: Fault,
    right: MemoryRegistry,
    count: Arc<AtomicU64>,
    /// The entries of earlier reads.
    read: Arc<Mutex<Vec<KeyValue>>>,
    /// The number of open watches, which is the number of clones.
    watches: Arc<()>,
}

impl FaultyRegistry {
    fn is_due(&self, every: u64) -> bool {
        self.count.fetch_add(1, Ordering::Relaxed) % every == every - 1
    }

    async fn execute_faulty(&self, operation: Operation) -> Result<Answered, RegistryError> {
        let execute = |operation| self.right.execute(operation);
        match (self.fault, operation) {
            (BlocksWithManyWatches, _) if Arc::strong_count(&self.watches) > 200 => {
                Err(RegistryError::TimedOut)
            }
            (RepeatsPuts, put @ Operation::Put(_)) => {
                execute(put.clone()).await?;
                execute(put).await
            }
            (LosesPuts, Operation::Put(put)) if self.is_due(100) => {
                let revision = execute(Operation::Delete(KeyRange::key("none"))).await?.revision + 1;
                Ok(Answered { revision, answer: Some(Answer::Put(put.value.is_empty())) })
            }
            (AcceptsUnknownLeases, Operation::Put(put)) => {
                execute(Operation::Put(dunlin_registry::store::Put { lease: 0, ..put })).await
            }
            (ExtendsLeases, Operation::LeaseGrant(mut grant)) => {
                if grant.ttl_ms != 0 && grant.ttl_ms < 60_000 && grant.ttl_ms >= 1_000 {
                    grant.ttl_ms = 86_400_000;
                }
                execute(Operation::LeaseGrant(grant)).await
            }
            (KeepsKeysOfEndedLeases, Operation::LeaseRevoke(revoke)) => {
                let response = Some(Answer::Lease(revoke.lease));
                Ok(Answered { revision: 1, answer: response })
            }
            (IgnoresKeepAlive, Operation::LeaseKeepAlive(lease)) => {
                Ok(Answered { revision: 1, answer: Some(Answer::Lease(lease)) })
            }
            (_, Operation::Txn(txn)) => self.transact_faulty(txn).await,
            (RejectsWithOtherErrors, operation) => execute(operation).await.map_err(|error| match error {
                RegistryError::Store(StoreError::LeaseUnknown { .. }) => RegistryError::TimedOut,
                error => error,
            }),
            (_, operation) => execute(operation).await,
        }
    }

    async fn transact_faulty(&self, mut txn: Txn) -> Result<Answered, RegistryError> {
        let execute = |operation| self.right.execute(operation);
        match self.fault {
            SwapsBranches => std::mem::swap(&mut txn.then, &mut txn.otherwise),
            AcceptsUnknownComparisons => {
                txn.compares.retain(|compare| compare.compared.is_some() && compare.relation < 4);
            }
            TearsTransactions if txn.compares.is_empty() => return self.execute_separately(txn.then).await,
            _ => {}
        }
        execute(Operation::Txn(txn)).await
    }

    /// Executes the operations of a transaction one after another.
    async fn execute_separately(&self, operations: Vec<TxnOperation>) -> Result<Answered, RegistryError> {
        let mut steps = Vec::new();
        let mut revision = 1;
        for TxnOperation { step } in operations {
            let operation = match step {
                Some(TxnStep::Put(put)) => Operation::Put(put),
                Some(TxnStep::Delete(range)) => Operation::Delete(range),
                step => Operation::Txn(Txn { then: vec![TxnOperation { step }], ..Txn::default() }),
            };
            let done = self.right.execute(operation).await?;
            revision = done.revision;
            steps.push(match done.answer {
                Some(Answer::Txn(mut response)) => response.steps.remove(0),
                _ => done,
            });
        }
        let response = Some(Answer::Txn(TxnAnswer { has_held: true, steps }));
        Ok(Answered { revision, answer: response })
    }

    async fn range_faulty(
        &self,
        range: KeyRange,
        limit: u64,
        consistency: Consistency,
    ) -> Result<(RangeAnswer, u64), RegistryError> {
        let limit = if self.fault == IgnoresLimits { 0 } else { limit };
        let (mut response, revision) = self.right.range(range, limit, consistency).await?;
        match self.fault {
            HidesTruncation => response.has_more = false,
            ReversesRanges => response.entries.reverse(),
            ReadsStaleEntries if self.is_due(3) => response.entries.clear(),
            _ => {}
        }
        Ok((response, revision))
    }
}

impl Registry for FaultyRegistry {
    fn execute(&self, operation: Operation) -> BoxFuture<'_, Result<Answered, RegistryError>> {
        Box::pin(self.execute_faulty(operation))
    }

    fn range(
        &self,
        range: KeyRange,
        limit: u64,
        consistency: Consistency,
    ) -> BoxFuture<'_, Result<(RangeAnswer, u64), RegistryError>> {
        Box::pin(self.range_faulty(range, limit, consistency))
    }

    fn newest(
        &self,
        range: KeyRange,
        created_max: u64,
        limit: u64,
    ) -> BoxFuture<'_, Result<(RangeAnswer, u64), RegistryError>> {
        Box::pin(async move {
            let (mut response, revision) = self.right.newest(range, created_max, limit).await?;
            if self.fault == ShowsDeletedEntries {
                let mut read = self.read.lock().unwrap();
                let is_own = |entry: &KeyValue| entry.create_revision == created_max;
                if !response.entries.iter().any(is_own)
                    && let Some(own) = read.iter().find(|entry| is_own(entry))
                {
                    response.entries.insert(0, own.clone());
                }
                read.extend(response.entries.iter().cloned());
            }
            Ok((response, revision))
        })
    }

    fn watch(&self, range: KeyRange, from_revision: u64) -> BoxFuture<'_, Result<Watch, RegistryError>> {
        Box::pin(async move {
            let range = if self.fault == IgnoresWatchRange { KeyRange::all() } else { range };
            let from = match (self.fault, from_revision) {
                (SkipsFirstEvents, 1..) => from_revision + 1,
                _ => from_revision,
            };
            let watch = self.right.watch(range, from).await?;
            let next = watch.resume_revision();
            let place = self.watches.clone();
            Ok(Watch::new(Box::new(FaultySource { wrong: self.clone(), watch, _place: place }), next))
        })
    }
}

#[derive(Debug)]
struct FaultySource {
    wrong: FaultyRegistry,
    watch: Watch,
    _place: Arc<()>,
}

impl WatchSource for FaultySource {
    fn next_events(&mut self) -> BoxFuture<'_, Result<(Vec<Event>, u64), RegistryError>> {
        Box::pin(async {
            let event = match self.watch.next().await {
                Err(RegistryError::Compacted(_)) if self.wrong.fault == WaitsForUnreachedRevisions => {
                    std::future::pending().await
                }
                event => event?,
            };
            let next = self.watch.resume_revision();
            let events = match self.wrong.fault {
                LosesEvents if self.wrong.is_due(10) => vec![],
                RepeatsEvents if self.wrong.is_due(10) => vec![event.clone(), event],
                EndsLongBacklogs if event.entry.value.len() == VALUE_LEN_MAX && self.wrong.is_due(10) => {
                    return Err(RegistryError::NoAnswer);
                }
                HidesDeletes if event.kind == EventKind::Delete => vec![],
                _ => vec![event],
            };
            Ok((events, next))
        })
    }
}

#[tokio::test(start_paused = true)]
#[ignore = "slow: runs in CI"]
async fn each_fault_is_detected_by_a_claim_of_its_family() {
    for (fault, family) in FAULTS {
        let right = MemoryRegistry::new();
        let wrong = FaultyRegistry {
            fault,
            right,
            count: Arc::default(),
            read: Arc::default(),
            watches: Arc::default(),
        };
        let findings = conformance::run(Arc::new(wrong.clone()), Arc::new(wrong)).await;
        let found = findings.iter().filter(|finding| finding.violation.is_some());
        let found: Vec<&str> = found.map(|finding| finding.claim).collect();
        assert!(found.iter().any(|claim| claim.starts_with(family)), "{fault:?} is found by {found:?}");
    }
}

#[test]
fn names_of_claims_are_unique_and_begin_with_a_family() {
    let mut names: Vec<&str> = CLAIMS.iter().map(|(name, _)| *name).collect();
    assert!(names.iter().all(|name| name.split_once('/').is_some()));
    names.sort_unstable();
    names.dedup();
    assert_eq!(names.len(), CLAIMS.len());
}
