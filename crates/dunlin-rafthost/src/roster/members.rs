//! Members of the Raft group with their names and URLs, and the IDs of removed members. The Raft core knows
//! only the IDs.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use dunlin_ids::MemberId;
use dunlin_rafthttp::raftpb::{ConfChangeSingle, ConfChangeType, ConfChangeV2};
use prost::Message;

use super::identity::AddContext;

/// A member of the Raft group. Also used as the context of a membership change.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Member {
    /// The member's ID, which is never reused.
    #[prost(uint64, tag = "1")]
    pub id: u64,
    /// Name for operators.
    #[prost(string, tag = "2")]
    pub name: String,
    /// URLs at which other members reach it.
    #[prost(string, repeated, tag = "3")]
    pub urls: Vec<String>,
    /// Whether it is a non-voting learner.
    #[prost(bool, tag = "4")]
    pub is_learner: bool,
    /// Whether the leader should promote the learner as soon as it has nearly caught up.
    #[prost(bool, tag = "5")]
    pub wants_vote: bool,
}

/// Why a membership change could not be proposed or applied.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum MemberError {
    /// The member was removed. Its ID cannot be reused.
    #[error("member {id:x} was removed")]
    Removed {
        /// ID of the member.
        id: u64,
    },
    /// The member does not exist.
    #[error("member {id:x} does not exist")]
    Unknown {
        /// ID of the member.
        id: u64,
    },
    /// The member was already replaced, and its successor has started.
    #[error(
        "member {id} was replaced by member {successor}, which has started; to replace that one, use its ID"
    )]
    Replaced {
        /// ID of the replaced member.
        id: u64,
        /// ID of its successor.
        successor: u64,
    },
    /// The member was removed without a successor, so its URLs are no longer known.
    #[error("member {id} was already removed; specify its successor's URL")]
    NoUrl {
        /// ID of the removed member.
        id: u64,
    },
    /// This version doesn't recognize the change type.
    #[error("unknown membership change type {change_type}")]
    UnknownChange {
        /// The type.
        change_type: i32,
    },
    /// A change that adds a new member has found its ID in use.
    #[error("member {id:x} already exists")]
    Exists {
        /// ID of the member.
        id: u64,
    },
}

/// Current and removed members.
#[derive(Debug, Clone, Default)]
pub(super) struct Members {
    members: BTreeMap<MemberId, Member>,
    removed: BTreeSet<MemberId>,
}

impl Member {
    /// Encodes the context of a change that adds this member. The leader rejects it if the ID is in use by
    /// then.
    #[must_use]
    pub fn to_context_if_new(&self) -> Bytes {
        [self.encode_to_vec(), AddContext { is_new: true, place: 0 }.encode_to_vec()].concat().into()
    }

    /// Decodes a change's context: either a [`Member`], or a bare URL as written by etcd's `raftexample`.
    fn of_context(id: MemberId, context: &Bytes) -> Self {
        let is_url = context.starts_with(b"http://") || context.starts_with(b"https://");
        let stated = if is_url { None } else { Self::decode(context.clone()).ok() };
        let url = || std::str::from_utf8(context).ok().filter(|_| is_url).map(str::to_owned);
        let stated = stated.unwrap_or_else(|| Self { urls: url().into_iter().collect(), ..Self::default() });
        Self { id: id.0, ..stated }
    }
}

impl Members {
    /// Checks whether a change may be proposed.
    pub(super) fn check(&self, change: &ConfChangeV2) -> Result<(), MemberError> {
        for step in &change.changes {
            let id = step.node_id;
            let change_type = known(step)?;
            let is_there = self.members.contains_key(&MemberId(id));
            match change_type {
                _ if self.removed.contains(&MemberId(id)) => return Err(MemberError::Removed { id }),
                ConfChangeType::RemoveNode | ConfChangeType::UpdateNode if !is_there => {
                    return Err(MemberError::Unknown { id });
                }
                ConfChangeType::AddLearnerNode if is_there && AddContext::of(change).is_for_new_id() => {
                    return Err(MemberError::Exists { id });
                }
                _ => {}
            }
        }
        Ok(())
    }

    /// Applies a committed change, valid or not, since other implementations of Raft apply it as well.
    /// Returns whether it changes the Raft configuration.
    pub(super) fn apply(&mut self, change: &ConfChangeV2) -> Result<bool, MemberError> {
        let steps: Vec<_> = change
            .changes
            .iter()
            .map(|step| Ok((known(step)?, MemberId(step.node_id))))
            .collect::<Result<_, _>>()?;
        // An empty change exits a joint configuration, and only affects Raft.
        let is_rafts = steps.is_empty()
            || steps.iter().any(|(change_type, _)| *change_type != ConfChangeType::UpdateNode);
        for (change_type, id) in steps {
            self.apply_step(change_type, id, &change.context);
        }
        Ok(is_rafts)
    }

    fn apply_step(&mut self, change_type: ConfChangeType, id: MemberId, context: &Bytes) {
        let known = self.members.remove(&id);

        match change_type {
            ConfChangeType::AddNode | ConfChangeType::AddLearnerNode => {
                let is_learner = change_type == ConfChangeType::AddLearnerNode;
                // An existing member keeps its name and URLs if the change does not contain new ones.
                let known = known.filter(|_| context.is_empty());
                let member = known.unwrap_or_else(|| Member::of_context(id, context));
                self.removed.remove(&id);
                self.members.insert(id, Member { is_learner, ..member });
            }
            ConfChangeType::UpdateNode => {
                if let Some(Member { is_learner, .. }) = known {
                    self.members.insert(id, Member { is_learner, ..Member::of_context(id, context) });
                }
            }
            ConfChangeType::RemoveNode => {
                self.removed.insert(id);
            }
        }
    }

    pub(super) fn restore(&mut self, member: Member) {
        self.members.insert(MemberId(member.id), member);
    }

    pub(super) fn restore_removed(&mut self, id: MemberId) {
        self.removed.insert(id);
    }

    pub(super) fn get(&self, id: MemberId) -> Option<&Member> {
        self.members.get(&id)
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = &Member> {
        self.members.values()
    }

    pub(super) fn is_removed(&self, id: MemberId) -> bool {
        self.removed.contains(&id)
    }

    pub(super) fn removed(&self) -> impl Iterator<Item = MemberId> + '_ {
        self.removed.iter().copied()
    }
}

fn known(step: &ConfChangeSingle) -> Result<ConfChangeType, MemberError> {
    step.change_type().map_err(|_| MemberError::UnknownChange { change_type: step.change_type })
}
