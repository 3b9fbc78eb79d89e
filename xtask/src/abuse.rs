//! `cargo xtask abuse`: runs the test that attacks a gate with default settings, and lets it write
//! `THREAT_MODEL.md`.

use anyhow::{Context, Result, ensure};

use crate::lab::cargo;

/// Runs the attacks, which take half a minute.
///
/// # Errors
///
/// When an attack succeeds, or the test does not build.
pub(crate) fn run() -> Result<()> {
    let mut cargo = cargo()?;
    cargo
        .args(["test", "--package", "dunlin", "--test", "abuse", "--", "--ignored", "--nocapture"])
        .env("UPDATE", "1");
    let status = cargo.status().context("cannot run cargo")?;
    ensure!(status.success(), "the gate did not withstand every attack; see the table");
    Ok(())
}
