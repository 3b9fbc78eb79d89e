//! Keeps a command out of the log until every member can read it. `versions.rs` explains the probes.

use dunlin_rafthost::node::NodeError;
use dunlin_rafthttp::MemberId;
use tokio::time::{Instant, timeout_at};

use super::Group;
use super::commands::OPERATION;
use crate::backend::Replicable;
use crate::duties;
use crate::error::{Error, Result};
use crate::replicated::{Proposed, voters_of};
use crate::supervisor::Running;
use crate::versions::{Contact, PROBE_TIME, Readers, Verdict};

impl<S: Replicable> Group<S> {
    /// Waits until the command may enter the log. Returns the features that its entry has to record.
    pub(super) async fn admit(
        &self,
        running: &Running<S>,
        command: &Proposed,
        deadline: Instant,
    ) -> Result<Vec<u64>> {
        let mut readers = running.handle.observer().readers.subscribe();
        let mut next_probe = None;
        loop {
            let verdict = running.judge(&readers.borrow_and_update(), command);
            let members = match verdict {
                Verdict::Readable => {
                    return Ok(readers.borrow().versions.news_in(running.build, &command.shape));
                }
                Verdict::Rejected { member, reason } => return Err(rejected(member, &reason)),
                Verdict::Awaited(members) => members,
            };

            if let Some(at) = next_probe.filter(|at| Instant::now() < *at) {
                timeout_at(at, readers.changed()).await.ok();
                continue;
            }
            if next_probe.is_some() && Instant::now() >= deadline {
                return Err(unconfirmed(&members));
            }

            match timeout_at(deadline, Box::pin(running.probe(command))).await {
                Ok(Ok(())) => next_probe = Some(deadline.min(Instant::now() + PROBE_TIME)),
                Err(_) if next_probe.is_some() => return Err(unconfirmed(&members)),
                Err(_) => return Err(self.without_effect(OPERATION, NodeError::Unproposed).await),
                Ok(Err(error)) => return Err(self.without_effect(OPERATION, error).await),
            }
        }
    }
}

impl<S: Replicable> Running<S> {
    fn judge(&self, readers: &Readers, command: &Proposed) -> Verdict {
        readers.judge(self.build, command, |id| self.contact(id), || voters_of(&self.handle.roster()))
    }

    /// Returns once this member has applied the probe.
    async fn probe(&self, command: &Proposed) -> Result<(), NodeError> {
        duties::propose(&self.handle, command.probe(self.build)).await?;

        let key = command.key();
        // The other commands that wait have their own timers, so they aren't woken.
        self.handle.observer().readers.send_if_modified(|readers| {
            readers.handle_probed(self.build, key, Instant::now().into_std());
            false
        });
        Ok(())
    }

    fn contact(&self, id: u64) -> Contact {
        if id == self.handle.id().0 || self.handle.roster().member(id).is_none() {
            Contact::Needless
        } else if self.transport.active_since(MemberId(id)).is_some() {
            Contact::Connected
        } else {
            Contact::Disconnected
        }
    }
}

fn rejected(member: u64, reason: &str) -> Error {
    Error::Rejected(format!(
        "cannot commit the command: member {member} runs a version that can't read it ({reason}); upgrade all \
         members first"
    ))
}

fn unconfirmed(members: &[u64]) -> Error {
    Error::Unavailable(format!(
        "cannot commit the command: the members {members:?} run another version, and haven't confirmed that they \
         can read it; start, upgrade or remove them"
    ))
}
