//! How a single member responds to individual messages.

use dunlin_raft::{Config, Raft, Recovered, Role};
use dunlin_raftpb::{Entry, HardState, Message, MessageType};

use crate::group::disk_of;

pub(crate) fn message(msg_type: MessageType, from: u64, term: u64) -> Message {
    Message { msg_type: msg_type.into(), from, to: 1, term, ..Message::default() }
}

pub(crate) fn entries(first: u64, terms: &[u64]) -> Vec<Entry> {
    (first..).zip(terms).map(|(index, term)| Entry { term: *term, index, ..Entry::default() }).collect()
}

/// Creates member 1 of three, whose log has the given terms. Its current term is the last of them.
pub(crate) fn member(terms: &[u64], commit: u64) -> Raft {
    let term = terms.last().copied().unwrap_or(0);
    let hard_state = HardState { term, vote: 0, commit };
    let disk = Recovered { hard_state, entries: entries(1, terms), ..disk_of(&[1, 2, 3], &[]) };
    Raft::new(Config::new(1, 1), disk).unwrap()
}

/// Returns everything that a member sends once its writes complete.
pub(crate) fn responses(raft: &mut Raft) -> Vec<Message> {
    let mut sent = Vec::new();
    while let Some(ready) = raft.poll() {
        sent.extend(ready.messages);
        sent.extend(ready.write.into_iter().flat_map(|write| write.messages));
        raft.handle_written(ready.number);
    }
    sent
}

fn response(raft: &mut Raft, message: Message) -> Option<Message> {
    raft.handle_message(message).unwrap();
    let mut responses = responses(raft);
    assert!(responses.len() <= 1, "{responses:?}");
    responses.pop()
}

#[test]
fn a_forwarded_proposal_names_its_sender() {
    let mut raft = member(&[1], 1);
    raft.handle_message(message(MessageType::Heartbeat, 2, 1)).unwrap();
    responses(&mut raft);
    // One local proposal, and one from member 3, which mistook this member for the leader.
    for (from, sender) in [(0, 1), (3, 3)] {
        let proposal = Message { entries: vec![Entry::default()], ..message(MessageType::Prop, from, 0) };
        let forwarded = response(&mut raft, proposal).unwrap();
        assert_eq!((forwarded.from, forwarded.to), (sender, 2));
    }
}

#[test]
fn a_vote_goes_to_one_candidate_of_a_term_whose_log_is_up_to_date() {
    // The log ends at index 2 of term 2. (term, log term, index, vote before, granted)
    let cases = [
        (3, 2, 2, 0, true),
        (3, 2, 3, 0, true),
        (3, 3, 1, 0, true),
        (3, 2, 1, 0, false),
        (3, 1, 9, 0, false),
        (2, 2, 2, 2, true),
        (2, 2, 2, 3, false),
    ];
    for (term, log_term, index, vote, is_granted) in cases {
        let hard_state = HardState { term: 2, vote, commit: 0 };
        let disk = Recovered { hard_state, entries: entries(1, &[1, 2]), ..disk_of(&[1, 2, 3], &[]) };
        let mut raft = Raft::new(Config::new(1, 1), disk).unwrap();
        let request = Message { log_term, index, ..message(MessageType::Vote, 2, term) };
        let response = response(&mut raft, request).unwrap();
        assert!(response.is(MessageType::VoteResp) && response.term == term);
        assert_eq!(response.reject, !is_granted, "term {term}, log {log_term}/{index}, voted for {vote}");
        assert_eq!(
            raft.status().vote,
            if is_granted {
                2
            } else if term == 2 {
                vote
            } else {
                0
            }
        );
    }
}

#[test]
fn a_pre_vote_changes_neither_term_nor_vote() {
    let mut raft = member(&[1, 2], 0);
    let request = |term, index| Message { log_term: 2, index, ..message(MessageType::PreVote, 2, term) };
    let granted = response(&mut raft, request(9, 2)).unwrap();
    assert_eq!((granted.msg_type(), granted.term, granted.reject), (Ok(MessageType::PreVoteResp), 9, false));
    let rejected = response(&mut raft, request(9, 1)).unwrap();
    assert_eq!((rejected.term, rejected.reject), (2, true), "the candidate learns the current term");
    assert_eq!((raft.status().term, raft.status().vote), (2, 0));
}

#[test]
fn members_with_a_leader_ignore_candidates_unless_it_hands_over() {
    let mut raft = member(&[1], 0);
    response(&mut raft, message(MessageType::Heartbeat, 3, 1)).unwrap();
    let request = |msg_type| Message { log_term: 1, index: 1, ..message(msg_type, 2, 2) };
    for msg_type in [MessageType::Vote, MessageType::PreVote] {
        assert_eq!(response(&mut raft, request(msg_type)), None);
        assert_eq!((raft.status().term, raft.status().leader), (1, 3));
    }
    let handed_over = Message { context: "CampaignTransfer".into(), ..request(MessageType::Vote) };
    assert!(!response(&mut raft, handed_over).unwrap().reject);
}

#[test]
fn the_lease_of_a_leader_ends_after_the_shortest_election_timeout() {
    let mut raft = member(&[1], 0);
    response(&mut raft, message(MessageType::Heartbeat, 3, 1)).unwrap();
    (0..10).for_each(|_| raft.handle_tick());
    responses(&mut raft);
    let request = Message { log_term: 1, index: 1, ..message(MessageType::Vote, 2, 2) };
    assert!(!response(&mut raft, request).unwrap().reject);
}

