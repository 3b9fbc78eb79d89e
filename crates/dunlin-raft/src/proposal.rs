//! Proposals, and the rules for when a leader rejects a configuration change.

use bytes::{Bytes, BytesMut};
use dunlin_ids::MemberId;
use dunlin_raftpb::{
    self as raftpb, ConfChange, ConfChangeSingle, ConfChangeV2, DecodeError, Entry, EntryType, Message,
    MessageType, RaftLimits,
};

use crate::error::StepError;
use crate::{Raft, Role};

impl Raft {
    /// Proposes an entry, forwarding it to the leader if necessary. The entry is committed once it appears in
    /// [`Ready::committed`], but it may be lost before then.
    ///
    /// [`Ready::committed`]: crate::Ready::committed
    ///
    /// # Errors
    ///
    /// Returns [`StepError::ProposalDropped`] if no leader is currently accepting proposals.
    pub fn propose(&mut self, data: Bytes) -> Result<(), StepError> {
        self.propose_all(vec![Entry { data, ..Entry::default() }])
    }

    /// Proposes a batch of entries of any type, which costs little more than proposing one. The leader
    /// accepts all or none of them, and ignores their terms and indexes.
    ///
    /// # Errors
    ///
    /// Returns [`StepError`] if the entries were rejected.
    pub fn propose_all(&mut self, entries: Vec<Entry>) -> Result<(), StepError> {
        let from = self.config.id;
        let proposal = Message { msg_type: MessageType::Prop.into(), from, entries, ..Message::default() };
        self.handle_message(proposal)
    }

    /// Proposes a configuration change. Once its entry is committed, the application passes it to
    /// [`apply_change`](Self::apply_change).
    ///
    /// A leader accepts one change at a time. It appends an empty entry instead if the previous change hasn't
    /// been applied yet, or if the change breaks the rules for joint configurations.
    ///
    /// # Errors
    ///
    /// Returns [`StepError::ProposalDropped`] if no leader is currently accepting proposals.
    pub fn propose_change(&mut self, change: &ConfChangeV2) -> Result<(), StepError> {
        let mut data = BytesMut::new();
        raftpb::encode(change, &mut data);
        let entry_type = EntryType::ConfChangeV2.into();
        self.propose_all(vec![Entry { entry_type, data: data.freeze(), ..Entry::default() }])
    }

    pub(crate) fn handle_proposal(&mut self, proposal: Message) -> Result<(), StepError> {
        match self.role {
            Role::Leader => self.append_proposal(proposal.entries),
            Role::Follower if self.leader != MemberId::NONE && self.config.forwards_proposals => {
                // The application may build a proposal message itself and leave the sender unset.
                let from = if proposal.from == 0 { self.config.id } else { proposal.from };
                self.send(Message { to: self.leader.0, from, term: 0, ..proposal });
                Ok(())
            }
            _ => Err(StepError::ProposalDropped),
        }
    }

    fn append_proposal(&mut self, mut entries: Vec<Entry>) -> Result<(), StepError> {
        // A leader that was removed or is transferring leadership finishes pending work but accepts nothing
        // new.
        if !self.members.contains(self.id()) || self.transferee != MemberId::NONE {
            return Err(StepError::ProposalDropped);
        }

        for (index, entry) in (self.log.last_index() + 1..).zip(&mut entries) {
            if let Some(change) = change_in(entry)? {
                let is_pending = self.change_index > self.applying.applied();
                // Only an empty change leaves a joint configuration, and it does nothing else.
                let is_misplaced = self.configuration.is_joint() != change.changes.is_empty();
                if is_pending || is_misplaced {
                    *entry = Entry::default();
                } else {
                    self.change_index = index;
                }
            }
        }

        if !self.append_own(entries) {
            return Err(StepError::ProposalDropped);
        }
        self.broadcast_append();
        Ok(())
    }

    /// Proposes leaving an auto-leave joint configuration once this leader has applied it.
    pub(crate) fn leave_joint_if_due(&mut self) {
        let is_due = self.configuration.state().auto_leave && self.applying.applied() >= self.change_index;
        if is_due && self.role == Role::Leader {
            let entry = Entry { entry_type: EntryType::ConfChangeV2.into(), ..Entry::default() };
            // If the proposal is dropped, the leader retries the next time it applies entries.
            self.append_proposal(vec![entry]).ok();
        }
    }
}

/// Decodes an entry's configuration change, normalized to the V2 form. Returns `None` for an application
/// entry.
///
/// # Errors
///
/// Returns [`DecodeError`] if the change is malformed. A leader never accepts such an entry.
pub fn change_in(entry: &Entry) -> Result<Option<ConfChangeV2>, DecodeError> {
    match entry.entry_type() {
        Ok(EntryType::ConfChange) => {
            let change: ConfChange = raftpb::decode(&entry.data, &RaftLimits::DEFAULT)?;
            let step = ConfChangeSingle { change_type: change.change_type, node_id: change.node_id };
            Ok(Some(ConfChangeV2 { changes: vec![step], context: change.context, ..ConfChangeV2::default() }))
        }
        Ok(EntryType::ConfChangeV2) => raftpb::decode(&entry.data, &RaftLimits::DEFAULT).map(Some),
        Ok(EntryType::Normal) | Err(_) => Ok(None),
    }
}
