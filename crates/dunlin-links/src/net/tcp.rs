//! Connections between nodes over TCP.

use std::io;
use std::net::SocketAddr;

use futures_util::future::BoxFuture;
use tokio::net::{TcpListener, TcpStream};

use super::{Io, Listening, Network};

/// TCP in plain text, unless [`ClusterConfig::tls`](crate::ClusterConfig::tls) is set.
#[derive(Debug, Clone, Copy, Default)]
pub struct TcpNetwork;

struct Listener {
    listener: TcpListener,
    addr: SocketAddr,
    /// Remote address of the last connection.
    remote_addr: Option<SocketAddr>,
}

impl Network for TcpNetwork {
    fn listen(&self, addr: &str) -> BoxFuture<'_, io::Result<Box<dyn Listening>>> {
        let addr = addr.to_owned();
        Box::pin(async move {
            let listener = TcpListener::bind(&addr).await?;
            let addr = listener.local_addr()?;
            Ok(Box::new(Listener { listener, addr, remote_addr: None }) as Box<dyn Listening>)
        })
    }

    fn dial(&self, _from: &str, addr: &str) -> BoxFuture<'_, io::Result<Box<dyn Io>>> {
        let addr = addr.to_owned();
        Box::pin(async move {
            let stream = TcpStream::connect(&addr).await?;
            // The connection still works without this option, only more slowly.
            stream.set_nodelay(true).ok();
            Ok(Box::new(stream) as Box<dyn Io>)
        })
    }
}

impl Listening for Listener {
    fn addr(&self) -> String {
        self.addr.to_string()
    }

    fn remote_addr(&self) -> Option<SocketAddr> {
        self.remote_addr
    }

    fn accept(&mut self) -> BoxFuture<'_, io::Result<Box<dyn Io>>> {
        Box::pin(async {
            let (stream, remote_addr) = self.listener.accept().await?;
            self.remote_addr = Some(remote_addr);
            stream.set_nodelay(true).ok();
            Ok(Box::new(stream) as Box<dyn Io>)
        })
    }
}
