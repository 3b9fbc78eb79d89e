//! Writes a backup of a running member.

use std::path::{Path, PathBuf};
use std::time::Duration;

use dunlin_files::chain;
use dunlin_rafthost::machine::Image as _;
use dunlin_rafthost::node::write_backup;
use tokio::task::spawn_blocking;

use super::Group;
use crate::backend::Replicable;
use crate::error::{Error, Result};
use crate::replicated::Replicated;
use crate::supervisor::Running;

/// How often a backup tries to capture a state that a snapshot or a check is using.
const CAPTURE_PAUSE: Duration = Duration::from_millis(20);

impl<S: Replicable> Group<S> {
    /// Writes a backup to a file, and returns the index of its last entry. It includes every command that had
    /// completed on any member before this call. Commands continue meanwhile.
    ///
    /// The file is checked and synced before it replaces an existing one, and only its owner can read it.
    /// [`Builder::restore_backup`](crate::Builder::restore_backup) founds a group from it.
    ///
    /// # Errors
    ///
    /// [`Error::Unavailable`] without a quorum, and [`Error::Rejected`] if the file can't be written. Writing
    /// has no timeout.
    ///
    /// # Cancel safety
    ///
    /// If the future is dropped, the file may still be written.
    pub async fn backup(&self, path: impl Into<PathBuf>) -> Result<u64> {
        let path = path.into();
        let running = self.caught_up("write a backup", self.deadline()).await?;
        match spawn_blocking(move || running.write_backup(&path)).await {
            Ok(Some(written)) => written,
            Ok(None) | Err(_) => Err(self.stopped().await),
        }
    }
}

impl<S: Replicable> Running<S> {
    /// Returns `None` if the member has stopped.
    fn write_backup(&self, path: &Path) -> Option<Result<u64>> {
        let image = loop {
            let image = self.handle.change_machine(Replicated::full_image);
            // A command that has failed may have left the state half changed.
            self.handle.check_running().ok()?;
            match image {
                Some(image) => break image,
                None => std::thread::sleep(CAPTURE_PAUSE),
            }
        };

        let failed =
            |error| Error::Rejected(format!("cannot back up to {}: {}", path.display(), chain(&error)));
        Some(write_backup(&image, path).map(|()| image.applied()).map_err(failed))
    }
}
