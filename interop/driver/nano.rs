//! `cargo xtask interop nano`: clusters with nodes of Go's nano and of dunlin, with either as master and
//! either as backend.
//!
//! Go nodes are `interop/go-nano` around nano itself, dunlin's are `nano_node` in `interop/nodes`. Each row
//! is a cluster of its own, which goes through its claims, one after another, up to the first that fails.
//!
//! - `nano/go_serves.rs`, `nano/dunlin_serves.rs`, `nano/go_alone.rs`, `nano/rooms.rs`: the claims. Start
//!   here.
//! - `nano/cluster.rs`, `nano/node.rs`, `nano/client.rs`: what they are built on.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, anyhow};

use crate::lab::{Program, build, build_go, output, root, run_dir};
use crate::table::{Cell, Evidence, Row, Table};

mod client;
mod cluster;
mod dunlin_serves;
mod go_alone;
mod go_serves;
mod node;
mod rooms;

use cluster::{Cluster, Side};

/// Arguments of `interop nano`.
#[derive(Debug, clap::Args)]
pub(crate) struct NanoArgs {
    /// Succeed if nano cannot be built here (no Go, no module proxy).
    #[arg(long)]
    allow_missing: bool,
    /// Check only claims whose name contains this, and the first one, which starts the cluster.
    #[arg(long, value_name = "NAME")]
    only: Option<String>,
    /// Also run the nano in this checkout.
    #[arg(long, value_name = "DIR")]
    checkout: Option<PathBuf>,
    /// Keep the nodes' data and logs after a run that passed.
    #[arg(long)]
    keep: bool,
}

/// Timeout for a Go command on a checkout.
const GO_TIME: Duration = Duration::from_secs(300);

type Claim = (&'static str, fn(&mut Cluster) -> Result<Evidence>);

/// A kind of cluster.
struct Kind {
    name: &'static str,
    master: Side,
    claims: &'static [Claim],
}

const KINDS: [Kind; 7] = [
    Kind { name: "go behind dunlin, master dunlin", master: Side::Dunlin, claims: &go_serves::CLAIMS },
    Kind { name: "go behind dunlin, master go", master: Side::Go, claims: &go_serves::CLAIMS },
    Kind { name: "dunlin behind go, master dunlin", master: Side::Dunlin, claims: &dunlin_serves::CLAIMS },
    Kind { name: "dunlin behind go, master go", master: Side::Go, claims: &dunlin_serves::CLAIMS },
    Kind { name: "go behind go, master dunlin", master: Side::Dunlin, claims: &go_alone::CLAIMS },
    Kind { name: "rooms, master dunlin", master: Side::Dunlin, claims: &rooms::CLAIMS },
    Kind { name: "rooms, master go", master: Side::Go, claims: &rooms::CLAIMS },
];

/// Runs a cluster of each kind.
///
/// # Errors
///
/// When a claim fails, nano is missing, or dunlin's node does not build.
pub(crate) fn run(args: &NanoArgs) -> Result<()> {
    let dunlin = build(Program::new("interop-nodes", "nano_node"))?;
    let dir = run_dir("interop-nano");
    let mut gos = vec![("nano 0.5.0", build_node(None))];
    if let Some(checkout) = &args.checkout {
        gos.push(("nano, checked out", build_node(Some((checkout, &dir)))));
    }

    let mut rows = Vec::new();
    for ((name, go), kind) in gos.iter().flat_map(|go| KINDS.iter().map(move |kind| (go, kind))) {
        let dir = dir.join(format!("{name}, {}", kind.name).replace([' ', ','], "-"));
        rows.push(match go {
            Ok(go) => {
                let cluster = Cluster::new(go, &dunlin, &dir, kind.master);
                row(name, kind, cluster, &dir, args.only.as_deref())
            }
            Err(error) => Row::missing(name, kind.name, &format!("{error:#}")),
        });
    }

    let table = Table { heads: ["go nodes", "cluster"], rows };
    table.print();
    table.check(args.allow_missing)?;

    if !args.keep && dir.exists() {
        fs::remove_dir_all(&dir)?;
    }
    Ok(())
}

fn row(name: &str, kind: &Kind, cluster: Result<Cluster>, dir: &Path, only: Option<&str>) -> Row {
    let mut cells = Vec::new();
    let mut cluster = match cluster {
        Ok(cluster) => cluster,
        Err(error) => return Row::missing(name, kind.name, &format!("{error:#}")),
    };

    // The first claim starts the cluster.
    let is_selected = |index: usize, claim: &str| index == 0 || only.is_none_or(|only| claim.contains(only));
    for (index, (claim, check)) in kind.claims.iter().enumerate() {
        if !is_selected(index, claim) {
            continue;
        }

        let result = check(&mut cluster);
        let result = result.map_err(|error| anyhow!("{error:#}; logs of the nodes: {}", dir.display()));
        let is_failed = result.is_err();
        cells.push(Cell::new(claim, result));
        if is_failed {
            break;
        }
    }
    Row::new(name, kind.name, cells)
}

/// Builds the Go node, with the version of nano in its `go.mod` or with the one in a checkout.
fn build_node(checkout: Option<(&Path, &Path)>) -> Result<PathBuf> {
    let module = root()?.join("interop/go-nano");
    let Some((checkout, dir)) = checkout else {
        return build_go(&module, "node", ".");
    };

    fs::create_dir_all(dir)?;
    let (file, program) = (dir.join("checkout.mod"), dir.join("checkout-node"));
    for (from, to) in [("go.mod", "checkout.mod"), ("go.sum", "checkout.sum")] {
        fs::copy(module.join(from), dir.join(to))?;
    }

    let checkout = checkout.canonicalize().context("no such checkout")?;
    let replace = format!("-replace=github.com/lonng/nano={}", checkout.display());
    let file_arg = format!("-modfile={}", file.display());
    let go = |args: &[&str]| {
        let mut go = Command::new("go");
        go.args(args).current_dir(&module);
        output(go, GO_TIME).map(drop)
    };

    go(&["mod", "edit", &replace, &file.display().to_string()])?;
    go(&["mod", "tidy", &file_arg])?;
    go(&["build", &file_arg, "-o", &program.display().to_string(), "."])?;
    Ok(program)
}
