//! Detects files that only root can read. They pass a check run as root, but fail on a node running as
//! another user.

use std::collections::BTreeSet;
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;

use toml::Table;

use super::keys::visit_texts;
use super::sections::Config;

/// File mode bits for others. The group's are three bits higher.
const READ: u32 = 0o4;
const SEARCH: u32 = 0o1;

/// Returns a warning if any configured files are only readable by root.
pub(crate) fn root_only_files(config: &Config) -> Option<String> {
    let mut files = BTreeSet::new();
    visit_texts(&mut Table::try_from(config).ok()?, &mut |key, text| {
        let is_file =
            key.names_secret_file() || key.name() == "certificate" || key.name().ends_with("authority");
        if is_file && is_root_only(Path::new(text)) {
            files.insert(text.clone());
        }
    });

    let files = Vec::from_iter(files).join(", ");
    if files.is_empty() {
        return None;
    }
    Some(format!("only root can read {files}; if the node runs as another user, run this check as that user"))
}

/// Whether a file or one of its folders excludes all users but root.
fn is_root_only(path: &Path) -> bool {
    let excludes = |path: &Path, access| {
        path.metadata().is_ok_and(|file| !allows_another_user((file.uid(), file.gid()), file.mode(), access))
    };
    let Ok(path) = path.canonicalize() else { return false };
    excludes(&path, READ) || path.ancestors().skip(1).any(|folder| excludes(folder, SEARCH))
}

const fn allows_another_user((user, group): (u32, u32), mode: u32, access: u32) -> bool {
    user != 0 || mode & access != 0 || (group != 0 && mode & (access << 3) != 0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_of_root_needs_a_group_or_a_mode_for_others() {
        for (owner, mode, is_allowed) in [
            ((0, 0), 0o600, false),
            ((0, 0), 0o640, false),
            ((0, 0), 0o644, true),
            ((0, 900), 0o600, false),
            ((0, 900), 0o640, true),
            ((900, 0), 0o600, true),
        ] {
            assert_eq!(allows_another_user(owner, mode, READ), is_allowed, "{owner:?} {mode:o}");
        }
    }
}
