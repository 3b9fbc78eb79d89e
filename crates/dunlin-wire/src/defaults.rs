//! [`Defaults`]: the switch that turns on a release's recommended behavior, in servers and clients.
//!
//! This file only lists and orders the releases. What each one changes is in the `compat.rs` of each crate.

use std::fmt;
use std::str::FromStr;

/// The behavior that a release recommends.
///
/// An upgrade never changes what your program does, so better defaults are opt-in. A release includes the
/// defaults of the releases before it, and its list never changes. Each option that you set yourself
/// overrides its default. The manual lists them in `docs/reference/defaults.md`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[non_exhaustive]
pub enum Defaults {
    /// Clients keep their sessions through disconnects and deployments, nodes rebalance, and access rules are
    /// strict.
    V0_1_4,
    /// Clients discard a previous user's calls, the server's own calls bypass layers, a full node rejects new
    /// rooms, and handlers' tasks outlive the node. The rules for removals, pages and scripts are stricter.
    V0_1_5,
    /// Clients drop a previous session's pushes once the next session has started.
    V0_1_6,
}

impl Defaults {
    /// The newest release, for examples, benchmarks and tests.
    ///
    /// Its meaning changes when you upgrade dunlin. In a program that must keep its behavior, name a release.
    pub const NEWEST: Self = *Self::ALL.last().expect("the list has a release");

    /// All releases that this version supports, from the oldest to the newest.
    pub const ALL: &[Self] = &[Self::V0_1_4, Self::V0_1_5, Self::V0_1_6];

    /// Returns the release's number, such as `"0.1.4"`.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::V0_1_4 => "0.1.4",
            Self::V0_1_5 => "0.1.5",
            Self::V0_1_6 => "0.1.6",
        }
    }
}

/// The text doesn't name a release that has [`Defaults`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("unknown release; this version of dunlin supports {}", supported_releases())]
#[non_exhaustive]
pub struct UnknownDefaults;

fn supported_releases() -> String {
    let older = Defaults::ALL.iter().filter(|release| **release != Defaults::NEWEST);
    let older: Vec<String> = older.map(|release| format!("\"{release}\"")).collect();
    format!("{} and \"{}\"", older.join(", "), Defaults::NEWEST)
}

impl fmt::Display for Defaults {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

impl FromStr for Defaults {
    type Err = UnknownDefaults;

    fn from_str(text: &str) -> Result<Self, UnknownDefaults> {
        Self::ALL.iter().copied().find(|release| release.as_str() == text).ok_or(UnknownDefaults)
    }
}

impl serde::Serialize for Defaults {
    fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}
