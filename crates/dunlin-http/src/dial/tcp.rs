//! The default dialer: DNS lookup and TCP with Happy Eyeballs, built on hyper-util.

use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;
use std::vec;

use hyper_util::client::legacy::connect::HttpConnector;
use hyper_util::client::legacy::connect::dns::{GaiResolver, Name};
use tower_service::Service;

use super::{Connection, Dial, DialContext, Dialing, Target};
use crate::error::BoxError;
use crate::limits::{TCP_KEEP_ALIVE, TCP_KEEP_ALIVE_INTERVAL, TCP_KEEP_ALIVE_PROBES};
use crate::trace::Trace;

/// TCP with `TCP_NODELAY` and keep-alive probes.
#[derive(Debug, Clone, Default)]
pub(crate) struct TcpDial {
    pub(crate) user_timeout: Option<Duration>,
    /// Total timeout across all of a host's addresses. Each address gets a share, so that a dead one leaves
    /// time for the next.
    pub(crate) connect_timeout: Option<Duration>,
}

impl TcpDial {
    fn connector<R>(&self, resolver: R) -> HttpConnector<R> {
        let mut connector = HttpConnector::new_with_resolver(resolver);
        connector.enforce_http(false);
        connector.set_nodelay(true);
        connector.set_connect_timeout(self.connect_timeout);
        connector.set_keepalive(Some(TCP_KEEP_ALIVE));
        connector.set_keepalive_interval(Some(TCP_KEEP_ALIVE_INTERVAL));
        connector.set_keepalive_retries(Some(TCP_KEEP_ALIVE_PROBES));
        #[cfg(target_os = "linux")]
        connector.set_tcp_user_timeout(self.user_timeout);
        connector
    }
}

impl Dial for TcpDial {
    fn dial(&self, cx: DialContext) -> Dialing {
        // The connector skips the resolver for an IP address.
        if let Some(trace) = &cx.trace
            && cx.target.host.parse::<IpAddr>().is_ok()
        {
            trace.connect_start(&cx.target);
        }

        let trace = cx.trace.map(|trace| (trace, cx.target.clone()));
        let resolver = TracedResolver { resolver: GaiResolver::new(), trace };
        let mut connector = self.connector(resolver);
        Box::pin(async move {
            let stream = connector.call(cx.target.uri()).await?;
            Ok(Connection::from(stream.into_inner()))
        })
    }
}

/// Reports a name lookup to a trace, and then the start of the connection attempt that follows it.
#[derive(Clone)]
struct TracedResolver {
    resolver: GaiResolver,
    trace: Option<(Arc<dyn Trace>, Target)>,
}

impl Service<Name> for TracedResolver {
    type Response = vec::IntoIter<SocketAddr>;
    type Error = BoxError;
    type Future = std::pin::Pin<Box<dyn Future<Output = Result<Self::Response, BoxError>> + Send>>;

    fn poll_ready(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), BoxError>> {
        self.resolver.poll_ready(cx).map_err(Into::into)
    }

    fn call(&mut self, name: Name) -> Self::Future {
        let trace = self.trace.clone();
        let looking = self.resolver.call(name.clone());
        Box::pin(async move {
            if let Some((trace, _)) = &trace {
                trace.dns_start(name.as_str());
            }
            let result = looking.await.map(Iterator::collect::<Vec<_>>);
            if let Some((trace, target)) = &trace {
                match &result {
                    Ok(addrs) => trace.dns_done(name.as_str(), Ok(addrs)),
                    Err(error) => trace.dns_done(name.as_str(), Err(error)),
                }
                trace.connect_start(target);
            }
            Ok(result?.into_iter())
        })
    }
}

#[cfg(test)]
mod tests {
    use socket2::SockRef;
    use tokio::net::{TcpListener, TcpStream};

    use super::*;

    /// Resolves every name to these addresses.
    #[derive(Clone)]
    struct Fixed(Vec<SocketAddr>);

    impl Service<Name> for Fixed {
        type Response = vec::IntoIter<SocketAddr>;
        type Error = std::convert::Infallible;
        type Future = std::future::Ready<Result<Self::Response, Self::Error>>;

        fn poll_ready(&mut self, _cx: &mut Context<'_>) -> Poll<Result<(), Self::Error>> {
            Poll::Ready(Ok(()))
        }

        fn call(&mut self, _name: Name) -> Self::Future {
            std::future::ready(Ok(self.0.clone().into_iter()))
        }
    }

    async fn connect(dial: &TcpDial, addrs: Vec<SocketAddr>) -> TcpStream {
        let uri = format!("http://host.test:{}/", addrs[0].port()).parse().unwrap();
        dial.connector(Fixed(addrs)).call(uri).await.unwrap().into_inner()
    }

    #[tokio::test]
    async fn socket_has_nodelay_and_the_keep_alive_settings_of_go() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let stream = connect(&TcpDial::default(), vec![listener.local_addr().unwrap()]).await;
        assert!(stream.nodelay().unwrap());
        let socket = SockRef::from(&stream);
        assert_eq!(socket.tcp_keepalive_time().unwrap(), Duration::from_secs(30));
        assert_eq!(socket.tcp_keepalive_interval().unwrap(), Duration::from_secs(15));
        assert_eq!(socket.tcp_keepalive_retries().unwrap(), 9);
    }

    #[cfg(target_os = "linux")]
    #[tokio::test]
    async fn zero_user_timeout_leaves_it_to_the_system() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let minute = Some(Duration::from_secs(60));
        for (user_timeout, expected) in [(Some(Duration::ZERO), None), (None, None), (minute, minute)] {
            let dial = TcpDial { user_timeout, ..TcpDial::default() };
            let stream = connect(&dial, vec![listener.local_addr().unwrap()]).await;
            assert_eq!(SockRef::from(&stream).tcp_user_timeout().unwrap(), expected);
        }
    }

    #[cfg(target_os = "linux")]
    #[tokio::test]
    #[ignore = "measures: runs alone"]
    async fn dead_address_leaves_time_for_the_next_one() {
        use socket2::{Domain, Socket, Type};

        let listener = TcpListener::bind("127.0.0.3:0").await.unwrap();
        let port = listener.local_addr().unwrap().port();
        // The kernel ignores new connections once the backlog is full, which makes the address unresponsive.
        let dead = Socket::new(Domain::IPV4, Type::STREAM, None).unwrap();
        let dead_addr = SocketAddr::from(([127, 0, 0, 2], port));
        dead.bind(&dead_addr.into()).unwrap();
        dead.listen(0).unwrap();
        let pending: Vec<Socket> = (0..3)
            .map(|_| {
                let socket = Socket::new(Domain::IPV4, Type::STREAM, None).unwrap();
                socket.set_nonblocking(true).unwrap();
                // Each attempt fills the backlog, whether the connection is pending or refused.
                socket.connect(&dead_addr.into()).ok();
                socket
            })
            .collect();
        let dial = TcpDial { connect_timeout: Some(Duration::from_millis(600)), ..TcpDial::default() };
        let stream = connect(&dial, vec![dead_addr, listener.local_addr().unwrap()]).await;
        assert_eq!(stream.peer_addr().unwrap(), listener.local_addr().unwrap());
        drop(pending);
    }
}
