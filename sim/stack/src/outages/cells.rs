//! The outages: what fails, how, for how long, and with which kind of registry.

use std::fmt;
use std::time::Duration;

use Fault::{Disk, Freeze, Kill, Refusal, Reset, Shutdown, Silence};
use Scope::{All, Links, Node, Registry};
use Variant::{Crash, Matches, Plain, RefusedFirst, Staggered, Stop, TwoCrashes, Vanish, VanishFirst};

use crate::plain::{Harm, Setup};

pub(super) const NODES: [&str; 3] = ["one", "two", "three"];
/// The node that a fault of a single node hits, and the first to return from a staggered outage.
pub(super) const VICTIM: usize = 0;
pub(super) const STOPPING: usize = 2;

/// Links hide an interruption of this length.
const HARMLESS_TIME: Duration = Duration::from_millis(500);

const HEAD_START: Duration = Duration::from_secs(2);

/// Durations are in milliseconds. Long cells cost the most, so similar faults share one.
type Row = (Scope, &'static [Fault], Variant, &'static [u64]);

const THREE_NODES: &[Row] = &[
    (Node, &[Reset], Plain, &[1_500, 2_500]),
    (Node, &[Refusal], Plain, &[500, 1_500, 2_500, 8_000]),
    (Node, &[Silence], Plain, &[2_500, 8_000, 30_000]),
    (Node, &[Freeze], Plain, &[1_500, 3_000, 8_000]),
    (Node, &[Disk], Plain, &[2_500, 20_000]),
    (Node, &[Kill], Plain, &[8_000]),
    (Node, &[Refusal, Disk, Kill], Stop, &[2_500]),
    (Node, &[Silence], Stop, &[8_000]),
    (Node, &[Freeze], Stop, &[2_500, 8_000, 20_000]),
    (Links, &[Reset, Refusal, Silence], Plain, &[500, 2_500]),
    (Links, &[Refusal, Silence], Plain, &[20_000]),
    (Links, &[Refusal], Stop, &[1_500]),
    (All, &[Reset, Refusal], Plain, &[1_500]),
    (All, &[Silence, Freeze, Disk], Plain, &[2_500, 8_000]),
    (All, &[Reset, Silence, Freeze], Staggered, &[2_500]),
    (All, &[Refusal], Staggered, &[2_500, 8_000]),
    (All, &[Refusal], Stop, &[1_500]),
    (Registry, &[Refusal, Silence, Disk], Plain, &[2_500, 8_000]),
    (Registry, &[Silence], Staggered, &[8_000, 30_000]),
    (Registry, &[Silence], Stop, &[8_000]),
    (Node, &[Freeze, Kill], Matches, &[25_000]),
    (All, &[Freeze, Kill, Shutdown], Matches, &[25_000]),
    (Node, &[Reset], RefusedFirst, &[8_000]),
    (Registry, &[Silence], Crash, &[9_000]),
    (Registry, &[Refusal], Vanish, &[9_000]),
    (Registry, &[Refusal, Silence], TwoCrashes, &[9_000]),
];

const TWO_NODES: &[Row] = &[
    (Node, &[Reset, Freeze], Plain, &[2_500]),
    (Node, &[Refusal, Silence, Freeze, Kill], Plain, &[8_000]),
    (Links, &[Silence], Plain, &[20_000]),
    (All, &[Silence], Staggered, &[8_000]),
    (Registry, &[Silence], Plain, &[8_000]),
    (Registry, &[Refusal, Silence], Crash, &[4_000, 9_000]),
    (Registry, &[Refusal, Silence], Vanish, &[4_000, 12_000]),
    (Registry, &[Refusal], VanishFirst, &[500, 2_500]),
];

