//! Messages between nodes: frames, sent in ordered batches.
//!
//! A link is dialed by the node whose sessions it carries. That node sends [`Call`], [`Ended`] and [`Alive`];
//! the other end sends [`Answer`], [`Push`] and [`Close`]. Both ends start with [`Hello`], and both send
//! [`Altered`], [`Ping`] and [`Pong`]. `crates/dunlin-cluster-proto/docs/protocol.md` describes the protocol.
//!
//! These types are internal to dunlin. Releases with the same protocol number only add fields and variants
//! that the others can skip.
//!
//! Logins, rooms, keys and handovers define their frames in their own folders. The others are here:
//!
//! - `frame/calls.rs`: calls and sessions
//! - `frame/reach.rs`: groups and users on all nodes
//! - `frame/replay.rs`: resuming a link on a new connection
#![cfg_attr(not(test), warn(clippy::indexing_slicing, clippy::string_slice))]

mod calls;
mod reach;
mod replay;

use std::time::Duration;

use bytes::{Buf as _, Bytes};
use prost::Message;
use prost::encoding::{WireType, decode_key, decode_varint};

pub use self::calls::{
    Alive, Altered, Answer, Approval, Attributes, Call, CallingRoom, Client, Close, Ended, Holding, Hurry,
    Outcome, Push, Refusal, Reply, SessionCall, Stay, Version, Versions,
};
pub use self::reach::{
    Broadcast, CatchUp, CaughtUp, ReachAnswer, ReachRequest, SenderPosition, Subscribe, Subscribed,
};
pub use self::replay::{Draining, Gap, Parting, Position};
pub use crate::handover::frame::{
    Claim, ClaimStatus, Claimed, Installed, Late, LoginProof, QueuedPacket, Rehome, Revoke, SessionOffer,
    SessionState, UnconfirmedResume,
};
pub use crate::keys::frame::{ClaimKey, KeyClaimed, KeyStatus, Keys, KeysState};
pub use crate::logins::frame::{
    Bind, BindResult, BindStatus, Check, Displace, Displaced, Login, LoginResult, LoginStatus, Logout,
    Owners, PartitionSum, Report, ToUser, ToUserResult, UserPush, UserPushStatus, UserPushed,
};
pub use crate::rooms::frame::{
    Address, Carried, Carry, ExchangeCall, ExchangeReply, Find, FindMode, Found, FoundStatus, Hosted,
    HostedRoom, List, Listed, Open, Opened, PieceAck, RoomState, Shut, StayState,
};

/// The maximum number of frames in a received batch. A batch of valid frames hits the size limit first.
pub const BATCH_FRAMES_MAX: usize = 65_536;

/// A frame's approximate size in bytes, excluding its payload.
pub const FRAME_OVERHEAD: usize = 32;

/// An error decoding frames from another node.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum FrameError {
    /// A frame in the batch is malformed or incomplete.
    #[error("malformed batch of frames")]
    NoFrame,
    /// The batch has more frames than [`BATCH_FRAMES_MAX`].
    #[error("the batch has more than {BATCH_FRAMES_MAX} frames")]
    TooMany,
    /// The protobuf encoding is invalid.
    #[error("malformed frame")]
    Decode(#[from] prost::DecodeError),
}

/// Frames in the order in which they were sent.
#[derive(Clone, PartialEq, Message)]
pub struct Batch {
    /// The frames.
    #[prost(message, repeated, tag = "1")]
    pub frames: Vec<Frame>,
}

impl Batch {
    /// Decodes a batch, checking the frame count before allocating any frame.
    ///
    /// # Errors
    ///
    /// [`FrameError`] when the bytes are invalid or contain too many frames.
    pub fn read(bytes: Bytes) -> Result<Self, FrameError> {
        let mut rest = bytes.clone();
        let mut count = 0;
        while rest.has_remaining() {
            let (_, WireType::LengthDelimited) = decode_key(&mut rest)? else {
                return Err(FrameError::NoFrame);
            };
            let len = usize::try_from(decode_varint(&mut rest)?).unwrap_or(usize::MAX);
            if len > rest.remaining() {
                return Err(FrameError::NoFrame);
            }
            rest.advance(len);
            count += 1;
            if count > BATCH_FRAMES_MAX {
                return Err(FrameError::TooMany);
            }
        }
        Ok(Self::decode(bytes)?)
    }
}

