//! A server that makes only the game's system calls: a read for each input, and a write for each patch.
//!
//! It parses nothing. Inputs have a fixed length, so a count of bytes tells how many have arrived.

use std::io::{self, ErrorKind, Read as _, Write as _};
use std::time::Instant;

use mio::net::{TcpListener, TcpStream};
use mio::{Events, Interest, Poll, Token};

use super::ROOM_SIZE;
use crate::dialect::kind;
use crate::game::TICK;

/// Bytes of an input and of a patch, about as many as dunlin's have.
pub(super) const INPUT_LEN: usize = 60;
const PATCH_LEN: u8 = 160;
/// The headers of a packet and of a push without a route. The number of inputs follows.
const PATCH_HEAD: [u8; 6] = [kind::DATA, 0, 0, PATCH_LEN - 4, 6, 0];
/// The rooms tick in this many groups, spread over the tick.
const PHASES: u32 = 25;
const LISTENER: Token = Token(usize::MAX);

/// Serves the players of one load.
///
/// # Errors
///
/// When the poll fails, or a player disconnects or stops reading.
pub fn serve(mut listener: TcpListener) -> io::Result<()> {
    let (mut poll, mut events) = (Poll::new()?, Events::with_capacity(1024));
    poll.registry().register(&mut listener, LISTENER, Interest::READABLE)?;

    // Each connection, with the number of bytes that it has sent.
    let mut players: Vec<(TcpStream, usize)> = Vec::new();
    let (mut scratch, mut patch) = (vec![0; 64 * 1024], PATCH_HEAD.to_vec());
    let (mut phase, mut due) = (0, Instant::now());

    loop {
        match poll.poll(&mut events, Some(due.saturating_duration_since(Instant::now()))) {
            Err(error) if error.kind() == ErrorKind::Interrupted => continue,
            result => result?,
        }

        for event in &events {
            if let Some((stream, received)) = players.get_mut(event.token().0) {
                match stream.read(&mut scratch) {
                    Err(error) if error.kind() == ErrorKind::WouldBlock => {}
                    len => *received += len?,
                }
                continue;
            }
            while let Ok((mut stream, _)) = listener.accept() {
                stream.set_nodelay(true)?;
                poll.registry().register(&mut stream, Token(players.len()), Interest::READABLE)?;
                players.push((stream, 0));
            }
        }

        if Instant::now() >= due {
            let rooms = players.chunks_mut(ROOM_SIZE).skip(phase as usize).step_by(PHASES as usize);
            for (stream, received) in rooms.flatten() {
                patch.truncate(PATCH_HEAD.len());
                patch.extend(((*received / INPUT_LEN) as u32).to_le_bytes());
                patch.resize(PATCH_LEN.into(), 0);
                stream.write_all(&patch)?;
            }
            phase = (phase + 1) % PHASES;
            due += TICK / PHASES;
        }
    }
}
