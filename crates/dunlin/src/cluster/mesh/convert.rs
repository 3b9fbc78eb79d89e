//! Converts responses, pushes and close reasons to and from frames.

use std::borrow::Cow;

use dunlin_cluster_proto::frame::{self, Address, Close, Ended, Outcome, Push, Refusal, Reply as SentReply};
use dunlin_ids::NodeId;
use dunlin_wire::member::StayBody;
use serde::Serialize;

use crate::error::{Error, ROOM_REASONS, Result};
use crate::service::{Announcement, CallingRoom, Reply};
use crate::session::{Addressee, CloseReason, PushContent, SessionId};

/// Wire codes for close reasons. A code never changes its meaning.
const BY_CLIENT: u32 = 1;
const KICKED: u32 = 2;
const BY_SERVER: u32 = 3;
const TOO_SLOW: u32 = 4;
const SILENT: u32 = 5;
const PROTOCOL: u32 = 6;
const SHUTDOWN: u32 = 7;
const GATE_LOST: u32 = 8;
const FLOODING: u32 = 9;
const REJECTED: u32 = 10;
const HANDSHAKE_TIMEOUT: u32 = 11;
const REPLACED: u32 = 12;
const EXPIRED: u32 = 13;
const BACKEND_STOPPED: u32 = 14;

/// Close reasons for frames that carry only text. These strings never change either.
const KICKED_TEXT: &str = "kicked: ";
const REPLACED_TEXT: &str = "logged in elsewhere";
const EXPIRED_TEXT: &str = "the login has expired";

pub(in crate::cluster) fn outcome(result: Result<Reply>) -> Outcome {
    match result {
        Ok(reply) => match reply.host() {
            Some(NodeId(host)) => Outcome::Address(Address { host }),
            None => {
                let is_text = reply.is_text();
                Outcome::Reply(SentReply { body: reply.into_body(), is_text })
            }
        },
        Err(error) => Outcome::Refusal(rejection(&error)),
    }
}

/// Converts an error for the wire, dropping its cause.
pub(in crate::cluster) fn rejection(error: &Error) -> Refusal {
    Refusal {
        code: error.code(),
        message: error.message().to_owned(),
        details: error.details().map(ToString::to_string).unwrap_or_default(),
        is_from_application: Some(error.is_from_application()),
    }
}

pub(in crate::cluster) fn result(outcome: Outcome) -> Result<Reply> {
    match outcome {
        Outcome::Reply(SentReply { body, is_text: true }) => Ok(Reply::text(body)),
        Outcome::Reply(SentReply { body, is_text: false }) => Ok(Reply::raw(body)),
        Outcome::Address(Address { host }) => Ok(Reply::address(NodeId(host))),
        Outcome::Refusal(Refusal { code, message, details, is_from_application }) => {
            let error = Error::new(code, message).blame_application_if(is_from_application == Some(true));
            match serde_json::from_str::<serde_json::Value>(&details) {
                Ok(details) => Err(error.with_details(details)),
                // The error has no details.
                Err(_) => Err(error),
            }
        }
    }
}

/// Same as [`result`], but infers who failed if the frame doesn't say, as the room directory's don't. A node
/// that responds hasn't crashed, so if the call `targets_application`, the error is the application's unless
/// its room was unavailable.
pub(in crate::cluster) fn attributed_result(outcome: Outcome, targets_application: bool) -> Result<Reply> {
    let is_unknown = matches!(outcome, Outcome::Refusal(Refusal { is_from_application: None, .. }));
    result(outcome).map_err(|error| {
        let is_unavailable =
            error.has_reason(&["not_loaded", "node_full", "parked"]) || error.has_reason(&ROOM_REASONS);
        error.blame_application_if(is_unknown && targets_application && !is_unavailable)
    })
}

/// The detail that signals [`Session::has_client_left`](crate::Session::has_client_left), for causes that
/// carry no other detail.
const CLIENT_LEFT: &str = "left";

/// The detail for [`CloseReason::Stranded`].
const STRANDED: &str = "stranded";

/// The detail for [`CloseReason::Relogin`].
const RELOGIN: &str = "relogin";

/// The detail for [`CloseReason::Relogin`] if the client is now a guest or another user.
const LOGGED_OUT: &str = "logged_out";

