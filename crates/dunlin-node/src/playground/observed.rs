//! One client as the proxy sees it: packets in, events out. Pure.
//!
//! Client packets are observed when sent and server packets when delivered, so all times reflect the client's
//! view.

use std::borrow::Cow;
use std::collections::BTreeMap;

use dunlin_channels::SERVICE_PREFIX;
use dunlin_wire::member::{FOLLOW_NEXT_ROUTE, STAY_ROUTE};
use dunlin_wire::resume::{ResumeOutcome, ResumeReason, ResumeResponse, Returned, missed_kick};
use dunlin_wire::sync::{ACK_METHOD, PATCH_ROUTE, SYNC_METHOD};
use dunlin_wire::{
    HandshakeResponse, KickReason, MessageHead, PACKET_BODY_LEN_MAX, PacketKind, Route, decode_message,
    inflate, parse_away, parse_kick,
};
use serde::Serialize;
use serde_json::Value;

use crate::playground::event::{Event, Return, shown};
use crate::playground::packets::{Direction, Found};
use crate::playground::replicas::Replicas;
use crate::playground::subscriptions::Subscriptions;

/// Maximum number of pending requests tracked.
const PENDING_MAX: usize = 1024;

#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize)]
#[serde(rename_all = "lowercase", tag = "status", content = "reason")]
pub(crate) enum Status {
    #[default]
    Connecting,
    Connected,
    Away,
    /// Holds a verb phrase, such as `left`.
    Closed(String),
}

#[derive(Debug, Default)]
pub(crate) struct Observed {
    pub(crate) status: Status,
    /// When the status last changed.
    pub(crate) since_ms: u64,
    pub(crate) replicas: Replicas,
    pub(crate) subscriptions: Subscriptions,
    has_had_session: bool,
    is_sent_away: bool,
    dictionary: BTreeMap<u16, String>,
    pending: BTreeMap<u64, Pending>,
    /// The number of data packets sent to the client in this session, and how many upcoming ones were already
    /// observed before a resume.
    received: u64,
    repeated: u64,
}

#[derive(Debug)]
struct Pending {
    route: String,
    sent_ms: u64,
    /// The channel to which the request subscribes.
    channel: Option<String>,
}

impl Observed {
    pub(crate) fn handle(&mut self, now_ms: u64, direction: Direction, found: Found) -> Vec<Event> {
        match (direction, found) {
            (Direction::Up, Found::Goodbye | Found::Packet(PacketKind::Kick, _)) if !self.is_sent_away => {
                self.close(now_ms, "left".to_owned())
            }
            (Direction::Up, Found::GoingAway) if !self.is_sent_away => {
                self.close(now_ms, "left the page".to_owned())
            }
            // A browser echoes the server's code.
            (Direction::Down, Found::GoingAway) => {
                self.is_sent_away = true;
                Vec::new()
            }
            (Direction::Down, Found::Packet(PacketKind::Handshake, body)) => {
                self.handle_handshake(now_ms, &body)
            }
            (Direction::Down, Found::Packet(PacketKind::Kick, body)) if parse_away(&body).is_some() => {
                self.is_sent_away = true;
                vec![Event::SentAway]
            }
            (Direction::Down, Found::Packet(PacketKind::Kick, body)) => {
                self.close(now_ms, kicked(&parse_kick(&body)))
            }
            (_, Found::Packet(PacketKind::Data, body)) => {
                self.received += u64::from(direction == Direction::Down);
                if direction == Direction::Down && self.repeated > 0 {
                    self.repeated -= 1;
                    return Vec::new();
                }
                self.handle_message(now_ms, &body).unwrap_or_default()
            }
            _ => Vec::new(),
        }
    }

    /// Handles a connection that was closed or superseded.
    pub(crate) fn handle_loss(&mut self, now_ms: u64) -> Vec<Event> {
        if self.status != Status::Connected {
            return Vec::new();
        }
        self.status = Status::Away;
        self.since_ms = now_ms;
        vec![Event::Disconnected]
    }

    /// Marks the client as closed: it won't reconnect on its own.
    pub(crate) fn close(&mut self, now_ms: u64, predicate: String) -> Vec<Event> {
        if matches!(self.status, Status::Closed(_)) {
            return Vec::new();
        }
        self.status = Status::Closed(predicate.clone());
        self.since_ms = now_ms;
        [Event::Closed(predicate)].into_iter().chain(self.end_session()).collect()
    }

