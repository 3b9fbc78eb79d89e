//! Concurrent writes, merged in any order.

use super::*;

type State = Replica<u32, u32>;

/// A version from a node whose clock stands still.
fn next(state: &State, node: u64) -> Version {
    state.next_version(Version { writer: NodeId(node), ..Version::default() })
}

fn merged(one: &State, other: &State) -> State {
    let (mut first, mut second) = (one.clone(), other.clone());
    first.merge(other.clone());
    second.merge(one.clone());
    assert_eq!(first, second);
    first
}

fn logged_in() -> [State; 2] {
    let mut state = State::default();
    state.login.user = Versioned(Some("ann".into()), next(&state, 1));
    state.set_value("role", Some(1), next(&state, 1));
    [state.clone(), state]
}

#[test]
fn a_logout_beats_a_renewal_but_not_a_later_login() {
    let [mut gate, mut backend] = logged_in();
    gate.login.claims = Versioned(7, next(&gate, 1));
    backend.log_out(next(&backend, 2));
    assert_eq!(merged(&gate, &backend).login, backend.login);
    gate.log_out(next(&gate, 1));
    gate.login.user = Versioned(Some("bob".into()), next(&gate, 1));
    assert_eq!(merged(&gate, &backend).login, gate.login);
}

#[test]
fn a_logout_after_a_move_beats_a_login_on_the_lost_gate() {
    let [mut lost, mut gate] = logged_in();
    lost.log_out(next(&lost, 1));
    lost.login.user = Versioned(Some("bob".into()), next(&lost, 1));
    gate.log_out(Version { epoch: 2, ..next(&gate, 2) });
    assert_eq!(merged(&lost, &gate).login.user.0, None);
}

#[test]
fn a_new_token_keeps_the_claims_that_cross_it() {
    let [mut gate, mut backend] = logged_in();
    gate.login.token = Versioned(5, next(&gate, 1));
    backend.login.claims = Versioned(7, next(&backend, 2));
    let Login { token, claims, .. } = merged(&gate, &backend).login;
    assert_eq!((token.0, claims.0), (5, 7));
}

#[test]
fn a_removed_value_stays_removed_after_its_name_is_forgotten() {
    let [mut gate, stale] = logged_in();
    gate.set_value("level", Some(3), next(&gate, 1));
    gate.set_value("role", None, next(&gate, 1));
    for name in 0..500 {
        gate.set_value(&name.to_string(), None, next(&gate, 1));
    }
    assert!(gate.values.len() < 200 && !gate.values.contains_key("role"));
    assert_eq!(merged(&gate, &stale).live_values(), [("level".to_owned(), 3)].into());
}

#[test]
fn replicas_converge_whatever_the_order_of_their_merges() {
    for seed in 0..200 {
        let (mut rng, mut states) = (fastrand::Rng::with_seed(seed), <[State; 3]>::default());
        for _ in 0..60 {
            let (node, other) = (rng.usize(..3), states[rng.usize(..3)].clone());
            let state = &mut states[node];
            let version = next(state, node as u64);
            match rng.u8(..8) {
                0 if state.login.user.0.is_some() => state.log_out(version),
                0 => state.login.user = Versioned(Some(rng.u8(..2).to_string().into()), version),
                1 => state.login.claims = Versioned(rng.u32(..), version),
                2 => state.is_detached = Versioned(rng.bool(), version),
                3 | 4 => state.merge(other),
                // Three removals of such long names exceed the limit.
                _ => state.set_value(
                    &rng.u8(..6).to_string().repeat(1500),
                    rng.bool().then(|| rng.u32(..)),
                    version,
                ),
            }
        }
        let [one, two, three] = &states;
        let (left, right) = (merged(&merged(one, two), three), merged(one, &merged(two, three)));
        let all = merged(&left, &right);
        assert_eq!((&left.login, &left.is_detached), (&right.login, &right.is_detached), "seed {seed}");
        assert!(states.iter().all(|state| merged(state, &all) == all), "seed {seed}");
    }
}
