//! Takes a room from a retired process to its successor, between two of the room's jobs.
//!
//! ```text
//! running ─▶ suspend: pack the state, and drop the object ─▶ resume: restore it in the next process ─▶
//! running
//! ```
//!
//! A suspended room depends on no process. It can be saved, or move to another node, even if none starts.
//! The members, timers and calls stay with the room's task, so clients notice nothing but a pause.
//!
//! Invariant: the node may drop these futures at any `await`, and the state is then still in one place.

use std::sync::atomic::Ordering;
use std::time::Instant;

use dunlin::service::Drain;
use tokio::time::{sleep, timeout};

use super::NodeScript;
use crate::class::Class;
use crate::fault::Thrown;
use crate::node::departure::next_len_max;
use crate::node::limits::{DEPARTURE_CHECK_TIME, DEPARTURE_TIME, LEAVE_EVERY, RESPONSES_TIME, STATE_LEN_MAX};
use crate::node::process::Standing;
use crate::node::remote::Remote;
use crate::node::wire::{Job, Kind};

#[derive(Default)]
pub(super) struct Transfer {
    /// The room's class and version, once it has an object. `onAuth` has none, and finishes where it is.
    class: Option<(String, u32)>,
    is_ephemeral: bool,
    /// Set while the room is suspended.
    state: Option<String>,
    /// When a room that couldn't be packed tries again.
    retry_at: Option<Instant>,
}

impl Transfer {
    pub(super) fn allow(&mut self, class: &Class) {
        self.class = Some((class.name.clone(), class.version()));
        self.is_ephemeral = class.options.ephemeral;
    }

    pub(super) fn suspended_state(&self) -> Option<&str> {
        self.state.as_deref()
    }
}

impl NodeScript {
    pub(super) fn must_transfer(&self) -> bool {
        let is_due = match self.remote.standing() {
            Standing::Serving | Standing::Leaking => return false,
            Standing::Retired => self.transfer.retry_at.is_none_or(|at| at <= Instant::now()),
            Standing::Tainted => true,
            // A room that is still in the process ends with it.
            Standing::Dismissed | Standing::Ended => false,
        };
        self.transfer.state.is_some() || (is_due && self.transfer.class.is_some())
    }

    /// Transfers the room if its process has retired. Afterward, it can take a job.
    pub(super) async fn follow_process(&mut self) -> Result<(), Thrown> {
        if self.must_transfer() {
            // Boxed to keep the enclosing future small, since every call allocates it.
            Box::pin(self.suspend()).await?;
            Box::pin(self.resume()).await?;
        }
        Ok(())
    }

    pub(super) async fn transfer_and_drain(&mut self, drain: Drain<'_>) {
        // A failure has aborted the room, or leaves it suspended with the parts that it had.
        if self.suspend().await.is_err() {
            return;
        }
        let needs_process = !matches!(drain, Drain::Value | Drain::Responses);
        if needs_process && self.resume().await.is_err() {
            return;
        }

        let has_nothing_pending = self.transfer.state.is_some() && matches!(drain, Drain::Responses);
        if let Some(work) = self.drain_here(drain)
            && !has_nothing_pending
        {
            work.await;
        }
    }

    /// Leaves the process. A room that can't be packed stays in a leaking one, and is aborted in a tainted
    /// one.
    async fn suspend(&mut self) -> Result<(), Thrown> {
        if self.transfer.state.is_some() {
            return Ok(());
        }

        // Its fields would start over.
        if self.transfer.is_ephemeral {
            return self.stay(&Thrown::new("an ephemeral room cannot change its process"));
        }

        // As in a move, a callback that waits longer than this never runs.
        timeout(RESPONSES_TIME, self.prepare_to_leave()).await.ok();
        let packed = self.pack_in_turn().await;
        match packed.and_then(|state| self.flaw.as_ref().map_or(Ok(state), |flaw| Err(Thrown::new(flaw)))) {
            Ok(state) => {
                self.transfer.state = Some(state);
                self.remote.close();
                Ok(())
            }
            Err(thrown) => self.stay(&thrown),
        }
    }

    /// Packs the state once the much smaller rooms have left. Read next: `departure.rs`.
    async fn pack_in_turn(&mut self) -> Result<String, Thrown> {
        let deadline = tokio::time::Instant::now() + DEPARTURE_TIME;
        loop {
            while self.remote.must_let_others_leave() && tokio::time::Instant::now() < deadline {
                sleep(DEPARTURE_CHECK_TIME).await;
            }

            let len_max = next_len_max(self.remote.tenant().state_len.load(Ordering::Relaxed));
            let state = self.pack(len_max).await?;
            let is_cut_off = self.flaw.is_some() && state.len() > len_max;
            if !is_cut_off || len_max == STATE_LEN_MAX {
                return Ok(state);
            }
        }
    }

    fn stay(&mut self, thrown: &Thrown) -> Result<(), Thrown> {
        let tenant = self.remote.tenant();
        tenant.is_staying.store(true, Ordering::Relaxed);
        if self.remote.standing() != Standing::Retired {
            tenant.embedder.abort(thrown);
            return Err(Thrown::unavailable());
        }

        if self.transfer.retry_at.replace(Instant::now() + LEAVE_EVERY).is_none() {
            let text = format!("this room stays in a Node process that is running out of memory: {thrown}");
            tenant.embedder.log("mistake", &text);
        }
        Ok(())
    }

    /// Restores a suspended room. If no process is running, it stays suspended.
    async fn resume(&mut self) -> Result<(), Thrown> {
        let Transfer { class: Some((class, version)), state: Some(state), .. } = &self.transfer else {
            return Ok(());
        };
        let embedder = self.embedder().clone();
        let process = self.supervisor.process().await?;
        let mut remote = Remote::open(process.clone(), embedder.clone())?;

        let job = Job { number: *version, detail: class, ..Job::new(Kind::Resume) };
        if let Err(thrown) = remote.run_in_slices(job, state).await {
            if thrown.is_strike || !remote.tenant().has_exited() {
                embedder.abort(&thrown);
            }
            return Err(Thrown::unavailable());
        }

        process.arrivals.lock().handle_arrival(Instant::now());
        remote.tenant().state_len.store(state.len(), Ordering::Relaxed);
        self.remote = remote;
        self.settled_count = 0;
        self.parts.are_fresh = false;
        self.transfer.state = None;
        self.transfer.retry_at = None;
        if let Some(handles) = embedder.attached() {
            self.attach(handles);
        }
        Ok(())
    }
}
