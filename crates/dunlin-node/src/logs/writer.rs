//! The thread that writes the log. Other threads only queue their lines, so a blocked consumer, such as a
//! stopped terminal or a full pipe, cannot delay them. Lines over the limit are dropped instead, and their
//! number is logged.
//!
//! The first line after a quiet period is written immediately. The thread then sleeps for [`PAUSE`], so a
//! busy log batches many lines into one wakeup and a few writes.
//!
//! [`Queue::flush`] ends the pause and writes the queued lines at the end of the process, and before a panic
//! that aborts the process.
//!
//! `tracing-appender` has a similar thread, but it doesn't report dropped lines and only flushes on shutdown,
//! which is too late for a panic that aborts.
//!
//! Invariant: no thread holds the lock while it writes, so queueing a line never waits for the consumer.

use std::io::{self, Write};
use std::sync::Arc;
use std::time::Duration;
use std::{mem, thread};

use parking_lot::{Condvar, Mutex};
use tracing::Metadata;
use tracing_subscriber::fmt::MakeWriter;

use super::AUDIT;
use super::backlog::{Backlog, Dropped, Next, Source};

/// How long the thread collects new lines after draining the queue.
pub(super) const PAUSE: Duration = Duration::from_millis(5);

/// The writer thread's queue. Dropping it makes the thread write the remaining lines and exit.
#[derive(Debug)]
pub(super) struct Queue(Arc<Shared>);

#[derive(Debug, Default)]
struct Shared {
    state: Mutex<State>,
    has_work: Condvar,
    has_written: Condvar,
}

#[derive(Debug, Default)]
struct State {
    backlog: Backlog,
    /// Whether the thread is waiting for a line because none arrived during its last pause.
    is_idle: bool,
    /// Number of pending flushes.
    flush_count: usize,
    is_closed: bool,
}

impl Queue {
    /// Starts the thread, which collects lines for `pause` after each write. `report` formats the
    /// dropped-lines report.
    ///
    /// # Errors
    ///
    /// When the thread cannot start.
    pub(super) fn start(
        out: impl Write + Send + 'static,
        pause: Duration,
        report: impl Fn(Dropped) -> String + Send + 'static,
    ) -> io::Result<Self> {
        let shared = Arc::new(Shared::default());
        let queue = Self(shared.clone());
        thread::Builder::new().name("log".to_owned()).spawn(move || write(&shared, out, pause, report))?;
        Ok(queue)
    }

    /// Queues a line, or counts it as dropped if the queue is full.
    pub(super) fn send(&self, line: &[u8]) {
        self.send_from(Source::Other, line);
    }

    fn send_from(&self, source: Source, line: &[u8]) {
        let mut state = self.0.state.lock();
        state.backlog.add(source, line);
        let was_idle = mem::take(&mut state.is_idle);
        drop(state);
        if was_idle {
            self.0.has_work.notify_one();
        }
    }

    /// Waits up to `time_max` for all previously queued lines to be written. After a timeout, flushes return
    /// immediately until the consumer reads again.
    pub(super) fn flush(&self, time_max: Duration) {
        let mut state = self.0.state.lock();
        let Some(until) = state.backlog.begin_flush() else { return };
        state.flush_count += 1;
        self.0.has_work.notify_one();
        let is_waiting = |state: &mut State| !state.backlog.is_flushed(until);
        self.0.has_written.wait_while_for(&mut state, is_waiting, time_max);
        state.flush_count -= 1;
        if !state.backlog.is_flushed(until) {
            state.backlog.give_up_flush();
        }
    }
}

impl Drop for Queue {
    fn drop(&mut self) {
        self.0.state.lock().is_closed = true;
        self.0.has_work.notify_one();
    }
}

/// The queue for the layer that formats events.
pub(super) struct EventQueue(pub(super) Arc<Queue>);

/// Queues the line of an event, which the layer writes with one call.
pub(super) struct EventWriter<'a>(&'a Queue, Source);

impl<'a> MakeWriter<'a> for EventQueue {
    type Writer = EventWriter<'a>;

    fn make_writer(&'a self) -> EventWriter<'a> {
        EventWriter(&self.0, Source::Other)
    }

    fn make_writer_for(&'a self, event: &Metadata<'_>) -> EventWriter<'a> {
        // An event's name contains its file and line.
        EventWriter(
            &self.0,
            if event.target() == AUDIT { Source::Audit(event.name()) } else { Source::Other },
        )
    }
}

