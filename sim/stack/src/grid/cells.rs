//! The grid's columns: layouts, link faults, and the ways in which clients change gates.

use std::fmt;
use std::time::Duration;

use self::Step::{Act, AwaitFault, Gather, LoseClaimer, MissResponse, Move, StallInstalled, Stop, Wait};
use crate::plain::{Harm, Setup};

/// Clients start on the first gate.
pub(super) const GATES: [&str; 3] = ["one", "two", "three"];
pub(super) const BACKEND: &str = "back";

/// How long a direction stalls, in milliseconds. A connection ends after 2 s, and its link after 3 s.
const STALLS: [u64; 4] = [110, 1_500, 2_500, 8_000];

/// What the clients and the gates do from the moment that the link stalls.
const SCRIPTS: [(&str, &[Step]); 10] = [
    ("stay", &[Act, Act]),
    ("move", &[Act, Move("two"), Act, Act]),
    ("late", &[Act, AwaitFault, Move("two"), Act]),
    ("twice", &[Act, Move("two"), Act, Move("three"), Act]),
    ("return", &[Act, Move("two"), Act, Move("one"), Act]),
    ("stop", &[Act, Stop, Act, Wait(300), Act]),
    ("gather", &[Gather, Act, Act, Wait(300), Act]),
    ("frozen", &[Act, StallInstalled, Act, Wait(300), Act]),
    ("split", &[Act, StallInstalled, LoseClaimer, Act, Wait(1_200), Act]),
    ("missed", &[Act, MissResponse, StallInstalled, LoseClaimer, Wait(1_200), Act, Move("one"), Act]),
];

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Step {
    /// Each client's operation runs once.
    Act,
    /// Milliseconds pass.
    Wait(u64),
    /// Time passes until the stall is almost over.
    AwaitFault,
    /// The clients lose their connections, and reconnect to this gate.
    Move(&'static str),
    /// The first gate shuts down, and its clients reconnect to the second.
    Stop,
    /// The clients enter a room on the second gate, which invites them there.
    Gather,
    /// The clients move to the second gate, whose confirmation then stalls for the rest of the script.
    StallInstalled,
    /// The first two gates lose their links for the rest of the script.
    LoseClaimer,
    /// Until their next `Move`, the clients receive nothing on new connections.
    MissResponse,
}

/// One cluster with one stalled direction of a link, and one script.
#[derive(Debug, Clone, Copy)]
pub struct Cell {
    /// Whether all nodes are gates and run all services. Otherwise there is one backend.
    pub(super) is_equal: bool,
    script: &'static str,
    pub(super) steps: &'static [Step],
    /// The sender and the receiver.
    pub(super) link: (&'static str, &'static str),
    pub(super) stall: Duration,
}

impl Cell {
    /// Lists the whole grid.
    #[must_use]
    pub fn all() -> Vec<Self> {
        let mut cells = Vec::new();
        for is_equal in [false, true] {
            // Only a gate can gather its rooms' members.
            for (script, steps) in
                SCRIPTS.into_iter().filter(|(_, steps)| is_equal || !steps.contains(&Gather))
            {
                let nodes = nodes(is_equal, steps);
                let links = nodes.iter().flat_map(|from| nodes.iter().map(move |to| (*from, *to)));
                for link in links.filter(|(from, to)| from != to) {
                    let cell = |stall| Self { is_equal, script, steps, link, stall };
                    cells.extend(STALLS.map(Duration::from_millis).map(cell));
                }
            }
        }
        cells
    }

    pub(super) fn nodes(&self) -> Vec<&'static str> {
        nodes(self.is_equal, self.steps)
    }

    /// Whether the cluster must hide the fault from a client of `server`: no notice, and no failed operation.
    pub(super) fn is_harmless_for(&self, server: &str) -> bool {
        let loses_server = self.steps.contains(&Stop) && server == GATES[0];
        self.stall < Duration::from_millis(500) && !loses_server && !self.steps.contains(&LoseClaimer)
    }

    pub(super) fn plain_setup(&self, seed: u64) -> Setup {
        let harm = if !self.is_harmless_for(BACKEND) {
            Harm::Any
        } else if self.is_equal && self.steps.contains(&Stop) {
            Harm::Stops
        } else {
            Harm::Stalls
        };

        // Few cells must hide a room's move, so those need more clients for the stopping node to host one.
        let clients_per_role = if harm == Harm::Stops { 3 } else { 1 };
        Setup { seed, clients_per_role, has_group: true, harm }
    }
}

fn nodes(is_equal: bool, steps: &[Step]) -> Vec<&'static str> {
    let gates = if is_equal || steps.contains(&Move(GATES[2])) { 3 } else { 2 };
    let backend = if is_equal { None } else { Some(BACKEND) };
    backend.into_iter().chain(GATES.into_iter().take(gates)).collect()
}

/// For example, `equal/return/one-to-three/1500ms`.
impl fmt::Display for Cell {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { is_equal, script, link: (from, to), stall, .. } = self;
        let layout = if *is_equal { "equal" } else { "gates" };
        write!(f, "{layout}/{script}/{from}-to-{to}/{}ms", stall.as_millis())
    }
}
