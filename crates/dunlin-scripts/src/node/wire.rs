//! The bytes between the node and its Node process, mirrored by `js/node/wire.js`. The binary contains both
//! sides, so the format can change freely. Numbers are little-endian `u32`, except for the time, an `f64`.
//!
//! ```text
//! job      detail's length, payload's length, kind, room, reply, slot, number, time, detail, payload
//! frame     body's length, kind, room, reply, body
//! response  body's length, the `reply` of the request's frame, body
//! ```

use std::io::{self, Read};

use super::limits::FRAME_LEN_MAX;
use crate::embedder::Slot;

/// The handlers of `js/runner.js` come first.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    Auth,
    Create,
    Join,
    Leave,
    Message,
    Timer,
    Tick,
    Dispose,
    FailedJoin,
    Dropped,
    Reconnected,
    MatchStart,
    Construct = 16,
    Restore,
    Save,
    Check,
    Parts,
    Place,
    /// Only replies, after the room's earlier jobs.
    Empty,
    Client,
    Members,
    Release,
    Settle,
    Abandon,
    Drop,
    Open,
    /// Like `Restore`, for a room from the previous process.
    Resume,
    /// The room is about to move, or to stop with its node. The reply tells whether one of its timeouts is
    /// due within `number` milliseconds.
    Leaving,
    /// For the process, not for a room.
    Shutdown,
    /// A piece of a large state. The `Restore` or `Resume` that follows has the last one.
    Piece,
    /// Runs the next slices of a save or load, whose kind is `number`. `detail` says how many.
    Continue,
    /// The messages that have waited for the job that follows. `held.rs` defines the payload.
    Held = 40,
}

#[derive(Clone, Copy)]
pub(super) struct Job<'a> {
    pub(super) kind: Kind,
    /// The number of the awaited reply, or 0.
    pub(super) reply: u32,
    /// The client's, or 0.
    pub(super) slot: Slot,
    /// A message's index, a state's version or greatest length, or the ID of an operation or reply.
    pub(super) number: u32,
    pub(super) time: Option<u64>,
    pub(super) detail: &'a str,
    pub(super) payload: &'a [u8],
}

impl Job<'_> {
    pub(super) const fn new(kind: Kind) -> Self {
        Self { kind, reply: 0, slot: 0, number: 0, time: None, detail: "", payload: &[] }
    }

    pub(super) fn write(&self, room: u32, out: &mut Vec<u8>) {
        let Self { kind, reply, slot, number, time, detail, payload } = *self;
        let words =
            [detail.len() as u32, payload.len() as u32, kind as u32, room, reply, slot as u32, number];

        out.extend_from_slice(words.map(u32::to_le_bytes).as_flattened());
        out.extend_from_slice(&time.map_or(-1.0, |time| time as f64).to_le_bytes());
        out.extend_from_slice(detail.as_bytes());
        out.extend_from_slice(payload);
    }
}

#[derive(Clone, Copy)]
pub(super) enum FrameKind {
    Reply,
    Failure,
    Notice,
    /// If it starts an operation, `reply` is the ID that the process has chosen for that.
    Command,
    /// A command whose response the process is waiting for.
    Request,
    /// A request from outside all rooms, whose ID is `reply`.
    Call,
}

pub(super) struct Frame {
    pub(super) kind: FrameKind,
    pub(super) room: u32,
    pub(super) reply: u32,
    pub(super) body: Vec<u8>,
}

impl Frame {
    pub(super) fn read(from: &mut impl Read) -> io::Result<Self> {
        use FrameKind::{Call, Command, Failure, Notice, Reply, Request};

        let mut head = [[0; 4]; 4];
        from.read_exact(head.as_flattened_mut())?;
        let [len, kind, room, reply] = head.map(u32::from_le_bytes);
        let kind = [Reply, Failure, Notice, Command, Request, Call].get(kind as usize).copied();
        let kind = kind.ok_or(io::ErrorKind::InvalidData)?;
        if len as usize > FRAME_LEN_MAX {
            return Err(io::ErrorKind::InvalidData.into());
        }

        let mut body = vec![0; len as usize];
        from.read_exact(&mut body)?;
        Ok(Self { kind, room, reply, body })
    }
}

pub(super) fn response(reply: u32, body: &str) -> Vec<u8> {
    [&(body.len() as u32).to_le_bytes(), &reply.to_le_bytes(), body.as_bytes()].concat()
}
