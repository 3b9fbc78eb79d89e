//! An echo server without the packet protocol: the gate's connection table and poll, with bytes over TCP or WebSocket frames.
//!
//! It measures the cost of sockets, poll and framing, without packets, messages, sessions, routes and handlers. A shard has one read buffer and one write
//! buffer, and one write for everything that a read has returned.

use std::io::{self, ErrorKind, Read, Write};
use std::net::SocketAddr;

use dunlin_poll::AwaitablePoll;
use dunlin_wire::ws::{
    Role, WsDecoder, WsEvent, WsLimits, encode_accept, encode_binary, encode_pong, parse_request,
};
use mio::net::{TcpListener, TcpStream};
use mio::{Events, Interest, Token};
use socket2::{Domain, Protocol, Socket, Type};

use crate::dialect::Transport;

const SCRATCH_LEN: usize = 64 * 1024;
/// Events of one turn at most, so that the runtime's timers and tasks also run.
const EVENTS_PER_TURN: usize = 128;
const BACKLOG: i32 = 4096;
const LISTENER: Token = Token(usize::MAX);

#[derive(Debug)]
struct Slot {
    stream: TcpStream,
    ws: WsDecoder,
    /// Input that is not complete yet, if there is any.
    side: Option<Box<Side>>,
    is_upgraded: bool,
}

#[derive(Debug, Default)]
struct Side {
    /// An incomplete upgrade request or message.
    unread: Vec<u8>,
    unsent: Vec<u8>,
}

/// The listener and the connections of one thread.
#[derive(Debug)]
pub struct BareShard {
    poll: AwaitablePoll,
    listener: TcpListener,
    transport: Transport,
    slots: Vec<Option<Slot>>,
    free: Vec<usize>,
    scratch: Vec<u8>,
    out: Vec<u8>,
}

/// Opens a listener that shares its address with the other shards.
///
/// # Errors
///
/// When the address cannot be bound.
pub fn listen(addr: SocketAddr) -> io::Result<TcpListener> {
    let socket = Socket::new(Domain::for_address(addr), Type::STREAM, Some(Protocol::TCP))?;
    socket.set_reuse_address(true)?;
    socket.set_reuse_port(true)?;
    socket.set_nonblocking(true)?;
    socket.bind(&addr.into())?;
    socket.listen(BACKLOG)?;
    Ok(TcpListener::from_std(socket.into()))
}

impl BareShard {
    /// A shard with a listener. It must be created in the runtime that runs it.
    ///
    /// # Errors
    ///
    /// When the system has no descriptor for the poll.
    pub fn new(mut listener: TcpListener, transport: Transport) -> io::Result<Self> {
        let poll = AwaitablePoll::new()?;
        poll.registry().register(&mut listener, LISTENER, Interest::READABLE)?;
        let scratch = vec![0; SCRATCH_LEN];
        Ok(Self { poll, listener, transport, slots: Vec::new(), free: Vec::new(), scratch, out: Vec::new() })
    }

    /// Serves until the poll fails.
    ///
    /// # Errors
    ///
    /// When the poll fails.
    pub async fn run(mut self) -> io::Result<()> {
        let mut events = Events::with_capacity(EVENTS_PER_TURN);
        loop {
            let is_full = std::future::poll_fn(|cx| self.poll.poll_events(cx, &mut events)).await?;
            for event in &events {
                match event.token() {
                    LISTENER => self.accept(),
                    Token(index) => self.handle(index, event.is_writable()),
                }
            }
            if is_full {
                tokio::task::yield_now().await;
            }
        }
    }

    fn accept(&mut self) {
        while let Ok((mut stream, _)) = self.listener.accept() {
            let index = self.free.pop().unwrap_or(self.slots.len());
            // A socket that cannot be configured is dropped, which closes it.
            if stream.set_nodelay(true).is_err()
                || self.poll.registry().register(&mut stream, Token(index), Interest::READABLE).is_err()
            {
                continue;
            }

            let slot = Slot {
                stream,
                ws: WsDecoder::new(),
                side: None,
                is_upgraded: self.transport == Transport::Tcp,
            };
            match self.slots.get_mut(index) {
                Some(place) => *place = Some(slot),
                None => self.slots.push(Some(slot)),
            }
        }
    }

    fn handle(&mut self, index: usize, is_writable: bool) {
        let Some(slot) = self.slots.get_mut(index).and_then(Option::as_mut) else { return };
        let (scratch, out) = (&mut self.scratch, &mut self.out);
        let result = if is_writable { slot.flush(&self.poll, index) } else { Ok(()) };
        let result = result.and_then(|()| slot.read_all(scratch, out, self.transport, (&self.poll, index)));
        if result.is_err() {
            self.slots[index] = None;
            self.free.push(index);
        }
    }
}

