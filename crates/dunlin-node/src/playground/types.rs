//! Loads the application's API document from a file or from the binary, and reloads it when that source
//! changes.

use std::io::{Read as _, Seek as _};
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::{Duration, SystemTime};

use anyhow::{Context as _, Result, ensure};
use tokio::time::{sleep, timeout};

use crate::playground::process::Process;

/// Timeout for `gen json`.
const GENERATE_TIMEOUT: Duration = Duration::from_secs(30);

/// Polling interval for watched files.
pub(crate) const LOOK_INTERVAL: Duration = Duration::from_millis(250);

/// The source of the document.
#[derive(Debug)]
pub(crate) enum Types {
    File(PathBuf),
    Program(PathBuf),
}

impl Types {
    /// Returns the document as JSON text, which preserves its field order.
    pub(crate) async fn read(&self) -> Result<String> {
        let (Self::File(path) | Self::Program(path)) = self;
        let context = || format!("cannot read the types of {}", path.display());
        let text = match self {
            Self::File(path) => dunlin_files::read_text(path).with_context(context)?,
            Self::Program(path) => generate(path).await.with_context(context)?,
        };
        dunlin_gen::Document::parse(&text).with_context(context)?;
        Ok(text)
    }
}

async fn generate(program: &Path) -> Result<String> {
    let mut output = tempfile::tempfile()?;
    let mut text = String::new();
    let mut command = Command::new(program);
    command.args(["gen", "json"]).stdin(Stdio::null()).stdout(output.try_clone()?);
    let process = Process::spawn(&mut command)?;
    let status = timeout(GENERATE_TIMEOUT, process.exited()).await.context("`gen json` timed out")??;
    ensure!(status.success(), "`gen json` failed with {status}");
    output.rewind()?;
    output.read_to_string(&mut text)?;
    Ok(text)
}

/// Watches a file for changes.
#[derive(Debug)]
pub(crate) struct Watched<'a> {
    path: &'a Path,
    seen: Option<Stamp>,
}

/// Inode, length and modification time.
pub(crate) type Stamp = (u64, u64, SystemTime);

impl<'a> Watched<'a> {
    pub(crate) fn new(path: &'a Path) -> Self {
        Self { path, seen: stamp(path) }
    }

    /// Returns once the file has changed and then been stable for one interval, since a linker takes time to
    /// write it.
    pub(crate) async fn changed(&mut self) {
        let mut last = self.seen;
        loop {
            sleep(LOOK_INTERVAL).await;
            let now = stamp(self.path);
            if now.is_some() && now == last && now != self.seen {
                self.seen = now;
                return;
            }
            last = now;
        }
    }
}

pub(crate) fn stamp(path: &Path) -> Option<Stamp> {
    let metadata = path.metadata().ok()?;
    Some((metadata.ino(), metadata.len(), metadata.modified().ok()?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_mistake_in_a_document_is_named() {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&file, "\u{feff}{\"dunlin_api\":1,\"routes\":{\"A.b\":{\"knid\":\"request\"}}}")
            .unwrap();
        let error = format!("{:#}", Types::File(file.path().to_owned()).read().await.unwrap_err());
        assert!(error.contains("routes.A.b.knid: unknown field"), "{error}");
    }
}
