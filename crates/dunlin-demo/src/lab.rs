//! Injects faults into the cluster: kills, cuts and drains. All nodes share the lab as their state.
//!
//! Its tasks run on the demo's runtime, since a handler's runtime stops with its node. Every fault ends after
//! a few seconds, and only one of each kind runs at a time.

use std::net::SocketAddr;
use std::sync::{Arc, Weak};
use std::time::Duration;

use anyhow::Context;
use dunlin::{App, Error, Node, Result};
use dunlin_net::connectable;
use parking_lot::Mutex;
use tokio::runtime::Handle;
use tokio::sync::oneshot;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout};

use crate::events::{Action, Events, UnderWay};
use crate::ledger::{SharedChecker, serve_ledger};
use crate::messages::Phase;
use crate::nodes::{NAMES, Nodes, name};
use crate::pages::serve_pages;
use crate::pond::serve_pond;
use crate::routes::LabRoutes;
use crate::slow_client::SlowClient;
use crate::snapshot::Watchers;

/// How long a killed or drained node stays down.
const AWAY: Duration = Duration::from_secs(6);

/// How long a link stays cut, unless it is restored early.
const CUT: Duration = Duration::from_secs(8);

/// Delay before stopping a node, so that it can still respond to the request.
const LAST_WORDS: Duration = Duration::from_millis(150);

/// Pause between attempts to start a node, whose port or directory may still be in use.
const START_PAUSE: Duration = Duration::from_millis(400);

/// The nodes of the demo, and the faults in progress.
pub(crate) struct Lab {
    this: Weak<Self>,
    pub(crate) nodes: Nodes,
    pub(crate) checker: SharedChecker,
    pub(crate) events: Events,
    pub(crate) watchers: Watchers,
    runtime: Handle,
    tasks: Mutex<JoinSet<()>>,
    /// Ends the cut in progress, if there is one.
    restoring: Mutex<Option<oneshot::Sender<()>>>,
}

impl Lab {
    /// Creates a lab for nodes that are not started yet. Its tasks run on the current runtime.
    pub(crate) fn new(nodes: Nodes) -> Arc<Self> {
        Arc::new_cyclic(|this| Self {
            this: this.clone(),
            nodes,
            checker: SharedChecker::default(),
            events: Events::new(Instant::now()),
            watchers: Watchers::default(),
            runtime: Handle::current(),
            tasks: Mutex::default(),
            restoring: Mutex::default(),
        })
    }

    /// Starts a node.
    ///
    /// # Errors
    ///
    /// [`dunlin::StartError`].
    ///
    /// # Cancel safety
    ///
    /// Not cancel safe, see [`App::start`].
    pub(crate) async fn start(self: &Arc<Self>, index: usize) -> std::result::Result<(), dunlin::StartError> {
        self.nodes.set_phase(index, Phase::Starting);
        let incarnation = self.nodes.next_incarnation(index);
        let name = name(index);
        let app = serve_pages(App::new(), self.nodes.client_addrs());
        let app = serve_ledger(app, name, incarnation, &self.checker);
        let app = serve_pond(app, name).service_as("Lab", LabRoutes).state(self.clone());
        self.nodes.start(index, app).await?;
        self.drain_on_request(index, name);
        Ok(())
    }

    /// Drains the node when the cluster page or `dunlin drain` requests it.
    fn drain_on_request(self: &Arc<Self>, index: usize, name: &'static str) {
        let Some(node) = self.nodes.node(index) else { return };
        let lab = self.this.clone();
        let waiting = async move {
            node.stop_asked().await;
            drop(node);
            if let Some(lab) = lab.upgrade() {
                // This fails if the lab itself has stopped the node.
                lab.drain(name).ok();
            }
        };
        self.tasks.lock().spawn_on(waiting, &self.runtime);
    }

    /// Stops everything immediately.
    pub(crate) fn end(&self) {
        self.tasks.lock().abort_all();
        self.nodes.abort();
    }

    /// The leader and its term.
    pub(crate) fn leader(&self) -> Option<(usize, u64)> {
        let leads = |index| {
            let voter = self.nodes.voter(index)?;
            (voter.leader == index as u64 + 1).then_some((index, voter.term))
        };
        (0..NAMES.len()).filter_map(leads).max_by_key(|(_, term)| *term)
    }

    /// Kills the leader, simulating a crash. It restarts after a few seconds.
    ///
    /// # Errors
    ///
    /// Code 409 if a killed node is still down, 503 without a leader.
    pub(crate) fn kill_leader(&self) -> Result<String> {
        let under_way = self.events.begin(Action::KillLeader)?;
        let (index, term) =
            self.leader().ok_or_else(|| Error::unavailable("there is no leader right now"))?;
        let message = self.events.add(format!("killed {}, the leader of term {term}", name(index)));
        self.act(under_way, move |lab| async move {
            sleep(LAST_WORDS).await;
            lab.kill(index);
            sleep(AWAY).await;
            lab.restart(index).await;
        });
        Ok(message)
    }

    fn kill(&self, index: usize) {
        if let Some(node) = self.nodes.set_phase(index, Phase::Down) {
            node.abort();
        }
        self.checker.lock().handle_node_gone(Instant::now(), self.nodes.incarnation(index));
    }

