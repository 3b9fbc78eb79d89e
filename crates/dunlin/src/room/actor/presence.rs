//! Runs a room's `#[dropped]` and `#[reconnected]` hooks.

use std::collections::VecDeque;

use super::draining::Drain;
use super::{Actor, let_other_rooms_go, log_hook};
use crate::room::handle::{Instance, PresenceHook};
use crate::room::state::presence::PresenceChange;
use crate::service::{Code, run_limited};
use crate::session::Session;

impl Actor {
    pub(super) async fn run_presence_hooks(&mut self, hooks: VecDeque<PresenceHook>) {
        let_other_rooms_go(&self.parts).await;
        for hook in hooks {
            // Posted work precedes the hook, and may remove its member.
            self.drain(Drain::Posted).await;
            self.run_left_hooks().await;
            if self.instance.room.begin_presence_hook(&hook) {
                self.run_presence_hook(&hook.0, hook.1).await;
            }
        }
        self.mark_changed();
    }

    async fn run_presence_hook(&mut self, member: &Session, change: PresenceChange) {
        let Instance { value, room } = &mut self.instance;
        for (_, hook) in self.mounted.presence.iter().filter(|(runs_for, _)| *runs_for == change) {
            let work = room.within_lease(hook(value, member, room, &self.parts));
            let outcome = run_limited("hook", Some((Code::Hook, room.service())), &self.parts, work).await;
            log_hook(&self.mounted.table.name, outcome.and_then(|outcome| outcome));
        }
    }
}
