//! Configuration tests. Changes are written as `v` (add voter), `l` (add learner), `r` (remove) and `u`
//! (update).

use proptest::prelude::*;

use super::*;

fn steps(text: &str) -> Vec<ConfChangeSingle> {
    let step = |word: &str| {
        let (kind, id) = word.split_at(1);
        let change_type = match kind {
            "v" => ConfChangeType::AddNode,
            "l" => ConfChangeType::AddLearnerNode,
            "r" => ConfChangeType::RemoveNode,
            _ => ConfChangeType::UpdateNode,
        };
        ConfChangeSingle { change_type: change_type.into(), node_id: id.parse().unwrap() }
    };
    text.split_whitespace().map(step).collect()
}

fn change(transition: ConfChangeTransition, text: &str) -> ConfChangeV2 {
    ConfChangeV2 { transition: transition.into(), changes: steps(text), ..ConfChangeV2::default() }
}

fn state(voters: &[u64], learners: &[u64]) -> ConfState {
    ConfState { voters: voters.into(), learners: learners.into(), ..ConfState::default() }
}

fn configuration(voters: &[u64], learners: &[u64]) -> Configuration {
    Configuration::new(state(voters, learners)).unwrap()
}

fn simple(before: &Configuration, text: &str) -> Result<ConfState, ChangeError> {
    let mut next = Changed { configuration: before.clone(), removed: Vec::new() };
    next.change_one(&steps(text)).map(|()| next.configuration.state)
}

#[test]
fn one_voter_changes_at_a_time_without_a_joint_configuration() {
    let group = configuration(&[1, 2, 3], &[4]);
    let cases = [
        ("v5", Ok(state(&[1, 2, 3, 5], &[4]))),
        ("v4", Ok(state(&[1, 2, 3, 4], &[]))),
        ("l3", Ok(state(&[1, 2], &[3, 4]))),
        ("r3", Ok(state(&[1, 2], &[4]))),
        ("r4 l5 l6", Ok(state(&[1, 2, 3], &[5, 6]))),
        ("v1 r9 u2 v0", Ok(state(&[1, 2, 3], &[4]))),
        ("r3 v3", Ok(state(&[1, 2, 3], &[4]))),
        ("r3 v5", Err(ChangeError::SeveralVoters)),
        ("v5 v6", Err(ChangeError::SeveralVoters)),
    ];
    for (text, expected) in cases {
        assert_eq!(simple(&group, text), expected, "{text}");
    }
    for text in ["r1", "l1"] {
        assert_eq!(simple(&configuration(&[1], &[]), text), Err(ChangeError::NoVoters), "{text}");
    }
}

#[test]
fn several_members_change_by_a_joint_configuration_with_both_sets_of_voters() {
    let group = configuration(&[1, 2, 3], &[4]);
    for (transition, leaves_itself) in [
        (ConfChangeTransition::Auto, true),
        (ConfChangeTransition::JointImplicit, true),
        (ConfChangeTransition::JointExplicit, false),
    ] {
        let joint = group.after(&change(transition, "r1 v5 l2 v4")).unwrap().configuration;
        let expected = ConfState {
            voters: vec![3, 4, 5],
            learners: vec![],
            voters_outgoing: vec![1, 2, 3],
            learners_next: vec![2],
            auto_leave: leaves_itself,
        };
        assert_eq!(joint.state, expected, "a voter learns only when its old set is gone");
        assert_eq!(joint.after(&change(transition, "v6 v7")).unwrap_err(), ChangeError::Joint);
        let left = joint.after(&ConfChangeV2::default()).unwrap().configuration;
        assert_eq!(left.state, state(&[3, 4, 5], &[2]));
        assert_eq!(left.after(&ConfChangeV2::default()).unwrap_err(), ChangeError::NotJoint);
    }
}

#[test]
fn one_member_changes_by_a_joint_configuration_where_that_is_asked_for() {
    let group = configuration(&[1], &[]);
    let joint = group.after(&change(ConfChangeTransition::JointExplicit, "v2")).unwrap().configuration;
    assert_eq!((joint.voter_sets(), joint.is_joint()), ([&[1, 2][..], &[1]], true));
    let single = group.after(&change(ConfChangeTransition::Auto, "v2")).unwrap().configuration;
    assert!(!single.is_joint());
}

#[test]
fn a_member_that_a_change_removes_and_adds_begins_anew() {
    let group = configuration(&[1, 2], &[3]);
    assert_eq!(group.after(&change(ConfChangeTransition::Auto, "r3")).unwrap().removed, [3]);
    let joint = group.after(&change(ConfChangeTransition::Auto, "r3 v3 r2 v2")).unwrap();
    assert_eq!(joint.removed, [3], "member 2 still votes in the outgoing set");
}

#[test]
fn lists_that_contradict_each_other_are_no_configuration() {
    let joint = |voters: &[u64], learners: &[u64], outgoing: &[u64], next: &[u64]| ConfState {
        voters_outgoing: outgoing.into(),
        learners_next: next.into(),
        ..state(voters, learners)
    };
    assert!(Configuration::new(ConfState::default()).is_ok(), "it waits for its first snapshot");
    assert!(Configuration::new(joint(&[2, 1], &[4], &[1, 3], &[3])).is_ok());
    for wrong in [
        state(&[], &[1]),
        state(&[1, 1], &[]),
        state(&[0], &[]),
        state(&[1], &[1]),
        ConfState { auto_leave: true, ..state(&[1], &[]) },
        joint(&[], &[], &[1], &[]),
        joint(&[1], &[2], &[2], &[]),
        joint(&[1], &[], &[], &[2]),
        joint(&[1], &[], &[1], &[1]),
    ] {
        let rejected = Configuration::new(wrong.clone());
        assert!(matches!(rejected, Err(ChangeError::Inconsistent { .. })), "{wrong:?}");
    }
}

fn any_steps() -> impl Strategy<Value = String> {
    let step = (prop::sample::select(vec!['v', 'l', 'r', 'u']), 1..6_u64);
    let word = step.prop_map(|(kind, id)| format!("{kind}{id}"));
    prop::collection::vec(word, 1..5).prop_map(|words| words.join(" "))
}

proptest! {
    /// Applying steps one at a time yields the same configuration as applying them in one joint change.
    #[test]
    fn a_joint_change_ends_where_single_ones_do(text in any_steps()) {
        let mut one_by_one = configuration(&[1], &[]);
        // Member 1 stays, so that there is always a voter.
        let text = text.replace("l1", "u1").replace("r1", "u1");
        for step in text.split(' ') {
            one_by_one = Configuration { state: simple(&one_by_one, step).unwrap() };
        }
        let joint = configuration(&[1], &[]).after(&change(ConfChangeTransition::JointExplicit, &text));
        let joint = joint.unwrap().configuration;
        prop_assert!(Configuration::new(joint.state.clone()).is_ok());
        let left = joint.after(&ConfChangeV2::default()).unwrap().configuration;
        prop_assert_eq!(left, one_by_one);
    }
}
