//! Opens a room: receives, loads or creates its value, and runs its first hooks.

use dunlin_files::chain;
use tokio::time::timeout;

use super::saving::NotLoaded;
use super::{Actor, log_hook};
use crate::error::{Error, Result};
use crate::room::handle::Room;
use crate::room::limits::FOLLOW_TIME;
use crate::room::state::life::{Beginning, Event};
use crate::room::state::packed::PackedRoom;
use crate::service::{AnyValue, Stage, contain};

impl Actor {
    /// Takes the room's value from its previous host or the store, or else creates it.
    pub(super) async fn load(&mut self) {
        let room = self.instance.room.clone();
        match self.load_value(&room).await {
            Ok(beginning) => {
                let save_wait = self.packed.as_ref().and_then(|packed| packed.save_wait);
                let saves = self.start_saving(beginning, save_wait);
                self.plan_move_checks();
                room.record(Event::Loaded(beginning, saves));
            }
            Err(NotLoaded::Rejected(error)) => {
                self.fail_opening(&error, Event::NotOpened { is_initialized: false });
            }
            Err(NotLoaded::Outdated) => {
                // End as if the room had opened, so that its callers look for its successor.
                room.record(Event::NotOpened { is_initialized: false });
                room.report_opened(Ok(()));
            }
        }
    }

    async fn load_value(&mut self, room: &Room) -> Result<Beginning, NotLoaded> {
        if let Some(moved) = self.packed.take() {
            self.ticket = self.mounted.ticket(&self.parts);
            self.restore(room, moved);
            return Ok(Beginning::Moved);
        }

        self.mounted.table.check_parking(room.key()).await.map_err(NotLoaded::Rejected)?;
        self.ticket = self.mounted.admit(&self.parts, room.key()).await.map_err(NotLoaded::Rejected)?;
        self.wait_until_ready().await.map_err(NotLoaded::Rejected)?;
        // The key's owner may have given up meanwhile. Once loaded, the intact room would count as lost.
        if self.is_external() && room.is_ending() {
            return Err(NotLoaded::Outdated);
        }

        if let Some(stored) = self.mounted.load(room).await? {
            room.unpack(&stored);
            room.catch_up(&stored.scheduled);
            room.handle_loaded(&stored);
            self.restore(room, Box::new(stored));
            return Ok(Beginning::Loaded);
        }

        let created = contain("creating a room", async { (self.mounted.make)() }).await;
        self.instance.value =
            created.ok_or_else(|| NotLoaded::Rejected(Error::internal("internal error")))?;
        Ok(Beginning::New)
    }

    /// Takes over the value and the synchronized state of a moved or stored room.
    fn restore(&mut self, room: &Room, mut packed: Box<PackedRoom<AnyValue>>) {
        std::mem::swap(&mut self.instance.value, &mut packed.value);
        self.syncer = packed.sync.as_ref().and_then(|moved| self.mounted.syncer(room, Some(moved)));

        // A finished room runs no hook or call that would report these.
        if packed.finished.is_some() {
            room.report_opened(Ok(()));
            room.report_first_call();
        }
        self.packed = Some(packed);
    }

    /// Runs the opening hooks.
    pub(super) async fn open(&mut self, stages: &[Stage]) {
        let room = self.instance.room.clone();
        for &stage in stages {
            if let Err(error) = room.within_lease(self.run_hooks(stage)).await {
                // A new room has no state that could make it fail again.
                if self.packed.is_some() {
                    self.strike_if_panicked("its `#[after_init]` panicked");
                }

                let service = &*self.mounted.table.name;
                let key = room.key();
                tracing::info!(service, key, error = %chain(&error), "a room could not be opened");
                return self.fail_opening(&error, Event::NotOpened { is_initialized: stage != Stage::Init });
            }
        }

        self.mounted.table.count(|meter| meter.opened(true));
        room.report_opened(Ok(()));
        if self.packed.as_ref().is_some_and(|packed| packed.is_closed) {
            // It runs no call that would report this.
            room.report_first_call();
        }
        room.record(Event::Opened);
    }

    /// Fails all queued calls of a room that couldn't be opened.
    fn fail_opening(&mut self, error: &Error, event: Event) {
        self.mounted.table.count(|meter| meter.opened(false));
        self.instance.room.report_opened(Err(error.copied()));
        self.instance.room.record(event);
        self.jobs.reject_all(error);
    }

    /// Resumes a room that moved here, once its members have followed it or timed out.
    pub(super) async fn resume_after_move(&mut self) {
        let outcome = self.run_hooks(Stage::AfterInit).await;
        log_hook(&self.mounted.table.name, outcome);
        let room = &self.instance.room;
        timeout(FOLLOW_TIME * room.slowness(), room.all_followed()).await.ok();
        let expelled_count = room.expel_stragglers();
        self.parts.report_expelled(room, expelled_count);
        if let Some(moved) = self.packed.as_deref() {
            room.handle_arrived(moved, expelled_count);
            room.restore_held_seats(&moved.held);
        }

        room.record(Event::Opened);
        let sync = self.packed.as_mut().and_then(|packed| packed.sync.take());
        self.start_ticks();
        self.resume_sync(sync);
    }
}
