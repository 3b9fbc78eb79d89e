//! Compares addresses without DNS lookups.

use std::net::{IpAddr, SocketAddr};

/// Host and port of a URL, or of `host:port`.
#[must_use]
pub fn host_and_port(url: &str) -> &str {
    url.split_once("://").map_or(url, |(_, addr)| addr).trim_end_matches('/')
}

/// Whether two addresses refer to the same socket.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Compared {
    /// They do.
    Same,
    /// They don't.
    Different,
    /// Only a DNS lookup could tell. Also used for placeholders: wildcard addresses and port 0.
    Unknown,
}

/// Compares two URLs or `host:port` strings, ignoring schemes.
#[must_use]
pub fn compare(one: &str, other: &str) -> Compared {
    let one = host_and_port(one);
    let other = host_and_port(other);
    if one.eq_ignore_ascii_case(other) {
        return Compared::Same;
    }

    if let (Ok(one), Ok(other)) = (one.parse::<SocketAddr>(), other.parse::<SocketAddr>()) {
        let is_open = |addr: SocketAddr| addr.ip().to_canonical().is_unspecified() || addr.port() == 0;
        return match (one.ip().to_canonical(), one.port()) == (other.ip().to_canonical(), other.port()) {
            true => Compared::Same,
            false if is_open(one) || is_open(other) => Compared::Unknown,
            false => Compared::Different,
        };
    }

    let (Some((one_host, one_port)), Some((other_host, other_port))) =
        (one.rsplit_once(':'), other.rsplit_once(':'))
    else {
        return Compared::Unknown;
    };
    let is_name = |host: &str| host.trim_matches(['[', ']']).parse::<IpAddr>().is_err();
    let has_port = one_port != "0" && other_port != "0";
    match one_host.eq_ignore_ascii_case(other_host) && is_name(one_host) && has_port {
        true => Compared::Different,
        false => Compared::Unknown,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn addresses_differ_only_if_no_name_server_could_make_them_equal() {
        let rows = [
            ("http://10.0.0.3:7001", "10.0.0.3:7001", Compared::Same),
            ("http://10.0.0.3:7001/", "https://10.0.0.3:7001", Compared::Same),
            ("http://Voter-3:7001", "voter-3:7001", Compared::Same),
            ("[::ffff:10.0.0.3]:7001", "10.0.0.3:7001", Compared::Same),
            ("http://10.0.0.3:7001", "10.0.0.4:7001", Compared::Different),
            ("http://127.0.0.1:7003", "127.0.0.1:7004", Compared::Different),
            ("http://voter-3:7001", "voter-3:7002", Compared::Different),
            ("http://10.0.0.3:7001", "0.0.0.0:7001", Compared::Unknown),
            ("http://10.0.0.3:7001", "[::]:7001", Compared::Unknown),
            ("http://127.0.0.1:7003", "127.0.0.1:0", Compared::Unknown),
            ("http://voter-3:7001", "10.0.0.3:7001", Compared::Unknown),
            ("http://voter-3:7001", "voter-3.example:7001", Compared::Unknown),
            ("memory", "10.0.0.3:7001", Compared::Unknown),
        ];

        for (one, other, expected) in rows {
            assert_eq!((compare(one, other), compare(other, one)), (expected, expected), "{one} {other}");
        }
    }
}
