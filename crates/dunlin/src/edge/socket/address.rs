//! Normalizes client addresses, and decides which proxies are trusted to report them.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::sync::Once;

use dunlin_net::is_internal;
use dunlin_wire::forwarded_client;
use dunlin_wire::ws::header_values;
use ipnet::IpNet;

/// Normalizes a client's address for sessions, limits and logs. An IPv4 client keeps its IPv4 address even on
/// a dual-stack socket (`::ffff:0:0/96`) or behind NAT64 (`64:ff9b::/96`).
pub(super) fn canonical(addr: SocketAddr) -> SocketAddr {
    let IpAddr::V6(ip) = addr.ip() else { return addr };
    let translated = match ip.octets() {
        [0, 0x64, 0xff, 0x9b, 0, 0, 0, 0, 0, 0, 0, 0, v4 @ ..] => Some(Ipv4Addr::from(v4)),
        _ => None,
    };
    // NAT64 does not translate private addresses (RFC 6052, 3.1), and they have no limit by default.
    let translated = translated.filter(|ip| !is_internal((*ip).into()));
    ip.to_ipv4_mapped().or(translated).map_or(addr, |ip| (ip, addr.port()).into())
}

/// The proxies whose headers are trusted.
#[derive(Debug)]
pub(crate) struct Proxies {
    networks: Vec<IpNet>,
    /// The HTTP header that carries the client's address, or `None` for the PROXY protocol.
    http_header: Option<String>,
    /// Ensures that a missing header is logged only once.
    missing_header: Once,
}

impl Proxies {
    /// Parses addresses and networks, such as `10.0.0.7` and `10.0.0.0/8`. The error is the first invalid
    /// one.
    pub(crate) fn parse(ranges: &[String], http_header: Option<String>) -> Result<Self, String> {
        let parse = |range: &String| {
            let network = range.parse().or_else(|_| range.parse::<IpAddr>().map(IpNet::from));
            network.map_err(|_| range.clone())
        };
        let networks = ranges.iter().map(parse).collect::<Result<_, _>>()?;
        Ok(Self { networks, http_header, missing_header: Once::new() })
    }

    /// Whether the address belongs to a trusted proxy.
    pub(super) fn contains(&self, from: IpAddr) -> bool {
        self.networks.iter().any(|network| network.contains(&from.to_canonical()))
    }

    /// Whether every connection starts with a PROXY protocol header.
    pub(super) const fn use_proxy_protocol(&self) -> bool {
        self.http_header.is_none()
    }

    /// Extracts the client's address from the head of a trusted proxy's request.
    pub(super) fn client_of(&self, head: &[u8]) -> Option<SocketAddr> {
        let header = self.http_header.as_ref()?;
        let value = header_values(head, std::slice::from_ref(header)).into_values().next();
        let client = value.and_then(|value| forwarded_client(header, &value, |ip| self.contains(ip)));
        if client.is_none() {
            self.missing_header.call_once(|| {
                tracing::warn!(
                    header,
                    "a trusted proxy sent no client address; such clients use the proxy's address and \
                     bypass the per-address limit (logged once)"
                );
            });
        }
        client
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_ipv4_client_has_its_ipv4_address_in_every_notation() {
        let shown = |addr: &str| canonical(addr.parse().unwrap()).to_string();
        for addr in ["203.0.113.7:1", "[::ffff:203.0.113.7]:1", "[64:ff9b::203.0.113.7]:1"] {
            assert_eq!(shown(addr), "203.0.113.7:1");
        }
        for addr in ["[2001:db8::7]:1", "[::1]:1", "[64:ff9b::a00:1]:1", "[64:ff9b:1::cb00:7107]:1"] {
            assert_eq!(shown(addr), addr);
        }
    }
}
