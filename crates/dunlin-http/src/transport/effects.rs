//! Executes the pool's actions. They are collected under the lock but run after it is released, because
//! waking tasks, spawning tasks and dropping objects may all need the lock again.

use std::pin::Pin;
use std::sync::Arc;

use futures_util::future::{AbortHandle, Abortable};
use tokio::runtime::Handle;
use tokio::sync::oneshot;
use tokio::time::Instant;

use super::inner::{Delivery, DialTask, State, TransportInner, Warmed};
use super::tasks;
use crate::conn::{Conn, Lease, Sender};
use crate::dial::DialRequest;
use crate::error::{Error, ErrorKind};
use crate::pool::{Action, Actions, ConnId, Reuse, WaiterId};
use crate::stats::CloseCause;

/// An event's payload, and the results of its actions.
#[derive(Default)]
pub(super) struct EventContext {
    /// Error of a failed dial.
    pub(super) dial_error: Option<Error>,
    /// The dial request for prewarmed connections, and the receivers for their results.
    pub(super) warm: Option<DialRequest>,
    pub(super) warming: Vec<oneshot::Receiver<Result<(), Error>>>,
}

pub(super) enum Effect {
    Deliver {
        sender: oneshot::Sender<Delivery>,
        delivery: Delivery,
        /// Carried out of the lock, because dropping it runs the caller's code.
        unused_dial: Option<Box<DialRequest>>,
    },
    Spawn(Option<Handle>, Pin<Box<dyn Future<Output = ()> + Send>>),
    Close {
        conn: Arc<Conn>,
        sender: Option<Sender>,
        cause: CloseCause,
    },
}

pub(super) type Effects = Vec<Effect>;

impl TransportInner {
    /// Turns actions into effects.
    pub(super) fn prepare_effects(
        &self,
        state: &mut State,
        actions: Actions,
        context: &mut EventContext,
    ) -> Effects {
        let mut effects = Effects::new();
        for action in actions {
            match action {
                Action::Deliver { waiter, conn, reuse } => {
                    let delivery = self.lease(state, conn, reuse);
                    settle(state, waiter, delivery, &mut effects);
                }
                Action::Fail { waiter, .. } => {
                    let error = context.dial_error.take().unwrap_or_else(|| Error::new(ErrorKind::Dial));
                    settle(state, waiter, Err(error), &mut effects);
                }
                // Already reported to the request, which is not in the queue.
                Action::Reject { .. } => {}
                Action::Dial { conn, waiter } => {
                    let plan = match waiter {
                        Some(waiter) => DialPlan::for_waiter(state, waiter),
                        None => DialPlan::for_warming(context),
                    };
                    if let Some(plan) = plan {
                        effects.push(self.begin_dial(state, conn, plan));
                    }
                }
                Action::AbortDial { conn } => {
                    if let Some(dial) = state.dials.get(&conn) {
                        dial.abort.abort();
                    }
                }
                Action::Close { conn, cause } => {
                    if let Some(entry) = state.conns.get_mut(conn) {
                        let conn = entry.conn.clone();
                        let sender = entry.sender.take();
                        effects.push(Effect::Close { conn, sender, cause });
                    }
                }
            }
        }

        effects.extend(self.schedule_sweep(state));
        effects
    }

    /// Executes the effects.
    pub(super) fn run(&self, effects: Effects) {
        for effect in effects {
            match effect {
                Effect::Deliver { sender, delivery, unused_dial } => {
                    // If the request was canceled, the lease is dropped, which returns the connection.
                    drop(sender.send(delivery));
                    drop(unused_dial);
                }
                Effect::Spawn(Some(runtime), task) => drop(runtime.spawn(task)),
                // There is no runtime. The task's drop guard fails the dial, or lets another sweep start.
                Effect::Spawn(None, task) => drop(task),
                Effect::Close { conn, sender, cause } => {
                    match cause {
                        CloseCause::Exchange
                        | CloseCause::Cancelled
                        | CloseCause::Timeout
                        | CloseCause::Peer => conn.close(cause),
                        _ => conn.close_gently(cause),
                    }
                    drop(sender);
                }
            }
        }
    }

    pub(super) fn lease(&self, state: &mut State, id: ConnId, reuse: Reuse) -> Delivery {
        let closed = || Error::new(ErrorKind::ClosedByPeer);
        let entry = state.conns.get_mut(id).ok_or_else(closed)?;

        // HTTP/2 exchanges share a sender, whereas an HTTP/1 exchange takes it.
        let sender = match entry.sender.as_ref().and_then(Sender::share) {
            Some(shared) => shared,
            None => entry.sender.take().ok_or_else(closed)?,
        };

        let owner = self.me.upgrade().ok_or_else(closed)?;
        Ok(Lease::new(owner, entry.conn.clone(), sender, reuse))
    }

    fn begin_dial(&self, state: &mut State, conn: ConnId, plan: DialPlan) -> Effect {
        let DialPlan { request, runtime, warmed } = plan;
        let (abort, registration) = AbortHandle::new_pair();
        state.dials.insert(conn, DialTask { abort, warmed });

        let dial = tasks::dial(self.me.clone(), conn, request);
        let task = async move {
            // Dropping an aborted dial reports its end.
            Abortable::new(dial, registration).await.ok();
        };
        let runtime = runtime.or_else(|| self.runtime(state));
        Effect::Spawn(runtime, Box::pin(task))
    }

    /// Starts or wakes the task that closes idle connections, for the next deadline.
    pub(super) fn schedule_sweep(&self, state: &mut State) -> Option<Effect> {
        let next = state.pool.next_deadline().map(Instant::from_std)?;
        match state.sweeps_at {
            Some(at) if at <= next => None,
            Some(_) => {
                self.sweep.notify_one();
                None
            }
            None => {
                state.sweeps_at = Some(next);
                let runtime = self.runtime(state);
                Some(Effect::Spawn(
                    runtime,
                    Box::pin(tasks::sweep(self.me.clone(), self.sweep.clone(), next)),
                ))
            }
        }
    }
}

/// What a dial takes from the caller that caused it.
struct DialPlan {
    request: DialRequest,
    runtime: Option<Handle>,
    /// Reports the result to a caller that is warming the pool.
    warmed: Option<Warmed>,
}

impl DialPlan {
    fn for_waiter(state: &mut State, waiter: WaiterId) -> Option<Self> {
        let waiting = state.waiters.get_mut(&waiter)?;
        let request = waiting.dial_request.take()?;
        Some(Self { request, runtime: waiting.runtime.take(), warmed: None })
    }

    fn for_warming(context: &mut EventContext) -> Option<Self> {
        let (warmed, warming) = oneshot::channel();
        context.warming.push(warming);
        let request = context.warm.clone()?;
        Some(Self { request, runtime: None, warmed: Some(warmed) })
    }
}

/// Delivers a connection or an error to a waiting request.
fn settle(state: &mut State, waiter: WaiterId, delivery: Delivery, effects: &mut Effects) {
    if let Some(waiting) = state.waiters.remove(&waiter) {
        let unused_dial = waiting.dial_request.map(Box::new);
        effects.push(Effect::Deliver { sender: waiting.delivery, delivery, unused_dial });
    } else {
        // The request was canceled in the meantime. Dropping the lease outside of the lock returns the
        // connection.
        let (sender, _) = oneshot::channel();
        effects.push(Effect::Deliver { sender, delivery, unused_dial: None });
    }
}
