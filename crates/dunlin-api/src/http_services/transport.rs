//! Connections to a web application.
//!
//! `requests_max` also limits them. At the limit, a thread borrows another thread's connection, and has to
//! wait if a handler blocks that thread.

use std::sync::Arc;
use std::time::SystemTime;

use dunlin_files::{Credentials, Roots, TlsClientBuilder};
use dunlin_http::limits::WEB_APP_MAX_LIFETIME;
use dunlin_http::{Protocols, Transport};
use http::uri::Scheme;
use rustls::ClientConfig;
use tokio::net::UnixStream;
use tokio::runtime::Handle;

use crate::http_services::{HttpService, SetupError};
use crate::values::Certificate;

/// An HTTP/1.1 pool with one connection per allowed concurrent request. Connections belong to the shards that
/// use them, and `runtime` closes idle ones.
pub(crate) fn transport(settings: &HttpService, runtime: Handle) -> Result<Transport, SetupError> {
    let connections_max = settings.requests_max.max(1);
    let mut builder = Transport::builder()
        .runtime(runtime)
        .conns_per_runtime(true)
        .protocols(Protocols::Http1)
        .max_conns_per_host(connections_max)
        .max_idle_conns(None)
        .max_idle_conns_per_host(connections_max)
        .idle_conn_timeout(settings.idle_timeout.0)
        .max_lifetime(WEB_APP_MAX_LIFETIME)
        .dial_timeout(settings.timeout.0);

    if let Some(tls) = tls(settings)? {
        builder = builder.tls(Arc::new(tls));
    }
    if let Some(path) = settings.unix_socket.clone() {
        builder = builder.dial(move |_| UnixStream::connect(path.clone()));
    }
    Ok(builder.build())
}

/// Builds the TLS configuration, with the service's CA and client certificate if it has them. Returns
/// `None` for an `http://` URL without those files, because the system's CAs are slow to load.
pub(crate) fn tls(settings: &HttpService) -> Result<Option<ClientConfig>, SetupError> {
    let is_plain = settings.parse_url()?.uri().scheme() == Some(&Scheme::HTTP);
    if is_plain && settings.authority.is_none() && settings.tls.is_none() {
        return Ok(None);
    }

    let roots = settings.authority.as_deref().map(Roots::only).transpose()?.unwrap_or_default();
    let identity = match &settings.tls {
        Some(Certificate { certificate, key }) => {
            Some(Credentials::read(certificate, key, SystemTime::now())?)
        }
        None => None,
    };
    let config = TlsClientBuilder::trusting(&roots).build_with(identity.as_ref());
    config.map(Some).map_err(SetupError::TlsSetup)
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn only_https_needs_the_cas_of_the_system() {
        assert!(tls(&HttpService::new("http://web.test")).unwrap().is_none());
        assert!(tls(&HttpService::new("https://web.test")).unwrap().is_some());

        let missing =
            HttpService { authority: Some("/no/such".into()), ..HttpService::new("http://web.test") };
        assert!(tls(&missing).is_err(), "a configured file is still checked");
    }

    #[tokio::test]
    async fn a_connection_is_not_reused_after_a_minute() {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://{}/", listener.local_addr().unwrap());
        let mut settings = HttpService::new(url.as_str());
        settings.timeout.0 = Duration::from_secs(30);
        settings.idle_timeout.0 = Duration::from_secs(3600);
        let transport = transport(&settings, Handle::current()).unwrap();
        transport.warm(&url.parse().unwrap(), 1).await.unwrap();
        tokio::time::pause();
        assert_eq!(transport.stats().total.idle, 1);
        tokio::time::sleep(Duration::from_secs(59)).await;
        assert_eq!(transport.stats().total.idle, 0);
    }
}
