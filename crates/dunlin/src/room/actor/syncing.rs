//! Connects a room's task to its [`Syncer`], which runs the rounds of its synchronized state.

use tokio::time::Instant;

use super::Actor;
use super::host::RoomHost;
use crate::context::{ms, runtime_unix_ms};
use crate::room::handle::{Room, SyncRequest};
use crate::room::limits::FINAL_STATES_LEN_MAX;
use crate::room::state::packed::{FinalState, Finished, PackedMember, PackedSync};
use crate::room::sync::Syncer;
use crate::service::AnyValue;

impl RoomHost {
    /// Creates a room's syncer, or returns `None` if the service has no parts.
    pub(super) fn syncer(&self, room: &Room, moved: Option<&PackedSync>) -> Option<Box<Syncer>> {
        let options = self.table.options;
        let follows_tick = || self.hooks.has_tick(options.sync_every);
        options.has_parts.then(|| Box::new(Syncer::new(&self.synced, room, follows_tick(), moved)))
    }
}

impl Actor {
    /// Runs `work` with the syncer, which is created on first need. Does nothing in a strict room that may
    /// have been replaced, because such a room must not send state.
    pub(super) fn with_syncer<T>(&mut self, work: impl FnOnce(&mut Syncer, &AnyValue) -> T) -> Option<T> {
        if self.syncer.is_none() && self.instance.room.needs_rounds() {
            self.syncer = self.host.syncer(&self.instance.room, None);
        }
        if self.syncer.is_none() || self.instance.room.may_be_replaced() {
            return None;
        }
        self.syncer.as_deref_mut().map(|syncer| work(syncer, &self.instance.value))
    }

    /// Runs a sync round if one is due, and returns when the next one is due.
    pub(super) fn sync(&mut self) -> Option<Instant> {
        self.send_farewells();
        self.with_syncer(Syncer::poll)?
    }

    /// Sends removed sessions their final state and events, and then notifies them of their removal.
    pub(super) fn send_farewells(&mut self) {
        let farewells = self.instance.room.take_farewells();
        if !farewells.is_empty() {
            self.with_syncer(|syncer, value| syncer.finish_for(value, &farewells));
            self.instance.room.send_farewells(farewells);
        }
    }

    /// Captures the final state of a room that will linger. Call it before `#[left]` changes the value.
    pub(super) fn final_state(&mut self) -> Option<Box<Finished>> {
        let room = self.instance.room.clone();
        let wait = self.host.table.options.lingers?;
        if self.syncer.is_none() {
            self.syncer = self.host.syncer(&room, None);
        }
        let snapshots = self.with_syncer(|syncer, value| syncer.snapshots(value, room.members()));
        let (mut states, mut len) = (Vec::new(), 0);
        for (push, members) in snapshots.unwrap_or_default() {
            len += push.len();
            if len > FINAL_STATES_LEN_MAX {
                let cause = format!("the final states of its members exceed {FINAL_STATES_LEN_MAX} bytes");
                room.table().log_unsynced(&room, None, &cause);
                break;
            }
            let members = members.iter().map(PackedMember::of).collect();
            states.push(FinalState { members, push: push.to_vec() });
        }
        Some(Box::new(Finished { until_ms: runtime_unix_ms().saturating_add(ms(wait)), wait, states }))
    }

    /// Requests a snapshot for each member that followed the room here and was subscribed to its state.
    pub(super) fn resume_sync(&self, moved: Option<PackedSync>) {
        let (Some(moved), room) = (moved, &self.instance.room) else { return };
        for member in room.audience().iter().filter(|member| moved.members.contains(&member.id())) {
            // This fails if the member has left, or if this node's version of the service has no parts.
            room.request_snapshot(member, SyncRequest::Asked).ok();
        }
    }
}
