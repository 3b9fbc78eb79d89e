//! The task that owns a member: it starts it, keeps its status current, and stops it.
//!
//! Invariant: the phase is `Stopped` only once the member has released its port and its directory.

use dunlin_rafthost::guard::{self, GuardError, Rejection, Settings, Survey};
use dunlin_rafthost::node::{self, NodeConfig};
use dunlin_rafthost::{Cures, DirectoryIdentity, Handle, Node};
use dunlin_rafthttp::{MemberId, PeerTls, Transport};
use tokio::net::TcpListener;
use tokio::sync::watch;
use tokio::task::spawn_blocking;
use tokio::time::{Duration, Instant, timeout};
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;
use tokio_util::task::task_tracker::TaskTrackerToken;

use crate::audit::Finding;
use crate::backend::Replicable;
use crate::duties;
use crate::error::{Error, Result};
use crate::replicated::{Replicated, takes_binary};
use crate::status::{Health, Status};

/// Everything that a member starts with.
pub(crate) struct Setup {
    pub(crate) config: NodeConfig,
    pub(crate) settings: Settings,
    pub(crate) cures: Cures,
    pub(crate) listener: TcpListener,
    pub(crate) tls: Option<PeerTls>,
}

enum Phase<S: Replicable> {
    Starting,
    /// It has an empty directory, and needs other members.
    Waiting,
    Running(Running<S>),
    Stopped(Error),
}

/// A member whose Raft has started.
pub(crate) struct Running<S: Replicable> {
    pub(crate) handle: Handle<Replicated<S>>,
    pub(crate) transport: Transport,
    pub(crate) has_tls: bool,
    /// See [`crate::versions`].
    pub(crate) build: u64,
}

/// Controls the task. Dropping it stops the member.
pub(crate) struct Supervisor<S: Replicable> {
    phase: watch::Receiver<Phase<S>>,
    pub(crate) status: watch::Sender<Status>,
    stop: CancellationToken,
    /// The commands in flight. A stop closes it, and waits for them.
    commands: TaskTracker,
}

impl<S: Replicable> Supervisor<S> {
    /// Starts a member in a new task. `context` begins the error if that fails.
    pub(crate) fn spawn(setup: Setup, context: String) -> Self {
        let task = Task {
            phase: watch::Sender::new(Phase::Starting),
            status: watch::Sender::new(Status::waiting(setup.settings.id, "it is starting".to_owned())),
            stop: CancellationToken::new(),
            commands: TaskTracker::new(),
        };
        let supervisor = Self {
            phase: task.phase.subscribe(),
            status: task.status.clone(),
            stop: task.stop.clone(),
            commands: task.commands.clone(),
        };
        tokio::spawn(task.run(setup, context));
        supervisor
    }

    /// Waits until the member runs, or has to wait for others.
    pub(crate) async fn started(&self) -> Result<()> {
        let started = |phase: &Phase<S>| match phase {
            Phase::Starting => None,
            Phase::Waiting | Phase::Running(_) => Some(Ok(())),
            Phase::Stopped(error) => Some(Err(error.clone())),
        };
        self.wait_for(started).await?
    }

    /// Waits until the member runs.
    pub(crate) async fn running(&self) -> Result<Running<S>> {
        let running = |phase: &Phase<S>| match phase {
            Phase::Running(running) if running.handle.check_running().is_ok() => Some(Ok(running.clone())),
            Phase::Starting | Phase::Waiting | Phase::Running(_) => None,
            Phase::Stopped(error) => Some(Err(error.clone())),
        };
        self.wait_for(running).await?
    }

    /// Waits until the member has stopped, and returns why.
    pub(crate) async fn stopped(&self) -> Error {
        let stopped =
            |phase: &Phase<S>| if let Phase::Stopped(error) = phase { Some(error.clone()) } else { None };
        self.wait_for(stopped).await.unwrap_or_else(|error| error)
    }

    /// Makes the status include what the member has applied. Its subscribers are only woken with the next
    /// tick.
    pub(crate) fn include_applied(&self, running: &Running<S>) {
        let applied = running.handle.applied();
        if self.status.borrow().applied < applied {
            self.status.send_if_modified(|status| {
                status.applied = status.applied.max(applied);
                status.committed = status.committed.max(applied);
                false
            });
        }
    }

    /// Makes the whole status current.
    pub(crate) fn refresh(&self, running: &Running<S>) {
        running.publish(&self.status, false);
    }

    /// Counts a command as in flight until the token is dropped. Returns `None` if the member is stopping.
    pub(crate) fn begin_command(&self) -> Option<TaskTrackerToken> {
        // The token comes first, so that a concurrent stop either sees it or is seen here.
        let token = self.commands.token();
        (!self.is_stopping()).then_some(token)
    }

