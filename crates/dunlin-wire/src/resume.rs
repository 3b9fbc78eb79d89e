//! Resuming a session over a new connection: counts, acknowledgements and the packets to send again, for both ends.
//!
//! Both sides count data packets, from 1, for the whole session. Packets contain no number. After the loss of a connection, each side sends the
//! number of packets it has received, and the other side sends the rest again. Rules and byte layout: `docs/protocol/resume.md` in the repository.
//!
//! - [`AckDecoder`], [`encode_ack`]: packet type 6, after which the other side need not keep the acknowledged packets.
//! - [`SentPackets`]: sent packets that may have to be sent again. [`ReceivedPackets`]: count of received packets, and when to acknowledge them.
//! - [`ResumeRequest`], [`ResumeAnswer`]: the fields of the handshake.
//!
//! Invariants: a packet is sent again until the other side has it, and never after that; memory is bounded by the caller's limit.

mod ack;
mod fields;
mod received;
mod sent;
#[cfg(test)]
mod tests;

pub use ack::{ACK_KIND, AckDecoder, AckError, encode_ack};
pub use fields::{
    ResumeAnswer, ResumeOutcome, ResumeReason, ResumeRequest, Returned, client_of, missed_kick, put_client,
};
pub use received::ReceivedPackets;
pub use sent::{Kept, Replay, ReplayError, SentPackets, SentState};

pub(crate) use fields::WithoutToken;
