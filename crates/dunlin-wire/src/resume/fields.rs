//! Handshake fields for session resumption.

use std::fmt;

use serde_json::{Map, Value};

use crate::handshake::{CAP_RESUME, ClientSys, HandshakeResponse, ServerSys};
use crate::kick::KickReason;

/// The `sys` fields that both sides use for resumption.
const CLIENT: &str = "client";
const CONNECTION: &str = "connection";
const RESUME: &str = "resume";
/// The field of `sys.resume` for a missed kick.
const KICK: &str = "kick";

/// Fields in the handshake of a client that can resume sessions: `sys.client`, `sys.connection` and
/// `sys.resume`.
#[derive(Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct ResumeRequest {
    /// Random ID of the client object; 16 hex digits on the wire.
    pub client: u64,
    /// How many connections the client has opened, this one included.
    pub connection: u64,
    /// The secret that authorizes resuming a session; `None` for a new one.
    pub token: Option<String>,
    /// Data packets received in that session; `None` if the client does not know, as after a page reload.
    pub received: Option<u64>,
}

/// The `sys.resume` field in the handshake response of a gate that supports resumption.
#[derive(Clone, PartialEq, Eq, Default)]
#[non_exhaustive]
pub struct ResumeResponse {
    /// The secret for the next resumption. Empty if there is no session to resume.
    pub token: String,
    /// How long the session outlives its connection.
    pub grace_ms: u64,
    /// Maximum delay of the client's acknowledgments.
    pub ack_ms: u64,
    /// Result for a client that wanted to resume a session.
    pub returned: Option<Returned>,
    /// This gate's direct address, which a reconnecting client tries first. If `None`, the client uses the
    /// address that it already has.
    pub url: Option<String>,
    /// Opaque ID of this gate, as in an [`Invitation`](crate::gather::Invitation). `None` outside a cluster.
    pub gate: Option<String>,
    /// The kick that the client has missed, with the outcome [`ResumeOutcome::Ended`].
    pub kick: Option<KickReason>,
}

/// Result of a client's attempt to resume its session.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub struct Returned {
    /// Whether the session continues.
    pub outcome: ResumeOutcome,
    /// Why the session was lost or has a gap. Also `None` for a reason that this version does not know.
    pub reason: Option<ResumeReason>,
    /// The number of data packets that the gate has received; the client resends the rest.
    pub received: u64,
    /// The received-packet count from which the client continues.
    pub sent: u64,
    /// Number of pushes that the client will not receive.
    pub lost: u64,
    /// The number of packets that are replayed.
    pub replayed: u64,
}

