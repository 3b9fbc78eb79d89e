//! Keeps a command out of the log until every member can read it. `versions.rs` explains the probes.

use std::cell::LazyCell;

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
use crate::versions::{Readers, Verdict};

/// How long a probe waits for its replies. After that, a command of a kind that the group has accepted before
/// goes ahead, and any other is probed again.
const PROBE_TIME: Duration = Duration::from_millis(500);

/// The members whose replies a command waits for.
struct Awaited {
    members: Vec<u64>,
    /// Whether the command may go ahead without them.
    is_usual: bool,
}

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
            let Some(awaited) = running.awaited(&readers.borrow_and_update(), command)? else { break };

            let now = Instant::now();
            match probe_end {
                Some(end) if now < end => drop(timeout_at(end, readers.changed()).await),
                Some(_) if awaited.is_usual => {
                    observer.readers.send_modify(|readers| readers.handle_silence(&awaited.members));
                    break;
                }
                Some(_) if now + PROBE_TIME >= deadline => return Err(unconfirmed(&awaited.members)),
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
    /// Returns `None` if the command may enter the log.
    fn awaited(&self, readers: &Readers, command: &Proposed) -> Result<Option<Awaited>> {
        let key = LazyCell::new(|| command.key());
        let is_member = |id| id != self.handle.id().0 && self.handle.roster().member(id).is_some();
        let mut members = match readers.judge(self.build, || *key, is_member) {
            Verdict::Readable => return Ok(None),
            Verdict::Refused { member, reason } => return Err(refused(member, &reason)),
            Verdict::Unknown(members) => members,
        };

        let is_usual = readers.versions.is_usual(&command.shape);
        if is_usual {
            members
                .retain(|&id| !readers.is_silent(id) && self.transport.active_since(MemberId(id)).is_some());
        }
        Ok((!members.is_empty()).then_some(Awaited { members, is_usual }))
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
