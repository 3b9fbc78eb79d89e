//! A proxy in front of one member, which forwards every connection and records requests with the status of
//! their responses.
//!
//! It finds the heads in the forwarded bytes and does not parse bodies. Responses of a connection are in the
//! order of its requests.

use std::io::{Read, Write};
use std::net::{Ipv4Addr, Shutdown, SocketAddr, TcpListener, TcpStream};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::Duration;

use anyhow::{Context, Result};
use parking_lot::Mutex;

/// Bytes of a line that are kept, from its end. Lines with paths of rafthttp are shorter.
const LINE_LEN_MAX: usize = 256;

/// Bytes of a response that are kept, which includes the reason for a rejection.
const RESPONSE_KEPT: usize = 1024;

/// Timeout for connecting to the member.
const DIAL_TIME: Duration = Duration::from_secs(1);

/// A request with its response.
#[derive(Debug, Clone, Default)]
pub(crate) struct Exchange {
    /// Method and path, as in `GET /raft/stream/message/1`.
    pub(crate) request: String,
    /// `None` until the response begins.
    pub(crate) status: Option<u16>,
    /// Beginning of the response, with its head.
    pub(crate) response: String,
    /// Bytes of the response until now, with its head.
    pub(crate) response_len: usize,
}

/// A running proxy. Its threads end soon after it is dropped.
#[derive(Debug)]
pub(crate) struct Proxy {
    addr: SocketAddr,
    shared: Arc<Shared>,
}

#[derive(Debug, Default)]
struct Shared {
    target: Mutex<Option<SocketAddr>>,
    exchanges: Mutex<Vec<Exchange>>,
    is_over: AtomicBool,
}

impl Proxy {
    /// Starts a proxy without a target, which closes every connection.
    ///
    /// # Errors
    ///
    /// When no port is free.
    pub(crate) fn start() -> Result<Self> {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).context("cannot listen")?;
        let addr = listener.local_addr()?;
        let shared = Arc::new(Shared::default());
        let accepting = shared.clone();
        thread::spawn(move || accept(&listener, &accepting));
        Ok(Self { addr, shared })
    }

    /// URL of the member for its peers.
    pub(crate) fn url(&self) -> String {
        format!("http://{}", self.addr)
    }

    /// Forwards further connections to this address.
    pub(crate) fn set_target(&self, target: SocketAddr) {
        *self.shared.target.lock() = Some(target);
    }

    /// Requests with this method and path until now, or below the path if it ends with a slash.
    pub(crate) fn requests(&self, wanted: &str) -> Vec<Exchange> {
        let matches =
            |request: &str| request == wanted || (wanted.ends_with('/') && request.starts_with(wanted));
        let exchanges = self.shared.exchanges.lock();
        exchanges.iter().filter(|exchange| matches(&exchange.request)).cloned().collect()
    }
}

impl Drop for Proxy {
    fn drop(&mut self) {
        self.shared.is_over.store(true, Ordering::SeqCst);
        // Wakes up the accept loop.
        drop(TcpStream::connect_timeout(&self.addr, DIAL_TIME));
    }
}

fn accept(listener: &TcpListener, shared: &Arc<Shared>) {
    for near in listener.incoming() {
        if shared.is_over.load(Ordering::SeqCst) {
            return;
        }
        let target = *shared.target.lock();
        let (Ok(near), Some(target)) = (near, target) else { continue };
        let shared = shared.clone();
        thread::spawn(move || {
            let Ok(far) = TcpStream::connect_timeout(&target, DIAL_TIME) else { return };
            // After an error both connections are closed.
            drop(forward(&shared, &near, &far));
        });
    }
}

fn forward(shared: &Arc<Shared>, near: &TcpStream, far: &TcpStream) -> std::io::Result<()> {
    near.set_nodelay(true)?;
    far.set_nodelay(true)?;
    // Exchanges of this connection, as indexes into the list of all.
    let indexes = Arc::new(Mutex::new(Vec::new()));

    let (near_in, far_out) = (near.try_clone()?, far.try_clone()?);
    let (requested, requesting) = (indexes.clone(), shared.clone());
    let requests = thread::spawn(move || {
        let mut heads = Heads::new(b" HTTP/1.1\r\n");
        copy(&near_in, &far_out, |bytes| {
            for line in heads.feed(bytes) {
                note_request(&requesting, &requested, &line);
            }
        });
    });

    let (mut heads, mut responses) = (Heads::new(b"\r\n"), 0);
    copy(far, near, |bytes| {
        for line in heads.feed(bytes) {
            responses += usize::from(note_status(shared, &indexes, responses, &line));
        }
        note_response(shared, &indexes, responses, bytes);
    });

    drop(requests.join());
    Ok(())
}

