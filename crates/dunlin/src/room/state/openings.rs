//! The rate limits on opening rooms: [`RecentOpenings`] for one payer, and a node's [`Ledger`] of users and
//! addresses, which outlives their sessions. The ledger also counts the open rooms that each address holds.
//! Knows nothing of sessions or clocks.
//!
//! Invariants: attempts with the same key count once, so a client can retry while a store or node is down; a
//! refund never takes back an earlier attempt.

use std::collections::BTreeMap;
use std::hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher, Hash};
use std::net::IpAddr;

use dunlin_cluster_proto::rooms::RoomKey;
use serde::{Deserialize, Serialize};
use tokio::time::Instant;

use crate::capacity::push_tight;
use crate::room::limits::{MISSES_MAX, OPENS_PERIOD, USERS_PER_ADDRESS};

/// The rooms that count toward a limit.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::room) enum LimitScope {
    Service,
    /// Those of all services without a limit of their own.
    Shared,
}

/// An attempt to open a room. It stores hashes, which use less memory than the names.
#[derive(Debug, Clone, Copy)]
pub(in crate::room) struct Attempt {
    key: u64,
    /// Identifies the limit: the service's own, or the shared one.
    limit: u32,
    at: Instant,
    /// How often the store didn't have the room.
    misses: u8,
}

impl Attempt {
    pub(in crate::room) fn new(key: &RoomKey, scope: LimitScope, now: Instant) -> Self {
        let service = if scope == LimitScope::Service { Some(&key.service) } else { None };
        let limit = hash(service);
        Self { key: hash(key), limit: (limit >> 32) as u32, at: now, misses: 0 }
    }
}

#[derive(Debug, Default)]
pub(in crate::room) struct RecentOpenings(Vec<Attempt>);

impl RecentOpenings {
    /// Counts an attempt. Returns `false` if it would exceed `max`.
    pub(in crate::room) fn charge(&mut self, attempt: Attempt, max: usize) -> bool {
        self.expire(attempt.at);
        if self.0.iter().any(|other| other.key == attempt.key) {
            return true;
        }
        if self.count_like(attempt) >= max {
            return false;
        }

        push_tight(&mut self.0, attempt);
        true
    }

    pub(in crate::room) fn refund(&mut self, attempt: Attempt) {
        self.0.retain(|other| other.key != attempt.key || other.at != attempt.at);
    }

    /// Records that the store doesn't have the attempt's room.
    pub(in crate::room) fn handle_miss(&mut self, attempt: Attempt) {
        if let Some(first) = self.0.iter_mut().find(|other| other.key == attempt.key) {
            first.misses = first.misses.saturating_add(1);
        }
    }

    pub(in crate::room) fn has_missed_too_often(&self, attempt: Attempt) -> bool {
        self.0.iter().any(|other| other.key == attempt.key && other.misses >= MISSES_MAX)
    }

    fn count_like(&self, attempt: Attempt) -> usize {
        self.0.iter().filter(|other| other.limit == attempt.limit).count()
    }

    fn expire(&mut self, now: Instant) {
        self.0.retain(|attempt| now.saturating_duration_since(attempt.at) < OPENS_PERIOD);
    }
}

/// The user and address that [pay](crate::Rooms::charge_opening) for a new room. You can send it to another
/// node, but never accept one from a client.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Opener {
    /// A hash of the user ID, or of the session ID before a login.
    pub(in crate::room) user: u64,
    /// `None` for an address without a limit, such as a proxy's.
    pub(in crate::room) address: Option<IpAddr>,
}

/// The limit that an attempt would exceed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::room) enum Exceeded {
    User {
        max: usize,
    },
    Address,
    /// The address holds too many open rooms.
    Held,
}

/// The limits for one attempt.
#[derive(Debug, Clone, Copy)]
pub(in crate::room) struct Allowance {
    /// The rooms that a user may open in a period.
    pub(in crate::room) opened_max: usize,
    /// The open rooms from which on an address may open no more.
    pub(in crate::room) held_max: Option<u32>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Payer {
    User(u64),
    Ipv4(u32),
    /// A /64 network, because one host owns all of it.
    Ipv6(u64),
}

impl Payer {
    const fn of_address(address: IpAddr) -> Self {
        match address.to_canonical() {
            IpAddr::V4(address) => Self::Ipv4(address.to_bits()),
            IpAddr::V6(address) => Self::Ipv6((address.to_bits() >> 64) as u64),
        }
    }
}

/// Its size is bounded by the open rooms and by those that opened in two periods, because a rejected attempt
/// leaves no entry.
#[derive(Debug, Default)]
pub(in crate::room) struct Ledger {
    by_payer: BTreeMap<Payer, RecentOpenings>,
    /// How many of this node's rooms each address was the first to enter.
    held: BTreeMap<Payer, u32>,
    swept_at: Option<Instant>,
}

impl Ledger {
    /// Charges both the user and the address, or neither.
    pub(in crate::room) fn charge(
        &mut self,
        opener: Opener,
        attempt: Attempt,
        allowance: Allowance,
    ) -> Result<(), Exceeded> {
        self.sweep(attempt.at);

        let held = opener.address.and_then(|address| self.held.get(&Payer::of_address(address)));
        if held.zip(allowance.held_max).is_some_and(|(held, max)| *held >= max) {
            return Err(Exceeded::Held);
        }

        let charged = self.charge_each(opener, attempt, allowance.opened_max);
        if charged.is_err() {
            self.refund_to(Payer::User(opener.user), attempt);
        }
        charged
    }

