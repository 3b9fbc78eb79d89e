//! Classifies local and private addresses.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};

/// Returns whether an address is on this machine or a private network, without other tenants.
/// IPv4-mapped IPv6 addresses count as IPv4.
#[must_use]
pub const fn is_near(ip: IpAddr) -> bool {
    match ip.to_canonical() {
        IpAddr::V4(ip) => ip.is_loopback() || ip.is_private() || ip.is_link_local(),
        IpAddr::V6(ip) => ip.is_loopback() || ip.is_unique_local() || ip.is_unicast_link_local(),
    }
}

/// Returns whether an address isn't publicly routable, so that a connection from it must come from a proxy or
/// the same network. This covers [`is_near`] plus the shared address space 100.64.0.0/10 (RFC 6598), which
/// some clouds use for load balancers and pods. Other tenants may be on that shared network.
#[must_use]
pub const fn is_internal(ip: IpAddr) -> bool {
    is_near(ip) || matches!(ip.to_canonical(), IpAddr::V4(ip) if is_shared(ip))
}

/// Returns whether the internet routes an address. Container networks also use the ranges that are reserved
/// for documentation, benchmarks and future use.
#[must_use]
pub const fn is_public(ip: IpAddr) -> bool {
    match ip.to_canonical() {
        IpAddr::V4(ipv4) => {
            let is_reserved = matches!(ipv4.octets(), [0 | 224.., ..] | [192, 0, 0, _] | [198, 18 | 19, ..]);
            !is_internal(ip) && !is_reserved && !ipv4.is_documentation()
        }
        IpAddr::V6(ipv6) => match ipv6.segments() {
            [0x2001, 0xdb8, ..] => false,
            // The second prefix is that of IPv4 peers behind NAT64.
            [0x2000..=0x3fff, ..] | [0x64, 0xff9b, ..] => true,
            _ => false,
        },
    }
}

/// Returns the address at which to reach a local server listening on `addr`. An unspecified address can't be
/// connected to, so it is replaced with loopback.
#[must_use]
pub fn connectable(mut addr: SocketAddr) -> SocketAddr {
    match addr.ip() {
        IpAddr::V4(ip) if ip.is_unspecified() => addr.set_ip(Ipv4Addr::LOCALHOST.into()),
        IpAddr::V6(ip) if ip.is_unspecified() => addr.set_ip(Ipv6Addr::LOCALHOST.into()),
        _ => {}
    }
    addr
}

const fn is_shared(ip: Ipv4Addr) -> bool {
    matches!(ip.octets(), [100, 64..=127, _, _])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn addresses_of_this_machine_and_of_private_networks_are_near_in_every_notation() {
        for near in [
            "127.0.0.1",
            "10.1.2.3",
            "192.168.0.9",
            "169.254.1.1",
            "::1",
            "fd00::1",
            "fe80::1",
            "::ffff:10.0.0.1",
        ] {
            assert!(is_near(near.parse().unwrap()), "{near}");
            assert!(is_internal(near.parse().unwrap()), "{near}");
        }
        for far in ["0.0.0.0", "::", "8.8.8.8", "172.32.0.1", "2001:db8::1", "::ffff:8.8.8.8"] {
            assert!(!is_near(far.parse().unwrap()), "{far}");
            assert!(!is_internal(far.parse().unwrap()), "{far}");
        }
    }

    #[test]
    fn only_addresses_that_the_internet_routes_are_public() {
        for public in ["8.8.8.8", "172.32.0.1", "::ffff:8.8.8.8", "2a01:4f8::1", "64:ff9b::808:808"] {
            assert!(is_public(public.parse().unwrap()), "{public}");
        }
        for other in [
            "0.0.0.0",
            "10.0.0.1",
            "100.64.0.1",
            "192.0.2.2",
            "198.19.0.1",
            "240.0.0.1",
            "::",
            "fdaa::1",
            "2001:db8::1",
        ] {
            assert!(!is_public(other.parse().unwrap()), "{other}");
        }
    }

    #[test]
    fn unspecified_address_is_reached_by_the_loopback() {
        let pairs =
            [("0.0.0.0:80", "127.0.0.1:80"), ("[::]:80", "[::1]:80"), ("192.0.2.1:80", "192.0.2.1:80")];
        for (listen, connect) in pairs {
            assert_eq!(connectable(listen.parse().unwrap()), connect.parse().unwrap());
        }
    }

    #[test]
    fn shared_addresses_are_internal_and_not_near() {
        for shared in ["100.64.0.0", "100.125.3.4", "100.127.255.255", "::ffff:100.64.0.1"] {
            assert!(!is_near(shared.parse().unwrap()), "{shared}");
            assert!(is_internal(shared.parse().unwrap()), "{shared}");
        }
        for routed in ["100.63.255.255", "100.128.0.0"] {
            assert!(!is_internal(routed.parse().unwrap()), "{routed}");
        }
    }
}
