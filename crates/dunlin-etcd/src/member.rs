//! A cluster member. Logs changes in its availability.

use std::error::Error as _;
use std::sync::{Arc, Once, OnceLock};

use parking_lot::Mutex;
use tokio::runtime::Handle;
use tokio::sync::watch;
use tonic::Status;
use tonic::transport::Endpoint;

use crate::client::Etcd;
use crate::limits::{CONNECT_TIMEOUT, PROBE_INTERVAL, PROBE_TIMEOUT};
use crate::tls::Connector;

pub(crate) type LoginPermit = Arc<tokio::sync::Mutex<()>>;

/// One member.
#[derive(Debug)]
pub(crate) struct Member {
    /// Created by the first request, because its connections are bound to whichever runtime is current. In a
    /// node, that is the lease renewal runtime.
    client: OnceLock<(Etcd, Handle)>,
    endpoint: Endpoint,
    tls: Option<Connector>,
    /// `host:port`, without the other parts of its URL.
    addr: String,
    /// Why the member is unavailable; `None` once a request succeeds.
    failure: Mutex<Option<String>>,
    /// Each is held during a login on this member. The second is used if the first login stalls.
    pub(crate) login_permits: [LoginPermit; 2],
    /// Tells the watches on this member to reconnect.
    pub(crate) watches: watch::Sender<()>,
    /// Starts the health checks with the first watch.
    pub(crate) health_checks: Once,
}

/// Applies the connection settings shared by all members.
pub(crate) fn configure(endpoint: Endpoint) -> Endpoint {
    let endpoint = endpoint.connect_timeout(CONNECT_TIMEOUT).tcp_nodelay(true);
    let endpoint = endpoint.http2_keep_alive_interval(PROBE_INTERVAL);
    endpoint.keep_alive_timeout(PROBE_TIMEOUT).keep_alive_while_idle(true)
}

impl Member {
    /// Creates a member that connects to `endpoint` on the first request.
    pub(crate) fn new(endpoint: &Endpoint, tls: Option<&Connector>) -> Self {
        let uri = endpoint.uri();
        let tls = if uri.scheme_str() == Some("https") { tls.cloned() } else { None };
        let host = uri.host().unwrap_or_default();
        let port = uri.port_u16();
        let addr = port.map_or_else(|| host.to_owned(), |port| format!("{host}:{port}"));
        Self {
            client: OnceLock::new(),
            endpoint: endpoint.clone(),
            tls,
            addr,
            failure: Mutex::new(None),
            login_permits: Default::default(),
            watches: watch::Sender::new(()),
            health_checks: Once::new(),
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

    /// Describes why the member is unavailable, if it is.
    pub(crate) fn failure(&self) -> Option<String> {
        self.failure.lock().as_ref().map(|cause| format!("etcd member {}: {cause}", self.addr))
    }

    /// Records a response.
    pub(crate) fn handle_response(&self) {
        let was_failing = self.failure.lock().take().is_some();
        if was_failing {
            tracing::info!(member = self.addr, "etcd member is available again");
        }
    }

    /// Records that the member could not serve a request. Only the first such failure is logged.
    pub(crate) fn failed(&self, status: Option<&Status>) {
        let why = || status.map_or_else(|| "request timed out".to_owned(), cause);
        let mut failure = self.failure.lock();
        let is_first = failure.is_none();
        // A request's last attempt may get only a moment, so its timeout must not hide a known cause.
        if is_first || status.is_some() {
            *failure = Some(why());
        }
        drop(failure);
        if is_first {
            tracing::warn!(member = self.addr, error = why(), "etcd member is unavailable");
        }
    }
}

/// Formats a status's message and root cause. The intermediate causes only repeat the same text.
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
        let rejected = Failed(io::Error::other("refused"));
        assert_eq!(cause(&Status::from_error(Box::new(rejected))), "no connection: refused");
        assert_eq!(cause(&Status::unavailable("etcdserver: no leader")), "etcdserver: no leader");
    }

    #[test]
    fn the_cause_of_a_failure_outlasts_a_timeout_but_not_a_response() {
        let member = Member::new(&Endpoint::from_static("https://127.0.0.1:1"), None);
        member.failed(None);
        member.failed(Some(&Status::unavailable("invalid peer certificate")));
        member.failed(None);
        assert_eq!(member.failure().unwrap(), "etcd member 127.0.0.1:1: invalid peer certificate");
        member.handle_response();
        assert_eq!(member.failure(), None);
    }
}
