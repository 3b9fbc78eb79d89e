//! The byte stream of one connection: input becomes packets of the protocol, and packets become output, with
//! or without WebSocket framing.
//!
//! Invariants:
//! - Waiting for input also writes output.
//! - Buffered output only exceeds [`OUTPUT_LEN_HIGH`] by one message plus the protocol's control packets.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use dunlin_wire::gather::GateDecoder;
use dunlin_wire::ws::{
    CloseState, CloseStep, Role, WsDecoder, WsEvent, WsLimits, code, encode_binary, encode_close, encode_pong,
};
use dunlin_wire::{ClientProtocol, Millis};
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt, ReadBuf};

use crate::error::ProtocolFault;
use crate::limits::{OUTPUT_LEN_HIGH, OUTPUT_LEN_KEPT, READ_LEN_FIRST};

/// Any byte stream: TCP, TLS over TCP, or a stream from the caller.
pub(crate) trait Io: AsyncRead + AsyncWrite + Send + Unpin {}
impl<T: AsyncRead + AsyncWrite + Send + Unpin> Io for T {}

/// Events that [`Link::next`] waits for. It always writes output.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Interest {
    /// Wait for input or EOF from the server.
    pub(crate) input: bool,
    /// Wait for the output buffer to drain.
    pub(crate) flush: bool,
}

/// Outcome of [`Link::next`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum LinkEvent {
    /// Input arrived: pass it to the protocol with [`Link::feed`].
    Received,
    /// The server closed its side of the stream.
    Ended,
    /// The output buffer has room again, or is empty if the caller waits for that.
    Written,
}

/// The server's WebSocket Close frame.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct ServerClose {
    pub(crate) code: Option<u16>,
    pub(crate) reason: String,
}

/// The byte stream of one connection, with its buffers.
pub(crate) struct Link {
    io: Box<dyn Io>,
    websocket: Option<WebSocket>,
    input: Vec<u8>,
    input_len: usize,
    /// The input buffer grows to this length while reads fill it.
    read_len_max: usize,
    output: Vec<u8>,
    written_len: usize,
    is_flushed: bool,
    packet: Vec<u8>,
}

/// State of the WebSocket framing.
#[derive(Debug, Default)]
struct WebSocket {
    decoder: WsDecoder,
    close: CloseState,
}

/// No limits here: packets have their own, and a server may send many packets in one message, or only pings
/// for hours.
const LIMITS: WsLimits =
    WsLimits { message_len_max: u64::MAX, fragments_max: u32::MAX, control_frames_max: u32::MAX };

impl std::fmt::Debug for Link {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Link")
            .field("websocket", &self.websocket)
            .field("input_len", &self.input_len)
            .field("unwritten_len", &self.unwritten_len())
            .finish_non_exhaustive()
    }
}

impl Link {
    /// A link over an open stream, from which `received` was already read. One read takes at most
    /// `read_len_max` bytes.
    pub(crate) fn new(io: Box<dyn Io>, is_websocket: bool, received: &[u8], read_len_max: usize) -> Self {
        let mut input = vec![0; read_len_max.min(READ_LEN_FIRST).max(received.len()).max(1)];
        let (front, _) = input.split_at_mut(received.len());
        front.copy_from_slice(received);
        Self {
            io,
            websocket: if is_websocket { Some(WebSocket::default()) } else { None },
            input,
            input_len: received.len(),
            read_len_max,
            output: Vec::new(),
            written_len: 0,
            is_flushed: true,
            packet: Vec::new(),
        }
    }

    /// Whether the output buffer has room for further messages.
    pub(crate) fn has_room(&self) -> bool {
        self.unwritten_len() <= OUTPUT_LEN_HIGH
    }

    /// Whether all output was passed to the stream.
    pub(crate) fn is_flushed(&self) -> bool {
        self.is_flushed && self.unwritten_len() == 0
    }

    /// Writes output until one of the events happens.
    ///
    /// # Cancel safety
    ///
    /// Cancel safe: no input or output is lost.
    pub(crate) async fn next(&mut self, interest: Interest) -> io::Result<LinkEvent> {
        std::future::poll_fn(|cx| {
            let had_room = self.has_room();
            let is_written = match self.poll_write(cx) {
                Poll::Ready(Err(error)) => return Poll::Ready(Err(error)),
                Poll::Ready(Ok(())) => true,
                // The stream wakes the task when it can take the rest.
                Poll::Pending => false,
            };
            if (!had_room && self.has_room()) || (interest.flush && is_written) {
                return Poll::Ready(Ok(LinkEvent::Written));
            }
            if interest.input { self.poll_read(cx) } else { Poll::Pending }
        })
        .await
    }

    /// Passes the input to the protocol. `Some` if it contained the server's WebSocket Close.
    pub(crate) fn feed(
        &mut self,
        protocol: &mut ClientProtocol,
        now: Millis,
    ) -> Result<Option<ServerClose>, ProtocolFault> {
        self.feed_to(|bytes| protocol.handle_bytes(now, bytes).map_err(ProtocolFault::from))
    }

    /// Waits for the packet with the gate's ID. `None` if the link ends, or anything else arrives.
    ///
    /// # Cancel safety
    ///
    /// The received part of a packet is lost.
    pub(crate) async fn read_gate(&mut self) -> Option<String> {
        let mut decoder = GateDecoder::default();
        let mut decoded = Ok(None);
        while matches!(decoded, Ok(None)) {
            if self.next(Interest { input: true, flush: false }).await.ok()? == LinkEvent::Ended {
                return None;
            }
            let fed = self.feed_to(|mut bytes| {
                if matches!(decoded, Ok(None)) {
                    decoded = decoder.decode(&mut bytes);
                }
                Ok(())
            });
            if !matches!(fed, Ok(None)) {
                return None;
            }
        }
        decoded.ok()?
    }

