//! One application's circuit breakers, which reject calls after others have failed. The caller supplies the
//! time.
//!
//! The service-wide circuit opens when connecting fails, which no client can cause. Any other failure opens
//! its method's circuit, initially only for the callers that triggered it, since their payload may be to
//! blame.

use std::collections::HashMap;
use std::net::{IpAddr, Ipv6Addr};
use std::time::Duration;

use crate::http_services::breaker::{Breaker, Observation, Pass};

/// Number of distinct failing callers that opens a method's circuit for all callers.
const CALLERS_MIN: usize = 5;
/// Maximum failing methods to track, since clients choose the names.
const METHODS_MAX: usize = 1_024;
/// How long a method's failures are remembered. Longer than any cooldown.
const MEMORY: Duration = Duration::from_secs(60);
/// How long a caller whose trial failed leaves the next trial to others.
const HEAD_START: Duration = Duration::from_secs(5);

/// A call's origin. A client can open many sessions, so all sessions from one public address count as one
/// caller.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Caller {
    Address(IpAddr),
    /// A session from an internal address, which may be a proxy's.
    Session(u64),
}

impl Caller {
    pub(crate) fn new(session: u64, address: Option<IpAddr>) -> Self {
        match address.map(|ip| ip.to_canonical()) {
            Some(ip) if dunlin_net::is_internal(ip) => Self::Session(session),
            // A host has a whole /64 network.
            Some(IpAddr::V6(ip)) => Self::Address(Ipv6Addr::from_bits(ip.to_bits() >> 64 << 64).into()),
            Some(ip) => Self::Address(ip),
            None => Self::Session(session),
        }
    }
}

/// An admitted call.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Ticket {
    caller: Caller,
    service: Pass,
    method: Pass,
}

/// A call's outcome, as the circuits see it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum End {
    /// The application responded with a status that `Failed` doesn't cover.
    Responded,
    /// A timeout, a lost connection, or status 502, 503 or 504.
    Failed,
    /// Connecting failed.
    Unreachable,
    /// The call was canceled before any of these.
    Dropped,
}

#[derive(Debug, Default)]
pub(crate) struct Circuits {
    service: Breaker,
    /// Methods whose last call has failed, by route.
    methods: HashMap<String, Method>,
}

#[derive(Debug, Default)]
struct Method {
    breaker: Breaker,
    /// The first callers whose calls have failed.
    callers: Vec<Caller>,
    /// The caller whose trial has failed last.
    last_trial: Option<Caller>,
    failed_at: Duration,
}

impl Circuits {
    /// Admits a call, or returns `None` to reject it.
    pub(crate) fn admit(&mut self, now: Duration, route: &str, caller: Caller) -> Option<Ticket> {
        let service = self.service.admit(now)?;
        let method =
            self.methods.get_mut(route).map_or(Some(Pass::ORDINARY), |method| method.admit(now, caller));
        if method.is_none() {
            self.service.record(now, service, Observation::Dropped);
        }
        Some(Ticket { caller, service, method: method? })
    }

    /// Records an admitted call's outcome.
    pub(crate) fn record(&mut self, now: Duration, route: &str, ticket: Ticket, end: End) {
        let of_service = match end {
            End::Responded | End::Failed => Observation::Responded,
            End::Unreachable => Observation::Failed,
            End::Dropped => Observation::Dropped,
        };
        self.service.record(now, ticket.service, of_service);
        self.methods.retain(|_, method| now < method.failed_at + MEMORY);
        let has_place = self.methods.len() < METHODS_MAX;
        match (end, self.methods.get_mut(route)) {
            (End::Responded, Some(_)) => drop(self.methods.remove(route)),
            (End::Failed, Some(method)) => method.fail(now, ticket),
            (End::Failed, None) if has_place => {
                self.methods.entry(route.to_owned()).or_default().fail(now, ticket);
            }
            (_, Some(method)) => method.breaker.record(now, ticket.method, Observation::Dropped),
            (_, None) => {}
        }
    }

    /// Whether this route rejects all callers.
    pub(crate) fn is_open(&self, route: &str) -> bool {
        self.service.is_open() || self.methods.get(route).is_some_and(Method::is_open_for_all)
    }

