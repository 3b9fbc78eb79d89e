//! A member of a cluster. Changes of its availability are logged.

use std::error::Error as _;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};

use tokio::runtime::Handle;
use tonic::Status;
use tonic::transport::Endpoint;

use crate::client::Etcd;
use crate::limits::{CONNECT_TIMEOUT, PROBE_INTERVAL, PROBE_TIMEOUT};
use crate::tls::Connector;

/// One member.
#[derive(Debug)]
pub(crate) struct Member {
    /// Made by the first request, because its connections belong to the runtime of that moment. In a node, that is
    /// the runtime of renewals.
    client: OnceLock<(Etcd, Handle)>,
    endpoint: Endpoint,
    tls: Option<Connector>,
    /// `host:port`, without the other parts of its URL.
    addr: String,
    /// Whether the last request failed because the member could not serve it.
    is_failing: AtomicBool,
    /// Locked while a login runs at this member.
    pub(crate) login_permit: Arc<tokio::sync::Mutex<()>>,
}

/// Settings of the connections to all members.
pub(crate) fn configure(endpoint: Endpoint) -> Endpoint {
    let endpoint = endpoint.connect_timeout(CONNECT_TIMEOUT).tcp_nodelay(true);
    let endpoint = endpoint.http2_keep_alive_interval(PROBE_INTERVAL);
    endpoint.keep_alive_timeout(PROBE_TIMEOUT).keep_alive_while_idle(true)
}

impl Member {
    /// The member at an endpoint. It connects with the first request.
    pub(crate) fn new(endpoint: &Endpoint, tls: Option<&Connector>) -> Self {
        let uri = endpoint.uri();
        let tls = tls.filter(|_| uri.scheme_str() == Some("https")).cloned();
        let (host, port) = (uri.host().unwrap_or_default(), uri.port_u16());
        let addr = port.map_or_else(|| host.to_owned(), |port| format!("{host}:{port}"));
        Self {
            client: OnceLock::new(),
            endpoint: endpoint.clone(),
            tls,
            addr,
            is_failing: AtomicBool::new(false),
            login_permit: Arc::default(),
        }
    }

    pub(crate) fn client(&self) -> Etcd {
        self.connection().0.clone()
    }

    /// Returns the client, and the runtime that its connections belong to.
    pub(crate) fn connection(&self) -> &(Etcd, Handle) {
        let channel = || match &self.tls {
            Some(tls) => tls.lazy_channel(&self.endpoint),
            None => self.endpoint.connect_lazy(),
        };
        self.client.get_or_init(|| (Etcd::new(channel()), Handle::current()))
    }

    /// Notes a response.
    pub(crate) fn answered(&self) {
        if self.is_failing.swap(false, Ordering::Relaxed) {
            tracing::info!(member = self.addr, "etcd member is available again");
        }
    }

    /// Notes that the member could not serve a request. Only the first such failure is logged.
    pub(crate) fn failed(&self, status: Option<&Status>) {
        let why = || status.map_or_else(|| "request timed out".to_owned(), cause);
        if !self.is_failing.swap(true, Ordering::Relaxed) {
            tracing::warn!(member = self.addr, error = why(), "etcd member is unavailable");
        }
    }
}

/// Message and first cause of a status. The causes between them repeat the same text.
fn cause(status: &Status) -> String {
    let first = std::iter::successors(status.source(), |&error| error.source()).last();
    first.map_or_else(|| status.message().to_owned(), |first| format!("{}: {first}", status.message()))
}

#[cfg(test)]
mod tests {
    use std::io;

    use super::*;

    #[derive(Debug, thiserror::Error)]
    #[error("no connection")]
    struct Failed(#[from] io::Error);

    #[test]
    fn the_log_has_the_first_cause_of_a_status() {
        let refused = Failed(io::Error::other("refused"));
        assert_eq!(cause(&Status::from_error(Box::new(refused))), "no connection: refused");
        assert_eq!(cause(&Status::unavailable("etcdserver: no leader")), "etcdserver: no leader");
    }
}
