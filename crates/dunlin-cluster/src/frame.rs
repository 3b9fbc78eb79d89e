//! The messages between nodes: frames, in batches that keep their order.
//!
//! The node whose sessions a link is about dials it. It sends [`Call`], [`Ended`] and [`Alive`]; the other end sends [`Answer`], [`Push`] and [`Close`].
//! Both ends send [`Hello`] first, and [`Altered`], [`Ping`] and [`Pong`]. `docs/protocol/cluster.md` describes the protocol.
//!
//! **These types are internal to dunlin**, and grow with the protocol: any release may add fields and
//! variants. Their bytes stay compatible. Other code compiles with all releases if it creates frames with
//! `..Default::default()`, and matches them with `..` and a wildcard arm.
//!
//! - `frame/calls.rs`: calls and sessions
//! - `frame/logins.rs`: logins
//! - `frame/handover.rs`: sessions that move to another gate
//! - `frame/rooms.rs`: rooms
//! - `frame/keys.rs`: the keys of calls
//! - `frame/replay.rs`: frames with which a link survives its connection

mod calls;
mod handover;
mod keys;
mod logins;
mod replay;
mod rooms;

use bytes::{Buf as _, Bytes};
use prost::Message;
use prost::encoding::{WireType, decode_key, decode_varint};

pub use self::calls::{
    Alive, Altered, Answer, Attributes, Call, Client, Close, Ended, Hurry, Outcome, Push, Refusal, Reply,
    Version, Versions,
};
pub use self::handover::{
    Claim, ClaimStatus, Claimed, Installed, Late, QueuedPacket, Rehome, Revoke, SeenNumbers, SeenPushes,
    SessionOffer, SessionState, UnconfirmedResume,
};
pub use self::keys::{ClaimKey, KeyClaimed, KeyStatus, Keys, KeysState};
pub use self::logins::{
    Bind, BindResult, BindStatus, Check, Displace, Displaced, Login, LoginResult, LoginStatus, Logout,
    Owners, PartitionSum, Report, ToUser, ToUserResult, UserPush, UserPushStatus, UserPushed,
};
pub use self::replay::{Draining, Gap, Parting, Position};
pub use self::rooms::{
    Address, Carried, Carry, Find, FindMode, Found, FoundStatus, Hosted, HostedRoom, List, Listed, Open,
    Opened, RoomState, Shut, StayState,
};
use crate::error::FrameError;
use crate::limits::{BATCH_FRAMES_MAX, FRAME_OVERHEAD};

/// Frames in the order in which they were sent.
#[derive(Clone, PartialEq, Message)]
pub struct Batch {
    /// The frames.
    #[prost(message, repeated, tag = "1")]
    pub frames: Vec<Frame>,
}

impl Batch {
    /// Decodes a batch. The number of its frames is checked before any of them is allocated.
    ///
    /// # Errors
    ///
    /// [`FrameError`] when the bytes are invalid or contain too many frames.
    pub fn read(bytes: Bytes) -> Result<Self, FrameError> {
        let (mut rest, mut count) = (bytes.clone(), 0);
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
        oneof = "Said",
        tags = "1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 13, 14, 15, 16, 17, 18, 19, 22, 23, 24, 25, 26, 27, 28, 40, 41, 42, 43, 44, 47, 48, 50, 51, 52, 53, 54, 55, 56, 60, 61, 62, 63, 64, 65, 66, 67"
    )]
    pub said: Option<Said>,
}

