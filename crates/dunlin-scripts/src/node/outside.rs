//! [`NodeAccess`]: runs the requests of a process's code outside all rooms. `js/node/outside.js` sends them.
//!
//! Invariant: each request gets one response, even if the node's runtime has stopped.

use std::sync::Arc;

use dunlin::{Error, Node};
use dunlin_wire::parse_json;
use tokio::runtime::Handle;
use tokio::time::timeout;

use super::limits::RESPONSES_TIME;
use super::outbox::Due;
use super::process::Process;
use super::wire::{Job, Kind};
use crate::calls::Calls;
use crate::fault::{Rejection, outcome_json};

/// Whether a process can reach its node's rooms, users and channels.
#[derive(Clone, Default)]
pub(crate) enum NodeAccess {
    #[default]
    Starting,
    /// The node's processes share these calls, so their limits and order outlast a replacement.
    Running {
        calls: Arc<Calls>,
        runtime: Handle,
    },
    Stopped,
}

impl NodeAccess {
    /// Call this on the node's runtime.
    pub(crate) fn to(node: &Node) -> dunlin::Result<Self> {
        let calls = Calls::outside_rooms(node.extract()?);
        let unfinished = calls.all.clone();
        node.before_leaving(async move {
            // Code that keeps calling must not hold up the shutdown.
            timeout(RESPONSES_TIME, unfinished.finish()).await.ok();
        });
        Ok(Self::Running { calls, runtime: Handle::current() })
    }

    /// Starts a `Request` of `outside.rs`. A job of the kind `Settle` for room 0 brings its outcome.
    pub(super) fn start(&self, process: &Arc<Process>, id: u32, request: &[u8]) {
        let response = Response { process: Some(process.clone()), id };
        let (calls, runtime) = match self {
            Self::Starting => return response.send(Err(not_ready())),
            Self::Running { calls, runtime } => (calls, runtime),
            Self::Stopped => return response.send(Err(stopped())),
        };

        let request =
            parse_json(request).map_err(|error| Rejection::mistake(format!("invalid argument: {error}")));
        match request.and_then(|request| calls.queue(request)) {
            Ok(call) => {
                runtime.spawn(async move { response.send(call.await) });
            }
            Err(rejection) => response.send(Err(rejection)),
        }
    }
}

/// Reports that the node has stopped if it is dropped unsent, as it is with its runtime.
struct Response {
    process: Option<Arc<Process>>,
    id: u32,
}

impl Response {
    fn send(mut self, result: Result<String, Rejection>) {
        self.settle(result);
    }

    fn settle(&mut self, result: Result<String, Rejection>) {
        let Some(process) = self.process.take() else { return };
        let outcome = outcome_json(result);
        let job = Job { number: self.id, payload: outcome.as_bytes(), ..Job::new(Kind::Settle) };
        process.outbox.push(0, &job, Due::Now);
    }
}

impl Drop for Response {
    fn drop(&mut self) {
        if self.process.is_some() {
            self.settle(Err(stopped()));
        }
    }
}

fn not_ready() -> Rejection {
    let message = "cannot reach rooms, users or channels: the node is still starting, so retry later";
    Rejection::new(Error::UNAVAILABLE, message, "not_ready")
}

fn stopped() -> Rejection {
    Rejection::new(
        Error::UNAVAILABLE,
        "cannot reach rooms, users or channels: the node has stopped",
        "stopped",
    )
}
