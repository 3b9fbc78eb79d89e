//! Validated proxy settings, from the caller or from the environment. `proxy.rs` connects through them.
//!
//! Invariants: an invalid proxy URL never results in a direct connection, and no error contains the URL,
//! because a malformed one can have its password anywhere.

use std::env::VarError;

use http::Uri;
use hyper_util::client::proxy::matcher::Matcher;

use super::no_proxy::{NoProxy, is_local};
use super::proxy::Route;
use crate::key::{ConnKey, Scheme};

/// A URI for asking a matcher about its only proxy. It is never dialed.
const ANY_HOST: &str = "http://any.invalid/";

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
    exceptions: NoProxy,
    /// Whether the local machine is reached directly, as with Go's environment variables.
    skips_local: bool,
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
    /// The program runs under CGI, where a client can set `HTTP_PROXY` with a `Proxy` header.
    #[error("REQUEST_METHOD is set, so a CGI client may have chosen the proxy")]
    Cgi,
    /// An environment variable can't be used.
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

    /// Sets the hosts to reach directly, as a comma-separated list in the format of Go's `NO_PROXY`:
    ///
    /// | entry | matches |
    /// |---|---|
    /// | `corp.test` | that domain and its subdomains |
    /// | `.corp.test`, `*.corp.test` | only its subdomains |
    /// | `10.0.0.1`, `10.0.0.0/8` | a URL with such an IP address |
    /// | `corp.test:8080`, `[fd00::1]:8080` | only that port |
    /// | `*` | every host |
    #[must_use]
    pub fn except(mut self, hosts: &str) -> Self {
        self.exceptions = NoProxy::parse(hosts);
        self
    }

    /// Reads the environment variables, whose values `var` returns. An empty one counts as absent.
    pub(crate) fn from_variables(var: impl Fn(&str) -> Result<String, VarError>) -> Self {
        let is_set = |name: &&str| match var(name) {
            Ok(value) => !value.is_empty(),
            Err(error) => error != VarError::NotPresent,
        };
        let setting = |names: [&'static str; 2], parse: fn(&str) -> Setting| {
            let name = names.into_iter().find(is_set)?;
            let parsed = var(name).map_or(Err(ProxyError::Malformed), |url| parse(&url));
            Some(parsed.map_err(|error| ProxyError::Variable { name, source: Box::new(error) }))
        };

        let parse_http = if is_set(&"REQUEST_METHOD") { |_: &str| Err(ProxyError::Cgi) } else { parse };
        let exceptions = ["NO_PROXY", "no_proxy"].into_iter().find(is_set).and_then(|name| var(name).ok());
        Self {
            all: setting(["ALL_PROXY", "all_proxy"], parse),
            http: setting(["HTTP_PROXY", "http_proxy"], parse_http),
            https: setting(["HTTPS_PROXY", "https_proxy"], parse),
            exceptions: NoProxy::parse(&exceptions.unwrap_or_default()),
            skips_local: true,
        }
    }

    /// Returns the proxy for a destination, or `None` for a direct connection.
    pub(crate) fn route(&self, key: &ConnKey) -> Result<Option<Route>, ProxyError> {
        let own = if key.scheme() == Scheme::Https { &self.https } else { &self.http };
        let Some(setting) = own.as_ref().or(self.all.as_ref()) else { return Ok(None) };

        // Go rejects a CGI program's request even if the host would have bypassed the proxy.
        let is_cgi =
            matches!(setting, Err(ProxyError::Variable { source, .. }) if **source == ProxyError::Cgi);
        let host = key.authority().host();
        let is_direct = (self.skips_local && is_local(host)) || self.exceptions.contains(host, key.port());
        if is_direct && !is_cgi {
            return Ok(None);
        }
        setting.clone().map(Some)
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
    let authority = uri.authority().ok_or(ProxyError::Malformed)?;
    if is_cut || authority.host().is_empty() {
        return Err(ProxyError::Malformed);
    }

    // `Uri` accepts any text as a port, and then reports that there is none.
    let host_and_port = authority.as_str().rsplit('@').next().unwrap_or_default();
    let has_port = host_and_port.trim_end_matches(':') != authority.host();
    if has_port && authority.port_u16().is_none_or(|port| port == 0) {
        return Err(ProxyError::Port);
    }

    let matcher = Matcher::builder().all(url).build_lossy();
    Route::of(&matcher, &Uri::from_static(ANY_HOST)).ok_or(ProxyError::Malformed)
}

#[cfg(test)]
mod tests;