    /// Whether the program has asked the member to stop.
    pub(crate) fn is_stopping(&self) -> bool {
        self.commands.is_closed()
    }

    pub(crate) fn stop(&self) {
        self.commands.close();
        self.stop.cancel();
    }

    async fn wait_for<T>(&self, find: impl Fn(&Phase<S>) -> Option<T>) -> Result<T> {
        if let Some(found) = find(&self.phase.borrow()) {
            return Ok(found);
        }
        let mut phases = self.phase.clone();
        loop {
            if let Some(found) = find(&phases.borrow_and_update()) {
                return Ok(found);
            }
            let ended = |_| Error::Stopped("this member's runtime has shut down".to_owned());
            phases.changed().await.map_err(ended)?;
        }
    }
}

impl<S: Replicable> Drop for Supervisor<S> {
    fn drop(&mut self) {
        self.stop();
    }
}

struct Task<S: Replicable> {
    phase: watch::Sender<Phase<S>>,
    status: watch::Sender<Status>,
    stop: CancellationToken,
    commands: TaskTracker,
}

fn stopped_by_program() -> Error {
    Error::Stopped("this member was stopped".to_owned())
}

impl<S: Replicable> Task<S> {
    async fn run(self, setup: Setup, context: String) {
        let has_tls = setup.tls.is_some();
        let cures = setup.cures.clone();
        // A successor's ID is only in its directory.
        let known = DirectoryIdentity::read(&setup.config.dir).ok().flatten();
        let id = known.map_or(setup.settings.id, |known| known.member.0);
        let build = spawn_blocking(duties::build_of::<S>);

        let error = match self.start(setup).await {
            Ok(Some(node)) => {
                let running = Running {
                    handle: node.handle(),
                    transport: node.transport().clone(),
                    has_tls,
                    build: build.await.unwrap_or_default(),
                };
                self.supervise(node, running, &cures).await
            }
            Ok(None) => stopped_by_program(),
            Err(GuardError::Rejected(rejection @ Rejection::OtherAddress { .. })) => Error::Stopped(format!(
                "{context}: {rejection}; if the member has moved, start it once with `Builder::moved`"
            )),
            Err(error) => Error::Stopped(format!("{context}: {}", error.explain(id, &cures))),
        };

        self.status.send_modify(|status| {
            status.health = Health::Stopped(error.to_string());
            status.leader = None;
        });
        self.phase.send_replace(Phase::Stopped(error));
    }

    /// Returns `None` if the member is stopped while it waits for others.
    async fn start(&self, setup: Setup) -> Result<Option<Node<Replicated<S>>>, GuardError> {
        let Setup { config, settings, cures, listener, tls } = setup;
        let set_up = move |builder: dunlin_rafthttp::Builder| match &tls {
            Some(tls) => builder.tls(tls.clone()),
            None => builder.plain_text(),
        };
        let on_wait = |survey: &Survey| {
            let status = Status::waiting(settings.id, survey.explain(&settings));
            self.status.send_if_modified(|known| std::mem::replace(known, status) != *known);
            self.phase.send_if_modified(|phase| {
                matches!(std::mem::replace(phase, Phase::Waiting), Phase::Starting)
            });
        };
        let preparing = guard::prepare(config, &settings, listener, set_up, on_wait);
        let Some(prepared) = self.stop.run_until_cancelled(preparing).await else { return Ok(None) };
        prepared?.start(cures).await.map(Some)
    }

    /// Runs until the member has stopped, and returns why.
    async fn supervise(&self, node: Node<Replicated<S>>, running: Running<S>, cures: &Cures) -> Error {
        let handle = &running.handle;
        let duties = tokio::spawn(duties::run(handle.clone(), running.build));
        running.publish(&self.status, true);
        self.phase.send_replace(Phase::Running(running.clone()));

        self.follow(&running, cures).await;
        if handle.check_running().is_ok() {
            self.drain(handle).await;
        }
        node.stop().await;
        duties.await.ok();

        let health = handle.state().borrow().health.clone();
        let cause = match health {
            _ if handle.is_removed() => Error::Removed,
            node::Health::Stopped(Some(cause)) => {
                Error::Stopped(format!("member {} has stopped: {cause}", handle.id().0))
            }
            _ => stopped_by_program(),
        };
        handle.observer().topics.close(cause.clone());
        cause
    }