const ONE_NODE: &[Row] =
    &[(All, &[Refusal, Freeze, Disk], Plain, &[8_000]), (Registry, &[Silence], Plain, &[2_500, 8_000])];

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Scope {
    /// One node, with its links and its connections to the registry and the room store.
    Node,
    /// Only that node's links.
    Links,
    /// Same as `Node`, for every node.
    All,
    /// Only the registry, for every node. To them, a frozen registry is a silent one.
    Registry,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Fault {
    /// Connections break, and attempts to link again get no response.
    Reset,
    /// Connections break, and new ones are refused.
    Refusal,
    /// Nothing is closed, and nothing arrives.
    Silence,
    Freeze,
    /// The registry's writes hang if it is the scope. Otherwise the room store hangs.
    Disk,
    /// The process dies. It returns only in a match cell.
    Kill,
    /// Same as `Kill`, but graceful.
    Shutdown,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Variant {
    Plain,
    /// One node returns before the others.
    Staggered,
    /// Another node starts a graceful shutdown just after the fault begins.
    Stop,
    /// The clients play matches with turn deadlines.
    Matches,
    /// The other nodes refuse connections for a moment before they fall silent.
    RefusedFirst,
    /// A process dies as the fault begins, so its port refuses connections. The room store fails with the
    /// registry, as when a zone with a node and the database is lost.
    Crash,
    /// Same as `Crash`, for two processes.
    TwoCrashes,
    /// Same as `Crash`, but the machine dies, so its address falls silent.
    Vanish,
    /// Same as `Vanish`, but the fault begins just before the dead node's lease would expire.
    VanishFirst,
}

/// One cell.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Outage {
    /// Whether the registry is a shared log, whose leases pause in an outage. Otherwise they expire, as in
    /// etcd.
    pub(super) has_log: bool,
    /// The cluster has this many of the first [`NODES`].
    pub(super) node_count: usize,
    pub(super) scope: Scope,
    pub(super) fault: Fault,
    pub(super) variant: Variant,
    /// The time until the last node returns.
    pub(super) time: Duration,
}

impl Outage {
    pub(crate) fn all() -> Vec<Self> {
        [Self::of(3, THREE_NODES), Self::of(2, TWO_NODES), Self::of(1, ONE_NODE)].concat()
    }

    fn of(node_count: usize, rows: &[Row]) -> Vec<Self> {
        let mut cells = Vec::new();
        for &(scope, faults, variant, times) in rows {
            for (fault, has_log) in faults.iter().flat_map(|fault| [(*fault, true), (*fault, false)]) {
                let cell = |ms: &u64| Self {
                    has_log,
                    node_count,
                    scope,
                    fault,
                    variant,
                    time: Duration::from_millis(*ms),
                };
                cells.extend(times.iter().map(cell));
            }
        }

        // The kind of registry matters only if a node loses it. etcd's client retries a refused request until
        // its deadline, which makes that a silence.
        cells.retain(|cell| {
            cell.has_log || (cell.loses_registry(VICTIM) && (cell.scope, cell.fault) != (Registry, Refusal))
        });
        cells
    }

    /// Returns how long the fault lasts for a node: zero if it's spared.
    pub(super) fn time_of(&self, node: usize) -> Duration {
        match self.scope {
            Node | Links if node != VICTIM => Duration::ZERO,
            _ if node == VICTIM && self.variant == Staggered => self.time - HEAD_START,
            _ => self.time,
        }
    }

    pub(super) fn loses_registry(&self, node: usize) -> bool {
        self.scope == Registry || (self.scope != Links && self.fault != Disk && !self.time_of(node).is_zero())
    }

    pub(super) fn cuts_links(&self) -> bool {
        self.scope != Registry && matches!(self.fault, Reset | Refusal | Silence)
    }

    /// Whether a node runs, but reaches neither the registry nor another node.
    pub(super) fn cuts_off(&self, node: usize) -> bool {
        self.cuts_links() && self.loses_registry(node)
    }

    /// Whether a node must conclude that most others are continuing without it.
    pub(super) fn isolates(&self, node: usize) -> bool {
        self.cuts_off(node) && self.node_count > 2 && self.fault != Refusal
    }

    /// How many nodes die with the registry.
    pub(super) const fn death_count(&self) -> usize {
        match self.variant {
            Plain | Staggered | Stop | Matches | RefusedFirst => 0,
            Crash | Vanish | VanishFirst => 1,
            TwoCrashes => 2,
        }
    }

    pub(super) const fn has_silent_death(&self) -> bool {
        matches!(self.variant, Vanish | VanishFirst)
    }

    pub(super) fn stops(&self, node: usize) -> bool {
        self.variant == Stop && node == STOPPING
    }

    pub(super) fn plain_setup(&self, seed: u64) -> Setup {
        let is_harmless = match (self.scope, self.variant) {
            (Links, Plain) => self.time <= HARMLESS_TIME,
            (Registry, Plain) => self.has_log,
            _ => false,
        };
        let harm = if is_harmless { Harm::Stalls } else { Harm::Any };

        // Few cells end a node, so those need more clients for it to have one's room or group.
        let ends_node = self.fault == Kill || self.variant == Stop || self.death_count() > 0;
        Setup { seed, clients_per_role: if ends_node { 2 } else { 1 }, has_group: true, harm }
    }
}

/// For example, `outage/log/node/freeze/stop/8000ms`. A smaller cluster adds its size, as in `/2-node`.
impl fmt::Display for Outage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let registry = if self.has_log { "log" } else { "expiring" };
        let fault = format!("{:?}/{:?}/{:?}", self.scope, self.fault, self.variant).to_lowercase();
        write!(f, "outage/{registry}/{fault}/{}ms", self.time.as_millis())?;
        if self.node_count < NODES.len() {
            write!(f, "/{}-node", self.node_count)?;
        }
        Ok(())
    }
}
