//! Records the identities of a running voter in its group, and keeps the group's identities in the voter's
//! directory.

use std::path::PathBuf;
use std::sync::atomic::Ordering;

use dunlin_rafthttp::{GroupId, Transport};
use dunlin_registry::store::{Claim, Member};
use dunlin_registry::{DirectoryIdentity, LocalRegistry, Origin, RegistryError};
use tokio::time::sleep;

use super::ask::{ask_all, others};
use super::directory::voters_of;
use super::record::{Next, Recorder};
use super::refusal::VoterRefusal;
use crate::limits::RECORD_PAUSE;
use crate::link::KnownGroup;
use crate::net::Connector;

/// A task that runs for the voter's lifetime.
pub(crate) struct Recording {
    pub(super) registry: LocalRegistry,
    pub(super) transport: Transport,
    pub(super) connector: Connector,
    pub(super) group: KnownGroup,
    pub(super) dir: PathBuf,
    pub(super) identity: DirectoryIdentity,
    pub(super) recorder: Recorder,
    /// New URLs, which the other voters do not know yet.
    pub(super) moved_to: Option<Vec<String>>,
}

impl Recording {
    /// Runs until the voter has stopped, or has to stop.
    pub(crate) async fn run(mut self) {
        let mut changes = self.registry.identity_changes();
        loop {
            changes.borrow_and_update();
            let is_done = match self.step().await {
                Ok(is_done) => is_done,
                Err(RegistryError::Stopped) => return,
                Err(error) => {
                    tracing::debug!(%error, "cannot record the voter's identity yet");
                    false
                }
            };
            let changed = changes.changed();
            let is_over = match is_done {
                true => changed.await.is_err(),
                false => tokio::select! {
                    changed = changed => changed.is_err(),
                    () = sleep(RECORD_PAUSE) => false,
                },
            };
            if is_over {
                return;
            }
        }
    }

    /// Performs the next step. Returns `true` if there is nothing more to do until something changes.
    async fn step(&mut self) -> Result<bool, RegistryError> {
        let known = self.registry.known_identities();
        let members = self.registry.members();
        self.keep(&known, &members).await;
        let Some(me) = members.iter().find(|member| member.id == self.recorder.me.member) else {
            // The voter does not know the members of its group yet.
            return Ok(true);
        };
        let gaps = self.registry.identity_gaps();
        match self.recorder.next(&known, gaps) {
            Next::Claim(claim) => {
                self.registry.claim(&claim).await?;
                self.recorder.gaps = gaps;
                return Ok(false);
            }
            Next::Refused => {
                let refusal = VoterRefusal::InUse { id: me.id };
                self.registry.fail(refusal.to_string());
                return Err(RegistryError::Stopped);
            }
            Next::Nothing => {}
        }
        if let Some(urls) = self.moved_to.take_if(|urls| *urls != me.urls) {
            let moved = Member { urls: urls.clone(), ..me.clone() };
            if let Err(error) = self.registry.update_member(&moved).await {
                self.moved_to = Some(urls);
                return Err(error);
            }
        }
        if self.recorder.group.is_none() {
            self.recorder.group = self.find_group(&members).await;
            return Ok(false);
        }
        Ok(true)
    }

    /// Finds the identity of a group that has none in this voter's store. A new one is generated only if no
    /// other voter knows one, because the store may come from the snapshot of a version without identities.
    async fn find_group(&self, members: &[Member]) -> Option<GroupId> {
        let answers = ask_all(&others(members, self.recorder.me.member, &self.connector)).await?;
        let known = answers.iter().find_map(|status| GroupId::new(status.group));
        known.or_else(|| GroupId::new(fastrand::u64(1..)))
    }

    /// Saves the recorded identities in the directory, and applies them to connections to other voters.
    async fn keep(&mut self, known: &Claim, members: &[Member]) {
        let Some(group) = GroupId::new(known.group) else { return };
        self.transport.set_group(group);
        self.group.number.store(group.get(), Ordering::Relaxed);
        let mut identity = self.identity.clone();
        identity.group = Some(group);
        identity.voters = voters_of(members);
        if identity == self.identity {
            return;
        }
        self.identity = identity.clone();
        let dir = self.dir.clone();
        let written = tokio::task::spawn_blocking(move || identity.write(&dir)).await;
        if let Ok(Err(error)) = written {
            // The log has the same identities; reading it only takes longer.
            tracing::warn!(
                error = dunlin_files::chain(&error),
                "cannot update the identity file in the voter's directory"
            );
        }
    }
}

/// Whether a voter may generate its group's identity without asking the others, because it is a founding
/// member.
#[must_use]
pub fn draws_group(identity: &DirectoryIdentity) -> bool {
    identity.origin == Origin::NewGroup && identity.group.is_none()
}
