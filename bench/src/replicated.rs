//! What large states and commands cost in `dunlin-replicated`, each against the least that could do the job.
//!
//! The group has one member, in this process. Every figure is the process's CPU time.

use std::collections::HashMap;
use std::fs::File;
use std::hint::black_box;
use std::io::Write as _;
use std::path::Path;
use std::time::Duration;

use anyhow::Result;
use dunlin_replicated::{Entry, Group, StateMachine};
use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use rustix::time::{ClockId, clock_gettime};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use tokio::net::TcpListener;

const VALUE_LEN: usize = 256;
/// The encoded length of a key with its value.
const RECORD_LEN: usize = 274;
const CONCURRENCY: usize = 2_000;
/// Fewer than fill the log up to a snapshot.
const COMMAND_COUNT: u32 = 40;
/// Enough for two snapshots of a state of 115 MB.
const WRITE_COUNT: u32 = 1_000_000;
const PATIENCE: Duration = Duration::from_secs(120);

/// A measured case.
#[derive(Debug, Clone, Copy, clap::ValueEnum)]
pub enum Case {
    /// A command with a text of this size, against encoding, syncing and decoding it manually.
    Text,
    /// The same with a `Vec<u8>`, against that text.
    Bytes,
    /// A snapshot of a state of this size, against encoding it.
    Snapshot,
    /// A restart with such a state, against decoding it.
    Restart,
    /// A small write to such a state, with its share of the snapshots. Compare two sizes.
    Write,
}

#[derive(Default, Clone, Serialize, Deserialize)]
struct Keys(HashMap<String, String>);

#[derive(PartialEq, Serialize, Deserialize)]
enum Command {
    Put { key: String, value: String },
    Text(String),
    Bytes(Vec<u8>),
}

impl StateMachine for Keys {
    type Command = Command;
    type Output = ();

    fn apply(&mut self, command: Command, _: Entry) {
        if let Command::Put { key, value } = black_box(command) {
            self.0.insert(key, value);
        }
    }
}

/// Measures a case with `len` bytes. Prints `ours_us`, and `baseline_us` if it has one.
///
/// # Errors
///
/// If the member or its directory fails.
pub fn run(case: Case, len: usize) -> Result<()> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let figures = runtime.block_on(Box::pin(measure(case, len)))?;
    Ok(writeln!(std::io::stdout(), "{figures}")?)
}

async fn measure(case: Case, len: usize) -> Result<Value> {
    let dir = tempfile::tempdir()?;
    let dir = dir.path();
    let (ours, baseline) = match case {
        Case::Text => {
            (commands(dir, || Command::Text("x".repeat(len))).await?, Some(manual_commands(dir, len)?))
        }
        Case::Bytes => {
            (commands(dir, || Command::Bytes(vec![200; len])).await?, Some(manual_commands(dir, len)?))
        }
        Case::Snapshot => snapshot(dir, len).await.map(|(ours, baseline)| (ours, Some(baseline)))?,
        Case::Restart => restart(dir, len).await.map(|(ours, baseline)| (ours, Some(baseline)))?,
        Case::Write => (writes(dir, len).await?, None),
    };

    let micros = |time: Duration| time.as_secs_f64() * 1e6;
    Ok(json!({ "ours_us": micros(ours), "baseline_us": baseline.map(micros) }))
}

async fn commands(dir: &Path, command: impl Fn() -> Command) -> Result<Duration> {
    let group = Member::new(dir).await?.start().await?;
    group.propose(command()).await?;

    let begin = cpu_time();
    for _ in 0..COMMAND_COUNT {
        group.propose(command()).await?;
    }
    let took = cpu_time() - begin;
    group.stop().await;
    Ok(took / COMMAND_COUNT)
}

fn manual_commands(dir: &Path, len: usize) -> Result<Duration> {
    let mut log = File::create(dir.join("manual"))?;
    let begin = cpu_time();
    for _ in 0..COMMAND_COUNT {
        let encoded = rmp_serde::to_vec_named(&Command::Text("x".repeat(len)))?;
        log.write_all(&encoded)?;
        log.sync_data()?;
        black_box(rmp_serde::from_slice::<Command>(&encoded)?);
    }
    Ok((cpu_time() - begin) / COMMAND_COUNT)
}

/// A backup is written and verified like a snapshot, and can be requested.
async fn snapshot(dir: &Path, len: usize) -> Result<(Duration, Duration)> {
    let group = Member::new(dir).await?.start().await?;
    fill(&group, len).await?;

    let begin = cpu_time();
    group.backup(dir.join("backup")).await?;
    let written = cpu_time();
    group.read(rmp_serde::to_vec_named).await??;
    let encoding = cpu_time() - written;
    group.stop().await;
    Ok((written - begin, encoding))
}

/// Starts from a backup, so that the whole state is in a snapshot.
async fn restart(dir: &Path, len: usize) -> Result<(Duration, Duration)> {
    let group = Member::new(dir).await?.start().await?;
    fill(&group, len).await?;
    group.backup(dir.join("backup")).await?;
    let encoded = group.read(rmp_serde::to_vec_named).await??;
    group.stop().await;
    drop(group);

    let restored = Member::new(&dir.join("restored")).await?;
    restored.builder.restore_backup(dir.join("backup"))?;
    let begin = cpu_time();
    let group = restored.start().await?;
    group.read(|_| ()).await?;
    let took = cpu_time() - begin;
    settle().await;
    group.stop().await;

    let begin = cpu_time();
    let _decoded = black_box(rmp_serde::from_slice::<Keys>(&encoded)?);
    Ok((took, cpu_time() - begin))
}

async fn writes(dir: &Path, len: usize) -> Result<Duration> {
    let group = Member::new(dir).await?.start().await?;
    fill(&group, len).await?;

    let begin = cpu_time();
    put_all(&group, (0..len / RECORD_LEN).cycle().take(WRITE_COUNT as usize)).await?;
    settle().await;
    let took = cpu_time() - begin;
    group.stop().await;
    Ok(took / WRITE_COUNT)
}

/// A member that hasn't started yet.
struct Member {
    builder: dunlin_replicated::Builder<Keys>,
}

impl Member {
    async fn new(dir: &Path) -> Result<Self> {
        let listener = TcpListener::bind("127.0.0.1:0").await?;
        let url = format!("http://{}", listener.local_addr()?);
        let builder = Group::builder(1, &url, dir.join("member")).founders([(1, &url)]);
        Ok(Self { builder: builder.listener(listener).plain_text() })
    }

    async fn start(self) -> Result<Group<Keys>> {
        Ok(self.builder.start().await?.with_timeout(PATIENCE))
    }
}

async fn fill(group: &Group<Keys>, len: usize) -> Result<()> {
    put_all(group, 0..len / RECORD_LEN).await?;
    settle().await;
    Ok(())
}

async fn put_all(group: &Group<Keys>, numbers: impl Iterator<Item = usize>) -> Result<()> {
    let put = |number: usize| {
        group.propose(Command::Put { key: format!("key-{number:010}"), value: "v".repeat(VALUE_LEN) })
    };
    Ok(stream::iter(numbers).map(put).buffer_unordered(CONCURRENCY).try_collect::<()>().await?)
}

/// Waits until a running snapshot or check has finished.
async fn settle() {
    loop {
        let begin = cpu_time();
        tokio::time::sleep(Duration::from_millis(500)).await;
        if cpu_time() - begin < Duration::from_millis(3) {
            return;
        }
    }
}

fn cpu_time() -> Duration {
    Duration::try_from(clock_gettime(ClockId::ProcessCPUTime)).expect("CPU time is never negative")
}
