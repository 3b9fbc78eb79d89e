//! Connections to a web application.

use std::sync::Arc;
use std::time::SystemTime;

use dunlin_files::{Credentials, Roots, TlsClientBuilder};
use dunlin_http::limits::WEB_APP_MAX_LIFETIME;
use dunlin_http::{Protocols, Transport};
use rustls::ClientConfig;
use tokio::net::UnixStream;
use tokio::runtime::Handle;

use crate::http_services::settings::{HttpService, SetupError};

/// An HTTP/1.1 pool with one connection per allowed concurrent request. Connections belong to the shards that
/// use them, and `runtime` closes idle ones.
pub(crate) fn transport(settings: &HttpService, runtime: Handle) -> Result<Transport, SetupError> {
    let mut builder = Transport::builder()
        .runtime(runtime)
        .conns_per_runtime(true)
        .protocols(Protocols::Http1)
        .max_conns_per_host(settings.requests_max)
        .max_idle_conns(None)
        .max_idle_conns_per_host(settings.requests_max)
        .idle_conn_timeout(settings.idle_timeout)
        .max_lifetime(WEB_APP_MAX_LIFETIME)
        .dial_timeout(settings.timeout)
        .tls(Arc::new(tls(settings)?));
    if let Some(path) = settings.unix_socket.clone() {
        builder = builder.dial(move |_| UnixStream::connect(path.clone()));
    }
    Ok(builder.build())
}

/// Builds the TLS configuration, with the service's CA and client certificate if it has them.
pub(crate) fn tls(settings: &HttpService) -> Result<ClientConfig, SetupError> {
    let roots = settings.authority.as_deref().map(Roots::only).transpose()?.unwrap_or_default();
    let identity = match &settings.identity {
        Some((certificate, key)) => Some(Credentials::read(certificate, key, SystemTime::now())?),
        None => None,
    };
    TlsClientBuilder::trusting(&roots).build_with(identity.as_ref()).map_err(SetupError::TlsSetup)
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[tokio::test]
    async fn a_connection_is_not_reused_after_a_minute() {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://{}/", listener.local_addr().unwrap());
        let mut settings = HttpService::new(url.as_str());
        (settings.timeout, settings.idle_timeout) = (Duration::from_secs(30), Duration::from_secs(3600));
        let transport = transport(&settings, Handle::current()).unwrap();
        transport.warm(&url.parse().unwrap(), 1).await.unwrap();
        tokio::time::pause();
        assert_eq!(transport.stats().total.idle, 1);
        tokio::time::sleep(Duration::from_secs(59)).await;
        assert_eq!(transport.stats().total.idle, 0);
    }
}
