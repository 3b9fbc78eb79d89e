//! Records the identities of a running voter in its group, and keeps the group's identities in the voter's
//! directory.

use std::path::PathBuf;

use dunlin_rafthttp::raftpb::ConfChangeType;
use dunlin_rafthttp::{GroupId, MemberId, Transport};
use prost::Message as _;
use tokio::time::sleep;

use super::ask::{Peers, Reply, ask_all};
use super::directory::voters_of;
use super::record::{Next, Recorder};
use super::rejection::Rejection;
use crate::handle::Handle;
use crate::identity::{DirectoryIdentity, Origin};
use crate::limits::RECORD_PAUSE;
use crate::machine::Machine;
use crate::node::NodeError;
use crate::roster::{Claim, Member, Roster};

/// A task that runs for the voter's lifetime.
#[derive(Debug)]
pub struct Recording<M: Machine> {
    pub(super) handle: Handle<M>,
    pub(super) transport: Transport,
    pub(super) dir: PathBuf,
    pub(super) identity: DirectoryIdentity,
    pub(super) recorder: Recorder,
    /// New URLs, which the other voters do not know yet.
    pub(super) moved_to: Option<Vec<String>>,
    /// Whether the group may contain other implementations.
    pub(super) is_lenient: bool,
}

/// What remains after a step.
enum Progress {
    /// Nothing, until the roster changes.
    Done,
    /// Another step.
    Pending,
    /// The group has recorded another directory for this voter.
    Rejected,
}

impl<M: Machine> Recording<M> {
    /// Runs until the voter has stopped. Calls `on_group` once the group's identity is known. If the group
    /// has recorded another directory for this voter, it stops the voter with the text that `explain`
    /// returns.
    ///
    /// # Cancel safety
    ///
    /// Safe to cancel. The next start of the voter records what is missing.
    pub async fn run(
        mut self,
        peers: impl Peers,
        on_group: impl Fn(GroupId),
        explain: impl FnOnce(Rejection) -> String,
    ) {
        let mut changes = self.handle.roster_changes();
        loop {
            changes.borrow_and_update();
            let roster = self.handle.roster();
            roster.group().into_iter().for_each(&on_group);

            let is_done = match self.step(&roster, &peers).await {
                Ok(Progress::Done) => true,
                Ok(Progress::Pending) => false,
                Ok(Progress::Rejected) => {
                    return self.handle.fail(explain(Rejection::InUse { id: self.recorder.me.member }));
                }
                Err(NodeError::Stopped) => return,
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

    /// Performs the next step.
    async fn step(&mut self, roster: &Roster, peers: &impl Peers) -> Result<Progress, NodeError> {
        let known = roster.known_identities();
        let members: Vec<Member> = roster.members().cloned().collect();
        self.keep(&known, &members).await;
        let Some(me) = members.iter().find(|member| member.id == self.recorder.me.member) else {
            // The voter does not know the members of its group yet.
            return Ok(Progress::Done);
        };

        if self.is_lenient && known.group == 0 {
            // Another implementation may understand only its own entries, so its group gets no identity.
            let others: Vec<Member> = members.iter().filter(|member| member.id != me.id).cloned().collect();
            if ask_all(peers, &others).await.values().any(|reply| *reply == Reply::Unsupported) {
                return Ok(Progress::Pending);
            }
        }

        let gaps = roster.identity_gaps();
        match self.recorder.next(&known, gaps) {
            Next::Claim(claim) => {
                self.handle.claim(&claim).await?;
                self.recorder.gaps = gaps;
                return Ok(Progress::Pending);
            }
            Next::Rejected => return Ok(Progress::Rejected),
            Next::Nothing => {}
        }

        if let Some(urls) = self.moved_to.take_if(|urls| *urls != me.urls) {
            let moved = Member { urls: urls.clone(), ..me.clone() };
            let context = moved.encode_to_vec().into();
            if let Err(error) = self.handle.change(ConfChangeType::UpdateNode, MemberId(me.id), context).await
            {
                self.moved_to = Some(urls);
                return Err(error);
            }
        }

        if self.recorder.group.is_none() {
            self.recorder.group = self.find_group(members, peers).await;
            return Ok(Progress::Pending);
        }
        Ok(Progress::Done)
    }

    /// Finds the identity of a group that has none in this voter's roster. A new one is generated only if no
    /// other voter knows one, because the roster may come from the snapshot of a version without identities.
    async fn find_group(&self, mut members: Vec<Member>, peers: &impl Peers) -> Option<GroupId> {
        members.retain(|member| member.id != self.recorder.me.member);
        let mut known = None;
        for reply in ask_all(peers, &members).await.into_values() {
            match reply {
                Reply::Report(report) => known = known.or_else(|| GroupId::new(report.group)),
                Reply::Unsupported | Reply::Silent(_) => return None,
            }
        }
        known.or_else(|| GroupId::new(fastrand::u64(1..)))
    }

    /// Saves the recorded identities in the directory, and applies them to connections to other voters.
    async fn keep(&mut self, known: &Claim, members: &[Member]) {
        let Some(group) = GroupId::new(known.group) else { return };
        self.transport.set_group(group);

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
