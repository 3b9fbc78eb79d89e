//! `dunlin store`: prints the PostgreSQL schema, or copies a directory's rooms into the database.

use std::io::Write;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, bail, ensure};
use clap::{Args, Subcommand};
use dunlin::{FileStore, FileStoreError};
use dunlin_files::read_text;
use dunlin_node::cli::{OutputClosed, block_on, path};
use dunlin_postgres::{Copied, Postgres, migrations_sql};
use tracing::subscriber::{NoSubscriber, with_default};

/// Flags of `store`.
#[derive(Debug, Clone, Args)]
#[command(after_help = "Examples:
  dunlin store sql > dunlin.sql
  dunlin store copy data --url-file database.url")]
pub(crate) struct StoreArgs {
    #[command(subcommand)]
    command: StoreCommand,
}

#[derive(Debug, Clone, Subcommand)]
enum StoreCommand {
    /// Print the SQL that creates or upgrades the schema, for nodes with `migrate = false`
    Sql,
    /// Copy rooms and channels from a store directory to PostgreSQL
    ///
    /// Stop the node that uses the directory first. The command applies any missing migrations and never
    /// modifies the directory. It skips rooms and channels that are already in the database, so you can
    /// safely run it again. It fails if one of them differs, or if the database has others.
    Copy {
        /// The node's `store.directory`
        #[arg(value_parser = path())]
        directory: PathBuf,

        /// File that contains the database URL, like `store.postgres_url_file`
        #[arg(long, value_name = "FILE", value_parser = path())]
        url_file: PathBuf,

        /// Keep the database's other rooms and channels, even those that a rehearsal left
        #[arg(long)]
        merge: bool,
    },
}

/// Runs a subcommand.
pub(crate) fn run(args: &StoreArgs, out: &mut impl Write) -> Result<()> {
    let text = match &args.command {
        StoreCommand::Sql => migrations_sql(),
        StoreCommand::Copy { directory, url_file, merge } => block_on(copy(directory, url_file, *merge))?,
    };
    out.write_all(text.as_bytes()).context(OutputClosed)
}

async fn copy(directory: &Path, url_file: &Path, merges: bool) -> Result<String> {
    // Errors about a file show its path.
    let is_url = url_file.to_string_lossy().contains("://");
    ensure!(
        !is_url,
        "--url-file takes a file that contains the URL, so that the password is not on the command line"
    );
    // The store would create it.
    ensure!(directory.is_dir(), "{} is not a directory", directory.display());

    // If the directory is locked, the store logs advice for a second server, which doesn't apply here.
    let files = match with_default(NoSubscriber::default(), || FileStore::open(directory)) {
        Err(FileStoreError::InUse { .. }) => {
            bail!("{} is in use by a running node; stop the node first", directory.display())
        }
        opened => opened?,
    };
    ensure!(
        !files.rooms().await?.is_empty(),
        "{} has no saved rooms or channels; pass the node's `store.directory`",
        directory.display()
    );

    let postgres = Postgres::new(&read_text(url_file)?)?;
    postgres.prepare(true).await?;
    let Copied { rooms, channels, skipped, .. } =
        if merges { postgres.merge_from(&files).await? } else { postgres.copy_from(&files).await? };
    Ok(format!(
        "copied to {postgres}\n  rooms: {rooms}\n  channels: {channels}\n  skipped (already in the \
         database): {skipped}\n"
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_mistyped_or_used_directory_and_a_url_in_place_of_its_file_are_rejected() {
        let dir = tempfile::tempdir().unwrap();
        let rejection = async |directory: &Path, file| {
            format!("{:#}", copy(directory, Path::new(file), false).await.unwrap_err())
        };
        let missing = dir.path().join("dtaa");
        assert!(rejection(&missing, "url").await.ends_with("is not a directory") && !missing.exists());
        assert!(!rejection(dir.path(), "postgres://u:hunter2@db/app").await.contains("hunter2"));
        assert!(rejection(dir.path(), "url").await.contains("has no saved rooms"));
        let _node = FileStore::open(dir.path()).unwrap();
        assert!(rejection(dir.path(), "url").await.contains("stop the node first"));
    }
}
