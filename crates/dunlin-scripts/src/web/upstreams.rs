//! [`Upstreams`]: follows the process that takes new requests, through crashes, replacements and reloads.

use std::sync::Arc;

use tokio::sync::watch;
use tokio::time::sleep;

use super::failure::Failure;
use super::limits::RETRY_TIME;
use crate::node::Upstream;
use crate::program::Program;

#[derive(Default)]
pub(super) struct Upstreams(watch::Sender<Current>);

#[derive(Default)]
enum Current {
    #[default]
    Starting,
    Running(Arc<Upstream>),
    /// The last start has failed, so requests shouldn't wait for the next.
    Failing,
}

impl Upstreams {
    /// Returns the process for a new request, and waits for it during a restart.
    pub(super) async fn current(&self) -> Result<Arc<Upstream>, Failure> {
        let known = self.0.borrow().outcome();
        if let Some(outcome) = known {
            return outcome;
        }

        let mut changes = self.0.subscribe();
        let current = changes.wait_for(|current| current.outcome().is_some()).await.ok();
        // A process that has retired just now still finishes the request.
        match current.as_deref() {
            Some(Current::Running(upstream)) => Ok(upstream.clone()),
            Some(Current::Starting | Current::Failing) | None => Err(Failure::Unavailable),
        }
    }

    /// Runs until it is dropped.
    pub(super) async fn follow(self: Arc<Self>, mut programs: watch::Receiver<Arc<Program>>) {
        loop {
            let supervisor = programs.borrow_and_update().supervisor().cloned();
            let Some(supervisor) = supervisor else { return };
            let Ok(upstream) = Upstream::attach(supervisor).await.map(Arc::new) else {
                self.0.send_replace(Current::Failing);
                sleep(RETRY_TIME).await;
                continue;
            };

            self.0.send_replace(Current::Running(upstream.clone()));
            tokio::select! {
                () = upstream.retired() => {}
                Ok(()) = programs.changed() => upstream.retire(),
            }
            // From here on, only running requests keep the process.
            self.0.send_replace(Current::Starting);
        }
    }
}

impl Current {
    /// Returns `None` if a request should wait.
    fn outcome(&self) -> Option<Result<Arc<Upstream>, Failure>> {
        match self {
            Self::Running(upstream) if upstream.is_serving() => Some(Ok(upstream.clone())),
            Self::Running(_) | Self::Starting => None,
            Self::Failing => Some(Err(Failure::Unavailable)),
        }
    }
}
