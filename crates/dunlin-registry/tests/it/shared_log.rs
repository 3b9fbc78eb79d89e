//! Registries on a shared log with faults, on paused time.

use std::collections::BTreeSet;
use std::time::Duration;

use bytes::Bytes;
use dunlin_registry::limits::{LOG_STORE_LEN_MAX, VALUE_LEN_MAX};
use dunlin_registry::nodes::{Announced, NodeRecord, NodeState, Nodes};
use dunlin_registry::shared_log::{Entry, MemoryLog, Page, Position, SharedLog, SharedLogError};
use dunlin_registry::store::{Answer, KeyRange, LeaseGrant, Operation, StoreError};
use dunlin_registry::{Consistency, LogRegistry, Registry as _, RegistryError, RegistryExt as _};
use futures_util::future::{BoxFuture, join_all};
use tokio::sync::watch;
use tokio::time::{Instant, sleep};

const TTL: Duration = Duration::from_secs(5);
const OUTAGE: Duration = Duration::from_secs(5 * 60);

#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
enum Fault {
    #[default]
    None,
    /// Exchanges fail immediately.
    Down,
    /// Exchanges time out.
    Silent,
    /// Exchanges wait until the fault ends.
    Frozen,
    /// Exchanges with entries fail, as on a full disk.
    Full,
    /// Some exchanges fail before taking effect, some fail afterward, and some take effect late.
    Cuts,
    Rejected,
}

/// A connection to a log, shared by some of the nodes.
#[derive(Debug, Clone)]
struct Link {
    log: MemoryLog,
    fault: watch::Sender<Fault>,
}

impl Link {
    fn to(log: &MemoryLog) -> Self {
        Self { log: log.clone(), fault: watch::Sender::default() }
    }

    fn registry(&self) -> LogRegistry {
        LogRegistry::new(self.clone())
    }

    fn set(&self, fault: Fault) {
        self.fault.send_replace(fault);
    }
}

impl SharedLog for Link {
    fn exchange(
        &self,
        after: Position,
        entries: Vec<Entry>,
    ) -> BoxFuture<'_, Result<Option<Page>, SharedLogError>> {
        Box::pin(async move {
            let fault = *self.fault.subscribe().wait_for(|fault| *fault != Fault::Frozen).await.unwrap();
            let latency =
                || sleep(Duration::from_millis(if fault == Fault::Cuts { fastrand::u64(..9) } else { 0 }));
            match (fault, fastrand::u8(..16)) {
                (Fault::Rejected, _) => return Err(SharedLogError::Rejected("wrong password".into())),
                (Fault::Silent, _) => sleep(Duration::from_millis(2_400)).await,
                (Fault::Full, _) if !entries.is_empty() => {}
                (Fault::Down, _) | (Fault::Cuts, 0) => {}
                (Fault::Cuts, 1) => drop(self.log.exchange(after, entries).await),
                (Fault::Cuts, 2) => {
                    let log = self.log.clone();
                    tokio::spawn(async move {
                        sleep(Duration::from_millis(fastrand::u64(..2_000))).await;
                        log.exchange(after, entries).await
                    });
                }
                _ => {
                    latency().await;
                    let page = self.log.exchange(after, entries).await;
                    latency().await;
                    return page;
                }
            }
            Err(SharedLogError::Unavailable("connection reset".into()))
        })
    }

    fn load_image(&self) -> BoxFuture<'_, Result<Option<(Position, Bytes)>, SharedLogError>> {
        self.log.load_image()
    }

    fn save_image(&self, at: Position, image: Bytes) -> BoxFuture<'_, Result<(), SharedLogError>> {
        self.log.save_image(at, image)
    }
}

async fn announce(registry: &LogRegistry, id: u64) -> Announced {
    Announced::announce(registry.clone(), NodeRecord { id, ..NodeRecord::default() }, TTL).await.unwrap()
}

async fn ids(log: &MemoryLog) -> BTreeSet<u64> {
    let table = Nodes::read(&LogRegistry::new(log.clone()), Consistency::Stale).await.unwrap();
    table.iter().map(|node| node.id).collect()
}

/// Renews a lease 500 times per round. Returns the highest entry count seen after any round.
async fn renew(log: &MemoryLog, rounds: usize) -> usize {
    let registry = LogRegistry::new(log.clone());
    let (lease, mut count_max) = (registry.grant_lease(TTL).await.unwrap(), 0);
    for _ in 0..rounds {
        join_all((0..500).map(|_| registry.keep_alive(lease))).await.into_iter().for_each(Result::unwrap);
        // An image is saved in the background.
        sleep(Duration::from_millis(1)).await;
        count_max = count_max.max(log.entry_count());
    }
    count_max
}

