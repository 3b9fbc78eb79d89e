//! The members' URLs. Raft knows only IDs, so the URLs are replicated along with the state machine.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Result, ensure};
use dunlin_rafthttp::PeerUrls;
use dunlin_rafthttp::raftpb::{ConfChangeSingle, ConfChangeType};
use serde::{Deserialize, Serialize};

/// The start of every member's URL. A transport with TLS needs `https://`.
pub(super) const URL_PREFIX: &str = "http://";

#[derive(Default, Serialize, Deserialize)]
pub(super) struct Members {
    pub(super) urls: BTreeMap<u64, String>,
    /// IDs that must never be used again.
    pub(super) removed: BTreeSet<u64>,
}

impl Members {
    /// Checks a change. Repeating one is allowed, because clients retry.
    pub(super) fn check(&self, change: &Change) -> Result<()> {
        match change {
            Change::Add { id, url } => {
                ensure!(!self.removed.contains(id), "member {id} was removed; use a new ID");
                for (other_id, other_url) in &self.urls {
                    ensure!((other_id == id) == (other_url == url), "member {other_id} is at {other_url}");
                }
            }
            Change::Remove { id } => {
                ensure!(self.urls.contains_key(id) || self.removed.contains(id), "member {id} is unknown");
            }
        }
        Ok(())
    }

    pub(super) fn apply(&mut self, change: Change) {
        match change {
            Change::Add { id, url } => {
                self.urls.insert(id, url);
            }
            Change::Remove { id } => {
                self.urls.remove(&id);
                self.removed.insert(id);
            }
        }
    }
}

#[derive(Serialize, Deserialize)]
pub(super) enum Change {
    Add { id: u64, url: String },
    Remove { id: u64 },
}

impl Change {
    /// Returns the part of the change that Raft understands.
    pub(super) fn step(&self) -> ConfChangeSingle {
        let (change_type, id) = match self {
            Self::Add { id, .. } => (ConfChangeType::AddNode, id),
            Self::Remove { id } => (ConfChangeType::RemoveNode, id),
        };
        ConfChangeSingle { change_type: change_type.into(), node_id: *id }
    }
}

/// Validates a member's URL. If an invalid one reached the log, it would stop every member.
pub(super) fn parse_url(url: &str) -> Result<String> {
    ensure!(url.starts_with(URL_PREFIX), "a member's URL must start with {URL_PREFIX}");
    PeerUrls::new([url])?;
    Ok(url.to_owned())
}
