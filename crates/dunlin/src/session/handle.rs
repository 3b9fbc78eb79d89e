//! [`Session`], the handle to one client.
//!
//! In `handle/`, `output.rs` queues pushes and responses, and `subscribing.rs` buffers them per room.
//! `login.rs` binds the user, `expiry.rs` expires the login, and `trial.rs` stages changes while validators
//! run again. `detached.rs` covers disconnects, and `moves.rs` and `later_homes.rs` cover moves between
//! gates. `call_number.rs` ties a handle to its call's user.
//! `seatings.rs` makes calls wait for a new seat, and `entries.rs` makes entries wait for each other.
//! `identity.rs` tracks what the client has proved, and `approval.rs` when the application accepted that.
//! `grants.rs` ends what a login was granted. `values.rs` stores typed values, and `teardown.rs` ends the
//! session. `holding.rs` tells a remote session's gate what it would lose with this node.
//! `past_rooms.rs` drops the pushes of superseded rooms. `origin.rs` identifies a Go gate's client.
//!
//! Invariants: a session ends once, and its methods then return typed errors; a push never waits; no lock is
//! held while application code runs.

mod approval;
mod call_number;
mod detached;
mod entries;
mod expiry;
mod grants;
#[cfg(feature = "cluster")]
mod holding;
mod identity;
mod imposed;
mod later_homes;
mod login;
mod moves;
mod origin;
mod output;
mod past_rooms;
mod seatings;
mod subscribing;
mod teardown;
mod trial;
mod values;
mod weak;

use std::collections::BTreeMap;
use std::fmt;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, AtomicU8, AtomicU32, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use bytes::Bytes;
use dunlin_ids::NodeId;
use dunlin_wire::{ClientAbilities, ClientKind};
use parking_lot::{Mutex, MutexGuard};
use tokio::time::Instant;

pub(super) use self::approval::Approval;
use self::call_number::CallNumber;
pub(crate) use self::call_number::user_changed;
pub(crate) use self::detached::Endpoint;
pub(crate) use self::entries::EntryTurn;
use self::expiry::Expiry;
#[cfg(feature = "cluster")]
pub(super) use self::grants::EndedGrants;
pub(super) use self::grants::Grants;
pub(super) use self::identity::Identity;
use self::imposed::ImposedLogouts;
pub(crate) use self::imposed::sent_before_logout;
use self::later_homes::LaterHomes;
pub use self::login::BindError;
pub(crate) use self::login::{ClientId, SessionLogin};
use self::origin::Origin;
use self::output::Out;
pub(crate) use self::seatings::PendingSeat;
pub(crate) use self::trial::Occasion;
pub(super) use self::weak::WeakSession;
use super::attributes::Attributes;
use super::home::{Home, HomeRef, SessionChange};
use super::outgoing::{Outgoing, PushError};
use super::{CloseReason, Pushed, SessionId};
#[cfg(feature = "cluster")]
use super::{copies::Copies, replication::Replication};
use crate::context::AppContext;
use crate::edge::Wanted;
use crate::error::Error;
use crate::event::Event;
use crate::group::GroupInner;
use crate::login::LoginDirectory;
use crate::ordered_set::OrderedSet;
use crate::service::{CallingRoom, FromApp};
use crate::timer::TimerSet;

const TAKES_EXPIRY: u8 = 1;
const TAKES_IDENTITY: u8 = 2;
const CONFIRMS_LOGOUTS: u8 = 4;

/// How a client is connected.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum Transport {
    /// Packets on a plain TCP stream.
    Tcp,
    /// Packets in WebSocket messages.
    WebSocket,
}

/// The session has ended, so nothing more can be sent to its client.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("the session is closed")]
pub struct SessionClosed;

type CloseCallback = Box<dyn FnOnce(&Session, &CloseReason) + Send>;