#[tokio::test(start_paused = true)]
async fn with_cut_connections_each_command_is_applied_once_and_reads_are_linearizable() {
    let link = Link::to(&MemoryLog::default());
    link.set(Fault::Cuts);
    let registries = [(); 3].map(|()| link.registry().with_timeout(OUTAGE));
    // The highest revision that any client has seen.
    let known = watch::Sender::new(0);
    let client = async |n: usize| {
        let mut revisions = Vec::new();
        for _ in 0..200 {
            let before = *known.borrow();
            let put = registries[n % 3].put("key", "", 0).await.unwrap();
            assert!(put > before, "{put} is ordered before {before}");
            known.send_modify(|known| *known = put.max(*known));
            let before = *known.borrow();
            let read = registries[(n + 1) % 3].get("key", Consistency::Linearizable).await.unwrap().unwrap();
            assert!(read.mod_revision >= before, "{read:?} is older than {before}");
            known.send_modify(|known| *known = read.mod_revision.max(*known));
            revisions.push(put);
        }
        revisions
    };
    let mut revisions = join_all((0..6).map(client)).await.concat();
    revisions.sort_unstable();
    assert_eq!(revisions, (1..=1_200).collect::<Vec<_>>());
    sleep(TTL).await;
    assert_eq!(registries[0].get("key", Consistency::Linearizable).await.unwrap().unwrap().version, 1_200);
    assert!(link.log.entry_count() > 1_250, "no command was repeated");
}