    /// Whether any route rejects all callers.
    pub(crate) fn is_any_open(&self) -> bool {
        self.service.is_open() || self.methods.values().any(Method::is_open_for_all)
    }
}

impl Method {
    fn admit(&mut self, now: Duration, caller: Caller) -> Option<Pass> {
        match self.is_open_for_all() {
            true if self.last_trial == Some(caller) => self.breaker.admit(now.saturating_sub(HEAD_START)),
            false if !self.callers.contains(&caller) => Some(Pass::ORDINARY),
            _ => self.breaker.admit(now),
        }
    }

    fn fail(&mut self, now: Duration, Ticket { caller, method: pass, .. }: Ticket) {
        self.breaker.record(now, pass, Observation::Failed);
        self.failed_at = now;
        if pass.is_trial {
            self.last_trial = Some(caller);
        }
        if self.callers.len() < CALLERS_MIN && !self.callers.contains(&caller) {
            self.callers.push(caller);
        }
    }

    fn is_open_for_all(&self) -> bool {
        self.breaker.is_open() && self.callers.len() >= CALLERS_MIN
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Makes a session's call at the given time. Returns whether it was admitted.
    fn call(circuits: &mut Circuits, seconds: u64, session: u64, route: &str, end: End) -> bool {
        let now = Duration::from_secs(seconds);
        let ticket = circuits.admit(now, route, Caller::Session(session));
        ticket.map(|ticket| circuits.record(now, route, ticket, end)).is_some()
    }

    /// Circuits after ten `pay` failures at time 0, spread over this many sessions.
    fn after_failures(sessions: u64, end: End) -> Circuits {
        let mut circuits = Circuits::default();
        assert!((0..10).all(|number| call(&mut circuits, 0, number % sessions, "pay", end)));
        circuits
    }

    #[test]
    fn failures_of_few_callers_reject_only_their_calls_of_that_method() {
        let mut circuits = after_failures(4, End::Failed);
        assert!(!call(&mut circuits, 0, 3, "pay", End::Failed) && !circuits.is_any_open());
        assert!(call(&mut circuits, 0, 3, "say", End::Responded));
        assert!(call(&mut circuits, 0, 9, "pay", End::Responded));
    }

    #[test]
    fn failures_of_many_callers_close_the_method_and_no_connection_the_service() {
        let mut circuits = after_failures(5, End::Failed);
        assert!(!call(&mut circuits, 0, 9, "pay", End::Responded) && circuits.is_open("pay"));
        assert!(call(&mut circuits, 0, 9, "say", End::Responded) && circuits.is_any_open());
        assert!(call(&mut circuits, 60, 9, "say", End::Responded) && !circuits.is_any_open());
        assert!(!call(&mut after_failures(1, End::Unreachable), 0, 9, "say", End::Responded));
    }

    #[test]
    fn caller_whose_trial_has_failed_leaves_the_next_one_to_others() {
        let mut circuits = after_failures(5, End::Failed);
        assert!(call(&mut circuits, 1, 0, "pay", End::Failed));
        assert!(!call(&mut circuits, 7, 0, "pay", End::Failed));
        assert!(call(&mut circuits, 7, 1, "pay", End::Dropped));
        assert!(call(&mut circuits, 7, 2, "pay", End::Responded) && !circuits.is_any_open());
    }

    #[test]
    fn names_that_clients_invent_are_remembered_up_to_a_limit() {
        let mut circuits = Circuits::default();
        assert!((0..1_100).all(|number| call(&mut circuits, 0, 1, &number.to_string(), End::Failed)));
        assert_eq!(circuits.methods.len(), METHODS_MAX);
    }

    #[test]
    fn sessions_of_one_public_address_are_one_caller_and_those_behind_a_proxy_are_not() {
        let caller = |session, ip: &str| Caller::new(session, ip.parse().ok());
        assert_eq!(caller(1, "203.0.113.7"), caller(2, "::ffff:203.0.113.7"));
        assert_eq!(caller(1, "2001:db8::1"), caller(2, "2001:db8::2"));
        assert_ne!(caller(1, "10.0.0.1"), caller(2, "10.0.0.1"));
    }
}
