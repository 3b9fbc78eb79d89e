//! A value that reloads when its files change, and logs each change.

use std::error::Error;
use std::fmt;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::{Instant, sleep};

use crate::error::chain;
use crate::from_files::{FromFiles, LOOK_INTERVAL};

/// Loads a value from its files.
type Read<T> = Box<dyn Fn() -> Result<T, Box<dyn Error + Send + Sync>> + Send + Sync>;

/// A value loaded from files and shared between clones. While the files are invalid, the last valid value
/// stays in use.
pub struct Renewed<T>(Arc<Inner<T>>);

struct Inner<T> {
    /// What the files contain, for log lines.
    subject: String,
    interval: Duration,
    checked_at: Mutex<Instant>,
    /// The last error, which is logged once.
    failure: Mutex<Option<String>>,
    read: Read<T>,
    value: FromFiles<T>,
}

impl<T: Send + Sync + 'static> Renewed<T> {
    /// Loads the value by calling `read`, and watches the given files or directories. `subject` describes
    /// their contents in log lines. [`get`](Self::get) checks them at most once per interval, or on every
    /// call if the interval is `Duration::ZERO`.
    ///
    /// # Errors
    ///
    /// Returns any error from `read`.
    pub fn read<E: Error + Send + Sync + 'static>(
        subject: impl Into<String>,
        paths: Vec<PathBuf>,
        interval: Duration,
        read: impl Fn() -> Result<T, E> + Send + Sync + 'static,
    ) -> Result<Self, E> {
        let value = FromFiles::read(paths, &read)?;
        Ok(Self(Arc::new(Inner {
            subject: subject.into(),
            interval,
            checked_at: Mutex::new(Instant::now()),
            failure: Mutex::default(),
            read: Box::new(move || read().map_err(Into::into)),
            value,
        })))
    }

    /// Returns the current value. If a check is due, this first waits for it to run on the blocking thread
    /// pool.
    ///
    /// # Cancel safety
    ///
    /// Dropping the future does not stop a check.
    pub async fn get(&self) -> Arc<T> {
        if self.0.is_due() {
            self.0.clone().check().await;
        }
        self.latest()
    }

    /// Returns the value as of the last check.
    #[must_use]
    pub fn latest(&self) -> Arc<T> {
        self.0.value.get()
    }

    /// Returns the value as of the last check, or `None` while the files are invalid. Use it if the change
    /// may have revoked a part of the last valid value.
    #[must_use]
    pub fn latest_if_valid(&self) -> Option<Arc<T>> {
        let has_failed = self.0.failure.lock().is_some();
        if has_failed && self.is_stale() { None } else { Some(self.latest()) }
    }

    /// Whether the files have changed since they were read.
    #[must_use]
    pub fn is_stale(&self) -> bool {
        self.0.value.is_stale()
    }

    /// Replaces the value, whether or not the files have changed. After an error the previous value stays in
    /// use.
    ///
    /// # Errors
    ///
    /// Returns any error from `read`.
    pub fn read_again<E>(&self, read: impl FnOnce() -> Result<T, E>) -> Result<(), E> {
        self.0.value.read_again(read)
    }

    /// Checks the files every [`LOOK_INTERVAL`] until all clones are dropped. Use this if the value is read
    /// rarely, or through [`latest`](Self::latest).
    pub fn follow(&self) -> impl Future<Output = ()> + Send + use<T> {
        let followed = Arc::downgrade(&self.0);
        async move {
            loop {
                sleep(LOOK_INTERVAL).await;
                let Some(inner) = followed.upgrade() else { return };
                inner.check().await;
            }
        }
    }
}

impl<T: Send + Sync + 'static> Inner<T> {
    /// Returns whether a check is due, and if so starts the next interval.
    fn is_due(&self) -> bool {
        let mut checked_at = self.checked_at.lock();
        let is_due = checked_at.elapsed() >= self.interval;
        if is_due {
            *checked_at = Instant::now();
        }
        is_due
    }

    async fn check(self: Arc<Self>) {
        // This only fails when the runtime shuts down.
        tokio::task::spawn_blocking(move || self.read_if_changed()).await.ok();
    }

    fn read_if_changed(&self) {
        if !self.value.is_stale() {
            return;
        }
        let subject = &*self.subject;
        let error = self.value.read_again(&self.read).err().map(|error| chain(&*error));
        let mut failure = self.failure.lock();
        match &error {
            None => tracing::info!(subject, "reloaded changed files"),
            Some(_) if error == *failure => {}
            Some(error) => tracing::error!(subject, error, "cannot reload changed files; fix them"),
        }
        *failure = error;
    }
}

impl<T> Clone for Renewed<T> {
    fn clone(&self) -> Self {
        Self(self.0.clone())
    }
}

impl<T> fmt::Debug for Renewed<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Renewed").field("subject", &self.0.subject).finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;
    use crate::text::read_text;

    #[tokio::test(start_paused = true)]
    async fn first_use_after_the_interval_gets_the_changed_content_and_an_invalid_file_changes_nothing() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("text");
        fs::write(&path, "one").unwrap();
        let (file, interval) = (path.clone(), Duration::from_secs(1));
        let text = Renewed::read("a test", vec![path.clone()], interval, move || read_text(&file)).unwrap();
        fs::write(&path, "two and more").unwrap();
        assert_eq!(*text.get().await, "one");
        sleep(interval).await;
        assert_eq!(*text.get().await, "two and more");
        fs::remove_file(&path).unwrap();
        sleep(interval).await;
        assert_eq!(*text.get().await, "two and more");
    }

    #[tokio::test(start_paused = true)]
    async fn followed_files_are_read_without_a_user_and_the_task_ends_with_the_value() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("text");
        fs::write(&path, "one").unwrap();
        let file = path.clone();
        let text = Renewed::read("a test", vec![path.clone()], Duration::ZERO, move || read_text(&file));
        let text = text.unwrap();
        let following = tokio::spawn(text.follow());
        fs::write(&path, "two and more").unwrap();
        sleep(LOOK_INTERVAL + Duration::from_secs(1)).await;
        assert_eq!(*text.latest(), "two and more");
        drop(text);
        following.await.unwrap();
    }
}
