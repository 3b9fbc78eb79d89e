//! The overload cells: each kind of overload, crossed with each change to the nodes and each kind of room.

use std::fmt;
use std::time::Duration;

/// A link outlasts two pauses of this length, one at each end.
const HARMLESS_PAUSE: Duration = Duration::from_millis(800);

/// What is wrong with all nodes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Strain {
    /// A room takes this long to start after a move or a load.
    SlowRooms(Duration),
    /// A node runs in short slices, with random pauses of up to this length. Its rooms take as long to start.
    Starved(Duration),
    /// A node has no CPU for new rooms.
    CpuFull,
    /// A node has no memory for new or saved rooms.
    MemoryFull,
    /// A node can run this many matches at their full rate, and far more are waiting.
    Crowd { capacity: usize },
}

const STRAINS: [Strain; 8] = [
    Strain::SlowRooms(Duration::from_millis(1_500)),
    Strain::SlowRooms(Duration::from_secs(4)),
    Strain::SlowRooms(Duration::from_secs(8)),
    Strain::Starved(Duration::from_millis(300)),
    Strain::Starved(HARMLESS_PAUSE),
    Strain::Starved(Duration::from_secs(4)),
    Strain::CpuFull,
    Strain::MemoryFull,
];

/// What happens to the nodes during the overload.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Change {
    /// A deployment starts each new node before it stops an old one.
    StartFirst,
    StopFirst,
    /// One node crashes, and isn't replaced.
    Crash,
    /// Two nodes crash in turn, and each match has a player who is offline through both crashes.
    TwoCrashes,
    /// One node crashes, and is replaced once the others have taken over its matches.
    Replacement,
    /// The nodes stay as they are.
    Nothing,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Matches {
    /// There is no store.
    Memory,
    Saved,
}

/// One cell.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Overload {
    pub(super) strain: Strain,
    pub(super) change: Change,
    pub(super) matches: Matches,
}

impl Overload {
    pub(crate) fn all() -> Vec<Self> {
        let mut cells = Vec::new();
        for strain in STRAINS {
            let cell = |change, matches| Self { strain, change, matches };
            for change in [Change::StartFirst, Change::StopFirst] {
                cells.extend([Matches::Memory, Matches::Saved].map(|matches| cell(change, matches)));
            }
            cells.extend([Change::Crash, Change::TwoCrashes].map(|change| cell(change, Matches::Saved)));
        }

        for strain in [6, 25].map(|capacity| Strain::Crowd { capacity }) {
            for change in [Change::Nothing, Change::Replacement] {
                cells.push(Self { strain, change, matches: Matches::Saved });
            }
        }
        cells
    }

    /// Whether all moves and sessions must survive.
    pub(super) fn is_lossless(&self) -> bool {
        let loses_links = matches!(self.strain, Strain::Starved(pause) if pause > HARMLESS_PAUSE);
        !loses_links && matches!(self.change, Change::StartFirst | Change::StopFirst)
    }
}

/// For example, `overload/starved-300ms/stopfirst/saved`.
impl fmt::Display for Overload {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let strain = match self.strain {
            Strain::SlowRooms(time) => format!("slow-{}ms", time.as_millis()),
            Strain::Starved(pause) => format!("starved-{}ms", pause.as_millis()),
            Strain::CpuFull => "full-cpu".to_owned(),
            Strain::MemoryFull => "full-memory".to_owned(),
            Strain::Crowd { capacity } => format!("crowd-{capacity}"),
        };
        f.write_str(&format!("overload/{strain}/{:?}/{:?}", self.change, self.matches).to_lowercase())
    }
}
