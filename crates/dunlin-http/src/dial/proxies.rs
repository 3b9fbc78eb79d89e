//! Validated proxy settings, from the caller or from the environment. `proxy.rs` connects through them.
//!
//! Invariants: an invalid proxy URL never results in a direct connection, and no error contains the URL,
//! because a malformed one can have its password anywhere.

use std::env::VarError;
use std::sync::Arc;

use http::Uri;
use hyper_util::client::proxy::matcher::Matcher;

use super::proxy::{ANY_HOST, Route};
use crate::key::Scheme;

/// The proxies for [`Builder::proxies`](crate::Builder::proxies).
///
/// A proxy URL has the form `scheme://user:password@host:port`, where only the host is required. The scheme
/// is `http` (the default), `https`, `socks5` or `socks5h`.
///
/// ```
/// use dunlin_http::{Proxies, Transport};
///
/// let proxies = Proxies::default().all("http://proxy.internal:3128")?.except("localhost, 10.0.0.0/8");
/// let transport = Transport::builder().proxies(proxies).build();
/// # Ok::<_, dunlin_http::ProxyError>(())
/// ```
#[derive(Debug, Clone, Default)]
pub struct Proxies {
    all: Option<Setting>,
    http: Option<Setting>,
    https: Option<Setting>,
    /// Intercepts every host that isn't excepted.
    filter: Option<Arc<Matcher>>,
}

/// A proxy. An invalid one from the environment is kept, so that it fails the requests that would use it.
type Setting = Result<Route, ProxyError>;

/// Why a proxy setting is invalid. It never contains the password.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum ProxyError {
    /// The text is not a URL with a host.
    #[error(
        "the proxy URL is malformed; write it as scheme://user:password@host:port, and percent-encode the password"
    )]
    Malformed,
    /// The URL has this unsupported scheme.
    #[error("the proxy URL's scheme `{0}` is not http, https, socks5 or socks5h")]
    Scheme(String),
    /// The URL's port is invalid.
    #[error("the proxy URL's port is not a number from 1 to 65535")]
    Port,
    /// An environment variable holds an invalid URL.
    #[error("the environment variable {name} is invalid")]
    Variable {
        /// The variable, such as `HTTPS_PROXY`.
        name: &'static str,
        /// What is wrong with its value.
        source: Box<Self>,
    },
}

impl Proxies {
    /// Sets the proxy for requests whose scheme has no proxy of its own.
    ///
    /// # Errors
    ///
    /// Returns [`ProxyError`] if `url` is not a valid proxy URL.
    pub fn all(mut self, url: &str) -> Result<Self, ProxyError> {
        self.all = Some(Ok(parse(url)?));
        Ok(self)
    }

    /// Sets the proxy for `http` requests.
    ///
    /// # Errors
    ///
    /// Returns [`ProxyError`] if `url` is not a valid proxy URL.
    pub fn http(mut self, url: &str) -> Result<Self, ProxyError> {
        self.http = Some(Ok(parse(url)?));
        Ok(self)
    }

    /// Sets the proxy for `https` requests.
    ///
    /// # Errors
    ///
    /// Returns [`ProxyError`] if `url` is not a valid proxy URL.
    pub fn https(mut self, url: &str) -> Result<Self, ProxyError> {
        self.https = Some(Ok(parse(url)?));
        Ok(self)
    }

    /// Sets the hosts to reach directly, in the format of `NO_PROXY`: a comma-separated list of IP addresses,
    /// CIDR ranges and domains, which include their subdomains.
    #[must_use]
    pub fn except(mut self, hosts: &str) -> Self {
        // hyper-util only exposes its host list through a matcher, whose own proxy is never dialed.
        self.filter = Some(Arc::new(Matcher::builder().all(ANY_HOST).no(hosts).build()));
        self
    }

    /// Reads the environment variables, whose values `var` returns.
    pub(crate) fn from_variables(var: impl Fn(&str) -> Result<String, VarError>) -> Self {
        let is_set = |name: &&str| var(name) != Err(VarError::NotPresent);
        // In a CGI program, a client can set `HTTP_PROXY` with a `Proxy` header.
        if is_set(&"REQUEST_METHOD") {
            return Self::default();
        }

        let setting = |names: [&'static str; 2]| {
            let name = names.into_iter().find(is_set)?;
            let parsed = match var(name) {
                Ok(url) if url.is_empty() => return None,
                Ok(url) => parse(&url),
                Err(_) => Err(ProxyError::Malformed),
            };
            Some(parsed.map_err(|error| ProxyError::Variable { name, source: Box::new(error) }))
        };
        let proxies = Self {
            all: setting(["ALL_PROXY", "all_proxy"]),
            http: setting(["HTTP_PROXY", "http_proxy"]),
            https: setting(["HTTPS_PROXY", "https_proxy"]),
            filter: None,
        };
        proxies.except(&var("NO_PROXY").or_else(|_| var("no_proxy")).unwrap_or_default())
    }