/// The server's view of one client, from handshake to close. Clones are cheap and refer to the same session.
///
/// A handle can outlive its session. Pushes then fail with [`PushError::Closed`], but getters keep working.
///
/// A handler's handle and its clones act for the user who made the call. Once anything else has logged that
/// user out, they can't push, store values or join groups, as if the session had ended.
///
/// # Examples
///
/// ```
/// use dunlin::{App, Event, Result, Session};
///
/// #[derive(serde::Serialize, serde::Deserialize, Event)]
/// #[event("onCoins")]
/// struct Coins {
///     coins: u32,
/// }
///
/// async fn open_chest(session: Session) -> Result<()> {
///     session.push(&Coins { coins: 100 })?;
///     Ok(())
/// }
///
/// # #[tokio::main(flavor = "current_thread", start_paused = true)]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// let app = App::new().route("Shop.open_chest", open_chest);
///
/// let client = app.connect().await?;
/// client.request::<()>("Shop.open_chest", ()).await?;
/// assert_eq!(client.expect::<Coins>().await?.coins, 100);
/// # Ok(())
/// # }
/// ```
#[doc(alias = "Socket")]
#[derive(Clone)]
pub struct Session(Arc<Inner>, Option<CallNumber>);

/// The initial fields of a new session. The getters on [`Session`] describe them.
pub(crate) struct SessionSeed {
    pub(crate) id: SessionId,
    pub(crate) home: Home,
    pub(crate) remote_addr: Option<SocketAddr>,
    pub(crate) alias: Option<SessionId>,
    pub(crate) transport: Transport,
    pub(crate) abilities: ClientAbilities,
    /// Only the gate knows it. Elsewhere, and for a protocol adapter, it is `Dunlin`.
    pub(crate) kind: ClientKind,
}

/// The fields are in a fixed order, so that a call touches only the first cache line or two: what it reads
/// comes first, then what a push needs, then the rest.
#[repr(C)]
struct Inner {
    id: SessionId,
    /// The session's first home on this node. It precedes `state`, through which the compiler would otherwise
    /// reach it at a greater depth (see `OpaqueCell`).
    home: Home,
    /// How many calls have begun on this node.
    calls_begun: AtomicU64,
    /// How many of those no longer hold back any call of the client.
    calls_ended: AtomicU64,
    /// Allocated on first use, because most idle sessions never need it.
    state: Mutex<Option<Box<State>>>,
    transport: Transport,
    /// [`ClientAbilities`] as bits.
    abilities: AtomicU8,
    kind: ClientKind,
    /// Which notices about its login the client wants: [`TAKES_EXPIRY`], [`TAKES_IDENTITY`] and
    /// [`CONFIRMS_LOGOUTS`].
    login_notices: AtomicU8,
    is_closed: AtomicBool,
    /// The shard was woken for this session and hasn't processed it yet.
    is_dirty: AtomicBool,
    /// Whether any pushes are being buffered. It can be read without locking `out`.
    is_buffering: AtomicBool,
    /// Whether a handler is seating the session in a room. It can be read without locking `state`.
    is_being_seated: AtomicBool,
    /// Whether a logout has outdated any call. It can be read without locking `state`.
    has_logged_out: AtomicBool,
    /// Whether an imposed logout is unconfirmed. It can be read without locking `state`.
    awaits_confirmation: AtomicBool,
    /// Whether the session has moved past any room. It can be read without locking `state`.
    has_past_rooms: AtomicBool,
    /// See [`Session::generation`].
    generation: AtomicU32,
    /// Its later homes, once it has moved between gates.
    later_homes: OnceLock<Box<LaterHomes>>,
    out: Mutex<Out>,
    connected_at: Instant,
    origin: Origin,
}

// With the counts of its `Arc` and the allocator's header, it fills a block of 256 bytes.
const _: () = assert!(size_of::<Inner>() <= 232);