    fn charge_each(&mut self, opener: Opener, attempt: Attempt, max: usize) -> Result<(), Exceeded> {
        let of_user = self.by_payer.entry(Payer::User(opener.user)).or_default();
        if !of_user.charge(attempt, max) {
            return Err(Exceeded::User { max });
        }
        let Some(address) = opener.address else { return Ok(()) };

        // Half of an address's rooms are kept for each user's first, so busy users can't lock neighbors out.
        let is_first = of_user.count_like(attempt) == 1;
        let users = if is_first { USERS_PER_ADDRESS } else { USERS_PER_ADDRESS / 2 };

        let of_address = self.by_payer.entry(Payer::of_address(address)).or_default();
        if of_address.charge(attempt, max.saturating_mul(users)) { Ok(()) } else { Err(Exceeded::Address) }
    }

    pub(in crate::room) fn refund(&mut self, opener: Opener, attempt: Attempt) {
        self.refund_to(Payer::User(opener.user), attempt);
        if let Some(address) = opener.address {
            self.refund_to(Payer::of_address(address), attempt);
        }
    }

    pub(in crate::room) fn hold(&mut self, address: IpAddr) {
        *self.held.entry(Payer::of_address(address)).or_default() += 1;
    }

    pub(in crate::room) fn release(&mut self, address: IpAddr) {
        let payer = Payer::of_address(address);
        let held = self.held.get_mut(&payer).expect("each release follows its hold");
        *held -= 1;
        if *held == 0 {
            self.held.remove(&payer);
        }
    }

    fn refund_to(&mut self, payer: Payer, attempt: Attempt) {
        let Some(recent) = self.by_payer.get_mut(&payer) else { return };
        recent.refund(attempt);
        if recent.0.is_empty() {
            self.by_payer.remove(&payer);
        }
    }

    /// Forgets the payers without a recent attempt, once per period.
    fn sweep(&mut self, now: Instant) {
        if self.swept_at.is_some_and(|at| now < at + OPENS_PERIOD) {
            return;
        }

        self.swept_at = Some(now);
        for recent in self.by_payer.values_mut() {
            recent.expire(now);
        }
        self.by_payer.retain(|_, recent| !recent.0.is_empty());
    }
}

/// Has no random seed, so that all nodes agree on a user's hash.
pub(in crate::room) fn hash(value: impl Hash) -> u64 {
    BuildHasherDefault::<DefaultHasher>::default().hash_one(value)
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::LimitScope::{Service, Shared};
    use super::*;

    const ALLOWANCE: Allowance = Allowance { opened_max: 10, held_max: Some(3) };

    fn attempt(key: u64, at: Instant) -> Attempt {
        Attempt::new(&RoomKey::new("Table", key.to_string()), Shared, at)
    }

    #[test]
    fn a_session_opens_ten_rooms_a_minute() {
        let mut recent = RecentOpenings::default();
        let start = Instant::now();
        let mut open = |key, second| recent.charge(attempt(key, start + Duration::from_secs(second)), 10);

        assert!((0..10).all(|second| open(second, second)));
        assert!(!open(10, 59));
        assert!(open(9, 59), "another attempt with the same key");
        assert!(open(10, 60) && !open(11, 60), "the first one was a minute ago");
    }

    #[test]
    fn a_service_with_its_own_limit_counts_only_its_rooms() {
        let mut recent = RecentOpenings::default();
        let now = Instant::now();
        let mut open =
            |service, key, scope| recent.charge(Attempt::new(&RoomKey::new(service, key), scope, now), 1);

        assert!(open("Feed", "a", Service) && open("Table", "a", Shared) && open("News", "a", Service));
        assert!(!open("Feed", "b", Service) && !open("Shop", "a", Shared));
    }

    #[test]
    fn refunding_a_retry_leaves_the_first_attempt_charged() {
        let mut recent = RecentOpenings::default();
        let now = Instant::now();
        let later = now + Duration::from_secs(1);

        assert!(recent.charge(attempt(0, now), 1) && recent.charge(attempt(0, later), 1));
        recent.refund(attempt(0, later));
        assert!(!recent.charge(attempt(1, later), 1));
    }

    #[test]
    fn a_network_that_holds_its_share_opens_nothing_until_a_room_ends() {
        let mut ledger = Ledger::default();
        let now = Instant::now();
        let address = |host| format!("2001:db8::{host}").parse().unwrap();
        let guest = Opener { user: 9, address: Some(address(9)) };

        for host in 0..3 {
            ledger.hold(address(host));
        }
        assert_eq!(ledger.charge(guest, attempt(0, now + 5 * OPENS_PERIOD), ALLOWANCE), Err(Exceeded::Held));

        for host in 0..3 {
            ledger.release(address(host));
            assert_eq!(ledger.charge(guest, attempt(0, now + 5 * OPENS_PERIOD), ALLOWANCE), Ok(()));
        }
        assert!(ledger.held.is_empty());
    }

    #[test]
    fn new_users_in_one_ipv6_network_share_a_limit_and_leave_nothing_behind() {
        let mut ledger = Ledger::default();
        let now = Instant::now();
        let guest = |user| Opener { user, address: Some(format!("2001:db8::{user}").parse().unwrap()) };

        for user in 0..1_000 {
            let expected = if user < 200 { Ok(()) } else { Err(Exceeded::Address) };
            assert_eq!(ledger.charge(guest(user), attempt(user, now), ALLOWANCE), expected);
        }
        assert_eq!(ledger.by_payer.len(), 201);

        assert_eq!(ledger.charge(guest(999), attempt(999, now + OPENS_PERIOD), ALLOWANCE), Ok(()));
        assert_eq!(ledger.by_payer.len(), 2);
    }
}
