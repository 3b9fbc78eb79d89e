//! The claims about two members that work: messages arrive unchanged, in order, and by the right stream or
//! request.

use std::fs;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use serde_json::json;

use super::member::EVENT_TIME;
use super::messages::TYPES;
use super::pair::{Pair, Setup, until};
use super::proxy::Proxy;
use crate::table::Evidence;

/// Appends that are sent at once.
const APPENDS: usize = 1000;

/// Timeout for all appends.
const APPENDS_TIME: Duration = Duration::from_secs(20);

/// Bytes of a database: a few mebibytes, and not a multiple of any buffer.
const DATABASE_LEN: usize = (5 << 20) + 17;

/// The index of its snapshot.
const DATABASE_INDEX: u64 = 0x1_23ab;

/// Number of snapshots among the samples, which are always posted.
const SNAPSHOTS: usize = 2;

fn counted(count: usize, of: usize) -> String {
    format!("{count}/{of}")
}

/// Every type of message arrives unchanged over the streams; only snapshots are posted.
///
/// # Errors
///
/// When the claim fails.
pub(crate) fn streams(setup: &Setup) -> Result<Evidence> {
    let mut pair = setup.pair()?;
    pair.open()?;
    over_streams(&mut pair)
}

/// Sends every type of message over open streams.
///
/// # Errors
///
/// When the claim fails.
pub(crate) fn over_streams(pair: &mut Pair) -> Result<Evidence> {
    let samples = pair.ends.samples();
    let (posts, lost) = (pair.posts(), pair.from.pending("unreachable"));
    let equal = pair.exchange(&samples)?;

    let posted = pair.posts() - posts;
    ensure!(posted == SNAPSHOTS, "{posted} messages were posted instead of {SNAPSHOTS}");
    for _ in 0..SNAPSHOTS {
        let report = pair.from.wait("a snapshot", |event| event["event"] == "snapshot")?;
        ensure!(report["finished"] == true, "a snapshot that arrived was reported as failed");
    }

    let lost = pair.from.pending("unreachable") - lost;
    ensure!(
        lost == 0,
        "the receiver was reported as unreachable {lost} times, although all messages arrived"
    );

    let detail = format!(
        "{} types, {equal} sent, {equal} received, {equal} equal; {posted} snapshots by posts",
        TYPES.len()
    );
    Ok(Evidence { count: counted(equal, samples.len()), detail })
}

/// Every type of message arrives unchanged by posts alone. The receiver has a URL of the sender at which
/// nothing listens, so it reads no stream.
///
/// # Errors
///
/// When the claim fails.
pub(crate) fn pipeline(setup: &Setup) -> Result<Evidence> {
    let mut pair = setup.pair()?;
    let nowhere = Proxy::start()?;
    pair.to.add_peer_at(&pair.from, &nowhere)?;
    pair.from.add_peer(&pair.to)?;

    let samples = pair.ends.samples();
    let equal = pair.exchange(&samples)?;

    let proxy = &pair.to.proxy;
    until("every post is answered", || {
        proxy.requests("POST /raft").iter().all(|post| post.status.is_some())
    })?;
    let posts = proxy.requests("POST /raft");
    let taken = posts.iter().filter(|post| post.status == Some(204)).count();
    ensure!(posts.len() == equal && taken == equal, "{equal} messages, {} posts, {taken} taken", posts.len());

    let streams = pair.from.proxy.requests("GET /raft/stream/").len();
    ensure!(streams == 0, "the receiver requested {streams} streams");

    let detail =
        format!("{} types, {equal} sent, {equal} received, {equal} equal; {taken} posts", TYPES.len());
    Ok(Evidence { count: counted(equal, samples.len()), detail })
}