#[derive(Default)]
pub(super) struct State {
    pub(super) uid: Option<Arc<str>>,
    /// When this node learned the uid. A logout doesn't clear it.
    pub(super) bound_at: Option<Instant>,
    /// Only with [`App::logins`](crate::App::logins). Boxed, because most applications don't use it.
    pub(super) login: Option<Box<SessionLogin>>,
    /// Only with [`App::logins`](crate::App::logins).
    client: Option<ClientId>,
    /// The user initiated this connection, as opposed to an automatic reconnect. Only with `App::logins`.
    pub(super) is_manual: bool,
    /// The uid comes from a handshake, not from a call.
    pub(super) is_bound_by_validator: bool,
    expiry: Option<Expiry>,
    /// Only the gate's is current.
    pub(super) identity: Option<Box<Identity>>,
    pub(super) imposed: ImposedLogouts,
    pub(super) approval: Option<Box<Approval>>,
    pub(super) grants: Option<Box<Grants>>,
    pub(super) attributes: Attributes,
    /// Internal values that don't prevent a move to another gate.
    scratch: Attributes,
    groups: OrderedSet<Arc<GroupInner>>,
    /// Each callback with its type name, for logs.
    on_close: Vec<(&'static str, CloseCallback)>,
    timers: TimerSet,
    /// The [`Session::share`] values as JSON, by name.
    pub(super) shared: BTreeMap<String, Bytes>,
    #[cfg(feature = "cluster")]
    pub(super) copies: Option<Box<Copies>>,
    #[cfg(feature = "cluster")]
    pub(super) replication: Option<Box<Replication>>,
    /// Teardown has begun: the session can't join groups, and its close callbacks run.
    pub(super) is_over: bool,
    /// Teardown is complete: the values are dropped, and new ones aren't stored.
    pub(super) is_forgotten: bool,
}

impl Session {
    pub(crate) fn new(seed: SessionSeed) -> Self {
        Self::since(Instant::now(), seed)
    }

    /// Creates a session that began at `connected_at`, possibly on another gate.
    pub(crate) fn since(connected_at: Instant, seed: SessionSeed) -> Self {
        let inner = Inner {
            id: seed.id,
            home: seed.home,
            later_homes: OnceLock::new(),
            connected_at,
            origin: Origin::new(seed.remote_addr, seed.alias),
            transport: seed.transport,
            abilities: AtomicU8::new(seed.abilities.to_bits()),
            kind: seed.kind,
            login_notices: AtomicU8::new(0),
            is_closed: AtomicBool::new(false),
            is_dirty: AtomicBool::new(false),
            is_buffering: AtomicBool::new(false),
            is_being_seated: AtomicBool::new(false),
            has_logged_out: AtomicBool::new(false),
            awaits_confirmation: AtomicBool::new(false),
            has_past_rooms: AtomicBool::new(false),
            generation: AtomicU32::new(0),
            calls_begun: AtomicU64::new(0),
            calls_ended: AtomicU64::new(0),
            out: Mutex::default(),
            state: Mutex::new(None),
        };
        Self(Arc::new(inner), None)
    }

    /// Creates the session for a server-side call.
    pub(crate) fn placeholder(app: Arc<AppContext>) -> Self {
        Self::without_client(SessionId::NONE, app)
    }

    /// Whether the session stands in for a client, and so is never in a room.
    pub(crate) fn is_placeholder(&self) -> bool {
        matches!(self.0.home, Home::NoClient(_))
    }

    /// Creates a session that rejects pushes.
    pub(crate) fn without_client(id: SessionId, app: Arc<AppContext>) -> Self {
        Self::new(SessionSeed {
            id,
            home: Home::NoClient(app),
            remote_addr: None,
            alias: None,
            transport: Transport::Tcp,
            abilities: ClientAbilities::default(),
            kind: ClientKind::Dunlin,
        })
    }

    /// Creates a stand-in for a session that ended on another node before this node received a copy.
    pub(crate) fn ended(id: SessionId, uid: Option<Arc<str>>, app: Arc<AppContext>) -> Self {
        let session = Self::without_client(id, app);
        session.0.is_closed.store(true, Ordering::Release);
        session.state().get_or_insert_default().uid = uid;
        session
    }

    /// Returns the session's ID, which is unique across nodes and restarts.
    #[must_use]
    pub fn id(&self) -> SessionId {
        self.0.id
    }

    /// Returns the client's address, or `None` for an in-process client.
    #[must_use]
    pub fn remote_addr(&self) -> Option<SocketAddr> {
        self.later_endpoint().map_or(self.0.origin.addr(), |endpoint| endpoint.remote_addr)
    }

    /// Returns how the client is connected.
    #[must_use]
    pub fn transport(&self) -> Transport {
        self.later_endpoint().map_or(self.0.transport, |endpoint| endpoint.transport)
    }