    /// Drains a node as a deployment would: it asks its clients to reconnect and finishes its requests. It
    /// restarts after a few seconds.
    ///
    /// # Errors
    ///
    /// Code 404 for an unknown node, 409 if it is not up or if another one is draining.
    pub(crate) fn drain(&self, node: &str) -> Result<String> {
        let index = self.find(node)?;
        let under_way = self.events.begin(Action::Drain)?;
        if self.nodes.phase(index) != Phase::Up {
            return Err(Error::conflict("this node is not up"));
        }

        let stopping = self.nodes.set_phase(index, Phase::Draining);
        let message = self
            .events
            .add(format!("{node} is draining: it accepts no new clients and finishes its requests"));

        self.act(under_way, move |lab| async move {
            sleep(LAST_WORDS).await;
            if let Some(stopping) = stopping {
                lab.stop(index, &stopping).await;
            }
            sleep(AWAY).await;
            lab.restart(index).await;
        });
        Ok(message)
    }

    async fn stop(&self, index: usize, node: &Node) {
        let is_clean = node.stop().await.is_clean;
        drop(self.nodes.set_phase(index, Phase::Down));
        self.checker.lock().handle_node_gone(Instant::now(), self.nodes.incarnation(index));
        let how = if is_clean { "nothing was cut short" } else { "some work did not finish in time" };
        self.events.add(format!("{} has stopped; {how}", name(index)));
    }

    /// Restarts a node from its directory, retrying until it succeeds.
    async fn restart(self: Arc<Self>, index: usize) {
        while let Err(error) = self.start(index).await {
            tracing::info!(node = name(index), %error, "cannot start the node yet");
            sleep(START_PAUSE).await;
        }
        self.events.add(format!("{} has restarted from its log", name(index)));
    }

    /// Cuts the link between two nodes for a few seconds, or until [`restore`](Self::restore) is called.
    ///
    /// # Errors
    ///
    /// Code 404 for an unknown node, 409 if a link is already cut.
    pub(crate) fn cut(&self, one: &str, other: &str) -> Result<String> {
        let link = (self.find(one)?, self.find(other)?);
        if link.0 == link.1 {
            return Err(Error::bad_request("choose two different nodes"));
        }
        let under_way = self.events.begin(Action::CutLink)?;

        self.nodes.cut(link);
        let message = self.events.add(format!("cut the link between {one} and {other}"));

        let one = one.to_owned();
        let other = other.to_owned();
        let (restore, restored) = oneshot::channel();
        *self.restoring.lock() = Some(restore);
        self.act(under_way, move |lab| async move {
            // A timeout means that no request has restored the link.
            timeout(CUT, restored).await.ok();
            drop(lab.restoring.lock().take());
            lab.nodes.restore(link);
            lab.events.add(format!("restored the link between {one} and {other}"));
        });
        Ok(message)
    }

    /// Restores the cut link.
    ///
    /// # Errors
    ///
    /// Code 409 if no link is cut.
    pub(crate) fn restore(&self) -> Result<String> {
        let restore = self.restoring.lock().take().ok_or_else(|| Error::conflict("no link is cut"))?;
        // An error means that the cut has expired, which also restores the link.
        restore.send(()).ok();
        Ok("restored the link".to_owned())
    }

    /// Connects a client that stops reading, until its node disconnects it.
    ///
    /// # Errors
    ///
    /// Code 409 if there is already a slow client, 503 if no node is up.
    pub(crate) fn slow_client(&self) -> Result<String> {
        let under_way = self.events.begin(Action::SlowClient)?;
        let index = self.some_node().ok_or_else(|| Error::unavailable("no node is up"))?;
        let message = self.events.add(format!("a client of {} stopped reading", name(index)));
        self.act(under_way, move |lab| async move {
            if let Err(error) = lab.be_slow(index).await {
                // Another fault may have stopped its node.
                lab.events.add(format!("the slow client test on {} failed: {error:#}", name(index)));
            }
        });
        Ok(message)
    }

    async fn be_slow(&self, index: usize) -> anyhow::Result<()> {
        let (took, flooded) =
            SlowClient::enter(self.gate(index)?).await?.stop_reading(&self.watchers).await?;
        let took = took.as_secs_f64();
        let mib = flooded as f64 / f64::from(1 << 20);
        let name = name(index);
        self.events.add(format!("{name} disconnected the slow client after {took:.1} s and {mib:.1} MiB"));
        let back = self.some_node().context("no node is up")?;
        SlowClient::enter(self.gate(back)?).await?.swim_on().await;
        Ok(())
    }

    /// Returns a node's client address.
    fn gate(&self, index: usize) -> anyhow::Result<SocketAddr> {
        self.nodes.client_addrs().nth(index).map(connectable).context("unknown node")
    }

    /// A random node that is up.
    fn some_node(&self) -> Option<usize> {
        let up = (0..NAMES.len()).filter(|index| self.nodes.phase(*index) == Phase::Up);
        fastrand::choice(up.collect::<Vec<_>>())
    }

    /// Runs an action on the lab's runtime, and marks it as in progress until it completes.
    fn act<F>(&self, under_way: UnderWay, action: impl FnOnce(Arc<Self>) -> F)
    where
        F: Future<Output = ()> + Send + 'static,
    {
        let Some(lab) = self.this.upgrade() else { return };
        let action = action(lab);
        let mut tasks = self.tasks.lock();
        while tasks.try_join_next().is_some() {}
        let task = async move {
            action.await;
            drop(under_way);
        };
        tasks.spawn_on(task, &self.runtime);
    }

    fn find(&self, node: &str) -> Result<usize> {
        self.nodes.index_of(node).ok_or_else(|| Error::not_found("unknown node"))
    }
}