/// The content of a [`Frame`]: one variant for each type of message between nodes.
///
/// This enum grows with the protocol: any release may add variants, and fields to their messages. Match it
/// with a wildcard arm, and create messages with `..Default::default()`.
#[derive(Clone, PartialEq, prost::Oneof)]
pub enum Said {
    /// Name and ID of the sender.
    #[prost(message, tag = "1")]
    Hello(Hello),
    /// A call of a session or of a node.
    #[prost(message, tag = "2")]
    Call(Call),
    /// The answer to a call.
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
    /// A change of a session.
    #[prost(message, tag = "7")]
    Altered(Altered),
    /// A sign of life.
    #[prost(message, tag = "8")]
    Ping(Ping),
    /// A list of sessions that are alive.
    #[prost(message, tag = "9")]
    Alive(Alive),
    /// The answer to a ping.
    #[prost(message, tag = "10")]
    Pong(Pong),
    /// A session logs in.
    #[prost(message, tag = "11")]
    Login(Login),
    /// The outcome of a login.
    #[prost(message, tag = "12")]
    LoginResult(LoginResult),
    /// A request to end a session, because its user has logged in elsewhere.
    #[prost(message, tag = "13")]
    Displace(Displace),
    /// The answer to [`Displace`]: the session has ended.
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
    /// The answer to [`Bind`].
    #[prost(message, tag = "19")]
    BindResult(BindResult),
    /// A gate claims a session whose client has returned to it.
    #[prost(message, tag = "22")]
    Claim(Claim),
    /// The answer to [`Claim`].
    #[prost(message, tag = "23")]
    Claimed(Claimed),
    /// A gate has the session that it has claimed.
    #[prost(message, tag = "24")]
    Installed(Installed),
    /// What the old gate gets for a session that has moved.
    #[prost(message, tag = "25")]
    Late(Late),
    /// A session has another gate.
    #[prost(message, tag = "26")]
    Rehome(Rehome),
    /// A copy of a session is stale.
    #[prost(message, tag = "27")]
    Revoke(Revoke),
    /// A stopping gate has the session of an absent client.
    #[prost(message, tag = "28")]
    SessionOffer(SessionOffer),
    /// A search for a room.
    #[prost(message, tag = "40")]
    Find(Find),
    /// The answer to [`Find`].
    #[prost(message, tag = "41")]
    Found(Found),
    /// A request to open a room.
    #[prost(message, tag = "42")]
    Open(Open),
    /// The answer to [`Open`].
    #[prost(message, tag = "43")]
    Opened(Opened),
    /// A request to end a room.
    #[prost(message, tag = "44")]
    Shut(Shut),
    /// Rooms of the sender.
    #[prost(message, tag = "47")]
    Hosted(Hosted),
    /// A session has entered a room, has left it, or has to follow it.
    #[prost(message, tag = "48")]
    RoomState(RoomState),
    /// A room that moves to the receiver.
    #[prost(message, tag = "50")]
    Carry(Carry),
    /// The answer to [`Carry`].
    #[prost(message, tag = "51")]
    Carried(Carried),
    /// A request for the rooms of a service.
    #[prost(message, tag = "52")]
    List(List),
    /// Rooms of the sender, after [`List`].
    #[prost(message, tag = "53")]
    Listed(Listed),
    /// The sender wants to keep a key of calls.
    #[prost(message, tag = "54")]
    ClaimKey(ClaimKey),
    /// The answer to [`ClaimKey`].
    #[prost(message, tag = "55")]
    KeyClaimed(KeyClaimed),
    /// Keys of calls, with the node that keeps them.
    #[prost(message, tag = "56")]
    Keys(Keys),
    /// A place in the sequence of replayed frames.
    #[prost(message, tag = "60")]
    Position(Position),
    /// Sessions have missed something.
    #[prost(message, tag = "61")]
    Gap(Gap),
    /// The sender stops in order.
    #[prost(message, tag = "62")]
    Parting(Parting),
    /// A session waits for the answer to a patient call.
    #[prost(message, tag = "63")]
    Hurry(Hurry),
    /// How many frames of the link the sender has received. Nodes that resend all frames use it instead of
    /// [`Position`](Self::Position).
    #[prost(message, tag = "64")]
    Received(Position),
    /// The sender has begun to stop.
    #[prost(message, tag = "65")]
    Draining(Draining),
    /// Pushes from a user's owner.
    #[prost(message, tag = "66")]
    UserPush(UserPush),
    /// The response to [`UserPush`].
    #[prost(message, tag = "67")]
    UserPushed(UserPushed),
}

impl From<Said> for Frame {
    fn from(said: Said) -> Self {
        Self { said: Some(said) }
    }
}

macro_rules! said {
    ($($frame:ident),*) => {
        $(impl From<$frame> for Frame {
            fn from(frame: $frame) -> Self {
                Said::$frame(frame).into()
            }
        })*
    };
}
said!(Hello, Call, Answer, Push, Close, Ended, Altered, Ping, Alive, Pong, Hurry);
said!(Login, LoginResult, Displace, Displaced, Logout, Report, Check, Bind, BindResult, UserPush, UserPushed);
said!(Claim, Claimed, Installed, Late, Rehome, Revoke, SessionOffer);
said!(Find, Found, Open, Opened, Shut, Hosted, RoomState, Carry, Carried, List, Listed);
said!(ClaimKey, KeyClaimed, Keys);
said!(Position, Gap, Parting, Draining);

