//! Server addresses: `ws://`, `wss://`, `tcp://` and `tls://`.

use std::net::Ipv6Addr;

use dunlin_net::masked_url;
use dunlin_wire::gather::GATE_PARAMETER;
use http::Uri;

/// A parsed server address.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Address {
    pub(crate) is_tls: bool,
    pub(crate) is_websocket: bool,
    /// Host name or IP address; IPv6 without brackets.
    pub(crate) host: String,
    pub(crate) port: u16,
    /// Path and query of a WebSocket; `/` otherwise.
    pub(crate) path: String,
}

/// Why an address is invalid.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum UrlError {
    /// The scheme is missing, or is not `ws`, `wss`, `tcp` or `tls`.
    #[error("{url:?} does not begin with ws://, wss://, tcp:// or tls://")]
    Scheme {
        /// The address.
        url: String,
    },
    /// The host is missing, malformed or preceded by user information, or the address has a character that
    /// needs percent-encoding, such as a space.
    #[error("invalid host or unescaped character in {url:?}")]
    Host {
        /// The address.
        url: String,
    },
    /// The port is not a number from 1 to 65535, or is missing in a `tcp` or `tls` address.
    #[error("missing or invalid port in {url:?}")]
    Port {
        /// The address.
        url: String,
    },
    /// A `tcp` or `tls` address has a path.
    #[error("unexpected path in {url:?}: only ws:// and wss:// have one")]
    Path {
        /// The address.
        url: String,
    },
}

impl Address {
    pub(crate) fn parse(url: &str) -> Result<Self, UrlError> {
        let shown = || masked_url(url);
        let uri = match url.parse::<Uri>() {
            Ok(uri) => uri,
            Err(_) if url.contains("://") => return Err(UrlError::Host { url: shown() }),
            Err(_) => return Err(UrlError::Scheme { url: shown() }),
        };

        let (is_websocket, is_tls) = match uri.scheme_str().map(str::to_ascii_lowercase).as_deref() {
            Some("ws") => (true, false),
            Some("wss") => (true, true),
            Some("tcp") => (false, false),
            Some("tls") => (false, true),
            _ => return Err(UrlError::Scheme { url: shown() }),
        };

        let path = match uri.query() {
            Some(query) => format!("{}?{query}", uri.path()),
            None => uri.path().to_owned(),
        };
        if !is_websocket && path != "/" {
            return Err(UrlError::Path { url: shown() });
        }

        let (host, port) = host_and_port(&uri).ok_or_else(|| UrlError::Host { url: shown() })?;
        let port = match (port, is_websocket) {
            ("", true) => default_port(is_tls),
            (port, _) => parse_port(port).ok_or_else(|| UrlError::Port { url: shown() })?,
        };
        Ok(Self { is_tls, is_websocket, host: host.to_owned(), port, path })
    }

    pub(crate) const fn has_scheme_of(&self, other: &Self) -> bool {
        self.is_tls == other.is_tls && self.is_websocket == other.is_websocket
    }

    /// This WebSocket address with the query parameter that asks for the gate's ID.
    pub(crate) fn with_hint(&self, hint: &str) -> Self {
        let separator = if self.path.contains('?') { '&' } else { '?' };
        Self { path: format!("{}{separator}{GATE_PARAMETER}={hint}", self.path), ..self.clone() }
    }

    /// Value of the `Host` header. As in browsers, the default port of the scheme is omitted.
    pub(crate) fn host_header(&self) -> String {
        let host = if self.host.contains(':') { format!("[{}]", self.host) } else { self.host.clone() };
        if self.port == default_port(self.is_tls) { host } else { format!("{host}:{}", self.port) }
    }
}

const fn default_port(is_tls: bool) -> u16 {
    if is_tls { 443 } else { 80 }
}

fn parse_port(port: &str) -> Option<u16> {
    let is_number = port.bytes().all(|byte| byte.is_ascii_digit());
    match port.parse() {
        Ok(port @ 1..) if is_number => Some(port),
        _ => None,
    }
}

/// Returns the host without brackets, and the port's text, which may be empty. [`Uri::port`] can't tell an
/// invalid port from a missing one.
fn host_and_port(uri: &Uri) -> Option<(&str, &str)> {
    let authority = uri.authority()?;
    let host = authority.host();
    if host.is_empty() || authority.as_str().contains('@') {
        return None;
    }

    let port = match authority.as_str().strip_prefix(host)? {
        "" => "",
        rest => rest.strip_prefix(':')?,
    };

    let Some(bracketed) = host.strip_prefix('[') else { return Some((host, port)) };
    let address = bracketed.strip_suffix(']')?;
    address.parse::<Ipv6Addr>().ok()?;
    Some((address, port))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(url: &str) -> (bool, bool, String, u16, String) {
        let address = Address::parse(url).unwrap();
        (address.is_websocket, address.is_tls, address.host, address.port, address.path)
    }

    #[test]
    fn each_scheme_is_read() {
        assert_eq!(parse("ws://a:1/p?q=1#f"), (true, false, "a".into(), 1, "/p?q=1".into()));
        assert_eq!(parse("WSS://a.example"), (true, true, "a.example".into(), 443, "/".into()));
        assert_eq!(parse("ws://[::1]?q"), (true, false, "::1".into(), 80, "/?q".into()));
        assert_eq!(parse("ws://a/é?k=%20|é"), (true, false, "a".into(), 80, "/é?k=%20|é".into()));
        assert_eq!(parse("tcp://127.0.0.1:3250"), (false, false, "127.0.0.1".into(), 3250, "/".into()));
        assert_eq!(parse("tls://[::1]:3250/"), (false, true, "::1".into(), 3250, "/".into()));
    }

    #[test]
    fn host_header_has_brackets_and_no_default_port() {
        let header = |url| Address::parse(url).unwrap().host_header();
        assert_eq!(header("ws://a"), "a");
        assert_eq!(header("ws://a:443"), "a:443");
        assert_eq!(header("wss://a:443"), "a");
        assert_eq!(header("ws://[::1]:8080/"), "[::1]:8080");
    }

    #[test]
    fn invalid_address_is_rejected_with_its_invalid_part() {
        let error = |url: &str| Address::parse(url).unwrap_err();
        for url in ["", "a:1", "http://a", "ws:/a"] {
            assert_eq!(error(url), UrlError::Scheme { url: url.to_owned() });
        }
        for url in ["ws://", "ws://:80", "ws://[::1", "ws://[a]", "ws://[::1]x", "ws://a b", "ws://a/b c"] {
            assert_eq!(error(url), UrlError::Host { url: url.to_owned() });
        }
        for url in ["tcp://a", "ws://a:0", "ws://a:65536", "ws://a:+1", "ws://a:x"] {
            assert_eq!(error(url), UrlError::Port { url: url.to_owned() });
        }
        assert_eq!(error("ws://u:pw@a?k=v"), UrlError::Host { url: "ws://***@a?k=***".to_owned() });
        assert_eq!(error("ws://u@a"), UrlError::Host { url: "ws://***@a".to_owned() });
        assert_eq!(error("tcp://a:1/p"), UrlError::Path { url: "tcp://a:1/p".to_owned() });
    }
}
