//! Connection limits: in total, per address and per second.
//!
//! All shards share one limiter. It counts rejected connections, and logs each limit at most once per second.

use std::collections::HashMap;
use std::io;
use std::net::IpAddr;
use std::num::NonZeroU64;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};

use dunlin_net::{LogLimit, is_internal};
use parking_lot::Mutex;
use tracing::field::display;

/// The configured limits. `None` means unlimited.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) struct AcceptLimits {
    pub(crate) connections_max: Option<usize>,
    pub(crate) connections_per_address_max: Option<u32>,
    pub(crate) connections_per_private_address_max: Option<u32>,
    pub(crate) accepts_per_second_max: Option<u32>,
}

impl AcceptLimits {
    /// Returns the per-address limit that applies. An address that isn't routed on the internet belongs to a
    /// proxy or to a client in the same network.
    fn of_address(&self, from: IpAddr) -> (Limit, Option<u32>) {
        if is_internal(from) {
            (Limit::PrivateAddress, self.connections_per_private_address_max)
        } else {
            (Limit::Address, self.connections_per_address_max)
        }
    }
}

/// The limit that a connection would exceed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Limit {
    Total,
    Address,
    PrivateAddress,
    Rate,
}

impl Limit {
    /// Returns the setting's name in `GateConfig`.
    const fn name(self) -> &'static str {
        match self {
            Self::Total => "connections_max",
            Self::Address => "connections_per_address_max",
            Self::PrivateAddress => "connections_per_private_address_max",
            Self::Rate => "accepts_per_second_max",
        }
    }
}

/// Accepts or rejects new connections.
#[derive(Debug)]
pub(crate) struct ConnectionLimiter {
    limits: AcceptLimits,
    open: AtomicUsize,
    shed: AtomicU64,
    lines: Lines,
    by_address: Mutex<HashMap<NonZeroU64, u32>>,
    rate: Mutex<Rate>,
}

/// One log rate limit per rejection reason.
#[derive(Debug, Default)]
struct Lines {
    total: LogLimit<1>,
    address: LogLimit<1>,
    rate: LogLimit<1>,
    unlisted_proxies: LogLimit<1>,
    exhausted: LogLimit<1>,
}

#[derive(Debug, Default)]
struct Rate {
    second: u64,
    count: u32,
}

/// Counts one accepted connection against the limits until it's dropped.
#[derive(Debug)]
pub(crate) struct Permit {
    limiter: Arc<ConnectionLimiter>,
    _address: Option<AddressPermit>,
}

/// Counts one connection against its address's limit until it's dropped.
#[derive(Debug)]
pub(crate) struct AddressPermit {
    limiter: Arc<ConnectionLimiter>,
    address: NonZeroU64,
}

impl ConnectionLimiter {
    pub(crate) fn new(limits: AcceptLimits) -> Arc<Self> {
        Arc::new(Self {
            limits,
            open: AtomicUsize::new(0),
            shed: AtomicU64::new(0),
            lines: Lines::default(),
            by_address: Mutex::default(),
            rate: Mutex::default(),
        })
    }

    /// Creates a separate limiter for one in `divisor` of this one's connections, without a rate limit.
    pub(super) fn share(&self, divisor: u8) -> Arc<Self> {
        let per_address = |max: u32| max.div_ceil(divisor.into());
        Self::new(AcceptLimits {
            connections_max: self.limits.connections_max.map(|max| max.div_ceil(divisor.into())),
            connections_per_address_max: self.limits.connections_per_address_max.map(per_address),
            connections_per_private_address_max: self
                .limits
                .connections_per_private_address_max
                .map(per_address),
            accepts_per_second_max: None,
        })
    }

    /// Accepts a connection, or rejects and counts it. `from` is `None` if a proxy has yet to send the
    /// client's address.
    pub(crate) fn admit(self: &Arc<Self>, from: Option<IpAddr>, now_ms: u64) -> Option<Permit> {
        match self.count_in(from, now_ms) {
            Ok(permit) => Some(permit),
            Err(limit) => {
                self.reject(limit, from);
                None
            }
        }
    }

    /// Counts a connection against its address's limit, if there is one.
    pub(crate) fn admit_address(self: &Arc<Self>, from: IpAddr) -> Result<Option<AddressPermit>, Limit> {
        let (limit, Some(max)) = self.limits.of_address(from) else { return Ok(None) };
        let address = address_key(from);
        let mut by_address = self.by_address.lock();
        let count = by_address.entry(address).or_default();
        if *count >= max {
            if *count == 0 {
                by_address.remove(&address);
            }
            return Err(limit);
        }
        *count += 1;
        Ok(Some(AddressPermit { limiter: self.clone(), address }))
    }

