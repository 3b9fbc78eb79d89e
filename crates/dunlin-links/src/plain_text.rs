//! Keeps a cluster port without TLS off the internet, because it treats every peer as a node.
//!
//! A node doesn't start if it knows that the port has a public address. It can't see a public address that a
//! cloud or a router forwards to it, so the port also rejects connections from public addresses.

use std::collections::BTreeSet;
use std::net::{IpAddr, SocketAddr, ToSocketAddrs as _};

use dunlin_net::{LogLimit, is_public, own_addresses};

use crate::config::ClusterConfig;

/// The cluster port would accept plain text on a public address.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error(
    "the cluster port has no TLS and the public address {ip}, so anyone could act as a node; write a private \
     address, as in `cluster.listen = \"10.0.0.1:{port}\"`, or set up `[cluster.tls]`. If a firewall admits \
     only your nodes, write `cluster.allow_plain_text = true`"
)]
pub struct OpenPort {
    ip: IpAddr,
    port: u16,
}

impl ClusterConfig {
    /// Checks that the cluster port is protected, as a starting node does. It blocks to resolve `listen`.
    ///
    /// # Errors
    ///
    /// [`OpenPort`] if the node has no TLS, and listens on or advertises a public address.
    pub fn check_port(&self) -> Result<(), OpenPort> {
        let first = self.listen.to_socket_addrs().ok().and_then(|mut addrs| addrs.next());
        first.map_or(Ok(()), |addr| self.check_address(addr, &own_addresses()))
    }

    /// Checks the port at `addr`, on a machine with these addresses.
    pub(crate) fn check_address(&self, addr: SocketAddr, own: &BTreeSet<IpAddr>) -> Result<(), OpenPort> {
        // `[::]` accepts IPv4 too.
        let is_covered = |ip: &IpAddr| addr.ip().is_unspecified() && (addr.is_ipv6() || ip.is_ipv4());
        let advertised = self.advertise.iter().flat_map(|addrs| addrs.split(','));
        let advertised =
            advertised.filter_map(|addr| addr.trim().parse().ok()).map(|addr: SocketAddr| addr.ip());

        let mut ips = own.iter().copied().filter(is_covered).chain([addr.ip()]).chain(advertised);
        match ips.find(|ip| self.is_private_only() && is_public(*ip)) {
            Some(ip) => Err(OpenPort { ip, port: addr.port() }),
            None => Ok(()),
        }
    }

    /// Whether only the network protects the port.
    const fn is_private_only(&self) -> bool {
        self.tls.is_none() && !self.allow_plain_text
    }
}

/// Decides which peers may connect to the port.
#[derive(Debug)]
pub(crate) struct PeerFilter {
    is_private_only: bool,
    rejections: LogLimit<60>,
}

impl PeerFilter {
    pub(crate) fn new(config: &ClusterConfig) -> Self {
        Self { is_private_only: config.is_private_only(), rejections: LogLimit::default() }
    }

    /// Returns whether to serve a connection, and logs it if not.
    pub(crate) fn admit(&self, from: Option<SocketAddr>) -> bool {
        let Some(from) = from else { return true };
        if !self.is_private_only || !is_public(from.ip()) {
            return true;
        }

        if let Some(left_out) = self.rejections.admit() {
            let hint = "if it is your node, set up cluster.tls; otherwise close the port in your firewall";
            tracing::warn!(%from, hint, left_out, "rejected a public address on a cluster port without TLS");
        }
        false
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tls::TlsConfig;

    fn public_address(config: &ClusterConfig, own: &[&str]) -> Option<String> {
        let own = own.iter().map(|ip| ip.parse().unwrap()).collect();
        config.check_address(config.listen.parse().unwrap(), &own).err().map(|open| open.ip.to_string())
    }

    #[test]
    fn a_port_is_open_if_any_of_its_addresses_is_public() {
        let container = ["127.0.0.1", "172.17.0.2", "100.64.0.7", "fd00::2"];
        let dual_stack = ["10.0.0.1", "2a01:4f8::1"];
        let server = ["10.0.0.1", "8.8.8.8"];
        for (listen, own, expected) in [
            ("0.0.0.0:7001", &container[..], None),
            ("[::]:7001", &container, None),
            ("0.0.0.0:7001", &dual_stack, None),
            ("[::]:7001", &dual_stack, Some("2a01:4f8::1")),
            ("10.0.0.1:7001", &server, None),
            ("0.0.0.0:7001", &server, Some("8.8.8.8")),
            ("[::]:7001", &server, Some("8.8.8.8")),
            ("8.8.8.8:7001", &[], Some("8.8.8.8")),
        ] {
            assert_eq!(
                public_address(&ClusterConfig::new("a", listen), own).as_deref(),
                expected,
                "{listen}"
            );
        }

        let advertise = Some("10.0.0.1:7001, 8.8.8.8:7001".to_owned());
        let forwarded = ClusterConfig { advertise, ..ClusterConfig::new("a", "10.0.0.1:7001") };
        assert_eq!(public_address(&forwarded, &[]).as_deref(), Some("8.8.8.8"));
    }

    #[test]
    fn only_a_protected_port_has_public_addresses_and_peers() {
        let plain = ClusterConfig::new("a", "8.8.8.8:7001");
        let admits = |config: &ClusterConfig, from: &str| PeerFilter::new(config).admit(from.parse().ok());
        assert!(!admits(&plain, "8.8.4.4:1") && !admits(&plain, "[::ffff:8.8.4.4]:1"));
        assert!(admits(&plain, "10.0.0.2:1") && admits(&plain, "in-process"));

        let with_tls = plain.clone().tls(TlsConfig::new("ca.pem", "node.pem", "node.key"));
        for config in [with_tls, ClusterConfig { allow_plain_text: true, ..plain }] {
            assert_eq!(public_address(&config, &[]), None);
            assert!(admits(&config, "8.8.4.4:1"));
        }
    }
}
