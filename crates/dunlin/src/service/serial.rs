//! Serial services, whose handlers take `&mut self`. One task owns the instance and runs its calls, ticks and
//! hooks one at a time.
//!
//! Invariants: the mailbox is bounded and rejects calls when full; a call doesn't start if its caller has
//! given up or it has waited too long; a handler that panics or times out fails only its own call.

mod actor;
mod mailbox;

use std::any::Any;
use std::future::{Future, poll_fn};
use std::marker::PhantomData;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::pin::pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use tokio::sync::{mpsc, oneshot};
use tokio::task::coop::unconstrained;
use tokio::time::sleep;

use self::actor::{Actor, Control};
pub(crate) use self::mailbox::{Jobs, Mailbox};
use super::hooks::Hooks;
use super::lifecycle::{Component, Stage};
use super::mount::{Mount, RouteOwner, RouteSpec, Service};
use super::parts::{AppParts, Needs};
use super::tasks::log_panic;
use super::wait::MailboxWait;
use super::{AnyValue, BoxFuture, Code};
use crate::error::{Error, Result};
use crate::serializer::SerializerKind;
use crate::session::Session;

/// A serial service's hook or tick.
pub type SerialHook<S> = for<'a> fn(&'a mut S, &'a AppParts) -> BoxFuture<'a, Result<()>>;

type Hook = Arc<dyn for<'a> Fn(&'a mut AnyValue, &'a AppParts) -> BoxFuture<'a, Result<()>> + Send + Sync>;

/// A builder that adds a serial service to the application.
#[derive(Debug)]
pub struct SerialMount<'a, S> {
    mount: Mount<'a>,
    mailbox: Arc<dyn Any + Send + Sync>,
    unstarted: Unstarted,
    serializer: Option<SerializerKind>,
    needs: Needs,
    _service: PhantomData<S>,
}

struct Unstarted {
    service: AnyValue,
    jobs: Jobs<AnyValue>,
    hooks: Hooks<Hook>,
}

impl Unstarted {
    /// Also returns the type-erased mailbox, which the routes store.
    fn new(service: AnyValue, mailbox_len: usize) -> (Self, Arc<dyn Any + Send + Sync>) {
        let (mailbox, jobs) = Mailbox::new(mailbox_len);
        (Self { service, jobs, hooks: Hooks::default() }, Arc::new(mailbox))
    }

    fn add_to(self, mount: Mount<'_>, needs: Needs) {
        let component = SerialComponent { name: mount.name().clone(), unstarted: Some(self), control: None };
        mount.add_component(Box::new(component), needs);
    }
}

impl std::fmt::Debug for Unstarted {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Unstarted").field("hooks", &self.hooks).finish_non_exhaustive()
    }
}

impl<'a, S: Service> SerialMount<'a, S> {
    pub(super) fn new(mount: Mount<'a>, service: S, mailbox: usize) -> Self {
        let (unstarted, mailbox) = Unstarted::new(AnyValue::new(service), mailbox);
        Self { mount, mailbox, unstarted, serializer: None, needs: Needs::default(), _service: PhantomData }
    }

    /// Sets the serializer for routes that you add after this call.
    pub fn serializer(&mut self, serializer: impl Into<SerializerKind>) {
        self.serializer = Some(serializer.into());
    }

    /// Adds a route.
    pub fn route(&mut self, spec: &RouteSpec) {
        let owner = RouteOwner {
            service: self.mailbox.clone(),
            serializer: self.serializer.clone(),
            is_serial: true,
            is_room: false,
        };
        self.mount.add_route(spec, owner);
    }

    /// Returns the service-wide types for the API document.
    #[cfg(feature = "schema")]
    pub fn types(&mut self) -> &mut super::Types {
        self.needs.types()
    }

