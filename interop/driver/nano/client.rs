//! A client of a gate over TCP, with requests, notifies, responses and pushes. nano 0.5.0 rejects messages
//! without a body.

use std::io::{Read, Write};
use std::net::{Shutdown, SocketAddr, TcpStream};
use std::sync::mpsc;
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};

const HANDSHAKE: u8 = 1;
const HANDSHAKE_ACK: u8 = 2;
const HEARTBEAT: u8 = 3;
const DATA: u8 = 4;

const REQUEST: u8 = 0;
const NOTIFY: u8 = 1;
const RESPONSE: u8 = 2;

/// Bytes of a packet's body at most.
const BODY_LEN_MAX: usize = 1 << 20;

/// A message of the gate.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Received {
    Response { id: u64, body: String },
    Push { body: String },
}

/// A connected client. Its connection is closed when this is dropped.
#[derive(Debug)]
pub(crate) struct Client {
    stream: TcpStream,
    received: mpsc::Receiver<Received>,
    /// Messages that were not waited for yet.
    pending: Vec<Received>,
    last_id: u64,
}

impl Client {
    /// Connects, with the handshake.
    ///
    /// # Errors
    ///
    /// When the gate does not accept the client.
    pub(crate) fn connect(addr: SocketAddr) -> Result<Self> {
        let mut stream = TcpStream::connect(addr).context("cannot connect to the gate")?;
        stream.set_nodelay(true)?;
        stream.set_read_timeout(Some(Duration::from_secs(5)))?;
        write_packet(&mut stream, HANDSHAKE, br#"{"sys":{"type":"test","version":"1"}}"#)?;
        let (kind, _) = read_packet(&mut stream)?;
        ensure!(kind == HANDSHAKE, "the gate responds to the handshake with a packet of type {kind}");
        write_packet(&mut stream, HANDSHAKE_ACK, &[])?;
        stream.set_read_timeout(None)?;
        let (sender, received) = mpsc::channel();
        let reader = stream.try_clone()?;
        // The thread ends with the connection. Messages before that can still be received.
        thread::spawn(move || drop(receive(reader, &sender)));
        Ok(Self { stream, received, pending: Vec::new(), last_id: 0 })
    }

    /// Sends a request and returns its id.
    ///
    /// # Errors
    ///
    /// When the connection is closed.
    pub(crate) fn request(&mut self, route: &str, body: &str) -> Result<u64> {
        self.last_id += 1;
        let id = self.last_id;
        let mut message = vec![REQUEST << 1];
        let mut rest = id;
        while rest >= 0x80 {
            message.push((rest & 0x7f) as u8 | 0x80);
            rest >>= 7;
        }
        message.push(rest as u8);
        self.send(message, route, body)?;
        Ok(id)
    }

    /// Sends a notify.
    ///
    /// # Errors
    ///
    /// When the connection is closed.
    pub(crate) fn notify(&mut self, route: &str, body: &str) -> Result<()> {
        self.send(vec![NOTIFY << 1], route, body)
    }

    fn send(&mut self, mut message: Vec<u8>, route: &str, body: &str) -> Result<()> {
        message.push(u8::try_from(route.len())?);
        message.extend_from_slice(route.as_bytes());
        message.extend_from_slice(body.as_bytes());
        write_packet(&mut self.stream, DATA, &message)
    }

    /// Waits for the response to a request; `None` when there is none within `limit`.
    pub(crate) fn response(&mut self, id: u64, limit: Duration) -> Option<String> {
        let matches =
            |received: &Received| matches!(received, Received::Response { id: other, .. } if *other == id);
        match self.wait(limit, matches)? {
            Received::Response { body, .. } | Received::Push { body } => Some(body),
        }
    }

    /// Waits for the next push; `None` when there is none within `limit`.
    pub(crate) fn push(&mut self, limit: Duration) -> Option<String> {
        match self.wait(limit, |received| matches!(received, Received::Push { .. }))? {
            Received::Response { body, .. } | Received::Push { body } => Some(body),
        }
    }

    fn wait(&mut self, limit: Duration, matches: impl Fn(&Received) -> bool) -> Option<Received> {
        if let Some(index) = self.pending.iter().position(&matches) {
            return Some(self.pending.remove(index));
        }
        let deadline = Instant::now() + limit;
        loop {
            let left = deadline.saturating_duration_since(Instant::now());
            let received = self.received.recv_timeout(left).ok()?;
            if matches(&received) {
                return Some(received);
            }
            self.pending.push(received);
        }
    }

    /// Whether the gate closes the connection within `limit`.
    pub(crate) fn is_closed(&self, limit: Duration) -> bool {
        let deadline = Instant::now() + limit;
        loop {
            match self.received.recv_timeout(deadline.saturating_duration_since(Instant::now())) {
                Ok(_) => {}
                Err(error) => return error == mpsc::RecvTimeoutError::Disconnected,
            }
        }
    }
}

impl Drop for Client {
    fn drop(&mut self) {
        // The reading thread has a clone, which would keep the connection open. It may be closed already.
        drop(self.stream.shutdown(Shutdown::Both));
    }
}

fn receive(mut stream: TcpStream, sender: &mpsc::Sender<Received>) -> Result<()> {
    loop {
        let (kind, body) = read_packet(&mut stream)?;
        match kind {
            HEARTBEAT => write_packet(&mut stream, HEARTBEAT, &[])?,
            DATA => sender.send(read_message(&body)?)?,
            _ => {}
        }
    }
}

fn read_message(message: &[u8]) -> Result<Received> {
    let (flag, mut rest) = message.split_first().context("empty message")?;
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    if (flag >> 1) & 7 == RESPONSE {
        let mut id = 0;
        for shift in (0..64).step_by(7) {
            let (byte, more) = rest.split_first().context("truncated message id")?;
            rest = more;
            id |= u64::from(byte & 0x7f) << shift;
            if byte & 0x80 == 0 {
                return Ok(Received::Response { id, body: text(rest) });
            }
        }
        bail!("message id over 64 bits");
    }
    let (route_len, rest) = rest.split_first().context("message without a route")?;
    Ok(Received::Push { body: text(rest.get(usize::from(*route_len)..).context("truncated route")?) })
}

fn write_packet(stream: &mut TcpStream, kind: u8, body: &[u8]) -> Result<()> {
    let [_, a, b, c] = u32::try_from(body.len())?.to_be_bytes();
    let packet = [&[kind, a, b, c], body].concat();
    stream.write_all(&packet).context("the connection is closed")
}

fn read_packet(stream: &mut TcpStream) -> Result<(u8, Vec<u8>)> {
    let mut head = [0; 4];
    stream.read_exact(&mut head)?;
    let [kind, a, b, c] = head;
    let len = usize::try_from(u32::from_be_bytes([0, a, b, c]))?;
    ensure!(len <= BODY_LEN_MAX, "packet of {len} bytes");
    let mut body = vec![0; len];
    stream.read_exact(&mut body)?;
    Ok((kind, body))
}

#[cfg(test)]
mod tests {
    use super::{Received, read_message};

    #[test]
    fn messages_are_parsed_and_malformed_ones_are_errors() {
        let response = Received::Response { id: 300, body: "ok".to_owned() };
        assert_eq!(read_message(b"\x04\xac\x02ok").unwrap(), response);
        assert_eq!(read_message(b"\x06\x03onXhi").unwrap(), Received::Push { body: "hi".to_owned() });
        assert!(
            read_message(b"").is_err()
                && read_message(b"\x04\xff").is_err()
                && read_message(b"\x06\x09a").is_err()
        );
    }
}
