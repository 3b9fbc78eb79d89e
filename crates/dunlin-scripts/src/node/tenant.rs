//! [`Tenant`]: one room, as the thread that reads the process's frames sees it.

use std::io::{self, Write as _};
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use dunlin::Room;
use dunlin_files::chain;
use dunlin_wire::parse_json;
use parking_lot::Mutex;
use serde::Deserialize;
use serde_json::{Value, json};
use tokio::runtime::Handle;
use tokio::sync::oneshot;
use tracing::Dispatch;
use tracing::subscriber::NoSubscriber;

use super::blame::{Blame, OVERSIZED};
use super::outbox::Due;
use super::process::{Process, Recipient};
use super::reports::Report;
use super::wire::{Frame, FrameKind, Job, Kind};
use crate::calls::Unfinished;
use crate::embedder::{Embedder, Handles};
use crate::fault::{Rejection, Thrown, outcome_json};
use crate::quickjs::fetch::Http;

pub(super) type Reply = Result<Vec<u8>, Thrown>;

#[derive(Deserialize)]
enum Notice {
    Log {
        level: String,
        text: String,
    },
    /// A callback has used the room between two jobs.
    Changed,
    /// This message's handler returns promises.
    Awaits {
        index: u32,
    },
    /// Jobs of this kind read the members. `number` is a message's index.
    ReadsMembers {
        kind: u32,
        number: u32,
    },
    /// From now on, the messages with a bit in `mask` can wait for the room's tick.
    Quiet {
        mask: u32,
    },
    /// Whether reading the parts has last taken so little time that a response can wait for it.
    QuickParts(bool),
    /// The room continues without `count` of its timers, the first of which was set at `place`.
    DroppedTimers {
        service: String,
        place: String,
        count: u64,
    },
    /// One of the room's jobs has blocked all rooms for this long.
    LongRun {
        ms: u32,
    },
    Abort(Thrown),
    Process(Report),
}

pub(super) struct Tenant {
    pub(super) id: u32,
    pub(super) embedder: Arc<Embedder>,
    /// The messages that must not be posted.
    pub(super) awaiting: JobSet,
    pub(super) reading_members: JobSet,
    /// One bit for each message that can wait for the tick.
    pub(super) quiet: AtomicU32,
    pub(super) has_quick_parts: AtomicBool,
    /// Whether a callback has used the room since its last job was sent.
    pub(super) has_changed: AtomicBool,
    /// Whether its state was too large for a save when it was last packed.
    pub(super) is_oversized: AtomicBool,
    /// The length of its state when it was last packed, perhaps only up to a limit. 0 until then.
    pub(super) state_len: AtomicUsize,
    /// Whether it has failed to leave a retired process, so that no other room should wait for it.
    pub(super) is_staying: AtomicBool,
    /// The operations that the room has started so far.
    pub(super) operation_count: AtomicU64,
    /// Those whose result isn't in the outbox yet.
    pub(super) unsettled: Unfinished,
    /// The room, and the runtime that has its clock.
    running: OnceLock<(Room, Handle)>,
    log: Log,
    waiter: Mutex<Waiter>,
}

enum Waiter {
    None,
    Waiting { reply: u32, sender: oneshot::Sender<Reply> },
    Exited,
}

/// Some kinds of jobs. It may also contain others, which only makes those slower.
#[derive(Default)]
pub(super) struct JobSet(AtomicU64);

impl JobSet {
    const fn bit(kind: u32, number: u32) -> u64 {
        const MESSAGES_FROM: u32 = Kind::Empty as u32;
        let index =
            if kind == Kind::Message as u32 { MESSAGES_FROM + number % (64 - MESSAGES_FROM) } else { kind };
        1 << (index % 64)
    }

    fn insert(&self, kind: u32, number: u32) {
        self.0.fetch_or(Self::bit(kind, number), Ordering::Relaxed);
    }

    pub(super) fn contains(&self, job: &Job<'_>) -> bool {
        self.0.load(Ordering::Relaxed) & Self::bit(job.kind as u32, job.number) != 0
    }
}

/// Lets this engine's threads log to their creator's subscriber.
pub(super) struct Log(Dispatch);

impl Log {
    pub(super) fn current() -> Self {
        Self(tracing::dispatcher::get_default(Dispatch::clone))
    }

    pub(super) fn in_scope<T>(&self, work: impl FnOnce() -> T) -> T {
        // A server loads its scripts before it sets the global subscriber.
        if self.0.is::<NoSubscriber>() { work() } else { tracing::dispatcher::with_default(&self.0, work) }
    }
}

impl Tenant {
    /// Returns the embedder for a new tenant. A room keeps it from one process to the next.
    pub(super) fn new_embedder() -> Arc<Embedder> {
        Arc::new(Embedder::new(Http::default()))
    }