impl Write for EventWriter<'_> {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        self.0.send_from(self.1, line);
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Writes lines until their queue is dropped and empty.
fn write(shared: &Shared, mut out: impl Write, pause: Duration, report: impl Fn(Dropped) -> String) {
    let mut state = shared.state.lock();
    loop {
        let is_idle = |state: &mut State| {
            state.is_idle = state.backlog.is_empty() && !state.is_closed;
            state.is_idle
        };
        shared.has_work.wait_while(&mut state, is_idle);

        while let Some(next) = state.backlog.take_next() {
            // Write without the lock, so that a slow output doesn't block the threads that log.
            drop(state);
            let written = match &next {
                Next::Lines(batch) => out.write_all(&batch.text),
                Next::Report(dropped) => out.write_all(report(*dropped).as_bytes()),
            };

            state = shared.state.lock();
            // After an error, such as a full disk, the lines count as dropped.
            match written {
                Ok(()) => state.backlog.handle_written(),
                Err(_) => state.backlog.handle_failed(&next),
            }
            if state.flush_count > 0 {
                shared.has_written.notify_all();
            }
        }

        if state.is_closed {
            return;
        }
        let may_pause =
            |state: &mut State| !state.is_closed && (state.flush_count == 0 || state.backlog.is_empty());
        shared.has_work.wait_while_for(&mut state, may_pause, pause);
    }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc::{self, Receiver, Sender};
    use std::time::Instant;

    use super::super::backlog::LINES_MAX;
    use super::*;

    /// A consumer that reads nothing until it is resumed.
    struct Stopped {
        resumed: Receiver<()>,
        has_stopped: bool,
        read: Arc<Mutex<Vec<u8>>>,
    }

    impl Write for Stopped {
        fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
            if !mem::replace(&mut self.has_stopped, true) {
                self.resumed.recv().unwrap();
            }
            self.read.lock().write(bytes)
        }

        fn flush(&mut self) -> io::Result<()> {
            Ok(())
        }
    }

    #[test]
    fn a_consumer_that_stops_reading_delays_no_other_thread_and_gets_the_number_of_dropped_lines() {
        let (resume, resumed) = mpsc::channel();
        let read = Arc::new(Mutex::new(Vec::new()));
        let out = Stopped { resumed, has_stopped: false, read: read.clone() };
        let queue = Queue::start(out, PAUSE, |dropped| format!("{} dropped\n", dropped.lines)).unwrap();
        let begin = Instant::now();
        for _ in 0..2 * LINES_MAX {
            queue.send(b"a line\n");
        }
        queue.flush(Duration::from_millis(10));
        queue.flush(Duration::from_secs(60));
        assert!(begin.elapsed() < Duration::from_secs(30), "only the first flush waits");

        resume.send(()).unwrap();
        // The thread may take its first lines after one was dropped, so lines may follow the report.
        while !String::from_utf8_lossy(&read.lock()).contains("dropped\n") {
            thread::yield_now();
        }
        queue.send(b"the last line\n");
        queue.flush(Duration::from_secs(60));
        let read = String::from_utf8(read.lock().clone()).unwrap();
        let kept = read.lines().filter(|line| *line == "a line").count();
        let missed: Vec<usize> =
            read.lines().filter_map(|line| line.strip_suffix(" dropped")?.parse().ok()).collect();
        assert_eq!(kept + missed.iter().sum::<usize>(), 2 * LINES_MAX);
        assert!(missed.len() == 1 && kept >= LINES_MAX, "{kept} {missed:?}");
        assert!(read.ends_with("the last line\n"));
    }

    /// A consumer that forwards each write.
    struct Writes(Sender<Vec<u8>>);

    impl Write for Writes {
        fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
            self.0.send(bytes.to_vec()).unwrap();
            Ok(bytes.len())
        }

        fn flush(&mut self) -> io::Result<()> {
            Ok(())
        }
    }

    const PATIENCE: Duration = Duration::from_secs(60);

    #[test]
    fn lines_of_a_pause_are_written_together_and_a_flush_or_the_end_does_not_wait_for_the_pause() {
        let (out, writes) = mpsc::channel();
        let queue = Queue::start(Writes(out), 100 * PATIENCE, |_| String::new()).unwrap();
        queue.send(b"first\n");
        assert_eq!(writes.recv_timeout(PATIENCE).unwrap(), b"first\n", "no pause before the first line");
        // The flush ends when the pause has begun.
        queue.flush(PATIENCE);
        queue.send(b"a\n");
        assert!(writes.recv_timeout(Duration::from_millis(20)).is_err(), "a line does not end the pause");
        queue.send(b"b\n");
        queue.flush(PATIENCE);
        assert_eq!(writes.try_recv().unwrap(), b"a\nb\n");
        queue.send(b"last\n");
        drop(queue);
        assert_eq!(writes.recv_timeout(PATIENCE).unwrap(), b"last\n");
    }

    #[test]
    fn lines_during_and_after_a_pause_are_written_without_a_flush() {
        let (out, writes) = mpsc::channel();
        let queue = Queue::start(Writes(out), PAUSE, |_| String::new()).unwrap();
        for waits_until_idle in [true, false, true, false] {
            while waits_until_idle && !queue.0.state.lock().is_idle {
                thread::yield_now();
            }
            queue.send(b"a line\n");
            assert_eq!(writes.recv_timeout(PATIENCE).unwrap(), b"a line\n");
        }
    }

    #[test]
    fn audit_lines_wait_for_a_slow_consumer_when_other_lines_are_dropped() {
        let (resume, resumed) = mpsc::channel();
        let read = Arc::new(Mutex::new(Vec::new()));
        let out = Stopped { resumed, has_stopped: false, read: read.clone() };
        let queue = Arc::new(Queue::start(out, PAUSE, |_| String::new()).unwrap());
        (0..2 * LINES_MAX).for_each(|_| queue.send(b"a line\n"));
        let lines = tracing_subscriber::fmt().with_writer(EventQueue(queue.clone())).finish();
        tracing::subscriber::with_default(lines, || tracing::info!(target: AUDIT, "a kick"));
        resume.send(()).unwrap();
        queue.flush(Duration::from_secs(60));
        assert!(read.lock().ends_with(b"a kick\n"));
    }
}
