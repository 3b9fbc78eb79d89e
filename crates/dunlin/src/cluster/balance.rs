//! Load balancing of sessions and rooms: a node with more than its share sheds some to other nodes.
//!
//! There is no coordinator. In each round, a node polls the nodes that could take its load. Rooms move as
//! they do during a shutdown. Clients are asked to reconnect, so the load balancer picks their next gate.
//!
//! - `balance/pool.rs` decides how much a node sheds, and when it gives up.
//! - `balance/relief.rs` plans where an overloaded node's rooms go, and what other nodes reserve for them.
//! - `balance/surge.rs` limits new rooms while a deployment has more nodes than it will keep.
//! - `balance/survey.rs` finds this node's pools, and asks their members for their loads.
//! - `balance/rebalancer.rs` decides whether a round is due, and runs it.
//! - `balance/state.rs` defines the states that operators see.

mod pool;
mod rebalancer;
mod relief;
mod state;
mod surge;
mod survey;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use dunlin_cluster_proto::frame;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tokio::time::Instant;

use self::relief::{Strain, Usage};
pub use self::state::LoadShare;
use self::state::{Kind, State};
use self::surge::Space;
use super::gather::Gathering;
use super::mesh::convert::reply;
use super::mesh::gate_link::GateLink;
use super::mesh::{Mesh, is_gate};
use super::rooms::DistributedRooms;
use super::subsystem::Subsystem;
use crate::error::Result;
use crate::room::{Monitor, Reserve};
use crate::service::Reply;

/// Route that returns a node's [`Load`].
const LOAD: &str = "$balance.load";
/// How long the count of ungathered sessions is cached. Every node requests it in every round.
const COUNT_CACHE_TIME: Duration = Duration::from_millis(500);

/// State that the rebalancer shares with the rest of the node.
pub(super) struct Balance {
    mesh: Arc<Mesh>,
    rooms: Arc<DistributedRooms>,
    gathering: Arc<Gathering>,
    is_on: bool,
    /// Whether this node takes part in [planned relief](relief::plan).
    plans_relief: bool,
    /// Set while this node's planned moves keep failing.
    is_stuck: AtomicBool,
    /// Set while this node may be [replacing](surge) one that is still running.
    is_extra: AtomicBool,
    /// The most lasting hosts that this node has seen lately.
    usual_size: AtomicUsize,
    /// Set by an operator's request, and cleared after the round that handles it.
    is_requested: AtomicBool,
    /// The outcome of the last round.
    states: Mutex<BTreeMap<Kind, State>>,
    /// The cached number of sessions that no room gathers, and when it was counted.
    ungathered: Mutex<Option<(Instant, u32)>>,
}

/// A node's load. The counts are `u32`, so summing them can't overflow.
#[derive(Default, Serialize, Deserialize)]
struct Load {
    sessions: u32,
    /// The route dictionary's fingerprint, or `None` if sessions can't be resumed. A session moves
    /// transparently only between gates with the same value.
    resumes: Option<u64>,
    /// Room count per service, for services whose rooms can move.
    rooms: BTreeMap<String, u32>,
    /// Those of these rooms that wait for slow ones.
    #[serde(default)]
    held_up: BTreeMap<String, u32>,
    /// `None` for a node that takes rooms even when it is full.
    strain: Option<Strain>,
    /// `None` for a node that doesn't plan relief.
    usage: Option<Usage>,
    /// Likewise.
    space: Option<Space>,
}

impl Balance {
    pub(super) fn new(
        mesh: Arc<Mesh>,
        rooms: Arc<DistributedRooms>,
        gathering: Arc<Gathering>,
        is_on: bool,
    ) -> Self {
        let plans_relief = is_on && mesh.app.upgrade().is_some_and(|app| app.gate.rejects_when_full);
        let balance = Self {
            mesh,
            rooms,
            gathering,
            is_on,
            plans_relief,
            is_stuck: AtomicBool::new(false),
            is_extra: AtomicBool::new(true),
            usual_size: AtomicUsize::new(0),
            is_requested: AtomicBool::new(false),
            states: Mutex::default(),
            ungathered: Mutex::default(),
        };

        // Waiting players would otherwise fill the node before its first round.
        if plans_relief {
            balance.monitor().set_reserve(Reserve::Unknown);
        }
        balance
    }

    pub(super) fn request(&self) {
        self.is_requested.store(true, Ordering::Relaxed);
    }

