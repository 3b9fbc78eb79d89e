//! The protocol adapter for one client. [`Socket`] verifies the application's signatures for this connection.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use dunlin::internal::adapter::{Action, Effects, ProtocolAdapter, Push, Request};
use dunlin::{CloseReason, Error, Result, SessionId};
use dunlin_wire::{Millis, ws};
use serde_json::json;
use serde_json::value::RawValue;

use super::Account;
use super::message::{self, Incoming, SOCKET_LEN_MAX, SignIn, Subscribe, Track, member_of};
use super::name::{self, Kind, OF_USER};
use super::permission::{Member, verify, verify_channel};
use super::subscriptions::{CLIENT_EVENT, Client, SIGN_IN, Subscriptions, mark_of};
use crate::adapter::http::{headers, query};

pub(super) const PATH: &str = "/app/";
/// Seconds of silence after which a client sends `pusher:ping`.
const ACTIVITY_TIMEOUT: u32 = 30;
/// The ID of the call that binds the session to its presence user. Subscription call IDs stay far below it.
const BIND_MEMBER: u64 = 0xffff_ffff;
/// Maximum distinct presence users during a connection. Each may cost a group until the connection closes.
const MEMBER_IDS_MAX: usize = 1_000;

/// Error and close codes. Clients don't reconnect after codes below 4100, but do after the others.
const UNKNOWN_KEY: u32 = 4001;
const UNSUPPORTED_VERSION: u32 = 4007;
const UNAUTHORIZED: u32 = 4009;
const RETURN_LATER: u32 = 4100;
const RETURN_NOW: u32 = 4200;
/// Never sent in a Close frame, or pusher-js wouldn't reconnect.
const CLIENT_EVENT_REJECTED: u32 = 4301;

pub(super) struct Socket {
    subscriptions: Subscriptions,
    user: Option<Box<User>>,
    /// Hashes of the presence users that the connection has had.
    member_ids: Vec<u64>,
    /// When the client regains its full one-second burst of events.
    rested_at: Millis,
}

struct User {
    member: Member,
    /// The signed user data, held until the session is bound.
    pending_data: Option<String>,
}

impl Socket {
    pub(super) fn new(account: Arc<Account>, seed: u64) -> Self {
        let subscriptions = Subscriptions::new(account, seed);
        Self { subscriptions, user: None, member_ids: Vec::new(), rested_at: Millis::ZERO }
    }

    fn check_request(&self, request: &Request<'_>) -> Result<()> {
        if let Some(rejection) = &request.rejection {
            let code = if rejection.code() == Error::FORBIDDEN { UNAUTHORIZED } else { RETURN_LATER };
            return Err(Error::new(code, rejection.message().to_owned()));
        }

        let (_prefix, key) =
            request.head.path_only().trim_end_matches('/').rsplit_once(PATH).unwrap_or_default();
        let account = &self.subscriptions.client.account;
        if key != account.key {
            return Err(Error::new(UNKNOWN_KEY, "the key in the URL does not match the setting pusher.key"));
        }

        let is_supported = |version: &str| matches!(version, "4" | "5" | "6" | "7");
        if query(request).any(|(name, version)| name == "protocol" && !is_supported(&version)) {
            return Err(Error::new(UNSUPPORTED_VERSION, "unsupported protocol version: use 4 to 7"));
        }

        if account
            .limits
            .connections_max
            .0
            .is_some_and(|max| account.connections.load(Ordering::Relaxed) >= max as usize)
        {
            let message = format!("the node has reached {}.limits.connections_max", account.section());
            return Err(Error::new(RETURN_LATER, message));
        }
        Ok(())
    }

    fn signed_in(&self) -> Option<&Member> {
        let user = self.user.as_ref()?;
        if user.pending_data.is_none() { Some(&user.member) } else { None }
    }

    /// Authorizes a subscription and returns its presence user.
    fn permit(&self, Subscribe { channel, auth, channel_data }: &Subscribe) -> Result<Option<Member>> {
        let kind = name::split(channel).0;
        let data = channel_data.as_deref().filter(|data| !data.is_empty());
        match kind {
            Kind::Public => {}
            Kind::User
                if self.signed_in().is_some_and(|user| channel.strip_prefix(OF_USER) == Some(&user.id)) => {}
            Kind::User => {
                return Err(Error::forbidden("the channel does not belong to the signed-in user"));
            }
            Kind::Private | Kind::Encrypted | Kind::Presence => {
                let Client { account, socket, .. } = &self.subscriptions.client;
                verify_channel(account, socket, auth.as_deref(), channel, data)?;
            }
        }

        match data {
            _ if kind != Kind::Presence => Ok(None),
            Some(data) => member_of(data, "user_id").map(Some),
            None => self
                .signed_in()
                .cloned()
                .map(Some)
                .ok_or_else(|| Error::bad_request("presence needs `channel_data`, or a sign-in")),
        }
    }

