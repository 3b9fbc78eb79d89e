//! Membership changes. Each one states a goal, and is tried again after an election until that is reached.
//!
//! The leader checks every change too, but it takes a second to notice a dead voter, and can't tell a
//! follower why it has rejected a change. So before a voter leaves, this member asks the remaining ones
//! itself.

use bytes::Bytes;
use dunlin_rafthost::driver::ChangeError;
use dunlin_rafthost::guard::{Reply, ask_all};
use dunlin_rafthost::limits::{CHANGE_QUORUM_WAIT, VOTER_ASK_PAUSE};
use dunlin_rafthost::node::NodeError;
use dunlin_rafthost::roster::{Change, Member, MemberError, Roster};
use dunlin_rafthttp::MemberId;
use dunlin_rafthttp::raftpb::ConfChangeType;
use parking_lot::Mutex;
use prost::Message as _;
use tokio::time::{Duration, Instant, sleep, timeout_at};

use super::Group;
use crate::backend::Replicable;
use crate::builder::member;
use crate::error::{Error, Result};
use crate::status::Role;
use crate::supervisor::Running;

/// How long to wait for a new leader before asking for it again. A request to transfer can be lost.
const TRANSFER_PAUSE: Duration = Duration::from_secs(1);

/// Why one attempt at a change failed.
enum Setback {
    /// It may have made a change, but the goal has to be checked again.
    Again,
    /// The change is invalid or unsafe, for this reason.
    Rejected(String),
    /// This attempt has proposed nothing.
    Unproposed(NodeError),
    /// The host failed while it was making the change.
    Failed(NodeError),
}

impl From<NodeError> for Setback {
    fn from(error: NodeError) -> Self {
        match error {
            // The host also reports this for an attempt that timed out behind another change.
            NodeError::Change(ChangeError::OneAtATime) => Self::Failed(error),
            NodeError::Overloaded | NodeError::Change(ChangeError::Overloaded) => Self::Unproposed(error),
            // Another change has come first.
            NodeError::Member(MemberError::Exists { .. } | MemberError::Removed { .. }) => Self::Again,
            NodeError::Member(_) | NodeError::Change(_) => Self::Rejected(error.to_string()),
            error => Self::Failed(error),
        }
    }
}

impl<S: Replicable> Group<S> {
    /// Adds a member, which you can start before or after this call. It gets its vote only once it has caught
    /// up, so a wrong URL does no harm. [`status`](Self::status) shows when that has happened.
    ///
    /// This also gives a vote to a [learner](Self::add_learner). Adding a member again changes nothing.
    ///
    /// # Errors
    ///
    /// [`Error::Rejected`] if the URL is invalid or in use, or the ID is in use or was removed.
    ///
    /// # Cancel safety
    ///
    /// Dropping the future leaves the outcome unknown.
    pub async fn add_member(&self, id: u64, url: &str) -> Result<()> {
        self.add(id, url, Role::Joining).await
    }

    /// Adds a member that never votes, such as a distant read replica.
    ///
    /// # Errors
    ///
    /// Those of [`add_member`](Self::add_member).
    ///
    /// # Cancel safety
    ///
    /// Dropping the future leaves the outcome unknown.
    pub async fn add_learner(&self, id: u64, url: &str) -> Result<()> {
        self.add(id, url, Role::Learner).await
    }

    /// Removes a member, which then stops with [`Error::Removed`]. A leader first hands over. The ID can't be
    /// used again, and removing it again changes nothing. A voter that dies during the removal can still cost
    /// the quorum, until it returns.
    ///
    /// # Errors
    ///
    /// [`Error::Rejected`] if the member is unknown, or too few of the remaining voters respond to form a
    /// quorum.
    ///
    /// # Cancel safety
    ///
    /// Dropping the future leaves the outcome unknown.
    pub async fn remove_member(&self, id: u64) -> Result<()> {
        let remove = |running: Running<S>, deadline| async move {
            let roster = running.handle.roster();
            if roster.is_removed(id) {
                return Ok(());
            }
            running.prepare_to_remove(id, deadline).await?;
            let removed =
                running.change(&roster, (ConfChangeType::RemoveNode, MemberId(id), Bytes::new())).await;
            // A member stops at its own removal, and may learn of it from the others before it applies it.
            let has_left = id == running.handle.id().0 && running.handle.is_removed();
            if has_left || running.handle.roster().is_removed(id) { Ok(()) } else { removed }
        };
        self.change(&format!("remove member {id}"), remove).await
    }

