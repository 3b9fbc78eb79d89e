//! Searches all short sequences of events around one of Ann's sessions, on two gates with different clocks.
//!
//! The checks use the true order of events, which the gates can't see.

use std::collections::HashSet;

use super::*;

const ANN: &str = "ann";
const START_MS: u64 = 1_000_000;
/// How far each gate's clock is ahead of the issuer's, and of the node that sends rechecks.
const LEADS_MS: [u64; 2] = [0, 30_000];
const DEPTH: usize = 7;

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
struct Credential {
    user: Option<&'static str>,
    issued_ms: Option<u64>,
    /// How many rechecks preceded it.
    era: usize,
}

impl Credential {
    fn fingerprint(self) -> Fingerprint {
        let mut bytes = [0; 32];
        bytes[0] = self.user.map_or(0, |user| user.as_bytes()[0]);
        bytes[1] = u8::try_from(self.era).unwrap();
        Fingerprint(bytes)
    }
}

#[derive(Debug, Clone, Copy)]
enum Event {
    SignIn(Option<&'static str>),
    Recheck,
    /// A gate receives the recheck with this index.
    Deliver(usize, usize),
    Connect(usize),
    Renew,
    Finish,
    /// More time passes than the clocks can differ by.
    Wait,
}

const EVENTS: [Event; 13] = [
    Event::SignIn(Some(ANN)),
    Event::SignIn(Some("bob")),
    Event::SignIn(None),
    Event::Recheck,
    Event::Deliver(0, 0),
    Event::Deliver(0, 1),
    Event::Deliver(1, 0),
    Event::Deliver(1, 1),
    Event::Connect(0),
    Event::Connect(1),
    Event::Renew,
    Event::Finish,
    Event::Wait,
];

/// A mistake that the search must find.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Bug {
    TrustsResumeToken,
    MoveForgetsRecheck,
    ValidationCountsFromItsEnd,
    RenewalCountsAsConnection,
    IgnoresTokenAge,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash)]
struct World {
    now_ms: u64,
    has_waited: bool,
    stamps: Vec<Stamp>,
    gates: [Rechecks; 2],
    gate: usize,
    browser: Credential,
    /// The credential on the latest connection, and how many rechecks preceded that connection.
    presented: (Credential, usize),
    /// The same for the last successful validation.
    accepted: (Credential, usize),
    /// How many rechecks have reached a gate while it had the session, or before.
    reached: usize,
    proof: Proof,
    validation: Option<(Proof, Attempt)>,
    is_served: bool,
}

impl World {
    fn new(has_tokens: bool) -> Self {
        let ann = Credential { user: Some(ANN), issued_ms: has_tokens.then_some(START_MS), era: 0 };
        let mut world = Self {
            now_ms: START_MS,
            has_waited: false,
            stamps: Vec::new(),
            gates: Default::default(),
            gate: 0,
            browser: ann,
            presented: (ann, 0),
            accepted: (ann, 0),
            reached: 0,
            proof: Proof::default(),
            validation: None,
            is_served: false,
        };
        world.begin(false, None);
        world
    }

    fn handle(&mut self, event: Event, bug: Option<Bug>) {
        match event {
            Event::SignIn(user) => {
                let issued_ms = self.browser.issued_ms.map(|_| self.now_ms);
                self.browser = Credential { user, issued_ms, era: self.stamps.len() };
            }
            Event::Recheck if self.stamps.len() < 2 => {
                self.stamps.push(self.now_ms);
                self.now_ms += 1;
            }
            Event::Deliver(gate, index) if index < self.stamps.len() => {
                self.gates[gate].handle_recheck(ANN, self.stamps[index]);
                self.catch_up();
            }
            Event::Connect(gate) => self.connect(gate, bug),
            Event::Renew if self.is_served => self.begin(true, bug),
            Event::Finish => self.finish(bug),
            Event::Wait if !self.has_waited => {
                self.has_waited = true;
                self.now_ms += 2 * CLOCK_SKEW_MS_MAX;
            }
            _ => {}
        }
    }

    fn catch_up(&mut self) {
        let latest = self.gates[self.gate].latest(ANN);
        self.reached = self.reached.max(self.stamps.partition_point(|stamp| *stamp <= latest));
        self.proof.handle_recheck(latest);
        self.is_served &= !self.proof.is_due();
    }

