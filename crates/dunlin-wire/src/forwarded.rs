//! Extracts the client address from HTTP proxy headers: `Forwarded` (RFC 7239), and address lists such as
//! `X-Forwarded-For`.
//!
//! Each proxy appends the address of its peer, so only the end of a header comes from trusted proxies; the
//! client chooses the rest. Headers are therefore parsed from the right, and nothing before the client's
//! address can change the result.

use std::net::{IpAddr, SocketAddr};

/// Returns the client address from a trusted proxy's header: the rightmost untrusted one. `name` selects the
/// syntax. The values of a repeated header are joined with commas. The port is 0 if the header has none.
///
/// If all addresses are trusted, the result is the leftmost one. An entry without an address, such as
/// `unknown` or an obfuscated name, ends the search: the result is the proxy to its right, or `None`.
///
/// ```
/// use dunlin_wire::forwarded_client;
///
/// let is_trusted = |ip: std::net::IpAddr| ip.is_loopback();
/// let client = forwarded_client("x-forwarded-for", "192.0.2.1, 203.0.113.7, 127.0.0.1", is_trusted);
/// assert_eq!(client, Some(([203, 0, 113, 7], 0).into()));
/// ```
pub fn forwarded_client(name: &str, value: &str, is_trusted: impl Fn(IpAddr) -> bool) -> Option<SocketAddr> {
    let has_parameters = name.eq_ignore_ascii_case("forwarded");
    let mut client = None;
    for entry in items_from_right(value, b',') {
        let node = if has_parameters { for_parameter(entry) } else { Some(entry) };
        let Some(address) = node.and_then(address) else { break };
        client = Some(address);
        if !is_trusted(address.ip()) {
            break;
        }
    }
    client
}

/// Iterates over a list's non-empty items in reverse. Separators in quoted strings are ignored, since a proxy
/// may quote its client's `Host` header.
fn items_from_right(list: &str, separator: u8) -> impl Iterator<Item = &str> {
    let mut rest = Some(list);
    let items = std::iter::from_fn(move || {
        let list = rest?;
        let at = last_separator(list.as_bytes(), separator);
        rest = at.and_then(|at| list.get(..at));
        list.get(at.map_or(0, |at| at + 1)..)
    });
    items.map(str::trim_ascii).filter(|item| !item.is_empty())
}

fn last_separator(mut list: &[u8], separator: u8) -> Option<usize> {
    let mut is_quoted = false;
    while let [before @ .., last] = list {
        match *last {
            // The quote that opens a string follows a `=`, so one that follows a backslash is escaped.
            b'"' if is_quoted && before.ends_with(b"\\") => {}
            b'"' => is_quoted = !is_quoted,
            byte if byte == separator && !is_quoted => return Some(before.len()),
            _ => {}
        }
        list = before;
    }
    None
}

/// The value of `for` in an entry of `Forwarded`, without its quotes. `None` unless the entry has exactly
/// one.
fn for_parameter(entry: &str) -> Option<&str> {
    let parameters = items_from_right(entry, b';').filter_map(|parameter| parameter.split_once('='));
    let mut values = parameters.filter(|(name, _)| name.eq_ignore_ascii_case("for")).map(|(_, value)| value);
    let value = values.next()?;
    if values.next().is_some() {
        return None;
    }
    Some(value.strip_prefix('"').and_then(|value| value.strip_suffix('"')).unwrap_or(value))
}

/// Parses an address with or without a port. IPv6 addresses need brackets only before a port.
fn address(node: &str) -> Option<SocketAddr> {
    let ip = |host: &str| {
        host.strip_prefix('[').and_then(|host| host.strip_suffix(']')).unwrap_or(host).parse::<IpAddr>().ok()
    };
    if let Some(ip) = ip(node) {
        return Some(SocketAddr::new(ip, 0));
    }
    let (host, port) = node.rsplit_once(':')?;
    let port = if port.starts_with('_') { 0 } else { port.parse().ok()? };
    Some(SocketAddr::new(ip(host)?, port))
}

#[cfg(test)]
mod tests;
