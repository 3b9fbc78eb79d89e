//! The final checks of a run: the group serves, all members are equal, and the responses to clients are linearizable.

use super::World;
use crate::client::Client;
use crate::environment::Event;
use crate::history::{self, Call};
use crate::machine::Machine;
use crate::member::Member;
use crate::plan::TICK;

/// Number of times that the checks are postponed while members make progress.
const AGAIN_MAX: u32 = 200;

/// Number of times in a row that they are postponed without progress.
const STILL_MAX: u32 = 10;

impl World {
    /// Whether all members have applied everything. Otherwise the checks are repeated later.
    fn is_settled(&self) -> bool {
        let last_index = self.members.iter().map(Member::last_index).max();
        let is_settled = |member: &Member| {
            member
                .store()
                .is_some_and(|store| Some(store.applied()) == last_index && store.leases().count() == 0)
        };
        self.members.iter().all(is_settled)
    }

    pub(super) fn check_final_state(&mut self) {
        // A group with strict limits for sent entries works slowly; the checks wait as long as it makes progress.
        let applied: u64 = self.members.iter().filter_map(Member::store).map(Machine::applied).sum();
        let gets_on = applied > std::mem::replace(&mut self.applied_at_check, applied);
        self.checks_without_progress = if gets_on { 0 } else { self.checks_without_progress + 1 };

        // Leases expire some checks after the last entry.
        let may_wait = self.postponed < AGAIN_MAX && self.checks_without_progress < STILL_MAX;
        let has_small_disks = self.members.iter().any(|member| member.directory.room.is_small);
        let is_served = self.clients.first().is_some_and(|client| client.is_served);
        let is_done = if has_small_disks { is_served } else { self.is_settled() };
        if may_wait && !is_done {
            self.postponed += 1;
            self.environment.schedule(5 * TICK, Event::FinalCheck);
            return;
        }

        let environment = &mut self.environment;
        if !is_served {
            environment.fail("progress", "no command is done after the faults");
        } else if has_small_disks {
            // The group must work without another snapshot, but a member that is behind may need one.
            self.members.iter_mut().for_each(|member| member.directory.room.is_small = false);
            self.postponed = 0;
            self.checks_without_progress = 0;
            environment.schedule(5 * TICK, Event::FinalCheck);
            return;
        }

        self.is_over = true;
        let leaders = self.members.iter().filter(|member| member.leads()).count();
        if leaders != 1 {
            environment.fail("progress", format!("{leaders} members lead"));
        }

        let stores: Vec<_> = self.members.iter().filter_map(Member::store).collect();
        let looks: Vec<_> = stores.iter().map(|store| (store.applied(), store.checksum())).collect();
        if looks.iter().any(|look| Some(look) != looks.first()) {
            environment
                .fail("all members come to the same state", format!("applied and checksum: {looks:?}"));
        }
        let configurations: Vec<_> = self.members.iter().filter_map(Member::configuration).collect();
        if configurations.iter().any(|one| Some(one) != configurations.first()) {
            environment.fail("all members come to the same configuration", format!("{configurations:?}"));
        }
        let leases = stores.first().map_or(0, |store| store.leases().count());
        if leases > 0 {
            environment.fail("leases end", format!("{leases} abandoned leases still exist"));
        }

        self.clients.iter_mut().for_each(Client::close);
        // An operation without a response that no member has applied was not done.
        let checked = |(call, number): &(Call, (u64, u64))| {
            if call.returned.is_some() {
                return Some(*call);
            }
            let done_at = self.environment.checker.done_at(*number)?;
            Some(Call { done_at: Some(done_at), ..*call })
        };
        let checked: Vec<Call> =
            self.clients.iter().flat_map(|client| &client.calls).filter_map(checked).collect();
        self.calls = checked.len();
        let found = history::check(&checked);
        self.environment.check(found);
    }
}
