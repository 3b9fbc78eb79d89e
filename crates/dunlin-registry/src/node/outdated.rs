//! The file `outdated`, which keeps a member from starting again after it has found that a directory is an old copy.
//!
//! Without it, a supervisor would restart the member, which could vote before it receives the proof again. Earlier versions ignore the file.

use std::fs::File;
use std::io::{self, Read as _, Write as _};
use std::path::Path;

use super::StartError;

const FILE_NAME: &str = "outdated";

/// Maximum length that is read: the file contains one message.
const FILE_LEN_MAX: u64 = 4 * 1024;

/// Writes the reason into the directory of a member. The file is durable when this returns.
pub(super) fn mark(dir: &Path, reason: &str) -> io::Result<()> {
    let mut file = File::create(dir.join(FILE_NAME))?;
    writeln!(file, "{reason}")?;
    file.sync_all()?;
    File::open(dir)?.sync_all()
}

/// Refuses a directory that has the file.
pub(super) fn check(dir: &Path) -> Result<(), StartError> {
    let (path, mut reason) = (dir.join(FILE_NAME), String::new());
    match File::open(&path).and_then(|file| file.take(FILE_LEN_MAX).read_to_string(&mut reason)) {
        Ok(_) => Err(StartError::Outdated { path, reason: reason.trim().to_owned() }),
        // Opening the log reports a directory that cannot be used.
        Err(_) if !path.exists() => Ok(()),
        Err(source) => Err(StartError::Directory { path, source }),
    }
}
