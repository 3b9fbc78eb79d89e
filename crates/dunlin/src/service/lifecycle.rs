//! Starts and stops an application's services. Startup runs every `init` hook in registration order, then
//! every `after_init`. Shutdown runs every `before_shutdown` in reverse order, then every `shutdown`.
//!
//! At shutdown, a slow hook can't use up the others' time: the next service proceeds while it keeps running.

use std::sync::Arc;

use dunlin_files::chain;
use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt as _, StreamExt as _};
use tokio::time::{Instant, timeout, timeout_at};

use super::losses::LossCounter;
use super::parts::AppParts;
use super::{BoxFuture, contain};
use crate::error::{Error, Result};

/// A stage in a service's lifecycle.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum Stage {
    /// Startup, before any client is served. Services registered later aren't initialized yet.
    Init,
    /// All services are initialized.
    AfterInit,
    /// The application is shutting down, but all services still work.
    BeforeShutdown,
    /// The service stops. Services registered later have already stopped, unless their hooks are slow.
    Shutdown,
}

/// The reason why an application failed to start.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum StartError {
    /// A service's hook failed.
    #[error("service `{service}` failed in {stage:?}")]
    Hook {
        /// The service's name.
        service: Arc<str>,
        /// The stage in which the hook failed.
        stage: Stage,
        /// The hook's error.
        source: Error,
    },
}

/// The lifecycle's view of a service.
pub(crate) trait Component: Send + 'static {
    fn name(&self) -> &Arc<str>;

    /// Starts the service's background work. Called before its first stage.
    fn start(&mut self, parts: &Arc<AppParts>) -> Result<()>;

    /// Runs the hooks of a stage.
    fn enter(&mut self, stage: Stage) -> BoxFuture<'_, Result<()>>;

    /// Starts accepting calls and running ticks. Called once all services have passed [`Stage::AfterInit`].
    fn open(&mut self) -> BoxFuture<'_, Result<()>>;

    /// Undoes `start` after [`Stage::Init`] has failed. None of the service's other hooks run then.
    fn abandon(&mut self);

    /// Whether the shutdown stages wait for rooms instead of hooks. Rooms report their own failures.
    fn has_rooms(&self) -> bool {
        false
    }

    /// Whether the service's instances are owned by tasks on the room threads.
    fn has_actors(&self) -> bool {
        false
    }
}

pub(crate) struct Lifecycle {
    parts: Arc<AppParts>,
    components: Vec<Box<dyn Component>>,
    /// The length of the initialized prefix of `components`.
    started: usize,
}

impl Lifecycle {
    pub(super) fn new(parts: Arc<AppParts>, components: Vec<Box<dyn Component>>) -> Self {
        Self { parts, components, started: 0 }
    }

    pub(crate) const fn parts(&self) -> &Arc<AppParts> {
        &self.parts
    }

    /// Whether there are rooms or serial services.
    pub(crate) fn has_actors(&self) -> bool {
        self.components.iter().any(|component| component.has_actors())
    }

    /// Starts all services on the current runtime. If a hook fails, stops the initialized services and
    /// returns its error.
    ///
    /// # Cancel safety
    ///
    /// Dropping the future leaves some services running, so call [`shutdown`](Self::shutdown).
    pub(crate) async fn start(&mut self, deadline: Instant) -> Result<(), StartError> {
        self.parts.tasks.start();
        let started = self.try_start(deadline).await;
        if started.is_err() {
            self.before_shutdown(deadline).await;
            self.shutdown(deadline).await;
        }
        started
    }

    async fn try_start(&mut self, deadline: Instant) -> Result<(), StartError> {
        for component in &mut self.components {
            component.start(&self.parts).map_err(|source| failed(&**component, Stage::Init, source))?;
            if let Err(error) = enter(&mut **component, Stage::Init, deadline).await {
                component.abandon();
                return Err(error);
            }
            self.started += 1;
        }
        for component in &mut self.components {
            enter(&mut **component, Stage::AfterInit, deadline).await?;
        }
        for component in &mut self.components {
            let opened = component.open().await;
            opened.map_err(|source| failed(&**component, Stage::AfterInit, source))?;
        }
        Ok(())
    }

    /// Runs the `before_shutdown` hooks of all started services, which keep working. Logs failures, and
    /// abandons hooks that are still running at `deadline`.
    ///
    /// # Cancel safety
    ///
    /// If the future is dropped early, only some hooks have run.
    pub(crate) async fn before_shutdown(&mut self, deadline: Instant) {
        self.leave(Stage::BeforeShutdown, deadline).await;
    }

    /// Stops all started services, then the application's timers and background tasks. Logs failures, and
    /// aborts whatever is still running at `deadline`. A second call does nothing.
    ///
    /// # Cancel safety
    ///
    /// If the future is dropped early, only some services have stopped, and background tasks may keep
    /// running.
    pub(crate) async fn shutdown(&mut self, deadline: Instant) {
        self.run_shutdown_hooks(deadline).await;
        self.parts.timers.end();
        let aborted = self.parts.tasks.end(deadline).await;
        if aborted > 0 {
            tracing::warn!(aborted, "aborted background tasks that were still running at the deadline");
            self.parts.losses.count(|losses| losses.tasks += aborted);
        }
    }

    /// Runs the first step of [`shutdown`](Self::shutdown). A second call does nothing.
    pub(crate) async fn run_shutdown_hooks(&mut self, deadline: Instant) {
        self.leave(Stage::Shutdown, deadline).await;
        self.started = 0;
    }

    async fn leave(&mut self, stage: Stage, deadline: Instant) {
        // Clients are disconnected halfway to the deadline, and `before_shutdown` hooks may push to them.
        let thirds = if stage == Stage::BeforeShutdown { 1 } else { 2 };
        let mut running = FuturesUnordered::new();
        for (number, component) in self.components.iter_mut().take(self.started).enumerate().rev() {
            running.push(leave(&mut **component, stage, deadline, &self.parts.losses).map(move |()| number));
            let patience = deadline.saturating_duration_since(Instant::now()) / 3 * thirds;
            let ended = async { while running.next().await.is_some_and(|ended| ended != number) {} };
            timeout(patience, ended).await.ok();
        }
        while running.next().await.is_some() {}
    }
}

/// Runs one shutdown stage for one service, and reports a failure.
async fn leave(component: &mut dyn Component, stage: Stage, deadline: Instant, losses: &LossCounter) {
    if let Err(error) = enter(component, stage, deadline).await
        && !component.has_rooms()
    {
        tracing::error!(error = %chain(&error), "cannot stop a service cleanly");
        losses.count(|losses| losses.hooks += 1);
    }
}

async fn enter(component: &mut dyn Component, stage: Stage, deadline: Instant) -> Result<(), StartError> {
    let outcome = match timeout_at(deadline, contain("hook", component.enter(stage))).await {
        Ok(Some(outcome)) => outcome,
        Ok(None) => Err(Error::internal("the hook panicked")),
        Err(_) => Err(Error::timeout("the hook timed out")),
    };
    outcome.map_err(|source| failed(component, stage, source))
}

fn failed(component: &dyn Component, stage: Stage, source: Error) -> StartError {
    StartError::Hook { service: component.name().clone(), stage, source }
}

impl std::fmt::Debug for Lifecycle {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Lifecycle")
            .field("components", &self.components.len())
            .field("started", &self.started)
            .finish_non_exhaustive()
    }
}
