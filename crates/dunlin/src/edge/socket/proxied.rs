//! A connection from a trusted proxy, which reports the client's address in a PROXY protocol or HTTP header.
//!
//! The connection counts against that address's limit, not the proxy's. Reads stop exactly at the end of a
//! PROXY header, because the next bytes may belong to a TLS handshake. A connection with an incomplete header
//! is closed at the handshake deadline, like any other silent one.

use std::io::{self, Read};
use std::net::SocketAddr;
use std::sync::Arc;

use dunlin_wire::{PROXY_HEADER_LEN_MAX, ProxyDecoder, ProxyHeader};
use mio::net::TcpStream;

use super::super::net::Conn as _;
use super::ServerTls;
use super::address::{Proxies, canonical};
use super::conn::SocketConn;
use super::limiter::{AddressPermit, ConnectionLimiter};

pub(crate) struct Proxied {
    stage: Stage,
    proxies: Arc<Proxies>,
    limiter: Arc<ConnectionLimiter>,
    client: Option<SocketAddr>,
    /// Counts the connection against the client address's limit.
    _permit: Option<AddressPermit>,
}

enum Stage {
    Header {
        stream: TcpStream,
        decoder: ProxyDecoder,
        tls: Option<Arc<ServerTls>>,
    },
    Client(SocketConn),
    /// The header was malformed, or the client was rejected by a limit.
    Over(TcpStream),
    /// Only while the stage changes.
    Between,
}

impl Proxied {
    /// Fails if TLS can't start.
    pub(super) fn new(
        stream: TcpStream,
        tls: Option<&Arc<ServerTls>>,
        proxies: Arc<Proxies>,
        limiter: Arc<ConnectionLimiter>,
    ) -> io::Result<Self> {
        let stage = match proxies.use_proxy_protocol() {
            true => Stage::Header { stream, decoder: ProxyDecoder::new(), tls: tls.cloned() },
            false => Stage::Client(SocketConn::new(stream, tls)?),
        };
        Ok(Self { stage, proxies, limiter, client: None, _permit: None })
    }

    /// The client's connection, once the header is read.
    pub(super) fn conn(&self) -> Option<&SocketConn> {
        match &self.stage {
            Stage::Client(conn) => Some(conn),
            _ => None,
        }
    }

    pub(super) fn conn_mut(&mut self) -> Option<&mut SocketConn> {
        match &mut self.stage {
            Stage::Client(conn) => Some(conn),
            _ => None,
        }
    }

    pub(super) fn stream_mut(&mut self) -> Option<&mut TcpStream> {
        match &mut self.stage {
            Stage::Header { stream, .. } | Stage::Over(stream) => Some(stream),
            Stage::Client(conn) => conn.stream_mut(),
            Stage::Between => None,
        }
    }

    /// Returns the client's address, or the proxy's until the header is read.
    pub(super) fn peer_addr(&self) -> Option<SocketAddr> {
        self.client.or_else(|| match &self.stage {
            Stage::Header { stream, .. } | Stage::Over(stream) => stream.peer_addr().ok().map(canonical),
            Stage::Client(conn) => conn.peer_addr(),
            Stage::Between => None,
        })
    }

    pub(super) fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if matches!(self.stage, Stage::Header { .. }) && !self.read_header()? {
            return Ok(0);
        }
        match &mut self.stage {
            Stage::Client(conn) => conn.read(buffer),
            _ => Err(io::ErrorKind::InvalidData.into()),
        }
    }

    /// Reads until the header is complete. Returns `false` if the stream ends first.
    fn read_header(&mut self) -> io::Result<bool> {
        let mut scratch = [0; PROXY_HEADER_LEN_MAX];
        let header = loop {
            let Stage::Header { stream, decoder, .. } = &mut self.stage else { return Ok(true) };
            let room = scratch.get_mut(..decoder.wanted_len()).unwrap_or_default();
            let len = stream.read(room)?;
            if len == 0 {
                return Ok(false);
            }
            match decoder.decode(&mut room.get(..len).unwrap_or_default()) {
                Ok(Some(header)) => break header,
                Ok(None) => {}
                Err(error) => break self.reject(io::Error::new(io::ErrorKind::InvalidData, error))?,
            }
        };
        self.accept_header(header).map(|()| true)
    }

    fn accept_header(&mut self, header: ProxyHeader) -> io::Result<()> {
        let Stage::Header { stream, tls, .. } = std::mem::replace(&mut self.stage, Stage::Between) else {
            return Ok(());
        };
        if let ProxyHeader::Client(client) = header
            && !self.admit(client)
        {
            self.stage = Stage::Over(stream);
            return Err(io::ErrorKind::QuotaExceeded.into());
        }
        self.stage = Stage::Client(SocketConn::new(stream, tls.as_ref())?);
        Ok(())
    }

    pub(super) fn uses_http_header(&self) -> bool {
        !self.proxies.use_proxy_protocol()
    }

    pub(super) fn sender_of(&self, head: &[u8]) -> Option<SocketAddr> {
        self.proxies.client_of(head).map(canonical).or_else(|| self.peer_addr())
    }

    /// Reads the client's address from its upgrade request. Returns `false` if it has too many connections.
    pub(super) fn admit_upgrade(&mut self, head: &[u8]) -> bool {
        if !self.proxies.use_proxy_protocol() {
            // An HTTP proxy reuses its connections, so the previous request may have been another client's.
            self.client = None;
            self._permit = None;
        }

        match self.proxies.client_of(head) {
            Some(proxy) if self.proxies.contains(proxy.ip()) => {
                self.client = Some(canonical(proxy));
                true
            }
            Some(client) => self.admit(client),
            None => true,
        }
    }

    /// Counts the connection against the client's address. Returns `false` if it has too many connections.
    fn admit(&mut self, client: SocketAddr) -> bool {
        let client = canonical(client);
        self.client = Some(client);
        let permit = self.limiter.admit_address(client.ip());
        let permit = permit.map_err(|limit| self.limiter.reject(limit, Some(client.ip())));
        permit.map(|permit| self._permit = permit).is_ok()
    }

    /// Rejects the connection because of a malformed header.
    fn reject(&mut self, error: io::Error) -> io::Result<ProxyHeader> {
        if let Stage::Header { stream, .. } = std::mem::replace(&mut self.stage, Stage::Between) {
            self.limiter.count_shed();
            self.stage = Stage::Over(stream);
        }
        Err(error)
    }
}
