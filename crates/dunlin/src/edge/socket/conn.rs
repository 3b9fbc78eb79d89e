//! A client socket as the event loop sees it: plain, TLS or proxied.

use std::io::{self, Read, Write};
use std::net::{Shutdown, SocketAddr};
use std::os::fd::AsFd as _;
use std::sync::Arc;
use std::time::Duration;

use mio::net::TcpStream;
use socket2::SockRef;

use super::super::net::Conn;
use super::ServerTls;
use super::address::canonical;
use super::proxied::Proxied;
use super::stream::Stream;
use super::tls::TlsStream;

/// Cost of a read during a TLS handshake, in packets.
const HANDSHAKE_COST: u32 = 128;

pub(crate) enum SocketConn {
    Plain(Stream),
    Tls(Box<TlsStream<Stream>>),
    /// A connection from a proxy, which sends the client's address.
    Proxied(Box<Proxied>),
}

impl SocketConn {
    /// Wraps a client's stream, with TLS if its listener uses it.
    pub(super) fn new(stream: TcpStream, tls: Option<&Arc<ServerTls>>) -> io::Result<Self> {
        let stream = Stream(stream);
        match tls {
            None => Ok(Self::Plain(stream)),
            Some(tls) => Ok(Self::Tls(Box::new(TlsStream::new(stream, tls.config())?))),
        }
    }

    /// The socket; `None` only while the stage of a proxied connection changes.
    pub(super) fn stream_mut(&mut self) -> Option<&mut TcpStream> {
        match self {
            Self::Plain(stream) => Some(&mut stream.0),
            Self::Tls(tls) => Some(&mut tls.socket.0),
            Self::Proxied(proxied) => proxied.stream_mut(),
        }
    }
}

impl Conn for SocketConn {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        match self {
            Self::Plain(stream) => stream.read(buffer),
            Self::Tls(tls) => tls.read(buffer),
            Self::Proxied(proxied) => proxied.read(buffer),
        }
    }

    #[inline]
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        match self {
            Self::Plain(stream) => stream.write(bytes),
            Self::Tls(tls) => tls.write(bytes),
            Self::Proxied(proxied) => match proxied.conn_mut() {
                Some(conn) => conn.write(bytes),
                None => Err(io::ErrorKind::NotConnected.into()),
            },
        }
    }

    fn has_buffered_output(&self) -> bool {
        match self {
            Self::Plain(_) => false,
            Self::Tls(tls) => tls.has_unsent(),
            Self::Proxied(proxied) => proxied.conn().is_some_and(Self::has_buffered_output),
        }
    }

    fn flush(&mut self) -> io::Result<bool> {
        match self {
            Self::Plain(_) => Ok(false),
            Self::Tls(tls) => tls.flush(),
            Self::Proxied(proxied) => proxied.conn_mut().map_or(Ok(false), Self::flush),
        }
    }

    fn has_more_input(&self) -> bool {
        match self {
            Self::Plain(_) => false,
            Self::Tls(tls) => tls.has_more_input(),
            Self::Proxied(proxied) => proxied.conn().is_some_and(Self::has_more_input),
        }
    }

    fn read_cost(&self) -> u32 {
        match self {
            // The signature and the key exchange take a few hundred microseconds.
            Self::Tls(tls) if tls.is_handshaking() => HANDSHAKE_COST,
            Self::Plain(_) | Self::Tls(_) => 0,
            Self::Proxied(proxied) => proxied.conn().map_or(0, Self::read_cost),
        }
    }

    fn shutdown_write(&mut self) {
        match self {
            Self::Plain(_) => {}
            Self::Tls(tls) => tls.close(None),
            Self::Proxied(proxied) => {
                if let Some(conn) = proxied.conn_mut() {
                    return conn.shutdown_write();
                }
            }
        }
        if let Some(stream) = self.stream_mut() {
            stream.shutdown(Shutdown::Write).ok();
        }
    }

    fn expire_unread(&mut self, time: Duration) {
        let Some(stream) = self.stream_mut() else { return };
        let socket = SockRef::from(&*stream);
        // If setting the option fails, the socket is broken and the kernel keeps nothing for it.
        if time.is_zero() {
            socket.set_linger(Some(time)).ok();
        } else {
            #[cfg(any(target_os = "android", target_os = "linux"))]
            socket.set_tcp_user_timeout(Some(time)).ok();
        }
    }

    #[cfg(any(target_os = "android", target_os = "linux"))]
    fn limit_unsent(&mut self, len_max: Option<u32>) {
        let Some(stream) = self.stream_mut() else { return };
        // If setting the option fails, the socket's send buffer remains the limit.
        SockRef::from(&*stream).set_tcp_notsent_lowat(len_max.unwrap_or(0)).ok();
    }

    fn peer_addr(&self) -> Option<SocketAddr> {
        match self {
            Self::Plain(stream) => stream.0.peer_addr().ok().map(canonical),
            Self::Tls(tls) => tls.socket.0.peer_addr().ok().map(canonical),
            Self::Proxied(proxied) => proxied.peer_addr(),
        }
    }

    fn sender_of(&self, head: &[u8]) -> Option<SocketAddr> {
        match self {
            Self::Plain(_) | Self::Tls(_) => self.peer_addr(),
            Self::Proxied(proxied) => proxied.sender_of(head),
        }
    }

    fn admit_upgrade(&mut self, head: &[u8]) -> bool {
        match self {
            Self::Plain(_) | Self::Tls(_) => true,
            Self::Proxied(proxied) => proxied.admit_upgrade(head),
        }
    }

    fn is_tls(&self) -> bool {
        match self {
            Self::Plain(_) => false,
            Self::Tls(_) => true,
            Self::Proxied(proxied) => proxied.conn().is_some_and(Self::is_tls),
        }
    }

    fn is_from_http_proxy(&self) -> bool {
        matches!(self, Self::Proxied(proxied) if proxied.uses_http_header())
    }

    fn duplicate_socket(&mut self) -> io::Result<std::net::TcpStream> {
        let stream = self.stream_mut().ok_or(io::ErrorKind::NotConnected)?;
        Ok(stream.as_fd().try_clone_to_owned()?.into())
    }
}
