//! Keeps a command out of the log until every member can read it. `versions.rs` explains the probes.

use dunlin_rafthost::node::NodeError;
use dunlin_rafthttp::MemberId;
use tokio::time::{Duration, Instant, timeout_at};

use super::Group;
use super::commands::OPERATION;
use crate::backend::Replicable;
use crate::duties;
use crate::error::{Error, Result};
use crate::replicated::Proposed;
use crate::supervisor::Running;
use crate::versions::{Contact, Verdict};

/// How long a probe waits for its replies. After that, a command of a kind that the group has accepted before
/// goes ahead, and any other is probed again.
const PROBE_TIME: Duration = Duration::from_millis(500);

impl<S: Replicable> Group<S> {
    /// Waits until the command may enter the log. Returns the features that its entry has to record.
    pub(super) async fn admit(
        &self,
        running: &Running<S>,
        command: &Proposed,
        deadline: Instant,
    ) -> Result<Vec<u64>> {
        let observer = running.handle.observer();
        let mut readers = observer.readers.subscribe();
        let mut probe_end = None;
        loop {
            let verdict = readers.borrow_and_update().judge(running.build, command, |id| running.contact(id));
            let (members, is_usual) = match verdict {
                Verdict::Readable => break,
                Verdict::Refused { member, reason } => return Err(refused(member, &reason)),
                Verdict::Awaited { members, is_usual } => (members, is_usual),
            };

            let now = Instant::now();
            match probe_end {
                Some(end) if now < end => drop(timeout_at(end, readers.changed()).await),
                Some(_) if is_usual => {
                    observer.readers.send_modify(|readers| readers.handle_silence(&members));
                    break;
                }
                Some(_) if now + PROBE_TIME >= deadline => return Err(unconfirmed(&members)),
                _ => probe_end = Some(self.probe(running, command, deadline).await?),
            }
        }
        Ok(readers.borrow().versions.news_in(running.build, &command.shape))
    }

    /// Commits a probe, and returns when its replies are due. That leaves the command half of its time.
    async fn probe(&self, running: &Running<S>, command: &Proposed, deadline: Instant) -> Result<Instant> {
        let proposing = duties::propose(&running.handle, command.probe(running.build));
        if let Err(error) = timeout_at(deadline, proposing).await.unwrap_or(Err(NodeError::Unproposed)) {
            return Err(self.without_effect(OPERATION, error).await);
        }

        let now = Instant::now();
        Ok(now + PROBE_TIME.min(deadline.saturating_duration_since(now) / 2))
    }
}

impl<S: Replicable> Running<S> {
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

fn refused(member: u64, reason: &str) -> Error {
    Error::Rejected(format!(
        "cannot commit the command: member {member} runs a version that can't read it ({reason}); upgrade all \
         members first"
    ))
}

fn unconfirmed(members: &[u64]) -> Error {
    Error::Unavailable(format!(
        "cannot commit the command: it is of a new kind, and the members {members:?} run another version and \
         haven't confirmed that they can read it; start, upgrade or remove them"
    ))
}
