//! [`Process`]: the connection to one Node process, with a thread that writes jobs and one that reads
//! frames, and the process's [`Standing`].

use std::collections::BTreeSet;
use std::io::{self, BufReader, Write as _};
use std::net::Shutdown;
use std::sync::Arc;
use std::thread;
use std::time::{Duration, Instant};

use dunlin::service::ExternalUsage;
use foldhash::HashMap;
use parking_lot::{Condvar, Mutex};
use tokio::sync::{Semaphore, SemaphorePermit};

use super::arrivals::Arrivals;
use super::blame::Blame;
use super::launch::Sockets;
use super::leak::LeakRule;
use super::limits::RELAY_TIME;
use super::outbox::{Due, Outbox};
use super::outside::NodeAccess;
use super::upstream::WebAddress;
use super::wire::{Frame, Job, Kind, response};

/// A batch of the process's frames.
const READ_LEN: usize = 256 << 10;

/// Handles one room's frames. As a trait, it keeps `Room` out of `Scripts`, which would be nested too deeply
/// for the compiler to prove `Send` in its users' crates.
pub(super) trait Recipient: Send + Sync {
    /// Whether it moves to the next process, and needs space there.
    fn is_room(&self) -> bool {
        true
    }

    /// What is known of the length of its packed state, if it is going to leave a retired process.
    fn departing_len(&self) -> Option<usize> {
        None
    }

    /// Returns the response if the frame is a request.
    fn handle_frame(self: Arc<Self>, process: &Arc<Process>, frame: Frame) -> Option<String>;

    /// The room must leave the process.
    fn handle_retirement(&self);

    fn handle_exit(&self, blame: Blame);
}

/// What a process is still good for. It only ever advances, in this order.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Standing {
    #[default]
    Serving,
    /// It serves until its successor is ready.
    Leaking,
    /// Each room leaves before its next job, unless its state can't be saved.
    Retired,
    /// An interruption may have dropped any pending work, so a room that can't leave is aborted.
    Tainted,
    /// It runs the project's cleanup, and exits.
    Dismissed,
    Ended,
}

pub(super) struct Process {
    pub(super) outbox: Outbox,
    pub(super) reports: Mutex<Reports>,
    pub(super) access: Mutex<NodeAccess>,
    /// The rooms that it still expects from its predecessor.
    pub(super) arrivals: Mutex<Arrivals>,
    /// The permit for a long load from the store or from another node. Its waiters block their threads, so
    /// they must not wait for a task that needs one of those.
    long_restore: Semaphore,
    /// The permit for a long save, or a long load from the previous process.
    long_job: Semaphore,
    sockets: Sockets,
    state: Mutex<State>,
    changes: Condvar,
    /// Receives the frames of code outside all rooms, and of rooms that are gone.
    outsider: Arc<dyn Recipient>,
}

/// What the process has said about itself.
#[derive(Default)]
pub(super) struct Reports {
    pub(super) usage: Option<ExternalUsage>,
    pub(super) leak: LeakRule,
    /// Whether the memory may be too small for a second copy of its rooms.
    pub(super) is_large: bool,
    /// The running subprocesses that have left its process group.
    pub(super) detached: BTreeSet<u32>,
    pub(super) cleanup_failure: Option<&'static str>,
    pub(super) web: Option<Arc<WebAddress>>,
}

impl Reports {
    fn room_and_heap_bytes(&self) -> (u64, u64) {
        let usage = self.usage.unwrap_or_default();
        ((self.leak.room_share() * usage.heap_bytes_max as f64) as u64, usage.heap_bytes)
    }
}

#[derive(Default)]
struct State {
    standing: Standing,
    tenants: HashMap<u32, Arc<dyn Recipient>>,
    last_id: u32,
    /// The rooms that it had when it retired. If it has crashed instead, none are transferred.
    departures: Arrivals,
    /// Whether the reader has handled the last frame.
    is_read: bool,
}

impl Process {
    /// Starts the threads, which run until [`close`](Self::close) or until the process ends.
    pub(super) fn connect(sockets: Sockets, outsider: Arc<dyn Recipient>) -> io::Result<Arc<Self>> {
        let process = Arc::new(Self {
            outbox: Outbox::new(sockets.jobs.try_clone()?)?,
            reports: Mutex::default(),
            access: Mutex::default(),
            arrivals: Mutex::default(),
            long_restore: Semaphore::new(1),
            long_job: Semaphore::new(1),
            sockets,
            state: Mutex::default(),
            changes: Condvar::default(),
            outsider,
        });

        // The keeper reports why a process has ended, which says more than the sockets' errors.
        let reader = process.clone();
        thread::Builder::new().name("dunlin-js-read".to_owned()).spawn(move || {
            reader.read().ok();
            // This ends a process that has sent an invalid frame.
            reader.sockets.jobs.shutdown(Shutdown::Both).ok();
            reader.sockets.frames.shutdown(Shutdown::Both).ok();
            reader.state.lock().is_read = true;
            reader.changes.notify_all();
        })?;
        let writer = process.clone();
        thread::Builder::new().name("dunlin-js-write".to_owned()).spawn(move || {
            writer.outbox.write_batches().ok();
            writer.sockets.jobs.shutdown(Shutdown::Both).ok();
        })?;
        Ok(process)
    }

