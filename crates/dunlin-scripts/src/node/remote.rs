//! [`Remote`]: sends the turns of one room, or of `onAuth`, to the process. Read next: `js/node/room.js`.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use dunlin::{Room, Session};

use super::limits::POSTED_MAX;
use super::outbox::Due;
use super::process::{Process, Standing};
use super::roster::Roster;
use super::tenant::{Reply, Tenant};
use super::wire::{Kind, Turn};
use crate::fault::Thrown;
use crate::host::{Host, Slot};

pub(super) struct Remote {
    line: Line,
    roster: Roster,
    last_reply: u32,
    /// The turns that may still be running.
    unanswered: u32,
}

struct Line {
    process: Arc<Process>,
    tenant: Arc<Tenant>,
}

impl Line {
    fn push(&self, turn: &Turn<'_>, due: Due) -> bool {
        self.process.outbox.push(self.tenant.id, turn, due)
    }

    fn stage(&self, turn: &Turn<'_>) {
        self.push(turn, Due::WithNext);
    }
}

/// Tells the process if a turn has timed out, so that the room's next turn can run.
struct Awaited<'a> {
    line: &'a Line,
    reply: Option<u32>,
}

impl Drop for Awaited<'_> {
    fn drop(&mut self) {
        if let Some(number) = self.reply {
            self.line.push(&Turn { number, ..Turn::new(Kind::Abandon) }, Due::Now);
        }
    }
}

impl Remote {
    pub(super) fn open(process: Arc<Process>, host: Arc<Host>) -> Result<Self, Thrown> {
        let tenant = process.add_tenant(|id| Tenant::new(id, host)).ok_or_else(Thrown::unavailable)?;
        let line = Line { process, tenant };
        line.stage(&Turn::new(Kind::Open));
        Ok(Self { line, roster: Roster::default(), last_reply: 0, unanswered: 0 })
    }

    pub(super) fn tenant(&self) -> &Tenant {
        &self.line.tenant
    }

    pub(super) fn standing(&self) -> Standing {
        self.line.process.standing()
    }

    /// Drops the room's object. From then on, the room no longer depends on the process.
    pub(super) fn close(&self) {
        self.line.process.remove_tenant(self.tenant().id);
    }

    /// Whether the room may have changed since the last reply.
    pub(super) fn is_behind(&self) -> bool {
        self.unanswered > 0 || self.tenant().has_changed.load(Ordering::Relaxed)
    }

    pub(super) fn introduce(&mut self, session: &Session) -> Slot {
        self.roster.introduce(&self.line.tenant.host, session, |turn| self.line.stage(turn))
    }

    /// Sends a turn without waiting for it. Returns `false` if it has to be awaited instead.
    pub(super) fn post(&mut self, turn: Turn<'_>) -> bool {
        if self.unanswered >= POSTED_MAX || self.tenant().awaiting.contains(&turn) {
            return false;
        }

        if !self.send(turn, Due::Soon) {
            self.unanswered = POSTED_MAX;
        }
        true
    }

    /// Runs a turn after all earlier ones. Only a tick needs a tokio runtime.
    pub(super) async fn run(&mut self, turn: Turn<'_>) -> Reply {
        self.last_reply = self.last_reply.wrapping_add(1).max(1);
        let reply = self.last_reply;
        let receiver = self.tenant().expect(reply);
        self.tenant().has_changed.store(false, Ordering::Relaxed);
        self.send(Turn { reply, ..turn }, Due::WithNext);

        let mut awaited = Awaited { line: &self.line, reply: Some(reply) };
        if turn.kind == Kind::Tick {
            // Rooms tick on common beats, so this lets the others join the batch.
            tokio::task::yield_now().await;
        }
        self.line.process.outbox.flush();
        let result = receiver.await;
        awaited.reply = None;

        self.unanswered = 0;
        result.map_err(|_| Thrown::unavailable())?
    }

    /// Returns whether the outbox has space for more.
    fn send(&mut self, turn: Turn<'_>, due: Due) -> bool {
        let Self { line, roster, .. } = self;
        let tenant = &line.tenant;
        if self.unanswered == 0 {
            roster.release(&tenant.host, |turn| line.stage(turn));
        }
        if let Some(room) = tenant.room().filter(|_| tenant.reading_members.contains(&turn)) {
            roster.list(&tenant.host, &room.members(), |turn| line.stage(turn));
        }

        self.unanswered += 1;
        line.push(&Turn { time: tenant.room().map(Room::time), ..turn }, due)
    }
}

impl Drop for Remote {
    fn drop(&mut self) {
        self.close();
    }
}