    /// Lets `terminate_connections` find a member that never signs in.
    fn name_member(&mut self, id: &str, effects: &mut Effects<'_>) -> Result<()> {
        let hash = mark_of(&[id.as_bytes()]);
        if !self.member_ids.contains(&hash) {
            if self.member_ids.len() >= MEMBER_IDS_MAX {
                let message = format!("a connection can be in presence as at most {MEMBER_IDS_MAX} users");
                return Err(Error::conflict(message));
            }
            self.member_ids.push(hash);
        }

        let route = self.subscriptions.client.account.route("name_member");
        effects.call(BIND_MEMBER, route, json!(id).to_string());
        Ok(())
    }

    fn subscribe(&mut self, ask: &Subscribe, effects: &mut Effects<'_>) {
        let added = self.permit(ask).and_then(|member| {
            if let Some(member) = &member {
                self.name_member(&member.id, effects)?;
            }
            self.subscriptions.add(&ask.channel, member, effects)
        });
        if let Err(error) = added {
            message::write_subscription_error(&ask.channel, &error, effects.out);
        }
    }

    fn sign_in(&mut self, SignIn { auth, user_data }: SignIn, effects: &mut Effects<'_>) -> Result<()> {
        let Client { account, socket, .. } = &self.subscriptions.client;
        verify(account, socket, Some(&auth), &format!(":user::{user_data}"))?;
        let member = member_of(&user_data, "id")?;
        if self.user.as_ref().is_some_and(|user| user.member.id != member.id) {
            return Err(Error::conflict("the connection is already signed in as another user"));
        }
        let route = self.subscriptions.client.account.route("sign_in");
        effects.call(SIGN_IN, route, json!(member.id).to_string());
        self.user = Some(Box::new(User { member, pending_data: Some(user_data) }));
        Ok(())
    }

    fn send_event(&mut self, message: &Incoming<'_>, effects: &mut Effects<'_>) -> Result<()> {
        let Client { account, socket, .. } = &self.subscriptions.client;
        let name = message.channel.as_deref().unwrap_or_default();
        if !account.has_client_events {
            let setting = format!("{}.client_events", account.section());
            return Err(Error::forbidden(format!("client events are turned off by the setting {setting}")));
        }

        let takes_events = matches!(name::split(name).0, Kind::Private | Kind::Presence);
        let subscribed = if takes_events { self.subscriptions.confirmed(name) } else { None };
        let Some((channel, user)) = subscribed else {
            return Err(Error::forbidden(
                "client events need a subscription to a private or presence channel without encryption",
            ));
        };

        // Each event moves `rested_at` one interval ahead, which allows a burst of one second's events.
        let rate_max = u64::try_from(account.limits.client_events_per_second_max).unwrap_or(1);
        let interval = 1_000 / rate_max;
        let rested_at = self.rested_at.max(effects.now).plus(interval);
        if rested_at.since(effects.now) > interval * rate_max {
            return Err(Error::rate_limited(format!(
                "rate limit exceeded: a client can send {rate_max} events per second"
            )));
        }
        self.rested_at = rested_at;

        let data = message.data.unwrap_or(RawValue::NULL).to_owned();
        let mut item = account.limits.item((*message.event).to_owned(), data)?;
        item.from = Some(message::sender(socket, user));
        effects.call(
            CLIENT_EVENT,
            account.cached_route("client_event"),
            serde_json::to_vec(&(channel, item)).unwrap_or_default(),
        );
        Ok(())
    }

    fn handle_incoming(&mut self, message: &Incoming<'_>, effects: &mut Effects<'_>) -> Result<()> {
        let coded = |code| move |error: Error| Error::new(code, error.message().to_owned());

        match &*message.event {
            "pusher:ping" => message::write("pusher:pong", None, &json!({}), effects.out),
            "pusher:pong" => {}
            "pusher:subscribe" => self.subscribe(&message.data()?, effects),
            "pusher:unsubscribe" => self.subscriptions.remove(&message.data::<Subscribe>()?.channel, effects),
            "pusher:signin" => self.sign_in(message.data()?, effects).map_err(coded(UNAUTHORIZED))?,
            "dunlin:track" => {
                let track: Track = message.data()?;
                if track.previous.as_ref().is_some_and(|id| id.len() > SOCKET_LEN_MAX) {
                    return Err(Error::bad_request("`previous` in dunlin:track must be a socket ID"));
                }
                self.subscriptions.client.tracking = Some(track);
            }
            event if event.starts_with("client-") => {
                if let Err(error) = self.send_event(message, effects) {
                    let name = message.channel.as_deref().ok_or_else(|| {
                        Error::new(CLIENT_EVENT_REJECTED, "a client event needs a `channel`")
                    })?;
                    message::write_error(
                        Some(name),
                        Some(CLIENT_EVENT_REJECTED),
                        error.message(),
                        effects.out,
                    );
                }
            }
            _ => return Err(Error::bad_request("unknown event: client events must begin with `client-`")),
        }

        Ok(())
    }
}

impl Drop for Socket {
    fn drop(&mut self) {
        self.subscriptions.client.handle_end();
        // Only an admitted connection has an ID, and was counted.
        let Client { account, socket, .. } = &self.subscriptions.client;
        if !socket.is_empty() {
            account.connections.fetch_sub(1, Ordering::Relaxed);
        }
    }
}

