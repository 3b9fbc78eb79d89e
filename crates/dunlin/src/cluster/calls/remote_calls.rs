//! Runs the calls of remote sessions (copies from other gates), ordered as in `service/call_order.rs`.

use std::sync::Arc;
use std::time::Duration;

use dunlin_cluster_proto::frame;
use dunlin_ids::NodeId;
use dunlin_wire::RouteBytes;
use tokio::time::{Instant, sleep};
use tracing::Instrument as _;

use crate::cluster::handover::Handovers;
use crate::cluster::keys::Keys;
use crate::cluster::mesh::convert;
use crate::cluster::mesh::gate_link::{GateLink, copy_lost};
use crate::cluster::mesh::remote_session::{Job, JobContext, RemoteSession};
use crate::cluster::rooms::TakesAddress;
use crate::cluster::threads::Lane;
use crate::context::who;
use crate::edge::{RunResult, run_until};
use crate::error::{Error, Result};
use crate::room::RoomAddress;
use crate::service::{
    Call, CallFuture, CallKind, CallOrigin, CallRole, Patience, PerRoomCall, Reply, ReplyTo, RouteEntry,
    Router, Started, Starters, Wait, carried_span,
};
use crate::session::{CloseReason, RemoteGate as _, Session, SessionId, user_changed};

/// Maximum queued calls per session. A gate with default limits sends fewer.
const WAITING_MAX: usize = 4_096;

/// What is needed to respond to a running call.
struct Label {
    origin: CallOrigin,
    entry: Arc<RouteEntry>,
    reply_to: ReplyTo,
    per_room: Option<PerRoomCall>,
    deadline: Instant,
    is_patient: bool,
    yields_to_next_user: bool,
    queue_id: Option<u64>,
}

impl Label {
    /// Splits a job into its label, its call and its trace context.
    fn of(session: &Session, job: Job) -> (Self, Call, String) {
        let Job { entry, reply_to, body, per_room, wait, announcement, context } = job;
        let mut call = Call::new(context.origin, session.clone(), entry.clone(), reply_to.kind, body);
        call.wait = wait;
        call.announcement = announcement;
        call.calling_room = context.calling_room;
        call.is_unseated = context.is_unseated;
        let deadline = context.arrival + context.timeout;
        let JobContext { origin, is_patient, yields_to_next_user, queue_id, .. } = context;
        (
            Self { origin, entry, reply_to, per_room, deadline, is_patient, yields_to_next_user, queue_id },
            call,
            context.trace,
        )
    }
}

/// Queued calls that can start now. They are spawned after the session table is unlocked.
#[derive(Default)]
struct Ready {
    last: Option<Job>,
    others: Vec<Job>,
    /// When to check again, because a barrier times out.
    check_after: Option<Duration>,
}

/// Runs the calls of the sessions of one link.
pub(in crate::cluster) struct Runner {
    pub(in crate::cluster) gate: Arc<GateLink>,
    pub(in crate::cluster) router: Router,
    pub(in crate::cluster) keys: Arc<Keys>,
    pub(in crate::cluster) handovers: Arc<Handovers>,
}