    /// Lets the commands in flight finish, so that their callers learn the outcomes.
    async fn drain(&self, handle: &Handle<Replicated<S>>) {
        if timeout(DRAIN_TIMEOUT, self.commands.wait()).await.is_err() {
            handle.withdraw_all();
            timeout(WITHDRAWAL_TIMEOUT, self.commands.wait()).await.ok();
        }
    }

    /// Keeps the status current until the member has to stop.
    async fn follow(&self, running: &Running<S>, cures: &Cures) {
        let handle = &running.handle;
        let mut states = handle.state();
        let mut rosters = handle.roster_changes();
        let mut readers = handle.observer().readers.subscribe();
        let mut findings = handle.observer().finding.subscribe();
        // Connections come and go without a change of the state.
        let mut refresh = tokio::time::interval(STATUS_REFRESH);

        let mut dispute = Dispute::default();
        let mut announced = 0;
        loop {
            tokio::select! {
                () = self.stop.cancelled() => return,
                () = handle.stopped() => return,
                Ok(()) = states.changed() => {}
                Ok(()) = rosters.changed() => {}
                Ok(()) = readers.changed() => {}
                Ok(()) = findings.changed() => {}
                _ = refresh.tick() => {}
            }

            let finding = findings.borrow().clone();
            dispute.report(handle.id().0, &finding);
            if let Finding::Odd(reason) = finding {
                let cure = cures.replace(handle.id().0);
                return handle
                    .retire(format!("{reason}; {DIVERGENCE_CAUSES}; once that is fixed, {cure}"))
                    .await;
            }

            // Requests raise the applied index without waking the subscribers.
            let applied = handle.applied();
            running.publish(&self.status, std::mem::replace(&mut announced, applied) != applied);
        }
    }
}

/// How long a stop waits for the commands in flight. That includes an election at the default tick.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(2);

/// How long it then waits for the remaining ones to learn whether a leader has received them.
const WITHDRAWAL_TIMEOUT: Duration = Duration::from_millis(500);

/// The longest time for which a status can miss a lost connection.
const STATUS_REFRESH: Duration = Duration::from_secs(1);

const DIVERGENCE_CAUSES: &str =
    "`apply` isn't deterministic, has changed in this version, or reads data that isn't stored";

impl<S: Replicable> Running<S> {
    /// Whether all members can read a command in format 2.
    pub(crate) fn takes_binary(&self) -> bool {
        takes_binary(&self.handle.roster(), &self.handle.observer().readers.borrow().versions)
    }

    /// Updates a status, and wakes its subscribers if it has changed or `wakes` is set.
    fn publish(&self, status: &watch::Sender<Status>, wakes: bool) {
        status.send_if_modified(|known| {
            // This is computed under the lock, so that it never replaces a newer status.
            let is_stopped = matches!(known.health, Health::Stopped(_));
            !is_stopped && (std::mem::replace(known, self.status()) != *known || wakes)
        });
    }

    fn status(&self) -> Status {
        let observer = self.handle.observer();
        let state = self.handle.state().borrow().clone();
        let dispute = match &*observer.finding.borrow() {
            Finding::Agreed => None,
            Finding::Disputed(reason) | Finding::Odd(reason) => {
                Some(format!("{reason}; {DIVERGENCE_CAUSES}"))
            }
        };
        let concern = dispute.or_else(|| self.handle.stall().borrow().clone());

        let versions = observer.readers.borrow().versions.clone();
        let is_connected = |id| self.transport.active_since(MemberId(id)).is_some();
        Status::running(self.handle.id().0, &state, concern, (&self.handle.roster(), &versions), is_connected)
    }
}

impl<S: Replicable> Clone for Running<S> {
    fn clone(&self) -> Self {
        Self { handle: self.handle.clone(), transport: self.transport.clone(), ..*self }
    }
}

/// A dispute usually ends with the next vote, so it is only reported to alerts once it has lasted this long.
const DISPUTE_TIME: Duration = Duration::from_secs(2);

/// Reports a lasting dispute in the log and in a metric.
#[derive(Default)]
struct Dispute {
    since: Option<Instant>,
    is_reported: bool,
}

impl Dispute {
    fn report(&mut self, member: u64, finding: &Finding) {
        match finding {
            Finding::Disputed(reason) => {
                let has_lasted = self.since.get_or_insert_with(Instant::now).elapsed() >= DISPUTE_TIME;
                if has_lasted && !std::mem::replace(&mut self.is_reported, true) {
                    tracing::error!(member, reason, "the members' states have diverged");
                }
            }
            Finding::Agreed | Finding::Odd(_) => *self = Self::default(),
        }
        metrics::gauge!("dunlin_replicated_is_disputed").set(f64::from(u8::from(self.is_reported)));
    }
}
