//! State shared between a client's handles and its task.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use dunlin_wire::HandshakeResponse;
use dunlin_wire::resume::Returned;
use parking_lot::Mutex;
use serde_json::Value;
use tokio::sync::{Notify, watch};

use crate::channel::Channels;
use crate::credentials::{Credential, StaleTokenHook};
use crate::gather::Gathering;
use crate::outdated::Outdated;
use crate::push::Subscriptions;
use crate::state::{CloseReason, State};
use crate::stay::Places;
use crate::sync::Mirrors;
use crate::users::Users;

/// State shared between a client's handles and its task.
#[derive(Debug)]
pub(crate) struct ClientShared {
    pub(crate) state: watch::Sender<State>,
    pub(crate) subscriptions: Subscriptions,
    pub(crate) places: Places,
    pub(crate) mirrors: Mirrors,
    pub(crate) channels: Channels,
    pub(crate) outdated: Outdated,
    pub(crate) gathering: Gathering,
    pub(crate) users: Users,
    pub(crate) stale_token_hook: StaleTokenHook,
    /// Whether the next connection may resume the session, in which case notifications wait for it. Set
    /// before the state becomes `Reconnecting`.
    pub(crate) has_kept_session: AtomicBool,
    /// The number of the latest session, as in [`State::Connected`].
    pub(crate) session_number: AtomicU64,
    /// Separate from the command queue, so closing works even if the server isn't reading.
    pub(crate) close_requested: Notify,
    /// The application's data for later handshakes and renewals.
    user: Mutex<Credential<Value>>,
    handshake: Mutex<Arc<HandshakeResponse>>,
    resumed: Mutex<Option<Returned>>,
    /// The kick code that ended the last session. Cleared when the next one starts.
    kick_code: Mutex<Option<String>>,
    /// In microseconds; `u64::MAX` before the first measurement.
    round_trip_us: AtomicU64,
}

impl ClientShared {
    pub(crate) fn new() -> Self {
        Self {
            state: watch::Sender::new(State::Connecting),
            subscriptions: Subscriptions::default(),
            places: Places::default(),
            mirrors: Mirrors::default(),
            channels: Channels::default(),
            outdated: Outdated::default(),
            gathering: Gathering::default(),
            users: Users::new(),
            stale_token_hook: StaleTokenHook::default(),
            has_kept_session: AtomicBool::new(false),
            session_number: AtomicU64::new(0),
            close_requested: Notify::new(),
            user: Mutex::new(Credential::Fixed(Value::Null)),
            handshake: Mutex::default(),
            resumed: Mutex::default(),
            kick_code: Mutex::default(),
            round_trip_us: AtomicU64::new(u64::MAX),
        }
    }

    /// Whether to drop the pushes of the session with this number. The next session enters the same rooms and
    /// groups, so they would repeat its pushes, or undo them.
    pub(crate) fn mutes(&self, session_number: u64) -> bool {
        session_number != self.session_number.load(Ordering::Relaxed)
    }

    pub(crate) fn set_round_trip(&self, round_trip: Duration) {
        let us = u64::try_from(round_trip.as_micros()).unwrap_or(u64::MAX - 1);
        self.round_trip_us.store(us, Ordering::Relaxed);
    }

    pub(crate) fn round_trip(&self) -> Option<Duration> {
        match self.round_trip_us.load(Ordering::Relaxed) {
            u64::MAX => None,
            us => Some(Duration::from_micros(us)),
        }
    }

    pub(crate) fn set_user(&self, user: Credential<Value>) {
        *self.user.lock() = user;
    }

    pub(crate) fn user(&self) -> Credential<Value> {
        self.user.lock().clone()
    }

    pub(crate) fn set_handshake(&self, response: Arc<HandshakeResponse>) {
        *self.handshake.lock() = response;
    }

    pub(crate) fn handshake(&self) -> Arc<HandshakeResponse> {
        Arc::clone(&self.handshake.lock())
    }

    pub(crate) fn set_resumed(&self, resumed: Option<Returned>) {
        *self.resumed.lock() = resumed;
    }

    pub(crate) fn resumed(&self) -> Option<Returned> {
        *self.resumed.lock()
    }

    pub(crate) fn set_kick_code(&self, code: Option<&str>) {
        *self.kick_code.lock() = code.map(str::to_owned);
    }

    pub(crate) fn kick_code(&self) -> Option<String> {
        self.kick_code.lock().clone()
    }

    /// Why the client closed, or `None` while it is open.
    pub(crate) fn close_reason(&self) -> Option<CloseReason> {
        match &*self.state.borrow() {
            State::Closed { reason } => Some(reason.clone()),
            _ => None,
        }
    }

    /// Sets the final state and ends all subscriptions. Only the first call sets the reason.
    pub(crate) fn close(&self, reason: CloseReason) {
        self.state.send_if_modified(|state| {
            let is_first = !matches!(state, State::Closed { .. });
            if is_first {
                *state = State::Closed { reason };
            }
            is_first
        });
        self.subscriptions.close();
        self.places.close();
        drop(self.users.take_held());
    }
}
