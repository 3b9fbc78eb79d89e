//! Per-connection byte counters and flags that drive retries, timeouts and traces.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU8, AtomicU64, Ordering};
use std::task::{Context, Waker};

use futures_util::task::AtomicWaker;
use parking_lot::Mutex;

use crate::body::Progress;
use crate::trace::Trace;

/// A connection's byte counters and flags. Only the socket updates the counters; exchanges read them.
#[derive(Debug)]
pub(crate) struct Meter {
    bytes_in: AtomicU64,
    bytes_out: AtomicU64,
    flags: AtomicU8,
    /// The response head is too large if it is still incomplete when the received byte count passes this
    /// value.
    head_end_max: AtomicU64,
    awaits_head: AtomicBool,
    /// Whether the next received byte starts a response. HTTP/1 only.
    is_response_next: AtomicBool,
    /// Whether a read had to wait during the current poll of the connection's task. HTTP/1 only.
    is_drained: AtomicBool,
    exchange: AtomicWaker,
    io: AtomicWaker,
    stall: Mutex<Option<Waker>>,
    write_error: Mutex<Option<io::Error>>,
    trace: Mutex<Option<Traced>>,
    is_traced: AtomicBool,
}

/// An exchange's trace and the events reported so far, so that each is reported only once.
#[derive(Debug)]
pub(crate) struct Traced {
    trace: Arc<dyn Trace>,
    upload: Option<Arc<Progress>>,
    has_wrote_headers: bool,
    has_wrote_request: bool,
    has_first_byte: bool,
}

impl Traced {
    pub(crate) fn new(trace: &Arc<dyn Trace>, upload: Option<&Arc<Progress>>) -> Self {
        Self {
            trace: trace.clone(),
            upload: upload.cloned(),
            has_wrote_headers: false,
            has_wrote_request: false,
            has_first_byte: false,
        }
    }
}

const WRITE_BLOCKED: u8 = 1;
const WRITE_BROKEN: u8 = 2;
const KILLED: u8 = 4;
const WRITE_STALLED: u8 = 8;
const UPGRADED: u8 = 16;
const READ_END: u8 = 32;
const FLUSH_WATCHED: u8 = 64;

/// Byte counts at the start of an exchange.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Mark {
    bytes_in: u64,
    bytes_out: u64,
}

impl Meter {
    pub(crate) fn new() -> Self {
        Self {
            bytes_in: AtomicU64::new(0),
            bytes_out: AtomicU64::new(0),
            flags: AtomicU8::new(0),
            head_end_max: AtomicU64::new(u64::MAX),
            awaits_head: AtomicBool::new(false),
            is_response_next: AtomicBool::new(false),
            is_drained: AtomicBool::new(false),
            exchange: AtomicWaker::new(),
            io: AtomicWaker::new(),
            stall: Mutex::new(None),
            write_error: Mutex::new(None),
            trace: Mutex::new(None),
            is_traced: AtomicBool::new(false),
        }
    }

    /// Starts an exchange whose response head is limited to `head_max` bytes, including informational
    /// responses. If `watches_flush` is set, each flush wakes the exchange, at the cost of polling its task.
    pub(crate) fn begin(&self, head_max: Option<u64>, watches_flush: bool, traced: Option<Traced>) -> Mark {
        let mark = Mark {
            bytes_in: self.bytes_in.load(Ordering::Acquire),
            bytes_out: self.bytes_out.load(Ordering::Acquire),
        };

        let end_max = head_max.map_or(u64::MAX, |max| mark.bytes_in.saturating_add(max));
        self.head_end_max.store(end_max, Ordering::Release);
        self.awaits_head.store(true, Ordering::Release);
        self.is_response_next.store(true, Ordering::Release);

        if watches_flush {
            self.set(FLUSH_WATCHED);
        } else if self.is(FLUSH_WATCHED) {
            self.flags.fetch_and(!FLUSH_WATCHED, Ordering::AcqRel);
        }

        if self.is_traced.load(Ordering::Acquire) || traced.is_some() {
            self.is_traced.store(traced.is_some(), Ordering::Release);
            *self.trace.lock() = traced;
        }
        mark
    }

    /// Records that the response header has arrived.
    pub(crate) fn got_head(&self) {
        self.awaits_head.store(false, Ordering::Release);
        self.head_end_max.store(u64::MAX, Ordering::Release);
    }

    /// Whether bytes were sent since the mark.
    pub(crate) fn has_sent_since(&self, mark: Mark) -> bool {
        self.bytes_out.load(Ordering::Acquire) != mark.bytes_out
    }

    /// Whether bytes were received since the mark.
    pub(crate) fn has_received_since(&self, mark: Mark) -> bool {
        self.bytes_in.load(Ordering::Acquire) != mark.bytes_in
    }

    pub(crate) fn is_write_blocked(&self) -> bool {
        self.is(WRITE_BLOCKED)
    }

    /// Whether a write has failed. A response may still be read.
    pub(crate) fn is_write_broken(&self) -> bool {
        self.is(WRITE_BROKEN)
    }

    pub(crate) fn take_write_error(&self) -> Option<io::Error> {
        self.write_error.lock().take()
    }

    /// Records that the connection was upgraded. Its new owner needs write errors.
    pub(crate) fn upgraded(&self) {
        self.set(UPGRADED);
    }

    pub(super) fn is_upgraded(&self) -> bool {
        self.is(UPGRADED)
    }

