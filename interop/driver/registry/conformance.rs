//! The program `conform`, which checks all claims about a registry once for each line of its input.

use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use serde::Deserialize;

use crate::lab::Process;

/// Timeout for a round: the claims are checked at the same time, each within a minute.
const ROUND_TIME: Duration = Duration::from_secs(120);

#[derive(Debug, PartialEq, Eq)]
pub(super) struct ClaimResult {
    pub(super) family: String,
    pub(super) claim: String,
    /// Why the claim failed, if it did.
    pub(super) failure: Option<String>,
}

/// The running example.
#[derive(Debug)]
pub(super) struct Conformance {
    process: Process,
}

/// A line that the example prints.
#[derive(Debug, Deserialize)]
#[serde(untagged)]
enum Line {
    Claim { claim: String, why: Option<String> },
    Done { done: bool },
}

impl Conformance {
    /// Starts the example with the URLs of a cluster.
    pub(super) fn start(program: &Path, urls: &[String], dir: &Path) -> Result<Self> {
        let mut command = Command::new(program);
        command.args(urls);
        Ok(Self { process: Process::start_with_lines("the client", command, &dir.join("client.log"))? })
    }

    /// Checks all claims once.
    pub(super) fn check(&mut self) -> Result<Vec<ClaimResult>> {
        self.process.write_line("round")?;
        let (deadline, mut results) = (Instant::now() + ROUND_TIME, Vec::new());
        loop {
            let line = self.process.next_line(deadline.saturating_duration_since(Instant::now()))?;
            let line = line.ok_or_else(|| self.process.error("did not check all claims in time"))?;
            match serde_json::from_str(&line) {
                Ok(Line::Claim { claim, why }) => {
                    let (family, claim) = claim.split_once('/').context("a claim without a family")?;
                    let (family, claim) = (family.to_owned(), claim.to_owned());
                    results.push(ClaimResult { family, claim, failure: why });
                }
                Ok(Line::Done { done: true }) => return Ok(results),
                _ => {}
            }
        }
    }
}
