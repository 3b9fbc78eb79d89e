//! Starts and stops the three nodes of the demo, and reads their state.
//!
//! A node keeps its name, ports and directory when it restarts; everything else is new.

use std::io;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use dunlin::service::{MeterLayer, RateLimit};
use dunlin::{
    App, ClusterConfig, Node, OriginPolicy, Resume, SendQueue, StartError, Timing, VoterConfig, WhenFull,
};
use dunlin_admin::Admin;
use dunlin_rafthttp::{MemberId, Transport};
use dunlin_registry::State as Voter;
use parking_lot::{Mutex, MutexGuard};

use crate::checker::Incarnation;
use crate::messages::{LinkPhase, Phase};
use crate::network::CutNetwork;

/// Names of the nodes.
pub(crate) const NAMES: [&str; 3] = ["n1", "n2", "n3"];

/// Short timeouts, so that faults become visible quickly.
const TIMING: Timing = Timing {
    heartbeat: Duration::from_millis(300),
    silence_max: Duration::from_millis(1_500),
    comeback: Duration::from_secs(1),
    // Outlasts a cut link, because a voter that can't reach the leader cannot renew its lease.
    lease_ttl: Duration::from_secs(15),
    join_timeout: Duration::from_secs(30),
};

/// How long a tadpole remains after its page is reloaded or closed.
const GRACE: Duration = Duration::from_secs(8);

/// Per-client rate limit in calls per second. A page sends far fewer.
const CALLS_PER_SECOND_MAX: u32 = 60;

/// The nodes, and what they share.
pub(crate) struct Nodes {
    network: CutNetwork,
    dir: PathBuf,
    origin: OriginPolicy,
    /// The cluster page, unless it could not start.
    admin: Option<Admin>,
    slots: Vec<Slot>,
}

/// A node, which may be down.
struct Slot {
    client_addr: SocketAddr,
    cluster_addr: String,
    state: Mutex<SlotState>,
}

struct SlotState {
    phase: Phase,
    incarnation: Incarnation,
    node: Option<Arc<Node>>,
}

impl Nodes {
    /// Creates slots for three nodes with these client addresses.
    ///
    /// # Errors
    ///
    /// Fails if no ports are free for links.
    pub(crate) fn new(
        clients: &[SocketAddr],
        dir: PathBuf,
        origin: OriginPolicy,
        admin: Option<Admin>,
    ) -> io::Result<Self> {
        let network = CutNetwork::default();
        let slot = |(name, client_addr): (&&str, &SocketAddr)| {
            let state = SlotState { phase: Phase::Down, incarnation: 0, node: None };
            let cluster_addr = network.keep_addr(name)?;
            Ok(Slot { client_addr: *client_addr, cluster_addr, state: Mutex::new(state) })
        };
        let slots = NAMES.iter().zip(clients).map(slot).collect::<io::Result<_>>()?;
        Ok(Self { network, dir, origin, admin, slots })
    }

    /// Returns the named node's index.
    pub(crate) fn index_of(&self, name: &str) -> Option<usize> {
        NAMES.iter().position(|known| *known == name)
    }

    /// Address of the cluster page.
    pub(crate) fn admin_addr(&self) -> Option<SocketAddr> {
        self.admin.as_ref().map(Admin::addr)
    }

    /// Returns the client addresses in node order.
    pub(crate) fn client_addrs(&self) -> impl Iterator<Item = SocketAddr> {
        self.slots.iter().map(|slot| slot.client_addr)
    }

    pub(crate) fn phase(&self, index: usize) -> Phase {
        self.lock(index).map_or(Phase::Down, |state| state.phase)
    }

    /// Changes the phase of a node, and returns the node. A node that goes down is removed from its slot.
    pub(crate) fn set_phase(&self, index: usize, phase: Phase) -> Option<Arc<Node>> {
        let mut state = self.lock(index)?;
        state.phase = phase;
        if phase == Phase::Down { state.node.take() } else { state.node.clone() }
    }

    /// Starts the next incarnation of a node, and returns its number.
    pub(crate) fn next_incarnation(&self, index: usize) -> Incarnation {
        self.lock(index).map_or(0, |mut state| {
            // The last digit identifies the node, so that incarnations are unique across nodes.
            state.incarnation += 1;
            state.incarnation * 10 + u32::try_from(index).unwrap_or_default()
        })
    }

    /// The current or last incarnation of a node.
    pub(crate) fn incarnation(&self, index: usize) -> Incarnation {
        self.lock(index).map_or(0, |state| state.incarnation * 10 + u32::try_from(index).unwrap_or_default())
    }

    /// Returns the node if it is running.
    pub(crate) fn node(&self, index: usize) -> Option<Arc<Node>> {
        self.lock(index)?.node.clone()
    }

