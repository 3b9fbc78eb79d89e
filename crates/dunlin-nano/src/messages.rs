//! The messages in nano's `clusterpb` package, and in our `dunlin.nano`. Unknown fields are ignored, as in Go.

use bytes::Bytes;
use prost::{Message, Oneof};

use crate::id::GoSessionId;

/// A member of the cluster.
#[derive(Clone, PartialEq, Eq, Message)]
pub(crate) struct MemberInfo {
    /// A human-readable name, which may be empty.
    #[prost(string, tag = "1")]
    pub(crate) label: String,
    /// Address for other nodes, `host:port`. It identifies the node.
    #[prost(string, tag = "2")]
    pub(crate) service_addr: String,
    /// Names of its services.
    #[prost(string, repeated, tag = "3")]
    pub(crate) services: Vec<String>,
}

macro_rules! messages {
    ($($(#[$doc:meta])* $name:ident { $($(#[$field:meta])* $key:ident: $kind:ty,)* })*) => {
        $(
            $(#[$doc])*
            #[derive(Clone, PartialEq, Eq, Message)]
            pub(crate) struct $name {
                $($(#[$field])* pub(crate) $key: $kind,)*
            }
        )*
    };
}

messages! {
    /// A node joins the cluster.
    RegisterRequest { #[prost(message, optional, tag = "1")] member_info: Option<MemberInfo>, }
    /// The other members.
    RegisterResponse { #[prost(message, repeated, tag = "1")] members: Vec<MemberInfo>, }
    /// A node leaves the cluster.
    UnregisterRequest { #[prost(string, tag = "1")] service_addr: String, }
    /// Acknowledges [`UnregisterRequest`].
    UnregisterResponse {}
    /// A member is alive.
    HeartbeatRequest { #[prost(message, optional, tag = "1")] member_info: Option<MemberInfo>, }
    /// Acknowledges [`HeartbeatRequest`].
    HeartbeatResponse {}
    /// A client's request. The receiver replies by sending a [`ResponseMessage`] to its gate.
    RequestMessage {
        #[prost(string, tag = "1")] gate_addr: String,
        #[prost(int64, tag = "2")] session_id: i64,
        #[prost(uint64, tag = "3")] id: u64,
        #[prost(string, tag = "4")] route: String,
        #[prost(bytes = "bytes", tag = "5")] data: Bytes,
    }
    /// A client's notification.
    NotifyMessage {
        #[prost(string, tag = "1")] gate_addr: String,
        #[prost(int64, tag = "2")] session_id: i64,
        #[prost(string, tag = "3")] route: String,
        #[prost(bytes = "bytes", tag = "4")] data: Bytes,
    }
    /// A response to a client of the receiver.
    ResponseMessage {
        #[prost(int64, tag = "1")] session_id: i64,
        #[prost(uint64, tag = "2")] id: u64,
        #[prost(bytes = "bytes", tag = "3")] data: Bytes,
    }
    /// A push to a client of the receiver.
    PushMessage {
        #[prost(int64, tag = "1")] session_id: i64,
        #[prost(string, tag = "2")] route: String,
        #[prost(bytes = "bytes", tag = "3")] data: Bytes,
    }
    /// Accepts a request, notification, response or push.
    MemberHandleResponse {}
    /// A member has joined.
    NewMemberRequest { #[prost(message, optional, tag = "1")] member_info: Option<MemberInfo>, }
    /// Acknowledges [`NewMemberRequest`].
    NewMemberResponse {}
    /// A member has left.
    DelMemberRequest { #[prost(string, tag = "1")] service_addr: String, }
    /// Acknowledges [`DelMemberRequest`].
    DelMemberResponse {}
    /// One of the sender's sessions has ended.
    SessionClosedRequest { #[prost(int64, tag = "1")] session_id: i64, }
    /// Acknowledges [`SessionClosedRequest`].
    SessionClosedResponse {}
    /// The receiver must end one of its sessions.
    CloseSessionRequest { #[prost(int64, tag = "1")] session_id: i64, }
    /// Acknowledges [`CloseSessionRequest`].
    CloseSessionResponse {}
}

// These pass only between dunlin nodes.
messages! {
    /// Checks that a node is alive.
    PingRequest {}
    /// Identifies the process at an address.
    PingResponse { #[prost(uint64, tag = "1")] node: u64, }
    /// `node` is stopping, and has disconnected the clients that had state there.
    LeaveRequest { #[prost(uint64, tag = "1")] node: u64, }
    /// `node` has received its first call from a session to a room service, or in a `Visit`, to any other.
    ClaimRequest {
        #[prost(string, tag = "1")] gate_addr: String,
        #[prost(int64, tag = "2")] session_id: i64,
        #[prost(string, tag = "3")] service: String,
        #[prost(uint64, tag = "4")] node: u64,
        #[prost(string, tag = "5")] node_addr: String,
    }
    /// Whether the claiming node must relay those calls to the responding one.
    ClaimResponse { #[prost(bool, tag = "1")] takes_calls: bool, }
    /// A call whose session's seats the receiver knows.
    RelayRequest { #[prost(oneof = "GoCall", tags = "1, 2")] call: Option<GoCall>, }
    /// Sessions of a Go gate have ended.
    EndedRequest {
        #[prost(string, tag = "1")] gate_addr: String,
        #[prost(int64, repeated, tag = "2")] session_ids: Vec<i64>,
    }
}

/// A call from a Go node. An `s.RPC` looks the same as a client's notification.
#[derive(Clone, PartialEq, Eq, Oneof)]
pub(crate) enum GoCall {
    #[prost(message, tag = "1")]
    Request(RequestMessage),
    #[prost(message, tag = "2")]
    Notify(NotifyMessage),
}

impl GoCall {
    pub(crate) fn gate_addr(&self) -> &str {
        match self {
            Self::Request(request) => &request.gate_addr,
            Self::Notify(notify) => &notify.gate_addr,
        }
    }

    pub(crate) const fn session(&self) -> GoSessionId {
        GoSessionId(match self {
            Self::Request(request) => request.session_id,
            Self::Notify(notify) => notify.session_id,
        })
    }

    pub(crate) fn service(&self) -> &str {
        let route = match self {
            Self::Request(request) => &request.route,
            Self::Notify(notify) => &notify.route,
        };
        route.rsplit_once('.').map_or(route, |(service, _)| service)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn bytes(hex: &str) -> Vec<u8> {
        let digits: String = hex.split_whitespace().collect();
        (0..digits.len()).step_by(2).map(|at| u8::from_str_radix(&digits[at..at + 2], 16).unwrap()).collect()
    }

    fn check<M: Message + Default + PartialEq + std::fmt::Debug>(message: &M, hex: &str) {
        assert_eq!(message.encode_to_vec(), bytes(hex));
        assert_eq!(&M::decode(&*bytes(hex)).unwrap(), message);
    }

    #[test]
    fn messages_have_the_bytes_of_nano() {
        let request = RequestMessage {
            gate_addr: "g:1".to_owned(),
            session_id: 5,
            id: 300,
            route: "Room.Join".to_owned(),
            data: "{}".into(),
        };
        check(&request, "0a03673a31 1005 18ac02 2209526f6f6d2e4a6f696e 2a027b7d");
        let notify = NotifyMessage {
            gate_addr: "g:1".to_owned(),
            session_id: 5,
            route: "Room.Say".to_owned(),
            data: "{}".into(),
        };
        check(&notify, "0a03673a31 1005 1a08526f6f6d2e536179 22027b7d");
        check(&ResponseMessage { session_id: 5, id: 1, data: "ok".into() }, "0805 1001 1a026f6b");
        let push = PushMessage { session_id: 5, route: "onX".to_owned(), data: "{}".into() };
        check(&push, "0805 12036f6e58 1a027b7d");
        let member_info = Some(MemberInfo {
            label: "gate".to_owned(),
            service_addr: "127.0.0.1:1".to_owned(),
            services: vec!["Gate".to_owned(), "Room".to_owned()],
        });
        let hex = "0a1f 0a0467617465 120b3132372e302e302e313a31 1a0447617465 1a04526f6f6d";
        check(&RegisterRequest { member_info }, hex);
    }

    #[test]
    fn unknown_fields_are_ignored() {
        let info = MemberInfo::decode(&*bytes("0a0467617465 a20601 78")).unwrap();
        assert_eq!(info.label, "gate");
    }

    proptest! {
        #[test]
        fn no_bytes_make_the_decoder_panic(bytes: Vec<u8>) {
            RequestMessage::decode(&*bytes).ok();
            RelayRequest::decode(&*bytes).ok();
            RegisterRequest::decode(&*bytes).ok();
        }
    }
}
