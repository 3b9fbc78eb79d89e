//! Connection keys: requests with equal keys may share connections.

use std::fmt;
use std::hash::{Hash, Hasher};
use std::sync::Arc;

use http::Uri;
use http::uri::Authority;

/// A URI scheme.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum Scheme {
    /// `http`: without TLS.
    Http,
    /// `https`: with TLS.
    Https,
}

impl Scheme {
    /// Returns the URI's scheme, or `None` if it is missing or unsupported.
    #[must_use]
    pub fn of(uri: &Uri) -> Option<Self> {
        let scheme = uri.scheme()?;
        if *scheme == http::uri::Scheme::HTTP {
            Some(Self::Http)
        } else if *scheme == http::uri::Scheme::HTTPS {
            Some(Self::Https)
        } else {
            None
        }
    }

    /// Returns the default port: 80 or 443.
    #[must_use]
    pub const fn default_port(self) -> u16 {
        match self {
            Self::Http => 80,
            Self::Https => 443,
        }
    }

    const fn default_port_text(self) -> &'static str {
        match self {
            Self::Http => "80",
            Self::Https => "443",
        }
    }

    /// Returns the scheme as it appears in a URI.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Http => "http",
            Self::Https => "https",
        }
    }
}

impl fmt::Display for Scheme {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

/// The key that connections are pooled under: scheme, host and port, proxy, and whether HTTP/1 is required.
/// Go calls it `connectMethodKey`.
///
/// The host is case-insensitive, a default port is the same as no port, and userinfo is ignored. Plaintext
/// requests through an HTTP proxy share the connections to that proxy, regardless of their host.
#[derive(Clone, Eq)]
pub struct ConnKey {
    scheme: Scheme,
    authority: Authority,
    proxy: Option<Arc<str>>,
    is_http1_only: bool,
}

impl ConnKey {
    /// Returns the key for a direct connection to `uri`, or `None` if the URI has no host or its scheme isn't
    /// `http` or `https`.
    #[must_use]
    pub fn of(uri: &Uri) -> Option<Self> {
        Self::new(Scheme::of(uri)?, uri.authority()?)
    }

    /// Returns the key for a direct connection, or `None` if the authority has no host.
    pub(crate) fn new(scheme: Scheme, authority: &Authority) -> Option<Self> {
        let authority = canonical(scheme, authority)?;
        Some(Self { scheme, authority, proxy: None, is_http1_only: false })
    }

    pub(crate) fn through(mut self, proxy: &Uri, is_shared_by_all_hosts: bool) -> Self {
        self.proxy = Some(Arc::from(proxy.to_string()));
        if let (true, Some(authority)) = (is_shared_by_all_hosts, proxy.authority()) {
            self.authority = authority.clone();
        }
        self
    }

    pub(crate) const fn with_http1_only(mut self) -> Self {
        self.is_http1_only = true;
        self
    }

    /// Returns the request scheme.
    #[must_use]
    pub const fn scheme(&self) -> Scheme {
        self.scheme
    }

    /// Returns the host, along with the port unless it is the default.
    #[must_use]
    pub const fn authority(&self) -> &Authority {
        &self.authority
    }

    /// Returns the proxy's URI without its password.
    #[must_use]
    pub fn proxy(&self) -> Option<&str> {
        self.proxy.as_deref()
    }

    /// Whether the connections must use HTTP/1, because they will be upgraded.
    #[must_use]
    pub const fn is_http1_only(&self) -> bool {
        self.is_http1_only
    }

    /// Returns the port, falling back to the scheme's default.
    #[must_use]
    pub fn port(&self) -> u16 {
        self.authority.port_u16().unwrap_or(self.scheme.default_port())
    }
}

impl PartialEq for ConnKey {
    fn eq(&self, other: &Self) -> bool {
        // Hosts usually match in case too, so try the fast comparison first.
        let is_same_host =
            self.authority.as_str() == other.authority.as_str() || self.authority == other.authority;
        is_same_host
            && self.scheme == other.scheme
            && self.is_http1_only == other.is_http1_only
            && self.proxy == other.proxy
    }
}

impl Hash for ConnKey {
    fn hash<H: Hasher>(&self, state: &mut H) {
        // This runs for every request, so hash eight bytes at a time. Setting bit 0x20 folds the case of
        // letters.
        const LOWER: u64 = 0x2020_2020_2020_2020;
        let text = self.authority.as_str().as_bytes();
        let (words, rest) = text.as_chunks::<8>();
        for word in words {
            state.write_u64(u64::from_le_bytes(*word) | LOWER);
        }

        // The last word overlaps the one before, unless the text is shorter than a word.
        let last = text.last_chunk::<8>().map_or_else(
            || rest.iter().fold(0, |word, byte| (word << 8) | u64::from(*byte)),
            |word| u64::from_le_bytes(*word),
        );
        state.write_u64(last | LOWER);

        state.write_u8(u8::from(self.scheme == Scheme::Https) | (u8::from(self.is_http1_only) << 1));
        if let Some(proxy) = &self.proxy {
            proxy.hash(state);
        }
    }
}

impl fmt::Display for ConnKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}://{}", self.scheme, without_user(self.authority.as_str()))?;
        if let Some(proxy) = &self.proxy {
            let (scheme, rest) = proxy.split_once("://").unwrap_or(("http", proxy));
            write!(f, " through {scheme}://{}", without_user(rest))?;
        }
        Ok(())
    }
}