/// A message between two nodes.
#[derive(Clone, PartialEq, Message)]
pub struct Frame {
    /// The message. `None` means a type from a newer version; it is ignored.
    #[prost(
        oneof = "FrameMessage",
        tags = "1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 13, 14, 15, 16, 17, 18, 19, 22, 23, 24, 25, 26, 27, 28, 40, 41, 42, 43, 44, 47, 48, 50, 51, 52, 53, 54, 55, 56, 57, 61, 62, 63, 64, 65, 66, 67, 70, 71, 72, 73, 74, 75, 76, 77, 78"
    )]
    pub message: Option<FrameMessage>,
}

/// The content of a [`Frame`]: one variant for each type of message between nodes.
// Tag 60 is reserved.
#[derive(Clone, PartialEq, prost::Oneof)]
pub enum FrameMessage {
    /// Name and ID of the sender.
    #[prost(message, tag = "1")]
    Hello(Hello),
    /// A call from a session or a node.
    #[prost(message, tag = "2")]
    Call(Call),
    /// The response to a call.
    #[prost(message, tag = "3")]
    Answer(Answer),
    /// A push to sessions.
    #[prost(message, tag = "4")]
    Push(Push),
    /// A request to end a session.
    #[prost(message, tag = "5")]
    Close(Close),
    /// The end of a session.
    #[prost(message, tag = "6")]
    Ended(Ended),
    /// A session update.
    #[prost(message, tag = "7")]
    Altered(Altered),
    /// A heartbeat.
    #[prost(message, tag = "8")]
    Ping(Ping),
    /// A list of live sessions.
    #[prost(message, tag = "9")]
    Alive(Alive),
    /// The response to a ping.
    #[prost(message, tag = "10")]
    Pong(Pong),
    /// A session's login request.
    #[prost(message, tag = "11")]
    Login(Login),
    /// The outcome of a login.
    #[prost(message, tag = "12")]
    LoginResult(LoginResult),
    /// A request to end a session, because its user has logged in elsewhere.
    #[prost(message, tag = "13")]
    Displace(Displace),
    /// The response to [`Displace`]: the session has ended.
    #[prost(message, tag = "14")]
    Displaced(Displaced),
    /// The end of a login: the session has ended, or its user has logged out.
    #[prost(message, tag = "15")]
    Logout(Logout),
    /// Sessions that are logged in at the sender.
    #[prost(message, tag = "16")]
    Report(Report),
    /// Checksums of sessions that are logged in at the sender.
    #[prost(message, tag = "17")]
    Check(Check),
    /// A request to bind a session to a user.
    #[prost(message, tag = "18")]
    Bind(Bind),
    /// The response to [`Bind`].
    #[prost(message, tag = "19")]
    BindResult(BindResult),
    /// A gate claims a session whose client has reconnected to it.
    #[prost(message, tag = "22")]
    Claim(Claim),
    /// The response to [`Claim`].
    #[prost(message, tag = "23")]
    Claimed(Claimed),
    /// A gate has installed the session that it claimed.
    #[prost(message, tag = "24")]
    Installed(Installed),
    /// Traffic that reached the old gate after a session moved.
    #[prost(message, tag = "25")]
    Late(Late),
    /// A session has moved to another gate.
    #[prost(message, tag = "26")]
    Rehome(Rehome),
    /// A copy of a session is stale.
    #[prost(message, tag = "27")]
    Revoke(Revoke),
    /// A stopping gate offers a disconnected client's session.
    #[prost(message, tag = "28")]
    SessionOffer(SessionOffer),
    /// A room lookup.
    #[prost(message, tag = "40")]
    Find(Find),
    /// The response to [`Find`].
    #[prost(message, tag = "41")]
    Found(Found),
    /// A request to open a room.
    #[prost(message, tag = "42")]
    Open(Open),
    /// The response to [`Open`].
    #[prost(message, tag = "43")]
    Opened(Opened),
    /// A request to end a room.
    #[prost(message, tag = "44")]
    Shut(Shut),
    /// The rooms that the sender hosts.
    #[prost(message, tag = "47")]
    Hosted(Hosted),
    /// A session has entered a room, has left it, or has to follow it.
    #[prost(message, tag = "48")]
    RoomState(RoomState),
    /// Transfers a room to the receiver.
    #[prost(message, tag = "50")]
    Carry(Carry),
    /// The response to [`Carry`].
    #[prost(message, tag = "51")]
    Carried(Carried),
    /// A request for the rooms of a service.
    #[prost(message, tag = "52")]
    List(List),
    /// The sender's rooms, in response to [`List`].
    #[prost(message, tag = "53")]
    Listed(Listed),
    /// A request to hold a call key.
    #[prost(message, tag = "54")]
    ClaimKey(ClaimKey),
    /// The response to [`ClaimKey`].
    #[prost(message, tag = "55")]
    KeyClaimed(KeyClaimed),
    /// Call keys and their holder.
    #[prost(message, tag = "56")]
    Keys(Keys),
    /// Acknowledges a piece of a moving room.
    #[prost(message, tag = "57")]
    PieceAck(PieceAck),
    /// Sessions have missed pushes or lost state.
    #[prost(message, tag = "61")]
    Gap(Gap),
    /// The sender is shutting down gracefully.
    #[prost(message, tag = "62")]
    Parting(Parting),
    /// A session is waiting for the response to a patient call.
    #[prost(message, tag = "63")]
    Hurry(Hurry),
    /// How many frames of the link the sender has received.
    #[prost(message, tag = "64")]
    Received(Position),
    /// The sender has begun to shut down.
    #[prost(message, tag = "65")]
    Draining(Draining),
    /// Pushes from a user's owner.
    #[prost(message, tag = "66")]
    UserPush(UserPush),
    /// The response to [`UserPush`].
    #[prost(message, tag = "67")]
    UserPushed(UserPushed),
    /// A request to call a route as one of the receiver's sessions.
    #[prost(message, tag = "70")]
    SessionCall(SessionCall),
    /// The response to [`SessionCall`].
    #[prost(message, tag = "71")]
    SessionAnswer(Answer),
    /// A change of the groups whose broadcasts the sender wants.
    #[prost(message, tag = "72")]
    Subscribe(Subscribe),
    /// The response to [`Subscribe`].
    #[prost(message, tag = "73")]
    Subscribed(Subscribed),
    /// A push to a group, a user or all clients.
    #[prost(message, tag = "74")]
    Broadcast(Broadcast),
    /// A request for the broadcasts that a moving session has missed.
    #[prost(message, tag = "75")]
    CatchUp(CatchUp),
    /// The response to [`CatchUp`].
    #[prost(message, tag = "76")]
    CaughtUp(CaughtUp),
    /// A request to count, list, change or kick clients.
    #[prost(message, tag = "77")]
    ReachRequest(ReachRequest),
    /// The response to [`ReachRequest`] or [`Broadcast`].
    #[prost(message, tag = "78")]
    ReachAnswer(ReachAnswer),
}

