//! [`NodeScript`]: a room in the Node process. dunlin reads parts and values synchronously, so they are
//! fetched first, in [`NodeScript::drain`].

mod parts;
mod transfer;

use std::mem::take;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use dunlin::Session;
use dunlin::service::{BoxFuture, Drain};
use dunlin_wire::parse_json;
use dunlin_wire::sync::{Encoded, SerializeError};
use tokio::time::{Instant, sleep};

use self::parts::{Parts, Request};
use self::transfer::Transfer;
use super::limits::{TIMEOUTS_CHECK_TIME, TIMEOUTS_TIME};
use super::remote::Remote;
use super::supervisor::Supervisor;
use super::tenant::Tenant;
use super::wire::{Job, Kind};
use crate::class::Class;
use crate::embedder::{Embedder, Handles};
use crate::fault::Thrown;
use crate::handler::Handler;

pub(crate) struct NodeScript {
    remote: Remote,
    parts: Parts,
    /// The state from the last drain, until it is written.
    packed: Option<Result<String, Thrown>>,
    /// Why this code couldn't restore the state that was packed last.
    flaw: Option<String>,
    transfer: Transfer,
    /// The number of operations whose callbacks are known to have run.
    settled_count: u64,
    /// After a reload, the old process runs as long as it has rooms.
    supervisor: Arc<Supervisor>,
}

impl NodeScript {
    pub(crate) async fn open(supervisor: &Arc<Supervisor>) -> Result<Self, Thrown> {
        let remote = Remote::open(supervisor.process().await?, Tenant::new_embedder())?;
        Ok(Self {
            remote,
            parts: Parts::default(),
            packed: None,
            flaw: None,
            transfer: Transfer::default(),
            settled_count: 0,
            supervisor: supervisor.clone(),
        })
    }

    pub(crate) fn embedder(&self) -> &Arc<Embedder> {
        &self.remote.tenant().embedder
    }

    pub(crate) fn attach(&self, handles: &Handles) {
        self.remote.tenant().attach(handles);
        // The process may have retired while the room was opening.
        if self.must_transfer() {
            handles.room.mark_changed();
        }
    }

    pub(crate) async fn construct(
        &mut self,
        class: &Class,
        saved: Option<(String, u32)>,
    ) -> Result<(), Thrown> {
        self.parts.shared_count = class.sync.len();
        self.parts.count = class.sync.len() + class.sync_private.len();
        self.parts.round_gap = Some(class.sync_every()).filter(|gap| class.tick_period() != Some(*gap));

        if let Some((state, version)) = saved {
            let job = Job { number: version, detail: &class.name, ..Job::new(Kind::Restore) };
            self.remote.run_in_slices(job, &state).await?;
        } else {
            self.ask(Job { detail: &class.name, ..Job::new(Kind::Construct) }).await?;
        }
        self.transfer.allow(class);
        Ok(())
    }

    pub(crate) async fn place_in_class(&mut self, service: &str, problem: &str) -> Result<String, Thrown> {
        self.ask(Job { detail: service, payload: problem.as_bytes(), ..Job::new(Kind::Place) }).await
    }

    /// Same as [`save`](Self::save), but reports the timers that a reload drops.
    pub(crate) async fn save_for_reload(&mut self) -> Result<String, Thrown> {
        self.remote.post(Job::new(Kind::Leaving));
        self.save().await
    }

    async fn save(&mut self) -> Result<String, Thrown> {
        match self.transfer.suspended_state() {
            Some(state) => Ok(state.to_owned()),
            None => self.pack(0).await,
        }
    }

    /// Fetches the state. If `len_max` isn't 0, a longer state fails, before it takes much memory.
    async fn pack(&mut self, len_max: usize) -> Result<String, Thrown> {
        self.parts.are_fresh = false;
        let job = Job { number: len_max as u32, ..Job::new(Kind::Save) };
        let reply = self.remote.run_in_slices(job, "").await?;
        let mut state = String::from_utf8(reply).map_err(Thrown::new)?;
        self.remote.tenant().state_len.store(state.len(), Ordering::Relaxed);
        self.remote.tenant().is_oversized.store(self.remote.is_oversized(state.len()), Ordering::Relaxed);

        // A second line names the flaw.
        let flaw = state.rfind('\n').map(|at| state.split_off(at));
        self.flaw = flaw.and_then(|flaw| parse_json(flaw.as_bytes()).ok());
        Ok(state)
    }

