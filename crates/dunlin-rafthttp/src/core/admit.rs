//! Decides which received messages may reach Raft.
//!
//! Raft trusts the members of its group: etcd's implementation crashes the process when a heartbeat commits
//! entries that a follower lacks, or when a leader receives an empty proposal. Each message is therefore
//! first validated against this member's state, a [`LocalView`]. Messages that etcd accepts and then drops
//! yield [`Admission::Ignore`], and messages that no correct member would send yield an [`AdmitError`]. See
//! section "What a node takes" of `crates/dunlin-rafthttp/docs/protocol.md` in the repository.
//!
//! Size limits are enforced by the codecs, not here.
//!
//! - `admit/content.rs`: the rules for each message type. `admit/configuration.rs`: the configuration in a
//!   snapshot.
//! - `admit/rejection.rs`: [`AdmitError`].
//!
//! Invariants: a delivered message has a known type and is addressed to this member; its numbers leave room
//! for arithmetic; nothing in it is known to make a Raft implementation panic; only messages of type `Snap`
//! contain a snapshot.

mod configuration;
mod content;
mod rejection;
#[cfg(test)]
mod tests;

use std::collections::BTreeSet;
use std::fmt;

pub use self::configuration::ConfigurationError;
pub use self::rejection::AdmitError;
use super::MemberId;
use crate::raftpb::{LogIndex, Message, MessageType, Snapshot, Term};

/// Which unknown peers may send leader and candidate messages.
///
/// A member learns the configuration from its log, so a lagging member doesn't know about recent additions.
/// If a new member is the leader, or needs the lagging one's vote, the group can't make progress without its
/// messages. Raft therefore doesn't check membership for them.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum UnknownPeers {
    /// Any peer, as in etcd. Use this if members don't advertise their URLs, as in etcd's example program.
    Any,
    /// Only those in [`LocalView::joining`]. Use this if members advertise their URLs, which is how a new
    /// member enters that set.
    Announced,
}

/// This member's view of itself and the group when it receives a message.
///
/// Responses are checked against it, so it must be at least as recent as every message that this member has
/// sent.
#[derive(Debug, Clone, Copy)]
pub struct LocalView<'a> {
    /// This member.
    pub me: MemberId,
    /// The authenticated, or at least claimed, ID of the member at the other end of the connection. The
    /// message's author is a separate field.
    pub sender: MemberId,
    /// The current voters and learners, as applied from the log. Empty until this member has joined.
    pub members: &'a BTreeSet<MemberId>,
    /// Peers that are accepted before they become members, because they have advertised their URLs or are
    /// about to be added.
    pub joining: &'a BTreeSet<MemberId>,
    /// Removed members.
    pub removed: &'a BTreeSet<MemberId>,
    /// Which unknown peers may send leader and candidate messages.
    pub unknown_peers: UnknownPeers,
    /// Current term of this member.
    pub term: Term,
    /// Last index of this member's log.
    pub last_index: LogIndex,
}

/// What to do with a message that was not rejected. The sender receives the same response either way.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Admission {
    /// Pass the message to Raft, with the changes that [`admit`] has made.
    Deliver,
    /// Drop the message.
    Ignore(Ignored),
}

/// Why a message is dropped without returning an error to its sender.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
#[non_exhaustive]
pub enum Ignored {
    /// The type is unknown. Newer peers may send it for members that understand it.
    UnknownType,
    /// The type is for local use only.
    LocalType,
    /// It is a connection-level heartbeat, not a Raft one.
    LinkHeartbeat,
    /// It claims to be from this member.
    FromMyself,
    /// It is an unsolicited response from a non-member.
    ResponseFromUnknownPeer,
    /// It acknowledges entries that this member does not have. That is possible after a restart, but useless.
    ResponseBeyondLog,
    /// It requests a leadership transfer in a different term.
    TransferOfOtherTerm,
    /// The configuration in the snapshot does not contain this member, so Raft would ignore it.
    SnapshotWithoutUs,
}

impl Ignored {
    /// Returns a label for metrics.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::UnknownType => "unknown_type",
            Self::LocalType => "local_type",
            Self::LinkHeartbeat => "link_heartbeat",
            Self::FromMyself => "from_myself",
            Self::ResponseFromUnknownPeer => "answer_of_stranger",
            Self::ResponseBeyondLog => "answer_beyond_log",
            Self::TransferOfOtherTerm => "transfer_of_other_term",
            Self::SnapshotWithoutUs => "snapshot_without_us",
        }
    }
}