    /// Counts a connection that a limit rejects, and logs the limit.
    pub(crate) fn reject(&self, limit: Limit, from: Option<IpAddr>) {
        self.count_shed();
        let line = match limit {
            Limit::Total => &self.lines.total,
            Limit::Address | Limit::PrivateAddress => &self.lines.address,
            Limit::Rate => &self.lines.rate,
        };
        let Some(left_out) = line.admit() else { return };
        let limit = limit.name();
        let from = from.map(display);
        tracing::warn!(limit, from, left_out, "rejected connections over a limit");
    }

    pub(crate) fn count_shed(&self) {
        self.shed.fetch_add(1, Ordering::Relaxed);
    }

    /// Rejects a connection that does not come from a trusted proxy.
    pub(crate) fn reject_unlisted_proxy(&self, from: IpAddr) {
        self.count_shed();
        if let Some(left_out) = self.lines.unlisted_proxies.admit() {
            tracing::warn!(%from, left_out, "rejected connections from addresses that are not trusted proxies");
        }
    }

    /// Number of rejected connections.
    pub(crate) fn shed(&self) -> u64 {
        self.shed.load(Ordering::Relaxed)
    }

    /// Logs that the system has run out of file descriptors.
    pub(crate) fn report_exhausted(&self, error: &io::Error) {
        if self.lines.exhausted.admit().is_some() {
            let hint = "raise the open file limit, or lower `clients.connections_max`";
            tracing::warn!(%error, hint, "cannot accept connections for a moment: no file descriptors left");
        }
    }

    pub(super) fn count_in(self: &Arc<Self>, from: Option<IpAddr>, now_ms: u64) -> Result<Permit, Limit> {
        let open = self.open.fetch_add(1, Ordering::AcqRel);
        // From here on, dropping the permit decrements the count.
        let mut permit = Permit { limiter: self.clone(), _address: None };
        if self.limits.connections_max.is_some_and(|max| open >= max) {
            return Err(Limit::Total);
        }
        if let Some(from) = from {
            permit._address = self.admit_address(from)?;
        }
        if self.is_within_rate(now_ms) { Ok(permit) } else { Err(Limit::Rate) }
    }

    fn is_within_rate(&self, now_ms: u64) -> bool {
        let Some(max) = self.limits.accepts_per_second_max else { return true };
        let second = now_ms / 1000;
        let mut rate = self.rate.lock();
        // Shard clocks start at slightly different times. One that lags must not restart the current second.
        if second > rate.second {
            *rate = Rate { second, count: 0 };
        }
        rate.count = rate.count.saturating_add(1);
        rate.count <= max
    }
}

impl Drop for Permit {
    fn drop(&mut self) {
        self.limiter.open.fetch_sub(1, Ordering::AcqRel);
    }
}

impl Drop for AddressPermit {
    fn drop(&mut self) {
        let mut by_address = self.limiter.by_address.lock();
        if let Some(count) = by_address.get_mut(&self.address) {
            *count -= 1;
            if *count == 0 {
                by_address.remove(&self.address);
            }
        }
    }
}

