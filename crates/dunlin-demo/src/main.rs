//! The demo as a standalone binary. It builds faster than the `dunlin` command, which includes the same demo
//! among its tools.

use std::io::{IsTerminal as _, stdout};
use std::process::Command;

use clap::Parser;
use dunlin_demo::DemoArgs;

/// Runs a three-node demo cluster in one process that you can break from the browser.
#[derive(Debug, Parser)]
struct Cli {
    #[command(flatten)]
    demo: DemoArgs,
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> anyhow::Result<()> {
    if let Some(commit) = commit() {
        dunlin_admin::set_commit(commit.trim());
    }
    dunlin_demo::run(&Cli::parse().demo, stdout().is_terminal()).await
}

/// The commit of the clone in which `cargo run` has just built this program, for the cluster page.
fn commit() -> Option<String> {
    let folder = std::env::var("CARGO_MANIFEST_DIR").ok()?;
    if folder != env!("CARGO_MANIFEST_DIR") {
        return None;
    }

    let args = ["-C", &folder, "--git-dir=../../.git", "rev-parse", "HEAD"];
    let output = Command::new("git").args(args).output().ok()?;
    if !output.status.success() {
        return None;
    }
    String::from_utf8(output.stdout).ok()
}
