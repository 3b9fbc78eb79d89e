//! [`Remote`]: sends the jobs of one room, or of `onAuth`, to the process. Read next: `js/node/room.js`.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use dunlin::{Room, Session};
use parking_lot::Mutex;
use tokio::time::Instant;

use super::departure::must_wait;
use super::held::HeldMessages;
use super::limits::{
    CONCURRENT_SLICES_MAX, OVERSIZED_HEAP_PARTS, PIECE_LEN_MAX, POSTED_MAX, SLICES_PER_JOB_MAX,
    SLICING_PATIENCE, STATE_LEN_MAX,
};
use super::outbox::Due;
use super::process::{Process, Standing};
use super::roster::Roster;
use super::tenant::{Reply, Tenant};
use super::wire::{Job, Kind};
use crate::embedder::{Embedder, Slot};
use crate::fault::Thrown;

pub(super) struct Remote {
    line: Line,
    roster: Roster,
    last_reply: u32,
    /// The jobs that may still be running.
    outstanding: u32,
}

struct Line {
    process: Arc<Process>,
    tenant: Arc<Tenant>,
    held: Mutex<HeldMessages>,
}

impl Line {
    fn push(&self, job: &Job<'_>, due: Due) -> bool {
        self.release_held();
        self.process.outbox.push(self.tenant.id, job, due)
    }

    /// Queues the held messages, which no later job may overtake.
    fn release_held(&self) {
        self.held.lock().release(|job| {
            self.process.outbox.push(self.tenant.id, job, Due::WithNext);
        });
    }

    fn stage(&self, job: &Job<'_>) {
        self.push(job, Due::WithNext);
    }
}

/// Tells the process if a job has timed out, so that the room's next job can run.
struct Awaited<'a> {
    line: &'a Line,
    reply: Option<u32>,
}

impl Drop for Awaited<'_> {
    fn drop(&mut self) {
        if let Some(number) = self.reply {
            self.line.push(&Job { number, ..Job::new(Kind::Abandon) }, Due::Now);
        }
    }
}

impl Remote {
    pub(super) fn open(process: Arc<Process>, embedder: Arc<Embedder>) -> Result<Self, Thrown> {
        let tenant = process.add_tenant(|id| Tenant::new(id, embedder)).ok_or_else(Thrown::unavailable)?;
        let line = Line { process, tenant, held: Mutex::default() };
        line.stage(&Job::new(Kind::Open));
        Ok(Self { line, roster: Roster::default(), last_reply: 0, outstanding: 0 })
    }

    pub(super) fn tenant(&self) -> &Tenant {
        &self.line.tenant
    }

    /// Whether a state of this size is a likely cause if the process runs out of memory.
    pub(super) fn is_oversized(&self, state_len: usize) -> bool {
        let heap_max = self.line.process.reports.lock().usage.map_or(u64::MAX, |usage| usage.heap_bytes_max);
        state_len > STATE_LEN_MAX || state_len as u64 > heap_max / OVERSIZED_HEAP_PARTS
    }

    /// Whether a much smaller room has yet to leave the process.
    pub(super) fn must_let_others_leave(&self) -> bool {
        let len = self.tenant().state_len.load(Ordering::Relaxed);
        // Most rooms are small, and need not look at all others.
        must_wait(len, 0) && self.line.process.departing_len_min().is_some_and(|other| must_wait(len, other))
    }

    pub(super) fn standing(&self) -> Standing {
        self.line.process.standing()
    }

    /// Drops the room's object. From then on, the room no longer depends on the process.
    pub(super) fn close(&self) {
        self.line.release_held();
        self.line.process.remove_tenant(self.tenant().id);
    }

    /// Whether the room may have changed since the last reply.
    pub(super) fn is_behind(&self) -> bool {
        self.outstanding > 0 || self.tenant().has_changed.load(Ordering::Relaxed)
    }

    pub(super) fn introduce(&mut self, session: &Session) -> Slot {
        self.roster.introduce(&self.line.tenant.embedder, session, |job| self.line.stage(job))
    }

    /// Sends a job without waiting for it. Returns `false` if it has to be awaited instead.
    pub(super) fn post(&mut self, job: Job<'_>) -> bool {
        if self.outstanding >= POSTED_MAX || self.tenant().awaiting.contains(&job) {
            return false;
        }

        let job = self.prepare(job);
        if HeldMessages::accepts(&job, self.tenant().quiet.load(Ordering::Relaxed)) {
            self.line.held.get_mut().push(&job);
        } else if !self.line.push(&job, Due::Soon) {
            self.outstanding = POSTED_MAX;
        }
        true
    }

