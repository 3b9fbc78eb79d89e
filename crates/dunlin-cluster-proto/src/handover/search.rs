//! Claim redirects: a gate that has handed the session over names the next one.

use dunlin_ids::NodeId;

use super::limits::SEARCH_MAX;

/// Follows a session from gate to gate until one can hand it over.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Search {
    own: NodeId,
    gate: NodeId,
    asked: u8,
}

impl Search {
    /// Starts a search at `gate` on behalf of `own`.
    #[must_use]
    pub const fn new(own: NodeId, gate: NodeId) -> Self {
        Self { own, gate, asked: 1 }
    }

    /// The gate to ask.
    #[must_use]
    pub const fn gate(&self) -> NodeId {
        self.gate
    }

    /// Handles a redirect, and returns whether to follow it. The searching gate doesn't ask itself, since it
    /// knows its own sessions, and the number of hops is limited.
    pub fn handle_moved(&mut self, to: NodeId) -> bool {
        if to == self.own || self.asked >= SEARCH_MAX {
            return false;
        }
        self.gate = to;
        self.asked += 1;
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_search_ends_after_three_gates_and_at_the_searching_one() {
        let mut search = Search::new(NodeId(9), NodeId(1));
        assert!(search.handle_moved(NodeId(2)) && search.handle_moved(NodeId(3)));
        assert!(!search.handle_moved(NodeId(4)));
        assert_eq!(search.gate(), NodeId(3));
        assert!(!Search::new(NodeId(9), NodeId(1)).handle_moved(NodeId(9)));
    }
}