impl Frame {
    /// Approximate size on a link in bytes.
    #[must_use]
    pub fn size(&self) -> usize {
        let carried = match &self.said {
            Some(Said::Call(call)) => call.route.len() + call.body.len() + call.trace.len(),
            Some(Said::Answer(answer)) => match &answer.outcome {
                Some(Outcome::Reply(reply)) => reply.body.len(),
                Some(Outcome::Refusal(refusal)) => refusal.message.len() + refusal.details.len(),
                Some(Outcome::Address(_)) | None => 0,
            },
            Some(Said::Push(push)) => push.route.len() + push.body.len() + 8 * push.sessions.len(),
            Some(Said::Alive(alive)) => 8 * alive.sessions.len(),
            Some(Said::Gap(gap)) => 8 * gap.sessions.len(),
            Some(Said::Close(close)) => close.reason.len(),
            Some(Said::Altered(altered)) => altered.encoded_len(),
            Some(Said::UserPush(batch)) => batch.encoded_len(),
            Some(Said::UserPushed(response)) => response.encoded_len(),
            Some(Said::Ended(ended)) => ended.detail.len(),
            Some(Said::Report(report)) => report.encoded_len(),
            Some(Said::Check(check)) => check.encoded_len(),
            Some(Said::Login(login)) => login.uid.len() + login.class.len() + 2 * FRAME_OVERHEAD,
            Some(Said::Displace(Displace { uid, class, .. })) => uid.len() + class.len(),
            Some(Said::Displaced(Displaced { uid, class, .. })) => uid.len() + class.len(),
            Some(Said::Logout(Logout { uid, class, .. })) => uid.len() + class.len(),
            Some(Said::Bind(Bind { uid, .. }) | Said::BindResult(BindResult { uid, .. })) => uid.len(),
            Some(Said::Find(Find { service, key, .. })) => service.len() + key.len(),
            Some(Said::Found(found)) => found.encoded_len(),
            Some(Said::Open(Open { service, key, .. }) | Said::Shut(Shut { service, key, .. })) => {
                service.len() + key.len()
            }
            Some(Said::Opened(opened)) => opened.encoded_len(),
            Some(Said::Hosted(hosted)) => hosted.encoded_len(),
            Some(Said::Carry(Carry { service, key, state, .. })) => service.len() + key.len() + state.len(),
            Some(Said::Carried(Carried { service, key, .. })) => service.len() + key.len(),
            Some(Said::RoomState(state)) => state.service.len() + state.key.len(),
            Some(Said::List(list)) => list.service.len(),
            Some(Said::Listed(listed)) => listed.encoded_len(),
            Some(Said::Claimed(claimed)) => claimed.encoded_len(),
            Some(Said::Late(late)) => late.packet.len(),
            Some(Said::Rehome(rehome)) => rehome.encoded_len(),
            Some(Said::Claim(_) | Said::SessionOffer(_)) => 2 * FRAME_OVERHEAD,
            Some(Said::Keys(keys)) => 8 * keys.keys.len(),
            Some(Said::Revoke(revoke)) => revoke.reason.len(),
            Some(
                Said::Hello(_)
                | Said::Ping(_)
                | Said::Pong(_)
                | Said::Hurry(_)
                | Said::LoginResult(_)
                | Said::Installed(_)
                | Said::ClaimKey(_)
                | Said::KeyClaimed(_)
                | Said::Position(_)
                | Said::Received(_)
                | Said::Draining(_)
                | Said::Parting(_),
            )
            | None => 0,
        };
        carried + FRAME_OVERHEAD
    }

    /// Whether the two ends would disagree about a session if the frame were lost. Such a frame is also sent when the queue is full; if it does not fit at
    /// all, the link ends.
    #[must_use]
    pub const fn must_arrive(&self) -> bool {
        matches!(
            self.said,
            Some(
                Said::Hello(_)
                    | Said::Close(_)
                    | Said::Ended(_)
                    | Said::Altered(_)
                    | Said::Alive(_)
                    | Said::Displace(_)
                    | Said::Displaced(_)
                    | Said::Logout(_)
                    | Said::Report(_)
                    | Said::UserPushed(_)
                    | Said::Installed(_)
                    | Said::Late(_)
                    | Said::Rehome(_)
                    | Said::Revoke(_)
                    | Said::Open(_)
                    | Said::Opened(_)
                    | Said::Shut(_)
                    | Said::Hosted(_)
                    | Said::RoomState(_)
                    | Said::List(_)
                    | Said::Listed(_)
                    | Said::Keys(_)
                    | Said::Gap(_)
                    | Said::Parting(_)
            )
        )
    }

    /// Whether the frame is for the clients of the node that dialed. Nodes up to 0.1.2 resend and count only
    /// these frames, so the list cannot change.
    #[must_use]
    pub const fn is_replayed(&self) -> bool {
        matches!(
            self.said,
            Some(
                Said::Push(_)
                    | Said::Close(_)
                    | Said::Late(_)
                    | Said::RoomState(_)
                    | Said::Gap(_)
                    | Said::Parting(_)
            )
        )
    }
}

/// The first frame of each end of a link.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Hello {
    /// ID of the node's process.
    #[prost(fixed64, tag = "1")]
    pub node: u64,
    /// Name of the node.
    #[prost(string, tag = "2")]
    pub name: String,
    /// Name of the cluster. Nodes of different clusters refuse links.
    #[prost(string, tag = "3")]
    pub cluster: String,
    /// ID of the node that the link is for; 0 if unknown. Another node at the same address, such as the next process of that node, refuses the
    /// link.
    #[prost(fixed64, tag = "4")]
    pub to: u64,
    /// Identity of the Raft group whose registry the node uses; 0 while unknown. Nodes of different groups refuse links.
    #[prost(fixed64, tag = "5")]
    pub group: u64,
    /// URL of the node.
    #[prost(string, tag = "6")]
    pub url: String,
}

/// A sign of life. The receiver responds with [`Pong`], except an opener that got one in the same batch.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct Ping {
    /// Time of sending on the sender's clock, in microseconds.
    #[prost(uint64, tag = "1")]
    pub sent_us: u64,
}

/// The answer to [`Ping`], for measuring the round trip time.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct Pong {
    /// The time in the ping.
    #[prost(uint64, tag = "1")]
    pub sent_us: u64,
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
    fn a_batch_with_too_many_frames_is_refused_before_they_are_allocated() {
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
