//! Version 1 of the PROXY protocol: a line of text.

use std::net::{IpAddr, SocketAddr};

use super::ProxyHeader;

/// Start of each line.
pub(super) const SIGNATURE: &[u8] = b"PROXY ";

/// Minimum length: `PROXY UNKNOWN` with CR and LF.
pub(super) const LEN_MIN: usize = 15;

/// The specification's maximum length, including CR and LF.
pub(super) const LEN_MAX: usize = 107;

/// Parses a complete line. `None` if it is malformed.
pub(super) fn parse(line: &[u8]) -> Option<ProxyHeader> {
    let line = std::str::from_utf8(line.strip_prefix(SIGNATURE)?.strip_suffix(b"\r\n")?).ok()?;
    let mut fields = line.split(' ');
    let family = fields.next()?;
    if family == "UNKNOWN" {
        // The proxy may add addresses, which the specification says to ignore.
        return Some(ProxyHeader::Own);
    }

    let is_of_family = |ip: &IpAddr| match family {
        "TCP4" => ip.is_ipv4(),
        "TCP6" => ip.is_ipv6(),
        _ => false,
    };
    let mut ip = || fields.next()?.parse::<IpAddr>().ok();
    let client = ip()?;
    let server = ip()?;
    if !is_of_family(&client) || !is_of_family(&server) {
        return None;
    }

    let mut port = || fields.next()?.parse::<u16>().ok();
    let client_port = port()?;
    let _server_port = port()?;
    if fields.next().is_some() {
        return None;
    }
    Some(ProxyHeader::Client(SocketAddr::new(client, client_port)))
}