#[tokio::test(start_paused = true)]
#[ignore = "slow: runs in CI"]
async fn an_outage_of_five_minutes_expires_only_the_lease_of_a_node_that_died() {
    for fault in [Fault::Down, Fault::Silent, Fault::Frozen, Fault::Full, Fault::Rejected] {
        let link = Link::to(&MemoryLog::default());
        let mut nodes = Vec::new();
        for id in 1..=4 {
            nodes.push(announce(&link.registry(), id).await);
            sleep(TTL / 11).await;
        }
        link.set(fault);
        nodes.pop();
        sleep(OUTAGE).await;
        link.set(Fault::None);
        sleep(TTL * 2).await;
        assert_eq!(ids(&link.log).await, [1, 2, 3].into(), "{fault:?}");
        assert!(nodes.iter().all(|node| node.absences().borrow().is_none()), "{fault:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_node_that_alone_cannot_reach_the_log_is_removed_and_returns() {
    let log = MemoryLog::default();
    let (link, registry) = (Link::to(&log), LogRegistry::new(log.clone()));
    let cut_off = link.registry();
    let _nodes = (announce(&registry, 1).await, announce(&cut_off, 2).await);
    link.set(Fault::Down);
    sleep(TTL + Duration::from_millis(200)).await;
    assert_eq!(ids(&log).await, [1].into());
    assert_eq!(cut_off.last_failure().as_deref(), Some("connection reset"));
    assert_eq!(Nodes::read(&cut_off, Consistency::Stale).await.unwrap().len(), 2);
    link.set(Fault::None);
    sleep(TTL).await;
    assert_eq!((ids(&log).await, cut_off.last_failure()), ([1, 2].into(), None));
}

#[tokio::test(start_paused = true)]
async fn the_records_of_killed_nodes_are_removed_by_the_next_node_and_not_by_a_tool() {
    let log = MemoryLog::default();
    drop(announce(&LogRegistry::new(log.clone()), 1).await);
    let tool = Nodes::watch(LogRegistry::new(log.clone()).without_expiry()).await.unwrap();
    sleep(OUTAGE).await;
    assert_eq!(tool.table().len(), 1);
    let (_next, start) = (announce(&LogRegistry::new(log.clone()), 2).await, Instant::now());
    tool.subscribe().wait_for(|table| table.get(1).is_none()).await.unwrap();
    assert!(start.elapsed() > TTL * 9 / 10 && start.elapsed() < TTL * 11 / 10, "{:?}", start.elapsed());
}

#[tokio::test(start_paused = true)]
async fn nodes_agree_within_ten_seconds_after_the_log_went_back() {
    for is_emptied in [false, true] {
        let log = MemoryLog::default();
        let registries = [(); 4].map(|()| LogRegistry::new(log.clone()));
        let (first, gone) = (announce(&registries[0], 1).await, announce(&registries[0], 9).await);
        let dump = if is_emptied { MemoryLog::default() } else { log.dump() };
        gone.withdraw().await.unwrap();
        let mut nodes = vec![first, announce(&registries[1], 2).await, announce(&registries[2], 3).await];
        nodes[0].change(|record| record.set_state(NodeState::Draining)).await.unwrap();
        let tables = join_all(registries[..3].iter().cloned().map(Nodes::watch)).await;
        log.restore(&dump);
        // It takes the number of a node whose entries were lost.
        nodes.push(announce(&registries[3], 4).await);
        sleep(Duration::from_secs(10)).await;
        for table in tables.into_iter().map(|nodes| nodes.unwrap().table()) {
            let seen: Vec<_> = (1..=4).map(|id| table.get(id).unwrap().clone()).collect();
            assert_eq!(seen, nodes.iter().map(Announced::record).collect::<Vec<_>>());
            let numbers: BTreeSet<_> = table.iter().map(|node| node.number).collect();
            assert_eq!((table.len(), numbers.len()), (4, 4));
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_log_that_went_back_and_has_grown_again_ends_watches_and_gives_other_lease_ids() {
    let log = MemoryLog::default();
    let link = Link::to(&log);
    let grant = async |registry: &LogRegistry| {
        let grant = Operation::LeaseGrant(LeaseGrant { lease: 0, ttl_ms: 60_000 });
        let Some(Answer::Lease(lease)) = registry.execute(grant).await.unwrap().answer else { panic!() };
        registry.put("key", lease.to_string(), 0).await.unwrap();
        lease
    };
    let old = link.registry();
    let old_lease = grant(&old).await;
    let mut watch = old.watch(KeyRange::all(), 0).await.unwrap();
    link.set(Fault::Frozen);
    log.restore(&MemoryLog::default());
    let new_lease = grant(&LogRegistry::new(log.clone())).await;
    link.set(Fault::None);
    assert!(matches!(watch.next().await, Err(RegistryError::Compacted(_))));
    assert_eq!(old.get("key", Consistency::Stale).await.unwrap().unwrap().value, new_lease.to_string());
    assert_eq!(old.keep_alive(old_lease).await, Err(StoreError::LeaseUnknown { lease: old_lease }.into()));
}

#[tokio::test(start_paused = true)]
#[ignore = "slow: runs in CI"]
async fn a_node_that_was_frozen_across_two_images_returns() {
    let log = MemoryLog::default();
    let link = Link::to(&log);
    let frozen = link.registry();
    let (_node, nodes) = (announce(&frozen, 1).await, Nodes::watch(frozen.clone()).await.unwrap());
    link.set(Fault::Frozen);
    let _other = announce(&LogRegistry::new(log.clone()), 2).await;
    sleep(TTL * 2).await;
    renew(&log, 41).await;
    assert!(log.entry_count() < 12_000, "the log still has the node's last entry");
    link.set(Fault::None);
    sleep(TTL).await;
    assert_eq!((nodes.table().len(), ids(&log).await), (2, [1, 2].into()));
}

#[tokio::test(start_paused = true)]
#[ignore = "slow: runs in CI"]
async fn the_log_has_at_most_20_000_entries_during_ten_images() {
    let count_max = renew(&MemoryLog::default(), 200).await;
    assert!(count_max <= 20_000, "{count_max}");
}

#[tokio::test(start_paused = true)]
async fn long_values_shorten_the_log_early_and_the_store_is_limited_also_after_an_image() {
    let (log, value) = (MemoryLog::default(), Bytes::from(vec![0; VALUE_LEN_MAX]));
    let writer = LogRegistry::new(log.clone());
    for n in 0..200 {
        writer.put(format!("{}", n % 14), value.clone(), 0).await.unwrap();
    }
    assert!(log.entry_count() < 130, "{log:?}");
    let later = LogRegistry::new(log);
    later.put("fits", value.clone(), 0).await.unwrap();
    let full = later.put("too much", value, 0).await;
    assert!(matches!(full, Err(RegistryError::Store(StoreError::Full { len_max: LOG_STORE_LEN_MAX, .. }))));
}

#[tokio::test(start_paused = true)]
async fn a_rejection_fails_requests_at_once_only_before_the_log_was_reached() {
    let link = Link::to(&MemoryLog::default());
    let registry = link.registry();
    link.set(Fault::Rejected);
    let rejected = RegistryError::Refused { reason: "wrong password".to_owned() };
    assert_eq!(registry.get("key", Consistency::Stale).await, Err(rejected.clone()));
    assert_eq!(registry.put("key", "", 0).await, Err(rejected));
    link.set(Fault::None);
    registry.put("key", "", 0).await.unwrap();
    link.set(Fault::Rejected);
    assert_eq!(registry.put("key", "", 0).await, Err(RegistryError::TimedOut));
}

#[tokio::test(start_paused = true)]
async fn an_entry_that_cannot_be_read_completely_halts_the_registry() {
    let damaged = &b"\x1a\x7f"[..];
    let unknown_operation = b"\x7a\x00";
    let put_with_unknown_field = b"\x1a\x05\x0a\x01k\x78\x01";
    for command in [damaged, unknown_operation, put_with_unknown_field] {
        let log = MemoryLog::default();
        let registry = LogRegistry::new(log.clone());
        registry.put("key", "", 0).await.unwrap();
        let page = log.exchange(Position::default(), vec![Entry::new(1, Bytes::from_static(command))]).await;
        let reason = tokio::time::timeout(TTL, registry.halted()).await.unwrap();
        assert!(reason.starts_with(&format!("entry {} of", page.unwrap().unwrap().last)), "{reason}");
        let rejected = RegistryError::Refused { reason };
        assert_eq!(registry.get("key", Consistency::Stale).await, Err(rejected.clone()));
        assert_eq!(registry.put("key", "", 0).await, Err(rejected));
    }
}