impl fmt::Display for Ignored {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

/// Validates a received message, and strips the fields that Raft must not see: a meaningless snapshot, and
/// the term of a leadership transfer request. See sections "What a node takes" and "Messages".
///
/// ```
/// use std::collections::BTreeSet;
///
/// use dunlin_rafthttp::{Admission, Ignored, LocalView, MemberId, AdmitError, UnknownPeers, admit};
/// use dunlin_rafthttp::raftpb::{Message, MessageType};
///
/// let (members, none) = (BTreeSet::from([MemberId(1), MemberId(2)]), BTreeSet::new());
/// let view = LocalView {
///     me: MemberId(1),
///     sender: MemberId(2),
///     members: &members,
///     joining: &none,
///     removed: &none,
///     unknown_peers: UnknownPeers::Announced,
///     term: 4,
///     last_index: 100,
/// };
/// let heartbeat = |commit| Message {
///     msg_type: MessageType::Heartbeat.into(),
///     from: 2,
///     to: 1,
///     term: 4,
///     commit,
///     ..Message::default()
/// };
/// assert_eq!(admit(&view, &mut heartbeat(100)), Ok(Admission::Deliver));
/// assert_eq!(admit(&view, &mut heartbeat(101)), Err(AdmitError::CommitBeyondLog { commit: 101, last_index: 100 }));
/// let mut hup = Message { from: 2, to: 1, ..Message::default() };
/// assert_eq!(admit(&view, &mut hup), Ok(Admission::Ignore(Ignored::LocalType)));
/// ```
///
/// # Errors
///
/// Returns an [`AdmitError`] for the first thing that no correct member would send. Respond with
/// [`AdmitError::status`].
pub fn admit(view: &LocalView<'_>, message: &mut Message) -> Result<Admission, AdmitError> {
    let Ok(msg_type) = message.msg_type() else { return Ok(Admission::Ignore(Ignored::UnknownType)) };
    if let Some(ignored) = check_envelope(view, message, msg_type)? {
        return Ok(Admission::Ignore(ignored));
    }

    check_term(view, message, msg_type)?;
    if let Some(ignored) = content::check(view, message, msg_type)? {
        return Ok(Admission::Ignore(ignored));
    }

    if msg_type != MessageType::Snap {
        message.snapshot = Snapshot::default();
    }
    if msg_type == MessageType::TransferLeader {
        // The term has been checked. If it stayed set, a follower forwarding the request would panic, both in
        // etcd and in the `raft` crate.
        message.term = 0;
    }
    Ok(Admission::Deliver)
}

/// Checks a message's type, author and recipient.
fn check_envelope(
    view: &LocalView<'_>,
    message: &Message,
    msg_type: MessageType,
) -> Result<Option<Ignored>, AdmitError> {
    if msg_type.is_local() {
        return Ok(Some(Ignored::LocalType));
    }
    if message.is_link_heartbeat() {
        return Ok(Some(Ignored::LinkHeartbeat));
    }

    if message.to != view.me.0 {
        return Err(AdmitError::NotForMe { to: MemberId(message.to) });
    }

    let from = MemberId(message.from);
    if from.0 == 0 {
        return Err(AdmitError::NoSender { msg_type });
    }
    if from == view.me {
        // In a leadership transfer request, the author field holds the target, which may be this member.
        return Ok(Some(Ignored::FromMyself));
    }
    if view.removed.contains(&from) {
        return Err(AdmitError::Removed { from });
    }

    check_sender(view, from, msg_type)?;
    if view.members.contains(&from) {
        return Ok(None);
    }
    check_unknown_peer(view, from, msg_type)
}

/// Checks that the author sent the message itself, unless it is of a type that followers forward to the
/// leader.
fn check_sender(view: &LocalView<'_>, from: MemberId, msg_type: MessageType) -> Result<(), AdmitError> {
    let LocalView { sender, members, .. } = *view;
    if from == sender {
        return Ok(());
    }
    match msg_type {
        MessageType::Prop | MessageType::ReadIndex | MessageType::TransferLeader
            if members.contains(&sender) =>
        {
            Ok(())
        }
        MessageType::Prop | MessageType::ReadIndex | MessageType::TransferLeader => {
            Err(AdmitError::UnknownPeer { from: sender, msg_type })
        }
        _ => Err(AdmitError::InAnothersName { from, sender }),
    }
}

/// Checks whether a non-member may send this message.
fn check_unknown_peer(
    view: &LocalView<'_>,
    from: MemberId,
    msg_type: MessageType,
) -> Result<Option<Ignored>, AdmitError> {
    let is_joining = view.joining.contains(&from);
    let is_allowed = match msg_type {
        // This may be a leader or candidate that we don't know yet. A member that hasn't joined knows no
        // others. It learns the configuration from entries, snapshots and heartbeats, and its vote may be
        // needed, as when a group grows from one member to two.
        MessageType::App
        | MessageType::Heartbeat
        | MessageType::Snap
        | MessageType::Vote
        | MessageType::PreVote => {
            is_joining || view.members.is_empty() || view.unknown_peers == UnknownPeers::Any
        }
        // A new member may have applied its own addition before this member has.
        MessageType::AppResp | MessageType::HeartbeatResp if is_joining => true,
        MessageType::Prop | MessageType::ReadIndex => is_joining,
        // This member has not sent it a request, and its vote does not count.
        MessageType::AppResp
        | MessageType::HeartbeatResp
        | MessageType::VoteResp
        | MessageType::PreVoteResp
        | MessageType::ReadIndexResp => return Ok(Some(Ignored::ResponseFromUnknownPeer)),
        // Only up-to-date members start elections and leadership transfers, and they all know each other.
        _ => false,
    };

    if is_allowed { Ok(None) } else { Err(AdmitError::UnknownPeer { from, msg_type }) }
}

fn check_term(view: &LocalView<'_>, message: &Message, msg_type: MessageType) -> Result<(), AdmitError> {
    let Message { term, .. } = *message;
    // Forwarded messages must have no term. Otherwise a follower would panic when forwarding one again, and a
    // higher term would make the leader step down.
    if matches!(msg_type, MessageType::Prop | MessageType::ReadIndex) {
        return if term == 0 { Ok(()) } else { Err(AdmitError::UnexpectedTerm { msg_type, term }) };
    }
    if term == 0 {
        return Err(AdmitError::NoTerm { msg_type });
    }
    if term.saturating_sub(view.term) > crate::limits::TERM_JUMP_MAX {
        return Err(AdmitError::TermJump { term, local_term: view.term });
    }
    Ok(())
}
