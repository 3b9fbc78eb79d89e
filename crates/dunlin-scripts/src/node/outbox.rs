//! [`Outbox`]: collects all rooms' jobs into batches, which a thread writes to the process.

use std::io::{self, Write};
use std::mem::{swap, take};
use std::time::{Duration, Instant};

use parking_lot::{Condvar, Mutex};

use super::limits::{BATCH_TIME, BEAT_JITTER, OUTBOX_LEN_MAX};
use super::wire::{Job, Kind};

/// When a job leaves, together with all earlier ones.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Due {
    #[default]
    WithNext,
    /// At once, unless another such job has left within [`BATCH_TIME`].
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
    /// Whether a job was only due [`Due::Soon`].
    has_posted: bool,
    has_tick: bool,
    /// Whether the writer is waiting without a timeout, so that even a posted job has to wake it.
    is_writer_idle: bool,
    is_closed: bool,
    is_closed_to_rooms: bool,
    /// The jobs of all batches so far.
    job_count: u64,
}

impl Outbox {
    /// Queues a job, and returns whether there is space for more.
    pub(super) fn push(&self, room: u32, job: &Job<'_>, due: Due) -> bool {
        let mut batch = self.batch.lock();
        if batch.is_closed || (batch.is_closed_to_rooms && room != 0) {
            return false;
        }
        job.write(room, &mut batch.bytes);
        batch.job_count += 1;
        batch.has_posted |= due == Due::Soon;
        batch.has_tick |= job.kind == Kind::Tick;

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

    /// Accepts only the process's own jobs from now on. Its cleanup may still await responses.
    pub(super) fn close_to_rooms(&self) {
        self.batch.lock().is_closed_to_rooms = true;
    }

    /// Lets the writer return after the queued jobs.
    pub(super) fn close(&self) {
        let mut batch = self.batch.lock();
        batch.is_closed = true;
        batch.due = Due::Now;
        self.changes.notify_one();
    }

    pub(super) fn job_count(&self) -> u64 {
        self.batch.lock().job_count
    }

    /// Writes batches until the outbox is closed.
    pub(super) fn write_to(&self, mut socket: impl Write) -> io::Result<()> {
        let mut bytes = Vec::new();
        let mut posts_from = Instant::now();
        loop {
            let pause = posts_from.saturating_duration_since(Instant::now());
            let mut batch = self.batch.lock();
            self.changes.wait_while_for(&mut batch, |batch| batch.due != Due::Now, pause);

            batch.is_writer_idle = true;
            self.changes.wait_while(&mut batch, |batch| batch.due == Due::WithNext);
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
    fn a_posted_job_leaves_without_a_flush_whether_the_writer_pauses_or_idles() {
        let (ours, mut theirs) = UnixStream::pair().unwrap();
        theirs.set_read_timeout(Some(Duration::from_secs(20))).unwrap();
        let outbox = Arc::new(Outbox::default());
        let shared = outbox.clone();
        let writer = thread::spawn(move || shared.write_to(ours));

        let job = Job::new(Kind::Message);
        for room in 0..20 {
            // The jobs in between arrive during the pause that follows a batch.
            while room % 2 == 0 && !outbox.batch.lock().is_writer_idle {
                thread::yield_now();
            }
            outbox.push(room, &job, Due::Soon);

            let mut expected = Vec::new();
            job.write(room, &mut expected);
            let mut written = vec![0; expected.len()];
            theirs.read_exact(&mut written).unwrap();
            assert_eq!(written, expected);
        }

        outbox.close();
        writer.join().unwrap().unwrap();
    }
}