impl From<FrameMessage> for Frame {
    fn from(message: FrameMessage) -> Self {
        Self { message: Some(message) }
    }
}

macro_rules! message {
    ($($frame:ident),*) => {
        $(impl From<$frame> for Frame {
            fn from(frame: $frame) -> Self {
                FrameMessage::$frame(frame).into()
            }
        })*
    };
}
message!(Hello, Call, Answer, Push, Close, Ended, Altered, Ping, Alive, Pong, Hurry, SessionCall);
message!(
    Login,
    LoginResult,
    Displace,
    Displaced,
    Logout,
    Report,
    Check,
    Bind,
    BindResult,
    UserPush,
    UserPushed
);
message!(Claim, Claimed, Installed, Late, Rehome, Revoke, SessionOffer);
message!(Find, Found, Open, Opened, Shut, Hosted, RoomState, Carry, PieceAck, Carried, List, Listed);
message!(ClaimKey, KeyClaimed, Keys);
message!(Subscribe, Subscribed, Broadcast, CatchUp, CaughtUp, ReachRequest, ReachAnswer);
message!(Gap, Parting, Draining);

impl Frame {
    /// The approximate encoded size in bytes.
    #[must_use]
    pub fn size(&self) -> usize {
        let Some(message) = &self.message else { return FRAME_OVERHEAD };

        let carried = match message {
            FrameMessage::Call(call) => call.route.len() + call.body.len() + call.trace.len(),
            FrameMessage::SessionCall(call) => call.encoded_len(),
            FrameMessage::Answer(outcome) | FrameMessage::SessionAnswer(outcome) => match &outcome.outcome {
                Some(Outcome::Reply(reply)) => reply.body.len(),
                Some(Outcome::Refusal(rejection)) => rejection.message.len() + rejection.details.len(),
                Some(Outcome::Address(_)) | None => 0,
            },
            FrameMessage::Push(push) => push.route.len() + push.body.len() + 8 * push.sessions.len(),
            FrameMessage::Alive(alive) => 8 * alive.sessions.len(),
            FrameMessage::Gap(gap) => 8 * gap.sessions.len(),
            FrameMessage::Close(close) => close.reason.len(),
            FrameMessage::Altered(altered) => altered.encoded_len(),
            FrameMessage::UserPush(batch) => batch.encoded_len(),
            FrameMessage::UserPushed(response) => response.encoded_len(),
            FrameMessage::Ended(ended) => ended.detail.len(),
            FrameMessage::Report(report) => report.encoded_len(),
            FrameMessage::Check(check) => check.encoded_len(),
            FrameMessage::Login(login) => login.uid.len() + login.class.len() + 2 * FRAME_OVERHEAD,
            FrameMessage::Displace(Displace { uid, class, .. }) => uid.len() + class.len(),
            FrameMessage::Displaced(Displaced { uid, class, .. }) => uid.len() + class.len(),
            FrameMessage::Logout(Logout { uid, class, .. }) => uid.len() + class.len(),
            FrameMessage::Bind(Bind { uid, .. }) | FrameMessage::BindResult(BindResult { uid, .. }) => {
                uid.len()
            }
            FrameMessage::Find(Find { service, key, .. }) => service.len() + key.len(),
            FrameMessage::Found(found) => found.encoded_len(),

            FrameMessage::Open(Open { service, key, .. }) | FrameMessage::Shut(Shut { service, key, .. }) => {
                service.len() + key.len()
            }
            FrameMessage::Opened(opened) => opened.encoded_len(),
            FrameMessage::Hosted(hosted) => hosted.encoded_len(),
            FrameMessage::Carry(Carry { service, key, piece, .. }) => service.len() + key.len() + piece.len(),
            FrameMessage::PieceAck(PieceAck { service, key, .. }) => service.len() + key.len(),
            FrameMessage::Carried(Carried { service, key, .. }) => service.len() + key.len(),
            FrameMessage::RoomState(state) => state.service.len() + state.key.len(),
            FrameMessage::List(list) => list.service.len(),
            FrameMessage::Listed(listed) => listed.encoded_len(),
            FrameMessage::Claimed(claimed) => claimed.encoded_len(),
            FrameMessage::Late(late) => late.packet.len() + 8 * late.receipts.len(),
            FrameMessage::Rehome(rehome) => rehome.encoded_len(),
            FrameMessage::Claim(_) | FrameMessage::SessionOffer(_) => 2 * FRAME_OVERHEAD,
            FrameMessage::Keys(keys) => 8 * keys.keys.len(),
            FrameMessage::Revoke(revoke) => revoke.reason.len(),
            FrameMessage::Subscribe(frame) => frame.encoded_len(),
            FrameMessage::Subscribed(frame) => frame.encoded_len(),
            FrameMessage::Broadcast(frame) => frame.encoded_len(),
            FrameMessage::CatchUp(frame) => frame.encoded_len(),
            FrameMessage::CaughtUp(frame) => frame.encoded_len(),
            FrameMessage::ReachRequest(request) => request.body.len(),
            FrameMessage::ReachAnswer(outcome) => outcome.body.len(),

            FrameMessage::Hello(_)
            | FrameMessage::Ping(_)
            | FrameMessage::Pong(_)
            | FrameMessage::Hurry(_)
            | FrameMessage::LoginResult(_)
            | FrameMessage::Installed(_)
            | FrameMessage::ClaimKey(_)
            | FrameMessage::KeyClaimed(_)
            | FrameMessage::Received(_)
            | FrameMessage::Draining(_)
            | FrameMessage::Parting(_) => 0,
        };
        carried + FRAME_OVERHEAD
    }

