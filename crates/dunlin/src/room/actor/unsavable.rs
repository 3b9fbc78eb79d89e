//! Deals with a room whose value can't be serialized. Its callers must not keep making changes that nothing
//! could keep, so a room whose save fails for that reason is aborted, and continues from its previous one.
//!
//! Without a store, a cluster node serializes its rooms now and then only to find out before a deployment
//! does.

use std::fmt::Display;

use bytes::Bytes;
use tokio::time::Instant;

use super::Actor;
use crate::room::limits::MOVE_CHECK_EVERY;
use crate::room::state::codec::CodecError;
use crate::room::state::saves::pause_after;

impl Actor {
    /// Serializes the room, unless this release couldn't load it again.
    pub(super) fn pack_for_store(&mut self) -> Result<Bytes, CodecError> {
        let state = self.pack(None)?;
        match self.flaw() {
            Some(flaw) => {
                self.mounted.table.log_unwritable(&self.instance.room, &flaw);
                Err(CodecError::Conversion(flaw))
            }
            None => Ok(state),
        }
    }

    /// The framework's own rooms have their own limits, and recover.
    pub(super) fn abort_unsavable(&self, error: &CodecError) {
        let room = &self.instance.room;
        if !room.is_built_in() {
            room.strike(&format!("its state cannot be saved: {error}"));
        }
    }

    /// Schedules the checks of a room that moves, but has no saves that would show a flaw.
    pub(super) fn plan_move_checks(&mut self) {
        let room = &self.instance.room;
        let table = room.table();
        let is_checked = table.options.survival.moves()
            && !table.is_saved()
            && !room.is_built_in()
            && room.cluster().is_some();
        self.move_check_at = if is_checked { Some(Instant::now() + MOVE_CHECK_EVERY) } else { None };
    }

    /// A due check doesn't wake the room, so an unchanged one costs nothing.
    pub(super) fn is_move_check_due(&self) -> bool {
        self.move_check_at.is_some_and(|due| due <= Instant::now())
    }

    /// Lists a room that couldn't move. It keeps running, because an abort would lose all of it, and it may
    /// end before the next deployment. A room that has outgrown the limit has no such chance.
    pub(super) async fn check_move(&mut self) {
        let mut pause = MOVE_CHECK_EVERY;
        if self.instance.room.is_settled() && self.drain_value().await {
            match self.pack_for_store() {
                Ok(state) => pause = pause.max(pause_after(state.len())),
                Err(error @ CodecError::TooLong(_)) => self.abort_unsavable(&error),
                Err(_) => {}
            }
        }
        self.move_check_at = Some(Instant::now() + pause);
    }

    /// Records the outcome of serializing the room.
    pub(super) fn set_unsavable(&mut self, cause: Option<&dyn Display>) {
        if self.is_unsavable || cause.is_some() {
            self.is_unsavable = cause.is_some();
            self.mounted.table.set_unsavable(&self.instance.room, cause);
        }
    }

    /// Returns why this release couldn't load the external room's value that was drained last.
    pub(super) fn flaw(&self) -> Option<String> {
        self.mounted.external.as_ref()?.flaw(&self.instance.value)
    }
}