    /// Replaces a member whose directory is lost, and returns the ID of its successor. Start the member again
    /// with its usual settings and an empty directory, and it takes that ID, which its status shows. It keeps
    /// its URL and role.
    ///
    /// # Errors
    ///
    /// Those of [`remove_member`](Self::remove_member). A member can't replace itself. After an unknown
    /// outcome, call it again.
    ///
    /// # Cancel safety
    ///
    /// Dropping the future leaves the outcome unknown.
    pub async fn replace_member(&self, id: u64) -> Result<u64> {
        // The successor and its place. Once the lost member is gone, the roster no longer links it to them.
        let planned = &Mutex::new(None);
        let replace = |running: Running<S>, deadline| async move {
            if id == running.handle.id().0 {
                return Err(Setback::Rejected("a member can't replace itself; ask another one".to_owned()));
            }

            let roster = running.handle.roster();
            if let Some((successor, place)) = *planned.lock()
                && roster.is_removed(id)
                && roster.directory(successor).place == place
            {
                return Ok(successor);
            }

            if !roster.is_removed(id) {
                running.prepare_to_remove(id, deadline).await?;
            }

            let wants_vote = roster.member(id).is_none_or(|lost| Role::of(lost) != Role::Learner);
            match roster.replacement(id, Vec::new(), wants_vote) {
                Ok((successor, changes)) => {
                    let Some(change) = changes.into_iter().next() else { return Ok(successor) };
                    *planned.lock() = Some((successor, roster.place_of(id)));
                    running.change(&roster, change).await.and(Err(Setback::Again))
                }
                Err(MemberError::NoUrl { .. }) => {
                    Err(Setback::Rejected("it was already removed; unless the status shows a successor at its URL, add a new member".to_owned()))
                }
                Err(error) => Err(Setback::Rejected(error.to_string())),
            }
        };

        self.change(&format!("replace member {id}"), replace).await
    }

    /// Makes a voter the leader.
    ///
    /// # Errors
    ///
    /// [`Error::Rejected`] if the member is no voter, or doesn't respond.
    ///
    /// # Cancel safety
    ///
    /// Dropping the future leaves the outcome unknown.
    pub async fn transfer_leadership(&self, id: u64) -> Result<()> {
        let transfer = |running: Running<S>, deadline| async move {
            let voter = voters(&running.handle.roster()).into_iter().find(|voter| voter.id == id);
            let voter = voter.ok_or_else(|| Setback::Rejected("it is no voter".to_owned()))?;
            if running.majority_of(&[voter]).await.is_empty() {
                return Err(Setback::Rejected("it doesn't respond".to_owned()));
            }
            Ok(running.transfer(id, deadline).await?)
        };
        self.change(&format!("make member {id} the leader"), transfer).await
    }

    async fn add(&self, id: u64, url: &str, role: Role) -> Result<()> {
        let add = |running: Running<S>, _| async move {
            let added = member(id, url, running.has_tls).map_err(Setback::Rejected)?;
            let added = Member { is_learner: true, wants_vote: role == Role::Joining, ..added };
            let roster = running.handle.roster();
            if needs_adding(&roster, &added).map_err(Setback::Rejected)? {
                let is_new = roster.member(id).is_none();
                let context = if is_new { added.to_context_if_new() } else { added.encode_to_vec().into() };
                running.change(&roster, (ConfChangeType::AddLearnerNode, MemberId(id), context)).await?;
            }
            Ok(())
        };
        self.change(&format!("add member {id}"), add).await
    }

    /// Makes attempts on an up-to-date member until one of them isn't cut short.
    async fn change<T, F>(&self, operation: &str, attempt: impl Fn(Running<S>, Instant) -> F) -> Result<T>
    where
        F: Future<Output = Result<T, Setback>>,
    {
        let deadline = self.deadline();
        let mut may_have_effect = false;

        loop {
            let error = match self.caught_up(operation, deadline).await {
                Err(error) => error,
                Ok(running) => match attempt(running.clone(), deadline).await {
                    Ok(done) => {
                        self.member.supervisor.refresh(&running);
                        return Ok(done);
                    }
                    Err(Setback::Again | Setback::Failed(NodeError::NoLeader))
                        if Instant::now() < deadline =>
                    {
                        may_have_effect = true;
                        continue;
                    }
                    Err(Setback::Again) => {
                        return Err(self.with_unknown_outcome(operation, NodeError::TimedOut).await);
                    }
                    Err(Setback::Failed(error)) => {
                        return Err(self.with_unknown_outcome(operation, error).await);
                    }
                    Err(Setback::Unproposed(error)) => self.without_effect(operation, error).await,
                    Err(Setback::Rejected(reason)) => {
                        Error::Rejected(format!("cannot {operation}: {reason}"))
                    }
                },
            };

            return Err(if may_have_effect { Error::OutcomeUnknown(error.to_string()) } else { error });
        }
    }
}

