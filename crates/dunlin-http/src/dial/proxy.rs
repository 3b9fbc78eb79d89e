//! Selects a request's proxy and connects through it. hyper-util implements the matching rules, tunnels and
//! SOCKS.

use std::future::poll_fn;
use std::net::{IpAddr, SocketAddr};
use std::sync::{Arc, OnceLock};
use std::task::{Context, Poll};

use http::{HeaderValue, Uri};
use hyper_util::client::legacy::connect::proxy::{SocksV5, Tunnel};
use hyper_util::client::proxy::matcher::Matcher;
use hyper_util::rt::TokioIo;
use rustls::ClientConfig;
use tower_service::Service;

use super::proxies::Proxies;
use super::{BoxIo, Connection, Dial, DialContext, Target, tls};
use crate::error::{BoxError, Error, ErrorKind};
use crate::key::{ConnKey, Scheme};

/// A URI for asking a matcher about a host that it has no exception for. It is never dialed.
pub(super) const ANY_HOST: &str = "http://any.invalid/";

/// The proxy selection rule.
#[derive(Debug, Default)]
pub(crate) enum ProxyRule {
    #[default]
    Never,
    Proxies(Box<Proxies>),
    /// Like `Proxies`, but bypasses the proxy for the local machine.
    Remote(Box<Proxies>),
}

/// The proxy for a request.
#[derive(Clone)]
pub(crate) struct Route {
    kind: Kind,
    pub(crate) uri: Uri,
    pub(crate) auth: Option<HeaderValue>,
    user: Option<(String, String)>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Kind {
    Http(Scheme),
    Socks5,
}

impl ProxyRule {
    /// Returns the proxy for a request, or `None` for a direct connection. Errors name `key` as their target.
    pub(crate) fn route(&self, uri: &Uri, key: &ConnKey) -> Result<Option<Route>, Error> {
        let route = match self {
            Self::Never => Ok(None),
            Self::Remote(_) if is_local(uri) => Ok(None),
            Self::Proxies(proxies) | Self::Remote(proxies) => proxies.route(uri),
        };
        route.map_err(|error| Error::new(ErrorKind::Proxy).with_target(key).because(error))
    }
}

/// Whether the URI's host is `localhost` or a loopback address. This is Go's rule for bypassing proxies set
/// in the environment.
fn is_local(uri: &Uri) -> bool {
    let host = uri.host().unwrap_or_default();
    let bare = host.strip_prefix('[').and_then(|host| host.strip_suffix(']')).unwrap_or(host);
    host.eq_ignore_ascii_case("localhost") || bare.parse::<IpAddr>().is_ok_and(|addr| addr.is_loopback())
}

impl Route {
    /// Returns the matcher's proxy for `uri`.
    pub(super) fn of(matcher: &Matcher, uri: &Uri) -> Option<Self> {
        let found = matcher.intercept(uri)?;
        let kind = match found.uri().scheme_str() {
            Some("socks5" | "socks5h") => Kind::Socks5,
            Some("https") => Kind::Http(Scheme::Https),
            _ => Kind::Http(Scheme::Http),
        };
        let user = found.raw_auth().map(|(user, password)| (user.to_owned(), password.to_owned()));
        Some(Self { kind, uri: found.uri().clone(), auth: found.basic_auth().cloned(), user })
    }

    /// Whether the proxy receives the request itself instead of opening a tunnel.
    pub(crate) fn takes_requests_for(&self, scheme: Scheme) -> bool {
        scheme == Scheme::Http && matches!(self.kind, Kind::Http(_))
    }
}

/// Omits the credentials.
impl std::fmt::Debug for Route {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Route")
            .field("kind", &self.kind)
            .field("host", &self.uri.host())
            .finish_non_exhaustive()
    }
}

