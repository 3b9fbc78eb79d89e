//! The `outdated` marker file, which keeps a member from restarting after it has detected a stale directory
//! copy, or a state that differs from its group's.
//!
//! Without it, a supervisor would restart the member, which could then vote before receiving the proof again.
//! Older versions ignore the file.

use std::fs::File;
use std::io::{self, Read as _, Write as _};
use std::path::Path;

use super::StartError;

const FILE_NAME: &str = "outdated";

/// Read limit. The file only holds one message.
const FILE_LEN_MAX: u64 = 4 * 1024;

/// Writes the reason to the member's directory. The file is durable when this returns.
pub(super) fn mark(dir: &Path, reason: &str) -> io::Result<()> {
    let mut file = File::create(dir.join(FILE_NAME))?;
    writeln!(file, "{reason}")?;
    file.sync_all()?;
    File::open(dir)?.sync_all()
}

/// Rejects a directory that contains the marker.
pub(super) fn check(dir: &Path) -> Result<(), StartError> {
    let path = dir.join(FILE_NAME);
    let mut reason = String::new();
    match File::open(&path).and_then(|file| file.take(FILE_LEN_MAX).read_to_string(&mut reason)) {
        Ok(_) => Err(StartError::Outdated { path, reason: reason.trim().to_owned() }),
        // An unusable directory is reported when the log is opened.
        Err(_) if !path.exists() => Ok(()),
        Err(source) => Err(StartError::Directory { path, source }),
    }
}