    fn connect(&mut self, gate: usize, bug: Option<Bug>) {
        if bug == Some(Bug::MoveForgetsRecheck) {
            self.proof.asked = 0;
        }
        self.gate = gate;
        self.validation = None;
        self.presented = (self.browser, self.stamps.len());
        self.catch_up();

        let fingerprint = match self.proof.fingerprint {
            Some(accepted) if bug == Some(Bug::TrustsResumeToken) => accepted,
            _ => self.browser.fingerprint(),
        };
        let claimant = Claimant { fingerprint, is_other_page: false, takes_identity: true };
        self.is_served =
            self.proof.step(Holder::ByValidator(ANN), claimant, Policy::default()) == Step::Resume;
        if !self.is_served {
            self.begin(false, bug);
        }
    }

    fn begin(&mut self, is_renewal: bool, bug: Option<Bug>) {
        let attempt = Attempt {
            began_ms: self.now_ms + LEADS_MS[self.gate],
            rechecks_known: self.gates[self.gate].count(),
            fingerprint: Some(self.presented.0.fingerprint()),
            is_renewal: is_renewal && bug != Some(Bug::RenewalCountsAsConnection),
        };
        self.validation = Some((self.proof, attempt));
    }

    /// The validators accept any credential that was ever valid, as they do with a signed cookie.
    fn finish(&mut self, bug: Option<Bug>) {
        let Some((before, mut attempt)) = self.validation.take() else { return };
        let rechecks = &self.gates[self.gate];
        if bug == Some(Bug::ValidationCountsFromItsEnd) {
            attempt.rechecks_known = rechecks.count();
        }

        let Credential { user, issued_ms, .. } = self.presented.0;
        let issued_ms = issued_ms.filter(|_| bug != Some(Bug::IgnoresTokenAge));
        if Holder::ByValidator(ANN).continues_as(user)
            && let Ok(proof) = before.after(attempt, ANN, issued_ms, rechecks)
        {
            self.proof = proof;
            self.accepted = self.presented;
            self.is_served = true;
        }
    }

    fn violation(&self, bug: Option<Bug>) -> Option<&'static str> {
        let (credential, era) = self.accepted;
        if self.is_served && self.presented.0.user != Some(ANN) {
            return Some("another user has Ann's session");
        }
        if self.is_served && era < self.reached {
            return Some("a recheck was skipped");
        }
        if self.is_served && credential.issued_ms.is_some() && credential.era < self.reached {
            return Some("an old token was accepted");
        }

        let mut next = self.clone();
        for event in [Event::SignIn(Some(ANN)), Event::Connect(self.gate), Event::Finish] {
            next.handle(event, bug);
        }
        if !next.is_served {
            return Some("Ann is locked out");
        }

        let other = 1 - self.gate;
        let has_news = self.gates[other].latest(ANN) > next.proof.asked;
        next.handle(Event::Connect(other), bug);
        (!next.is_served && !has_news).then_some("unchanged credentials were validated")
    }
}

/// Returns the number of states, or a shortest sequence that breaks the rule.
fn search(bug: Option<Bug>) -> Result<usize, (&'static str, Vec<Event>)> {
    let mut seen = HashSet::new();
    let mut frontier = vec![(World::new(false), Vec::new()), (World::new(true), Vec::new())];
    for _ in 0..DEPTH {
        for (world, path) in std::mem::take(&mut frontier) {
            for event in EVENTS {
                let mut next = world.clone();
                next.handle(event, bug);
                if !seen.insert(next.clone()) {
                    continue;
                }

                let path = [&path[..], &[event]].concat();
                if let Some(violation) = next.violation(bug) {
                    return Err((violation, path));
                }
                frontier.push((next, path));
            }
        }
    }
    Ok(seen.len())
}

#[test]
#[ignore = "slow: runs in CI"]
fn no_sequence_serves_an_unproven_client_or_locks_out_a_proven_one() {
    let states = search(None).unwrap();
    assert!(states > 5_000, "{states}");
}

#[test]
fn search_finds_each_planted_bug() {
    for (bug, expected) in [
        (Bug::TrustsResumeToken, "another user has Ann's session"),
        (Bug::MoveForgetsRecheck, "a recheck was skipped"),
        (Bug::ValidationCountsFromItsEnd, "a recheck was skipped"),
        (Bug::RenewalCountsAsConnection, "a recheck was skipped"),
        (Bug::IgnoresTokenAge, "an old token was accepted"),
    ] {
        assert_eq!(search(Some(bug)).unwrap_err().0, expected, "{bug:?}");
    }
}
