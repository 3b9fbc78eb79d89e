//! The sending end of a sequence of replayed frames: a [`Backlog`] behind a lock, with the link that currently carries its frames.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use tokio::sync::Notify;

use super::sender::FrameSender;
use crate::core::{Backlog, QueueError};
use crate::error::SendError;
use crate::frame::{Frame, Position};

/// The frames for the clients of one node that dials this one, over all of its links.
#[derive(Debug)]
pub(super) struct Sequence {
    id: u64,
    state: Mutex<State>,
    /// Notified when the backlog may have become empty.
    acked: Notify,
}

#[derive(Debug)]
struct State {
    backlog: Backlog,
    /// The current link, or the last one.
    sender: Arc<FrameSender>,
}

impl State {
    fn flush(&mut self) {
        while let Some(frame) = self.backlog.poll_frame() {
            self.sender.append(frame);
        }
    }
}

impl Sequence {
    /// Begins a sequence on a link.
    pub(super) fn begin(sender: &Arc<FrameSender>) -> Self {
        let id = fastrand::u64(1..);
        sender.append(Position { sequence: id, count: 0 }.into());
        let state = State { backlog: Backlog::default(), sender: sender.clone() };
        Self { id, state: Mutex::new(state), acked: Notify::new() }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Continues on a new link with the frames behind `position`. Returns `false` if that is not possible.
    pub(super) fn resume(&self, position: Position, sender: &Arc<FrameSender>) -> bool {
        let mut state = self.state();
        if position.sequence != self.id || !state.backlog.handle_link(position.count) {
            return false;
        }
        sender.append(position.into());
        state.sender = sender.clone();
        state.flush();
        self.acked.notify_waiters();
        true
    }

    pub(super) fn send(&self, frame: Frame) -> Result<(), SendError> {
        let mut state = self.state();
        let pushed = state.backlog.push(frame);
        state.flush();
        pushed.map_err(|error| match error {
            QueueError::Full => SendError::Overloaded,
            QueueError::Overflowed => {
                state.sender.overflow();
                SendError::Unreachable
            }
            QueueError::Closed => SendError::Unreachable,
        })
    }

    pub(super) fn handle_ack(&self, position: Position) {
        let mut state = self.state();
        if position.sequence == self.id && state.backlog.handle_ack(position.count) {
            state.flush();
            self.acked.notify_waiters();
        }
    }

    /// Waits until all frames are acknowledged, or the sequence has ended.
    pub(super) async fn settled(&self) {
        loop {
            let acked = self.acked.notified();
            if self.state().backlog.is_settled() {
                return;
            }
            acked.await;
        }
    }

    pub(super) fn end(&self) {
        self.state().backlog.end();
        self.acked.notify_waiters();
    }
}