/// Maps an address to a key: the whole IPv4 address, or the IPv6 network half, since a host owns a whole /64.
/// Bit 62 marks IPv6, and bit 63 is cleared so that the addition can't overflow. No two networks in use
/// differ only in those bits.
fn address_key(address: IpAddr) -> NonZeroU64 {
    let key = match address.to_canonical() {
        IpAddr::V4(v4) => u64::from(v4.to_bits()),
        IpAddr::V6(v6) => (v6.to_bits() >> 64) as u64 & !(1 << 63) | 1 << 62,
    };
    NonZeroU64::MIN.saturating_add(key)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::context::lines_of;

    fn address(last: u8) -> Option<IpAddr> {
        Some(IpAddr::from([203, 0, 113, last]))
    }

    #[test]
    fn connections_over_the_total_are_turned_away_and_a_closed_one_makes_room() {
        let limiter =
            ConnectionLimiter::new(AcceptLimits { connections_max: Some(2), ..AcceptLimits::default() });
        let first = limiter.admit(address(1), 0).unwrap();
        let _second = limiter.admit(address(2), 0).unwrap();
        assert!(limiter.admit(address(3), 0).is_none());
        assert_eq!(limiter.shed(), 1);
        drop(first);
        assert!(limiter.admit(address(3), 0).is_some());
    }

    #[test]
    fn one_address_cannot_take_the_place_of_others() {
        let limits = AcceptLimits { connections_per_address_max: Some(1), ..AcceptLimits::default() };
        let limiter = ConnectionLimiter::new(limits);
        let first = limiter.admit(address(1), 0).unwrap();
        assert!(limiter.admit(address(1), 0).is_none());
        assert!(limiter.admit(address(2), 0).is_some());
        drop(first);
        assert!(limiter.admit(address(1), 0).is_some());
        assert!(limiter.by_address.lock().is_empty(), "addresses without connections are forgotten");
    }

    #[test]
    fn addresses_of_this_machine_and_of_private_networks_have_a_limit_of_their_own() {
        let limits = AcceptLimits { connections_per_address_max: Some(1), ..AcceptLimits::default() };
        // Balancers of some clouds come from 100.64.0.0/10.
        let private = [
            "127.0.0.1",
            "::1",
            "10.1.2.3",
            "192.168.0.9",
            "::ffff:10.1.2.3",
            "fd00::1",
            "fe80::1",
            "100.125.3.4",
        ];
        for from in private.map(|from| from.parse::<IpAddr>().unwrap()) {
            assert_eq!(limits.of_address(from), (Limit::PrivateAddress, None), "{from}");
            let limits = AcceptLimits { connections_per_private_address_max: Some(2), ..limits };
            assert_eq!(limits.of_address(from), (Limit::PrivateAddress, Some(2)), "{from}");
        }
        for from in ["203.0.113.7", "100.128.0.1", "2001:db8::1", "::ffff:8.8.8.8"] {
            assert_eq!(limits.of_address(from.parse().unwrap()), (Limit::Address, Some(1)), "{from}");
        }
    }

    #[test]
    fn the_log_names_each_limit_that_is_reached_and_the_address() {
        let limits = AcceptLimits {
            connections_max: Some(2),
            connections_per_address_max: Some(1),
            accepts_per_second_max: Some(2),
            ..AcceptLimits::default()
        };
        let lines = lines_of(|| {
            let limiter = ConnectionLimiter::new(limits);
            let one = limiter.admit(address(1), 0).unwrap();
            assert!((0..3).all(|_| limiter.admit(address(1), 0).is_none()));
            let two = limiter.admit(address(2), 0).unwrap();
            assert!(limiter.admit(address(3), 0).is_none());
            drop((one, two));
            assert!(limiter.admit(address(4), 0).is_none());
        });
        let wanted = [
            ("connections_per_address_max", "203.0.113.1"),
            ("connections_max", "203.0.113.3"),
            ("accepts_per_second_max", "203.0.113.4"),
        ];
        assert_eq!(lines.len(), wanted.len(), "{lines:?}");
        for (line, (limit, from)) in lines.iter().zip(wanted) {
            assert!(line.contains(limit) && line.contains(from), "{line}");
        }
    }

    #[test]
    fn accepts_beyond_the_rate_wait_for_the_next_second() {
        let limits = AcceptLimits { accepts_per_second_max: Some(1), ..AcceptLimits::default() };
        let limiter = ConnectionLimiter::new(limits);
        assert!(limiter.admit(address(1), 10).is_some());
        assert!(limiter.admit(address(1), 999).is_none());
        assert!(limiter.admit(address(1), 1000).is_some());
    }

    #[test]
    fn a_shard_whose_clock_lags_does_not_begin_the_second_anew() {
        let limits = AcceptLimits { accepts_per_second_max: Some(1), ..AcceptLimits::default() };
        let limiter = ConnectionLimiter::new(limits);
        assert!(limiter.admit(address(1), 1000).is_some());
        for (shard_a_ms, shard_b_ms) in [(1001, 999), (1002, 998)] {
            assert!(limiter.admit(address(1), shard_b_ms).is_none());
            assert!(limiter.admit(address(1), shard_a_ms).is_none());
        }
    }

    #[test]
    fn an_ipv6_host_is_counted_by_its_network() {
        let one: IpAddr = "2001:db8::1".parse().unwrap();
        let two: IpAddr = "2001:db8::2".parse().unwrap();
        let other: IpAddr = "2001:db8:1::1".parse().unwrap();
        assert_eq!(address_key(one), address_key(two));
        assert_ne!(address_key(one), address_key(other));
    }
}