    /// Whether losing the frame would leave the two ends disagreeing about a session. Such a frame is sent
    /// even if the queue is full; if it does not fit at all, the link ends.
    #[must_use]
    #[inline]
    pub const fn must_arrive(&self) -> bool {
        matches!(
            self.message,
            Some(
                FrameMessage::Hello(_)
                    | FrameMessage::Close(_)
                    | FrameMessage::Ended(_)
                    | FrameMessage::Altered(_)
                    | FrameMessage::Alive(_)
                    | FrameMessage::Displace(_)
                    | FrameMessage::Displaced(_)
                    | FrameMessage::Logout(_)
                    | FrameMessage::Report(_)
                    | FrameMessage::UserPushed(_)
                    | FrameMessage::Installed(_)
                    | FrameMessage::Late(_)
                    | FrameMessage::Rehome(_)
                    | FrameMessage::Revoke(_)
                    | FrameMessage::Open(_)
                    | FrameMessage::Opened(_)
                    | FrameMessage::Shut(_)
                    | FrameMessage::Hosted(_)
                    | FrameMessage::RoomState(_)
                    | FrameMessage::List(_)
                    | FrameMessage::Listed(_)
                    | FrameMessage::Keys(_)
                    | FrameMessage::Subscribe(_)
                    | FrameMessage::Subscribed(_)
                    | FrameMessage::Gap(_)
                    | FrameMessage::Parting(_)
            )
        )
    }

