//! Keeps a command out of the log until every member can read it. `versions.rs` explains the probes.

use std::collections::HashMap;
use std::sync::Arc;

use dunlin_lock::Mutex;
use dunlin_rafthttp::MemberId;
use tokio::time::{Duration, Instant, timeout_at};

use crate::backend::Replicable;
use crate::codec::Digest;
use crate::duties;
use crate::error::{Error, Result};
use crate::replicated::Proposed;
use crate::supervisor::Running;
use crate::versions::{Verdict, Versions};

/// How long a probe waits for its replies. After that, a command of a kind that the group has accepted before
/// goes ahead, and any other is probed again.
const PROBE_TIME: Duration = Duration::from_millis(500);

/// The most shapes whose last probe is remembered.
const PROBED_MAX: usize = 4_096;

/// When this member last probed each shape, so that concurrent commands share a probe.
#[derive(Default)]
pub(super) struct Probes(Mutex<Probed>);

#[derive(Default)]
struct Probed {
    /// Another build needs new probes.
    versions: Arc<Versions>,
    at: HashMap<u64, Instant>,
}

impl Probes {
    /// Returns when the probe of a shape ends, and whether the caller has to send it.
    fn begin(&self, versions: &Arc<Versions>, key: u64, may_repeat: bool) -> (Instant, bool) {
        let mut probed = self.0.lock();
        if probed.versions.builds != versions.builds || probed.at.len() >= PROBED_MAX {
            *probed = Probed { versions: versions.clone(), at: HashMap::new() };
        }

        let now = Instant::now();
        match probed.at.get(&key).map(|at| *at + PROBE_TIME) {
            Some(end) if now < end || !may_repeat => (end, false),
            _ => {
                probed.at.insert(key, now);
                (now + PROBE_TIME, true)
            }
        }
    }
}

impl<S: Replicable> Running<S> {
    /// Waits until the command may enter the log. Returns the features that its entry has to record.
    pub(super) async fn admit(
        &self,
        command: &Proposed,
        probes: &Probes,
        deadline: Instant,
    ) -> Result<Vec<u64>> {
        let mut readers = self.handle.observer().readers.subscribe();
        loop {
            let is_member = |id| id != self.handle.id().0 && self.handle.roster().member(id).is_some();
            let (verdict, versions) = {
                let readers = readers.borrow_and_update();
                (readers.judge(self.build, &command.shape, is_member), readers.versions.clone())
            };
            let news = versions.news_in(&command.shape);
            let silent = match verdict {
                Verdict::Readable => return Ok(news),
                Verdict::Refused { member, reason } => return Err(refused(member, &reason)),
                Verdict::Unknown(silent) => silent,
            };

            // A member that is down must not block what the group did before.
            let is_usual = news.is_empty();
            let is_connected = |id: &u64| self.transport.active_since(MemberId(*id)).is_some();
            if is_usual && !silent.iter().any(is_connected) {
                return Ok(news);
            }

            let (end, is_sender) = probes.begin(&versions, Digest::key_of(&command.shape), !is_usual);
            if is_usual && Instant::now() >= end.min(deadline) {
                return Ok(news);
            }
            if Instant::now() >= deadline || self.handle.check_running().is_err() {
                return Err(unconfirmed(&silent));
            }

            let replied = async {
                if is_sender {
                    duties::propose(&self.handle, command.probe(self.build)).await.ok();
                }
                readers.changed().await
            };
            timeout_at(end.min(deadline), replied).await.ok();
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
