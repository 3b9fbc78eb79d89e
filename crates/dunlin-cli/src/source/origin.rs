//! Records a copy's origin, and decides whether replacing the copy would lose anything.

use std::cmp::Ordering;
use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::Path;

use dunlin_node::cli::dunlin_version;
use semver::Version;
use serde::{Deserialize, Serialize};
use sha2::{Digest as _, Sha256};

/// Path of the record in the copy.
pub(super) const RECORD: &str = "origin.json";

/// Names that file managers, editors and package managers may create in any directory.
const OF_TOOLS: [&str; 8] =
    [".DS_Store", ".directory", ".idea", ".vs", ".vscode", "Thumbs.db", "desktop.ini", "node_modules"];

/// Maximum number of edited files listed in an error.
const LISTED_MAX: usize = 10;

/// The checksums of files, by path in the copy.
pub(super) type Checksums = BTreeMap<String, String>;

/// The content of the record.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Origin {
    version: String,
    commit: Option<String>,
    /// A Unix timestamp, which orders commits within one version.
    commit_time: Option<u64>,
    /// Checksum of the whole copy.
    checksum: String,
    files: Checksums,
}

impl Origin {
    /// The origin of a copy that this command writes.
    pub(super) fn new(files: Checksums) -> Self {
        Self {
            version: env!("CARGO_PKG_VERSION").to_owned(),
            commit: dunlin_admin::commit().map(str::to_owned),
            commit_time: own_commit_time(),
            checksum: checksum_of_all(&files),
            files,
        }
    }

    /// Returns `None` if the record is missing or invalid.
    pub(super) fn read(path: &Path) -> Option<Self> {
        serde_json::from_slice(&fs::read(path).ok()?).ok()
    }

    pub(super) fn to_json(&self) -> serde_json::Result<String> {
        Ok(serde_json::to_string_pretty(self)? + "\n")
    }

    pub(super) fn checksums(&self) -> impl Iterator<Item = &str> {
        self.files.values().map(String::as_str)
    }

    /// Names both versions, if the copy's is newer.
    pub(super) fn newer_than_command(&self) -> Option<String> {
        if !self.is_newer_than_command() {
            return None;
        }
        let commit = self.commit.as_ref().map(|commit| format!(" ({commit:.7})")).unwrap_or_default();
        Some(format!("{}{commit}, newer than this command, {}", self.version, dunlin_version()))
    }

    fn is_newer_than_command(&self) -> bool {
        let version = |text: &str| Version::parse(text).ok();
        match version(&self.version).cmp(&version(env!("CARGO_PKG_VERSION"))) {
            Ordering::Equal => self.commit_time.zip(own_commit_time()).is_some_and(|(copy, own)| copy > own),
            order => order.is_gt(),
        }
    }

    /// Lists the edited files, each preceded by a newline.
    fn edits(&self, found: &Checksums) -> String {
        let paths: BTreeSet<_> = self.files.keys().chain(found.keys()).collect();
        let mut edits = paths.into_iter().filter_map(|path| match (self.files.get(path), found.get(path)) {
            (None, _) => Some(format!("\n  added    {path}")),
            (_, None) => Some(format!("\n  removed  {path}")),
            (written, now) if written != now => Some(format!("\n  changed  {path}")),
            _ => None,
        });
        let listed: String = edits.by_ref().take(LISTED_MAX).collect();
        match edits.count() {
            0 => listed,
            more => format!("{listed}\n  and {more} more"),
        }
    }
}

/// Returns the reason not to replace a copy with these files, phrased to complete a sentence about the copy.
pub(super) fn objection(origin: Option<&Origin>, found: &Checksums) -> Option<String> {
    let Some(origin) = origin else {
        return Some(format!("may have been edited: it has no valid {RECORD}"));
    };
    if let Some(newer) = origin.newer_than_command() {
        return Some(format!("is {newer}"));
    }
    if checksum_of_all(found) != origin.checksum {
        Some(format!("was edited:{}", origin.edits(found)))
    } else {
        None
    }
}

/// Whether a file or directory in the copy was created by a tool, and so doesn't count as an edit.
pub(super) fn is_ignored(path: &str, is_folder: bool) -> bool {
    let name = path.rsplit('/').next().unwrap_or(path);
    let is_backup = !is_folder && (name.starts_with("._") || name.ends_with('~') || name.ends_with(".swp"));
    let is_of_dotnet = path.starts_with("clients/csharp/") && ["bin", "obj"].contains(&name);
    is_backup
        || is_of_dotnet
        || OF_TOOLS.contains(&name)
        || [RECORD, "Cargo.lock", "clients/web/package-lock.json", "target"].contains(&path)
}

/// Returns the first 16 digits of the SHA-256. Ignores carriage returns, which git adds on Windows.
pub(super) fn checksum(content: &[u8]) -> String {
    let hash = content.split(|byte| *byte == b'\r').fold(Sha256::new(), |hash, part| hash.chain_update(part));
    hash.finalize().iter().take(8).map(|byte| format!("{byte:02x}")).collect()
}

fn checksum_of_all(files: &Checksums) -> String {
    let lines: String = files.iter().map(|(path, checksum)| format!("{checksum} {path}\n")).collect();
    checksum(lines.as_bytes())
}

fn own_commit_time() -> Option<u64> {
    option_env!("DUNLIN_CLONE_COMMIT_TIME")?.parse().ok()
}
