//! [`Outbox`]: collects all rooms' turns into batches, which a thread writes to the process.

use std::io::{self, Write};
use std::mem::{swap, take};
use std::time::{Duration, Instant};

use dunlin_lock::{Condvar, Mutex};

use super::limits::{BATCH_TIME, BEAT_JITTER, OUTBOX_LEN_MAX};
use super::wire::{Kind, Turn};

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
    has_tick: bool,
    /// Whether the writer is waiting without a timeout, so that even a posted turn has to wake it.
    is_writer_idle: bool,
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
        batch.has_tick |= turn.kind == Kind::Tick;

        let has_space = batch.bytes.len() < OUTBOX_LEN_MAX;
        let wakes_writer = due > batch.due && (due == Due::Now || batch.is_writer_idle);
        batch.due = batch.due.max(due);
        drop(batch);

        if wakes_writer {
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
            let pause = posts_from.saturating_duration_since(Instant::now());
            let (mut batch, _) =
                self.changes.wait_timeout_while(self.batch.lock(), pause, |batch| batch.due != Due::Now);

            batch.is_writer_idle = true;
            let mut batch = self.changes.wait_while(batch, |batch| batch.due == Due::WithNext);
            batch.is_writer_idle = false;

            swap(&mut bytes, &mut batch.bytes);
            batch.due = Due::WithNext;
            let jitter = if take(&mut batch.has_tick) { BEAT_JITTER } else { Duration::ZERO };
            if take(&mut batch.has_posted) {
                posts_from = Instant::now() + BATCH_TIME + jitter;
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

#[cfg(test)]
mod tests {
    use std::io::Read as _;
    use std::os::unix::net::UnixStream;
    use std::sync::Arc;
    use std::thread;

    use super::*;

    #[test]
    fn a_posted_turn_leaves_without_a_flush_whether_the_writer_pauses_or_idles() {
        let (ours, mut theirs) = UnixStream::pair().unwrap();
        theirs.set_read_timeout(Some(Duration::from_secs(20))).unwrap();
        let outbox = Arc::new(Outbox::default());
        let shared = outbox.clone();
        let writer = thread::spawn(move || shared.write_to(ours));

        let turn = Turn::new(Kind::Message);
        for room in 0..20 {
            // The turns in between arrive during the pause that follows a batch.
            while room % 2 == 0 && !outbox.batch.lock().is_writer_idle {
                thread::yield_now();
            }
            outbox.push(room, &turn, Due::Soon);

            let mut expected = Vec::new();
            turn.write(room, &mut expected);
            let mut written = vec![0; expected.len()];
            theirs.read_exact(&mut written).unwrap();
            assert_eq!(written, expected);
        }

        outbox.close();
        writer.join().unwrap().unwrap();
    }
}