impl Runner {
    /// Starts a call, or queues it behind the running call of its session.
    pub(in crate::cluster) fn handle_call(
        self: &Arc<Self>,
        call: frame::Call,
        built_in: &dyn Fn(&str) -> Option<Arc<RouteEntry>>,
        starters: &mut Starters,
    ) {
        let origin = origin_of(&call);
        // The gate sends a session's state only once, so apply it before anything can reject the call.
        let session = self.session_of(&call);

        let entry = self.router.own(&call.route).or_else(|| built_in(&call.route));
        let entry = entry.or_else(|| self.router.fallback(&call.route));
        // Gates don't know which routes are internal, so client calls to them are rejected here.
        let entry = match entry {
            Some(entry) if origin != CallOrigin::Forwarded || !entry.is_internal() => entry,
            _ => return self.reject_unknown_route(&call, session.as_ref().ok()),
        };
        let session = match session {
            Ok(session) => session,
            Err(error) => return self.reject_without_copy(&call, &entry, error),
        };

        if origin != CallOrigin::Server && session.is_outdated() {
            return self.gate.respond(call.id, Err(Error::conflict("the user has logged in elsewhere")));
        }
        // A stalled call can arrive after a later login, which the session's previous gate has relayed.
        let logouts = call.logouts.unwrap_or_else(|| session.logouts());
        if session.has_next_user_since(logouts) {
            return self.gate.respond(call.id, Err(user_changed()));
        }
        if is_misrouted(&session, logouts, call.is_for_guest) || !self.keys.keeps(call.key, session.id()) {
            return self.gate.respond(call.id, Ok(Reply::address(NodeId::default())));
        }

        let announcement = convert::announcement(&call);
        let frame::Call { id, body, trace, is_patient, .. } = call;
        let kind = if call.is_notify { CallKind::Notify } else { CallKind::Request };
        let timeout = Duration::from_millis(call.timeout_ms.into());
        let wait = Wait::within(timeout).of_kind(kind).plus(call.waited_ms);
        let per_room = if is_ordered(origin, &entry) { PerRoomCall::of(&entry, &body) } else { None };
        let calling_room = call.calling_room.map(|room| Arc::new(convert::calling_room(*room)));
        let context = JobContext {
            origin,
            arrival: Instant::now(),
            timeout,
            trace,
            is_patient,
            logouts,
            is_for_guest: call.is_for_guest,
            is_unseated: call.is_unseated,
            yields_to_next_user: call.yields_to_next_user,
            is_displaced: false,
            calling_room,
            queue_id: None,
        };
        let job = Job { entry, reply_to: ReplyTo { kind, id }, body, per_room, wait, announcement, context };
        self.start_or_queue(&session, job, starters);
    }

    /// Returns this node's copy of the call's session, or a placeholder if the call is the server's.
    fn session_of(&self, call: &frame::Call) -> Result<Session> {
        if !call.is_from_server() {
            let session =
                self.handovers.copy_for(&self.gate, SessionId::of(call.session), call.client.as_ref())?;
            self.handovers.note_first_call(&self.gate, &session, call);
            return Ok(session);
        }

        let session = Session::placeholder(self.gate.app().clone());
        if !call.room.is_empty() {
            session.set(RoomAddress::from_key(&call.room));
        }
        if call.takes_address {
            session.set(TakesAddress);
        }
        Ok(session)
    }

    fn reject_unknown_route(&self, call: &frame::Call, session: Option<&Session>) {
        let app = self.gate.app();
        let route = call.route.as_bytes();
        app.stats.unknown_routes.add(1);
        if self.gate.is_bridged && call.is_notify && self.router.own(&call.route).is_some() {
            app.call_log.internal_route_of_go_node(&call.route);
        } else {
            app.call_log.unknown_route(RouteBytes::Name(route), || session.map_or((call.session, None), who));
        }
        self.gate.respond(call.id, Err(Error::unknown_client_route(route)));
    }

    fn reject_without_copy(&self, call: &frame::Call, entry: &RouteEntry, error: Error) {
        let session = SessionId::of(call.session);
        // A move doesn't wait for concurrent calls, so a late one doesn't mean that anything was lost.
        if !entry.is_concurrent() || !self.handovers.has_left(session, None) {
            self.gate.send_state_lost([session]);
        }
        self.gate.respond(call.id, Err(error));
    }

    /// Starts a job if the call order allows it. Otherwise queues it, or rejects it if the queue is full.
    fn start_or_queue(self: &Arc<Self>, session: &Session, mut job: Job, starters: &mut Starters) {
        if !is_ordered(job.context.origin, &job.entry) {
            return self.start(session, job, false, starters);
        }

        let mut sessions = self.gate.sessions.lock();
        // A session that just closed needs no response.
        let Some(remote) = sessions.get_mut(&session.id()) else { return };
        job.context.queue_id = Some(remote.queue_id);

        let is_free = !remote.order.must_wait(Some(&remote.waiting));
        if is_free && job.per_room.is_none() && remote.displaced_until.is_none() {
            // Do this before the first poll: if the handler blocks, more calls arrive meanwhile.
            remote.order.begin();
            drop(sessions);
            self.start(session, job, true, starters);
        } else if remote.waiting.load().waiting() < WAITING_MAX {
            remote.waiting.push(job);
            self.gate.begin_call();
            let ready = self.take_ready(remote);
            drop(sessions);
            if let Some(job) = self.spawn_others(session, ready) {
                self.spawn_waiting(session, job);
            }
        } else {
            drop(sessions);
            self.gate.app().stats.overloads.add(1);
            self.gate
                .respond(job.reply_to.id, Err(Error::overloaded("the session has too many queued calls")));
        }
    }

