//! Converts between link frames and nano messages.
//!
//! nano's responses don't distinguish errors from results, its pushes don't distinguish text from bytes, and
//! its session IDs are signed.

use bytes::Bytes;
use dunlin_cluster_proto::frame::{Call, Ended, Outcome, Push, Refusal, Reply};
use dunlin_ids::{NodeId, SessionId};
use dunlin_links::bridge::address;
use dunlin_registry::nodes::{NodeRecord, NodeState};
use prost::Message as _;

use crate::id::{CallId, GoSessionId};
use crate::messages::{
    CloseSessionRequest, MemberInfo, NotifyMessage, PushMessage, RequestMessage, ResponseMessage,
    SessionClosedRequest,
};

/// The record label for a node's protocol. Absent for nodes that use dunlin's own.
const LABEL_PROTOCOL: &str = "protocol";

/// The value of [`LABEL_PROTOCOL`] for a Go node.
const PROTOCOL: &str = "nano";

/// The record label for the address of the dunlin node that a Go node registered with.
const LABEL_MASTER: &str = "nano-master";

/// The prefix of a Go node's URL.
const URL_SCHEME: &str = "nano://";

/// The error code for a route that no node serves.
const NOT_FOUND: u32 = 404;

/// The error code for a call that the route's node doesn't accept.
const UNAVAILABLE: u32 = 503;

/// A gRPC call to a Go node, about one session.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum UnaryCall {
    Request(RequestMessage),
    /// Includes the dunlin session's call to complete once the node accepts the notification.
    Notify(NotifyMessage, CallId),
    Response(ResponseMessage),
    Push(PushMessage),
    SessionClosed(SessionClosedRequest),
    CloseSession(CloseSessionRequest),
}

/// The dunlin session calls to complete as soon as a Go node accepts or rejects a [`UnaryCall`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct WaitingCalls {
    pub(crate) for_acceptance: CallId,
    pub(crate) for_rejection: CallId,
}

impl WaitingCalls {
    pub(crate) const NONE: Self = Self { for_acceptance: CallId::NONE, for_rejection: CallId::NONE };
}

impl UnaryCall {
    /// The session that the call is about.
    pub(crate) const fn session(&self) -> GoSessionId {
        GoSessionId(match self {
            Self::Request(request) => request.session_id,
            Self::Notify(notify, _) => notify.session_id,
            Self::Response(response) => response.session_id,
            Self::Push(push) => push.session_id,
            Self::SessionClosed(closed) => closed.session_id,
            Self::CloseSession(close) => close.session_id,
        })
    }

    /// Length of the encoded message in bytes.
    pub(crate) fn len(&self) -> usize {
        match self {
            Self::Request(request) => request.encoded_len(),
            Self::Notify(notify, _) => notify.encoded_len(),
            Self::Response(response) => response.encoded_len(),
            Self::Push(push) => push.encoded_len(),
            Self::SessionClosed(closed) => closed.encoded_len(),
            Self::CloseSession(close) => close.encoded_len(),
        }
    }

    pub(crate) const fn waiting(&self) -> WaitingCalls {
        match self {
            Self::Request(request) => {
                WaitingCalls { for_acceptance: CallId::NONE, for_rejection: CallId(request.id) }
            }
            Self::Notify(_, id) => WaitingCalls { for_acceptance: *id, for_rejection: *id },
            _ => WaitingCalls::NONE,
        }
    }

    /// Asks a Go gate to disconnect a client.
    pub(crate) const fn close_session(session: GoSessionId) -> Self {
        Self::CloseSession(CloseSessionRequest { session_id: session.0 })
    }

    /// Tells a Go node that a session on a dunlin gate has ended.
    pub(crate) fn session_closed(session: SessionId) -> Self {
        Self::SessionClosed(SessionClosedRequest { session_id: GoSessionId::from(session).0 })
    }
}

/// The frame for the end of a session.
pub(crate) fn ended(session: SessionId) -> Ended {
    Ended { session: session.get(), ..Ended::default() }
}