    fn handle_handshake(&mut self, now_ms: u64, body: &[u8]) -> Vec<Event> {
        let Ok(mut response) = HandshakeResponse::parse(body) else { return Vec::new() };
        if let Some(kick) = missed_kick(&response) {
            return self.close(now_ms, kicked(&kick));
        }
        if !response.is_ok() {
            // Clients retry after a server error or when they hit a limit.
            let is_final = response.code < 500 && response.code != 429;
            let predicate =
                format!("was rejected with {} {}", response.code, response.message.unwrap_or_default());
            return if is_final { self.close(now_ms, predicate.trim_end().to_owned()) } else { Vec::new() };
        }

        let returned =
            response.sys.as_mut().and_then(ResumeResponse::take_from).and_then(|resume| resume.returned);
        if let Some(routes) = response.sys.and_then(|sys| sys.dict.or(sys.route_to_code)) {
            self.dictionary = routes.into_iter().map(|(route, code)| (code, route)).collect();
        }

        let (with, failed) = match returned {
            Some(continued) if continued.continues() => {
                let Returned { outcome, sent, lost, replayed, .. } = continued;
                self.repeated = self.received.saturating_sub(sent).min(replayed);
                self.received = sent;
                (
                    if outcome == ResumeOutcome::Gap { Return::Gap { lost } } else { Return::Resumed },
                    Vec::new(),
                )
            }
            _ => {
                let reason = returned.and_then(|returned| returned.reason).map(ResumeReason::as_str);
                (Return::New { reason }, self.end_session())
            }
        };

        let away_ms = now_ms - self.since_ms;
        let event = if self.has_had_session { Event::Returned { with, away_ms } } else { Event::Connected };
        self.status = Status::Connected;
        self.since_ms = now_ms;
        self.has_had_session = true;
        self.is_sent_away = false;
        failed.into_iter().chain([event]).collect()
    }

    /// Returns the failures of the pending requests.
    fn end_session(&mut self) -> Vec<Event> {
        self.received = 0;
        self.repeated = 0;
        self.replicas.handle_new_session();
        self.subscriptions.handle_new_session();
        let routes = std::mem::take(&mut self.pending).into_values().map(|pending| pending.route);
        let failed =
            |route| Event::Failed { route, cause: "connection lost".to_owned(), has_response: false };
        routes.filter(|route| !route.contains('$')).map(failed).collect()
    }

    fn handle_message(&mut self, now_ms: u64, body: &[u8]) -> Option<Vec<Event>> {
        let message = decode_message(body).ok()?;
        let payload = match message.is_compressed {
            true => Cow::Owned(inflate(message.payload, PACKET_BODY_LEN_MAX).ok()?),
            false => Cow::Borrowed(message.payload),
        };
        match message.head {
            MessageHead::Request { id, route } => {
                self.handle_call(now_ms, Some(id), self.name(route), &payload)
            }
            MessageHead::Notify { route } => self.handle_call(now_ms, None, self.name(route), &payload),
            MessageHead::Response { id, is_error } => self.handle_response(now_ms, id, is_error, &payload),
            MessageHead::Push { route } => self.handle_push(now_ms, self.name(route), &payload),
        }
    }

    fn handle_call(
        &mut self,
        now_ms: u64,
        id: Option<u64>,
        route: String,
        payload: &[u8],
    ) -> Option<Vec<Event>> {
        let field = |name: &str| json(payload)[name].as_str().map(str::to_owned);
        let (service, method) = route.rsplit_once('.').unwrap_or_default();
        if [SYNC_METHOD, ACK_METHOD].contains(&method) {
            self.replicas.handle_follow(now_ms, service, field("room"));
            return None;
        }

        // The client library resends a request after a resume.
        if route == FOLLOW_NEXT_ROUTE
            || route == STAY_ROUTE
            || id.is_some_and(|id| self.pending.contains_key(&id))
        {
            return None;
        }

        if let Some(id) = id {
            let channel = if method == "subscribe" {
                field("key").and_then(|key| channel(service, &key))
            } else {
                None
            };
            self.pending.insert(id, Pending { route: route.clone(), sent_ms: now_ms, channel });
            if self.pending.len() > PENDING_MAX {
                self.pending.pop_first();
            }
        }
        Some(vec![Event::Sent { route, body: shown(payload), is_request: id.is_some() }])
    }

    fn handle_response(
        &mut self,
        now_ms: u64,
        id: u64,
        is_error: bool,
        payload: &[u8],
    ) -> Option<Vec<Event>> {
        let Pending { route, sent_ms, channel } = self.pending.remove(&id)?;
        let took_ms = now_ms - sent_ms;
        let mut events =
            vec![Event::Response { route: route.clone(), body: shown(payload), is_error, took_ms }];
        if is_error && !route.contains('$') {
            events.push(Event::Failed {
                route,
                cause: format!("code {}", json(payload)["code"]),
                has_response: true,
            });
        } else if let Some(channel) = channel
            && !is_error
        {
            let recovered = self.subscriptions.handle_response(channel.clone(), &json(payload));
            events.extend(recovered.map(|is_recovered| Event::Resubscribed { channel, is_recovered }));
        }
        Some(events)
    }

