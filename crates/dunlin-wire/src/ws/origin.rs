//! The Origin check. A browser sends a user's cookies with every WebSocket upgrade, whichever page requests
//! it, so the server has to check the `Origin` header.

use std::net::IpAddr;

/// Which web pages may connect. Other clients are always allowed, since they could send any Origin. They send
/// none, or one with a scheme that no web page has, such as `weapp://`; only [`Exact`](Self::Exact) checks
/// those.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
#[non_exhaustive]
pub enum OriginPolicy {
    /// Pages from the host in the `Host` header. The port must match only if `Host` has one, because some
    /// game engines and proxies omit it. On `localhost` and loopback addresses any port matches, to support
    /// the development servers of engines and bundlers.
    #[default]
    SameHost,
    /// Pages from these origins, written as `scheme://host` or `scheme://host:port`. The gate's own origin,
    /// which React Native sends, is also allowed if it uses `https` or an IP address.
    List(Vec<String>),
    /// All pages, including sandboxed and local ones (origin `null`).
    Any,
    /// Only these origins, and clients that send none. Unlike with [`List`](Self::List), the gate's own
    /// origin and those of apps have to be listed. Use it if the gate's host also serves pages that you do
    /// not trust, such as uploads.
    Exact(Vec<String>),
}

impl OriginPolicy {
    /// Whether an upgrade with these headers is allowed.
    ///
    /// The comparison ignores case and the default port of the scheme. It also ignores a path, which some
    /// clients send. An invalid Origin, such as `null` or an empty one, is allowed only by
    /// [`OriginPolicy::Any`].
    ///
    /// ```
    /// use dunlin_wire::ws::OriginPolicy;
    ///
    /// let policy = OriginPolicy::SameHost;
    /// assert!(policy.allows(Some("https://game.example"), Some("game.example:443")));
    /// assert!(!policy.allows(Some("https://evil.example"), Some("game.example:443")));
    /// assert!(policy.allows(None, Some("game.example:443")), "not a browser");
    /// ```
    #[must_use]
    pub fn allows(&self, origin: Option<&str>, host: Option<&str>) -> bool {
        let Some(origin) = origin else { return true };
        let Some(origin) = Origin::parse(origin) else { return *self == Self::Any };
        let host = host.and_then(split_authority);
        let is_listed = |list: &[String]| {
            list.iter().filter_map(|allowed| Origin::parse(allowed)).any(|allowed| allowed.equals(&origin))
        };
        match self {
            Self::Any => true,
            Self::Exact(list) => is_listed(list),
            Self::SameHost | Self::List(_) if !is_of_browsers(origin.scheme) => true,
            Self::SameHost => host.is_some_and(|(name, port)| {
                let is_port = port.is_none_or(|port| origin.port == Some(port));
                (origin.name.eq_ignore_ascii_case(name) && is_port)
                    || (is_loopback(origin.name) && is_loopback(name))
            }),
            Self::List(list) => is_listed(list) || host.is_some_and(|host| origin.is_own(host)),
        }
    }

    /// Whether an entry of [`OriginPolicy::List`] is valid: `scheme://host` or `scheme://host:port`.
    ///
    /// ```
    /// use dunlin_wire::ws::OriginPolicy;
    ///
    /// assert!(OriginPolicy::is_valid_entry("https://game.example:8443"));
    /// for entry in ["game.example", "https://game.example/", "https://*.game.example", "null", ""] {
    ///     assert!(!OriginPolicy::is_valid_entry(entry));
    /// }
    /// ```
    #[must_use]
    pub fn is_valid_entry(entry: &str) -> bool {
        let authority = entry.split_once("://").map(|(_, authority)| authority);
        authority.is_some_and(|authority| !authority.contains(['/', '*'])) && Origin::parse(entry).is_some()
    }
}

/// Whether the scheme is used by web pages or browser extensions, which carry a user's cookies. Other
/// schemes, such as `weapp://` and `capacitor://`, belong to apps, which could send any origin.
fn is_of_browsers(scheme: &str) -> bool {
    let scheme = scheme.to_ascii_lowercase();
    matches!(&*scheme, "http" | "https" | "ws" | "wss" | "file" | "data" | "blob" | "about")
        || scheme.ends_with("-extension")
}

fn ip_address(name: &str) -> Option<IpAddr> {
    name.trim_matches(['[', ']']).parse().ok()
}

fn is_loopback(name: &str) -> bool {
    name.eq_ignore_ascii_case("localhost") || ip_address(name).is_some_and(|address| address.is_loopback())
}

/// `scheme://name[:port]`, with the default port of the scheme if there is none.
#[derive(Debug)]
struct Origin<'a> {
    scheme: &'a str,
    name: &'a str,
    port: Option<u16>,
}

impl<'a> Origin<'a> {
    fn parse(origin: &'a str) -> Option<Self> {
        let (scheme, authority) = origin.trim().split_once("://")?;
        let is_scheme = !scheme.is_empty()
            && scheme.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"+-.".contains(&byte));
        if !is_scheme {
            return None;
        }
        let authority = authority.split_once('/').map_or(authority, |(authority, _path)| authority);
        let (name, port) = split_authority(authority)?;
        Some(Self { scheme, name, port: port.or_else(|| default_port(scheme)) })
    }

    /// Whether this is the origin of the gate itself. A name without TLS does not count: its owner can point
    /// it at any gate after a page has loaded (DNS rebinding), and a list protects against that.
    fn is_own(&self, (name, port): (&str, Option<u16>)) -> bool {
        let own = Origin { scheme: self.scheme, name, port: port.or_else(|| default_port(self.scheme)) };
        self.equals(&own) && (default_port(self.scheme) == Some(443) || ip_address(name).is_some())
    }

    fn equals(&self, other: &Self) -> bool {
        self.scheme.eq_ignore_ascii_case(other.scheme)
            && self.name.eq_ignore_ascii_case(other.name)
            && self.port == other.port
    }
}

fn default_port(scheme: &str) -> Option<u16> {
    let is = |name: &str| scheme.eq_ignore_ascii_case(name);
    if is("http") || is("ws") {
        Some(80)
    } else if is("https") || is("wss") {
        Some(443)
    } else {
        None
    }
}

/// Splits `name[:port]`; IPv6 addresses have brackets. `None` for anything else, such as a path or user
/// information.
fn split_authority(authority: &str) -> Option<(&str, Option<u16>)> {
    let authority = authority.trim();
    let name_len = if authority.starts_with('[') {
        authority.find(']')? + 1
    } else {
        authority.find(':').unwrap_or(authority.len())
    };
    let (name, rest) = authority.split_at_checked(name_len)?;
    let is_name = !name.is_empty() && !name.contains(['/', '@', '?', '#', '\\', ' ', ',']);
    let port = match rest.strip_prefix(':') {
        None if rest.is_empty() => None,
        Some(port) if !port.is_empty() && port.bytes().all(|byte| byte.is_ascii_digit()) => {
            Some(port.parse().ok()?)
        }
        _ => return None,
    };
    if is_name { Some((name, port)) } else { None }
}
