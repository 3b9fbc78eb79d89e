//! `cluster.registry`: the database of the store as the registry, and the address that such a node announces.

use std::collections::BTreeSet;
use std::fs::read_to_string;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, UdpSocket};
use std::sync::Arc;

use anyhow::{Context as _, Result, bail};
use dunlin::ClusterConfig;
use dunlin_net::is_internal;
use dunlin_postgres::Postgres;

/// Makes the database the registry. A node that listens on all addresses gets one to announce.
pub(super) async fn apply(cluster: &mut ClusterConfig, postgres: &Postgres) -> Result<()> {
    cluster.registry = Some(Arc::new(postgres.registry(&cluster.cluster)));
    let listen = cluster.listen.parse::<SocketAddr>().ok().filter(|addr| addr.ip().is_unspecified());
    if let Some(listen) = listen.filter(|_| cluster.advertise.is_none()) {
        let routed: Vec<_> = postgres.addresses().await.into_iter().filter_map(source_for).collect();
        let [ipv4, ipv6] = ["fib_trie", "if_inet6"].map(|name| read_to_string(format!("/proc/net/{name}")));
        let own = own_addresses(&ipv4.unwrap_or_default(), &ipv6.unwrap_or_default());
        let ip = choose(listen.ip(), &routed, &own).with_context(|| {
            format!("set cluster.advertise: the database {postgres} is not at another machine's address")
        })?;
        cluster.advertise = Some(SocketAddr::new(ip, listen.port()).to_string());
    }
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

/// The addresses of this machine, from two files of Linux.
fn own_addresses(fib_trie: &str, if_inet6: &str) -> BTreeSet<IpAddr> {
    let pairs = fib_trie.lines().zip(fib_trie.lines().skip(1));
    let local = pairs.filter(|(_, kind)| kind.trim() == "/32 host LOCAL");
    let ipv4 = local.filter_map(|(line, _)| line.split_whitespace().last()?.parse().ok());
    let bits = if_inet6.lines().filter_map(|line| u128::from_str_radix(line.get(..32)?, 16).ok());
    ipv4.chain(bits.map(|bits| Ipv6Addr::from_bits(bits).into())).collect()
}

/// Takes the first address that leads to the database, or else the machine's only private one.
fn choose(listen: IpAddr, routed: &[IpAddr], own: &BTreeSet<IpAddr>) -> Result<IpAddr> {
    let is_reachable = |ip: &&IpAddr| match ip {
        IpAddr::V4(ip) => !ip.is_loopback() && !ip.is_link_local(),
        IpAddr::V6(ip) => listen.is_ipv6() && !ip.is_loopback() && !ip.is_unicast_link_local(),
    };
    if let Some(ip) = routed.iter().find(is_reachable) {
        return Ok(*ip);
    }
    let private: Vec<_> = own.iter().filter(is_reachable).filter(|ip| is_internal(**ip)).collect();
    let listed = own.iter().map(ToString::to_string).collect::<Vec<_>>().join(", ");
    match private[..] {
        [ip] => Ok(*ip),
        [] => bail!("this machine has no private address for {listen}; it has [{listed}]"),
        _ => bail!("this machine has several private addresses for {listen}; it has [{listed}]"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ips<T: FromIterator<IpAddr>>(text: &str) -> T {
        text.split_whitespace().map(|ip| ip.parse().unwrap()).collect()
    }

    #[test]
    fn the_address_towards_the_database_is_announced_or_else_the_only_private_one() {
        let several = "several private addresses for 0.0.0.0; it has [10.0.0.5, 172.17.0.1]";
        let none = "no private address for 0.0.0.0; it has [127.0.0.1, 192.0.2.2, fd00::2]";
        for (listen, routed, own, expected) in [
            ("0.0.0.0", "10.0.0.5", "10.0.0.5 172.17.0.1", Ok("10.0.0.5")),
            ("0.0.0.0", "fd00::2 192.0.2.2", "", Ok("192.0.2.2")),
            ("::", "fd00::2 192.0.2.2", "", Ok("fd00::2")),
            ("0.0.0.0", "127.0.0.1", "127.0.0.1 169.254.172.2 100.64.0.9 fd00::2", Ok("100.64.0.9")),
            ("::", "", "::1 fe80::1 192.0.2.2 fd00::2", Ok("fd00::2")),
            ("0.0.0.0", "127.0.0.1", "10.0.0.5 172.17.0.1", Err(several)),
            ("0.0.0.0", "", "127.0.0.1 192.0.2.2 fd00::2", Err(none)),
        ] {
            let chosen = choose(listen.parse().unwrap(), &ips::<Vec<_>>(routed), &ips(own));
            let chosen = chosen.map(|ip| ip.to_string()).map_err(|error| error.to_string());
            let expected = expected.map(str::to_owned).map_err(|text| format!("this machine has {text}"));
            assert_eq!(chosen, expected);
        }
    }

    #[test]
    fn the_addresses_of_the_machine_are_read_without_networks_and_broadcasts() {
        let trie = "Main:\n  +-- 10.0.0.0/24 2 0 2\n     |-- 10.0.0.0\n        /24 link UNICAST\n     |-- 10.0.0.5
            /32 host LOCAL\n     |-- 10.0.0.255\n        /32 link BROADCAST\n     |-- 127.0.0.0\n        /8 host LOCAL\n";
        let inet6 = "fd000000000000000000000000000002 04 40 00 82     eth0\n";
        assert_eq!(own_addresses(&trie.repeat(2), inet6), ips("10.0.0.5 fd00::2"));
        assert_eq!(source_for("127.0.0.1:5432".parse().unwrap()), "127.0.0.1".parse().ok());
    }
}