    /// Closes the link of a probe, without waiting for the server.
    pub(crate) async fn dismiss(mut self) {
        // The timeout polls once, which writes the Close frame. The stream may already be broken.
        tokio::time::timeout(Duration::ZERO, self.close(code::NORMAL, "")).await.ok();
    }

    /// Like [`Self::feed`], but passes the packet bytes to a callback.
    fn feed_to(
        &mut self,
        mut handle: impl FnMut(&[u8]) -> Result<(), ProtocolFault>,
    ) -> Result<Option<ServerClose>, ProtocolFault> {
        let input_len = std::mem::take(&mut self.input_len);
        let Some(websocket) = &mut self.websocket else {
            handle(self.input.split_at(input_len).0)?;
            return Ok(None);
        };

        let mut input = self.input.split_at_mut(input_len).0;
        while let Some(event) = websocket.decoder.decode(&mut input, Role::Client, &LIMITS)? {
            match event {
                WsEvent::Data { bytes, .. } => handle(bytes)?,
                // RFC 6455 allows skipping Pongs, so stop queuing them for a server that isn't reading.
                WsEvent::Ping(ping) if websocket.close.may_send() && self.output.len() <= OUTPUT_LEN_HIGH => {
                    encode_pong(&mut self.output, &ping, Some(mask_key()));
                    self.is_flushed = false;
                }
                WsEvent::Ping(_) | WsEvent::Pong(_) => {}
                WsEvent::Close(close) => {
                    if let CloseStep::Response { code } = websocket.close.receive(close.as_ref()) {
                        encode_close(&mut self.output, code, "", Some(mask_key()));
                        self.is_flushed = false;
                    }
                    let (code, reason) = close.map(|close| (close.code, close.reason)).unzip();
                    return Ok(Some(ServerClose { code, reason: reason.unwrap_or_default() }));
                }
            }
        }
        Ok(None)
    }

    /// Moves the protocol's outgoing packets into the output buffer. Over WebSocket, each gets its own
    /// message, because some servers read only one packet per message.
    pub(crate) fn transmit(&mut self, protocol: &mut ClientProtocol) {
        if self.written_len > self.output.len() / 2 {
            self.output.drain(..self.written_len);
            self.written_len = 0;
        }
        match &self.websocket {
            None => while protocol.poll_transmit(&mut self.output) {},
            Some(websocket) => {
                while protocol.poll_transmit(&mut self.packet) {
                    if websocket.close.may_send() {
                        encode_binary(&mut self.output, &self.packet, Some(mask_key()));
                    }
                    self.packet.clear();
                }
                self.packet.shrink_to(OUTPUT_LEN_KEPT);
            }
        }
        self.is_flushed &= self.unwritten_len() == 0;
    }

    /// Closes the connection: writes the buffered output and a WebSocket Close, and waits until a WebSocket
    /// server has closed its side. The caller sets the deadline.
    ///
    /// # Errors
    ///
    /// Fails if the stream is already broken, which callers can ignore when closing.
    pub(crate) async fn close(&mut self, close_code: u16, reason: &str) -> io::Result<()> {
        if let Some(websocket) = &mut self.websocket
            && websocket.close.send()
        {
            encode_close(&mut self.output, close_code, reason, Some(mask_key()));
            self.is_flushed = false;
        }
        std::future::poll_fn(|cx| self.poll_write(cx)).await?;
        if self.websocket.is_some() {
            // Let the server close the TCP connection first (RFC 6455, section 7.1.1), so no trailing bytes
            // are lost.
            while std::future::poll_fn(|cx| self.poll_read(cx)).await? != LinkEvent::Ended {
                self.input_len = 0;
            }
        }
        self.io.shutdown().await
    }

    fn unwritten_len(&self) -> usize {
        self.output.len() - self.written_len
    }

    fn poll_read(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<LinkEvent>> {
        if self.input_len == 0 {
            let mut buffer = ReadBuf::new(&mut self.input);
            ready!(Pin::new(&mut self.io).poll_read(cx, &mut buffer))?;
            self.input_len = buffer.filled().len();
            if self.input_len == self.input.len() && self.input_len < self.read_len_max {
                self.input.resize(self.read_len_max.min(2 * self.input_len), 0);
            }
        }
        Poll::Ready(Ok(if self.input_len == 0 { LinkEvent::Ended } else { LinkEvent::Received }))
    }

    fn poll_write(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        while self.unwritten_len() > 0 {
            let unwritten = self.output.split_at(self.written_len).1;
            let len = ready!(Pin::new(&mut self.io).poll_write(cx, unwritten))?;
            if len == 0 {
                return Poll::Ready(Err(io::ErrorKind::WriteZero.into()));
            }
            self.written_len += len;
        }
        if !self.is_flushed {
            ready!(Pin::new(&mut self.io).poll_flush(cx))?;
            self.is_flushed = true;
        }
        self.output.clear();
        self.output.shrink_to(OUTPUT_LEN_KEPT);
        self.written_len = 0;
        Poll::Ready(Ok(()))
    }
}

/// A new masking key. Masks prevent web pages from making a browser send chosen bytes to a proxy. A program
/// that opens its own sockets can do that anyway, so the random numbers need not be cryptographically secure.
fn mask_key() -> [u8; 4] {
    fastrand::u32(..).to_ne_bytes()
}

/// The WebSocket close code for a server that broke the protocol.
pub(crate) fn fault_code(fault: &ProtocolFault) -> u16 {
    match fault {
        ProtocolFault::WebSocket(error) => error.close_code(),
        ProtocolFault::Packets(_) => code::PROTOCOL,
    }
}
