//! The agent: one client connection as a state machine. It consumes bytes, call outcomes and ticks, and
//! produces bytes, calls and the decision to close.
//!
//! It knows nothing of sockets: the event loop passes in the input and writes whatever the agent appends to
//! [`AgentContext::out`]. The files, in the order of a connection's life:
//!
//! - `upgrade.rs` detects whether the client uses TCP or WebSocket, and `handshake.rs` admits it.
//! - `adapter.rs` drives a protocol adapter instead, for clients of other protocols. `http.rs` serves pages.
//! - `input.rs` decodes packets, `routes.rs` finds their routes, and `dispatch.rs` runs the calls.
//! - `stream.rs` lets calls to one destination follow each other without waiting.
//! - `response.rs` writes their responses, and `output.rs` the session's queued packets.
//! - `backlog.rs` queues input and calls, `capacity.rs` bounds them, and `flood.rs` limits the message rate.
//! - `timers.rs` sends heartbeats and checks deadlines. `probe.rs` notices a dead connection sooner.
//! - `resume.rs` keeps the session when the connection is lost and resumes it on the next one. `acks.rs`
//!   acknowledges packets. `returning.rs` serves the new connection until it has a session.
//! - `recheck.rs` disconnects a client that must prove its login again.
//! - `logouts.rs` rejects the calls that a client sent before it learned of a logout.
//! - `redirect.rs` asks a client to reconnect to another gate, and `handover.rs` moves the session there.
//! - `gather.rs` responds to a client that is looking for its room's gate.
//! - `close.rs` closes the connection. `drain.rs` does so on shutdown, and `replaced.rs` when the user logs
//!   in elsewhere. `leaving.rs` handles a departed client's last messages.
//!
//! Invariants: a session's messages start in the order that `service/call_order.rs` defines; every request
//! receives exactly one response; no input is processed beyond the limits in `capacity.rs`; no call starts
//! while the socket is *blocked* (accepts no output); an idle agent owns no buffer.

mod acks;
mod adapter;
mod backlog;
mod capacity;
mod close;
mod dispatch;
mod drain;
mod flood;
mod gather;
mod handover;
mod handshake;
mod http;
mod input;
mod leaving;
mod logouts;
mod notifications;
mod output;
mod probe;
mod recheck;
mod redirect;
mod replaced;
mod response;
mod resume;
mod returning;
mod routes;
mod stream;
#[cfg(test)]
mod tests;
mod timers;
mod upgrade;

use std::net::SocketAddr;
use std::sync::Arc;

use dunlin_wire::ws::WsDecoder;
use dunlin_wire::{Millis, PacketDecoder, ServerProtocol};

use self::adapter::Entered;
use self::backlog::Backlog;
pub(crate) use self::drain::DrainLimits;
use self::drain::DrainPhase;
pub(crate) use self::flood::FloodLimit;
use self::flood::FloodMeter;
pub(crate) use self::handover::MoveEvent;
pub(crate) use self::resume::ResumeGrant;
use self::resume::ResumeState;
pub(crate) use self::returning::ResumeClaim;
use super::net::Conn;
use super::output::Output;
use super::pending::PendingSet;
use super::resume::DetachedSessions;
use super::{ShardHandle, SlotKey};
use crate::adapter::Translations;
use crate::context::{AppContext, Verdict};
use crate::edge::api_versions::ApiLabel;
use crate::edge::page::AfterResponse;
use crate::edge::{ClaimOutcome, EdgeContext, Wanted};
use crate::error::Error;
use crate::service::{CallOrder, PerRoomCall, Reply, ReplyTo, RouteEntry, Starters, Stream};
use crate::session::Session;

/// Once its output reaches this length, an agent processes no more input in this turn.
const OUT_LEN_SOFT_MAX: usize = 256 * 1024;

/// The application code that is pending on one shard.
pub(crate) struct UserCode {
    pub(crate) calls: PendingSet<Result<Reply, Error>, CallLabel>,
    pub(crate) starters: Starters,
    /// Pending validators, each labeled with what the client's handshake asked for.
    pub(crate) validators: PendingSet<Verdict, Wanted>,
    /// Pending claims for sessions on other gates, each labeled with the client's handshake.
    pub(crate) claims: PendingSet<ClaimOutcome, Option<ResumeClaim>>,
    pub(crate) translations: Translations,
}