/// Builds the frame that reports a session's end to the nodes with a copy.
pub(in crate::cluster) fn ended(session: SessionId, reason: &CloseReason, has_client_left: bool) -> Ended {
    let code;
    let left = if has_client_left { CLIENT_LEFT } else { "" };
    let (cause, detail) = match reason {
        CloseReason::ByClient => (BY_CLIENT, left),
        CloseReason::Kicked { reason } => (KICKED, &**reason),
        CloseReason::ByServer => (BY_SERVER, ""),
        CloseReason::TooSlow => (TOO_SLOW, left),
        CloseReason::Silent => (SILENT, left),
        CloseReason::Flooding => (FLOODING, ""),
        CloseReason::Refused { code: rejection } => {
            code = rejection.to_string();
            (REJECTED, &*code)
        }
        CloseReason::HandshakeTimeout => (HANDSHAKE_TIMEOUT, ""),
        CloseReason::Protocol { fault } => (PROTOCOL, &**fault),
        CloseReason::Shutdown => (SHUTDOWN, ""),
        CloseReason::GateLost => (GATE_LOST, ""),
        CloseReason::Stranded => (GATE_LOST, STRANDED),
        CloseReason::BackendStopped => (BACKEND_STOPPED, ""),
        CloseReason::Replaced => (REPLACED, ""),
        CloseReason::Expired => (EXPIRED, ""),
        CloseReason::Relogin => (EXPIRED, RELOGIN),
    };

    Ended { session: session.get(), cause, detail: detail.to_owned() }
}

/// Like [`ended`], for a session that a logout has closed.
pub(in crate::cluster) fn ended_by_logout(session: SessionId) -> Ended {
    Ended { session: session.get(), cause: EXPIRED, detail: LOGGED_OUT.to_owned() }
}

pub(in crate::cluster) fn is_ended_by_logout(ended: &Ended) -> bool {
    ended.cause == EXPIRED && ended.detail == LOGGED_OUT
}

/// Whether the remote client closed its session or didn't reconnect in time.
pub(in crate::cluster) fn has_client_left(ended: &Ended) -> bool {
    matches!(ended.cause, BY_CLIENT | TOO_SLOW | SILENT) && ended.detail == CLIENT_LEFT
}

pub(in crate::cluster) fn reason(ended: Ended) -> CloseReason {
    match ended.cause {
        KICKED => CloseReason::Kicked { reason: ended.detail },
        BY_SERVER => CloseReason::ByServer,
        TOO_SLOW => CloseReason::TooSlow,
        SILENT => CloseReason::Silent,
        PROTOCOL => CloseReason::Protocol { fault: ended.detail },
        FLOODING => CloseReason::Flooding,
        REJECTED => CloseReason::Refused { code: ended.detail.parse().unwrap_or(500) },
        HANDSHAKE_TIMEOUT => CloseReason::HandshakeTimeout,
        SHUTDOWN => CloseReason::Shutdown,
        GATE_LOST if ended.detail == STRANDED => CloseReason::Stranded,
        GATE_LOST => CloseReason::GateLost,
        BACKEND_STOPPED => CloseReason::BackendStopped,
        REPLACED => CloseReason::Replaced,
        EXPIRED if matches!(&*ended.detail, RELOGIN | LOGGED_OUT) => CloseReason::Relogin,
        EXPIRED => CloseReason::Expired,
        // An unknown code comes from a newer version, or from a Go node, which sends none.
        _ => CloseReason::ByClient,
    }
}

/// Builds the frame that asks a session's gate to close it.
pub(in crate::cluster) fn close(session: SessionId, reason: &CloseReason) -> Close {
    let session = session.get();
    match reason {
        CloseReason::Kicked { reason } => Close { session, is_kick: true, reason: reason.clone() },
        _ => Close { session, is_kick: false, reason: reason_text(reason) },
    }
}

/// Encodes a close reason for `Close` and `Revoke` frames. The text is never empty.
pub(in crate::cluster) fn reason_text(reason: &CloseReason) -> String {
    match reason {
        CloseReason::Kicked { reason } => format!("{KICKED_TEXT}{reason}"),
        CloseReason::Replaced => REPLACED_TEXT.to_owned(),
        CloseReason::Expired => EXPIRED_TEXT.to_owned(),
        other => other.to_string(),
    }
}

/// Inverts [`reason_text`] for reasons that reach the client as a kick. Any other reason lets it reconnect.
pub(in crate::cluster) fn reason_of_text(text: &str) -> CloseReason {
    match (text, text.strip_prefix(KICKED_TEXT)) {
        (_, Some(reason)) => CloseReason::Kicked { reason: reason.to_owned() },
        (REPLACED_TEXT, _) => CloseReason::Replaced,
        (EXPIRED_TEXT, _) => CloseReason::Expired,
        _ => CloseReason::ByServer,
    }
}

