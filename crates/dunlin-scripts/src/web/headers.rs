//! Rewrites headers between a client and the web app, as a reverse proxy must. It uses no I/O.
//!
//! Invariant: no well-known header in which a client claims an address, a host or a protocol reaches the app,
//! unless a trusted proxy has passed it on.

use std::net::IpAddr;

use http::header::{CONNECTION, CONTENT_LENGTH, CONTENT_TYPE, FORWARDED, HOST, TRANSFER_ENCODING};
use http::{HeaderMap, HeaderName, HeaderValue};

const FORWARDED_FOR: HeaderName = HeaderName::from_static("x-forwarded-for");
pub(super) const FORWARDED_PROTO: HeaderName = HeaderName::from_static("x-forwarded-proto");

/// CDNs and load balancers name their client in these, and libraries such as `request-ip` believe them.
const VENDOR_ADDRESS_HEADERS: [&str; 12] = [
    "cf-connecting-ip",
    "cf-connecting-ipv6",
    "cf-pseudo-ipv4",
    "do-connecting-ip",
    "fastly-client-ip",
    "fly-client-ip",
    "forwarded-for",
    "true-client-ip",
    "x-appengine-user-ip",
    "x-client-ip",
    "x-cluster-client-ip",
    "x-forwarded",
];

/// Returns whether a proxy says that its client uses HTTPS. The last value is the nearest proxy's own.
pub(super) fn proxy_reports_https(headers: &HeaderMap) -> Option<bool> {
    let in_forwarded = || {
        let mut pairs = items(headers, FORWARDED).last()?.split(';').filter_map(|pair| pair.split_once('='));
        let (_, value) = pairs.find(|(name, _)| name.trim().eq_ignore_ascii_case("proto"))?;
        Some(value.trim_matches('"'))
    };
    let protocol = items(headers, FORWARDED_PROTO).last().or_else(in_forwarded)?;
    Some(protocol.eq_ignore_ascii_case("https"))
}

pub(super) fn asks_to_close(headers: &HeaderMap) -> bool {
    items(headers, CONNECTION).any(|option| option.eq_ignore_ascii_case("close"))
}

pub(super) fn is_event_stream(headers: &HeaderMap) -> bool {
    headers.get(CONTENT_TYPE).is_some_and(|value| value.as_bytes().starts_with(b"text/event-stream"))
}

/// Replaces a request's claims about its client with the gate's own.
pub(super) fn rewrite_request(headers: &mut HeaderMap, client: Option<IpAddr>, is_https: bool) {
    remove_hop_by_hop(headers, |name| {
        name.starts_with("x-forwarded-") || matches!(name, "expect" | "forwarded" | "x-real-ip")
    });
    // hyper has ignored the length, and Node would reject the pair.
    if headers.contains_key(TRANSFER_ENCODING) {
        headers.remove(CONTENT_LENGTH);
    }

    if let Some(Ok(client)) = client.map(|client| HeaderValue::try_from(client.to_string())) {
        headers.insert(FORWARDED_FOR, client);
    }
    let protocol =
        if is_https { HeaderValue::from_static("https") } else { HeaderValue::from_static("http") };
    headers.insert(FORWARDED_PROTO, protocol);
}

/// Call this unless a trusted proxy has sent the request. Its headers pass, as through nginx and Caddy.
pub(super) fn remove_vendor_addresses(headers: &mut HeaderMap) {
    let is_vendors = |name: &&HeaderName| VENDOR_ADDRESS_HEADERS.contains(&name.as_str());
    while let Some(name) = headers.keys().find(is_vendors).cloned() {
        headers.remove(name);
    }
}

/// hyper chooses the framing that the client understands.
pub(super) fn rewrite_response(headers: &mut HeaderMap) {
    remove_hop_by_hop(headers, |name| name == "transfer-encoding");
}

/// Removes the headers that concern only one connection (RFC 9110, section 7.6.1), and the `unwanted` ones.
fn remove_hop_by_hop(headers: &mut HeaderMap, is_unwanted: impl Fn(&str) -> bool) {
    let options = items(headers, CONNECTION).filter(|option| !option.eq_ignore_ascii_case("keep-alive"));
    let named: Vec<_> = options.filter_map(|option| HeaderName::try_from(option).ok()).collect();
    for name in named.into_iter().filter(|name| ![HOST, TRANSFER_ENCODING].contains(name)) {
        headers.remove(name);
    }

    let is_removed = |name: &&HeaderName| {
        let name = name.as_str();
        matches!(name, "connection" | "keep-alive" | "proxy-connection" | "te" | "upgrade")
            || is_unwanted(name)
    };
    while let Some(name) = headers.keys().find(is_removed).cloned() {
        headers.remove(name);
    }
}

/// Splits a comma-separated header.
fn items(headers: &HeaderMap, name: HeaderName) -> impl Iterator<Item = &str> {
    let lines = headers.get_all(name).into_iter().filter_map(|line| line.to_str().ok());
    lines.flat_map(|line| line.split(',')).map(str::trim)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn headers(pairs: &[(&'static str, &'static str)]) -> HeaderMap {
        let pair = |&(name, value)| (HeaderName::from_static(name), HeaderValue::from_static(value));
        pairs.iter().map(pair).collect()
    }

    #[test]
    fn a_client_can_neither_forge_nor_remove_what_the_gate_says_about_it() {
        let mut sent = headers(&[
            ("host", "game.example"),
            ("connection", "x-forwarded-for, host, x-hop"),
            ("x-hop", "1"),
            ("x-forwarded-for", "10.0.0.1"),
            ("x-forwarded-host", "other.example"),
            ("x-forwarded-proto", "https"),
            ("x-real-ip", "10.0.0.1"),
            ("forwarded", "for=10.0.0.1"),
        ]);
        rewrite_request(&mut sent, Some([203, 0, 113, 7].into()), false);

        let expected =
            [("host", "game.example"), ("x-forwarded-for", "203.0.113.7"), ("x-forwarded-proto", "http")];
        assert_eq!(sent, headers(&expected));
    }

    #[test]
    fn the_nearest_proxy_names_the_protocol() {
        for (header, expected) in [
            (("x-forwarded-proto", "HTTPS"), Some(true)),
            (("x-forwarded-proto", "https, http"), Some(false)),
            (("forwarded", "proto=http, for=203.0.113.7;proto=\"https\""), Some(true)),
            (("forwarded", "proto=https, for=203.0.113.7"), None),
        ] {
            assert_eq!(proxy_reports_https(&headers(&[header])), expected, "{header:?}");
        }
    }
}
