//! `cluster.registry`: uses the store's database as the registry, and picks the addresses to advertise.

use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, UdpSocket};
use std::sync::Arc;

use anyhow::{Result, ensure};
use dunlin::ClusterConfig;
use dunlin_net::{is_internal, own_addresses};
use dunlin_postgres::Postgres;

/// Maximum number of advertised addresses. A container host has one for each container network.
const ADDRESSES_MAX: usize = 6;

/// Makes the database the registry. A node that listens on all addresses announces those that others may
/// reach.
pub(super) async fn apply(cluster: &mut ClusterConfig, postgres: &Postgres) -> Result<()> {
    cluster.registry = Some(Arc::new(postgres.registry(&cluster.cluster)));
    let Ok(listen) = cluster.listen.parse::<SocketAddr>() else { return Ok(()) };
    if !listen.ip().is_unspecified() || cluster.advertise.is_some() {
        return Ok(());
    }

    let routed: Vec<_> = postgres.addresses().await.into_iter().filter_map(source_for).collect();
    if listen.is_ipv4() && !routed.is_empty() && routed.iter().all(|ip| ip.is_ipv6() && !ip.is_loopback()) {
        tracing::warn!(
            "the database is reached over IPv6, but other nodes can connect only over IPv4; set cluster.listen to *:{}",
            listen.port()
        );
    }

    let ips = choose(listen.ip(), &routed, &own_addresses())?;
    let addrs: Vec<_> = ips.into_iter().map(|ip| SocketAddr::new(ip, listen.port()).to_string()).collect();
    cluster.advertise = Some(addrs.join(","));
    Ok(())
}

/// The local address of a connection to a server. Connecting a UDP socket sends nothing.
fn source_for(server: SocketAddr) -> Option<IpAddr> {
    let any: IpAddr =
        if server.is_ipv4() { Ipv4Addr::UNSPECIFIED.into() } else { Ipv6Addr::UNSPECIFIED.into() };
    let socket = UdpSocket::bind((any, 0)).ok()?;
    socket.connect(server).ok()?;
    Some(socket.local_addr().ok()?.ip().to_canonical())
}

/// The addresses that lead to the database, followed by the machine's private ones. Operators'
/// commands use only the first.
fn choose(listen: IpAddr, routed: &[IpAddr], own: &BTreeSet<IpAddr>) -> Result<Vec<IpAddr>> {
    let is_reachable = |ip: &&IpAddr| match ip {
        IpAddr::V4(ip) => !ip.is_loopback() && !ip.is_link_local(),
        IpAddr::V6(ip) => listen.is_ipv6() && !ip.is_loopback() && !ip.is_unicast_link_local(),
    };

    // IPv6 comes first, because container bridges use the same IPv4 addresses on every machine.
    let (ipv6, ipv4): (Vec<_>, Vec<_>) =
        own.iter().filter(|ip| is_internal(**ip)).partition(|ip| ip.is_ipv6());
    let mut seen = BTreeSet::new();
    let candidates = routed.iter().chain(ipv6).chain(ipv4).filter(is_reachable);
    let ips: Vec<_> = candidates.filter(|ip| seen.insert(**ip)).take(ADDRESSES_MAX).copied().collect();

    ensure!(
        !ips.is_empty(),
        "cannot find an address to advertise to other nodes among [{}]; set {}",
        own.iter().map(ToString::to_string).collect::<Vec<_>>().join(", "),
        if listen.is_ipv4() {
            "cluster.listen to *:PORT for IPv6, or cluster.advertise"
        } else {
            "cluster.advertise"
        }
    );
    Ok(ips)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ips<T: FromIterator<IpAddr>>(text: &str) -> T {
        text.split_whitespace().map(|ip| ip.parse().unwrap()).collect()
    }

    #[test]
    fn the_address_towards_the_database_is_announced_first_and_then_the_private_ones() {
        for (listen, routed, own, expected) in [
            ("0.0.0.0", "172.17.0.1", "10.0.0.5 172.17.0.1", "172.17.0.1 10.0.0.5"),
            ("0.0.0.0", "fd00::2 192.0.2.2", "", "192.0.2.2"),
            ("::", "fd00::2 192.0.2.2", "", "fd00::2 192.0.2.2"),
            (
                "::",
                "172.19.0.2",
                "172.19.0.2 172.19.0.3 fdaa::2 2001:db8::1",
                "172.19.0.2 fdaa::2 172.19.0.3",
            ),
            ("0.0.0.0", "127.0.0.1", "127.0.0.1 169.254.172.2 100.64.0.9 fd00::2", "100.64.0.9"),
            ("::", "", "::1 fe80::1 192.0.2.2 fd00::2", "fd00::2"),
        ] {
            let chosen = choose(listen.parse().unwrap(), &ips::<Vec<_>>(routed), &ips(own));
            assert_eq!(chosen.unwrap(), ips::<Vec<_>>(expected));
        }
        assert_eq!(source_for("127.0.0.1:5432".parse().unwrap()), "127.0.0.1".parse().ok());
    }

    #[test]
    fn a_machine_with_only_ipv6_is_advised_to_listen_on_it() {
        let error =
            choose(Ipv4Addr::UNSPECIFIED.into(), &ips::<Vec<_>>("fd00::2"), &ips("127.0.0.1 fd00::2"));
        assert!(
            error.unwrap_err().to_string().contains("[127.0.0.1, fd00::2]; set cluster.listen to *:PORT")
        );
    }
}
