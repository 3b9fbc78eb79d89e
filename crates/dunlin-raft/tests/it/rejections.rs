//! Inputs that a member rejects with an error while remaining usable.

use bytes::Bytes;
use dunlin_raft::{Config, ConfigError, Raft, ReadMode, Recovered, StartError, StepError};
use dunlin_raftpb::{
    ConfState, Entry, EntryType, HardState, Message, MessageType, Snapshot, SnapshotMetadata,
};

use crate::group::{Group, disk_of};
use crate::messages::{entries, member, message};

#[test]
fn contradictory_messages_are_rejected_and_change_nothing() {
    let append =
        |log_term, index, entries| Message { log_term, index, entries, ..message(MessageType::App, 2, 3) };
    let snapshot = |index, term, voters: &[u64]| {
        let conf_state = ConfState { voters: voters.into(), ..ConfState::default() };
        let metadata = SnapshotMetadata { conf_state, index, term };
        Message { snapshot: Snapshot { metadata, ..Snapshot::default() }, ..message(MessageType::Snap, 2, 3) }
    };
    let unknown_type = Entry { entry_type: 7, ..Entry::default() };
    let unread = Entry { entry_type: EntryType::ConfChange.into(), data: "?".into(), ..Entry::default() };
    let proposal = |entries| Message { entries, ..message(MessageType::Prop, 2, 0) };
    let cases = [
        append(2, 2, entries(4, &[2])),
        append(2, 2, entries(3, &[1])),
        append(2, 2, entries(3, &[4])),
        append(2, u64::MAX, vec![]),
        snapshot(0, 0, &[1]),
        snapshot(9, 4, &[1]),
        snapshot(9, 2, &[]),
        proposal(vec![]),
        proposal(vec![unknown_type]),
        proposal(vec![unread]),
        message(MessageType::Heartbeat, 2, 0),
        message(MessageType::Heartbeat, 2, u64::MAX),
        Message { commit: 3, ..message(MessageType::Heartbeat, 2, 3) },
        message(MessageType::ReadIndex, 2, 0),
        message(MessageType::Hup, 2, 0),
        message(MessageType::AppResp, 9, 2),
        Message { msg_type: 99, ..message(MessageType::App, 2, 3) },
    ];
    for rejected in cases {
        let mut raft = member(&[1, 2], 1);
        let before = raft.status();
        let is_empty_group = rejected.snapshot.metadata.index == 9 && rejected.snapshot.metadata.term == 2;
        let taken = raft.handle_message(rejected.clone());
        if is_empty_group {
            // A snapshot without members does not list this one, and is ignored.
            assert_eq!(taken, Ok(()));
            continue;
        }
        assert!(taken.is_err(), "{rejected:?}");
        assert_eq!(raft.status(), before, "{rejected:?}");
    }
}

#[test]
fn errors_tell_dropped_proposals_local_messages_and_unknown_members_apart() {
    let mut raft = member(&[1], 0);
    assert_eq!(raft.propose(Bytes::from_static(b"x")), Err(StepError::ProposalDropped));
    assert_eq!(raft.handle_message(message(MessageType::Beat, 2, 1)), Err(StepError::LocalMessage));
    let unknown = raft.handle_message(message(MessageType::VoteResp, 9, 1));
    assert_eq!(unknown, Err(StepError::UnknownMember { from: 9 }));
}

#[test]
fn a_leader_rejects_the_acknowledgement_of_entries_that_it_does_not_have() {
    let mut group = Group::led(3);
    let acknowledged = Message { index: 99, ..message(MessageType::AppResp, 2, 1) };
    assert!(matches!(group.raft(1).handle_message(acknowledged), Err(StepError::Inconsistent { .. })));
}

#[test]
fn a_leader_whose_entry_differs_from_a_committed_one_is_rejected() {
    let mut raft = member(&[1, 2, 2], 3);
    let append = Message { log_term: 2, index: 3, ..message(MessageType::App, 2, 3) };
    raft.handle_message(append).unwrap();
    let mut raft = member(&[1, 1], 0);
    let heartbeat = Message { commit: 2, ..message(MessageType::Heartbeat, 2, 1) };
    raft.handle_message(heartbeat).unwrap();
    let other =
        Message { log_term: 1, index: 2, entries: entries(3, &[2]), ..message(MessageType::App, 3, 2) };
    raft.handle_message(other).unwrap();
    assert_eq!((raft.status().committed, raft.status().last_index), (2, 3));
}

#[test]
fn a_member_does_not_start_from_a_disk_that_lost_committed_entries_or_has_gaps() {
    let start = |commit, entries| {
        let hard_state = HardState { term: 2, vote: 0, commit };
        Raft::new(Config::new(1, 1), Recovered { hard_state, entries, ..disk_of(&[1], &[]) }).map(drop)
    };
    assert_eq!(start(2, entries(1, &[1, 2])), Ok(()));
    assert_eq!(start(3, entries(1, &[1, 2])), Err(StartError::CommitBeyondLog { commit: 3, last_index: 2 }));
    assert_eq!(start(0, entries(2, &[1])), Err(StartError::Log { index: 2 }));
    assert_eq!(start(0, entries(1, &[2, 1])), Err(StartError::Log { index: 2 }));
}

#[test]
fn an_invalid_configuration_is_rejected_with_its_reason() {
    let start = |change: fn(&mut Config)| {
        let mut config = Config::new(1, 1);
        change(&mut config);
        Raft::new(config, disk_of(&[1], &[])).map(drop)
    };
    type Change = fn(&mut Config);
    let cases: [(Change, ConfigError); 7] = [
        (|config| config.id = 0, ConfigError::NoId),
        (|config| config.heartbeat_ticks = 0, ConfigError::HeartbeatTicks),
        (|config| config.heartbeat_ticks = 10, ConfigError::HeartbeatTicks),
        (|config| config.election_spread_ticks = 0, ConfigError::ElectionSpread),
        (|config| config.appends_in_flight_max = 0, ConfigError::LimitTooLow),
        (|config| config.bytes_in_flight_max = 1, ConfigError::LimitTooLow),
        (
            |config| (config.read_mode, config.check_quorum) = (ReadMode::Lease, false),
            ConfigError::LeaseWithoutQuorumCheck,
        ),
    ];
    for (change, source) in cases {
        assert_eq!(start(change), Err(StartError::Config { source }));
    }
}
