//! Backups of a running group, and groups restored from them.

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use dunlin_registry::grpc::{BackupError, RemoteRegistry};
use dunlin_registry::store::{ImageSummary, KeyRange, KeyValue};
use dunlin_registry::{Consistency, Registry as _, RegistryError, RegistryExt as _};
use futures_util::FutureExt as _;
use tokio::net::TcpListener;
use tokio::task::JoinSet;
use tokio_stream::wrappers::TcpListenerStream;

use crate::group::{Group, PATIENCE, until};
use crate::grpc::Served;

async fn save(
    registry: &RemoteRegistry,
    consistency: Consistency,
    file: &Path,
) -> Result<ImageSummary, BackupError> {
    let mut backup = registry.backup(consistency).await?;
    let mut bytes = Vec::new();
    while let Some(next) = backup.next().await? {
        bytes.extend_from_slice(&next);
    }
    std::fs::write(file, bytes).unwrap();
    Ok(backup.summary()?.clone())
}

/// Clients that each write one key after another and count the acknowledged writes.
struct Writers {
    tasks: JoinSet<()>,
    acknowledged: Vec<Arc<AtomicU64>>,
}

impl Writers {
    fn start(registry: &RemoteRegistry) -> Self {
        let mut writers = Self { tasks: JoinSet::new(), acknowledged: Vec::new() };
        for writer in 0..8 {
            let (registry, acknowledged) = (registry.clone(), Arc::<AtomicU64>::default());
            writers.acknowledged.push(acknowledged.clone());
            writers.tasks.spawn(async move {
                for n in 0..=u64::MAX {
                    registry.put(format!("{writer}/{n}"), vec![b'x'; 200], 0).await.unwrap();
                    acknowledged.store(n + 1, Ordering::Relaxed);
                }
            });
        }
        writers
    }

    /// The keys acknowledged so far.
    fn keys(&self) -> Vec<String> {
        let counts = (0..).zip(&self.acknowledged);
        let keys = |(writer, count): (u64, &Arc<AtomicU64>)| {
            (0..count.load(Ordering::Relaxed)).map(move |n| format!("{writer}/{n}"))
        };
        counts.flat_map(keys).collect()
    }
}

async fn entries(group: &Group, id: u64, consistency: Consistency) -> Vec<KeyValue> {
    let (found, _) = group.registry(id).range(KeyRange::all(), 0, consistency).await.unwrap();
    assert!(!found.has_more);
    found.entries
}

/// Waits until a write reaches every voter.
async fn write_everywhere(group: &Group) {
    for n in 0..20 {
        group.registry(1 + n % 3).put(format!("new/{n}"), "x", 0).await.unwrap();
    }
    for id in 1..=3 {
        until(async || {
            let (found, _) =
                group.registry(id).range(KeyRange::prefix("new/"), 0, Consistency::Stale).await.unwrap();
            (found.entries.len() == 20).then_some(())
        })
        .await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_backup_during_writes_restores_all_acknowledged_keys() {
    let mut served = Served::of(3).await;
    let (registry, dir) = (served.client(), tempfile::tempdir().unwrap());
    let mut writers = Writers::start(&registry);
    until(async || (writers.keys().len() > 500).then_some(())).await;
    let acknowledged = writers.keys();
    let file = dir.path().join("backup");
    let summary = save(&registry, Consistency::Linearizable, &file).await.unwrap();
    writers.tasks.shutdown().await;
    assert!(summary.keys >= acknowledged.len() as u64);

    for id in 1..=3 {
        served.kill(id).await;
    }
    // Detect any connections to the original group's voter addresses.
    let mut first = Vec::new();
    for member in &served.group.members {
        let addr = member.urls[0].trim_start_matches("http://").to_owned();
        first.push(until(async || TcpListener::bind(&addr).await.ok()).await);
    }
    let group = Group::restored(|restore| restore.from_backup(&file)).await;
    let found = entries(&group, 1, Consistency::Linearizable).await;
    let has = |key: &String| found.binary_search_by(|entry| (*entry.key).cmp(key.as_bytes())).is_ok();
    assert_eq!(acknowledged.iter().find(|key| !has(key)), None);
    for id in 2..=3 {
        assert_eq!(entries(&group, id, Consistency::Linearizable).await, found);
    }
    write_everywhere(&group).await;
    let revision = group.registry(1).revision();
    assert!(revision > summary.revision + 1_000_000_000, "{revision}");
    for listener in first {
        assert!(
            listener.accept().now_or_never().is_none(),
            "a voter of the new group connected to the first group"
        );
    }
}

#[tokio::test]
async fn the_last_voter_is_restored_as_a_group_with_all_its_keys() {
    let mut group = Group::of(3).await;
    for n in 0..50 {
        group.registry(1 + n % 3).put(format!("key/{n}"), "x", 0).await.unwrap();
    }
    until(async || (entries(&group, 3, Consistency::Stale).await.len() == 50).then_some(())).await;
    let before = entries(&group, 3, Consistency::Stale).await;
    for id in 1..=3 {
        group.kill(id).await;
    }
    let restored = Group::restored(|restore| restore.from_voter(&group.dir_of(3))).await;
    assert_eq!(entries(&restored, 2, Consistency::Linearizable).await, before);
    write_everywhere(&restored).await;
}

#[tokio::test]
async fn without_a_quorum_only_a_stale_backup_is_possible() {
    let mut served = Served::of(3).await;
    served.group.registry(3).put("key", "x", 0).await.unwrap();
    until(async || served.group.registry(3).get("key", Consistency::Stale).await.unwrap()).await;
    served.kill(1).await;
    served.kill(2).await;
    let (registry, dir) =
        (served.client().with_timeout(Duration::from_secs(1)), tempfile::tempdir().unwrap());
    let file = dir.path().join("backup");
    let rejected = save(&registry, Consistency::Linearizable, &file).await.unwrap_err();
    assert!(matches!(rejected, BackupError::Begin(RegistryError::TimedOut)), "{rejected:?}");
    assert_eq!(save(&registry.with_timeout(PATIENCE), Consistency::Stale, &file).await.unwrap().keys, 1);
}

#[tokio::test]
async fn a_voter_without_support_for_backups_is_named_and_the_next_one_asked() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let old = format!("http://{}", listener.local_addr().unwrap());
    // This server returns "unimplemented" for every method.
    let router = tonic::transport::Server::builder().add_routes(tonic::service::Routes::default());
    let serving = tokio::spawn(router.serve_with_incoming(TcpListenerStream::new(listener)));
    let rejected = RemoteRegistry::new([&*old]).unwrap().backup(Consistency::Linearizable).await.unwrap_err();
    assert!(matches!(rejected, BackupError::Unsupported), "{rejected:?}");
    let served = Served::of(1).await;
    let both = RemoteRegistry::new([&*old, &*served.urls[0]]).unwrap().with_timeout(PATIENCE);
    both.backup(Consistency::Linearizable).await.unwrap();
    serving.abort();
}
