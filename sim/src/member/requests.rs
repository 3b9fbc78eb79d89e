//! Requests to a member: commands and reads of clients, and changes of members.

use bytes::{Bytes, BytesMut};
use dunlin_rafthost::driver::{Proposal, RequestId, leads, member_change};
use dunlin_rafthost::roster::Roster;
use dunlin_rafthttp::raftpb::{self, ConfChangeSingle, ConfChangeType, ConfChangeV2, Entry, EntryType};
use dunlin_registry::AppliedEntry;
use dunlin_registry::store::{KeyRange, MemberError, Operation, Outcome, Txn};
use prost::Message as _;

use super::begin::member_of;
use super::{Ask, Member, MemberEvent, Running, Waiter};
use crate::bug::Bug;
use crate::client::{ClientEvent, Reply};
use crate::environment::{Environment, Event};

impl Member {
    pub(super) fn handle_ask(
        &mut self,
        client: usize,
        request: RequestId,
        ask: Ask,
        environment: &mut Environment,
    ) {
        let Some(running) = &mut self.running else { return };
        let (range, taken) = match ask {
            Ask::Execute(mut command) => {
                if environment.has(Bug::NumberNotSent) {
                    command.client = 0;
                }
                let begins = command.operation == Some(Operation::Txn(Txn::default()));
                let data = running.store.encode(&command);
                let proposal = Proposal { entry_type: EntryType::Normal, data, is_repeatable: !begins };
                if environment.has(Bug::RespondedBeforeCommit)
                    && leads(&running.driver.status())
                    && let Some(outcome) = running.outcome_of(&proposal)
                {
                    environment.schedule(
                        0,
                        Event::Client(client, ClientEvent::Reply(request, Reply::Done(outcome))),
                    );
                }
                (None, running.driver.handle_proposal(request, proposal).is_ok())
            }
            Ask::Read(range) if environment.has(Bug::StaleRead) => {
                let reply = running.read(&range);
                environment.schedule(0, Event::Client(client, ClientEvent::Reply(request, reply)));
                return;
            }
            Ask::Read(range) => (Some(range), running.driver.handle_read(request).is_ok()),
        };

        if taken {
            running.waiting.insert(request, Waiter { client, range });
        } else {
            environment.schedule(0, Event::Client(client, ClientEvent::Reply(request, Reply::Rejected)));
        }
    }
}

impl Running {
    /// Proposes a change of members if it is allowed.
    pub(super) fn change(
        &mut self,
        me: u64,
        life: u64,
        steps: &[(ConfChangeType, u64)],
        environment: &mut Environment,
    ) {
        let request = environment.next_request();
        let is_known = |id: u64| self.store.roster().member(id).is_some();
        let (change, proposal) = match *steps {
            // The first change of a member contains its address.
            [(change_type, id)] if !is_known(id) => {
                member_change(request, change_type, id, member_of(id, id).encode_to_vec().into())
            }
            [(change_type, id)] => member_change(request, change_type, id, Bytes::new()),
            _ if steps.iter().all(|(_, id)| is_known(*id)) => joint_change(steps),
            _ => return,
        };

        let checked = check_change(self.store.roster(), &self.driver.conf_state().voters, &change);
        let taken = checked.is_ok() && self.driver.handle_change(request, (&change, proposal)).is_ok();
        if taken {
            // Without a leader the request waits for one until the client drops it.
            let event = MemberEvent::Forget(request);
            environment.schedule(environment.plan.request_timeout, Event::Member(me, life, event));
        }
        let id = steps.first().map_or(0, |(_, id)| *id);
        environment.note(14, [me, id, u64::from(taken)], || format!("{steps:?} is asked of {me}: {taken}"));
    }

    /// What a proposal would return if it were the next entry.
    fn outcome_of(&self, proposal: &Proposal) -> Option<Outcome> {
        let entry =
            Entry { index: self.store.applied() + 1, data: proposal.data.clone(), ..Entry::default() };
        match self.store.clone().apply(&entry) {
            Ok(AppliedEntry::Command(_, outcome)) => Some(outcome),
            _ => None,
        }
    }

    fn read(&self, range: &KeyRange) -> Reply {
        Reply::Got(self.store.range(range), self.store.revision())
    }

    pub(super) fn respond_to_read(&mut self, request: RequestId, environment: &mut Environment) {
        let Some(waiter) = self.waiting.remove(&request) else { return };
        let reply = waiter.range.map_or(Reply::Rejected, |range| self.read(&range));
        environment.schedule(0, Event::Client(waiter.client, ClientEvent::Reply(request, reply)));
    }
}

/// Proposes a change of several members, with a joint configuration.
fn joint_change(steps: &[(ConfChangeType, u64)]) -> (ConfChangeV2, Proposal) {
    let step = |(change_type, node_id): &(ConfChangeType, u64)| ConfChangeSingle {
        change_type: (*change_type).into(),
        node_id: *node_id,
    };
    let change = ConfChangeV2 { changes: steps.iter().map(step).collect(), ..ConfChangeV2::default() };
    let mut data = BytesMut::new();
    raftpb::encode(&change, &mut data);
    let data = data.freeze();
    (change, Proposal { entry_type: EntryType::ConfChangeV2, data, is_repeatable: false })
}

/// Whether the registry allows a change of members. A change from two voters to one is unsafe: the remaining one may never learn that it is alone, and would
/// wait for the other.
pub(super) fn check_change(
    roster: &Roster,
    voters: &[u64],
    change: &ConfChangeV2,
) -> Result<(), MemberError> {
    for step in &change.changes {
        let keeps_vote =
            matches!(step.change_type(), Ok(ConfChangeType::AddNode | ConfChangeType::UpdateNode))
                || !voters.contains(&step.node_id);
        if !keeps_vote && voters.len() <= 2 {
            return Err(MemberError::Unknown { id: step.node_id });
        }
    }
    roster.check_change(change)
}