    pub(crate) fn flaw(&self) -> Option<&str> {
        self.flaw.as_deref()
    }

    pub(crate) async fn check_savable(&mut self) -> Result<(), Thrown> {
        self.follow_process().await?;
        self.ask(Job::new(Kind::Check)).await.map(drop)
    }

    pub(crate) async fn run(&mut self, handler: Handler<'_>, payload: &[u8]) -> Result<String, Thrown> {
        self.follow_process().await?;
        let job = self.job_of(handler, payload);
        let has_quick_parts = self.remote.tenant().has_quick_parts.load(Ordering::Relaxed);
        if job.kind == Kind::Message && has_quick_parts && self.parts.take_due_round() {
            // Boxed to keep the enclosing future small, since every call allocates it.
            return Box::pin(self.run_before_round(job)).await;
        }
        self.ask(job).await
    }

    /// Runs a message whose reply also carries the parts, which saves the round its own exchange.
    async fn run_before_round(&mut self, job: Job<'_>) -> Result<String, Thrown> {
        let request = self.prefetch_request();
        let reply = self.remote.run(Job { detail: &request.json, ..job }).await;
        let mut result = reply.inspect_err(|_| self.parts.cancel_request())?;

        // The result is one line of JSON.
        let result_len = result.iter().position(|byte| *byte == b'\n').map_or(result.len(), |at| at + 1);
        let parts = result.split_off(result_len);
        result.pop();

        self.parts.are_fresh = self.parts.update(&request, &Ok(parts));
        String::from_utf8(result).map_err(Thrown::new)
    }

    /// Returns the request for parts that a handler's reply brings ahead of their round.
    fn prefetch_request(&mut self) -> Request {
        self.parts.are_fresh = false;
        self.parts.outside_changes = self.embedder().outside_changes();
        self.request_parts(&[])
    }

    /// Sends a handler's job without waiting for it. Returns `false` if it has to [`run`](Self::run)
    /// instead.
    pub(crate) fn post(&mut self, handler: Handler<'_>, payload: &[u8]) -> bool {
        if self.must_transfer() {
            return false;
        }

        let job = self.job_of(handler, payload);
        self.remote.post(job)
    }

    /// Runs a tick. If a round is likely to follow, the reply carries its parts.
    pub(crate) async fn tick(&mut self, batch: &[u8], precedes_round: bool) -> Result<(), Thrown> {
        self.follow_process().await?;
        let job = self.job_of(Handler::Tick, batch);
        let were_wanted = take(&mut self.parts.are_wanted);
        if !(precedes_round && were_wanted) {
            return self.ask(job).await.map(drop);
        }

        let request = self.prefetch_request();
        let reply = self.remote.run(Job { detail: &request.json, ..job }).await?;
        self.parts.are_fresh = self.parts.update(&request, &Ok(reply));
        Ok(())
    }

    /// Completes the posted jobs, and fetches the parts or the state if `drain` names them.
    pub(crate) fn drain<'a>(&'a mut self, drain: Drain<'a>) -> Option<BoxFuture<'a, ()>> {
        if self.must_transfer() {
            return Some(Box::pin(self.transfer_and_drain(drain)));
        }
        self.drain_here(drain)
    }

    fn drain_here<'a>(&'a mut self, drain: Drain<'a>) -> Option<BoxFuture<'a, ()>> {
        match drain {
            Drain::Parts(leavers) if self.parts.count > 0 => {
                self.parts.handle_round();
                let are_fresh = take(&mut self.parts.are_fresh)
                    && self.parts.outside_changes == self.embedder().outside_changes();
                if are_fresh && leavers.is_empty() && !self.remote.is_behind() {
                    return None;
                }
                Some(Box::pin(self.fetch_parts(leavers)))
            }
            Drain::Value => {
                self.packed = None;
                Some(Box::pin(async { self.packed = Some(self.save().await) }))
            }
            Drain::Responses => Some(Box::pin(self.prepare_to_leave())),
            _ if self.remote.is_behind() => Some(Box::pin(self.catch_up())),
            _ => None,
        }
    }