/// Forwards a call from a dunlin session or from this node. nano requires a session for every call, so the
/// node's own use `node_session`.
pub(crate) fn forward(gate_addr: &str, node_session: SessionId, call: Call) -> UnaryCall {
    let session = if call.session == 0 { node_session } else { SessionId::of(call.session) };
    let gate_addr = gate_addr.to_owned();
    let session_id = GoSessionId::from(session).0;
    let route = call.route;
    let data = call.body;
    match (call.is_notify, call.id) {
        (true, id) | (false, id @ 0) => {
            UnaryCall::Notify(NotifyMessage { gate_addr, session_id, route, data }, CallId(id))
        }
        (false, id) => UnaryCall::Request(RequestMessage { gate_addr, session_id, id, route, data }),
    }
}

/// The response to a Go gate's client. Errors are sent as JSON so that the client doesn't wait forever.
pub(crate) fn response(session: GoSessionId, id: CallId, outcome: Outcome) -> UnaryCall {
    let data = match outcome {
        Outcome::Reply(reply) => reply.body,
        Outcome::Refusal(rejection) => rejection_body(&rejection),
        // Only returned to calls that ask for it.
        Outcome::Address(_) => Bytes::new(),
    };
    UnaryCall::Response(ResponseMessage { session_id: session.0, id: id.0, data })
}

fn rejection_body(rejection: &Refusal) -> Bytes {
    let mut body = serde_json::json!({ "code": rejection.code, "message": rejection.message });
    if let (Ok(details), Some(body)) = (serde_json::from_str(&rejection.details), body.as_object_mut()) {
        body.insert("details".to_owned(), details);
    }
    body.to_string().into()
}

/// A push to one of a Go gate's sessions.
pub(crate) fn push(session: GoSessionId, push: &Push) -> UnaryCall {
    let route = push.route.clone();
    let data = push.body.clone();
    UnaryCall::Push(PushMessage { session_id: session.0, route, data })
}

/// Converts a Go node's response.
pub(crate) fn reply(body: Bytes) -> Outcome {
    let is_text = is_text(&body);
    Outcome::Reply(Reply { body, is_text })
}

/// The response to a call that a Go node rejected.
pub(crate) fn rejection(status: &tonic::Status) -> Outcome {
    let (code, message) = match status.code() {
        // Go programs report every error as `Unknown`. Here it means that the node doesn't know the route.
        tonic::Code::Unknown | tonic::Code::Unimplemented | tonic::Code::NotFound => {
            (NOT_FOUND, "no node serves the route")
        }
        _ => (UNAVAILABLE, "the service does not accept the call"),
    };
    Outcome::Refusal(Refusal {
        code,
        message: message.to_owned(),
        details: String::new(),
        is_from_application: Some(false),
    })
}

/// The frame for a Go node's push to a dunlin session.
pub(crate) fn pushed(push: PushMessage) -> Push {
    let is_text = is_text(&push.data);
    Push {
        sessions: vec![SessionId::from(GoSessionId(push.session_id)).get()],
        route: push.route,
        body: push.data,
        is_text,
        ..Push::default()
    }
}

/// Whether a payload is JSON text. No proto3 message starts with these bytes, because they are tags for
/// groups, which proto3 lacks.
fn is_text(body: &[u8]) -> bool {
    matches!(body.first(), Some(b'{' | b'[')) && std::str::from_utf8(body).is_ok()
}

/// Whether a record belongs to a Go node.
pub(crate) fn is_nano(record: &NodeRecord) -> bool {
    record.labels.get(LABEL_PROTOCOL).is_some_and(|protocol| protocol == PROTOCOL)
}

/// Address of the dunlin node that a Go node has registered with.
pub(crate) fn master_of(record: &NodeRecord) -> Option<&str> {
    record.labels.get(LABEL_MASTER).map(String::as_str)
}

