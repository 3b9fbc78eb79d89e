//! The clients, and the history of their operations. Each client sends one request at a time, and uses the
//! next member after a failure.
//!
//! There are two kinds of keys. All clients write and read *registers*, which are replaced by new ones every
//! two seconds, so that each has a short history. Keys that are written *once* show in the end whether an
//! acknowledged write was lost.
//!
//! Invariant: no value is written twice.

use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use parking_lot::Mutex;

use crate::http::{Client, RequestError};
use crate::lab::{POLL_INTERVAL, wait_until};

/// Number of clients.
pub(crate) const CLIENTS: usize = 64;

/// One of this many clients is patient: it still waits for a paused member when that continues, whose
/// response must not be stale.
const PATIENT: usize = 8;

/// Request timeout for the other clients: longer than an election.
const REQUEST_TIME: Duration = Duration::from_secs(3);

/// Request timeout for a patient client.
const PATIENT_TIME: Duration = Duration::from_secs(20);

/// Pause of a client between two operations: the purpose is to find wrong responses, not to load the
/// processors.
const REST: Duration = Duration::from_millis(8);

/// Number of registers in use, and time until they are replaced.
const REGISTERS: u64 = 64;
const REGISTERS_TIME: Duration = Duration::from_secs(2);

/// Keys from this one on are written once.
const ONCE: u64 = 1 << 32;

/// Timeout for more acknowledged writes: a few elections, and requests that timed out.
const MORE_TIME: Duration = Duration::from_secs(30);

/// The kind of an operation, with its value.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Action {
    Put(u64),
    /// `None` if the key does not exist.
    Read(Option<u64>),
}

/// An operation. Times are in microseconds since the beginning of the history.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Operation {
    pub(crate) key: u64,
    pub(crate) client: usize,
    pub(crate) called: u64,
    /// `None` for a put without a response, which may have been done.
    pub(crate) returned: Option<u64>,
    pub(crate) action: Action,
}

/// All operations of the clients.
#[derive(Debug)]
pub(crate) struct History {
    begin: Instant,
    pub(crate) operations: Mutex<Vec<Operation>>,
    acknowledged: AtomicUsize,
    values: AtomicU64,
    once: AtomicU64,
    /// Responses with a value that no client has written.
    pub(crate) unexpected: Mutex<Vec<String>>,
    is_over: AtomicBool,
}

impl History {
    pub(crate) fn new() -> Self {
        Self {
            begin: Instant::now(),
            operations: Mutex::default(),
            acknowledged: AtomicUsize::new(0),
            values: AtomicU64::new(1),
            once: AtomicU64::new(ONCE),
            unexpected: Mutex::default(),
            is_over: AtomicBool::new(false),
        }
    }

    /// The current time, as in operations.
    pub(crate) fn now(&self) -> u64 {
        u64::try_from(self.begin.elapsed().as_micros()).unwrap_or(u64::MAX)
    }

    /// Times of acknowledged puts, ascending.
    pub(crate) fn acknowledgements(&self) -> Vec<u64> {
        let operations = self.operations.lock();
        let puts = operations.iter().filter(|operation| matches!(operation.action, Action::Put(_)));
        let mut times: Vec<u64> = puts.filter_map(|put| put.returned).collect();
        times.sort_unstable();
        times
    }

    /// Waits for more acknowledged writes.
    ///
    /// # Errors
    ///
    /// When the timeout expires.
    pub(crate) fn wait_more(&self, count: usize) -> Result<()> {
        let acknowledged = || self.acknowledged.load(Ordering::Relaxed);
        let wanted = acknowledged() + count;
        let is_done = || (acknowledged() >= wanted).then_some(());
        wait_until(&format!("{count} more writes are acknowledged"), MORE_TIME, is_done)
    }

    /// Runs the clients while `action` runs.
    ///
    /// # Errors
    ///
    /// When `action` fails, or a member returned a value that no client has written.
    pub(crate) fn during(&self, addrs: &[SocketAddr], action: impl FnOnce() -> Result<()>) -> Result<()> {
        thread::scope(|scope| {
            for index in 0..CLIENTS {
                scope.spawn(move || self.run_client(index, addrs));
            }
            // The scope waits for the clients, even after a failure.
            let _end = SetOnDrop(&self.is_over);
            action()
        })?;
        let unexpected = self.unexpected.lock();
        ensure!(unexpected.is_empty(), "values that no client has written: {unexpected:?}");
        Ok(())
    }

