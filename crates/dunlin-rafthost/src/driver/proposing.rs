//! Passes queued proposals to the core: first those that other members have forwarded, then the local ones.
//!
//! Proposals that arrived since the last step are batched, because each proposal triggers an append to every
//! follower. Under load, a leader also holds new commands back until its previous batch is committed. They
//! would mostly wait for the members' current syncs anyway, and now share the next messages and syncs.

use std::time::SystemTime;

use dunlin_rafthttp::raftpb::EntryType;

use super::stamp::stamped;
use super::{Driver, RequestId, change, leads};
use crate::consensus::RaftCore;
use crate::limits::{BATCH_COUNT, BATCH_UNCOMMITTED_MIN, PROPOSALS_LEN_MAX, PROPOSALS_MAX};

impl<C: RaftCore> Driver<C> {
    /// Lets a leader hold new commands back while many entries are uncommitted. The caller limits how long.
    pub(crate) const fn set_batching(&mut self, is_batching: bool) {
        self.is_batching = is_batching;
    }

    /// Whether commands are being held back.
    pub(crate) fn holds_commands(&self) -> bool {
        let count = self.forwarded.len() + self.proposals.waiting_count();
        if !self.is_batching || !(1..BATCH_COUNT).contains(&count) {
            return false;
        }

        let status = self.core.look();
        leads(&status) && status.last_index - status.committed >= BATCH_UNCOMMITTED_MIN
    }

    /// Proposes everything in the queues, unless there is no leader or this one is behind.
    pub(super) fn propose_waiting(&mut self) {
        let status = self.core.look();
        if status.leader == 0 {
            // The sender will retry them.
            self.forwarded.clear();
            return;
        }
        if self.is_behind && leads(&status) {
            self.limit_forwarded();
            return;
        }

        let time = self.time.filter(|_| leads(&status));
        self.propose_forwarded(time);
        self.propose_local(time);
    }

    /// Forwarded commands that stay queued have the same limits as local proposals.
    fn limit_forwarded(&mut self) {
        let mut len = 0;
        self.forwarded.retain(|data| {
            len += data.len();
            len <= PROPOSALS_LEN_MAX
        });
        self.forwarded.truncate(PROPOSALS_MAX);
    }

    fn propose_forwarded(&mut self, time: Option<SystemTime>) {
        let forwarded = std::mem::take(&mut self.forwarded);
        if !forwarded.is_empty() {
            // The sender retries dropped entries.
            self.core.propose_all(forwarded.into_iter().map(|data| stamped(data, time)).collect()).ok();
        }
    }

    fn propose_local(&mut self, time: Option<SystemTime>) {
        loop {
            let waiting = self.proposals.next_waiting();
            let requests: Vec<RequestId> = waiting.iter().map(|(request, _)| *request).collect();

            let proposed = match waiting[..] {
                [] => return,
                [(request, proposal)] => {
                    // The change may have been validated against another leader's view, or while there was no
                    // leader.
                    if let Some(change) = change::change_in(proposal)
                        && let Err(error) = self.check_change(&change)
                    {
                        self.rejected.push((request, error));
                        self.proposals.remove(request);
                        continue;
                    }

                    let time = time.filter(|_| proposal.entry_type == EntryType::Normal);
                    self.core.propose(proposal.entry_type, stamped(proposal.data.clone(), time))
                }
                _ => {
                    let commands = waiting.iter().map(|(_, proposal)| stamped(proposal.data.clone(), time));
                    self.core.propose_all(commands.collect())
                }
            };

            if proposed.is_err() {
                // Leave them at the front of the queue for the next step to retry.
                return;
            }
            self.proposals.handle_proposed(&requests);
        }
    }
}