    /// Adds a hook that runs in the given lifecycle stage.
    pub fn hook(&mut self, stage: Stage, needs: fn(&mut Needs), hook: SerialHook<S>) {
        needs(&mut self.needs);
        self.unstarted.hooks.stages.push((stage, erased(hook)));
    }

    /// Adds a tick that runs every `period`.
    pub fn every(&mut self, period: Duration, needs: fn(&mut Needs), tick: SerialHook<S>) {
        needs(&mut self.needs);
        self.unstarted.hooks.add_tick(period, erased(tick));
    }

    /// Finishes registering the service.
    pub fn done(self) {
        self.unstarted.add_to(self.mount, self.needs);
    }
}

fn erased<S: 'static>(hook: SerialHook<S>) -> Hook {
    Arc::new(move |service, parts| hook(service.get_mut(), parts))
}

/// One call in the mailbox.
pub(crate) trait Job<S>: Send {
    /// Whether the caller has stopped waiting for the result.
    fn is_abandoned(&self) -> bool;

    /// Takes the job's queueing time, which only calls track.
    fn take_wait(&mut self) -> Option<MailboxWait>;

    /// Returns the session that this job adds to a room.
    fn entering(&self) -> Option<&Session> {
        None
    }

    /// Whether the job is only meant for a previous room with this one's key, and will fail.
    fn is_for_other_room(&self, _service: &S) -> bool {
        false
    }

    /// Whether the job is a call to a route that is new or slow.
    fn may_take_long(&self) -> bool {
        false
    }

    /// Runs the job and sends the result to the caller. Never panics, and returns by the call timeout.
    fn run<'a>(self: Box<Self>, service: &'a mut S, parts: &'a AppParts) -> BoxFuture<'a, ()>
    where
        Self: 'a;

    /// Rejects the job with `error`, or with `None` because the service has stopped.
    fn reject(self: Box<Self>, error: Option<&Error>);
}

impl<S> dyn Job<S> {
    /// Records a dequeued job's wait. Returns `None` if it was abandoned, or has expired and was rejected.
    pub(crate) fn in_time(mut self: Box<Self>, room: Option<&str>) -> Option<Box<Self>> {
        let is_abandoned = self.is_abandoned();
        if let Some(Err(error)) = self.take_wait().map(|wait| wait.end(room, is_abandoned)) {
            self.reject(Some(&error));
            return None;
        }
        if is_abandoned { None } else { Some(self) }
    }
}

struct Ask<R, F> {
    work: F,
    wait: Option<MailboxWait>,
    responder: oneshot::Sender<Result<R>>,
    _output: PhantomData<fn() -> R>,
}

impl<S, R, F> Job<S> for Ask<R, F>
where
    S: Send,
    R: Send + 'static,
    F: for<'a> FnOnce(&'a mut S) -> BoxFuture<'a, R> + Send + 'static,
{
    fn is_abandoned(&self) -> bool {
        self.responder.is_closed()
    }

    fn take_wait(&mut self) -> Option<MailboxWait> {
        self.wait.take()
    }

    fn reject(self: Box<Self>, error: Option<&Error>) {
        // Without an error, dropping the sender tells the caller that the service has stopped.
        if let Some(error) = error {
            drop(self.responder.send(Err(error.copied())));
        }
    }

    fn run<'a>(self: Box<Self>, service: &'a mut S, parts: &'a AppParts) -> BoxFuture<'a, ()>
    where
        Self: 'a,
    {
        let Self { work, responder, .. } = *self;
        Box::pin(async move {
            let outcome = run_limited("serial handler", None, parts, async { work(service).await }).await;
            // The caller may have given up while the handler ran, so a failed send is not an error.
            drop(responder.send(outcome));
        })
    }
}