/// Identifies the call that a pending outcome belongs to.
#[derive(Clone)]
pub(crate) struct CallLabel {
    entry: Arc<RouteEntry>,
    reply_to: ReplyTo,
    sequence: Sequence,
    /// The number of the page that sent the request. A reloaded page keeps its session and reuses request
    /// IDs.
    page: u16,
}

/// Which of the session's later calls wait for a running call; see `service/call_order.rs`.
#[derive(Clone, Copy)]
enum Sequence {
    /// None: the route is concurrent, or the call is a request to a Go node.
    Unordered,
    /// The ordered calls to other services. The node that runs the call keeps the order within its own.
    Stream,
    /// All ordered calls.
    Application,
    /// Those to the same room.
    Room(PerRoomCall),
}

/// The shard resources that an agent can use while it handles an input.
pub(crate) struct AgentContext<'a> {
    pub(crate) now: Millis,
    /// The connection's slot in the shard's table.
    pub(crate) key: SlotKey,
    pub(crate) shard: &'a Arc<ShardHandle>,
    pub(crate) user: &'a mut UserCode,
    pub(crate) detached: &'a mut DetachedSessions,
    pub(crate) out: &'a mut Output,
    /// Whether the socket is full or missing. Responses then wait in the session's queue.
    pub(crate) is_blocked: bool,
    /// How many more packets may be handled in this phase of the turn.
    pub(crate) budget: &'a mut u32,
    /// The time of the next tick, if it must be sooner than the last tick requested.
    pub(crate) wake_at: Option<Millis>,
    /// The connection, or `None` while detached. Use it for the client's address; the event loop does the IO.
    pub(crate) conn: Option<&'a mut dyn Conn>,
}

impl AgentContext<'_> {
    fn app(&self) -> &AppContext {
        &self.shard.app
    }

    fn edge(&self) -> &EdgeContext {
        &self.shard.edge
    }

    /// Returns the client's address. This costs a system call, so call it only when needed.
    fn peer(&self) -> Option<SocketAddr> {
        self.conn.as_ref()?.peer_addr()
    }

    /// Requests a tick at `at` or earlier.
    fn wake_by(&mut self, at: Millis) {
        self.wake_at = Some(self.wake_at.map_or(at, |by| by.min(at)));
    }
}

/// A connection's transport and lifecycle stage.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum ConnState {
    /// No byte was received yet.
    Sniffing,
    /// An HTTP request is being received.
    HttpHead,
    /// The body of an adapter's request is being received.
    HttpBody,
    /// An adapter has received a complete request. Further input waits for its response.
    Responding,
    /// A complete HTTP response is being written.
    Sending(AfterResponse),
    /// A response was written, and the connection waits for the next request.
    HttpIdle,
    /// The input starts with a request for the web app, which borrows the connection.
    Lending,
    /// An adapter streams its response for as long as the session lasts.
    Streaming,
    Tcp,
    WebSocket,
    /// The connection is lost, and the session waits for its client to reconnect.
    Detached,
    /// The client has left for good, and the session ends after its last calls.
    Leaving,
    /// Pending output is still sent, but input is ignored.
    Closing,
    /// The connection can be dropped.
    Closed,
}