#[test]
fn an_append_is_taken_where_it_continues_the_log_and_rejected_with_a_hint_elsewhere() {
    // The log's terms are 1, 2, 2. (log term, index, entry terms, leader's commit; acknowledged index,
    // commit)
    let taken = [
        (2, 2, vec![], 3, 2, 2),
        (0, 0, vec![1], 1, 1, 1),
        (2, 3, vec![2, 2], 3, 5, 3),
        (2, 3, vec![2], 4, 4, 4),
        (1, 1, vec![2], 9, 2, 2),
    ];
    for (log_term, index, terms, commit, acknowledged, committed) in taken {
        let mut raft = member(&[1, 2, 2], 0);
        let append = message(MessageType::App, 2, 2);
        let append = Message { log_term, index, entries: entries(index + 1, &terms), commit, ..append };
        let response = response(&mut raft, append).unwrap();
        assert_eq!((response.reject, response.index), (false, acknowledged));
        assert_eq!(raft.status().committed, committed);
    }
    // (log term, index; hint, its term)
    for (log_term, index, hint, hint_term) in [(3, 3, 3, 2), (2, 9, 3, 2), (1, 3, 1, 1)] {
        let mut raft = member(&[1, 2, 2], 0);
        let response =
            response(&mut raft, Message { log_term, index, ..message(MessageType::App, 2, 3) }).unwrap();
        assert_eq!((response.reject, response.index), (true, index));
        assert_eq!((response.reject_hint, response.log_term), (hint, hint_term));
    }
}

#[test]
fn an_append_from_before_the_commit_gets_the_commit() {
    let mut raft = member(&[1, 1, 1], 2);
    let append =
        Message { log_term: 1, index: 1, entries: entries(2, &[1]), ..message(MessageType::App, 2, 1) };
    assert_eq!(response(&mut raft, append).unwrap().index, 2);
}

#[test]
fn a_heartbeat_commits_what_the_leader_knows_this_member_to_have() {
    let mut raft = member(&[1, 1, 1], 2);
    for (commit, expected) in [(3, 3), (1, 3)] {
        let heartbeat = Message { commit, context: "read".into(), ..message(MessageType::Heartbeat, 2, 1) };
        let response = response(&mut raft, heartbeat).unwrap();
        assert_eq!(
            (response.msg_type(), &response.context[..]),
            (Ok(MessageType::HeartbeatResp), &b"read"[..])
        );
        assert_eq!(raft.status().committed, expected);
    }
}

#[test]
fn every_role_follows_a_higher_term() {
    for role in [Role::Follower, Role::PreCandidate, Role::Candidate, Role::Leader] {
        for (msg_type, leader) in
            [(MessageType::App, 2), (MessageType::Heartbeat, 2), (MessageType::AppResp, 0)]
        {
            let mut raft = member(&[1], 0);
            reach(&mut raft, role);
            let follow = Message { log_term: 1, index: 1, ..message(msg_type, 2, 9) };
            raft.handle_message(follow).unwrap();
            let status = raft.status();
            assert_eq!((status.role, status.term, status.vote), (Role::Follower, 9, 0), "{role:?}");
            assert_eq!(status.leader, leader);
        }
    }
}

/// Makes member 1 win an election.
pub(crate) fn lead(raft: &mut Raft) {
    reach(raft, Role::Leader);
}

/// Moves member 1 into `role`, using member 2's votes.
fn reach(raft: &mut Raft, role: Role) {
    if role == Role::Follower {
        return;
    }
    raft.campaign();
    responses(raft);
    for (msg_type, reached) in
        [(MessageType::PreVoteResp, Role::Candidate), (MessageType::VoteResp, Role::Leader)]
    {
        if raft.status().role != role {
            let term = raft.status().term + u64::from(reached == Role::Candidate);
            raft.handle_message(message(msg_type, 2, term)).unwrap();
            responses(raft);
        }
    }
    assert_eq!(raft.status().role, role);
}

#[test]
fn a_candidate_follows_a_leader_of_its_own_term() {
    for role in [Role::PreCandidate, Role::Candidate] {
        for msg_type in [MessageType::App, MessageType::Heartbeat] {
            let mut raft = member(&[1], 0);
            reach(&mut raft, role);
            let term = raft.status().term;
            raft.handle_message(Message { log_term: 1, index: 1, ..message(msg_type, 3, term) }).unwrap();
            assert_eq!((raft.status().role, raft.status().leader), (Role::Follower, 3));
        }
    }
}

#[test]
fn messages_of_earlier_terms_have_no_effect_but_may_tell_their_sender_the_current_one() {
    let cases = [
        (MessageType::App, Some((MessageType::AppResp, false))),
        (MessageType::Heartbeat, Some((MessageType::AppResp, false))),
        (MessageType::PreVote, Some((MessageType::PreVoteResp, true))),
        (MessageType::Vote, None),
        (MessageType::AppResp, None),
        (MessageType::VoteResp, None),
        (MessageType::TimeoutNow, None),
    ];
    for (msg_type, expected) in cases {
        let mut raft = member(&[1, 5], 0);
        let old = Message { log_term: 1, index: 1, entries: entries(2, &[2]), ..message(msg_type, 2, 4) };
        let response = response(&mut raft, old);
        let found = response.map(|response| {
            assert_eq!(response.term, 5);
            (response.msg_type().unwrap(), response.reject)
        });
        assert_eq!((found, raft.term_of(2)), (expected, Some(5)), "{msg_type:?}");
    }
}