    /// Whether the frame is for the clients of the node that dialed.
    #[must_use]
    #[inline]
    pub const fn is_for_clients(&self) -> bool {
        matches!(
            self.message,
            Some(
                FrameMessage::Push(_)
                    | FrameMessage::Close(_)
                    | FrameMessage::Late(_)
                    | FrameMessage::RoomState(_)
                    | FrameMessage::Gap(_)
                    | FrameMessage::Parting(_)
            )
        )
    }
}

/// The first frame that each end of a link sends.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Hello {
    /// ID of the node's process.
    #[prost(fixed64, tag = "1")]
    pub node: u64,
    /// The node's name.
    #[prost(string, tag = "2")]
    pub name: String,
    /// The cluster's name. Nodes reject links from other clusters.
    #[prost(string, tag = "3")]
    pub cluster: String,
    /// The intended receiver's ID; 0 if unknown. Any other node at that address, such as the receiver's next
    /// process, rejects the link.
    #[prost(fixed64, tag = "4")]
    pub to: u64,
    /// The identity of the Raft group whose registry the node uses; 0 while unknown. Nodes reject links from
    /// other groups.
    #[prost(fixed64, tag = "5")]
    pub group: u64,
    /// URL of the node.
    #[prost(string, tag = "6")]
    pub url: String,
    /// The node's cluster protocol. Nodes reject links with another one.
    #[prost(uint32, tag = "7")]
    pub protocol: u32,
}

/// A heartbeat. The receiver responds with [`Pong`], unless it is the opener and the same batch contained a
/// pong.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct Ping {
    /// The send time on the sender's clock, in microseconds.
    #[prost(uint64, tag = "1")]
    pub sent_us: u64,
}

/// The response to [`Ping`], used to measure the round-trip time.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct Pong {
    /// The ping's timestamp.
    #[prost(uint64, tag = "1")]
    pub sent_us: u64,
}

/// A duration in whole milliseconds, as frames carry it.
pub(crate) fn ms(time: Duration) -> u64 {
    u64::try_from(time.as_millis()).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn a_decoded_batch_equals_the_encoded_one() {
        let call = Call { id: 7, route: "Room.say".to_owned(), body: "hi".into(), ..Call::default() };
        let batch = Batch { frames: vec![call.into(), Ping { sent_us: 5 }.into()] };
        assert_eq!(Batch::read(batch.encode_to_vec().into()).unwrap(), batch);
    }

    #[test]
    fn a_batch_with_too_many_frames_is_rejected_before_they_are_allocated() {
        let frames = |count: usize| Bytes::from([0x0a, 0x00].repeat(count));
        assert_eq!(Batch::read(frames(BATCH_FRAMES_MAX)).unwrap().frames.len(), BATCH_FRAMES_MAX);
        assert!(Batch::read(frames(BATCH_FRAMES_MAX + 1)).is_err());
    }

    proptest! {
        #[test]
        fn no_bytes_make_the_decoder_panic(bytes: Vec<u8>) {
            Batch::read(bytes.into()).ok();
        }
    }
}