    /// Starts a call. If the handler completes on its first poll, the response is sent before this returns.
    fn start(self: &Arc<Self>, session: &Session, job: Job, is_ordered: bool, starters: &mut Starters) {
        let (label, call, trace) = Label::of(session, job);
        self.gate.begin_call();

        let outcome = match carried_span(&trace).in_scope(|| self.router.start(&label.entry, call, starters))
        {
            Started::Done(result) => RunResult::Returned(result),
            Started::Panicked => RunResult::Panicked,
            Started::Pending(future) => {
                let runner = self.clone();
                let session = session.clone();
                return Lane::current().spawn(Box::pin(async move {
                    runner.finish(&session, &label, future).await;
                    runner.gate.end_call();
                    if is_ordered {
                        runner.run_waiting(&session, runner.next_waiting(&session, &label)).await;
                    }
                }));
            }
        };

        self.respond(session, &label, outcome);
        self.gate.end_call();
        if is_ordered && let Some(job) = self.next_waiting(session, &label) {
            self.spawn_waiting(session, job);
        }
    }

    fn spawn_waiting(self: &Arc<Self>, session: &Session, job: Job) {
        let runner = self.clone();
        let session = session.clone();
        Lane::current().spawn(Box::pin(async move { runner.run_waiting(&session, Some(job)).await }));
    }

    /// Runs a session's queued calls one after another, starting with `next`.
    async fn run_waiting(self: &Arc<Self>, session: &Session, mut next: Option<Job>) {
        while let Some(job) = next {
            let waited = job.context.arrival.elapsed();
            // The gate may have given up on this call, and run a later logout and login.
            let has_next_user = job.context.is_displaced || session.has_next_user_since(job.context.logouts);
            let is_misrouted = is_misrouted(session, job.context.logouts, job.context.is_for_guest);
            let (mut label, mut call, trace) = Label::of(session, job);
            if label.reply_to.kind == CallKind::Notify {
                // No client is waiting, so the handler gets the full timeout.
                label.deadline += waited;
            }

            if let Err(error) = call.end_wait(waited) {
                self.gate.respond(label.reply_to.id, Err(error));
            } else if has_next_user {
                self.gate.respond(label.reply_to.id, Err(user_changed()));
            } else if is_misrouted {
                self.gate.respond(label.reply_to.id, Ok(Reply::address(NodeId::default())));
            } else {
                if let Some(per_room) = label.per_room {
                    session.begin_room_call(per_room, &label.entry);
                }
                self.finish(session, &label, self.router.run(call)).instrument(carried_span(&trace)).await;
            }

            self.gate.end_call();
            next = self.next_waiting(session, &label);
        }
    }

    /// Finishes an ordered or per-room call, then continues as in `advance`.
    fn next_waiting(self: &Arc<Self>, session: &Session, ended: &Label) -> Option<Job> {
        self.advance(session, |remote| {
            // A call that has outlived its queue must not mark a call in the next one as finished.
            if ended.queue_id != Some(remote.queue_id) {
                return;
            }

            match ended.per_room {
                Some(per_room) => remote.waiting.finish(per_room.strand),
                None => remote.order.finish(),
            }
        })
    }

    /// Applies a change to a session's call order. Returns one call that can now start, and spawns the rest.
    fn advance(self: &Arc<Self>, session: &Session, change: impl FnOnce(&mut RemoteSession)) -> Option<Job> {
        let mut sessions = self.gate.sessions.lock();
        let remote = sessions.get_mut(&session.id())?;
        change(remote);
        let ready = self.take_ready(remote);
        let other_copy = if remote.session.is_same(session) { None } else { Some(remote.session.clone()) };
        drop(sessions);

        // If the caller has outlived its copy of the session, the queued calls belong to the next copy.
        if let Some(next_copy) = other_copy
            && session.is_closed()
        {
            let job = self.spawn_others(&next_copy, ready)?;
            self.spawn_waiting(&next_copy, job);
            return None;
        }
        self.spawn_others(session, ready)
    }

