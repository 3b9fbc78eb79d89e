//! Notices edits of a project's files while a node is down.
//!
//! A running node watches exactly the files that it has read. One that can't start has no such list, and the
//! fix may be in a new file, so this looks at all sources in the project's folders.

use std::collections::VecDeque;
use std::fs;
use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::path::{Path, PathBuf};

use crate::playground::types::stamp;

/// Other files, such as logs and databases, change without an edit.
const EXTENSIONS: [&str; 15] = [
    "cjs", "css", "cts", "html", "js", "json", "jsx", "mjs", "mts", "toml", "ts", "tsx", "wasm", "yaml",
    "yml",
];
/// Folders of packages and build output. Installing a package changes the lock file too.
const SKIPPED: [&str; 2] = ["node_modules", "target"];
/// Maximum number of entries per folder tree. The upper levels come first.
const ENTRIES_MAX: usize = 10_000;

/// The folders and files that a node's start depends on.
#[derive(Debug, Clone, Default)]
pub(crate) struct Sources(pub(crate) Vec<PathBuf>);

impl Sources {
    /// Returns a hash that changes when a source is added, edited or removed.
    pub(crate) fn fingerprint(&self) -> u64 {
        let mut files: Vec<PathBuf> = self.0.iter().flat_map(|root| files_in(root)).collect();
        files.sort();

        let mut hasher = DefaultHasher::new();
        for file in files {
            file.hash(&mut hasher);
            stamp(&file).hash(&mut hasher);
        }
        hasher.finish()
    }
}

fn files_in(root: &Path) -> Vec<PathBuf> {
    if !root.is_dir() {
        return vec![root.to_owned()];
    }

    let mut files = Vec::new();
    let mut folders = VecDeque::from([root.to_owned()]);
    let mut count = 0;
    while let Some(folder) = folders.pop_front() {
        let Ok(entries) = fs::read_dir(folder) else { continue };
        for entry in entries.flatten() {
            count += 1;
            if count > ENTRIES_MAX {
                return files;
            }

            let name = entry.file_name().to_string_lossy().into_owned();
            let is_folder = entry.file_type().is_ok_and(|kind| kind.is_dir());
            if is_folder && !name.starts_with('.') && !SKIPPED.contains(&name.as_str()) {
                folders.push_back(entry.path());
            } else if !is_folder && is_source(&name) {
                files.push(entry.path());
            }
        }
    }
    files
}

fn is_source(name: &str) -> bool {
    let extension = name.rsplit_once('.').unwrap_or_default().1;
    name.starts_with(".env") || EXTENSIONS.contains(&extension)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_new_source_counts_as_an_edit_but_a_log_or_a_package_does_not() {
        let dir = tempfile::tempdir().unwrap();
        let sources = Sources(vec![dir.path().to_owned()]);
        let changes = |name: &str, text: &str| {
            let before = sources.fingerprint();
            let path = dir.path().join(name);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, text).unwrap();
            sources.fingerprint() != before
        };

        assert!(changes("rules/new/score.ts", "a"));
        assert!(changes("rules/new/score.ts", "ab"));
        assert!(changes(".env", "A=1"));
        for name in ["dev.log", "node_modules/zod/index.js", ".git/a.json"] {
            assert!(!changes(name, "a"), "{name}");
        }
    }
}