/// A thousand appends that are sent at once arrive over the msgapp stream, unchanged and in order.
///
/// # Errors
///
/// When the claim fails.
pub(crate) fn order(setup: &Setup) -> Result<Evidence> {
    let mut pair = setup.pair()?;
    pair.open()?;
    let sent = pair.ends.appends(APPENDS);
    let (posts, appended) = (pair.posts(), pair.appended_len());

    let begin = Instant::now();
    pair.from.send(&sent)?;
    let mut received = Vec::with_capacity(APPENDS);
    while received.len() < APPENDS {
        let left = APPENDS_TIME.saturating_sub(begin.elapsed());
        match pair.to.next_message(left)? {
            Some(message) => received.push(message),
            None => break,
        }
    }
    let took = begin.elapsed();

    let equal = sent.iter().filter(|message| received.contains(message)).count();
    let in_order = sent.iter().zip(&received).filter(|(sent, received)| sent == received).count();
    let counts = format!(
        "{APPENDS} sent, {} received, {equal} equal, {in_order} in order, in {} ms",
        received.len(),
        took.as_millis(),
    );
    ensure!(received.len() == APPENDS && equal == APPENDS && in_order == APPENDS, counts);

    let posted = pair.posts() - posts;
    ensure!(posted == 0, "{posted} of them were posted");
    let bytes = pair.appended_len() - appended;
    ensure!(bytes > APPENDS, "the msgapp stream carried only {bytes} bytes");

    Ok(Evidence {
        count: counted(in_order, APPENDS),
        detail: format!("{counts}; {bytes} bytes of the msgapp stream"),
    })
}

/// A snapshot with a database arrives as a message and as a file with etcd's name and the same bytes.
///
/// # Errors
///
/// When the claim fails.
pub(crate) fn snapshot(setup: &Setup) -> Result<Evidence> {
    let mut pair = setup.pair()?;
    pair.from.add_peer(&pair.to)?;

    let (path, database) = setup.database(DATABASE_LEN)?;
    let message = pair.ends.snapshot_message(DATABASE_INDEX);
    pair.from.execute(&json!({"do": "snapshot", "messages": [message], "database": path}))?;

    let sent = pair.from.wait("its database", |event| event["event"] == "database")?;
    let posts = pair.to.proxy.requests("POST /raft/snapshot");
    ensure!(sent["arrived"] == true, "the sender reports a failed database: {posts:?}");
    let report = pair.from.wait("a snapshot", |event| event["event"] == "snapshot")?;
    ensure!(report["finished"] == true, "the snapshot was reported as failed");

    let received = pair.to.next_message(EVENT_TIME)?.context("the message did not arrive")?;
    ensure!(received == message, "the message arrived changed");
    ensure!(
        posts.len() == 1 && posts[0].status == Some(204),
        "there must be one post with status 204: {posts:?}"
    );

    let files: Vec<_> = fs::read_dir(&pair.to.config.dir)?.collect::<Result<_, _>>()?;
    let names: Vec<_> = files.iter().map(fs::DirEntry::file_name).collect();
    let name = format!("{DATABASE_INDEX:016x}.snap.db");
    ensure!(names == [name.as_str()], "the receiver has {names:?} instead of {name}");
    let kept = fs::read(pair.to.config.dir.join(&name))?;
    ensure!(
        kept == database,
        "the file has {} bytes and differs from the {} sent",
        kept.len(),
        database.len()
    );

    let detail =
        format!("{} bytes sent, {} bytes kept as {name}, equal; the message too", database.len(), kept.len());
    Ok(Evidence { count: format!("{} MiB", kept.len() >> 20), detail })
}

/// A database that ends before its announced length leaves neither a message nor a file, and is reported as
/// failed.
///
/// # Errors
///
/// When the claim fails.
pub(crate) fn cut_snapshot(setup: &Setup) -> Result<Evidence> {
    let mut pair = setup.pair()?;
    pair.from.add_peer(&pair.to)?;

    let (path, database) = setup.database(DATABASE_LEN)?;
    let (message, announced) = (pair.ends.snapshot_message(DATABASE_INDEX), DATABASE_LEN + 1);
    let command = json!({
        "do": "snapshot", "messages": [message], "database": path, "database_len": announced,
    });
    pair.from.execute(&command)?;

    let sent = pair.from.wait("its database", |event| event["event"] == "database")?;
    ensure!(sent["arrived"] == false, "the sender reports a complete database");
    let report = pair.from.wait("a snapshot", |event| event["event"] == "snapshot")?;
    ensure!(report["finished"] == false, "the snapshot was reported as complete");

    let dir = &pair.to.config.dir;
    until("the incomplete file is removed", || {
        fs::read_dir(dir).is_ok_and(|mut files| files.next().is_none())
    })?;
    ensure!(pair.to.pending("message") == 0, "the message was accepted without its database");

    let detail = format!(
        "{announced} bytes announced, {} sent: no file, no message, reported as failed",
        database.len()
    );
    Ok(Evidence { count: "none".into(), detail })
}
