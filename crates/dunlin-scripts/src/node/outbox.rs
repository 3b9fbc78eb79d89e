//! [`Outbox`]: collects all rooms' turns into batches, which a thread writes to the process.

use std::io::{self, Write};
use std::mem::{swap, take};
use std::time::Instant;

use dunlin_lock::{Condvar, Mutex};

use super::limits::{BATCH_TIME, OUTBOX_LEN_MAX};
use super::wire::Turn;

/// When a turn leaves, together with all earlier ones.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Due {
    #[default]
    WithNext,
    /// At once, unless another such turn has left within [`BATCH_TIME`].
    Soon,
    Now,
}

#[derive(Default)]
pub(super) struct Outbox {
    batch: Mutex<Batch>,
    changes: Condvar,
}

#[derive(Default)]
struct Batch {
    bytes: Vec<u8>,
    due: Due,
    /// Whether a turn was only due [`Due::Soon`].
    has_posted: bool,
    is_closed: bool,
    /// The turns of all batches so far.
    turn_count: u64,
}

impl Outbox {
    /// Queues a turn, and returns whether there is space for more.
    pub(super) fn push(&self, room: u32, turn: &Turn<'_>, due: Due) -> bool {
        let mut batch = self.batch.lock();
        if batch.is_closed {
            return false;
        }
        turn.write(room, &mut batch.bytes);
        batch.turn_count += 1;
        batch.has_posted |= due == Due::Soon;

        let has_space = batch.bytes.len() < OUTBOX_LEN_MAX;
        if due > batch.due {
            batch.due = due;
            drop(batch);
            self.changes.notify_one();
        }
        has_space
    }

    pub(super) fn flush(&self) {
        let mut batch = self.batch.lock();
        if !batch.bytes.is_empty() && batch.due != Due::Now {
            batch.due = Due::Now;
            drop(batch);
            self.changes.notify_one();
        }
    }

    /// Lets the writer return after the queued turns.
    pub(super) fn close(&self) {
        let mut batch = self.batch.lock();
        batch.is_closed = true;
        batch.due = Due::Now;
        self.changes.notify_one();
    }

    pub(super) fn turn_count(&self) -> u64 {
        self.batch.lock().turn_count
    }

    /// Writes batches until the outbox is closed.
    pub(super) fn write_to(&self, mut socket: impl Write) -> io::Result<()> {
        let mut bytes = Vec::new();
        let mut posts_from = Instant::now();
        loop {
            let batch = self.changes.wait_while(self.batch.lock(), |batch| batch.due == Due::WithNext);
            let wait = posts_from.saturating_duration_since(Instant::now());
            let (mut batch, _) = self.changes.wait_timeout_while(batch, wait, |batch| batch.due != Due::Now);

            swap(&mut bytes, &mut batch.bytes);
            batch.due = Due::WithNext;
            if take(&mut batch.has_posted) {
                posts_from = Instant::now() + BATCH_TIME;
            }
            let is_last = batch.is_closed;
            drop(batch);

            socket.write_all(&bytes)?;
            if is_last {
                return Ok(());
            }
            bytes.clear();
            bytes.shrink_to(OUTBOX_LEN_MAX);
        }
    }
}