/// Runs user code under the call timeout, which starts the first time the code is pending. Catches and counts
/// panics. `name` identifies the code in the log if it blocks its thread.
pub(crate) async fn run_limited<R>(
    what: &str,
    name: Option<(Code, &str)>,
    parts: &AppParts,
    work: impl Future<Output = R>,
) -> Result<R> {
    let mut work = pin!(work);
    // Create the timer lazily, because most code finishes in its first poll.
    let mut timer = None;

    poll_fn(|context| {
        let _run = name.map(|(code, name)| parts.threads.begin(code, name));
        match catch_unwind(AssertUnwindSafe(|| work.as_mut().poll(context))) {
            Ok(Poll::Ready(output)) => Poll::Ready(Ok(output)),
            Ok(Poll::Pending) => poll_timeout(&mut timer, parts, context).map(Err),
            Err(panic) => Poll::Ready(Err(report_panic(what, &*panic, parts))),
        }
    })
    .await
}

/// Starts the call timeout if necessary, and returns the error once it has elapsed.
fn poll_timeout(
    timer: &mut Option<BoxFuture<'static, ()>>,
    parts: &AppParts,
    context: &mut Context<'_>,
) -> Poll<Error> {
    // The code may exhaust tokio's coop budget in every poll, which would starve a normal timer.
    let timer = timer.get_or_insert_with(|| Box::pin(unconstrained(sleep(parts.call_timeout))));
    timer.as_mut().poll(context).map(|()| Error::timeout("the service did not finish in time"))
}

/// Logs and counts a panic, and returns the error for the caller.
#[cold]
fn report_panic(what: &str, panic: &(dyn Any + Send), parts: &AppParts) -> Error {
    log_panic(what, panic);
    if let Some(app) = parts.groups.app().upgrade() {
        app.stats.panics.add(1);
    }
    Error::internal("internal error")
}

impl<S: Send + 'static> Mailbox<S> {
    /// Queues a job immediately, and returns a future for its result.
    pub(crate) fn ask<R, F>(
        &self,
        wait: Option<MailboxWait>,
        work: F,
    ) -> Result<impl Future<Output = Result<R>>>
    where
        R: Send + 'static,
        F: for<'a> FnOnce(&'a mut S) -> BoxFuture<'a, R> + Send + 'static,
    {
        let (responder, outcome) = oneshot::channel();
        self.send(Box::new(Ask { work, wait, responder, _output: PhantomData }))?;
        Ok(async { outcome.await.unwrap_or_else(|_| Err(Error::unavailable("the service has stopped"))) })
    }
}

struct SerialComponent {
    name: Arc<str>,
    /// Taken when the task starts.
    unstarted: Option<Unstarted>,
    control: Option<mpsc::Sender<Control>>,
}

impl SerialComponent {
    fn control(&self, stage: Option<Stage>) -> BoxFuture<'static, Result<()>> {
        let control = self.control.clone();
        let gone = || Error::unavailable("the service has stopped");
        Box::pin(async move {
            let (done, outcome) = oneshot::channel();
            let control = control.ok_or_else(gone)?;
            control.send(Control { stage, done }).await.map_err(|_| gone())?;
            outcome.await.unwrap_or_else(|_| Err(gone()))
        })
    }
}

impl Component for SerialComponent {
    fn name(&self) -> &Arc<str> {
        &self.name
    }

    fn start(&mut self, parts: &Arc<AppParts>) -> Result<()> {
        let Some(unstarted) = self.unstarted.take() else { return Ok(()) };
        let (control, controls) = mpsc::channel(1);
        self.control = Some(control);
        let actor = Actor::new(self.name.clone(), unstarted, controls, parts.clone());
        let rejected = |_| Error::unavailable("the application is stopping");
        parts.tasks.spawn_actor(actor.run()).map_err(rejected)
    }

    fn enter(&mut self, stage: Stage) -> BoxFuture<'_, Result<()>> {
        self.control(Some(stage))
    }

    fn open(&mut self) -> BoxFuture<'_, Result<()>> {
        self.control(None)
    }

    fn abandon(&mut self) {
        self.control = None;
    }

    fn has_actors(&self) -> bool {
        true
    }
}
