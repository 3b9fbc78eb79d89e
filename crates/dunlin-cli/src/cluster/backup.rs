//! `dunlin backup`: writes the registry to a file.
//!
//! Invariant: the file appears under its name only when it is complete, checked and synced to disk.

use std::fs::File;
use std::io::{IsTerminal as _, Write, stderr, stdout};
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use anyhow::{Context, Result, bail, ensure};
use clap::Args;
use dunlin_node::cli::OutputClosed;
use dunlin_registry::grpc::{BackupError, RemoteRegistry};
use dunlin_registry::store::ImageSummary;
use dunlin_registry::{Consistency, RegistryError};
use serde_json::json;

use super::args::RegistryArgs;
use super::print_line;

/// The name that stands for standard output.
const STDOUT: &str = "-";

/// Flags of `backup`.
#[derive(Debug, Clone, Args)]
#[command(after_help = "Examples:
  dunlin backup registry.backup           write a consistent snapshot
  dunlin backup - | gzip > registry.gz    write to standard output
  dunlin backup registry.backup --stale   back up one voter, without a quorum

To create a new group of voters from the backup, use `dunlin restore`.")]
pub(crate) struct BackupArgs {
    #[command(flatten)]
    pub(crate) at: RegistryArgs,

    /// Output file, which only its owner can read; use - for standard output
    pub(crate) file: PathBuf,

    /// Overwrite the file if it exists
    #[arg(long)]
    pub(crate) force: bool,

    /// Back up the first voter that responds, even without a quorum; recent writes may be missing
    #[arg(long)]
    pub(crate) stale: bool,
}

pub(super) async fn run(
    registry: &RemoteRegistry,
    args: &BackupArgs,
    out: &mut impl Write,
) -> Result<ExitCode> {
    if args.file.as_os_str() == STDOUT {
        ensure!(
            !stdout().is_terminal(),
            "a backup is binary; redirect standard output to a file or a program"
        );

        let summary = receive(registry, args.stale, out).await?;
        out.flush().context(OutputClosed)?;
        // Standard output contains only the backup.
        report(&summary, args, &mut stderr())?;
    } else {
        let summary = write(registry, args).await?;
        report(&summary, args, out)?;
    }
    Ok(ExitCode::SUCCESS)
}

/// Writes a temporary file in the same folder, and renames it at the end.
async fn write(registry: &RemoteRegistry, args: &BackupArgs) -> Result<ImageSummary> {
    let path = &args.file;
    let name = args.file.display();
    let is_there = path.symlink_metadata().is_ok();
    ensure!(args.force || !is_there, "{name} already exists; use --force to overwrite it");

    let dir = path.parent().filter(|dir| !dir.as_os_str().is_empty()).unwrap_or(Path::new("."));
    let cannot_write = || format!("cannot write {name}");
    // Readable only by its owner, and deleted unless it is renamed.
    let file = tempfile::Builder::new().prefix(".dunlin-backup-").tempfile_in(dir);
    let mut file = file.with_context(cannot_write)?;
    let summary = tokio::select! {
        received = receive(registry, args.stale, &mut file) => received?,
        _ = tokio::signal::ctrl_c() => bail!("interrupted before {name} was complete"),
    };

    file.as_file().sync_all().with_context(cannot_write)?;
    let named = if args.force { file.persist(path) } else { file.persist_noclobber(path) };
    named.map_err(|error| error.error).with_context(cannot_write)?;
    // The new name survives a crash only once its directory is synced.
    File::open(dir).and_then(|dir| dir.sync_all()).with_context(cannot_write)?;
    Ok(summary)
}

/// Streams a backup to the output. Succeeds only if it is complete and intact.
async fn receive(registry: &RemoteRegistry, is_stale: bool, out: &mut impl Write) -> Result<ImageSummary> {
    let consistency = if is_stale { Consistency::Stale } else { Consistency::Linearizable };
    let mut backup = match registry.backup(consistency).await {
        Err(BackupError::Begin(error)) => return Err(rejected(error, is_stale)),
        backup => backup?,
    };
    while let Some(bytes) = backup.next().await.context("cannot receive the backup")? {
        out.write_all(&bytes).context("cannot write the backup")?;
    }
    Ok(backup.summary()?.clone())
}

/// Adds a hint to an error that may indicate a lost quorum.
fn rejected(error: RegistryError, is_stale: bool) -> anyhow::Error {
    let is_silent = matches!(error, RegistryError::TimedOut | RegistryError::NoLeader);
    let text = match is_silent && !is_stale {
        true => "cannot back up the registry (--stale backs up one voter without a quorum)",
        false => "cannot back up the registry",
    };
    anyhow::Error::from(error).context(text)
}

