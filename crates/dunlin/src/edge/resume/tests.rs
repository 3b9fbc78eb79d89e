//! Tests of single transitions, and of all of them together in a simulation.

mod fault;
mod gate;
mod world;

use std::time::{Duration, Instant};

use dunlin_wire::Millis;
use dunlin_wire::resume::{ResumeOutcome, ResumeReason, ResumeRequest};

use self::fault::Fault;
use self::gate::PlainGate;
pub(in crate::edge) use self::world::{SimGate, World};
use super::{Denied, Loss, Resumable, Secret};

const GRACE_MS: u64 = 60_000;

fn secret(byte: u8) -> Secret {
    Secret::new([byte; 16])
}

fn request(connection: u64, received: Option<u64>) -> ResumeRequest {
    let mut request = ResumeRequest::new(7, connection);
    request.received = received;
    request
}

/// A session whose client has received the token of secret 1 and two pushes.
fn attached() -> Resumable {
    let mut session = Resumable::new(&request(1, None), secret(1));
    for packet in ["push 1", "push 2"] {
        session.record(packet.into(), true, 1000);
    }
    session
}

fn replayed(session: &Resumable) -> Vec<&[u8]> {
    session.replay().map(|packet| &**packet).collect()
}

#[test]
fn client_that_returns_before_its_loss_was_noticed_gets_what_it_misses() {
    let mut session = attached();
    let returned = session.handle_reconnect(&request(2, Some(1)), &secret(1), secret(2), 0).unwrap();
    assert_eq!((returned.outcome, returned.sent, returned.replayed), (ResumeOutcome::Resumed, 1, 1));
    assert!(session.is_resuming());
    let back = session.handle_established(Millis(5)).unwrap();
    assert_eq!((back.returned, back.away_ms), (returned, None));
    assert_eq!(replayed(&session), [b"push 2"]);
}

#[test]
fn lost_response_is_given_again_and_the_grace_period_goes_on() {
    let mut session = attached();
    assert!(session.handle_loss(Millis(100), GRACE_MS, Loss::Closed));
    let first = session.handle_reconnect(&request(2, Some(0)), &secret(1), secret(2), 3).unwrap();
    assert!(!session.handle_loss(Millis(30_000), GRACE_MS, Loss::Silent), "it is the same absence");
    assert_eq!(session.grace_ends_at(), Millis(60_100));
    assert_eq!(session.absence(), Some(Loss::Closed));
    let second = session.handle_reconnect(&request(3, Some(0)), &secret(1), secret(3), 3).unwrap();
    assert_eq!((first, first.lost, first.outcome), (second, 3, ResumeOutcome::Gap));
    assert_eq!(session.handle_established(Millis(40_100)).unwrap().away_ms, Some(40_000));
    assert_eq!(session.grace_ends_at(), Millis::MAX);
    let third = session.handle_reconnect(&request(4, Some(2)), &secret(3), secret(4), 3).unwrap();
    assert_eq!(
        (third.lost, third.replayed),
        (0, 0),
        "losses that the client has acknowledged are not reported again"
    );
}

#[test]
fn client_that_has_the_response_returns_with_its_new_token_alone() {
    let mut session = attached();
    session.handle_reconnect(&request(2, Some(0)), &secret(1), secret(2), 0).unwrap();
    // Its acknowledgement was lost.
    session.handle_reconnect(&request(3, Some(0)), &secret(2), secret(3), 0).unwrap();
    let stale = session.handle_reconnect(&request(4, Some(0)), &secret(1), secret(4), 0);
    assert_eq!(stale, Err(Denied::Moved));
}

#[test]
fn older_connection_of_the_same_client_is_rejected() {
    let mut session = attached();
    session.handle_reconnect(&request(3, Some(0)), &secret(1), secret(2), 0).unwrap();
    let overtaken = session.handle_reconnect(&request(2, Some(0)), &secret(1), secret(3), 0);
    assert_eq!(overtaken, Err(Denied::Moved));
}

#[test]
fn page_that_was_loaded_again_gets_a_gap_and_a_number_of_its_own() {
    let mut session = attached();
    let returned = session.handle_reconnect(&request(2, None), &secret(1), secret(2), 0).unwrap();
    assert_eq!((returned.outcome, returned.reason), (ResumeOutcome::Gap, Some(ResumeReason::Reloaded)));
    assert_eq!((returned.sent, returned.lost, session.page()), (2, 2, 0));
    session.handle_established(Millis(0)).unwrap();
    assert_eq!((replayed(&session).len(), session.page()), (0, 1));
}

#[test]
fn counts_that_cannot_be_and_lost_responses_end_the_session() {
    let denied = |session: &mut Resumable, received| {
        session.handle_reconnect(&request(2, Some(received)), &secret(1), secret(2), 0).unwrap_err()
    };
    assert_eq!(denied(&mut attached(), 3), Denied::Over(ResumeReason::Invalid));
    let mut session = attached();
    session.record(vec![0; 2000].into(), false, 1000);
    assert_eq!(denied(&mut session, 2), Denied::Over(ResumeReason::Overflow));
    session.handle_ack(3).unwrap();
    assert!(session.handle_reconnect(&request(2, Some(3)), &secret(1), secret(2), 0).is_ok());
}

#[test]
#[ignore = "slow: runs in CI"]
fn simulated_sessions_lose_nothing_and_repeat_nothing() {
    let mut returns = 0;
    for seed in 0..300 {
        let report = World::new(seed, PlainGate::new(seed, None), None).run();
        returns += report.unwrap_or_else(|wrong| panic!("seed {seed}: {wrong}"));
    }
    assert!(returns > 3_000, "clients returned only {returns} times");
}

#[test]
fn each_planted_fault_is_found() {
    for fault in Fault::ALL {
        let begin = Instant::now();
        let is_found =
            |seed: u64| World::new(seed, PlainGate::new(seed, Some(fault)), Some(fault)).run().is_err();
        let found =
            (0..).take_while(|_| begin.elapsed() < Duration::from_secs(30)).find(|seed| is_found(*seed));
        assert!(found.is_some(), "{fault:?} was not found");
    }
}
