//! The protobuf messages. If you have `.proto` files, generate such types with `prost-build`.
//!
//! Invariants: every response leaves fields 1 and 2 to [`Status`], so a client can decode an error as the
//! response that it expects. No response is empty, because nano's Go connector drops those.

use dunlin::{Error, Event};
use prost::Message;
use serde::{Deserialize, Serialize};

#[derive(Message)]
pub(crate) struct Status {
    /// 0 means success.
    #[prost(uint32, tag = "1")]
    pub(crate) code: u32,
    #[prost(string, tag = "2")]
    pub(crate) error: String,
}

impl From<&Error> for Status {
    fn from(error: &Error) -> Self {
        Self { code: error.code(), error: error.message().to_owned() }
    }
}

#[derive(Message)]
pub(crate) struct Login {
    #[prost(string, tag = "1")]
    pub(crate) name: String,
}

#[derive(Message)]
pub(crate) struct Welcome {
    #[prost(string, tag = "3")]
    pub(crate) name: String,
}

#[derive(Message)]
pub(crate) struct Profile {
    #[prost(string, tag = "3")]
    pub(crate) name: String,
    #[prost(int64, tag = "4")]
    pub(crate) wins: i64,
}

#[derive(Message)]
pub(crate) struct Create {
    #[prost(uint32, tag = "1")]
    pub(crate) turn_seconds: u32,
}

#[derive(Message)]
pub(crate) struct Join {
    #[prost(string, tag = "1")]
    pub(crate) desk: String,
}

#[derive(Message)]
pub(crate) struct Take {
    /// The [`Board::turn`] that this move is for, so that a late move isn't used for a later turn.
    #[prost(uint32, tag = "1")]
    pub(crate) turn: u32,
    #[prost(uint32, tag = "2")]
    pub(crate) stones: u32,
}

/// The response to taking a seat or stones, and the push after each change. The desk stores it with serde.
#[derive(Clone, Message, Event, Serialize, Deserialize)]
#[event("onBoard", protobuf)]
pub(crate) struct Board {
    /// The desk's code.
    #[prost(string, tag = "3")]
    pub(crate) desk: String,
    /// 0 until both players are there.
    #[prost(uint32, tag = "4")]
    pub(crate) turn: u32,
    #[prost(uint32, tag = "5")]
    pub(crate) stones: u32,
    /// The player to move, or the winner if no stone is left.
    #[prost(string, tag = "6")]
    pub(crate) player: String,
}