fn report(summary: &ImageSummary, args: &BackupArgs, out: &mut impl Write) -> Result<()> {
    let ImageSummary { revision, keys, len, group, members, .. } = summary;
    if args.at.json {
        let member = |member: &dunlin_registry::store::Member| json!({ "id": member.id, "name": member.name, "urls": member.urls });
        let members: Vec<_> = members.iter().map(member).collect();
        let report = json!({
            "file": args.file.display().to_string(), "revision": revision, "keys": keys, "bytes": len,
            "group": group.map(|group| group.to_string()), "members": members, "stale": args.stale,
        });
        return print_line(out, format_args!("{report}"));
    }

    let name = args.file.display();
    let voters = members.len();
    print_line(
        out,
        format_args!("{name}: {keys} keys at revision {revision}, {len} bytes, {voters} voters"),
    )?;
    if args.stale {
        print_line(out, format_args!("this backup is one voter's copy, so it may be missing recent writes"))?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use clap::Parser as _;
    use dunlin::{App, ClusterConfig, Node, VoterConfig};
    use dunlin_registry::RegistryExt as _;

    use super::super::{reach, restore};
    use super::*;
    use crate::cli::{Cli, Command, Tool};

    /// A node that is the only voter.
    async fn voter(dir: &Path) -> (Node, String) {
        let addr = dunlin_test_ports::reserve().unwrap();
        (start(dir, &addr.to_string()).await, format!("http://{addr}"))
    }

    async fn start(dir: &Path, addr: &str) -> Node {
        let url = format!("http://{addr}");
        let cluster =
            ClusterConfig::new("alone", addr).voters([(1, url.as_str())]).voter(VoterConfig::new(1, dir));
        App::for_tests().cluster(cluster).start().await.unwrap()
    }

    async fn backup(line: &str) -> Result<String> {
        let Command::Tool(Tool::Backup(args)) = Cli::try_parse_from(line.split(' ')).unwrap().command else {
            panic!()
        };
        let mut out = Vec::new();
        assert_eq!(run(&reach::registry(&args.at)?, &args, &mut out).await?, ExitCode::SUCCESS);
        Ok(String::from_utf8(out)?)
    }

    fn names(dir: &Path) -> Vec<String> {
        let names = std::fs::read_dir(dir).unwrap();
        names.map(|entry| entry.unwrap().file_name().into_string().unwrap()).collect()
    }

    #[tokio::test]
    async fn a_backup_can_be_restored() {
        let (dir, files) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        let (node, url) = voter(&dir.path().join("first")).await;
        let line = format!("dunlin backup {}/backup --json --at {url}", files.path().display());
        let at = |url: &str| {
            let line = ["dunlin", "nodes", "--at", url];
            let Command::Tool(Tool::Nodes(args)) = Cli::try_parse_from(line).unwrap().command else {
                panic!()
            };
            reach::registry(&args.at).unwrap()
        };
        at(&url).put("motd", "hello", 0).await.unwrap();
        let report: serde_json::Value = serde_json::from_str(&backup(&line).await.unwrap()).unwrap();
        assert_eq!((&report["members"][0]["id"], &report["stale"]), (&json!(1), &json!(false)));
        let rejected = backup(&line).await.unwrap_err().to_string();
        assert!(rejected.ends_with("exists; use --force to overwrite it"), "{rejected}");
        let forced = backup(&format!("{line} --force")).await.unwrap();
        let report: serde_json::Value = serde_json::from_str(&forced).unwrap();
        assert_eq!(names(files.path()), ["backup"]);
        let mode = std::os::unix::fs::MetadataExt::mode(&files.path().join("backup").metadata().unwrap());
        assert_eq!(mode & 0o077, 0, "readable by its owner alone");
        node.stop().await;

        let addr = url.trim_start_matches("http://");
        let target = dir.path().join("second");
        let line = format!(
            "dunlin restore {}/backup --set cluster.voters.1={url} --set cluster.voter.id=1 --set cluster.voter.dir={}",
            files.path().display(),
            target.display()
        );
        let Command::Tool(Tool::Restore(args)) = Cli::try_parse_from(line.split(' ')).unwrap().command else {
            panic!()
        };
        let mut out = Vec::new();
        assert_eq!(restore(&args, &mut out).unwrap(), ExitCode::SUCCESS);
        let out = String::from_utf8(out).unwrap();
        assert!(out.contains("Next:\n  start voter 1\n  unless a running node"), "{out}");
        assert!(out.ends_with("rotate your tokens' signing key\n"), "{out}");
        assert!(
            out.contains(&format!(" of {} keys;", report["keys"])) && out.contains("\nskipped "),
            "{out}"
        );
        let node = start(&target, addr).await;
        let entry = at(&url).get("motd", Consistency::Linearizable).await.unwrap();
        assert_eq!(entry.unwrap().value, "hello");
        node.stop().await;
    }

    #[tokio::test]
    async fn without_a_response_there_is_no_file_and_the_error_suggests_stale() {
        let dir = tempfile::tempdir().unwrap();
        let line =
            format!("dunlin backup {}/backup --timeout 200ms --at http://127.0.0.1:1", dir.path().display());
        let rejected = format!("{:#}", backup(&line).await.unwrap_err());
        assert!(rejected.contains("--stale backs up one voter"), "{rejected}");
        assert!(names(dir.path()).is_empty());
    }
}