    /// Returns the proxy for a request, or `None` for a direct connection.
    pub(super) fn route(&self, uri: &Uri) -> Result<Option<Route>, ProxyError> {
        if self.filter.as_ref().is_some_and(|filter| filter.intercept(uri).is_none()) {
            return Ok(None);
        }
        let own = if Scheme::of(uri) == Some(Scheme::Https) { &self.https } else { &self.http };
        own.as_ref().or(self.all.as_ref()).cloned().transpose()
    }
}

fn parse(url: &str) -> Result<Route, ProxyError> {
    let uri: Uri = url.parse().map_err(|_| ProxyError::Malformed)?;
    if let Some(scheme) = uri.scheme_str()
        && !matches!(scheme, "http" | "https" | "socks5" | "socks5h")
    {
        return Err(ProxyError::Scheme(scheme.to_owned()));
    }

    // With a slash in the password, the user name is parsed as the host.
    let is_cut = uri.path_and_query().is_some_and(|rest| rest.as_str().contains('@'));
    let authority = uri.authority().filter(|authority| !is_cut && !authority.host().is_empty());
    let authority = authority.ok_or(ProxyError::Malformed)?;

    // `Uri` accepts any text as a port, and then reports that there is none.
    let host_and_port = authority.as_str().rsplit('@').next().unwrap_or_default();
    let has_port = host_and_port.trim_end_matches(':') != authority.host();
    if has_port && authority.port_u16().is_none_or(|port| port == 0) {
        return Err(ProxyError::Port);
    }

    let matcher = Matcher::builder().all(url).build();
    Route::of(&matcher, &Uri::from_static(ANY_HOST)).ok_or(ProxyError::Malformed)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the proxy's host, or the name of the invalid variable.
    fn route(variables: &[(&str, &str)], uri: &'static str) -> Result<Option<String>, &'static str> {
        let proxies = Proxies::from_variables(|name| {
            let found = variables.iter().find(|(each, _)| *each == name);
            found.map(|(_, value)| (*value).to_owned()).ok_or(VarError::NotPresent)
        });
        match proxies.route(&Uri::from_static(uri)) {
            Ok(route) => Ok(route.map(|route| route.uri.host().unwrap().to_owned())),
            Err(ProxyError::Variable { name, .. }) => Err(name),
            Err(error) => panic!("{error} names no variable"),
        }
    }

    #[test]
    fn most_specific_variable_decides_even_if_it_is_invalid() {
        for (variables, expected) in [
            (&[][..], Ok(None)),
            (&[("HTTPS_PROXY", "htp://a")], Ok(None)),
            (&[("HTTP_PROXY", "a"), ("http_proxy", "b"), ("ALL_PROXY", "htp://c")], Ok(Some("a"))),
            (&[("HTTP_PROXY", ""), ("all_proxy", "c")], Ok(Some("c"))),
            (&[("http_proxy", "htp://b"), ("ALL_PROXY", "c")], Err("http_proxy")),
            (&[("ALL_PROXY", "htp://c")], Err("ALL_PROXY")),
            (&[("HTTP_PROXY", "htp://a"), ("no_proxy", "far.test")], Ok(None)),
            (&[("HTTP_PROXY", "a"), ("REQUEST_METHOD", "GET")], Ok(None)),
        ] {
            let expected = expected.map(|host| host.map(str::to_owned));
            assert_eq!(route(variables, "http://far.test/"), expected, "{variables:?}");
        }
    }

    #[test]
    fn variable_that_is_not_unicode_is_invalid() {
        let proxies = Proxies::from_variables(|name| match name {
            "HTTP_PROXY" => Err(VarError::NotUnicode("secret".into())),
            _ => Err(VarError::NotPresent),
        });
        let expected = ProxyError::Variable { name: "HTTP_PROXY", source: Box::new(ProxyError::Malformed) };
        assert_eq!(proxies.route(&Uri::from_static("http://far.test/")).unwrap_err(), expected);
    }
}
