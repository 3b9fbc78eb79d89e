//! [`Defaults`]: the switch that turns on a release's recommended behavior, in servers and clients.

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
    /// Clients keep their sessions through disconnects and deployments, and access rules are strict.
    V0_1_4,
    /// One of only two nodes keeps serving when it loses both the other and the registry.
    V0_1_5,
}

/// The text doesn't name a release that has [`Defaults`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("unknown release; this version of dunlin supports \"0.1.4\" and \"0.1.5\"")]
#[non_exhaustive]
pub struct UnknownDefaults;

impl fmt::Display for Defaults {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::V0_1_4 => "0.1.4",
            Self::V0_1_5 => "0.1.5",
        })
    }
}

impl FromStr for Defaults {
    type Err = UnknownDefaults;

    fn from_str(release: &str) -> Result<Self, UnknownDefaults> {
        match release {
            "0.1.4" => Ok(Self::V0_1_4),
            "0.1.5" => Ok(Self::V0_1_5),
            _ => Err(UnknownDefaults),
        }
    }
}

impl serde::Serialize for Defaults {
    fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}
