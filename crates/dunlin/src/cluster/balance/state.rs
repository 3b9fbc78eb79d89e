//! A node's balancing state and its reason, as shown in logs, metrics and `dunlin balance`.

use metrics::gauge;
use serde::{Deserialize, Serialize};

use crate::cluster::mesh::Mesh;

/// A kind of load. Each kind is balanced separately.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Kind {
    Sessions,
    Rooms,
    /// Rooms whose service declares its own category.
    Category(&'static str),
}

impl Kind {
    pub(super) fn of(mesh: &Mesh, service: &str) -> Self {
        let category = mesh.router.parts().rooms.get(service).map(|rooms| rooms.table().options.category);
        match category {
            Some(name) if name != Self::Rooms.name() => Self::Category(name),
            _ => Self::Rooms,
        }
    }

    pub(super) const fn name(self) -> &'static str {
        match self {
            Self::Sessions => "sessions",
            Self::Rooms => "rooms",
            Self::Category(name) => name,
        }
    }
}

/// The outcome of a round. If one kind has several pools, operators see the greatest state.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum State {
    Off,
    Even,
    Checking,
    Rollout,
    Mixed,
    Unfit,
    Unreachable,
    Immovable,
    Overloaded,
    SlowRoom,
    Stalled,
    Moving,
}

impl State {
    const fn texts(self) -> (&'static str, &'static str) {
        match self {
            Self::Off => ("off", "`cluster.balance` is off"),
            Self::Even => ("even", "the node has no more than its share"),
            Self::Checking => ("checking", "the node is about to compare its load"),
            Self::Rollout => ("rollout", "a node is starting or stopping, or was in the last 30 s"),
            Self::Mixed => (
                "mixed",
                "nodes differ in their label `version` or their settings for clients, or some run Go's nano",
            ),
            Self::Unfit => ("unfit", "the node has a fault; `dunlin nodes` shows it"),
            Self::Unreachable => ("unreachable", "another node does not report its load; check the links"),
            Self::Immovable => ("immovable", "the node has too many, but none of them can move unnoticed"),
            Self::Overloaded => ("overloaded", "no other node has space for this node's rooms; add a node"),
            Self::SlowRoom => ("slow_room", "a slow room holds up the node, so other rooms avoid it"),
            Self::Stalled => (
                "stalled",
                "moves do not reach the emptier nodes; check the load balancer, or the log for rooms that stay",
            ),
            Self::Moving => ("moving", "the node has more than its share, and gives some to other nodes"),
        }
    }

    /// Logs a state change and updates the gauge. Does neither on a node that has never balanced.
    pub(super) fn report(self, before: Option<Self>, kind: Kind, count: usize) {
        if before.unwrap_or(Self::Off) == self {
            return;
        }

        let kind = kind.name();
        let (state, reason) = self.texts();
        if let Some(before) = before {
            gauge!("dunlin_balance_state", "kind" => kind, "state" => before.texts().0).set(0.0);
        }
        gauge!("dunlin_balance_state", "kind" => kind, "state" => state).set(1.0);

        match self {
            Self::Moving => tracing::info!(kind, count, "rebalancing the load"),
            Self::Even => tracing::info!(kind, count, "this node has no more than its share of the load"),
            Self::Unreachable | Self::Overloaded | Self::Stalled => {
                tracing::warn!(kind, count, state, reason, "cannot rebalance the load");
            }
            // Load that can't move, such as Pusher clients, is no fault.
            Self::Off
            | Self::Checking
            | Self::Rollout
            | Self::Mixed
            | Self::Unfit
            | Self::Immovable
            | Self::SlowRoom => {
                tracing::info!(kind, count, state, reason, "not rebalancing the load");
            }
        }
    }
}

/// How much of one kind of load a node carries, and what it is doing to balance it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct LoadShare {
    /// `sessions`, `rooms` (those that can move), or a [category](crate::service::RoomMount::category) such
    /// as `channels`.
    pub kind: String,
    /// The number of sessions or rooms of this kind on the node.
    pub count: usize,
    /// `even`, `checking`, `moving`, or the reason why nothing moves: `off`, `rollout`, `mixed`, `unfit`
    /// (unhealthy), `unreachable`, `immovable`, `overloaded`, `slow_room` or `stalled`. Later versions may
    /// add states.
    pub state: String,
    /// A human-readable explanation of the state.
    pub reason: String,
}

impl LoadShare {
    pub(super) fn new(kind: Kind, count: usize, state: State) -> Self {
        let (state, reason) = state.texts();
        Self { kind: kind.name().to_owned(), count, state: state.to_owned(), reason: reason.to_owned() }
    }

    /// Describes the rooms of a node that the named slow rooms hold up.
    pub(super) fn held_up(count: usize, names: &[String]) -> Self {
        let share = Self::new(Kind::Rooms, count, State::SlowRoom);
        Self { reason: format!("{}: {}", share.reason, names.join(", ")), ..share }
    }
}