pub(in crate::cluster) fn push(content: &PushContent<'_>, sessions: &[Addressee]) -> Push {
    Push {
        sessions: sessions.iter().map(|session| session.id.get()).collect(),
        generations: sessions.iter().map(|session| session.generation).collect(),
        route: content.route.clone().into_owned(),
        body: content.body.clone(),
        is_text: content.is_text,
        coalesce_key: content.coalesce_key,
        dedup_id: content.dedup_id,
        room: content.room,
    }
}

pub(in crate::cluster) fn content(push: &Push) -> PushContent<'_> {
    PushContent {
        route: Cow::Borrowed(&push.route),
        body: push.body.clone(),
        is_text: push.is_text,
        coalesce_key: push.coalesce_key,
        dedup_id: push.dedup_id,
        room: push.room,
    }
}

pub(in crate::cluster) fn reply(value: &impl Serialize) -> Result<Reply> {
    let body = serde_json::to_vec(value);
    body.map(Reply::raw).map_err(|error| Error::internal("internal error").with_cause(error))
}

pub(in crate::cluster) fn calling_room_frame(room: &CallingRoom) -> frame::CallingRoom {
    frame::CallingRoom { service: room.service.clone(), key: room.key.clone() }
}

pub(in crate::cluster) fn calling_room(room: frame::CallingRoom) -> CallingRoom {
    CallingRoom { service: room.service, key: room.key }
}

/// Returns what the client has announced about a forwarded call, if anything.
pub(in crate::cluster) fn announcement(call: &frame::Call) -> Option<Box<Announcement>> {
    let stay = call.stay.as_deref();
    let stay = stay.map(|stay| StayBody::new(stay.id, &call.route, stay.ticket.as_deref(), stay.opens));
    let is_followed = call.is_followed;
    if is_followed || stay.is_some() { Some(Box::new(Announcement { is_followed, stay })) } else { None }
}

pub(in crate::cluster) fn stay_frame(stay: &StayBody) -> frame::Stay {
    frame::Stay { id: stay.id, ticket: stay.ticket.clone(), opens: stay.opens }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_reason_survives_the_conversion() {
        let text = || "why".to_owned();
        let reasons = [
            CloseReason::ByClient,
            CloseReason::Kicked { reason: text() },
            CloseReason::ByServer,
            CloseReason::TooSlow,
            CloseReason::Silent,
            CloseReason::Flooding,
            CloseReason::Refused { code: 401 },
            CloseReason::HandshakeTimeout,
            CloseReason::Protocol { fault: text() },
            CloseReason::Shutdown,
            CloseReason::GateLost,
            CloseReason::Stranded,
            CloseReason::Relogin,
            CloseReason::BackendStopped,
            CloseReason::Replaced,
            CloseReason::Expired,
        ];
        for sent in reasons {
            assert_eq!(reason(ended(SessionId::of(7), &sent, true)), sent);
        }
    }

    #[test]
    fn who_failed_is_inferred_only_if_the_sender_does_not_say() {
        let blames = |sent, targets_application| {
            attributed_result(Outcome::Refusal(sent), targets_application).unwrap_err().is_from_application()
        };
        let unattributed = |error: Error| Refusal { is_from_application: None, ..rejection(&error) };
        let lost = || Error::unavailable("gone").with_details(serde_json::json!({ "reason": "lost" }));
        assert!(blames(rejection(&lost().blame_application_if(true)), false));
        assert!(!blames(rejection(&Error::timeout("late")), true));
        assert!(blames(unattributed(Error::unavailable("busy")), true));
        assert!(blames(unattributed(Error::timeout("late")), true));
        assert!(!blames(unattributed(lost()), true));
        assert!(
            !blames(unattributed(Error::timeout("late")), false),
            "a built-in service may pass on a crash"
        );
    }

    #[test]
    fn an_error_arrives_with_its_code_its_message_and_its_details() {
        let error = Error::new(1001, "the table is full").with_details(serde_json::json!({ "seats": 4 }));
        let received = result(outcome(Err(error))).unwrap_err();
        assert_eq!((received.code(), received.message()), (1001, "the table is full"));
        assert_eq!(received.details().unwrap()["seats"], 4);
        assert!(result(outcome(Err(Error::timeout("late")))).unwrap_err().details().is_none());
    }
}