    fn take_ready(&self, remote: &mut RemoteSession) -> Ready {
        let RemoteSession { order, waiting, timer_at, displaced_until, .. } = remote;
        let mut ready = Ready::default();
        if waiting.is_idle() {
            return ready;
        }

        let now = self.gate.now();
        let patience = Patience::new(now, self.gate.app().gate.strict_call_order);
        waiting.handle_time(now);
        while let Some(mut job) = order.next_call(waiting, true, patience, |_| None) {
            job.context.is_displaced = displaced_until.is_some_and(|until| job.context.arrival < until);
            if job.per_room.is_none() {
                order.begin();
            }
            ready.others.extend(ready.last.replace(job));
        }

        // One timer at a time is enough: new deadlines are later, and the next one is set when it fires.
        if let Some(deadline) = waiting.deadline()
            && *timer_at <= now
        {
            *timer_at = deadline;
            ready.check_after = Some(Duration::from_millis(deadline.since(now)));
        }
        ready
    }

    /// Spawns the timer and all calls but the last one, which it returns.
    fn spawn_others(
        self: &Arc<Self>,
        session: &Session,
        Ready { last, others, check_after }: Ready,
    ) -> Option<Job> {
        for job in others {
            self.spawn_waiting(session, job);
        }

        if let Some(delay) = check_after {
            let runner = self.clone();
            let session = session.clone();
            Lane::current().spawn(Box::pin(async move {
                sleep(delay).await;
                if let Some(job) = runner.advance(&session, |_| {}) {
                    runner.spawn_waiting(&session, job);
                }
            }));
        }
        last
    }

    /// Runs a call until its deadline, and sends the response.
    async fn finish(&self, session: &Session, label: &Label, future: CallFuture) {
        self.respond(session, label, run_until(future, label.deadline).await);
    }

    fn respond(&self, session: &Session, label: &Label, outcome: RunResult<Result<Reply>>) {
        let Label { entry, reply_to, per_room, .. } = label;
        let result = outcome.into_result(entry.name(), reply_to.kind, self.gate.app(), || who(session));
        let goes_on =
            || matches!(session.close_reason(), Some(CloseReason::GateLost | CloseReason::BackendStopped));
        let result = result
            .map_err(|error| if error.code() == Error::CLOSED && goes_on() { copy_lost() } else { error });

        // A clientless call's session closes with the call. The handler may have bound it or joined groups.
        if label.origin == CallOrigin::Server {
            session.finish(&CloseReason::ByServer, || {});
        }

        if let Some(per_room) = *per_room {
            let result = session.confirm_subscription(per_room, result);
            if per_room.role == CallRole::Enter && result.as_ref().is_ok_and(|reply| reply.host().is_none()) {
                self.gate.send_subscribed(session, per_room.strand, reply_to.id);
            }
            self.gate.respond(reply_to.id, result);
            return session.end_room_call(per_room);
        }

        // The gate has already forwarded the next user's calls, which must not run as the previous one. By the
        // deadline, it has either ended the session or given up on this response.
        if label.yields_to_next_user
            && result.as_ref().is_err_and(Error::is_already_bound)
            // A guest's login can conflict with one that is still pending. The gate keeps that session.
            && session.uid().is_some()
            && let Some(remote) = self.gate.sessions.lock().get_mut(&session.id())
        {
            remote.displaced_until = Some(label.deadline);
        }

        // Buffered pushes wait for the ordered call that enters a room.
        let is_ordered = is_ordered(label.origin, entry);
        if is_ordered {
            session.end_calls();
        }
        if is_ordered && session.is_buffering() {
            self.gate.send_entered(session, reply_to.id);
        }
        match result {
            // Don't delay a response that releases buffered pushes, or a redirect, which causes a new call.
            Ok(reply) if label.is_patient && !session.is_buffering() && reply.host().is_none() => {
                self.gate.respond_patiently(reply_to.id, reply);
            }
            result => self.gate.respond(reply_to.id, result),
        }
        if is_ordered {
            session.release_pushes();
        }
    }
}

fn origin_of(call: &frame::Call) -> CallOrigin {
    if call.is_from_server() {
        CallOrigin::Server
    } else if call.is_from_handler {
        CallOrigin::Handler
    } else {
        CallOrigin::Forwarded
    }
}

/// Whether the user has changed since the gate chose this node for a call, in a way that may affect that.
fn is_misrouted(session: &Session, logouts: u32, is_for_guest: Option<bool>) -> bool {
    is_for_guest
        .is_some_and(|is_for_guest| session.logouts() > logouts || (is_for_guest && session.uid().is_some()))
}

/// Whether a call waits for its session's previous ones. A handler's call would wait for that handler.
fn is_ordered(origin: CallOrigin, entry: &RouteEntry) -> bool {
    origin == CallOrigin::Forwarded && !entry.is_concurrent()
}