impl Slot {
    fn read_all(
        &mut self,
        scratch: &mut [u8],
        out: &mut Vec<u8>,
        transport: Transport,
        (poll, index): (&AwaitablePoll, usize),
    ) -> io::Result<()> {
        loop {
            let len = match self.stream.read(scratch) {
                Ok(0) => return Err(ErrorKind::UnexpectedEof.into()),
                Ok(len) => len,
                Err(error) if error.kind() == ErrorKind::WouldBlock => return Ok(()),
                Err(error) => return Err(error),
            };

            let bytes = &mut scratch[..len];
            let sent = if transport == Transport::Tcp {
                self.write(bytes, poll, index)
            } else {
                self.received(bytes, out).and_then(|()| self.write(out, poll, index))
            };
            out.clear();
            sent?;

            if len < SCRATCH_LEN {
                return Ok(());
            }
        }
    }

    fn received(&mut self, bytes: &mut [u8], out: &mut Vec<u8>) -> io::Result<()> {
        if !self.is_upgraded {
            return self.upgrade(bytes, out);
        }

        let mut input = bytes;
        while let Some(event) =
            self.ws.decode(&mut input, Role::Server, &WsLimits::DEFAULT).map_err(io::Error::other)?
        {
            match event {
                WsEvent::Data { bytes, is_end: true, .. } => match self.side.take() {
                    None => encode_binary(out, bytes, None),
                    Some(mut side) => {
                        side.unread.extend_from_slice(bytes);
                        encode_binary(out, &side.unread, None);
                        side.unread = Vec::new();
                        if !side.unsent.is_empty() {
                            self.side = Some(side);
                        }
                    }
                },
                WsEvent::Data { bytes, .. } => {
                    self.side.get_or_insert_default().unread.extend_from_slice(bytes);
                }
                WsEvent::Ping(control) => encode_pong(out, &control, None),
                WsEvent::Pong(_) => {}
                WsEvent::Close(_) => return Err(ErrorKind::UnexpectedEof.into()),
            }
        }

        Ok(())
    }

    fn upgrade(&mut self, bytes: &[u8], out: &mut Vec<u8>) -> io::Result<()> {
        let mut side = self.side.take().unwrap_or_default();
        side.unread.extend_from_slice(bytes);
        match parse_request(&side.unread).map_err(io::Error::other)? {
            None => self.side = Some(side),
            Some((head, _)) => {
                head.check_upgrade().map_err(io::Error::other)?;
                encode_accept(head.websocket_key.unwrap_or_default(), out);
                self.is_upgraded = true;
            }
        }
        Ok(())
    }

    /// Writes as much as the socket accepts; the poll reports when it accepts more.
    fn write(&mut self, bytes: &[u8], poll: &AwaitablePoll, index: usize) -> io::Result<()> {
        if bytes.is_empty() {
            return Ok(());
        }
        if let Some(side) = self.side.as_mut().filter(|side| !side.unsent.is_empty()) {
            side.unsent.extend_from_slice(bytes);
            return Ok(());
        }
        let sent = self.write_some(bytes)?;
        if sent < bytes.len() {
            self.side.get_or_insert_default().unsent.extend_from_slice(&bytes[sent..]);
            let both = Interest::READABLE | Interest::WRITABLE;
            poll.registry().reregister(&mut self.stream, Token(index), both)?;
        }
        Ok(())
    }

    fn flush(&mut self, poll: &AwaitablePoll, index: usize) -> io::Result<()> {
        let Some(mut side) = self.side.take() else { return Ok(()) };
        let sent = self.write_some(&side.unsent)?;
        side.unsent.drain(..sent);
        if side.unsent.is_empty() {
            poll.registry().reregister(&mut self.stream, Token(index), Interest::READABLE)?;
        }
        if !side.unsent.is_empty() || !side.unread.is_empty() {
            self.side = Some(side);
        }
        Ok(())
    }

    fn write_some(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let mut sent = 0;
        while sent < bytes.len() {
            match self.stream.write(&bytes[sent..]) {
                Ok(0) => return Err(ErrorKind::WriteZero.into()),
                Ok(len) => sent += len,
                Err(error) if error.kind() == ErrorKind::WouldBlock => break,
                Err(error) => return Err(error),
            }
        }
        Ok(sent)
    }
}
