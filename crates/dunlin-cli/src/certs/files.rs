//! Writes PEM files. New keys are readable only by their owner, and are overwritten only on request.

use std::fmt;
use std::fs::{self, OpenOptions};
use std::io::{self, Write};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::Path;

use anyhow::{Context, Result};
use dunlin_files::replace_secret;

/// Who may read a file.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Secrecy {
    /// Everyone.
    Public,
    /// Only the owner.
    Secret,
}

/// What to do with an existing file.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Existing {
    /// Keep it, and fail.
    Reject,
    /// Replace it atomically, and keep its mode, owner and links.
    Replace,
}

/// Files that would be overwritten.
pub(super) struct ExistingFiles(Vec<String>);

impl ExistingFiles {
    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

impl fmt::Display for ExistingFiles {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let verb = if self.0.len() == 1 { "is" } else { "are" };
        write!(f, "{} {verb}", self.0.join(", "))
    }
}

/// Finds existing certificate and key files with these stems.
pub(super) fn existing<const N: usize>(dir: &Path, stems: [&str; N]) -> ExistingFiles {
    let names = stems.into_iter().flat_map(|stem| ["pem", "key"].map(|end| format!("{stem}.{end}")));
    ExistingFiles(names.filter(|name| fs::symlink_metadata(dir.join(name)).is_ok()).collect())
}

/// Writes a file.
pub(super) fn write(path: &Path, text: &str, secrecy: Secrecy, existing: Existing) -> Result<()> {
    let written = if existing == Existing::Replace && fs::symlink_metadata(path).is_ok() {
        replace_secret(path, text.as_bytes())
    } else {
        create(path, text, secrecy)
    };
    written.with_context(|| format!("cannot write {}", path.display()))
}

/// Creates a file atomically, and fails if it exists.
fn create(path: &Path, text: &str, secrecy: Secrecy) -> io::Result<()> {
    let mode = if secrecy == Secrecy::Secret { 0o600 } else { 0o644 };
    let mut file = OpenOptions::new().write(true).create_new(true).mode(mode).open(path)?;
    file.write_all(text.as_bytes())?;
    file.sync_all()
}
