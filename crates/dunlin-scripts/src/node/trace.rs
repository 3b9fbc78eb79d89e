//! [`Trace`]: the files that a project has read in development, as `js/node/trace.cjs` records them.

use std::collections::BTreeMap;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::UNIX_EPOCH;
use std::{fs, io};

use dunlin_wire::parse_json;
use serde::de::DeserializeOwned;

const PRELOAD: &str = include_str!("../../js/node/trace.cjs");

/// A file's inode, length and modification time, if it exists.
type Stamp = Option<String>;

pub(super) struct Trace {
    /// It has the preload and its list of reads. The list of writes is beside it.
    folder: PathBuf,
    entry: PathBuf,
}

impl Trace {
    pub(super) fn create(parent: &Path, entry: &Path) -> io::Result<Self> {
        static COUNT: AtomicU64 = AtomicU64::new(0);
        let name = format!("{}-{}", std::process::id(), COUNT.fetch_add(1, Ordering::Relaxed));
        let folder = std::path::absolute(parent)?.join(name);

        fs::create_dir_all(&folder)?;
        fs::write(folder.join("trace.cjs"), PRELOAD)?;
        fs::write(folder.join("reads"), "")?;
        Ok(Self { folder, entry: entry.to_owned() })
    }

    /// Adds the preload to Node's command, before the project's own. A launcher may precede `node`.
    pub(super) fn add_to(&self, command: &mut Vec<String>) {
        // The permission model would deny the preload its files.
        if command.iter().any(|flag| flag == "--permission") {
            return;
        }

        let node = command.iter().position(|word| Path::new(word).ends_with("node"));
        let flag = format!("--require={}", self.folder.join("trace.cjs").display());
        command.insert(node.map_or(command.len(), |index| index + 1), flag);
    }

    pub(super) fn paths(&self) -> impl Iterator<Item = PathBuf> + use<> {
        self.reads().into_keys()
    }

    /// Whether all files are as the project has read them, apart from its own changes.
    pub(super) fn is_current(&self) -> bool {
        let mut written_until = BTreeMap::new();
        for (path, until_ms) in lines::<u128>(&self.folder.with_file_name("writes")) {
            let latest = written_until.entry(path).or_default();
            *latest = until_ms.max(*latest);
        }

        let is_own_change = |path: &PathBuf| {
            let modified = path.metadata().and_then(|file| file.modified()).unwrap_or(UNIX_EPOCH);
            let modified_ms = modified.duration_since(UNIX_EPOCH).unwrap_or_default().as_millis();
            written_until.get(path).is_some_and(|until_ms| modified_ms <= *until_ms)
        };
        self.reads().iter().all(|(path, read)| stamp(path) == *read || is_own_change(path))
    }

    /// Returns each file's first read.
    fn reads(&self) -> BTreeMap<PathBuf, Stamp> {
        let temporary = std::env::temp_dir();
        let temporary = temporary.canonicalize().unwrap_or(temporary);
        let reads = lines(&self.folder.join("reads")).into_iter().rev();
        reads.filter(|(path, _)| !is_volatile(path, &temporary, &self.entry)).collect()
    }
}

impl Drop for Trace {
    /// The preload stays, because rooms with older code may still start workers.
    fn drop(&mut self) {
        fs::remove_file(self.folder.join("reads")).ok();
    }
}

/// Whether a file changes without an edit, as the kernel's and a compiler's cache do.
fn is_volatile(path: &Path, temporary: &Path, entry: &Path) -> bool {
    if ["/proc", "/sys", "/dev"].iter().any(|folder| path.starts_with(folder)) {
        return true;
    }

    // The project itself may be in a temporary folder.
    let Ok(relative) = path.strip_prefix(temporary) else { return false };
    relative.iter().next().is_none_or(|name| !entry.starts_with(temporary.join(name)))
}

/// Skips a line that is still being written.
fn lines<T: DeserializeOwned>(list: &Path) -> Vec<(PathBuf, T)> {
    let bytes = fs::read(list).unwrap_or_default();
    bytes.split(|byte| *byte == b'\n').filter_map(|line| parse_json(line).ok()).collect()
}

fn stamp(path: &Path) -> Stamp {
    let file = path.metadata().ok()?;
    let modified_ns = i128::from(file.mtime()) * 1_000_000_000 + i128::from(file.mtime_nsec());
    Some(format!("{}:{}:{modified_ns}", file.ino(), file.len()))
}