type Indexes = Mutex<Vec<usize>>;

fn index(indexes: &Indexes, number: usize) -> Option<usize> {
    indexes.lock().get(number).copied()
}

fn note_request(shared: &Shared, indexes: &Indexes, line: &str) {
    let Some(start) = ["GET /", "POST /"].iter().filter_map(|method| line.rfind(method)).max() else {
        return;
    };
    let mut exchanges = shared.exchanges.lock();
    indexes.lock().push(exchanges.len());
    exchanges
        .push(Exchange { request: line.get(start..).unwrap_or_default().to_owned(), ..Exchange::default() });
}

/// Records a status line for the request with this number. Returns whether the line is one.
fn note_status(shared: &Shared, indexes: &Indexes, number: usize, line: &str) -> bool {
    // The line may begin with the end of the previous body.
    let Some((_, rest)) = line.rsplit_once("HTTP/1.1 ") else { return false };
    let Some(status) = rest.get(..3) else { return false };
    let (Ok(status), Some(index)) = (status.parse(), index(indexes, number)) else { return false };
    if let Some(exchange) = shared.exchanges.lock().get_mut(index) {
        exchange.status = Some(status);
    }
    true
}

fn note_response(shared: &Shared, indexes: &Indexes, responses: usize, bytes: &[u8]) {
    let Some(index) = responses.checked_sub(1).and_then(|number| index(indexes, number)) else { return };
    if let Some(exchange) = shared.exchanges.lock().get_mut(index) {
        exchange.response_len += bytes.len();
        let room = RESPONSE_KEPT.saturating_sub(exchange.response.len()).min(bytes.len());
        exchange.response.push_str(&String::from_utf8_lossy(&bytes[..room]));
    }
}

/// Forwards bytes until one side ends, then closes both.
fn copy(mut from: &TcpStream, mut to: &TcpStream, mut note: impl FnMut(&[u8])) {
    let mut buffer = vec![0; 64 * 1024];
    while let Ok(len) = from.read(&mut buffer) {
        let bytes = &buffer[..len];
        note(bytes);
        if len == 0 || to.write_all(bytes).is_err() {
            break;
        }
    }
    for stream in [from, to] {
        // It may be closed already.
        drop(stream.shutdown(Shutdown::Both));
    }
}

/// Finds lines that end with a marker in a stream of bytes.
struct Heads {
    marker: &'static [u8],
    rest: Vec<u8>,
}

impl Heads {
    fn new(marker: &'static [u8]) -> Self {
        Self { marker, rest: Vec::new() }
    }

    fn feed(&mut self, bytes: &[u8]) -> Vec<String> {
        self.rest.extend_from_slice(bytes);
        let (mut lines, mut start) = (Vec::new(), 0);
        while let Some(len) = find(&self.rest[start..], self.marker) {
            let line = &self.rest[start..start + len];
            let line = &line[line.len().saturating_sub(LINE_LEN_MAX)..];
            lines.push(String::from_utf8_lossy(line).into_owned());
            start += len + self.marker.len();
        }
        self.rest.drain(..start.max(self.rest.len().saturating_sub(LINE_LEN_MAX)));
        lines
    }
}

fn find(bytes: &[u8], marker: &[u8]) -> Option<usize> {
    bytes.windows(marker.len()).position(|window| window == marker)
}

#[cfg(test)]
mod tests {
    use super::Heads;

    #[test]
    fn a_line_is_found_however_it_was_split() {
        let text = b"POST /raft HTTP/1.1\r\nhost: a\r\n\r\n\x01\x02GET /raft/probing HTTP/1.1\r\n";
        for len in [1, 7, 1000] {
            let mut heads = Heads::new(b" HTTP/1.1\r\n");
            let lines: Vec<String> = text.chunks(len).flat_map(|piece| heads.feed(piece)).collect();
            assert_eq!(lines.len(), 2, "in pieces of {len}");
            assert!(lines[0].ends_with("POST /raft") && lines[1].ends_with("GET /raft/probing"));
        }
    }
}