    /// Whether the client is connected to another node, which forwards its calls to this one.
    #[must_use]
    pub fn is_remote(&self) -> bool {
        matches!(*self.home(), Home::Gate(_))
    }

    /// Returns the client's gate, if that is another node.
    #[must_use]
    pub fn gate(&self) -> Option<NodeId> {
        match &*self.home() {
            Home::Gate(gate) => Some(gate.node()),
            Home::Shard { .. } | Home::NoClient(_) => None,
        }
    }

    /// Returns when the session began, on the runtime's clock.
    #[must_use]
    pub fn connected_at(&self) -> Instant {
        self.0.connected_at
    }

    /// Returns the time since the session began.
    #[must_use]
    pub fn age(&self) -> Duration {
        self.0.connected_at.elapsed()
    }

    /// Whether the session has ended or is about to end.
    #[must_use]
    pub fn is_closed(&self) -> bool {
        self.0.is_closed.load(Ordering::Acquire)
    }

    /// Extracts an app-wide value, such as [`Groups`](crate::Groups), [`Users`](crate::Users) or `State<T>`.
    /// Use it where you only have a session, as in a [validator](crate::App::validate). Handlers take these
    /// as arguments.
    ///
    /// # Errors
    ///
    /// Code 503 during startup, and code 500 if the application has no state of that type.
    pub fn extract<T: FromApp>(&self) -> Result<T, Error> {
        T::from_app(self.app().own_routes()?.parts())
    }

    /// Returns the uid that the session is bound to, if any.
    #[must_use]
    pub fn uid(&self) -> Option<Arc<str>> {
        if let Some(trial) = self.trial() {
            return trial.staged.lock().uid.clone();
        }
        self.bound_uid()
    }

    /// Same as [`uid`](Self::uid), but ignores what running validators have staged.
    pub(crate) fn bound_uid(&self) -> Option<Arc<str>> {
        self.state().as_ref().and_then(|state| state.uid.clone())
    }

    /// Queues an event for the client. This never waits.
    ///
    /// # Errors
    ///
    /// [`PushError`] if the session is closed, its queue is full, or the event can't be encoded.
    #[doc(alias = "emit", alias = "send")]
    pub fn push<E: Event>(&self, event: &E) -> Result<Pushed, PushError> {
        self.send_for_call(&mut Outgoing::event(self.app(), event)?)
    }

    /// Queues a push whose body is sent unchanged.
    ///
    /// # Errors
    ///
    /// [`PushError`] if the session is closed, its queue is full, or the packet would be too long.
    pub fn push_raw(&self, route: &str, body: impl Into<Bytes>) -> Result<Pushed, PushError> {
        self.send_for_call(&mut Outgoing::raw(self.app(), route, body.into()))
    }

    #[inline]
    fn send_for_call(&self, outgoing: &mut Outgoing<'_>) -> Result<Pushed, PushError> {
        if self.is_call_outdated() {
            return Err(PushError::Closed);
        }

        let room = CallingRoom::current_digest();
        if self.has_moved_past(room) {
            return Ok(Pushed::Queued);
        }
        outgoing.set_room(room);
        self.note_push();
        self.send(outgoing)
    }

    /// Sends everything that is queued, then sends `reason` to the client and closes the session.
    ///
    /// # Errors
    ///
    /// [`SessionClosed`] if the session has already ended.
    pub fn kick(&self, reason: impl Into<String>) -> Result<(), SessionClosed> {
        self.end(CloseReason::Kicked { reason: reason.into() })
    }

    /// Sends everything that is queued, then closes the session without giving the client a reason.
    ///
    /// # Errors
    ///
    /// [`SessionClosed`] if the session has already ended.
    pub fn close(&self) -> Result<(), SessionClosed> {
        self.end(CloseReason::ByServer)
    }
}

impl Session {
    /// Returns where the client is connected. Don't cache the result, because the session can move.
    #[inline]
    pub(crate) fn home(&self) -> HomeRef<'_> {
        self.0.later_homes.get().and_then(|homes| homes.current()).unwrap_or(HomeRef::Kept(&self.0.home))
    }

