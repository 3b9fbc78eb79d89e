//! Clients that write and read while something happens to the group, and the record of what was acknowledged
//! to them.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use parking_lot::Mutex;

use super::group::{Group, TIME};
use crate::http::{Client, RequestError};
use crate::lab::{POLL_INTERVAL, wait_until};
use crate::member::{Kind, Member};

/// All writes of the clients. No key is written twice.
#[derive(Debug, Default)]
pub(crate) struct Writes {
    record: Mutex<Record>,
    next_key: AtomicU64,
    is_over: AtomicBool,
}

#[derive(Debug, Default)]
struct Record {
    /// Acknowledged keys with their values.
    acknowledged: BTreeMap<String, String>,
    /// Keys without a response: they may have been written.
    unknown: BTreeMap<String, String>,
    /// The last acknowledged key, and when it was acknowledged.
    last: Option<(String, Instant)>,
    summary: Summary,
    /// Reads that missed an acknowledged write. There must be none.
    stale: Vec<String>,
}

/// Result of one period with clients.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Summary {
    /// The longest time between two acknowledged writes.
    pub(crate) longest_pause: Duration,
    /// Number of linearizable reads.
    pub(crate) reads: usize,
}

/// Number of clients for each member.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Load {
    pub(crate) writers: usize,
    pub(crate) readers: usize,
}

impl Writes {
    /// Number of acknowledged writes.
    pub(crate) fn count(&self) -> usize {
        self.record.lock().acknowledged.len()
    }

    /// Waits for more acknowledged writes.
    ///
    /// # Errors
    ///
    /// When the timeout expires.
    pub(crate) fn wait_more(&self, count: usize) -> Result<()> {
        let wanted = self.count() + count;
        let condition = format!("{count} more writes are acknowledged");
        wait_until(&condition, TIME, || (self.count() >= wanted).then_some(()))
    }

    /// Runs writers and readers at these addresses while `action` runs.
    ///
    /// # Errors
    ///
    /// When `action` fails, or a read was stale.
    pub(crate) fn during(
        &self,
        (writable, readable): &(Vec<SocketAddr>, Vec<SocketAddr>),
        load: Load,
        action: impl FnOnce() -> Result<()>,
    ) -> Result<Summary> {
        self.is_over.store(false, Ordering::Relaxed);
        let mut record = self.record.lock();
        record.last = None;
        record.summary = Summary::default();
        drop(record);

        thread::scope(|scope| {
            for addr in writable.iter().flat_map(|addr| [addr].repeat(load.writers)) {
                scope.spawn(|| self.write_through(*addr));
            }
            for addr in readable.iter().flat_map(|addr| [addr].repeat(load.readers)) {
                scope.spawn(|| self.read_from(*addr));
            }
            // The scope waits for the clients, even after a failure.
            let _end = SetOnDrop(&self.is_over);
            action()
        })?;

        let record = self.record.lock();
        ensure!(record.stale.is_empty(), "stale reads: {:?}", record.stale);
        Ok(record.summary)
    }

    fn write_through(&self, addr: SocketAddr) {
        let client = Client::new(addr);
        while !self.is_over.load(Ordering::Relaxed) {
            let number = self.next_key.fetch_add(1, Ordering::Relaxed);
            let (key, value) = (format!("key-{number:08}"), format!("value-{number}-{}", addr.port()));
            let response = client.request("PUT", &format!("/{key}"), &value);
            if matches!(response, Err(RequestError::Connect { .. })) {
                // A member that is down refuses connections immediately.
                thread::sleep(POLL_INTERVAL);
                continue;
            }
            let mut record = self.record.lock();
            if !response.is_ok_and(|response| response.status == 204) {
                record.unknown.insert(key, value);
                continue;
            }
            let now = Instant::now();
            if let Some((_, last)) = record.last.replace((key.clone(), now)) {
                record.summary.longest_pause = record.summary.longest_pause.max(now - last);
            }
            record.acknowledged.insert(key, value);
        }
    }

    /// Reads the key that was acknowledged last before the read began.
    fn read_from(&self, addr: SocketAddr) {
        let client = Client::new(addr);
        while !self.is_over.load(Ordering::Relaxed) {
            let key = self.record.lock().last.as_ref().map(|(key, _)| key.clone());
            let response = key.as_ref().map(|key| client.request("GET", &format!("/{key}"), ""));
            let (key, response) = match (key, response) {
                (Some(key), Some(Ok(response))) => (key, response),
                (_, Some(Err(RequestError::Response { .. }))) => continue,
                _ => {
                    thread::sleep(POLL_INTERVAL);
                    continue;
                }
            };
            let mut record = self.record.lock();
            match response.status {
                200 if record.acknowledged.get(&key) == Some(&response.text()) => record.summary.reads += 1,
                200 | 404 => record.stale.push(format!("{addr} responded {} for {key}", response.status)),
                // The member could not read.
                _ => {}
            }
        }
    }
}

impl Group {
    /// Checks that all acknowledged writes are on each running member of dunlin's, and that these members are
    /// equal.
    ///
    /// # Errors
    ///
    /// For the first difference.
    pub(crate) fn check_stored(&self) -> Result<String> {
        // A member that reads the last write has applied everything before it.
        let last = format!("last-{}", self.writes.count());
        self.put(Self::initial_ids()[0], &last, "")?;
        let members: Vec<&Member> = self.running(Kind::Dunlin).collect();
        for member in &members {
            let id = member.config.id;
            ensure!(self.get(id, &last)?.is_some(), "member {id} does not read the last write");
        }

        let record = self.writes.record.lock();
        let keys: Vec<&String> = record.acknowledged.keys().chain(record.unknown.keys()).collect();
        let stored = thread::scope(|scope| {
            let reads: Vec<_> = members.iter().map(|member| scope.spawn(|| values(member, &keys))).collect();
            let joined =
                reads.into_iter().map(|read| read.join().unwrap_or_else(|_| bail!("a reader panicked")));
            joined.collect::<Result<Vec<_>>>()
        })?;

        let first = stored.first().context("no member of dunlin's is running")?;
        for (member, values) in members.iter().zip(&stored) {
            for (key, value) in record.acknowledged.iter() {
                let found = &values[key.as_str()];
                ensure!(
                    found.as_ref() == Some(value),
                    "{} has {found:?} for the acknowledged {key}",
                    member.name()
                );
            }
            let difference = first.iter().find(|(key, value)| values.get(*key) != Some(*value));
            ensure!(difference.is_none(), "{} differs from the first member: {difference:?}", member.name());
        }

        let (acknowledged, unknown) = (record.acknowledged.len(), record.unknown.len());
        let written = record.unknown.keys().filter(|key| first[key.as_str()].is_some()).count();
        let count = members.len();
        Ok(format!(
            "{acknowledged} acknowledged, 0 missing on dunlin's members ({count}); {unknown} without a response, {written} of them written"
        ))
    }
}

/// What a member of dunlin's has for each key.
fn values<'a>(member: &Member, keys: &[&'a String]) -> Result<BTreeMap<&'a str, Option<String>>> {
    let client = member.client();
    let value = |key: &&'a String| {
        let response = client.request("GET", &format!("/{key}?stale"), "")?;
        Ok((key.as_str(), (response.status == 200).then(|| response.text())))
    };
    keys.iter().map(value).collect()
}

struct SetOnDrop<'a>(&'a AtomicBool);

impl Drop for SetOnDrop<'_> {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Relaxed);
    }
}
