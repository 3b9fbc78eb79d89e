//! [`Outbox`]: collects all rooms' jobs into batches, which a thread writes to the process.
//!
//! Waking that thread costs about as much as writing. So while the process has nothing else to reply to, the
//! sender of an awaited job writes the batch itself, as far as the socket takes it without blocking.

use std::io::{self, Write as _};
use std::mem::{swap, take};
use std::os::unix::net::UnixStream;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use parking_lot::{Condvar, Mutex, MutexGuard};

use super::limits::{BATCH_TIME, BEAT_JITTER, DIRECT_LEN_MAX, OUTBOX_LEN_MAX};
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

pub(super) struct Outbox {
    /// It blocks only while the writer waits for space.
    socket: UnixStream,
    batch: Mutex<Batch>,
    changes: Condvar,
    exchange_count: AtomicUsize,
    operation_count: AtomicUsize,
}

/// A job whose reply is awaited, until this is dropped.
pub(super) struct Exchange<'a>(&'a Outbox);

/// A room's call or other operation, until this is dropped.
pub(super) struct Operation<'a>(&'a Outbox);

#[derive(Default)]
struct Batch {
    bytes: Vec<u8>,
    due: Due,
    /// Whether a job was only due [`Due::Soon`].
    has_posted: bool,
    has_tick: bool,
    /// Whether the writer is waiting without a timeout, so that even a posted job has to wake it.
    is_writer_idle: bool,
    /// Whether the writer has taken a batch that it hasn't written completely.
    is_writing: bool,
    /// When the pause after the last posted jobs ends.
    posts_from: Option<Instant>,
    is_closed: bool,
    is_closed_to_rooms: bool,
    /// The jobs of all batches so far.
    job_count: u64,
}

impl Batch {
    /// Records that the queued jobs are leaving.
    fn handle_departure(&mut self) {
        self.due = Due::WithNext;
        let jitter = if take(&mut self.has_tick) { BEAT_JITTER } else { Duration::ZERO };
        if take(&mut self.has_posted) {
            self.posts_from = Some(Instant::now() + BATCH_TIME + jitter);
        }
    }
}

impl Outbox {
    pub(super) fn new(socket: UnixStream) -> io::Result<Self> {
        socket.set_nonblocking(true)?;
        Ok(Self {
            socket,
            batch: Mutex::default(),
            changes: Condvar::new(),
            exchange_count: AtomicUsize::new(0),
            operation_count: AtomicUsize::new(0),
        })
    }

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

    /// Records that a handler may be waiting for the node, so that its job doesn't keep the process busy.
    pub(super) fn begin_operation(&self) -> Operation<'_> {
        self.operation_count.fetch_add(1, Ordering::Relaxed);
        Operation(self)
    }

    /// Sends the queued jobs, because the caller or a handler awaits one of them.
    pub(super) fn flush(&self) -> Exchange<'_> {
        // While the process is busy, the writer's delay collects the jobs of many rooms.
        let waiting_count = self.operation_count.load(Ordering::Relaxed).min(1);
        let is_lone = self.exchange_count.fetch_add(1, Ordering::Relaxed) <= waiting_count;
        let exchange = Exchange(self);
        let mut batch = self.batch.lock();
        if batch.bytes.is_empty() || batch.due == Due::Now {
            return exchange;
        }

        if is_lone && !batch.is_writing && batch.bytes.len() <= DIRECT_LEN_MAX {
            // After an error, the writer meets the same one, and ends the connection.
            let len = (&self.socket).write(&batch.bytes).unwrap_or(0);
            batch.bytes.drain(..len);
        }

        if batch.bytes.is_empty() {
            batch.handle_departure();
        } else {
            batch.due = Due::Now;
            drop(batch);
            self.changes.notify_one();
        }
        exchange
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
    pub(super) fn write_batches(&self) -> io::Result<()> {
        let mut bytes = Vec::new();
        loop {
            let mut batch = self.batch.lock();
            batch.is_writing = false;
            self.wait_until_due(&mut batch);

            swap(&mut bytes, &mut batch.bytes);
            batch.handle_departure();
            batch.is_writing = true;
            let is_last = batch.is_closed;
            drop(batch);

            self.write_all(&bytes)?;
            if is_last {
                return Ok(());
            }
            bytes.clear();
            bytes.shrink_to(OUTBOX_LEN_MAX);
        }
    }

    fn wait_until_due(&self, batch: &mut MutexGuard<'_, Batch>) {
        while batch.due != Due::Now {
            if let Some(pause_end) = batch.posts_from.filter(|from| *from > Instant::now()) {
                self.changes.wait_until(batch, pause_end);
            } else if batch.due == Due::Soon {
                return;
            } else {
                batch.is_writer_idle = true;
                self.changes.wait(batch);
                batch.is_writer_idle = false;
            }
        }
    }

    fn write_all(&self, bytes: &[u8]) -> io::Result<()> {
        let mut socket = &self.socket;
        // A lasting error returns below.
        let len = socket.write(bytes).unwrap_or(0);
        if len < bytes.len() {
            socket.set_nonblocking(false)?;
            socket.write_all(&bytes[len..])?;
            socket.set_nonblocking(true)?;
        }
        Ok(())
    }
}

