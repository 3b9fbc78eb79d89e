//! The list of hosts that bypass a proxy, as Go reads `NO_PROXY`. hyper-util's list follows curl instead,
//! which ignores ports and reads a leading dot differently.

use std::net::IpAddr;

use ipnet::IpNet;

/// A parsed `NO_PROXY`.
#[derive(Debug, Clone, Default)]
pub(super) struct NoProxy(Vec<Entry>);

#[derive(Debug, Clone)]
struct Entry {
    hosts: Hosts,
    /// `None` matches any port.
    port: Option<String>,
}

#[derive(Debug, Clone)]
enum Hosts {
    All,
    Network(IpNet),
    /// `corp.test` includes its subdomains.
    Domain(String),
    /// `.corp.test` and `*.corp.test` exclude the domain itself.
    Subdomains(String),
}

impl NoProxy {
    /// Parses a comma-separated list. As in Go, a malformed entry matches nothing.
    pub(super) fn parse(list: &str) -> Self {
        let list = list.to_ascii_lowercase();
        Self(list.split(',').filter_map(|entry| Entry::parse(entry.trim())).collect())
    }

    /// Whether a URL's host and port bypass the proxy.
    pub(super) fn contains(&self, host: &str, port: u16) -> bool {
        let address = address_of(host);
        let name = host.to_ascii_lowercase();
        let port = port.to_string();
        self.0.iter().any(|entry| {
            let has_port = entry.port.as_ref().is_none_or(|own| *own == port);
            has_port && entry.hosts.contains(&name, address)
        })
    }
}

impl Entry {
    fn parse(text: &str) -> Option<Self> {
        if text == "*" {
            return Some(Self { hosts: Hosts::All, port: None });
        }
        if let Ok(network) = text.parse() {
            return Some(Self { hosts: Hosts::Network(network), port: None });
        }

        let (host, port) = split_port(text);
        let hosts = if let Ok(address) = host.parse::<IpAddr>() {
            Hosts::Network(address.to_canonical().into())
        } else if let Some(domain) = host.strip_prefix("*.").or_else(|| host.strip_prefix('.')) {
            Hosts::Subdomains(domain.to_owned())
        } else if host.is_empty() {
            return None;
        } else {
            Hosts::Domain(host.to_owned())
        };
        let port = match port {
            Some("") | None => None,
            Some(port) => Some(port.to_owned()),
        };
        Some(Self { hosts, port })
    }
}

impl Hosts {
    /// `address` is set if the host is an IP address, which no domain matches.
    fn contains(&self, name: &str, address: Option<IpAddr>) -> bool {
        let is_below = |domain: &str| name.strip_suffix(domain).is_some_and(|rest| rest.ends_with('.'));
        match (self, address) {
            (Self::All, _) => true,
            (Self::Network(network), Some(address)) => network.contains(&address),
            (Self::Domain(domain), None) => name == domain || is_below(domain),
            (Self::Subdomains(domain), None) => is_below(domain),
            _ => false,
        }
    }
}

/// Splits `host:port` or `[IPv6]:port`. The colons of a bare IPv6 address start no port.
fn split_port(text: &str) -> (&str, Option<&str>) {
    let bracketed = text.strip_prefix('[').and_then(|rest| rest.split_once("]:"));
    match bracketed.or_else(|| text.split_once(':')) {
        Some((host, port)) if !port.contains(':') => (host, Some(port)),
        _ => (text, None),
    }
}

/// Whether a URL's host is `localhost` or a loopback address.
pub(super) fn is_local(host: &str) -> bool {
    host.eq_ignore_ascii_case("localhost") || address_of(host).is_some_and(|address| address.is_loopback())
}

fn address_of(host: &str) -> Option<IpAddr> {
    let bare = host.trim_start_matches('[').trim_end_matches(']');
    bare.parse::<IpAddr>().ok().map(|address| address.to_canonical())
}