    pub(crate) fn app(&self) -> &Arc<AppContext> {
        // The application is the same wherever the session moves.
        match &self.0.home {
            Home::Shard { shard, .. } => &shard.app,
            Home::Gate(gate) => gate.app(),
            Home::NoClient(app) => app,
        }
    }

    /// Returns the login directory if this node is the session's gate. Clients of protocol adapters are
    /// exempt from the one-session limit, because each of a user's tabs has its own session.
    pub(super) fn own_logins(&self) -> Option<&Arc<LoginDirectory>> {
        match *self.home() {
            Home::Shard { .. } if self.abilities() != ClientAbilities::ADAPTER => self.app().logins.as_ref(),
            Home::Shard { .. } | Home::Gate(_) | Home::NoClient(_) => None,
        }
    }

    /// Sends a local change to the session's other nodes.
    pub(crate) fn announce(&self, change: SessionChange<'_>) {
        if let Some(state) = self.state().as_mut() {
            self.replicate(state, change);
        }
        match change {
            SessionChange::Claims | SessionChange::Granted => {
                self.report_login_change(false);
                self.review_seats();
            }
            SessionChange::Renewed => self.report_login_change(true),
            SessionChange::Detached(is_detached) => {
                if !is_detached {
                    self.note_resumed();
                }
                self.report_connection_change();
            }
            _ => {}
        }
    }

    /// The optional protocol features that the client supports.
    pub(crate) fn abilities(&self) -> ClientAbilities {
        ClientAbilities::from_bits(self.0.abilities.load(Ordering::Relaxed))
    }

    pub(crate) fn set_login_notices(&self, wanted: &Wanted) {
        let expiry = if wanted.takes_expiry() { TAKES_EXPIRY } else { 0 };
        let identity = if wanted.takes_identity() { TAKES_IDENTITY } else { 0 };
        let confirmation = if wanted.confirms_logouts() { CONFIRMS_LOGOUTS } else { 0 };
        self.0.login_notices.store(expiry | identity | confirmation, Ordering::Relaxed);
    }

    /// Whether this gate and its client have agreed on `user/3`.
    pub(crate) fn confirms_logouts(&self) -> bool {
        self.0.login_notices.load(Ordering::Relaxed) & CONFIRMS_LOGOUTS != 0
    }

    /// Whether this gate and its client have agreed on `user/2`.
    pub(crate) fn takes_identity(&self) -> bool {
        self.0.login_notices.load(Ordering::Relaxed) & TAKES_IDENTITY != 0
    }

    /// pitaya clients expect a different error format.
    pub(crate) fn is_pitaya(&self) -> bool {
        self.0.kind == ClientKind::Pitaya
    }

    /// Whether this gate's client knows only the protocol of nano, pomelo or pitaya.
    pub(crate) fn has_plain_client(&self) -> bool {
        self.0.kind != ClientKind::Dunlin
    }

    pub(super) fn state(&self) -> MutexGuard<'_, Option<Box<State>>> {
        self.0.state.lock()
    }
}

#[cfg(test)]
impl Session {
    pub(crate) fn unconnected(app: Arc<AppContext>) -> Self {
        Self::without_client(app.session_ids.next(), app)
    }
}

impl PartialEq for Session {
    fn eq(&self, other: &Self) -> bool {
        self.0.id == other.0.id
    }
}

impl Eq for Session {}

impl fmt::Debug for Session {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Session")
            .field("id", &self.0.id)
            .field("transport", &self.0.transport)
            .field("is_closed", &self.is_closed())
            .finish_non_exhaustive()
    }
}

/// Without the `cluster` feature, no other node has a copy.
#[cfg(not(feature = "cluster"))]
impl Session {
    pub(super) fn replicate(&self, _: &mut State, _: SessionChange<'_>) {}

    pub(super) fn replicated_generation(&self) -> u32 {
        0
    }

    pub(crate) fn hurry_calls(&self) {}

    fn note_held(&self, _: &mut State) {}

    fn review_holding(&self, _: &mut State) {}

    fn note_push(&self) {}

    pub(crate) fn expect_pushes(&self) {}

    pub(crate) fn can_move(&self) -> bool {
        true
    }
}
