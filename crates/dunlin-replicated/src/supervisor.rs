//! The task that owns a member: it starts it, keeps its status current, and stops it.
//!
//! Invariant: the phase is `Stopped` only once the member has released its port and its directory.

use dunlin_rafthost::guard::{self, GuardError, Refusal, Settings, Survey};
use dunlin_rafthost::node::{self, NodeConfig};
use dunlin_rafthost::{Cures, DirectoryIdentity, Handle, Node};
use dunlin_rafthttp::{MemberId, PeerTls, Transport};
use tokio::net::TcpListener;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use crate::error::{Error, Result};
use crate::replicated::Replicated;
use crate::state_machine::StateMachine;
use crate::status::{Health, Status};

/// Everything that a member starts with.
pub(crate) struct Setup {
    pub(crate) config: NodeConfig,
    pub(crate) settings: Settings,
    pub(crate) cures: Cures,
    pub(crate) listener: TcpListener,
    pub(crate) tls: Option<PeerTls>,
}

enum Phase<S: StateMachine> {
    Starting,
    /// It has an empty directory, and needs other members.
    Waiting,
    Running(Running<S>),
    Stopped(Error),
}

/// A member whose Raft has started.
#[derive(Clone)]
pub(crate) struct Running<S: StateMachine> {
    pub(crate) handle: Handle<Replicated<S>>,
    pub(crate) transport: Transport,
    pub(crate) has_tls: bool,
}

/// Controls the task. Dropping it stops the member.
pub(crate) struct Supervisor<S: StateMachine> {
    phase: watch::Receiver<Phase<S>>,
    pub(crate) status: watch::Receiver<Status>,
    stop: CancellationToken,
}

impl<S: StateMachine> Supervisor<S> {
    /// Starts a member in a new task. `context` begins the error if that fails.
    pub(crate) fn spawn(setup: Setup, context: String) -> Self {
        let task = Task {
            phase: watch::Sender::new(Phase::Starting),
            status: watch::Sender::new(Status::waiting(setup.settings.id, "it is starting".to_owned())),
            stop: CancellationToken::new(),
        };
        let supervisor =
            Self { phase: task.phase.subscribe(), status: task.status.subscribe(), stop: task.stop.clone() };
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

    pub(crate) fn stop(&self) {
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

impl<S: StateMachine> Drop for Supervisor<S> {
    fn drop(&mut self) {
        self.stop();
    }
}

struct Task<S: StateMachine> {
    phase: watch::Sender<Phase<S>>,
    status: watch::Sender<Status>,
    stop: CancellationToken,
}

fn stopped_by_program() -> Error {
    Error::Stopped("this member was stopped".to_owned())
}

impl<S: StateMachine> Task<S> {
    async fn run(self, setup: Setup, context: String) {
        let has_tls = setup.tls.is_some();
        let cures = setup.cures.clone();
        // A successor's ID is only in its directory.
        let known = DirectoryIdentity::read(&setup.config.dir).ok().flatten();
        let id = known.map_or(setup.settings.id, |known| known.member.0);
        let error = match self.start(setup).await {
            Ok(Some(node)) => self.supervise(node, has_tls).await,
            Ok(None) => stopped_by_program(),
            Err(GuardError::Refused(refusal @ Refusal::OtherAddress { .. })) => Error::Stopped(format!(
                "{context}: {refusal}; if the member has moved, start it once with `Builder::moved`"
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
            self.publish(Status::waiting(settings.id, survey.explain(&settings)));
            self.phase.send_if_modified(|phase| {
                matches!(std::mem::replace(phase, Phase::Waiting), Phase::Starting)
            });
        };
        let preparing = guard::prepare(config, &settings, listener, set_up, on_wait);
        let Some(prepared) = self.stop.run_until_cancelled(preparing).await else { return Ok(None) };
        prepared?.start(cures).await.map(Some)
    }

    /// Runs until the member has stopped, and returns why.
    async fn supervise(&self, node: Node<Replicated<S>>, has_tls: bool) -> Error {
        let running = Running { handle: node.handle(), transport: node.transport().clone(), has_tls };
        let handle = running.handle.clone();
        let (mut states, mut rosters) = (handle.state(), handle.roster_changes());
        self.publish(running.status());
        self.phase.send_replace(Phase::Running(running.clone()));

        // Connections come and go without a change of the state.
        let mut refresh = tokio::time::interval(STATUS_REFRESH);
        loop {
            tokio::select! {
                () = self.stop.cancelled() => break,
                () = handle.stopped() => break,
                Ok(()) = states.changed() => {}
                Ok(()) = rosters.changed() => {}
                _ = refresh.tick() => {}
            }
            self.publish(running.status());
        }

        node.stop().await;
        let health = states.borrow().health.clone();
        match health {
            _ if handle.is_removed() => Error::Removed,
            node::Health::Stopped(Some(cause)) => {
                Error::Stopped(format!("member {} has stopped: {cause}", handle.id().0))
            }
            _ => stopped_by_program(),
        }
    }

    fn publish(&self, status: Status) {
        self.status.send_if_modified(|known| std::mem::replace(known, status) != *known);
    }
}

/// The longest time for which a status can miss a lost connection.
const STATUS_REFRESH: std::time::Duration = std::time::Duration::from_secs(1);

impl<S: StateMachine> Running<S> {
    fn status(&self) -> Status {
        let state = self.handle.state().borrow().clone();
        let stall = self.handle.stall().borrow().clone();
        let is_connected = |id| self.transport.active_since(MemberId(id)).is_some();
        Status::running(self.handle.id().0, &state, stall, &self.handle.roster(), is_connected)
    }
}
