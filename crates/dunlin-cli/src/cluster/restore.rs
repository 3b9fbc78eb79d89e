//! `dunlin restore`: creates the first voter of a new group from a backup or a surviving voter's directory.

use std::io::Write;
use std::path::PathBuf;
use std::process::ExitCode;

use anyhow::{Context, Result, ensure};
use clap::Args;
use dunlin::VoterConfig;
use dunlin_node::config::{Config, ConfigArgs};
use dunlin_rafthttp::{ClusterId, MemberId};
use dunlin_registry::store::Member;
use dunlin_registry::{Restore, Restored};

use super::print_line;

/// Flags of `restore`.
#[derive(Debug, Clone, Args)]
#[command(after_help = "Examples:
  dunlin restore registry.backup -c dunlin.toml
      restore from a backup
  dunlin restore --from-dir /var/lib/dunlin -c dunlin.toml
      restore from the last surviving voter after losing the quorum

Run this once, on one machine. It writes the data directory of the voter that the
settings describe, and `cluster.voters` defines the new group. Start the other
voters with empty directories: they copy everything from the restored one.")]
pub(crate) struct RestoreArgs {
    /// Backup file to restore from
    #[arg(required_unless_present = "from_dir")]
    pub(crate) file: Option<PathBuf>,

    /// Restore from a stopped voter's directory; if this is also the configured directory, its old contents
    /// are kept in a subdirectory
    #[arg(long, value_name = "DIR", conflicts_with = "file")]
    pub(crate) from_dir: Option<PathBuf>,

    #[command(flatten)]
    pub(crate) config: ConfigArgs,
}

/// Restores the voter, and prints the next steps.
pub(crate) fn restore(args: &RestoreArgs, out: &mut impl Write) -> Result<ExitCode> {
    let restore = target(&args.config.load()?)?;
    let restored = match (&args.file, &args.from_dir) {
        (_, Some(dir)) => restore.from_voter(dir),
        (file, None) => restore.from_backup(file.as_ref().context("no backup file was given")?),
    };
    report(&restore, &restored.context("cannot restore the voter")?, out)?;
    Ok(ExitCode::SUCCESS)
}

/// Derives the voter and its group from a node's settings.
fn target(config: &Config) -> Result<Restore> {
    let voter = config.cluster.voter.as_ref();
    let voter = voter.context("the configuration does not describe a voter: `cluster.voter` is missing")?;
    let member = |(id, url): (&String, &String)| {
        let id = id.parse().with_context(|| format!("`cluster.voters`: `{id}` is not a number"))?;
        anyhow::Ok(Member { id, urls: vec![url.clone()], ..Member::default() })
    };
    let members = config.cluster.voters.iter().map(member).collect::<Result<Vec<_>>>()?;
    ensure!(!members.is_empty(), "`cluster.voters` is empty");
    let group = VoterConfig::new(voter.id, &voter.dir).group;
    Ok(Restore::new(MemberId(voter.id), ClusterId(group), &voter.dir, members))
}

fn report(restore: &Restore, restored: &Restored, out: &mut impl Write) -> Result<()> {
    let id = restore.id.0;
    let dir = restore.dir.display();
    let Restored { keys, keys_skipped, revision, replaced, .. } = restored;
    let total = keys + keys_skipped;

    print_line(
        out,
        format_args!(
            "restored voter {id} in {dir}: {keys} of {total} keys; revisions continue after {revision}"
        ),
    )?;
    if *keys_skipped > 0 {
        print_line(out, format_args!("skipped {keys_skipped} keys of the old nodes, which register again"))?;
    }
    if let Some(replaced) = replaced {
        print_line(out, format_args!("moved the directory's previous contents to {}", replaced.display()))?;
    }

    let others = restore.members.iter().map(|member| member.id).filter(|other| *other != id);
    let others: Vec<String> = others.map(|id| id.to_string()).collect();
    print_line(out, format_args!("Next:"))?;
    print_line(out, format_args!("  start voter {id}"))?;
    if !others.is_empty() {
        let others = others.join(" and voter ");
        print_line(out, format_args!("  start voter {others} with an empty directory"))?;
    }

    let advice = "unless a running node or a shared store has the later revocations, rotate your tokens' \
                  signing key";
    print_line(out, format_args!("  {advice}"))?;
    Ok(())
}