    fn handle_push(&mut self, now_ms: u64, route: String, payload: &[u8]) -> Option<Vec<Event>> {
        let mut loss = None;
        match &*route {
            PATCH_ROUTE => {
                self.replicas.handle_patch(now_ms, payload);
                return None;
            }
            "$channel.item" => self.subscriptions.handle_item(&json(payload)),
            "$room.lost" | "$room.ended" | "$room.left" => loss = self.handle_exit(&route, &json(payload)),
            _ => {}
        }
        Some([Event::Push { route, body: shown(payload) }].into_iter().chain(loss).collect())
    }

    fn handle_exit(&mut self, route: &str, push: &Value) -> Option<Event> {
        let service = push["service"].as_str()?;
        let key = push["room"].as_str()?;
        let channel = channel(service, key);
        let may_return = route != "$room.left" && (channel.is_some() || push["reason"] != "closed");
        self.replicas.handle_exit(service, key, may_return);
        if let Some(channel) = &channel {
            self.subscriptions.handle_exit(channel, may_return);
        }
        if may_return && channel.is_none() { Some(Event::RoomLost) } else { None }
    }

    fn name(&self, route: Route<'_>) -> String {
        match route {
            Route::Name(name) => name.into_owned(),
            Route::Code(code) => self.dictionary.get(&code).cloned().unwrap_or_else(|| format!("#{code}")),
        }
    }
}

/// Returns the name of the channel that a room backs.
fn channel(service: &str, key: &str) -> Option<String> {
    Some(format!("{}:{key}", service.strip_prefix(SERVICE_PREFIX)?))
}

fn kicked(kick: &KickReason) -> String {
    format!("was kicked with \"{}\"", kick.code().unwrap_or(kick.as_str()))
}

fn json(payload: &[u8]) -> Value {
    serde_json::from_slice(payload).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn down(client: &mut Observed, kind: PacketKind, body: &[u8]) -> Vec<Event> {
        client.handle(900, Direction::Down, Found::Packet(kind, body.to_vec()))
    }

    /// Returns a client that received two pushes, then lost its connection while awaiting a response.
    fn away() -> Observed {
        let mut client = Observed::default();
        assert_eq!(down(&mut client, PacketKind::Handshake, br#"{"code":200}"#), [Event::Connected]);
        client.handle(0, Direction::Up, Found::Packet(PacketKind::Data, b"\x00\x07\x03A.b{}".to_vec()));
        for push in [b"\x06\x01a1", b"\x06\x01a2"] {
            down(&mut client, PacketKind::Data, push);
        }
        assert_eq!(client.handle_loss(100), [Event::Disconnected]);
        client
    }

    fn response(client: &mut Observed, fields: &str) -> Vec<Event> {
        let resume = format!(r#"{{"token":"t","grace_ms":1,"ack_ms":1,"received":1,"lost":0,{fields}}}"#);
        down(
            client,
            PacketKind::Handshake,
            format!(r#"{{"code":200,"sys":{{"resume":{resume}}}}}"#).as_bytes(),
        )
    }

    #[test]
    fn a_push_that_is_sent_again_after_a_resume_is_shown_once() {
        let mut client = away();
        let events = response(&mut client, r#""outcome":"resumed","sent":1,"replayed":2"#);
        assert_eq!(events, [Event::Returned { with: Return::Resumed, away_ms: 800 }]);
        assert_eq!(down(&mut client, PacketKind::Data, b"\x06\x01a2"), []);
        let third = Event::Push { route: "a".into(), body: "3".into() };
        assert_eq!(down(&mut client, PacketKind::Data, b"\x06\x01a3"), [third]);
    }

    #[test]
    fn a_new_session_fails_the_pending_requests() {
        let events = response(&mut away(), r#""outcome":"new","reason":"expired","sent":0,"replayed":0"#);
        let failed =
            Event::Failed { route: "A.b".into(), cause: "connection lost".into(), has_response: false };
        let with = Return::New { reason: Some("expired") };
        assert_eq!(events, [failed, Event::Returned { with, away_ms: 800 }]);
    }

    #[test]
    fn a_closed_tab_has_left_but_one_that_echoes_a_stopping_server_has_not() {
        let mut client = Observed::default();
        down(&mut client, PacketKind::Handshake, br#"{"code":200}"#);
        client.handle(900, Direction::Down, Found::GoingAway);
        assert_eq!(client.handle(900, Direction::Up, Found::GoingAway), []);

        down(&mut client, PacketKind::Handshake, br#"{"code":200}"#);
        let events = client.handle(900, Direction::Up, Found::GoingAway);
        assert_eq!(events, [Event::Closed("left the page".into())]);
    }

    #[test]
    fn a_rejection_closes_the_client_unless_it_is_temporary() {
        let mut client = away();
        assert_eq!(down(&mut client, PacketKind::Handshake, br#"{"code":503}"#), []);
        let events = down(&mut client, PacketKind::Handshake, br#"{"code":401,"message":"no token"}"#);
        assert_eq!(events[0], Event::Closed("was rejected with 401 no token".into()));
    }
}
