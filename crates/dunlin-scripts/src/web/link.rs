//! [`Link`]: the state of one lent connection. Its socket, its timer and its request's bodies share it, all
//! on one thread.

use std::sync::Arc;
use std::task::Waker;

use dunlin::internal::{LentRequest, LoanRecall};
use http::Uri;
use parking_lot::Mutex;

use super::failure::Failure;
use super::progress::{Progress, Stage};
use super::running::RunningRequest;
use crate::node::Upstream;

pub(super) struct Link {
    pub(super) recall: Arc<LoanRecall>,
    pub(super) state: Mutex<State>,
}

#[derive(Default)]
pub(super) struct State {
    pub(super) progress: Progress,
    pub(super) exchange: Exchange,
    /// How many more bytes hyper may read. It must never see the next request, which may be the gate's.
    pub(super) readable_len: u64,
    /// Whether the gate's limits let the connection stay open.
    pub(super) may_keep_alive: bool,
    /// Whether the connection closes after the current response.
    pub(super) is_last: bool,
    /// Whether the connection returns to its shard, once hyper has written its output.
    pub(super) is_returning: bool,
    /// Set while input waits for the end of the current response.
    pub(super) reader: Option<Waker>,
}

/// The running request.
#[derive(Default)]
pub(super) struct Exchange {
    pub(super) request: Option<LentRequest>,
    /// For the log.
    pub(super) uri: Option<Uri>,
    /// Keeps the request's process running.
    pub(super) upstream: Option<Arc<Upstream>>,
    /// Keeps the rooms of a stopping server open.
    pub(super) running: Option<RunningRequest>,
    /// A failure that the request's future has yet to notice.
    pub(super) failure: Option<Failure>,
    /// Whether the response, an event stream, should end now.
    pub(super) is_stream_over: bool,
}

impl State {
    pub(super) fn begin_exchange(&mut self, request: LentRequest) {
        self.readable_len = request.head_len as u64;
        self.exchange = Exchange { request: Some(request), ..Exchange::default() };
        self.progress.enter(Stage::Requesting);
    }

    /// Runs when hyper has taken the whole response, or has given it up.
    pub(super) fn end_exchange(&mut self) {
        self.exchange = Exchange::default();
        self.progress.enter(Stage::Idle);
        if let Some(reader) = self.reader.take() {
            reader.wake();
        }
    }
}

impl Exchange {
    pub(super) fn path(&self) -> &str {
        self.uri.as_ref().map_or("", Uri::path)
    }
}