    /// Registers the exchange to be woken by socket events.
    pub(crate) fn watch(&self, cx: &Context<'_>) {
        self.exchange.register(cx.waker());
    }

    /// Wakes the exchange for an external event.
    pub(crate) fn wake_exchange(&self) {
        self.exchange.wake();
    }

    /// Makes all further reads and writes fail.
    pub(crate) fn kill(&self) {
        self.set(KILLED);
        self.io.wake();
    }

    pub(super) fn is_killed(&self) -> bool {
        self.is(KILLED)
    }

    /// Registers the socket to be woken by [`Self::kill`].
    pub(super) fn watch_for_kill(&self, cx: &Context<'_>) {
        self.io.register(cx.waker());
    }

    /// Counts received bytes. Returns `false` if the partial response head is over the limit.
    pub(super) fn read(&self, len: u64) -> bool {
        let before = self.bytes_in.load(Ordering::Relaxed);
        self.bytes_in.store(before + len, Ordering::Release);
        if self.is_traced.load(Ordering::Acquire) {
            self.trace_read();
        }
        // Compares the count before this read, since hyper reads ahead by up to one buffer.
        before <= self.head_end_max.load(Ordering::Acquire)
    }

    /// Starts a poll of the connection's task.
    pub(super) fn begin_poll(&self) {
        self.is_drained.store(false, Ordering::Relaxed);
    }

    /// Records that the socket has no data. It will wake the connection's task when there is some.
    pub(super) fn drained(&self) {
        self.is_drained.store(true, Ordering::Relaxed);
    }

    pub(super) fn is_drained(&self) -> bool {
        self.is_drained.load(Ordering::Relaxed)
    }

    /// Whether the response head has yet to arrive.
    pub(super) fn awaits_head(&self) -> bool {
        self.awaits_head.load(Ordering::Acquire)
    }

    /// Returns true once per exchange, for the first bytes of its response.
    pub(super) fn take_response_start(&self) -> bool {
        // This needs no swap, because the next exchange can't begin before hyper has seen these bytes.
        let is_start = self.is_response_next.load(Ordering::Acquire);
        if is_start {
            self.is_response_next.store(false, Ordering::Release);
        }
        is_start
    }

    /// Whether a write has been blocked long enough that new requests should go elsewhere. HTTP/2 only.
    pub(super) fn is_stalled(&self) -> bool {
        self.is(WRITE_STALLED)
    }

    pub(super) fn set_stalled(&self, is_stalled: bool) {
        if is_stalled != self.is_stalled() {
            self.flags.fetch_xor(WRITE_STALLED, Ordering::AcqRel);
            let task = self.stall.lock().clone();
            if let Some(task) = task {
                task.wake();
            }
        }
    }

    /// Registers the connection task to be woken whenever [`Self::is_stalled`] changes.
    pub(super) fn watch_for_stall(&self, cx: &Context<'_>) {
        *self.stall.lock() = Some(cx.waker().clone());
    }

    /// Records EOF.
    pub(super) fn read_end(&self) {
        self.set(READ_END);
    }

    pub(super) fn has_read_end(&self) -> bool {
        self.is(READ_END)
    }

    pub(super) fn wrote(&self, len: u64) {
        self.bytes_out.store(self.bytes_out.load(Ordering::Relaxed) + len, Ordering::Release);
        if self.is(WRITE_BLOCKED) {
            self.flags.fetch_and(!WRITE_BLOCKED, Ordering::AcqRel);
        }
    }

    pub(super) fn write_blocked(&self) {
        self.set(WRITE_BLOCKED);
    }

    pub(super) fn write_broke(&self, error: io::Error) {
        self.write_error.lock().get_or_insert(error);
        self.set(WRITE_BROKEN);
    }

    pub(super) fn flushed(&self) {
        if self.is(FLUSH_WATCHED) {
            self.exchange.wake();
        }
        if self.is_traced.load(Ordering::Acquire) {
            self.trace_flush();
        }
    }

    /// Returns whether the trace still needs to be notified that the request was written, and marks it as
    /// notified.
    pub(crate) fn take_untraced_write(&self) -> bool {
        if !self.is_traced.load(Ordering::Acquire) {
            return false;
        }

        let mut guard = self.trace.lock();
        let Some(traced) = guard.as_mut() else { return false };
        let was_traced = std::mem::replace(&mut traced.has_wrote_request, true);
        !was_traced
    }

    fn trace_read(&self) {
        let mut traced = self.trace.lock();
        let Some(traced_now) = traced.as_mut() else { return };
        let is_first = !std::mem::replace(&mut traced_now.has_first_byte, true);
        let trace = traced_now.trace.clone();
        drop(traced);
        if is_first {
            trace.got_first_response_byte();
        }
    }

    fn trace_flush(&self) {
        let mut traced = self.trace.lock();
        let Some(traced_now) = traced.as_mut() else { return };
        let has_ended = traced_now.upload.as_deref().is_none_or(Progress::has_ended);
        let is_head = !std::mem::replace(&mut traced_now.has_wrote_headers, true);
        let is_request = has_ended && !std::mem::replace(&mut traced_now.has_wrote_request, true);
        let trace = traced_now.trace.clone();
        drop(traced);
        if is_head {
            trace.wrote_headers();
        }
        if is_request {
            trace.wrote_request(Ok(()));
        }
    }

    fn is(&self, flag: u8) -> bool {
        self.flags.load(Ordering::Acquire) & flag != 0
    }

    fn set(&self, flag: u8) {
        self.flags.fetch_or(flag, Ordering::AcqRel);
    }
}
