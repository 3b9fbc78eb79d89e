//! The fields of the handshake with which a client resumes its session.

use std::fmt;

use serde_json::{Map, Value};

use crate::handshake::{CAP_RESUME, ClientSys, HandshakeResponse, ServerSys};
use crate::kick::KickReason;

/// The fields of `sys` that both sides use for it.
const CLIENT: &str = "client";
const CONNECTION: &str = "connection";
const RESUME: &str = "resume";
/// The field of `sys.resume` for a missed kick.
const KICK: &str = "kick";

/// Fields in the handshake of a client that can resume sessions: `sys.client`, `sys.connection` and `sys.resume`.
#[derive(Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct ResumeRequest {
    /// Random ID of the client object; 16 hex digits on the wire.
    pub client: u64,
    /// How many connections the client has opened, this one included.
    pub connection: u64,
    /// The secret that gives the right to resume a session; `None` for a new one.
    pub token: Option<String>,
    /// Data packets received in that session; `None` if the client does not know, as after a page reload.
    pub received: Option<u64>,
}

/// Field in the answer of a gate that can resume sessions: `sys.resume`.
#[derive(Clone, PartialEq, Eq, Default)]
#[non_exhaustive]
pub struct ResumeAnswer {
    /// The secret for the next return. Empty when there is no session to return to.
    pub token: String,
    /// How long the session outlives its connection.
    pub grace_ms: u64,
    /// Maximum delay of the client's acknowledgements.
    pub ack_ms: u64,
    /// Result for a client that wanted to resume a session.
    pub returned: Option<Returned>,
    /// Address of this gate alone, which a returning client tries first. `None` if it has none; the client then uses the address
    /// that it has.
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
    /// Why it does not continue, or not without a gap. `None` also for a reason that this version does not know.
    pub reason: Option<ResumeReason>,
    /// Data packets that the gate has received; the client sends those after them again.
    pub received: u64,
    /// The count of received packets at which the client continues.
    pub sent: u64,
    /// Number of pushes that the client will not receive.
    pub lost: u64,
    /// Packets that are sent again.
    pub replayed: u64,
}

/// Declares an enum whose variants are words on the wire.
macro_rules! words {
    ($(#[doc = $what:literal])+ $name:ident { $($(#[doc = $text:literal])+ $variant:ident = $word:literal,)+ }) => {
        $(#[doc = $what])+
        #[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
        #[non_exhaustive]
        pub enum $name {
            $($(#[doc = $text])+ $variant,)+
        }

        impl $name {
            /// The word on the wire.
            #[must_use]
            pub const fn as_str(self) -> &'static str {
                match self {
                    $(Self::$variant => $word,)+
                }
            }

            /// The value of a word; `None` if this version does not know it.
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
        /// Another session, in the same answer.
        New = "new",
        /// The session was ended on purpose. The client does not come back.
        Ended = "ended",
    }
}

words! {
    /// Why a session does not continue, or not without a gap.
    ResumeReason {
        /// More was sent to the client than is kept for it.
        Overflow = "overflow",
        /// The client has lost its count, as a page that was loaded again.
        Reloaded = "reloaded",
        /// The client was away for longer than the grace period.
        Expired = "expired",
        /// The gate does not know the session.
        Unknown = "unknown",
        /// The gate that had the session is gone.
        GateLost = "gate_lost",
        /// Another gate has the session.
        OtherGate = "other_gate",
        /// A node that knows the session has a version that cannot follow it to another gate.
        OldNodes = "old_nodes",
        /// A gate that had values or groups of the session has stopped.
        StateLost = "state_lost",
        /// The client has other capabilities than before.
        Changed = "changed",
        /// The client was too slow for its answers.
        TooSlow = "too_slow",
        /// Too many sessions waited for their clients.
        Memory = "memory",
        /// The client's count is invalid.
        Invalid = "invalid",
        /// The server cannot resume sessions. Only client libraries report this, to their own program.
        Unsupported = "unsupported",
        /// The server kicked the client.
        Kicked = "kicked",
        /// The user has logged in elsewhere.
        Replaced = "replaced",
        /// A newer connection has the session.
        Moved = "moved",
        /// The session belongs to another user than the one of this handshake.
        OtherUser = "other_user",
    }
}

/// ID of the client object that opens a connection, and number of connections it has opened, including this one: `sys.client` and
/// `sys.connection`. `None` if they are missing or invalid.
#[must_use]
pub fn client_of(sys: &ClientSys) -> Option<(u64, u64)> {
    let client = sys.other.get(CLIENT)?.as_str().filter(|digits| digits.len() == 16)?;
    let connection = sys.other.get(CONNECTION)?.as_u64()?;
    Some((u64::from_str_radix(client, 16).ok()?, connection))
}

/// Adds the fields that [`client_of`] reads to a handshake. By them, a gate distinguishes automatic reconnects from logins.
pub fn put_client(sys: &mut ClientSys, client: u64, connection: u64) {
    sys.other.insert(CLIENT.to_owned(), Value::from(format!("{client:016x}")));
    sys.other.insert(CONNECTION.to_owned(), Value::from(connection));
}

/// The kick that a client has missed while it was away, from the refusal of its return. `None` for other refusals, and from older servers.
#[must_use]
pub fn missed_kick(response: &HandshakeResponse) -> Option<KickReason> {
    kick_of(response.sys.as_ref()?.other.get(RESUME)?.as_object()?)
}

fn kick_of(resume: &Map<String, Value>) -> Option<KickReason> {
    resume.get(KICK)?.as_object().map(KickReason::of_fields)
}

impl ResumeRequest {
    /// The request of a client without a session that opens its connection number `connection`.
    #[must_use]
    pub const fn new(client: u64, connection: u64) -> Self {
        Self { client, connection, token: None, received: None }
    }

    /// Removes the fields from a handshake. `None` if the client does not have [`CAP_RESUME`], or its ID is missing or invalid.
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

impl ResumeAnswer {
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
        let (grace_ms, ack_ms) = (number("grace_ms"), number("ack_ms"));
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
    /// A return after which the session does not continue.
    #[must_use]
    pub const fn without_session(outcome: ResumeOutcome, reason: ResumeReason) -> Self {
        Self { outcome, reason: Some(reason), received: 0, sent: 0, lost: 0, replayed: 0 }
    }

    /// A return after which the session continues; `reason` is why pushes are missing.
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

/// Without the token, which is a secret.
impl fmt::Debug for ResumeRequest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ResumeRequest")
            .field("client", &self.client)
            .field("connection", &self.connection)
            .field("received", &self.received)
            .finish_non_exhaustive()
    }
}

/// Without the token, which is a secret.
impl fmt::Debug for ResumeAnswer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ResumeAnswer")
            .field("grace_ms", &self.grace_ms)
            .field("ack_ms", &self.ack_ms)
            .field("returned", &self.returned)
            .field("url", &self.url)
            .field("gate", &self.gate)
            .field("kick", &self.kick)
            .finish_non_exhaustive()
    }
}

/// Formats the unknown fields of a handshake without those that contain a secret.
pub(crate) struct WithoutToken<'a>(pub(crate) &'a Map<String, Value>);

impl fmt::Debug for WithoutToken<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_map().entries(self.0.iter().filter(|(name, _)| *name != RESUME)).finish()
    }
}