    /// Returns `None` if the process is ending.
    pub(super) fn add_tenant<T: Recipient + 'static>(
        &self,
        with_id: impl FnOnce(u32) -> T,
    ) -> Option<Arc<T>> {
        let mut state = self.state.lock();
        if state.standing >= Standing::Dismissed {
            return None;
        }

        let mut ids = (state.last_id..u32::MAX).skip(1).chain(1..u32::MAX);
        let id = ids.find(|id| !state.tenants.contains_key(id))?;
        let tenant = Arc::new(with_id(id));
        state.last_id = id;
        state.tenants.insert(id, tenant.clone());
        Some(tenant)
    }

    /// Drops a room's object in the process.
    pub(super) fn remove_tenant(&self, id: u32) {
        let removed = self.state.lock().tenants.remove(&id);
        if removed.is_some() {
            self.outbox.push(id, &Job::new(Kind::Drop), Due::Soon);
            self.dismiss_if_vacant();
        }
    }

    pub(super) fn tenant(&self, id: u32) -> Option<Arc<dyn Recipient>> {
        self.state.lock().tenants.get(&id).cloned()
    }

    /// The shortest known length among the states that have yet to leave.
    pub(super) fn departing_len_min(&self) -> Option<usize> {
        self.state.lock().tenants.values().filter_map(|tenant| tenant.departing_len()).min()
    }

    /// Waits until a job of this kind may run any number of slices.
    pub(super) async fn admit_long(&self, kind: Kind) -> SemaphorePermit<'_> {
        let permits = if kind == Kind::Restore { &self.long_restore } else { &self.long_job };
        permits.acquire().await.expect("the semaphore is never closed")
    }

    pub(super) fn standing(&self) -> Standing {
        self.state.lock().standing
    }

    pub(super) fn departures(&self) -> Arrivals {
        self.state.lock().departures
    }

    /// Returns its usage, with the rooms that are on their way. Once it has retired, that is the usage of a
    /// successor that is still empty: without a limit, the node would admit any number of rooms meanwhile.
    pub(super) fn usage(&self) -> Option<ExternalUsage> {
        let reported = self.reports.lock().usage?;
        let is_serving = self.standing() < Standing::Retired;
        let (mut usage, arrivals) = if is_serving {
            (reported, *self.arrivals.lock())
        } else {
            (ExternalUsage::default(), self.departures())
        };

        usage.heap_bytes += arrivals.reserved_bytes(Instant::now());
        usage.heap_bytes_max = reported.heap_bytes_max;
        usage.heap_bytes_empty = reported.heap_bytes_empty;
        Some(usage)
    }

    /// Does nothing if the process has reached this standing before. Use [`close`](Self::close) for the last.
    pub(super) fn advance(&self, next: Standing) {
        assert_ne!(next, Standing::Ended, "an ended process aborts its rooms");
        let (room_bytes, heap_bytes) = self.reports.lock().room_and_heap_bytes();
        let mut state = self.state.lock();
        if state.standing >= next {
            return;
        }
        if state.standing < Standing::Retired && matches!(next, Standing::Retired | Standing::Tainted) {
            let room_count = state.tenants.values().filter(|tenant| tenant.is_room()).count();
            state.departures = Arrivals::new(room_count as u64, room_bytes, heap_bytes);
        }
        state.standing = next;
        let tenants: Vec<_> = state.tenants.values().cloned().collect();
        drop(state);
        self.changes.notify_all();

        match next {
            Standing::Retired | Standing::Tainted => {
                for tenant in tenants {
                    tenant.handle_retirement();
                }
                self.dismiss_if_vacant();
            }
            Standing::Dismissed => {
                self.outbox.close_to_rooms();
                self.outbox.push(0, &Job::new(Kind::Shutdown), Due::Now);
            }
            Standing::Serving | Standing::Leaking | Standing::Ended => {}
        }
    }

    fn dismiss_if_vacant(&self) {
        let state = self.state.lock();
        let is_vacant = state.standing >= Standing::Retired && state.tenants.is_empty();
        drop(state);
        if is_vacant {
            self.advance(Standing::Dismissed);
        }
    }

    /// Blocks until the process has reached a standing, and returns whether that happened in time.
    pub(super) fn wait_for(&self, standing: Standing, time: Duration) -> bool {
        let mut state = self.state.lock();
        self.changes.wait_while_for(&mut state, |state| state.standing < standing, time);
        state.standing >= standing
    }

    /// Blocks until the last frames of a process that has ended are handled.
    pub(super) fn finish_reading(&self) {
        self.changes.wait_while_for(&mut self.state.lock(), |state| !state.is_read, RELAY_TIME);
    }

    /// Aborts all rooms, and ends both threads.
    pub(super) fn close(&self, blame: Blame) {
        let mut state = self.state.lock();
        // No room can be added from here on, but none is reported as aborted before it is.
        state.standing = state.standing.max(Standing::Dismissed);
        let lost = std::mem::take(&mut state.tenants);
        drop(state);

        self.outbox.close();
        self.sockets.jobs.shutdown(Shutdown::Both).ok();
        self.sockets.frames.shutdown(Shutdown::Both).ok();
        for tenant in lost.values() {
            tenant.handle_exit(blame);
        }

        self.state.lock().standing = Standing::Ended;
        self.changes.notify_all();
    }

    fn read(self: &Arc<Self>) -> io::Result<()> {
        let mut socket = &self.sockets.frames;
        let mut frames = BufReader::with_capacity(READ_LEN, socket);
        loop {
            let frame = Frame::read(&mut frames)?;
            let reply = frame.reply;
            let recipient = self.tenant(frame.room).unwrap_or_else(|| self.outsider.clone());
            if let Some(body) = recipient.handle_frame(self, frame) {
                socket.write_all(&response(reply, &body))?;
            }
        }
    }
}
