//! Searches for the bugs of the catalogue: seeds are run with each bug until a checker reports an error.

use std::time::{Duration, Instant};

use crate::bug::Bug;
use crate::world::{Keep, run};

/// Result of the search for a bug.
#[derive(Debug, Clone)]
pub struct Found {
    /// The bug that was built in.
    pub bug: Bug,
    /// Number of seeds that were run.
    pub seeds: u64,
    /// Duration of the search.
    pub took: Duration,
    /// The seed that found the bug, with the checker and its report; `None` when no seed did.
    pub by: Option<(u64, String, String)>,
}

/// Runs seeds with a bug until a checker finds it, at most `seeds_max` of them.
#[must_use]
pub fn find(bug: Bug, from: u64, seeds_max: u64) -> Found {
    let begin = Instant::now();
    let mut seeds = 0;
    for seed in from..from.saturating_add(seeds_max) {
        let report = run(seed, Some(bug), Keep::Nothing);
        seeds += 1;
        let took = begin.elapsed();
        if let Some((checker, text)) = report.wrong {
            return Found { bug, seeds, took, by: Some((seed, checker, text)) };
        }
    }
    Found { bug, seeds, took: begin.elapsed(), by: None }
}