/// Builds a Go node's record. `master` is the address of the node it registered with.
pub(crate) fn record(id: NodeId, info: &MemberInfo, master: &str) -> NodeRecord {
    let labels = [(LABEL_PROTOCOL, PROTOCOL), (LABEL_MASTER, master)];
    let name = if info.label.is_empty() { &info.service_addr } else { &info.label };
    NodeRecord {
        id: id.0,
        name: name.clone(),
        urls: vec![format!("{URL_SCHEME}{}", info.service_addr)],
        services: info.services.clone(),
        labels: labels.map(|(name, value)| (name.to_owned(), value.to_owned())).into(),
        state: NodeState::Up.into(),
        ..NodeRecord::default()
    }
}

/// Describes a node for Go nodes. Returns `None` if the record has no address.
pub(crate) fn member_info(record: &NodeRecord) -> Option<MemberInfo> {
    let label = record.name.clone();
    let service_addr = address(record)?.to_owned();
    Some(MemberInfo { label, service_addr, services: record.services.clone() })
}

#[cfg(test)]
mod tests {
    use super::*;

    const NODE_SESSION: SessionId = SessionId::of(1);

    #[test]
    fn a_notification_gets_a_response_when_it_is_accepted_and_a_request_only_when_it_is_rejected() {
        let call = |id, is_notify| Call {
            id,
            is_notify,
            session: 7,
            route: "Room.Say".to_owned(),
            ..Call::default()
        };
        let request = forward("g:1", NODE_SESSION, call(9, false));
        let waiting = WaitingCalls { for_acceptance: CallId::NONE, for_rejection: CallId(9) };
        assert_eq!((request.waiting(), request.session()), (waiting, GoSessionId(7)));
        let waiting = WaitingCalls { for_acceptance: CallId(9), for_rejection: CallId(9) };
        assert_eq!(forward("g:1", NODE_SESSION, call(9, true)).waiting(), waiting);
        let without_response = forward("g:1", NODE_SESSION, call(0, false));
        assert!(
            matches!(without_response, UnaryCall::Notify(notify, CallId::NONE) if notify.gate_addr == "g:1")
        );
    }

    #[test]
    fn an_error_is_a_response_with_its_code_and_message_as_json() {
        let rejection = |details: &str| {
            let rejection = Refusal {
                code: 404,
                message: "no \"such\"".to_owned(),
                details: details.to_owned(),
                ..Refusal::default()
            };
            match response(GoSessionId(1), CallId(2), Outcome::Refusal(rejection)) {
                UnaryCall::Response(response) => String::from_utf8(response.data.to_vec()).unwrap(),
                other => panic!("{other:?}"),
            }
        };
        assert_eq!(rejection(""), r#"{"code":404,"message":"no \"such\""}"#);
        assert_eq!(rejection("[1]"), r#"{"code":404,"details":[1],"message":"no \"such\""}"#);
    }

    #[test]
    fn only_a_payload_that_cannot_be_protobuf_is_treated_as_text() {
        let text = |body: &'static [u8]| match reply(body.into()) {
            Outcome::Reply(reply) => reply.is_text,
            other => panic!("{other:?}"),
        };
        assert!(text(br#"{"a":1}"#) && text(b"[]"));
        assert!(!text(b"") && !text(b"\x0a\x02{}") && !text(b"{\xff}") && !text(b"plain"));
    }

    #[test]
    fn the_record_of_a_go_node_keeps_its_member_info() {
        let info = MemberInfo {
            label: "game".to_owned(),
            service_addr: "h:1".to_owned(),
            services: vec!["A".to_owned()],
        };
        let record = record(NodeId(3), &info, "m:1");
        assert!(is_nano(&record));
        assert_eq!((record.id, address(&record), master_of(&record)), (3, Some("h:1"), Some("m:1")));
        assert_eq!(member_info(&record), Some(info));
        let ours = NodeRecord { urls: vec!["http://h:2".to_owned()], ..NodeRecord::default() };
        assert_eq!((address(&ours), is_nano(&ours)), (Some("h:2"), false));
    }
}