    pub(crate) fn take_packed(&mut self) -> Result<String, Thrown> {
        self.packed.take().unwrap_or_else(|| Err(Thrown::new("the Node process did not return the state")))
    }

    pub(crate) fn part(&self, index: usize, member: Option<&Session>) -> Result<Encoded, SerializeError> {
        self.parts.get(member.map(Session::id), index)
    }

    pub(crate) fn forget(&mut self, member: &Session) {
        self.parts.forget(member.id());
    }

    async fn ask(&mut self, job: Job<'_>) -> Result<String, Thrown> {
        self.parts.are_fresh = false;
        String::from_utf8(self.remote.run(job).await?).map_err(Thrown::new)
    }

    async fn catch_up(&mut self) {
        // This fails only if the room is aborted.
        self.ask(Job::new(Kind::Empty)).await.ok();
    }

    async fn prepare_to_leave(&mut self) {
        self.await_timeouts().await;
        self.settle_operations().await;
    }

    /// Waits for the timeouts that are about to fire. The next save reports the others as lost.
    async fn await_timeouts(&mut self) {
        let deadline = Instant::now() + TIMEOUTS_TIME;
        loop {
            let left = deadline.saturating_duration_since(Instant::now());
            let job = Job { number: left.as_millis() as u32, ..Job::new(Kind::Leaving) };
            let has_due = self.ask(job).await.is_ok_and(|reply| reply == "true");
            if !has_due || left.is_zero() {
                return;
            }

            sleep(TIMEOUTS_CHECK_TIME).await;
            // The callback's own notice may come too late for the last save.
            if let Some(room) = self.remote.tenant().room() {
                room.mark_changed();
            }
        }
    }

    /// Waits for the room's operations and their callbacks, which may start further ones.
    async fn settle_operations(&mut self) {
        loop {
            let count = self.remote.tenant().operation_count.load(Ordering::Acquire);
            if count == self.settled_count {
                return;
            }

            self.remote.tenant().unsettled.finish().await;
            // The first job can share a batch with the results, and promises continue only after that.
            self.catch_up().await;
            self.catch_up().await;
            self.settled_count = count;
        }
    }

    async fn fetch_parts(&mut self, leavers: &[Session]) {
        // After a failed edit, the second reply has the whole part.
        for _ in 0..2 {
            let request = self.request_parts(leavers);
            let reply = self.remote.run(Job { detail: &request.json, ..Job::new(Kind::Parts) }).await;
            if self.parts.update(&request, &reply) {
                return;
            }
        }
    }

    fn request_parts(&mut self, leavers: &[Session]) -> Request {
        let sessions = match self.remote.tenant().room() {
            Some(room) if self.parts.count > self.parts.shared_count => [&room.members(), leavers].concat(),
            _ => Vec::new(),
        };
        let slots: Vec<_> = sessions.iter().map(|session| self.remote.introduce(session)).collect();
        let audits = self.embedder().sync_audits();
        self.parts.request(sessions.iter().map(Session::id).collect(), &slots, audits)
    }

    fn job_of<'a>(&mut self, handler: Handler<'a>, payload: &'a [u8]) -> Job<'a> {
        let (kind, session, detail) = match handler {
            Handler::Auth { session, route } => (Kind::Auth, Some(session), route),
            Handler::Create { caller } => (Kind::Create, caller, ""),
            Handler::Join { session, auth } => (Kind::Join, Some(session), auth),
            Handler::Leave { session, why } => (Kind::Leave, Some(session), why),
            Handler::Message { session, .. } => (Kind::Message, Some(session), ""),
            Handler::Timer { name } => (Kind::Timer, None, name),
            Handler::Tick => (Kind::Tick, None, ""),
            Handler::Dispose => (Kind::Dispose, None, ""),
            Handler::FailedJoin { session, why } => (Kind::FailedJoin, Some(session), why),
            Handler::Dropped { session } => (Kind::Dropped, Some(session), ""),
            Handler::Reconnected { session } => (Kind::Reconnected, Some(session), ""),
            Handler::MatchStart => (Kind::MatchStart, None, ""),
        };
        let number = if let Handler::Message { index, .. } = handler { index as u32 } else { 0 };
        let slot = session.map_or(0, |session| self.remote.introduce(session));
        Job { slot, number, detail, payload, ..Job::new(kind) }
    }
}
