//! The shutdown cells: each backlog of channels, crossed with each order of a deployment.

use std::fmt;

/// The channels that are older than the matches and the players' own channels.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Backlog {
    /// They have no subscribers, and all of them can move in time.
    Small,
    /// They have no subscribers, and are too many.
    Abandoned,
    /// Each has a subscriber, and they are too many.
    Subscribed,
}

impl Backlog {
    /// If the new nodes start first, each old one has to move only half of them.
    pub(super) const fn channel_count(self) -> usize {
        match self {
            Self::Small => 400,
            Self::Abandoned | Self::Subscribed => 4_500,
        }
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Order {
    /// Each new node starts before an old one stops.
    StartFirst,
    StopFirst,
}

/// One cell.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Shutdown {
    pub(super) backlog: Backlog,
    pub(super) order: Order,
}

impl Shutdown {
    pub(crate) fn all() -> Vec<Self> {
        let mut cells = Vec::new();
        for backlog in [Backlog::Small, Backlog::Abandoned, Backlog::Subscribed] {
            cells.extend([Order::StartFirst, Order::StopFirst].map(|order| Self { backlog, order }));
        }
        cells
    }
}

/// For example, `shutdown/abandoned/stopfirst`.
impl fmt::Display for Shutdown {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&format!("shutdown/{:?}/{:?}", self.backlog, self.order).to_lowercase())
    }
}