/// Omits any password in the proxy's URI, because keys are logged.
impl fmt::Debug for ConnKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "ConnKey({self})")
    }
}

fn without_user(authority: &str) -> &str {
    authority.rsplit_once('@').map_or(authority, |(_, host)| host)
}

/// Removes user information and the default port.
fn canonical(scheme: Scheme, authority: &Authority) -> Option<Authority> {
    if is_canonical(scheme, authority.as_str()) {
        return Some(authority.clone());
    }

    let has_user = authority.as_str().contains('@');
    let has_default_port = authority.port_u16() == Some(scheme.default_port());
    // An empty port (`host:`) means the default port.
    let has_empty_port = authority.as_str().ends_with(':');
    if authority.host().is_empty() {
        return None;
    }
    if !has_user && !has_default_port && !has_empty_port {
        return Some(authority.clone());
    }

    let host = authority.host();
    let text = match authority.port_u16() {
        Some(port) if !has_default_port => format!("{host}:{port}"),
        _ => host.to_owned(),
    };
    text.parse().ok()
}

/// Whether the authority has a host, no userinfo and no default port. This fast path runs for every request.
fn is_canonical(scheme: Scheme, text: &str) -> bool {
    let before_default = text.strip_suffix(scheme.default_port_text());
    let has_default_port = before_default.is_some_and(|before| before.trim_end_matches('0').ends_with(':'));
    let has_no_host = text.is_empty() || text.starts_with(':');
    !(has_no_host || has_default_port || text.ends_with(':') || text.bytes().any(|byte| byte == b'@'))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn key(uri: &str) -> ConnKey {
        ConnKey::of(&uri.parse().unwrap()).unwrap()
    }

    #[test]
    fn key_ignores_default_port_user_and_case_of_the_host() {
        let plain = key("http://example.com/a");
        for uri in [
            "http://example.com:80/b",
            "http://EXAMPLE.com/",
            "http://ann:secret@example.com/",
            "http://example.com:/",
            "http://example.com:0080/",
        ] {
            assert_eq!(key(uri), plain, "{uri}");
        }
        assert_eq!(plain.port(), 80);
        assert_eq!(key("http://10.0.0.80:8080/"), key("http://10.0.0.80:8080/a"));
        assert_eq!(key("http://[::80]/"), key("http://[::80]:80/"));
        assert_eq!(key("https://[::443]:443/").authority().as_str(), "[::443]");
    }

    #[test]
    fn equal_keys_have_equal_hashes() {
        use std::hash::BuildHasher;
        let state = foldhash::fast::RandomState::default();
        let hash = |uri: &str| state.hash_one(key(uri));
        assert_eq!(hash("http://A-long-Host.Example:8080/"), hash("http://a-long-host.example:8080/b"));
        assert_eq!(hash("http://a.b/"), hash("http://A.B:80/"));
        assert_ne!(hash("http://a.b/"), hash("https://a.b/"));
    }

    #[test]
    fn key_depends_on_scheme_port_proxy_and_protocol() {
        let plain = key("http://example.com/");
        let proxy = "http://proxy:3128".parse().unwrap();
        assert_ne!(key("https://example.com/"), plain);
        assert_ne!(key("http://example.com:81/"), plain);
        assert_ne!(plain.clone().through(&proxy, true), plain);
        assert_ne!(plain.clone().with_http1_only(), plain);
    }

    #[test]
    fn requests_without_tls_share_the_connections_to_their_proxy_and_tunnels_do_not() {
        let proxy = "http://proxy:3128".parse().unwrap();
        assert_eq!(key("http://a/").through(&proxy, true), key("http://b/").through(&proxy, true));
        assert_ne!(key("https://a/").through(&proxy, false), key("https://b/").through(&proxy, false));
    }

    #[test]
    fn text_of_a_key_has_scheme_host_and_proxy_but_no_password() {
        let named = key("https://ann:secret@example.com:8443/");
        assert_eq!(named.to_string(), "https://example.com:8443");
        let through = named.through(&"http://proxy:3128".parse().unwrap(), false);
        assert_eq!(through.to_string(), "https://example.com:8443 through http://proxy:3128/");
        let proxy = "http://ann:secret@proxy:3128".parse().unwrap();
        for is_shared in [true, false] {
            let key = key("http://a/").through(&proxy, is_shared);
            let text = format!("{key} {key:?}");
            assert!(!text.contains("secret") && text.contains("through http://proxy:3128"), "{text}");
        }
    }

    #[test]
    fn uri_without_host_or_with_another_scheme_has_no_key() {
        for uri in ["/path", "ftp://example.com/", "*"] {
            assert_eq!(ConnKey::of(&uri.parse().unwrap()), None, "{uri}");
        }
    }
}