    pub(super) fn new(id: u32, embedder: Arc<Embedder>) -> Self {
        Self {
            id,
            embedder,
            is_oversized: AtomicBool::new(false),
            state_len: AtomicUsize::new(0),
            is_staying: AtomicBool::new(false),
            awaiting: JobSet::default(),
            reading_members: JobSet::default(),
            quiet: AtomicU32::new(0),
            has_quick_parts: AtomicBool::new(false),
            has_changed: AtomicBool::new(false),
            operation_count: AtomicU64::new(0),
            unsettled: Unfinished::default(),
            running: OnceLock::new(),
            log: Log::current(),
            waiter: Mutex::new(Waiter::None),
        }
    }

    pub(super) fn attach(&self, handles: &Handles) {
        self.running.get_or_init(|| (handles.room.clone(), Handle::current()));
        self.embedder.attach(handles);
        // The process may have ended while the room was moving here.
        if self.has_exited() {
            handles.room.abort();
        }
    }

    pub(super) fn has_exited(&self) -> bool {
        matches!(*self.waiter.lock(), Waiter::Exited)
    }

    pub(super) fn room(&self) -> Option<&Room> {
        self.running.get().map(|(room, _)| room)
    }

    /// Replaces the previous waiter. The receiver fails if the process ends.
    pub(super) fn expect(&self, reply: u32) -> oneshot::Receiver<Reply> {
        let (sender, receiver) = oneshot::channel();
        let mut waiter = self.waiter.lock();
        if !matches!(*waiter, Waiter::Exited) {
            *waiter = Waiter::Waiting { reply, sender };
        }
        receiver
    }

    fn deliver(&self, number: u32, result: Reply) {
        let mut waiter = self.waiter.lock();
        match std::mem::replace(&mut *waiter, Waiter::None) {
            Waiter::Waiting { reply, sender } if reply == number => {
                drop(waiter);
                // The job may have timed out.
                sender.send(result).ok();
            }
            other => *waiter = other,
        }
    }

    fn handle_notice(&self, process: &Process, body: &[u8]) {
        let _runtime = self.running.get().map(|(_, runtime)| runtime.enter());
        self.log.in_scope(|| match parse_json(body) {
            Ok(Notice::Log { level, text }) => self.write_line(&level, &text),
            Ok(Notice::Changed) => {
                self.has_changed.store(true, Ordering::Relaxed);
                if let Some(room) = self.room() {
                    room.mark_changed();
                }
            }
            Ok(Notice::Awaits { index }) => self.awaiting.insert(Kind::Message as u32, index),
            Ok(Notice::ReadsMembers { kind, number }) => self.reading_members.insert(kind, number),
            Ok(Notice::Quiet { mask }) => self.quiet.store(mask, Ordering::Relaxed),
            Ok(Notice::QuickParts(are_quick)) => self.has_quick_parts.store(are_quick, Ordering::Relaxed),
            Ok(Notice::DroppedTimers { service, place, count }) => {
                self.report_dropped_timers(service, &place, count);
            }
            Ok(Notice::LongRun { ms }) => {
                if let Some(room) = self.room() {
                    room.count_long_run(Duration::from_millis(ms.into()));
                }
            }
            Ok(Notice::Process(report)) => report.handle(process),
            Ok(Notice::Abort(thrown)) => self.embedder.abort(&thrown),
            Err(error) => {
                self.embedder.log("mistake", &format!("the Node process sent an invalid notice: {error}"));
            }
        });
    }

    /// The notice names the service, because the room may be gone by now.
    fn report_dropped_timers(&self, service: String, place: &str, count: u64) {
        let advice = "use `this.setTimer` or `onTick`";
        let text =
            format!("{place}: this timer is dropped, because its room is moving or stopping: {advice}");
        self.embedder.log("mistake", &format!("a callback of {service} is lost: {text}"));

        let labels =
            [("service", service), ("kind", "callback".to_owned()), ("reason", "dropped".to_owned())];
        metrics::counter!("dunlin_room_timers_failed_total", &labels).increment(count);
    }

    fn write_line(&self, level: &str, text: &str) {
        // A server imports the project before it starts its log.
        if self.id == 0 && Log::current().0.is::<NoSubscriber>() {
            writeln!(io::stderr(), "{text}").ok();
        }
        self.embedder.log(level, text);
    }

    fn handle_command(self: &Arc<Self>, process: &Arc<Process>, body: &[u8]) {
        if let Err(error) = self.perform(process, body, None) {
            self.log.in_scope(|| {
                self.embedder.log("mistake", &format!("cannot send an event or set a timer: {error}"));
            });
        }
    }

