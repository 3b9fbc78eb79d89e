//! The sending half of a link: a [`Backlog`] behind a lock, with the connection that currently carries it.

use std::sync::Arc;

use dunlin_cluster_proto::frame::{Frame, Position};
use parking_lot::Mutex;
use tokio::sync::Notify;

use super::sender::FrameSender;
use crate::core::{Backlog, QueueError, Replay};
use crate::error::SendError;

/// The frames that one end of a link sends, over all of its connections.
#[derive(Debug)]
pub(crate) struct Sequence {
    /// ID of the link; 0 if the other end speaks another protocol.
    pub(super) id: u64,
    replay: Replay,
    state: Mutex<State>,
    /// Notified when the backlog may have become empty.
    acked: Notify,
}

#[derive(Debug)]
struct State {
    backlog: Backlog,
    /// The current connection, or the last one.
    sender: Arc<FrameSender>,
}

impl State {
    fn flush(&mut self, is_patient: impl Fn() -> bool) {
        while let Some(frame) = self.backlog.poll_frame() {
            self.sender.append_as(frame, &is_patient);
        }
    }
}

impl Sequence {
    pub(crate) fn new(id: u64, replay: Replay, sender: Arc<FrameSender>) -> Arc<Self> {
        let state = Mutex::new(State { backlog: Backlog::default(), sender });
        Arc::new(Self { id, replay, state, acked: Notify::new() })
    }

    pub(super) fn sender(&self) -> Arc<FrameSender> {
        self.state.lock().sender.clone()
    }

    /// Whether the link can resume on another connection.
    pub(super) fn can_resume(&self) -> bool {
        self.replay == Replay::All && !self.state.lock().backlog.is_broken()
    }

    /// Resumes on a new connection, sending `first` and then the frames after `position`. Returns `false` if
    /// that is not possible.
    pub(super) fn resume(&self, position: Position, sender: &Arc<FrameSender>, first: Option<Frame>) -> bool {
        let mut state = self.state.lock();
        if self.replay != Replay::All
            || position.sequence != self.id
            || !state.backlog.handle_link(position.count)
        {
            return false;
        }
        if let Some(frame) = first {
            sender.append(frame);
        }
        state.sender = sender.clone();
        state.flush(|| false);
        self.acked.notify_waiters();
        true
    }

    /// `is_patient` decides whether the frame may be delayed. See [`FrameSender::send_as`].
    pub(super) fn send(&self, frame: Frame, is_patient: impl Fn() -> bool) -> Result<(), SendError> {
        let mut state = self.state.lock();
        if !self.replay.covers(&frame) {
            return state.sender.send_as(frame, is_patient);
        }
        let pushed = state.backlog.push(frame);
        state.flush(is_patient);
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
        let mut state = self.state.lock();
        if position.sequence == self.id && state.backlog.handle_ack(position.count) {
            state.flush(|| false);
            self.acked.notify_waiters();
        }
    }

    /// Waits until all frames are acknowledged, or the link has ended.
    pub(super) async fn settled(&self) {
        loop {
            let acked = self.acked.notified();
            if self.state.lock().backlog.is_settled() {
                return;
            }
            acked.await;
        }
    }

    pub(super) fn end(&self) {
        let mut state = self.state.lock();
        state.backlog.end();
        state.sender.close();
        self.acked.notify_waiters();
    }
}
