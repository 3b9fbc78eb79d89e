//! The registry: one member with its log on the disk, in this process.

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use dunlin_rafthttp::{Builder, ClusterId, MemberId};
use dunlin_registry::store::{KeyRange, Member};
use dunlin_registry::{Begin, LocalRegistry, Node, NodeConfig, Registry as _, RegistryExt as _};
use tokio::task::{JoinHandle, JoinSet};
use tokio::time::{sleep, timeout};

use super::Cost;
use crate::kernel::Meter;

/// Number of clients that write.
const WRITERS: usize = 64;
const VALUE_LEN: usize = 100;
/// Number of puts beside watches.
const PUTS: usize = 500;
/// Time in which a member must respond.
const PATIENCE: Duration = Duration::from_secs(60);
/// Time to live of leases, none of which ends during the measurement.
const LEASE_TTL: Duration = Duration::from_secs(3600);

/// Runs a case with the threads of a node on two cores: the clients of the registry have another thread than the member.
pub(super) fn run(case: impl Future<Output = Result<Cost>>) -> Result<Cost> {
    tokio::runtime::Builder::new_multi_thread().worker_threads(2).enable_all().build()?.block_on(case)
}

/// A member with its directory, which is removed when this is dropped.
struct Lone {
    node: Node,
    dir: PathBuf,
}

impl Drop for Lone {
    fn drop(&mut self) {
        self.node.abort();
        // The directory of the next run has another name.
        std::fs::remove_dir_all(&self.dir).ok();
    }
}

impl Lone {
    async fn start() -> Result<Self> {
        let dir = std::env::temp_dir().join(format!("dunlin-scale-{}", std::process::id()));
        let node = start(&dir)?;
        let lone = Self { node, dir };
        lone.responds().await?;
        Ok(lone)
    }

    fn registry(&self) -> LocalRegistry {
        self.node.registry()
    }

    /// Waits until a write is acknowledged.
    async fn responds(&self) -> Result<()> {
        let registry = self.registry();
        let responses = timeout(PATIENCE, async {
            while registry.put("begin", "", 0).await.is_err() {
                sleep(Duration::from_millis(5)).await;
            }
        });
        responses.await.context("the member does not answer")
    }
}

fn start(dir: &std::path::Path) -> Result<Node> {
    // The member is alone, so it needs no address.
    let urls = vec!["http://127.0.0.1:9".to_owned()];
    let config = NodeConfig { urls: urls.clone(), ..NodeConfig::new(MemberId(1), ClusterId(1), dir) };
    let begin = Begin::Bootstrap(vec![Member { id: 1, urls, ..Member::default() }]);
    Ok(Node::start_unguarded(&config, &begin, None, Builder::plain_text)?)
}

/// Puts keys, shared among the clients.
async fn fill(registry: &LocalRegistry, size: usize) -> Result<()> {
    let next = Arc::new(AtomicUsize::new(0));
    let mut writers = JoinSet::new();
    for _ in 0..WRITERS {
        let (registry, next) = (registry.clone(), next.clone());
        writers.spawn(async move {
            loop {
                let number = next.fetch_add(1, Ordering::Relaxed);
                if number >= size {
                    return anyhow::Ok(());
                }
                registry.put(format!("keys/{number}"), vec![b'x'; VALUE_LEN], 0).await?;
            }
        });
    }

    while let Some(done) = writers.join_next().await {
        done??;
    }
    Ok(())
}

/// Puts a key continuously, and returns the longest delay after the flag is set.
fn others(registry: &LocalRegistry) -> (Arc<AtomicBool>, JoinHandle<Result<Duration>>) {
    let (registry, is_over) = (registry.clone(), Arc::new(AtomicBool::new(false)));
    let stop = is_over.clone();
    let task = tokio::spawn(async move {
        let mut waited_max = Duration::ZERO;
        while !stop.load(Ordering::Relaxed) {
            let begin = Instant::now();
            registry.put("other", "", 0).await?;
            waited_max = waited_max.max(begin.elapsed());
            sleep(Duration::from_millis(5)).await;
        }
        Ok(waited_max)
    });
    (is_over, task)
}

/// Puts.
pub(super) async fn put_all(size: usize) -> Result<Cost> {
    let lone = Lone::start().await?;
    let meter = Meter::new(std::process::id());
    let (rss, begin) = (meter.rss()?, Instant::now());
    let (is_over, other) = others(&lone.registry());
    fill(&lone.registry(), size).await?;
    let taken = begin.elapsed();
    is_over.store(true, Ordering::Relaxed);
    Ok(Cost::new(taken, size).with_bytes(rss, meter.rss()?, size).with_others(other.await??))
}

/// A restart with many keys.
pub(super) async fn restart(size: usize) -> Result<Cost> {
    let mut lone = Lone::start().await?;
    fill(&lone.registry(), size).await?;
    lone.node.stop().await;
    let begin = Instant::now();
    lone.node = start(&lone.dir)?;
    lone.responds().await?;
    Ok(Cost::new(begin.elapsed(), size))
}

/// Puts beside watches of other keys.
pub(super) async fn put_beside_watches(size: usize) -> Result<Cost> {
    let lone = Lone::start().await?;
    let registry = lone.registry();
    let meter = Meter::new(std::process::id());
    let rss = meter.rss()?;
    let mut watches = JoinSet::new();
    for number in 0..size {
        let mut watch = registry.watch(KeyRange::key(format!("watched/{number}")), 0).await?;
        watches.spawn(async move { watch.next().await.is_ok() });
    }
    // Each has checked once before it waits.
    sleep(Duration::from_millis(200)).await;
    let after = meter.rss()?;
    let begin = Instant::now();
    for number in 0..PUTS {
        registry.put(format!("keys/{number}"), vec![b'x'; VALUE_LEN], 0).await?;
    }
    Ok(Cost::new(begin.elapsed(), PUTS).with_bytes(rss, after, size))
}

/// Granted leases, which stay.
pub(super) async fn grant_leases(size: usize) -> Result<Cost> {
    let lone = Lone::start().await?;
    let meter = Meter::new(std::process::id());
    let (rss, begin) = (meter.rss()?, Instant::now());

    let mut clients = JoinSet::new();
    for client in 0..WRITERS {
        let registry = lone.registry();
        clients.spawn(async move {
            for _ in (client..size).step_by(WRITERS) {
                registry.grant_lease(LEASE_TTL).await?;
            }
            anyhow::Ok(())
        });
    }

    while let Some(done) = clients.join_next().await {
        done??;
    }
    let cost = Cost::new(begin.elapsed(), size).with_bytes(rss, meter.rss()?, size);

    let (is_over, other) = others(&lone.registry());
    sleep(Duration::from_secs(2)).await;
    is_over.store(true, Ordering::Relaxed);
    Ok(cost.with_others(other.await??))
}