impl ProtocolAdapter for Socket {
    fn protocol(&self) -> &'static str {
        "pusher"
    }

    fn origins_setting(&self) -> &'static str {
        "pusher.origins"
    }

    fn handle_request(&mut self, request: &Request<'_>, effects: &mut Effects<'_>) {
        let key = if request.head.is_upgrade { request.head.websocket_key } else { None };
        let Some(key) = key else {
            let error = Error::new(426, "Pusher's protocol is served over WebSocket only");
            ws::encode_rejection(426, error.message(), effects.out);
            return effects.actions.push(Action::Reject(error));
        };

        // Upgrade even when rejecting: after a failed upgrade, pusher-js waits 15 s and never sees the cause.
        ws::encode_accept(key, effects.out);
        effects.actions.push(Action::Upgrade);
        if let Err(error) = self.check_request(request) {
            message::write_error(None, Some(error.code()), error.message(), effects.out);
            return effects.actions.push(Action::Reject(error));
        }

        let address = request.address.map(|address| address.to_string()).unwrap_or_default();
        let [agent] = headers(request, ["user-agent"]);
        self.subscriptions.client.mark =
            mark_of(&[&*address, agent.unwrap_or_default(), request.head.path].map(str::as_bytes));
        effects.actions.push(Action::Admit);
    }

    fn handle_admission(&mut self, session: Result<SessionId>, effects: &mut Effects<'_>) {
        let Ok(session) = session else { return };
        self.subscriptions.client.account.connections.fetch_add(1, Ordering::Relaxed);
        // Signatures don't expire, so an ID must never be reused.
        let socket = format!("{session}.{}", self.subscriptions.random.u32(..));
        let data = json!({ "socket_id": socket, "activity_timeout": ACTIVITY_TIMEOUT });
        message::write("pusher:connection_established", None, &data, effects.out);
        self.subscriptions.client.session = session;
        self.subscriptions.client.socket = socket.into();
    }

    fn handle_message(&mut self, message: &[u8], effects: &mut Effects<'_>) {
        let message = serde_json::from_slice(message);
        let message =
            message.map_err(|error| Error::bad_request(format!("expected JSON with an `event`: {error}")));
        if let Err(error) = message.and_then(|message| self.handle_incoming(&message, effects)) {
            let code = if error.code() >= 4000 { Some(error.code()) } else { None };
            message::write_error(None, code, error.message(), effects.out);
        }
    }

    fn handle_response(&mut self, id: u64, response: Result<&[u8]>, effects: &mut Effects<'_>) {
        match (id, response) {
            (SIGN_IN, Ok(_)) => {
                if let Some(data) = self.user.as_mut().and_then(|user| user.pending_data.take()) {
                    message::write("pusher:signin_success", None, &json!({ "user_data": data }), effects.out);
                }
            }
            (SIGN_IN, Err(error)) => {
                message::write_error(None, Some(UNAUTHORIZED), error.message(), effects.out);
            }
            (CLIENT_EVENT | BIND_MEMBER, Ok(_)) => {}
            (BIND_MEMBER, Err(error)) => {
                let text = format!("terminate_connections will miss this presence user: {}", error.message());
                message::write_error(None, None, &text, effects.out);
            }
            (CLIENT_EVENT, Err(error)) => {
                message::write_error(None, Some(CLIENT_EVENT_REJECTED), error.message(), effects.out);
            }
            (id, response) => self.subscriptions.handle_response(id, response, effects),
        }
    }

    fn handle_push(&mut self, push: Push<'_>, effects: &mut Effects<'_>) {
        self.subscriptions.handle_push(push, effects);
    }

    fn handle_tick(&mut self, effects: &mut Effects<'_>) {
        self.subscriptions.advance_all(effects);
    }

    fn handle_stop(&mut self, effects: &mut Effects<'_>) {
        // A client that has only just arrived gets no socket ID. It would have its channels signed for that
        // ID, and pusher-js would send those signatures on its next connection, where they are invalid.
        effects.actions.retain(|action| !matches!(action, Action::Admit));
        self.subscriptions.stop(effects);
    }

    fn handle_loss(&mut self, effects: &mut Effects<'_>) {
        self.subscriptions.client.handle_end();
        self.subscriptions.handle_loss(effects);
    }

    fn handle_close(&mut self, reason: &CloseReason, effects: &mut Effects<'_>) -> Option<u16> {
        self.subscriptions.client.handle_end();
        let code = match reason {
            CloseReason::Refused { code } => return Some(*code),
            CloseReason::Protocol { .. } => return None,
            CloseReason::Kicked { reason } => {
                message::write_error(None, Some(UNAUTHORIZED), reason, effects.out);
                UNAUTHORIZED
            }
            CloseReason::Shutdown => {
                self.subscriptions.handle_shutdown(effects.out);
                RETURN_NOW
            }
            CloseReason::GateLost | CloseReason::Relogin => {
                self.subscriptions.handle_shutdown(effects.out);
                RETURN_LATER
            }
            CloseReason::Silent => RETURN_NOW,
            _ => RETURN_LATER,
        };

        code.try_into().ok()
    }
}