    /// Starts a node with the services of `app`, from its directory if it ran before. It is up when this
    /// returns.
    ///
    /// # Errors
    ///
    /// [`StartError`].
    ///
    /// # Cancel safety
    ///
    /// Not cancel safe, see [`App::start`].
    pub(crate) async fn start(&self, index: usize, app: App) -> Result<(), StartError> {
        let Some(slot) = self.slots.get(index) else { return Ok(()) };

        let urls: Vec<String> =
            self.slots.iter().map(|slot| format!("http://{}", slot.cluster_addr)).collect();
        let voters = (1..).zip(urls.iter().map(String::as_str));
        let config = ClusterConfig::new(name(index), &slot.cluster_addr)
            .voters(voters)
            .voter(VoterConfig::new(voter_id(index), self.dir.join(name(index))))
            .network(self.network.clone())
            .timing(TIMING);

        let app = limited(app.layer(MeterLayer::new(name(index))), self.origin.clone());
        let app = app.cluster(config).listen(slot.client_addr);
        let node = Arc::new(Box::pin(app.start()).await?);

        if let Some(admin) = &self.admin {
            admin.watch(name(index), &node);
        }
        if let Some(mut state) = self.lock(index) {
            state.phase = Phase::Up;
            state.node = Some(node);
        }

        self.cut_again(index);
        Ok(())
    }

    /// Kills all nodes.
    pub(crate) fn abort(&self) {
        for index in 0..self.slots.len() {
            if let Some(node) = self.set_phase(index, Phase::Down) {
                node.abort();
            }
        }
    }

    /// Cuts the link between two nodes.
    pub(crate) fn cut(&self, (one, other): (usize, usize)) {
        self.network.cut(name(one), name(other));
        for (from, to) in [(one, other), (other, one)] {
            self.with_transport(from, |transport| transport.cut(MemberId(voter_id(to))));
        }
    }

    /// Undoes [`cut`](Self::cut).
    pub(crate) fn restore(&self, (one, other): (usize, usize)) {
        self.network.restore(name(one), name(other));
        for (from, to) in [(one, other), (other, one)] {
            self.with_transport(from, |transport| transport.restore(MemberId(voter_id(to))));
        }
    }

    /// Applies existing cuts to a node that has just started.
    fn cut_again(&self, index: usize) {
        for other in (0..self.slots.len()).filter(|other| *other != index) {
            if self.network.is_cut(name(index), name(other)) {
                self.cut((index, other));
            }
        }
    }

    /// Returns the state and round-trip time of the link between two nodes.
    pub(crate) fn link(&self, one: usize, other: usize) -> (LinkPhase, Option<Duration>) {
        let is_up = self.is_linked(one, other) && self.is_linked(other, one);
        let phase = match is_up {
            _ if self.network.is_cut(name(one), name(other)) => LinkPhase::Cut,
            true => LinkPhase::Up,
            false => LinkPhase::Down,
        };
        let probed = |from, to| {
            let look = self.with_transport(from, |transport| transport.probed(MemberId(voter_id(to))));
            look.flatten().and_then(|look| look.round_trip)
        };
        (phase, probed(one, other).or_else(|| probed(other, one)).filter(|_| phase == LinkPhase::Up))
    }

    /// Whether a node has a working link to another one.
    fn is_linked(&self, from: usize, to: usize) -> bool {
        let linked = |node: &Node| {
            node.with_links(|links| {
                links.peers().iter().any(|peer| peer.is_up() && peer.record().name == name(to))
            })
        };
        self.node(from).and_then(|node| linked(&node)).unwrap_or_default()
    }

    /// The state of a node's voter.
    pub(crate) fn voter(&self, index: usize) -> Option<Voter> {
        self.node(index)?.with_links(|links| Some(links.voter()?.state().borrow().clone()))?
    }

    fn with_transport<R>(&self, index: usize, act: impl FnOnce(&Transport) -> R) -> Option<R> {
        self.node(index)?.with_links(|links| links.voter().map(|voter| act(voter.transport())))?
    }

    fn lock(&self, index: usize) -> Option<MutexGuard<'_, SlotState>> {
        Some(self.slots.get(index)?.state.lock())
    }
}

/// Returns the name of the node at this index.
pub(crate) fn name(index: usize) -> &'static str {
    NAMES.get(index).copied().unwrap_or_default()
}

/// Voter IDs start at 1.
const fn voter_id(index: usize) -> u64 {
    index as u64 + 1
}

/// Configures the limits of a node.
fn limited(app: App, origin: OriginPolicy) -> App {
    app.layer(RateLimit::per_session(CALLS_PER_SECOND_MAX, Duration::from_secs(1))).configure(|gate| {
        gate.shards = 1;
        gate.room_threads_end_with_node = true;
        gate.heartbeat_interval = Duration::from_secs(5);
        gate.request_timeout = Duration::from_secs(5);
        gate.stop_timeout = Duration::from_secs(4);
        // The page connects to the nodes directly, so no load balancer has to notice a shutdown.
        gate.stop_delay = None;
        gate.drain_window = Duration::from_secs(1);
        gate.resume = Some(Resume::default().grace(GRACE));
        // Small, so that the slow client is disconnected soon.
        gate.send_queue =
            SendQueue { bytes_max: 512 * 1024, packets_max: 256, when_full: WhenFull::Disconnect };
        gate.origin = origin;
    })
}