pub(crate) struct Agent {
    protocol: ServerProtocol,
    packets: PacketDecoder,
    frames: WsDecoder,
    session: Option<Session>,
    /// `None` while nothing has to wait.
    backlog: Option<Box<Backlog>>,
    /// `None` until the first call that begins a stream.
    stream: Option<Box<Stream>>,
    /// Set for clients that can resume their sessions.
    resume_state: Option<Box<ResumeState>>,
    /// Set for clients of protocol adapters.
    entered: Option<Box<Entered>>,
    /// The current phase's deadline: for the handshake, a drain phase, a closing session's last output, or
    /// the linger time.
    deadline: Millis,
    flood: FloodMeter,
    /// The number of running and queued calls.
    outstanding: u16,
    /// How many of the running calls are notifications.
    running_notifies: u16,
    /// Heartbeats that we responded to since the last tick, even though they closely followed one of ours.
    heartbeat_replies: u8,
    /// The API version under which the connected client is counted.
    api_label: ApiLabel,
    state: ConnState,
    order: CallOrder,
    /// Whether the client has acknowledged its first handshake.
    is_opened: bool,
    /// Whether the client was admitted or has sent a message since the last tick.
    is_active: bool,
    drain_phase: DrainPhase,
    /// Whether reads are paused because the client exceeded its message rate.
    is_throttled: bool,
    /// Whether the session should close but its socket is blocked. Output may drain until the deadline.
    is_close_pending: bool,
    /// Whether the user logged in elsewhere. No new call starts, and the session ends with its last call.
    is_replaced: bool,
}

impl Agent {
    pub(crate) fn new(now: Millis, app: &AppContext) -> Self {
        Self {
            protocol: ServerProtocol::new(now),
            packets: PacketDecoder::new(),
            frames: WsDecoder::new(),
            session: None,
            backlog: None,
            stream: None,
            resume_state: None,
            entered: None,
            deadline: now.plus(app.gate.handshake_timeout_ms),
            flood: FloodMeter::default(),
            outstanding: 0,
            running_notifies: 0,
            heartbeat_replies: 0,
            api_label: ApiLabel::default(),
            state: ConnState::Sniffing,
            order: CallOrder::Idle,
            is_opened: false,
            is_active: false,
            drain_phase: DrainPhase::Inactive,
            is_throttled: false,
            is_close_pending: false,
            is_replaced: false,
        }
    }

    /// Returns the session, or `None` before the handshake.
    pub(crate) fn session(&self) -> Option<&Session> {
        self.session.as_ref()
    }

    /// Whether the client has acknowledged its handshake, so that the session's output may be written.
    pub(crate) fn is_opened(&self) -> bool {
        self.is_opened
    }

    /// Whether the connection is closing or closed: its input is ignored.
    pub(crate) fn is_closing(&self) -> bool {
        matches!(
            self.state,
            ConnState::Sending(AfterResponse::Close) | ConnState::Closing | ConnState::Closed
        )
    }

    pub(crate) fn is_closed(&self) -> bool {
        self.state == ConnState::Closed
    }

    pub(crate) fn accepts_input(&self, app: &AppContext) -> bool {
        self.drain_phase.allows_reads()
            && self.has_capacity(app)
            && !self.has_unprocessed_input()
            && !self.has_ready_call(app)
    }

    /// Whether the agent has work that it could do now, and that no socket event will announce.
    pub(crate) fn has_work(&self, has_unread_input: bool, app: &AppContext) -> bool {
        let is_readable = has_unread_input && self.drain_phase.allows_reads();
        self.has_ready_call(app) || ((is_readable || self.has_unprocessed_input()) && self.has_capacity(app))
    }

    /// Whether another message may be processed.
    #[inline(always)]
    fn has_capacity(&self, app: &AppContext) -> bool {
        let is_reading = !matches!(
            self.state,
            ConnState::Detached | ConnState::Leaving | ConnState::Responding | ConnState::Sending(_)
        );
        if !is_reading || self.is_replaced {
            return false;
        }

        // Keep reading a resuming client until it acknowledges the handshake, however many calls are
        // outstanding.
        self.is_output_paused() || (!self.is_throttled && self.is_within_limits(app))
    }

    /// Whether calls can't start now, because the socket is blocked or a budget is exhausted.
    fn is_start_blocked(&self, ctx: &AgentContext<'_>) -> bool {
        (ctx.is_blocked && !self.is_output_paused()) || ctx.out.len() >= OUT_LEN_SOFT_MAX || *ctx.budget == 0
    }

    #[inline(always)]
    fn is_input_blocked(&self, ctx: &AgentContext<'_>) -> bool {
        self.is_start_blocked(ctx) || !self.has_capacity(ctx.app())
    }
}