    /// Starts an operation whose ID the process has chosen. If that fails, so does the operation.
    fn handle_operation(self: &Arc<Self>, process: &Arc<Process>, body: &[u8], id: i32) {
        if let Err(error) = self.log.in_scope(|| self.perform(process, body, Some(id))) {
            // A room that leaves then waits for the rejection's callbacks.
            self.operation_count.fetch_add(1, Ordering::Release);
            self.settle(process, id, &outcome_json(Err(Rejection::mistake(error))));
        }
    }

    /// Performs a command: a line of JSON, followed by its body.
    fn perform(
        self: &Arc<Self>,
        process: &Arc<Process>,
        text: &[u8],
        chosen_id: Option<i32>,
    ) -> Result<Value, String> {
        let _runtime = self.running.get().map(|(_, runtime)| runtime.enter());
        let text = std::str::from_utf8(text).map_err(|error| error.to_string())?;
        let (command, body) = text.split_once('\n').unwrap_or((text, ""));

        self.embedder.allow_operations(usize::from(self.room().is_some()));
        let result = self.embedder.perform(command, body.to_owned());
        for operation in self.embedder.take_operations() {
            let counted = self.unsettled.add();
            self.operation_count.fetch_add(1, Ordering::Release);
            let tenant = self.clone();
            let process = process.clone();
            // It runs outside the room, so it holds no job, and completes even if the room ends.
            tokio::spawn(async move {
                let _running = process.outbox.begin_operation();
                let (id, outcome) = operation.await;
                tenant.settle(&process, chosen_id.unwrap_or(id), &outcome);
                drop(counted);
            });
        }
        result.map_err(|error| chain(&*error))
    }

    fn settle(&self, process: &Process, id: i32, outcome: &str) {
        if process.tenant(self.id).is_some() {
            let job =
                Job { number: id.cast_unsigned(), payload: outcome.as_bytes(), ..Job::new(Kind::Settle) };
            process.outbox.push(self.id, &job, Due::WithNext);
            drop(process.outbox.flush());
        } else if let Ok(Err::<Value, Value>(error)) = parse_json(outcome.as_bytes()) {
            self.embedder
                .log("mistake", &format!("a call failed after its room had ended or moved: {error}"));
        }
    }
}

impl Recipient for Tenant {
    fn departing_len(&self) -> Option<usize> {
        let is_staying = self.is_staying.load(Ordering::Relaxed);
        if is_staying { None } else { Some(self.state_len.load(Ordering::Relaxed)) }
    }

    fn handle_frame(self: Arc<Self>, process: &Arc<Process>, frame: Frame) -> Option<String> {
        let Frame { kind, room, reply, body } = frame;
        let is_gone = room != self.id;

        match kind {
            FrameKind::Reply => self.deliver(reply, Ok(body)),
            FrameKind::Failure => self.deliver(reply, Err(parse_json(&body).unwrap_or_else(Thrown::new))),
            FrameKind::Notice => self.handle_notice(process, &body),
            FrameKind::Call => {
                let access = process.access.lock().clone();
                access.start(process, reply, &body);
            }
            FrameKind::Command if is_gone => {}
            FrameKind::Command if reply != 0 => self.handle_operation(process, &body, reply.cast_signed()),
            FrameKind::Command => self.handle_command(process, &body),
            FrameKind::Request if is_gone => {
                return Some(json!({ "Err": "the room has ended or moved" }).to_string());
            }
            FrameKind::Request => {
                let result = self.log.in_scope(|| self.perform(process, &body, None));
                return Some(json!(result).to_string());
            }
        }
        None
    }

    fn handle_retirement(&self) {
        // The room's task then drains it, which starts the transfer.
        if let Some((room, runtime)) = self.running.get() {
            let _runtime = runtime.enter();
            room.mark_changed();
        }
    }

    fn handle_exit(&self, blame: Blame) {
        let strike = match blame {
            Blame::Room { id, cause } if id == self.id => Some(cause),
            Blame::Oversized if self.is_oversized.load(Ordering::Relaxed) => Some(OVERSIZED),
            Blame::Room { .. } | Blame::Oversized | Blame::Nobody => None,
        };

        // The waiter must find its room aborted, so it is released last.
        let waiter = std::mem::replace(&mut *self.waiter.lock(), Waiter::Exited);
        match (self.running.get(), strike, waiter) {
            (Some((room, runtime)), strike, _waiter) => {
                let _runtime = runtime.enter();
                self.log.in_scope(|| strike.map_or_else(|| room.abort(), |cause| room.strike(cause)));
            }
            // The room is being restored, so the node that loads it counts the strike.
            (None, Some(cause), Waiter::Waiting { sender, .. }) => {
                sender.send(Err(Thrown { is_strike: true, ..Thrown::new(cause) })).ok();
            }
            (None, ..) => {}
        }
    }
}
