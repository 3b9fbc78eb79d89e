//! Reads `tsconfig.json` files for tsc, and remembers them, so that a change shows.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use dunlin_files::decode_text;
use parking_lot::Mutex;

/// The `tsconfig.json` files and their bases that were looked for, with the text of those that exist.
pub(in crate::quickjs) type Configs = BTreeMap<PathBuf, Option<String>>;

/// Reads each such file once. Clones share the texts.
#[derive(Clone, Default)]
pub(super) struct ConfigReader(Arc<Mutex<Configs>>);

impl ConfigReader {
    pub(super) fn read(&self, path: PathBuf) -> Option<String> {
        self.0.lock().entry(path).or_insert_with_key(|path| read_config(path)).clone()
    }

    /// Returns the `tsconfig.json` that applies to a file.
    pub(super) fn nearest(&self, file: &Path) -> Option<PathBuf> {
        let mut paths = file.ancestors().skip(1).map(|folder| folder.join("tsconfig.json"));
        paths.find(|path| self.read(path.clone()).is_some())
    }

    /// Whether each file has this text, or is missing too.
    pub(super) fn matches(&self, configs: &Configs) -> bool {
        configs.iter().all(|(path, text)| self.read(path.clone()) == *text)
    }

    pub(super) fn read_so_far(&self) -> Configs {
        self.0.lock().clone()
    }
}

/// Whether no file has changed, appeared or disappeared.
pub(in crate::quickjs) fn are_current(configs: &Configs) -> bool {
    configs.iter().all(|(path, text)| read_config(path) == *text)
}

fn read_config(path: &Path) -> Option<String> {
    decode_text(&std::fs::read(path).ok()?)
}