impl<S: Replicable> Running<S> {
    /// Makes a change that was planned with this roster. An election or another change cuts it short, because
    /// the leader may then have dropped it without telling this member.
    async fn change(&self, planned_with: &Roster, (change_type, id, context): Change) -> Result<(), Setback> {
        let mut changes = self.handle.roster_changes();
        let overtaken = changes.wait_for(|_| !self.handle.roster().members().eq(planned_with.members()));
        tokio::select! {
            biased;
            _ = overtaken => Err(Setback::Again),
            changed = self.handle.unless_lost(self.handle.change(change_type, id, context)) => Ok(changed?),
        }
    }

    /// Checks that the group can work without a member, and makes another one the leader.
    async fn prepare_to_remove(&self, id: u64, deadline: Instant) -> Result<(), Setback> {
        let roster = self.handle.roster();
        let member = roster.member(id).ok_or_else(|| Setback::Rejected("it doesn't exist".to_owned()))?;
        if member.is_learner {
            return Ok(());
        }
        let mut remaining = voters(&roster);
        remaining.retain(|voter| voter.id != id);
        let live = self.majority_of(&remaining).await;
        let successor = check_quorum(&remaining, &live).map_err(Setback::Rejected)?;
        if self.handle.report().leader == id {
            self.transfer(successor, deadline).await.map_err(Setback::Unproposed)?;
        }
        Ok(())
    }

    /// The IDs of the live members. If they are no majority, it asks again for a moment, because a member
    /// only counts once a new leader has contacted it.
    async fn majority_of(&self, members: &[Member]) -> Vec<u64> {
        let until = Instant::now() + CHANGE_QUORUM_WAIT;
        loop {
            let live = self.live(members).await;
            if live.len() > members.len() / 2 || members.is_empty() || Instant::now() >= until {
                return live;
            }
            sleep(VOTER_ASK_PAUSE).await;
        }
    }

    /// The IDs of those members that respond right now, and take part in this group.
    async fn live(&self, members: &[Member]) -> Vec<u64> {
        let own = self.handle.report();
        let others: Vec<Member> = members.iter().filter(|member| member.id != own.id).cloned().collect();
        let replies = ask_all(&self.transport, &others).await;
        let is_live = |id: &u64| match replies.get(id) {
            // A member of a new group may not know its identity yet.
            Some(Reply::Report(report)) => {
                report.leader != 0 && (report.group == own.group || report.group == 0 || own.group == 0)
            }
            Some(Reply::Unsupported | Reply::Silent(_)) => false,
            None => true,
        };
        members.iter().map(|member| member.id).filter(is_live).collect()
    }

    async fn transfer(&self, to: u64, deadline: Instant) -> Result<(), NodeError> {
        let mut states = self.handle.state();
        while states.borrow().leader != to {
            if Instant::now() >= deadline {
                return Err(NodeError::TimedOut);
            }
            self.handle.transfer_leadership(MemberId(to))?;
            let led = states.wait_for(|state| state.leader == to);
            timeout_at(deadline.min(Instant::now() + TRANSFER_PAUSE), led).await.ok();
        }
        Ok(())
    }
}

fn voters(roster: &Roster) -> Vec<Member> {
    roster.members().filter(|member| !member.is_learner).cloned().collect()
}

/// Checks that the live ones among the remaining voters form a quorum, and returns one of them.
fn check_quorum(remaining: &[Member], live: &[u64]) -> Result<u64, String> {
    match live.first() {
        Some(voter) if live.len() > remaining.len() / 2 => Ok(*voter),
        _ if remaining.is_empty() => Err("it is the last voter".to_owned()),
        _ => {
            let down: Vec<u64> =
                remaining.iter().map(|voter| voter.id).filter(|id| !live.contains(id)).collect();
            Err(format!(
                "the group would have no quorum, because the voters {down:?} don't respond; start or remove them first"
            ))
        }
    }
}

/// Checks a new member against the existing ones. Returns `false` if it is already there as requested.
fn needs_adding(roster: &Roster, added: &Member) -> Result<bool, String> {
    if roster.is_removed(added.id) {
        return Err("it was removed, so use a new ID".to_owned());
    }
    if let Some(other) = roster.members().find(|other| other.id != added.id && other.urls == added.urls) {
        return Err(format!("member {} has that URL", other.id));
    }
    let Some(known) = roster.member(added.id) else { return Ok(true) };
    if known.urls != added.urls {
        return Err(format!("it already exists, at {}; remove it, and use a new ID", known.urls.concat()));
    }
    match (Role::of(known), Role::of(added)) {
        (Role::Learner, Role::Joining) => Ok(true),
        (Role::Voter | Role::Joining, Role::Learner) => Err("it was already added with a vote".to_owned()),
        _ => Ok(false),
    }
}
