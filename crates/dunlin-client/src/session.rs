//! State that a client keeps from one connection to the next: the protocol, and the pending requests.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use dunlin_wire::resume::put_client;
use dunlin_wire::{ClientConfig, ClientProtocol, KickReason, Millis};
use tokio::time::Instant;

use crate::command::Reply;
use crate::error::{ConnectError, RequestError};
use crate::stay::Place;
use crate::url::Address;

/// A client that cannot send packets of this length does not send its identity, so that its handshake still
/// fits into a packet.
const IDENTIFIED_LEN_MIN: usize = 1024;

/// An in-flight request.
#[derive(Debug)]
pub(crate) struct PendingRequest {
    pub(crate) reply: Reply,
    pub(crate) timeout: Duration,
    pub(crate) sent_at: Instant,
    pub(crate) place: Option<Arc<Place>>,
    pub(crate) route: String,
    /// Kept because a login as another user is repeated in a new session.
    pub(crate) payload: Bytes,
}

/// Identifies a [`Client`](crate::Client) across handshakes. Gates use it to recognize automatic reconnects,
/// so that those don't kick a user who has since logged in on another device.
#[derive(Debug)]
pub(crate) struct Identity {
    client: u64,
    connections: AtomicU64,
}

impl Identity {
    pub(crate) fn new() -> Self {
        Self { client: fastrand::u64(..), connections: AtomicU64::new(0) }
    }

    /// Returns the client ID and the next connection number.
    fn next(&self) -> (u64, u64) {
        (self.client, self.connections.fetch_add(1, Ordering::Relaxed) + 1)
    }
}

/// A session without a connection.
#[derive(Debug)]
pub(crate) struct Session {
    pub(crate) protocol: ClientProtocol,
    /// The origin of the protocol's clock.
    pub(crate) epoch: Instant,
    pub(crate) pending: HashMap<u64, PendingRequest>,
    /// The kick that ended the session while the client was away, if the last attempt to connect has reported
    /// one.
    pub(crate) missed_kick: Option<KickReason>,
    /// The retry delay from the last attempt's rejection.
    pub(crate) retry_after: Duration,
    /// Whether that rejection was for a token that is older than a recheck.
    pub(crate) has_stale_token: bool,
    /// Address of the gate that has the session, for one attempt.
    gate: Option<Address>,
}

impl Session {
    /// The state of a connection that has ended.
    pub(crate) fn new(
        protocol: ClientProtocol,
        epoch: Instant,
        pending: HashMap<u64, PendingRequest>,
    ) -> Self {
        let gate = protocol.session_url().and_then(|url| Address::parse(url).ok());
        Self {
            protocol,
            epoch,
            pending,
            missed_kick: None,
            retry_after: Duration::ZERO,
            has_stale_token: false,
            gate,
        }
    }

    /// Takes the address of the session's gate. Returns `None` if it is unset or its scheme differs from the
    /// client's.
    pub(crate) fn take_gate(&mut self, own: &Address) -> Option<Address> {
        let gate = self.gate.take()?;
        if gate.has_scheme_of(own) { Some(gate) } else { None }
    }

    /// Prepares the next connection. It continues the session in `kept` if the server may still have it, and
    /// begins a new one otherwise.
    pub(crate) fn prepare(
        kept: &mut Option<Self>,
        mut config: ClientConfig,
        identity: Option<&Identity>,
        is_resumable: bool,
    ) -> Result<(), ConnectError> {
        let identity = identity.map(Identity::next);
        if let Some(over) = kept.take_if(|session| !session.protocol.has_session()) {
            over.abandon();
        }

        if let Some(session) = kept {
            session.protocol.set_user(config.user);
            if let Some((client, connection)) = identity {
                session.protocol.set_client(client, connection);
            }
            let now = millis_since(session.epoch);
            return session.protocol.reconnect(now).map_err(ConnectError::Handshake);
        }

        if let Some((client, connection)) = identity
            && config.body_len_out_max >= IDENTIFIED_LEN_MIN
        {
            put_client(&mut config.sys, client, connection);
        }
        let protocol = if is_resumable {
            let client = identity.map_or_else(|| fastrand::u64(..), |(client, _)| client);
            ClientProtocol::resumable(config, client, Millis::ZERO)
        } else {
            ClientProtocol::new(config, Millis::ZERO)
        };
        let mut protocol = protocol.map_err(ConnectError::Handshake)?;
        protocol.keep_when_sent_away();
        *kept = Some(Self::new(protocol, Instant::now(), HashMap::new()));
        Ok(())
    }

    /// Gives up the session. Its pending requests fail.
    pub(crate) fn abandon(mut self) {
        fail(&mut self.pending);
    }
}

/// Fails all pending requests with [`RequestError::Disconnected`].
pub(crate) fn fail(pending: &mut HashMap<u64, PendingRequest>) {
    for (_, pending) in pending.drain() {
        // Fails if the caller has canceled the request.
        pending.reply.send(Err(RequestError::Disconnected)).ok();
    }
}

/// Removes canceled requests before their deadlines, so that others can be sent, and a resumed session does
/// not send them again.
pub(crate) fn remove_cancelled(pending: &mut HashMap<u64, PendingRequest>, protocol: &mut ClientProtocol) {
    pending.retain(|id, pending| {
        let is_cancelled = pending.reply.is_closed();
        if is_cancelled {
            protocol.cancel(*id);
        }
        !is_cancelled
    });
}

/// The current time of a protocol whose clock began at `epoch`.
pub(crate) fn millis_since(epoch: Instant) -> Millis {
    Millis(u64::try_from(epoch.elapsed().as_millis()).unwrap_or(u64::MAX))
}
