//! Session resumption for both ends: packet counts, acknowledgments and replay on a new connection.
//!
//! Both sides count data packets from 1 over the whole session; packets carry no sequence number. After a
//! connection is lost, each side reports how many packets it has received, and the other resends the rest.
//! Rules and byte layout: `docs/protocol/resume.md` in the repository.
//!
//! - [`AckDecoder`], [`encode_ack`]: packet type 6, which lets the peer discard the acknowledged packets.
//! - [`SentPackets`]: the replay buffer. [`ReceivedPackets`]: the count of received packets, and when to
//!   acknowledge them.
//! - [`ResumeRequest`], [`ResumeResponse`]: the fields of the handshake.
//!
//! Invariants: a packet is resent until the peer has received it, and never after that; memory is bounded by
//! the caller's limit.

mod ack;
mod fields;
mod received;
mod sent;
#[cfg(test)]
mod tests;

pub use ack::{AckDecoder, AckError, encode_ack};
pub use fields::{
    ResumeOutcome, ResumeReason, ResumeRequest, ResumeResponse, Returned, client_of, missed_kick, put_client,
};
pub use received::ReceivedPackets;
pub use sent::{Kept, Replay, ReplayError, SentPackets, SentState};

pub(crate) use fields::WithoutToken;
