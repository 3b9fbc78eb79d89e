//! A value loaded from files that are renewed while the server runs, such as certificates.
//!
//! Each connection fetches the current value with [`FromFiles::get`] when it opens, and keeps it.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use parking_lot::RwLock;

/// How often a server checks whether files have changed.
pub const LOOK_INTERVAL: Duration = Duration::from_secs(30);

/// A value loaded from files.
#[derive(Debug)]
pub struct FromFiles<T> {
    paths: Vec<PathBuf>,
    current: RwLock<Current<T>>,
}

#[derive(Debug)]
struct Current<T> {
    value: Arc<T>,
    /// The files that it was loaded from.
    seen: Vec<Seen>,
}

/// A file's metadata at the time of a check, used to detect changes.
#[derive(Debug, PartialEq)]
struct Seen {
    path: PathBuf,
    /// The modification time and length, or `None` if the file can't be read.
    version: Option<(SystemTime, u64)>,
}

impl<T> FromFiles<T> {
    /// Loads the value by calling `read`. `paths` lists the files it depends on, or directories that contain
    /// them.
    ///
    /// # Errors
    ///
    /// Returns any error from `read`.
    pub fn read<E>(paths: Vec<PathBuf>, read: impl FnOnce() -> Result<T, E>) -> Result<Self, E> {
        // Stat the files before reading them, so that a concurrent write is detected as a change.
        let seen = look(&paths);
        let current = RwLock::new(Current { value: Arc::new(read()?), seen });
        Ok(Self { paths, current })
    }

    /// Returns the current value.
    pub fn get(&self) -> Arc<T> {
        self.current.read().value.clone()
    }

    /// Returns whether the files have been modified since they were read.
    pub fn is_stale(&self) -> bool {
        look(&self.paths) != self.current.read().seen
    }

    /// Reloads the value. On error, the old value is kept and remains stale.
    ///
    /// # Errors
    ///
    /// Returns any error from `read`.
    pub fn read_again<E>(&self, read: impl FnOnce() -> Result<T, E>) -> Result<(), E> {
        let seen = look(&self.paths);
        let value = Arc::new(read()?);
        *self.current.write() = Current { value, seen };
        Ok(())
    }
}

fn look(paths: &[PathBuf]) -> Vec<Seen> {
    let mut files = Vec::new();
    for path in paths {
        match path.read_dir() {
            Ok(entries) => files.extend(entries.flatten().map(|entry| entry.path())),
            Err(_) => files.push(path.clone()),
        }
    }
    files.sort_unstable();
    files.into_iter().map(|path| Seen { version: version(&path), path }).collect()
}

fn version(path: &Path) -> Option<(SystemTime, u64)> {
    let metadata = path.metadata().ok()?;
    Some((metadata.modified().ok()?, metadata.len()))
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    #[test]
    fn a_file_that_changed_is_stale_until_it_was_read_and_a_broken_one_changes_nothing() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("number");
        fs::write(&path, "1").unwrap();
        let read = || fs::read_to_string(&path).unwrap().parse::<u32>();
        let number = FromFiles::read(vec![path.clone()], read).unwrap();
        assert!(!number.is_stale());
        fs::write(&path, "22").unwrap();
        assert!(number.is_stale());
        assert_eq!(*number.get(), 1, "the value changes only when it is read again");
        number.read_again(read).unwrap();
        assert!(!number.is_stale());
        assert_eq!(*number.get(), 22);
        fs::write(&path, "none").unwrap();
        assert!(number.read_again(read).is_err());
        assert!(number.is_stale(), "it is tried again");
        assert_eq!(*number.get(), 22);
    }

    #[test]
    fn each_file_of_a_folder_counts() {
        let folder = tempfile::tempdir().unwrap();
        let (first, second) = (folder.path().join("first"), folder.path().join("second"));
        fs::write(&first, "1").unwrap();
        let read = || fs::read_dir(folder.path()).map(Iterator::count);
        let count = FromFiles::read(vec![folder.path().to_owned()], read).unwrap();
        assert!(!count.is_stale());
        for change in
            [|path| fs::write(path, "22"), |path| fs::write(path, "333"), |path| fs::remove_file(path)]
        {
            change(&second).unwrap();
            assert!(count.is_stale());
            count.read_again(read).unwrap();
            assert!(!count.is_stale());
        }
        assert_eq!(*count.get(), 1);
    }
}