    /// Runs a job after all earlier ones. Only a tick needs a tokio runtime.
    pub(super) async fn run(&mut self, job: Job<'_>) -> Reply {
        self.last_reply = self.last_reply.wrapping_add(1).max(1);
        let reply = self.last_reply;
        let receiver = self.tenant().expect(reply);
        // A callback that runs between two slices may be too late for that save.
        if job.kind != Kind::Continue {
            self.tenant().has_changed.store(false, Ordering::Relaxed);
        }
        let job = self.prepare(Job { reply, ..job });
        self.line.stage(&job);

        let mut awaited = Awaited { line: &self.line, reply: Some(reply) };
        if job.kind == Kind::Tick {
            // Rooms tick on common beats, so this lets the others join the batch.
            tokio::task::yield_now().await;
        }
        let exchange = self.line.process.outbox.flush();
        let result = receiver.await;
        drop(exchange);
        awaited.reply = None;

        self.outstanding = 0;
        result.map_err(|_| Thrown::unavailable())?
    }

    /// Runs a save or a load as a series of short jobs, so that the process serves its other rooms in
    /// between. A load's `state` is sent in pieces. Returns the joined replies.
    ///
    /// Dropping the future cancels the remaining slices.
    pub(super) async fn run_in_slices(&mut self, job: Job<'_>, state: &str) -> Reply {
        let process = self.line.process.clone();
        let mut permit = None;
        let mut unsent = Some(state);
        let mut reply = Vec::new();
        let mut count = 0;
        let began = Instant::now();

        loop {
            if count == CONCURRENT_SLICES_MAX {
                // The room is held meanwhile, so the process must learn if this wait is canceled.
                let mut awaited = Awaited { line: &self.line, reply: Some(self.last_reply) };
                permit = Some(process.admit_long(job.kind).await);
                awaited.reply = None;
            }
            count += 1;

            let slices = slices_per_job(began.elapsed());
            let detail = slices.to_string();
            let slice = match unsent.take().map(|state| split_piece(state, slices * PIECE_LEN_MAX)) {
                Some((last, "")) => Job { payload: last.as_bytes(), ..job },
                Some((piece, rest)) => {
                    unsent = Some(rest);
                    Job { payload: piece.as_bytes(), ..Job::new(Kind::Piece) }
                }
                None => Job { number: job.kind as u32, detail: &detail, ..Job::new(Kind::Continue) },
            };
            let piece = self.run(slice).await?;
            if reply.is_empty() {
                reply = piece;
            } else {
                reply.extend_from_slice(&piece);
            }

            // A line break ends the reply to each slice but the last.
            if reply.last() != Some(&b'\n') {
                drop(permit);
                return Ok(reply);
            }
            reply.pop();
        }
    }

    /// Queues the facts that a job needs, and returns it with the room's time. It must be sent next.
    fn prepare<'a>(&mut self, job: Job<'a>) -> Job<'a> {
        let Self { line, roster, .. } = self;
        let tenant = &line.tenant;
        if self.outstanding == 0 {
            roster.release(&tenant.embedder, |job| line.stage(job));
        }
        if let Some(room) = tenant.room()
            && tenant.reading_members.contains(&job)
        {
            roster.list(&tenant.embedder, room, |job| line.stage(job));
        }

        self.outstanding += 1;
        Job { time: tenant.room().map(Room::time), ..job }
    }
}

impl Drop for Remote {
    fn drop(&mut self) {
        self.close();
    }
}

/// On a busy process, each job waits for all other rooms. A late save or load therefore doubles its share
/// every second, so that it doesn't time out.
fn slices_per_job(elapsed: Duration) -> usize {
    let Some(late) = elapsed.checked_sub(SLICING_PATIENCE) else { return 1 };
    2 << late.as_secs().min(u64::from(SLICES_PER_JOB_MAX.ilog2() - 1))
}

/// Splits the next piece off a state, between two characters.
fn split_piece(state: &str, len_max: usize) -> (&str, &str) {
    let mut len = state.len().min(len_max);
    while !state.is_char_boundary(len) {
        len -= 1;
    }
    state.split_at(len)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_largest_state_is_fetched_in_time_although_each_job_waits_for_a_busy_process() {
        let mut elapsed = Duration::ZERO;
        let mut fetched = 0;
        while fetched < STATE_LEN_MAX {
            fetched += slices_per_job(elapsed) * PIECE_LEN_MAX;
            elapsed += Duration::from_millis(250);
        }

        assert!(elapsed < Duration::from_secs(9), "{elapsed:?}");
        assert_eq!([2, 3, 60].map(|seconds| slices_per_job(Duration::from_secs(seconds))), [1, 2, 16]);
    }
}