    fn run_client(&self, index: usize, addrs: &[SocketAddr]) {
        let request_time = if index.is_multiple_of(PATIENT) { PATIENT_TIME } else { REQUEST_TIME };
        let clients: Vec<Client> =
            addrs.iter().map(|addr| Client::with_timeout(*addr, request_time)).collect();
        let mut rng = fastrand::Rng::new();
        let mut member = index % clients.len();

        while !self.is_over.load(Ordering::Relaxed) {
            let window = self.begin.elapsed().as_secs() / REGISTERS_TIME.as_secs();
            let register = window * REGISTERS + rng.u64(..REGISTERS);
            let client = &clients[member];
            let is_served = match rng.u8(..8) {
                0 => self.put(index, client, self.once.fetch_add(1, Ordering::Relaxed)),
                1..=3 => self.put(index, client, register),
                _ => self.get(index, client, register).is_some(),
            };

            if !is_served {
                member = (member + 1) % clients.len();
            }
            thread::sleep(if is_served { REST } else { POLL_INTERVAL });
        }
    }

    /// Writes a new value. Returns whether it was acknowledged.
    fn put(&self, index: usize, client: &Client, key: u64) -> bool {
        let value = self.values.fetch_add(1, Ordering::Relaxed);

        let called = self.now();
        let response = client.request("PUT", &path(key), &value.to_string());
        if matches!(response, Err(RequestError::Connect { .. })) {
            // No member received the request.
            return false;
        }

        let is_acknowledged = response.is_ok_and(|response| response.status == 204);
        let returned = is_acknowledged.then(|| self.now());
        self.operations.lock().push(Operation {
            key,
            client: index,
            called,
            returned,
            action: Action::Put(value),
        });
        self.acknowledged.fetch_add(usize::from(is_acknowledged), Ordering::Relaxed);
        is_acknowledged
    }

    /// Reads a key, linearizable. `None` if the member could not read.
    pub(crate) fn get(&self, index: usize, client: &Client, key: u64) -> Option<Option<u64>> {
        let called = self.now();
        let value = value_of(client, &path(key))?;
        let returned = Some(self.now());
        let Ok(value) = value.map(|text| text.parse().map_err(|_| text)).transpose() else {
            self.unexpected.lock().push(format!("key {key}"));
            return None;
        };
        self.operations.lock().push(Operation {
            key,
            client: index,
            called,
            returned,
            action: Action::Read(value),
        });
        Some(value)
    }
}

/// The path of a key.
pub(crate) fn path(key: u64) -> String {
    format!("/k{key}")
}

/// Whether a key is written once.
pub(crate) const fn is_once(key: u64) -> bool {
    key >= ONCE
}

/// The value of a key at a member: `Some(None)` if the key does not exist, `None` if the member could not
/// read.
pub(crate) fn value_of(client: &Client, path: &str) -> Option<Option<String>> {
    let response = client.request("GET", path, "").ok()?;
    match response.status {
        200 => Some(Some(response.text())),
        404 => Some(None),
        _ => None,
    }
}

/// The longest time without an acknowledgement between `from` and `to`. All times are in microseconds, the
/// acknowledgements ascending.
pub(crate) fn longest_gap(acknowledgements: &[u64], from: u64, to: u64) -> u64 {
    let within = acknowledgements.iter().copied().filter(|at| (from..to).contains(at));
    let (mut longest, mut last) = (0, from);
    for at in within.chain([to.max(from)]) {
        longest = longest.max(at - last);
        last = at;
    }
    longest
}

struct SetOnDrop<'a>(&'a AtomicBool);

impl Drop for SetOnDrop<'_> {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::longest_gap;

    #[test]
    fn gap_begins_and_ends_with_its_span_where_nothing_is_acknowledged() {
        assert_eq!(longest_gap(&[], 10, 30), 20);
        assert_eq!(longest_gap(&[5, 40], 10, 30), 20);
        assert_eq!(longest_gap(&[5, 12, 14, 29], 10, 30), 15);
        assert_eq!(longest_gap(&[11, 12], 10, 30), 18);
        assert_eq!(longest_gap(&[20], 30, 10), 0);
    }
}
