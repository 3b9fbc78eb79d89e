//! The area `shapes`: inputs that could be slow, at two sizes and beside their baselines.
//!
//! This file only builds and installs what `bench/shapes/run.mjs` needs. That program has the rows and their
//! goals, so that it can also measure a `dunlin` command that was built elsewhere.

use std::process::Command;

use anyhow::{Context, Result, ensure};

use super::{Selection, nginx, postgres};
use crate::lab::{Program, build_optimized, install_npm, root, target_dir};

pub(super) fn run(selection: &Selection) -> Result<()> {
    let root = root()?;
    let dunlin = build_optimized(Program::new("dunlin-cli", "dunlin"))?;
    build_optimized(Program::new("dunlin-bench", "edge"))?;
    install_npm(&root.join("bench/peers/colyseus-server"))?;
    install_npm(&root.join("bench/web"))?;
    nginx::install()?;
    postgres::check_installed()?;

    let mut node = Command::new("node");
    node.arg(root.join("bench/shapes/run.mjs")).arg(dunlin);
    node.arg("--out").arg(target_dir()?.join("bench"));
    node.args(selection.quick.then_some("--quick"));
    node.args(selection.only.iter().map(|name| format!("--only={name}")));
    node.args(selection.runs.map(|runs| format!("--runs={runs}")));

    let status = node.status().context("cannot start `node`")?;
    ensure!(status.success(), "a row of the area shapes failed");
    Ok(())
}