/// Declares an enum whose variants are encoded as strings.
macro_rules! words {
    ($(#[doc = $what:literal])+ $name:ident { $($(#[doc = $text:literal])+ $variant:ident = $word:literal,)+ }) => {
        $(#[doc = $what])+
        #[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
        #[non_exhaustive]
        pub enum $name {
            $($(#[doc = $text])+ $variant,)+
        }

        impl $name {
            /// Returns the wire representation.
            #[must_use]
            pub const fn as_str(self) -> &'static str {
                match self {
                    $(Self::$variant => $word,)+
                }
            }

            /// Parses the wire representation; `None` if this version does not know it.
            #[must_use]
            pub fn parse(word: &str) -> Option<Self> {
                match word {
                    $($word => Some(Self::$variant),)+
                    _ => None,
                }
            }
        }

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str(self.as_str())
            }
        }
    };
}

words! {
    /// Whether a session continues over the new connection.
    ResumeOutcome {
        /// The same session, and nothing is missing.
        Resumed = "resumed",
        /// The same session, but pushes are missing.
        Gap = "gap",
        /// A new session, started by the same response.
        New = "new",
        /// The session was ended deliberately. The client does not reconnect.
        Ended = "ended",
    }
}

words! {
    /// Why a session was lost or has a gap.
    ResumeReason {
        /// More was sent to the client than its replay buffer holds.
        Overflow = "overflow",
        /// The client has lost its count, as after a page reload.
        Reloaded = "reloaded",
        /// The client was disconnected for longer than the grace period.
        Expired = "expired",
        /// The gate does not know the session.
        Unknown = "unknown",
        /// The gate that had the session is gone.
        GateLost = "gate_lost",
        /// Another gate has the session.
        OtherGate = "other_gate",
        /// A Go nano node knows the session, and can't follow it to another gate.
        OldNodes = "old_nodes",
        /// A gate that held the session's values or groups has stopped.
        StateLost = "state_lost",
        /// The client's capabilities have changed.
        Changed = "changed",
        /// The client couldn't keep up with its responses.
        TooSlow = "too_slow",
        /// Too many sessions were waiting for their clients.
        Memory = "memory",
        /// The client's count is invalid.
        Invalid = "invalid",
        /// The server cannot resume sessions. Only client libraries report this, to the application.
        Unsupported = "unsupported",
        /// The server kicked the client.
        Kicked = "kicked",
        /// The user has logged in elsewhere.
        Replaced = "replaced",
        /// A newer connection has taken over the session.
        Moved = "moved",
        /// The session belongs to a different user than the one in this handshake.
        OtherUser = "other_user",
    }
}

/// Reads `sys.client` and `sys.connection`: the client object's ID, and how many connections it has opened,
/// including this one. Returns `None` if they are missing or invalid.
#[must_use]
pub fn client_of(sys: &ClientSys) -> Option<(u64, u64)> {
    let client = sys.other.get(CLIENT)?.as_str()?;
    if client.len() != 16 {
        return None;
    }
    let connection = sys.other.get(CONNECTION)?.as_u64()?;
    Some((u64::from_str_radix(client, 16).ok()?, connection))
}

/// Adds the fields that [`client_of`] reads to a handshake. A gate uses them to distinguish automatic
/// reconnects from logins.
pub fn put_client(sys: &mut ClientSys, client: u64, connection: u64) {
    sys.other.insert(CLIENT.to_owned(), Value::from(format!("{client:016x}")));
    sys.other.insert(CONNECTION.to_owned(), Value::from(connection));
}

/// Extracts from a rejected resumption the kick that the client missed while disconnected. Returns `None` for
/// other rejections.
#[must_use]
pub fn missed_kick(response: &HandshakeResponse) -> Option<KickReason> {
    kick_of(response.sys.as_ref()?.other.get(RESUME)?.as_object()?)
}

fn kick_of(resume: &Map<String, Value>) -> Option<KickReason> {
    resume.get(KICK)?.as_object().map(KickReason::of_fields)
}

impl ResumeRequest {
    /// Creates the request for connection number `connection` of a client without a session.
    #[must_use]
    pub const fn new(client: u64, connection: u64) -> Self {
        Self { client, connection, token: None, received: None }
    }

    /// Removes the fields from a handshake. `None` if the client does not have [`CAP_RESUME`], or its ID is
    /// missing or invalid.
    pub fn take_from(sys: &mut ClientSys) -> Option<Self> {
        if !sys.caps.iter().any(|cap| cap == CAP_RESUME) {
            return None;
        }
        let identity = client_of(sys);
        let resume = sys.other.remove(RESUME);
        sys.other.remove(CLIENT);
        sys.other.remove(CONNECTION);
        let (client, connection) = identity?;
        let field = |name: &str| resume.as_ref().and_then(|fields| fields.get(name));
        Some(Self {
            client,
            connection,
            token: field("token").and_then(Value::as_str).map(str::to_owned),
            received: field("received").and_then(Value::as_u64),
        })
    }

    /// Adds the fields and the capability to a handshake.
    pub fn put_into(&self, sys: &mut ClientSys) {
        if !sys.caps.iter().any(|cap| cap == CAP_RESUME) {
            sys.caps.push(CAP_RESUME.to_owned());
        }
        put_client(sys, self.client, self.connection);
        if let Some(token) = &self.token {
            let mut fields = Map::new();
            fields.insert("token".to_owned(), Value::from(token.as_str()));
            if let Some(received) = self.received {
                fields.insert("received".to_owned(), Value::from(received));
            }
            sys.other.insert(RESUME.to_owned(), Value::Object(fields));
        }
    }
}

impl ResumeResponse {
    /// Removes the fields from a server's handshake. `None` if the server does not support resuming.
    pub fn take_from(sys: &mut ServerSys) -> Option<Self> {
        let Some(Value::Object(fields)) = sys.other.remove(RESUME) else { return None };
        let word = |name: &str| fields.get(name).and_then(Value::as_str);
        let number = |name: &str| fields.get(name).and_then(Value::as_u64).unwrap_or_default();

        let outcome = word("outcome").and_then(ResumeOutcome::parse);
        let returned = outcome.map(|outcome| Returned {
            outcome,
            reason: word("reason").and_then(ResumeReason::parse),
            received: number("received"),
            sent: number("sent"),
            lost: number("lost"),
            replayed: number("replayed"),
        });

        let token = word("token").unwrap_or_default().to_owned();
        let url = word("url").map(str::to_owned);
        let kick = kick_of(&fields);
        let gate = word("gate").map(str::to_owned);
        let grace_ms = number("grace_ms");
        let ack_ms = number("ack_ms");
        Some(Self { token, grace_ms, ack_ms, returned, url, gate, kick })
    }

    /// Adds the fields to a server's handshake.
    pub fn put_into(&self, sys: &mut ServerSys) {
        let mut fields = Map::new();
        let mut put = |name: &str, value: Value| drop(fields.insert(name.to_owned(), value));

        if !self.token.is_empty() {
            put("ack_ms", Value::from(self.ack_ms));
            if let Some(gate) = &self.gate {
                put("gate", Value::from(gate.as_str()));
            }
            put("grace_ms", Value::from(self.grace_ms));
            put("token", Value::from(self.token.as_str()));
            if let Some(url) = &self.url {
                put("url", Value::from(url.as_str()));
            }
        }
        if let Some(kick) = &self.kick {
            put(KICK, kick.to_json());
        }

        if let Some(returned) = &self.returned {
            put("outcome", Value::from(returned.outcome.as_str()));
            if let Some(reason) = returned.reason {
                put("reason", Value::from(reason.as_str()));
            }
            if returned.continues() {
                put("lost", Value::from(returned.lost));
                put("received", Value::from(returned.received));
                put("replayed", Value::from(returned.replayed));
                put("sent", Value::from(returned.sent));
            }
        }

        sys.other.insert(RESUME.to_owned(), Value::Object(fields));
    }
}

impl Returned {
    /// The result of a failed resumption.
    #[must_use]
    pub const fn without_session(outcome: ResumeOutcome, reason: ResumeReason) -> Self {
        Self { outcome, reason: Some(reason), received: 0, sent: 0, lost: 0, replayed: 0 }
    }

    /// The result of a successful resumption; `reason` explains any missing pushes.
    #[must_use]
    pub const fn with_session(received: u64, replay: super::Replay, reason: Option<ResumeReason>) -> Self {
        let outcome = if reason.is_some() { ResumeOutcome::Gap } else { ResumeOutcome::Resumed };
        let super::Replay { sent, lost, replayed } = replay;
        Self { outcome, reason, received, sent, lost, replayed }
    }

    /// Whether the session is still the same.
    #[must_use]
    pub const fn continues(&self) -> bool {
        matches!(self.outcome, ResumeOutcome::Resumed | ResumeOutcome::Gap)
    }
}

/// Omits the secret token.
impl fmt::Debug for ResumeRequest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ResumeRequest")
            .field("client", &self.client)
            .field("connection", &self.connection)
            .field("received", &self.received)
            .finish_non_exhaustive()
    }
}

/// Omits the secret token.
impl fmt::Debug for ResumeResponse {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ResumeResponse")
            .field("grace_ms", &self.grace_ms)
            .field("ack_ms", &self.ack_ms)
            .field("returned", &self.returned)
            .field("url", &self.url)
            .field("gate", &self.gate)
            .field("kick", &self.kick)
            .finish_non_exhaustive()
    }
}

/// Formats a handshake's unknown fields, omitting those that contain a secret.
pub(crate) struct WithoutToken<'a>(pub(crate) &'a Map<String, Value>);

impl fmt::Debug for WithoutToken<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_map().entries(self.0.iter().filter(|(name, _)| *name != RESUME)).finish()
    }
}
