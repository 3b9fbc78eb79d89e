//! A version of etcd's packages with a Go program of ours around them, for the runs `raft` and `mixed`.

use std::fs;
use std::path::PathBuf;

use anyhow::{Context, Result};

use crate::lab::{build_go_with, root};

/// Directories of the modules, one for each version.
pub(crate) const FOLDERS: [&str; 2] = ["v35", "v36"];

#[derive(Debug)]
pub(crate) struct Etcd {
    /// Version of etcd's server module.
    pub(crate) version: String,
    /// The program, or why it could not be built.
    pub(crate) program: Result<PathBuf, String>,
}

impl Etcd {
    /// Builds the module `interop/PROGRAM/FOLDER`.
    ///
    /// # Errors
    ///
    /// When its `go.mod` has no version of etcd. A failed build is in `program`.
    pub(crate) fn build(program: &str, folder: &str) -> Result<Self> {
        let module = root()?.join("interop").join(program).join(folder);
        let path = module.join("go.mod");
        let text = fs::read_to_string(&path).with_context(|| format!("cannot read {}", path.display()))?;
        let version =
            version(&text).with_context(|| format!("{} requires no etcd server", path.display()))?;
        // The overlay adds the files that the modules of all versions share.
        let program = build_go_with(&module, program, &["-overlay", "../overlay.json", "."])
            .map_err(|error| format!("{error:#}"));
        Ok(Self { version: version.to_owned(), program })
    }

    pub(crate) fn name(&self) -> String {
        format!("etcd {}", self.version)
    }
}

/// The version of etcd's server that a `go.mod` requires.
fn version(module: &str) -> Option<&str> {
    module.lines().find_map(|line| {
        line.trim().trim_start_matches("require ").strip_prefix("go.etcd.io/etcd/server/v3 v")
    })
}

#[cfg(test)]
mod tests {
    use super::version;

    #[test]
    fn version_is_read_from_either_form_of_a_requirement() {
        let alone = "module m\n\nrequire go.etcd.io/etcd/server/v3 v3.5.35\n";
        let listed = "require (\n\tgo.etcd.io/etcd/api/v3 v3.6.1\n\tgo.etcd.io/etcd/server/v3 v3.6.16\n)\n";
        assert_eq!((version(alone), version(listed)), (Some("3.5.35"), Some("3.6.16")));
        assert_eq!(version("require go.etcd.io/raft/v3 v3.6.0\n"), None);
    }
}
