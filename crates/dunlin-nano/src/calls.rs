//! Sends a Go node's frames as unary calls, in order within a session and concurrently across sessions.
//!
//! A call that timed out may still be handled later, and the session's next call could overtake it, so a
//! timeout closes the connection. A node that doesn't even respond to probes is disconnected sooner.

use std::time::Duration;

use dunlin_cluster_proto::frame::Frame;
use dunlin_links::Timing;
use dunlin_links::bridge::BatchStream;
use futures_util::future::BoxFuture;
use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt as _, StreamExt as _};
use tokio::time::{MissedTickBehavior, interval_at};
use tonic::Status;

use crate::connection::{CallError, Connection};
use crate::convert::{UnaryCall, WaitingCalls};
use crate::id::{CallId, GoSessionId};
use crate::limits::{QUEUED_CALLS_MAX, RUNNING_CALLS_MAX};
use crate::session_queues::SessionQueues;

/// Translates frames for one Go node and receives the calls' outcomes.
pub(crate) trait Translator: Send + Sync {
    /// Translates a frame, appending the resulting calls.
    fn handle_frame(&self, frame: Frame, calls: &mut Vec<UnaryCall>);

    /// Handles the node accepting a unary call that a dunlin session's `call` is waiting on.
    fn handle_accepted(&self, call: CallId);

    /// Handles the node rejecting a unary call. A dunlin session's `call` is waiting for a response, unless
    /// it is [`CallId::NONE`].
    fn handle_rejected(&self, call: CallId, status: &Status);
}

/// Why no more calls are made on a connection.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub(crate) enum EndReason {
    #[error("the connection was closed")]
    Closed,
    #[error("a call timed out")]
    CallTimedOut,
    #[error("the node is not responding")]
    Unresponsive,
    #[error("no more frames")]
    NoMoreFrames,
}

/// The calls to one Go node. Queued calls are kept when a connection ends, and sent on the next one.
#[derive(Debug)]
pub(crate) struct Calls {
    queues: SessionQueues,
    batches: BatchStream,
}

/// A completed call or probe.
struct Done {
    /// `None` for a probe.
    session: Option<GoSessionId>,
    waiting: WaitingCalls,
    result: Result<(), CallError>,
}

impl Calls {
    pub(crate) fn new(batches: BatchStream) -> Self {
        Self { queues: SessionQueues::default(), batches }
    }

    /// Makes calls until the connection ends.
    pub(crate) async fn run(
        &mut self,
        connection: &Connection,
        translator: &dyn Translator,
        timing: Timing,
    ) -> EndReason {
        let reason = self.run_until_end(connection, translator, timing).await;
        self.queues.handle_disconnect();
        reason
    }

    async fn run_until_end(
        &mut self,
        connection: &Connection,
        translator: &dyn Translator,
        timing: Timing,
    ) -> EndReason {
        let mut running: FuturesUnordered<BoxFuture<'_, Done>> = FuturesUnordered::new();
        let mut probes = probe_interval(timing.heartbeat * 2);
        let mut calls = Vec::new();
        let mut is_probing = false;
        let mut has_frames = true;
        loop {
            while self.queues.running() < RUNNING_CALLS_MAX
                && let Some(next) = self.queues.pop()
            {
                running.push(call(connection, next).boxed());
            }
            if !has_frames && self.queues.running() == 0 {
                return EndReason::NoMoreFrames;
            }

            let has_room = self.queues.queued() < QUEUED_CALLS_MAX;
            tokio::select! {
                () = connection.closed() => return EndReason::Closed,
                Some(done) = running.next(), if !running.is_empty() => {
                    match done.session {
                        Some(session) => self.queues.handle_done(session),
                        None => is_probing = false,
                    }
                    if let Some(reason) = handle_done(translator, done) {
                        return reason;
                    }
                }
                batch = self.batches.next(), if has_frames && has_room => match batch {
                    Some(batch) => {
                        batch.frames.into_iter().for_each(|frame| translator.handle_frame(frame, &mut calls));
                        calls.drain(..).for_each(|call| self.queues.push(call));
                    }
                    None => has_frames = false,
                },
                _ = probes.tick(), if !is_probing => {
                    is_probing = true;
                    running.push(probe(connection, timing.silence_max).boxed());
                }
            }
        }
    }
}

/// Reports a call's outcome. Returns a reason if the connection must close.
fn handle_done(translator: &dyn Translator, done: Done) -> Option<EndReason> {
    let Done { session, waiting, result } = done;
    match result {
        Ok(()) if waiting.for_acceptance != CallId::NONE => {
            translator.handle_accepted(waiting.for_acceptance);
        }
        Ok(()) => {}
        Err(CallError::Rejected(status)) => translator.handle_rejected(waiting.for_rejection, &status),
        Err(CallError::Closed) => return Some(EndReason::Closed),
        Err(CallError::TimedOut) if session.is_some() => return Some(EndReason::CallTimedOut),
        Err(CallError::TimedOut) => return Some(EndReason::Unresponsive),
    }
    None
}

fn probe_interval(period: Duration) -> tokio::time::Interval {
    let mut probes = interval_at(tokio::time::Instant::now() + period, period);
    probes.set_missed_tick_behavior(MissedTickBehavior::Delay);
    probes
}

async fn call(connection: &Connection, call: UnaryCall) -> Done {
    let session = Some(call.session());
    let waiting = call.waiting();
    Done { session, waiting, result: connection.call(call).await }
}

async fn probe(connection: &Connection, limit: Duration) -> Done {
    Done { session: None, waiting: WaitingCalls::NONE, result: connection.probe(limit).await }
}