    /// Reports each kind of load to an operator, with this node's balancing state.
    pub(super) fn load_shares(&self) -> Vec<LoadShare> {
        let is_requested = self.is_requested.load(Ordering::Relaxed);
        let state = |kind| if is_requested { None } else { self.states.lock().get(&kind).copied() };
        let slow = self.mesh.router.parts().rooms.slow_room_names();

        let share = |(kind, count)| match kind {
            Kind::Rooms if !slow.is_empty() => LoadShare::held_up(count, &slow),
            _ => LoadShare::new(kind, count, state(kind).unwrap_or(State::Checking)),
        };
        counts(&self.mesh).into_iter().map(share).collect()
    }

    /// The load that nodes compare. It excludes gathered sessions, because those follow their rooms.
    fn compared_load(&self) -> Load {
        let mut load = Load { usage: self.usage(), space: self.space(), ..load(&self.mesh) };
        if self.gathering.services().is_empty() {
            return load;
        }

        let cached = *self.ungathered.lock();
        if let Some((at, sessions)) = cached
            && at.elapsed() < COUNT_CACHE_TIME
        {
            return Load { sessions, ..load };
        }

        load.sessions =
            load.sessions.saturating_sub(self.gathering.count_gathered().try_into().unwrap_or(u32::MAX));
        *self.ungathered.lock() = Some((Instant::now(), load.sessions));
        load
    }

    fn usage(&self) -> Option<Usage> {
        if !self.plans_relief {
            return None;
        }

        let utilization = if strain(&self.mesh) == Some(Strain::HeldUp) {
            let counts = self.mesh.router.parts().rooms.held_up_counts();
            self.monitor().room_share() * counts.into_values().map(f64::from).sum::<f64>()
        } else {
            self.monitor().utilization().total
        };
        Some(Usage {
            utilization,
            cores: self.monitor().cores(),
            is_stuck: self.is_stuck.load(Ordering::Relaxed),
        })
    }

    fn space(&self) -> Option<Space> {
        if !self.plans_relief {
            return None;
        }
        Some(Space {
            fill: self.monitor().fill(),
            is_extra: self.is_extra.load(Ordering::Relaxed),
            usual_size: self.usual_size.load(Ordering::Relaxed),
        })
    }

    fn monitor(&self) -> &Monitor {
        &self.mesh.router.parts().rooms.monitor
    }
}

fn load(mesh: &Mesh) -> Load {
    let Some(app) = mesh.app.upgrade() else { return Load::default() };
    let services = mesh.router.parts().rooms.services(|service| service.may_move());
    let rooms = services.iter().map(|(name, service)| (name.to_string(), service.count().try_into()));
    let sessions = app.stats.sessions_opened.get().saturating_sub(app.stats.sessions_closed.get());
    Load {
        sessions: sessions.try_into().unwrap_or(u32::MAX),
        resumes: app.gate.resume.map(|_| app.dictionary_fingerprint),
        rooms: rooms.map(|(name, count)| (name, count.unwrap_or(u32::MAX))).collect(),
        held_up: mesh.router.parts().rooms.held_up_counts(),
        strain: strain(mesh),
        usage: None,
        space: None,
    }
}

fn strain(mesh: &Mesh) -> Option<Strain> {
    if !mesh.app.upgrade()?.gate.rejects_when_full {
        return None;
    }

    let rooms = &mesh.router.parts().rooms;
    let strain = Strain::of(rooms.monitor.utilization());
    if !rooms.monitor.is_held_up() {
        return Some(strain);
    }

    // If all of a game's rooms are slow, they are ordinary load, and too many of them must spread.
    let has_too_many = strain == Strain::Overloaded && rooms.held_up_counts().is_empty();
    Some(if has_too_many { Strain::Overloaded } else { Strain::HeldUp })
}

fn counts(mesh: &Mesh) -> BTreeMap<Kind, usize> {
    let load = load(mesh);
    let mut counts = BTreeMap::new();
    let sessions = if is_gate(&mesh.record) { Some((Kind::Sessions, load.sessions)) } else { None };
    let rooms = load.rooms.iter().map(|(service, count)| (Kind::of(mesh, service), *count));
    for (kind, count) in rooms.chain(sessions) {
        *counts.entry(kind).or_default() += usize::try_from(count).unwrap_or_default();
    }
    counts
}

impl Subsystem for Arc<Balance> {
    fn begin(&self) {
        self.mesh.links.spawn(rebalancer::run(self.clone()));
    }

    fn respond_at_once(&self, _: &Arc<GateLink>, call: &frame::Call) -> Option<Result<Reply>> {
        // Only nodes may call this route.
        if call.route == LOAD && call.is_from_server() { Some(reply(&self.compared_load())) } else { None }
    }
}
