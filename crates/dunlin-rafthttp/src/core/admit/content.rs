//! Validates the content of each message type. The author and term have already been checked.

use super::{AdmitError, Ignored, LocalView, configuration};
use crate::limits::{COMMIT_JUMP_MAX, INDEX_MAX, RaftLimits};
use crate::raftpb::{self, ConfChange, ConfChangeV2, Entry, EntryType, LogIndex, Message, MessageType};

/// Checks everything except the envelope.
pub(super) fn check(
    view: &LocalView<'_>,
    message: &Message,
    msg_type: MessageType,
) -> Result<Option<Ignored>, AdmitError> {
    for index in [message.index, message.commit, message.reject_hint] {
        check_index(index)?;
    }
    for (position, entry) in message.entries.iter().enumerate() {
        entry.entry_type().map_err(|source| AdmitError::EntryType { position, source })?;
    }

    match msg_type {
        MessageType::App => check_append(message).map(|()| None),
        MessageType::Prop => check_proposal(message).map(|()| None),
        MessageType::Snap => check_snapshot(view, message),
        MessageType::Heartbeat if message.commit > view.last_index => {
            // etcd's Raft implementation would panic.
            Err(AdmitError::CommitBeyondLog { commit: message.commit, last_index: view.last_index })
        }
        // Raft would assume that the author has these entries, and continue from there. Our log may have been
        // longer in a previous term, but Raft ignores responses from those. A rejection's hint has no upper
        // bound, because the follower's log may be longer and etcd 3.4 sends its last index.
        MessageType::AppResp
            if !message.reject && message.term >= view.term && message.index > view.last_index =>
        {
            Ok(Some(Ignored::ResponseBeyondLog))
        }
        // The context is the data of the only entry, which implementations read without checking that it
        // exists.
        MessageType::ReadIndex | MessageType::ReadIndexResp if message.entries.len() != 1 => {
            Err(AdmitError::EntryCount { msg_type, entries: message.entries.len() })
        }
        MessageType::TransferLeader if message.term != view.term => Ok(Some(Ignored::TransferOfOtherTerm)),
        _ => Ok(None),
    }
}

fn check_index(index: LogIndex) -> Result<(), AdmitError> {
    if index > INDEX_MAX { Err(AdmitError::IndexTooLarge { index }) } else { Ok(()) }
}

/// Checks that the entries follow a valid position with no gaps, and that their terms never decrease.
fn check_append(message: &Message) -> Result<(), AdmitError> {
    let Message { term, index, log_term, commit, .. } = *message;
    // A log returns term 0 for an index past its end, so term 0 would match there.
    if (index == 0) != (log_term == 0) || log_term > term {
        return Err(AdmitError::Place { term, index, log_term });
    }

    // Neither value is anywhere near overflowing.
    let index_last = index.saturating_add(message.entries.len() as u64);
    check_index(index_last)?;
    if commit.saturating_sub(index_last) > COMMIT_JUMP_MAX {
        return Err(AdmitError::CommitJump { commit, index_last });
    }

    let mut expected = index;
    let mut term_min = log_term.max(1);
    for (position, entry) in message.entries.iter().enumerate() {
        expected = expected.saturating_add(1);
        if entry.index != expected {
            return Err(AdmitError::EntryIndex { position, index: entry.index, expected });
        }
        if entry.term < term_min || entry.term > term {
            return Err(AdmitError::EntryTerm { position, term: entry.term, term_min, term_max: term });
        }
        term_min = entry.term;
    }
    Ok(())
}

/// Checks that there are entries, and that configuration changes can be decoded. The leader assigns terms and
/// indexes, so those in the message are ignored. Changes in an append are not checked: they are part of the
/// group's log, and a member that rejected them could never continue.
fn check_proposal(message: &Message) -> Result<(), AdmitError> {
    if message.entries.is_empty() {
        return Err(AdmitError::EntryCount { msg_type: MessageType::Prop, entries: 0 });
    }
    message.entries.iter().enumerate().try_for_each(|(position, entry)| check_change(position, entry))
}

fn check_change(position: usize, entry: &Entry) -> Result<(), AdmitError> {
    let unread = |source| AdmitError::Change { position, source };
    let unknown = |source| AdmitError::ChangeType { position, source };
    match entry.entry_type() {
        Ok(EntryType::ConfChange) => {
            let change: ConfChange = raftpb::decode(&entry.data, &RaftLimits::DEFAULT).map_err(unread)?;
            change.change_type().map_err(unknown)?;
        }
        Ok(EntryType::ConfChangeV2) => {
            let change: ConfChangeV2 = raftpb::decode(&entry.data, &RaftLimits::DEFAULT).map_err(unread)?;
            change.transition().map_err(unknown)?;
            change.changes.iter().try_for_each(|step| step.change_type().map(drop)).map_err(unknown)?;
        }
        Ok(EntryType::Normal) => {}
        Err(source) => return Err(AdmitError::EntryType { position, source }),
    }
    Ok(())
}

/// Checks the position and the configuration of a snapshot, and that it contains this member. Raft itself
/// handles snapshots that are older than the log.
fn check_snapshot(view: &LocalView<'_>, message: &Message) -> Result<Option<Ignored>, AdmitError> {
    let metadata = &message.snapshot.metadata;
    let term = message.term;
    let index = metadata.index;
    let snapshot_term = metadata.term;
    check_index(index)?;
    if index == 0 || snapshot_term == 0 || snapshot_term > term {
        return Err(AdmitError::SnapshotPlace { term, index, snapshot_term });
    }
    configuration::check(&metadata.conf_state).map_err(|source| AdmitError::Configuration { source })?;
    let is_for_us = configuration::has_member(&metadata.conf_state, view.me);
    Ok(if is_for_us { None } else { Some(Ignored::SnapshotWithoutUs) })
}