/// Connects through a proxy. The connection ends at the proxy for plaintext requests, and at the target
/// otherwise.
pub(crate) async fn connect(
    route: &Route,
    dial: Arc<dyn Dial>,
    cx: DialContext,
    proxy_tls: Arc<ClientConfig>,
) -> Result<Connection, BoxError> {
    let target = with_port(&cx.target)?;
    let scheme = cx.target.scheme;
    let addrs = Arc::new(OnceLock::new());
    let mut via = ViaProxy { dial, cx, proxy_tls, kind: route.kind, addrs: addrs.clone() };

    let io = if route.takes_requests_for(scheme) {
        via.call(route.uri.clone()).await?
    } else if route.kind == Kind::Socks5 {
        let mut socks = SocksV5::new(route.uri.clone(), via);
        if let Some((user, password)) = &route.user {
            socks = socks.with_auth(user.clone(), password.clone());
        }
        poll_fn(|cx| socks.poll_ready(cx)).await.map_err(|error| error.to_string())?;
        socks.call(target).await.map_err(|error| error.to_string())?
    } else {
        let mut tunnel = Tunnel::new(route.uri.clone(), via);
        if let Some(auth) = &route.auth {
            tunnel = tunnel.with_auth(auth.clone());
        }
        poll_fn(|cx| tunnel.poll_ready(cx)).await?;
        tunnel.call(target).await?
    };

    let (local, remote) = addrs.get().copied().unwrap_or_default();
    Ok(Connection { io: io.into_inner(), local_addr: local, remote_addr: remote, is_http2: false })
}

/// Adds the port, because hyper-util's tunnels use 443 for any scheme without one.
fn with_port(target: &Target) -> Result<Uri, http::Error> {
    let builder = Uri::builder().scheme(target.scheme.as_str()).path_and_query("/");
    builder.authority(target.to_string()).build()
}

type Addrs = (Option<SocketAddr>, Option<SocketAddr>);

/// A hyper-util service that dials the proxy itself.
#[derive(Clone)]
struct ViaProxy {
    dial: Arc<dyn Dial>,
    cx: DialContext,
    proxy_tls: Arc<ClientConfig>,
    kind: Kind,
    addrs: Arc<OnceLock<Addrs>>,
}

impl Service<Uri> for ViaProxy {
    type Response = TokioIo<BoxIo>;
    type Error = BoxError;
    type Future = std::pin::Pin<Box<dyn Future<Output = Result<Self::Response, BoxError>> + Send>>;

    fn poll_ready(&mut self, _cx: &mut Context<'_>) -> Poll<Result<(), BoxError>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, proxy: Uri) -> Self::Future {
        let this = self.clone();
        Box::pin(async move {
            let authority = proxy.authority().ok_or("the proxy URI has no host")?;
            let scheme = if let Kind::Http(scheme) = this.kind { scheme } else { Scheme::Http };
            let mut target = Target::new(scheme, authority);
            if this.kind == Kind::Socks5 && authority.port().is_none() {
                target.port = SOCKS_PORT;
            }

            let host = target.host.clone();
            let mut connection = this.dial.dial(DialContext { target, ..this.cx }).await?;
            if scheme == Scheme::Https {
                connection = tls::handshake(connection, &host, this.proxy_tls).await?;
            }

            // Cannot fail: each connection dials its proxy once.
            this.addrs.set((connection.local_addr, connection.remote_addr)).ok();
            Ok(TokioIo::new(connection.io))
        })
    }
}

/// Default port of SOCKS proxies (RFC 1928).
const SOCKS_PORT: u16 = 1080;

#[cfg(test)]
mod tests {
    use super::*;

    fn is_proxied(rule: &ProxyRule, uri: &str) -> bool {
        let uri = uri.parse().unwrap();
        rule.route(&uri, &ConnKey::of(&uri).unwrap()).unwrap().is_some()
    }

    #[test]
    fn proxies_of_the_environment_are_not_used_for_the_local_machine() {
        let proxies = Box::new(Proxies::default().http("http://proxy.test:3128").unwrap());
        let (all, remote) = (ProxyRule::Proxies(proxies.clone()), ProxyRule::Remote(proxies));
        for (uri, is_asked) in [
            ("http://127.0.0.1:8080/", false),
            ("http://127.9.9.9/", false),
            ("http://[::1]:8080/", false),
            ("http://LOCALHOST/", false),
            ("http://example.test/", true),
            ("http://localhost.example.test/", true),
            ("http://10.0.0.1/", true),
        ] {
            assert_eq!(is_proxied(&remote, uri), is_asked, "{uri}");
            assert!(is_proxied(&all, uri), "{uri}");
        }
    }
}
