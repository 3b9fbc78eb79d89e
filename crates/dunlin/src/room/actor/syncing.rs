//! Connects a room's task to its [`Syncer`], which runs the rounds of its synchronized state.

use tokio::time::Instant;

use super::Actor;
use super::draining::Drain;
use super::mounted::MountedService;
use crate::context::{ms, runtime_unix_ms};
use crate::room::handle::{Room, SyncRequest};
use crate::room::limits::FINAL_STATES_LEN_MAX;
use crate::room::state::packed::{FinalState, Finished, PackedMember, PackedSync};
use crate::room::sync::Syncer;
use crate::service::AnyValue;

impl MountedService {
    /// Creates a room's syncer, or returns `None` if the service has no parts.
    pub(super) fn syncer(&self, room: &Room, moved: Option<&PackedSync>) -> Option<Box<Syncer>> {
        let options = self.table.options;
        if !options.has_parts {
            return None;
        }
        let follows_tick = self.hooks.has_tick(options.sync_every);
        Some(Box::new(Syncer::new(&self.synced, room, follows_tick, moved)))
    }
}

impl Actor {
    /// Runs `work` with the syncer, which is created on first need. Does nothing in a strict room that may
    /// have been replaced, because such a room must not send state.
    pub(super) fn with_syncer<T>(&mut self, work: impl FnOnce(&mut Syncer, &AnyValue) -> T) -> Option<T> {
        if self.syncer.is_none() && self.instance.room.needs_rounds() {
            self.syncer = self.mounted.syncer(&self.instance.room, None);
        }
        if self.syncer.is_none() || self.instance.room.may_be_replaced() {
            return None;
        }

        let syncer = self.syncer.as_deref_mut()?;
        Some(Room::read_parts(|| work(syncer, &self.instance.value)))
    }

    /// Runs a sync round if one is due, and returns when the next one is due.
    pub(super) async fn sync(&mut self) -> Option<Instant> {
        self.send_farewells().await;
        if !self.is_external() {
            return self.with_syncer(Syncer::poll)?;
        }

        // Decide only once. A round that became due after the check would read outdated parts.
        if self.with_syncer(|syncer, _| syncer.poll_due())? {
            let changes = self.instance.room.outside_changes();
            self.drain(Drain::Parts(&[])).await;
            if self.instance.room.is_aborted() {
                return None;
            }
            self.with_syncer(Syncer::flush);

            // The round has taken that change's request, although its parts may be older.
            if self.instance.room.outside_changes() != changes {
                self.mark_changed();
            }
        }
        self.syncer.as_ref()?.due()
    }

    /// Sends removed sessions their final state, if any, and their events. Then it notifies them.
    pub(super) async fn send_farewells(&mut self) {
        if self.instance.room.has_farewells() {
            Box::pin(self.send_pending_farewells()).await;
        }
    }

    async fn send_pending_farewells(&mut self) {
        // The handler that has removed a session may still be queueing its last events.
        self.drain(Drain::Posted).await;
        let farewells = self.instance.room.take_farewells();

        let with_last_round = farewells.iter().filter(|farewell| farewell.has_last_round);
        let leavers: Vec<_> = with_last_round.map(|farewell| farewell.session.clone()).collect();
        if !leavers.is_empty() {
            self.drain(Drain::Parts(&leavers)).await;
            self.with_syncer(|syncer, value| syncer.finish_for(value, &leavers));
        }
        self.instance.room.send_farewells(farewells);
    }

    /// Captures the final state of a room that will linger. Call it before `#[left]` changes the value.
    pub(super) fn final_state(&mut self) -> Option<Box<Finished>> {
        let room = self.instance.room.clone();
        let wait = self.mounted.table.options.lingers?;
        if self.syncer.is_none() {
            self.syncer = self.mounted.syncer(&room, None);
        }

        let snapshots = self.with_syncer(|syncer, value| syncer.snapshots(value, room.members()));
        let mut states = Vec::new();
        let mut len = 0;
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

        let absent = room.note_last_members();
        let until_ms = runtime_unix_ms().saturating_add(ms(wait));
        Some(Box::new(Finished { until_ms, wait, states, absent }))
    }

    /// Requests a snapshot for each member that followed the room here and was subscribed to its state.
    pub(super) fn resume_sync(&self, moved: Option<PackedSync>) {
        let Some(moved) = moved else { return };
        let room = &self.instance.room;
        for member in room.audience().iter().filter(|member| moved.members.contains(&member.id())) {
            // This fails if the member has left, or if this node's version of the service has no parts.
            room.request_snapshot(member, SyncRequest::Asked).ok();
        }
    }
}
