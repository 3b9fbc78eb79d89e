//! The task that owns a serial service.

use std::pin::pin;
use std::sync::Arc;

use tokio::sync::{mpsc, oneshot};
use tokio::time::{Instant, sleep_until};

use super::{Hook, Job, Jobs, Unstarted};
use crate::error::{Error, Result};
use crate::service::hooks::Hooks;
use crate::service::lifecycle::Stage;
use crate::service::parts::AppParts;
use crate::service::ticks::{TickOwner, Ticks, hand_over_timers};
use crate::service::{AnyValue, contain};

pub(super) struct Control {
    /// The stage whose hooks to run. `None` opens the mailbox and starts the ticks.
    pub(super) stage: Option<Stage>,
    pub(super) done: oneshot::Sender<Result<()>>,
}

pub(super) struct Actor {
    name: Arc<str>,
    service: AnyValue,
    jobs: Jobs<AnyValue>,
    controls: mpsc::Receiver<Control>,
    hooks: Hooks<Hook>,
    parts: Arc<AppParts>,
    ticks: Ticks<Hook>,
    /// Whether calls and ticks run: from the application's last `after_init` to this service's `shutdown`.
    is_open: bool,
}

enum Next {
    Control(Control),
    Ticks,
    Job(Box<dyn Job<AnyValue>>),
    /// The mailbox's sender was dropped.
    Close,
    /// The application was dropped without a shutdown.
    End,
}

impl Actor {
    pub(super) fn new(
        name: Arc<str>,
        unstarted: Unstarted,
        controls: mpsc::Receiver<Control>,
        parts: Arc<AppParts>,
    ) -> Self {
        let Unstarted { service, jobs, hooks } = unstarted;
        Self { name, service, jobs, controls, hooks, parts, ticks: Ticks::none(), is_open: false }
    }

    pub(super) async fn run(mut self) {
        let mut alarm = pin!(sleep_until(Instant::now()));
        loop {
            let due = self.ticks.due();
            if let Some(due) = due
                && due != alarm.deadline()
            {
                alarm.as_mut().reset(due);
            }

            let next = tokio::select! {
                biased;
                control = self.controls.recv() => control.map_or(Next::End, Next::Control),
                () = alarm.as_mut(), if due.is_some() => Next::Ticks,
                job = self.jobs.recv(), if self.is_open => job.map_or(Next::Close, Next::Job),
            };

            match next {
                Next::Control(control) => {
                    let is_last = control.stage == Some(Stage::Shutdown);
                    self.handle_control(control).await;
                    if is_last {
                        return;
                    }
                }
                Next::Ticks => self.tick().await,
                Next::Job(job) => {
                    if let Some(job) = job.in_time(None) {
                        job.run(&mut self.service, &self.parts).await;
                    }
                }
                Next::Close => self.is_open = false,
                Next::End => return,
            }
        }
    }

    async fn handle_control(&mut self, control: Control) {
        let outcome = match control.stage {
            None => {
                self.open();
                Ok(())
            }
            Some(stage) => self.enter(stage).await,
        };
        // The application may have stopped waiting, so a failed send is not an error.
        drop(control.done.send(outcome));
    }

    fn open(&mut self) {
        self.ticks = Ticks::begin(&self.hooks, Instant::now());
        self.is_open = true;
    }

    async fn enter(&mut self, stage: Stage) -> Result<()> {
        if stage == Stage::Shutdown {
            self.ticks = Ticks::none();
            self.is_open = false;
            // Dropping a job notifies its caller that the service has stopped.
            drop(self.jobs.close());
        }
        for hook in self.hooks.of(stage) {
            // No timeout here: the application aborts this task at its own deadline.
            let hook = contain("hook", hook(&mut self.service, &self.parts));
            hook.await.unwrap_or_else(|| Err(Error::internal("the hook panicked")))?;
        }
        Ok(())
    }

    async fn tick(&mut self) {
        hand_over_timers().await;
        let Self { name, service, parts, ticks, .. } = self;
        let now = Instant::now();
        let owner = TickOwner { parts, service: name, key: None, is_external: false };
        while ticks.run_next(now, owner, |tick| tick(service, owner.parts)).await.is_some() {}
    }
}
