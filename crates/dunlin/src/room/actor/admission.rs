//! Asks the node's rule (`utilization/rule.rs`) before a room is created, loaded or taken from another node.
//!
//! Built-in services are exempt, because players need channels and matchmaking to reach running matches.

use tokio::time::Instant;

use super::mounted::{MountedService, Origin};
use crate::error::{Error, Result};
use crate::room::handle::node::LocalService as _;
use crate::room::handle::node::table::OpenRooms;
use crate::room::limits::{ADMISSION_TIME, NEW_ADMISSION_TIME, ROOMS_MAX_DEFAULT};
use crate::room::state::rejection;
use crate::room::utilization::{Activity, Priority, Shortage, Ticket};
use crate::service::{AppParts, is_application_name};

impl MountedService {
    /// Admits a room that is about to be loaded or created.
    pub(super) async fn admit(&self, parts: &AppParts, key: &str) -> Result<Option<Ticket>> {
        if !self.rejects_when_full() {
            return Ok(self.ticket(parts));
        }

        let began = Instant::now();
        let monitor = &parts.rooms.monitor;
        let children = || parts.rooms.external_usage();
        if let Ok(Some(ticket)) = monitor.try_admit(Priority::New, self.activity(), &children()) {
            return Ok(Some(ticket));
        }

        // Only a full or crowded node pays for this lookup, so that a saved room never waits behind new ones.
        // A room with its own database may always exist.
        let exists = match self.table.storage() {
            Some(storage) => storage.contains(&self.table.name, key).await.map_err(rejection::not_loaded)?,
            None => self.table.options.is_durable,
        };

        let admit = |priority, time| monitor.admit(priority, self.activity(), began + time, children);
        let admitted = if exists {
            let admitted = admit(Priority::Stored, ADMISSION_TIME).await;
            admitted.map_err(|shortage| self.reject(shortage, rejection::waits_in_store()))
        } else {
            let admitted = admit(Priority::New, NEW_ADMISSION_TIME).await;
            admitted.map_err(|shortage| self.reject(shortage, rejection::node_full()))
        };
        admitted.map(Some)
    }

    /// Whether the node has the memory for a room that is being carried here.
    pub(super) fn admits_move(&self) -> bool {
        let Ok(started) = self.table.started() else { return true };
        if !self.rejects_when_full() {
            return true;
        }

        let rooms = &started.parts.rooms;
        let can_wait = self.is_stored() && !self.table.storage().is_some_and(|storage| storage.is_failing());
        let priority = if can_wait { Priority::Stored } else { Priority::Unsaved };

        let checked = rooms.monitor.check(priority, self.activity(), &rooms.external_usage());
        if let Err(shortage) = checked {
            self.table.report_rejection(shortage);
        }
        checked.is_ok()
    }

    /// Counts a room that needs no admission.
    pub(super) fn ticket(&self, parts: &AppParts) -> Option<Ticket> {
        if is_application_name(&self.table.name) {
            Some(parts.rooms.monitor.ticket(self.activity()))
        } else {
            None
        }
    }

    /// Enforces `rooms_max`, and evicts a room if that helps.
    pub(super) fn make_space(&self, rooms: &mut OpenRooms, origin: &Origin) -> Result<()> {
        let app = if is_application_name(&self.table.name) { self.app() } else { None };
        let default_max = app.map_or(ROOMS_MAX_DEFAULT, |app| app.gate.rooms_max);
        if rooms.make_space(self.table.options.rooms_max.unwrap_or(default_max)) {
            return Ok(());
        }

        let error = match origin {
            _ if !self.rejects_when_full() => rejection::no_host("the node has too many rooms"),
            Origin::New(_) => rejection::node_full(),
            // A deployment must not end a running match.
            Origin::Moved(_) => return Ok(()),
        };
        Err(self.reject(Shortage::RoomsMax, error))
    }

    fn reject(&self, shortage: Shortage, error: Error) -> Error {
        self.table.report_rejection(shortage);
        if let Some(app) = self.app() {
            app.stats.overloads.add(1);
        }
        error
    }

    fn rejects_when_full(&self) -> bool {
        is_application_name(&self.table.name) && self.app().is_some_and(|app| app.gate.rejects_when_full)
    }

    fn activity(&self) -> Activity {
        if self.hooks.has_ticks() { Activity::Ticking } else { Activity::Quiet }
    }
}