impl Drop for Exchange<'_> {
    fn drop(&mut self) {
        self.0.exchange_count.fetch_sub(1, Ordering::Relaxed);
    }
}

impl Drop for Operation<'_> {
    fn drop(&mut self) {
        self.0.operation_count.fetch_sub(1, Ordering::Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use std::io::Read as _;
    use std::sync::Arc;
    use std::thread;

    use super::*;

    #[test]
    fn a_posted_job_leaves_without_a_flush_whether_the_writer_pauses_or_idles() {
        let (ours, mut theirs) = UnixStream::pair().unwrap();
        theirs.set_read_timeout(Some(Duration::from_secs(20))).unwrap();
        let outbox = Arc::new(Outbox::new(ours).unwrap());
        let shared = outbox.clone();
        let writer = thread::spawn(move || shared.write_batches());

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

    #[test]
    fn a_job_needs_no_writer_behind_a_handler_that_waits_for_it() {
        let (ours, _theirs) = UnixStream::pair().unwrap();
        let outbox = Outbox::new(ours).unwrap();
        let is_written_at_once = || {
            outbox.push(1, &Job::new(Kind::Message), Due::WithNext);
            drop(outbox.flush());
            outbox.batch.lock().bytes.is_empty()
        };

        let _handler = outbox.flush();
        let operation = outbox.begin_operation();
        assert!(is_written_at_once());

        drop(operation);
        assert!(!is_written_at_once());
    }

    #[test]
    fn a_lone_awaited_job_needs_no_writer_and_a_full_socket_neither_blocks_nor_reorders() {
        let (ours, mut theirs) = UnixStream::pair().unwrap();
        theirs.set_read_timeout(Some(Duration::from_secs(20))).unwrap();
        let outbox = Arc::new(Outbox::new(ours).unwrap());
        let job = Job { payload: &[7; DIRECT_LEN_MAX / 3], ..Job::new(Kind::Message) };

        let mut expected = Vec::new();
        for room in 0..100 {
            outbox.push(room, &job, Due::WithNext);
            drop(outbox.flush());
            job.write(room, &mut expected);
            if room == 0 {
                assert!(outbox.batch.lock().bytes.len() < expected.len());
            }
        }

        let shared = outbox.clone();
        let writer = thread::spawn(move || shared.write_batches());
        let mut written = vec![0; expected.len()];
        theirs.read_exact(&mut written).unwrap();
        assert!(written == expected);

        outbox.close();
        writer.join().unwrap().unwrap();
    }
}
